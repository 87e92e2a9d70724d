//! Keys for encrypted directories and backups. **A lost key is lost data.**
//!
//! ```
//! use psdb::{Error, OpenOptions, encryption};
//!
//! # let directory = tempfile::tempdir()?;
//! # tokio::runtime::Runtime::new()?.block_on(async {
//! let key = encryption::key("correct horse battery staple")?;
//! let shared = psdb::open_encrypted(&directory, key, OpenOptions::default()).await?;
//! shared.client().create_database("notes").await?;
//! assert!(matches!(psdb::open(&directory).await, Err(Error::WrongKey { .. })));
//! shared.close().await
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`crate::ClusterBuilder::key`] and [`crate::client::Backup::key`] take such a key too.

#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use psdb_core::env::Env;
use psdb_core::internal::env::RealDisk;
use psdb_core::internal::storage::{DataKeys, StorageError};
use psdb_core::{EncryptionKey, Error, Result};
use psdb_operations::encryption::ALGORITHMS;
pub(crate) use psdb_operations::encryption::client_env;

use crate::access::decode_secret;

const MIN_BYTES: usize = 8;
const MAX_BYTES: usize = 64 << 10;
/// The same before white space and the encoding are removed.
const MAX_GIVEN_BYTES: usize = 4 * MAX_BYTES;

/// Makes a key of a passphrase or of random bytes.
///
/// White space around a text, a byte order mark and the form of line ends do not count. So the same
/// text is the same key in a file, in a variable and at a prompt.
///
/// # Errors
///
/// [`Error::InvalidRequest`] unless it has 8 bytes to 64 KiB.
pub fn key(secret: impl AsRef<[u8]>) -> Result<EncryptionKey> {
    key_named("the key", secret.as_ref())
}

/// Makes a [`key`] of the content of a file. When a rotation has changed the key of an open
/// directory, the file is read again.
///
/// # Errors
///
/// [`Error::InvalidRequest`] if the file cannot be read, and as for [`key`].
pub fn key_from_file(file: impl AsRef<Path>) -> Result<EncryptionKey> {
    let file = file.as_ref();
    let secret = read(file)?;
    // Reading a pipe again might never end.
    let path = std::path::absolute(file).ok().filter(|path| path.is_file());
    Ok(EncryptionKey::new(ALGORITHMS, secret, move || read(path.as_ref()?).ok()))
}

/// Makes a [`key`] of an environment variable. `None` if it is not set.
///
/// # Errors
///
/// As for [`key`]. An empty variable is refused, so that a mistake does not turn encryption off.
pub fn key_from_variable(name: &str) -> Result<Option<EncryptionKey>> {
    std::env::var_os(name).map(|secret| key_named(name, secret.as_encoded_bytes())).transpose()
}

/// Returns whether a data directory or a directory of backups needs a key.
pub fn is_encrypted(directory: impl AsRef<Path>) -> bool {
    DataKeys::of(&RealDisk::new(), directory.as_ref()).exist()
}

/// Gives a directory a new data key, and returns its number. With `new_key`, only that key opens
/// the directory from now on.
///
/// The directory may be in use. Its owner encrypts its data again in the background, as soon as it
/// has the new key; [`crate::Client::compact`] waits for that. In a directory of backups, only what
/// is written later gets the new data key. That can be [on S3](crate::backup_disk()).
///
/// # Errors
///
/// [`Error::WrongKey`]; [`Error::InvalidRequest`] if both keys are the same; [`Error::NotReady`]
/// during another rotation. After [`Error::Storage`] the directory can have either key.
pub async fn rotate_key(
    directory: impl AsRef<Path>,
    key: EncryptionKey,
    new_key: Option<EncryptionKey>,
) -> Result<u32> {
    if new_key.as_ref().is_some_and(|new| new.is_same_as(&key)) {
        return Err(Error::InvalidRequest { reason: "the new key is the present one".into() });
    }
    let path = directory.as_ref().to_owned();
    let env = Env::real().with_disk(crate::backup_disk(&path)?);
    let rotate = move || {
        // Then root gives the new file to the owner of the directory.
        let env = env.holding(&path).map_err(|error| unreadable(&path, &error))?;
        // A server that does not answer would look like a directory without keys.
        env.disk().list(&path).map_err(|error| unreadable(&path, &error))?;
        DataKeys::of(&**env.disk(), &path).rotate(&key, new_key.as_ref()).map_err(|error| {
            match error {
                StorageError::InUse { .. } => Error::NotReady {
                    what: format!("rotating the key of {}", path.display()),
                    reason: "another rotation is running".into(),
                },
                error => error.into(),
            }
        })
    };
    Env::real().blocking(rotate).await
}

fn key_named(name: &str, secret: &[u8]) -> Result<EncryptionKey> {
    Ok(EncryptionKey::new(ALGORITHMS, normalized(name, secret)?, || None))
}

fn read(file: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read =
        File::open(file).and_then(|it| it.take(MAX_GIVEN_BYTES as u64 + 1).read_to_end(&mut bytes));
    read.map_err(|error| unreadable(file, &error))?;
    normalized(&format!("the key in {}", file.display()), &bytes)
}

/// The bytes from which a key is derived. These rules are a part of the stored format.
fn normalized(name: &str, given: &[u8]) -> Result<Vec<u8>> {
    let text = decode_secret(given).map(|text| text.trim_ascii().replace("\r\n", "\n"));
    let secret = text.map_or_else(|| given.to_vec(), String::into_bytes);
    if !(MIN_BYTES..=MAX_BYTES).contains(&secret.len()) || given.len() > MAX_GIVEN_BYTES {
        let reason = format!("{name} must have {MIN_BYTES} to {MAX_BYTES} bytes");
        return Err(Error::InvalidRequest { reason });
    }
    Ok(secret)
}

fn unreadable(path: &Path, error: &std::io::Error) -> Error {
    Error::InvalidRequest { reason: format!("could not read {}: {error}", path.display()) }
}
