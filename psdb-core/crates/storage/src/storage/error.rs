//! The errors of the storage layer.
//!
//! Every error can be cloned, because all writes that wait for one sync get the same error if it
//! fails.
//!
//! There are no errors of users here: no document can make storage fail.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::codec::frame::{self, FrameError};
use crate::types::{Error, Outcome};

/// An error of the storage layer.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StorageError {
    /// The operating system refused an operation. Repair the cause, which is in `source`, and
    /// reopen the store. It is unknown whether the data that was being written is durable.
    #[error("could not {action} {}: {source}", path.display())]
    Io {
        /// The operation, such as `sync`.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the system.
        source: Arc<io::Error>,
    },
    /// Stored bytes are not what was written. Rebuild this node from its peers or from a backup.
    #[error("{} is corrupt at offset {offset}: {reason}", path.display())]
    Corrupt {
        /// The damaged file.
        path: PathBuf,
        /// Where the damaged part begins, in bytes.
        offset: u64,
        /// What is wrong there.
        reason: String,
    },
    /// An earlier operation failed, so nothing more is written. Reopen the store.
    #[error("storage refuses writes after an earlier failure; reopen it")]
    Poisoned,
    /// The store was closed, or its last owner was dropped. It is unknown whether the data that was
    /// being written is durable.
    #[error("storage is closed")]
    Closed,
    /// Another process or node has the directory open. Stop it first.
    #[error("{} is in use by another process or node", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The disk is nearly full. The rest is reserved for deletions and for finishing work that has
    /// begun. Nothing was written. Make room on the disk, or enlarge it.
    #[error(
        "the disk of {} is nearly full: {free_bytes} bytes are free, {reserve_bytes} are kept \
         back; delete documents, make room on the disk or enlarge it",
        path.display()
    )]
    DiskFull {
        /// A path on that disk.
        path: PathBuf,
        /// How many bytes are free.
        free_bytes: u64,
        /// How many bytes must stay free.
        reserve_bytes: u64,
    },
    /// A write is too large to be read back later. Nothing was written. Split it.
    #[error("{what} has {bytes} bytes, the limit is {limit}")]
    TooLarge {
        /// What is too large.
        what: &'static str,
        /// Its size.
        bytes: u64,
        /// The limit.
        limit: u64,
    },
    /// A write contradicts an earlier one, for example because its log position is taken. Nothing
    /// was written. This is a bug in the caller.
    #[error("storage refused a write that contradicts an earlier one: {reason}")]
    Refused {
        /// The contradiction, with its numbers.
        reason: String,
    },
    /// Only newer builds can read the format of the file. Nothing was changed. Use the version that
    /// wrote it.
    #[error("{} was written by a newer PSDB ({reason}): use that version", path.display())]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// The format and its version, and the version that this build reads.
        reason: String,
    },
    /// No node has used the directory. Nothing was changed. Check the path.
    #[error(
        "{} is not a data directory of PSDB: it has no identity, log or page files",
        path.display()
    )]
    NotDataDirectory {
        /// The directory.
        path: PathBuf,
    },
    /// The key is wrong or missing, or the directory is not encrypted. Nothing was changed.
    #[error("{} cannot be opened: {reason}", path.display())]
    WrongKey {
        /// The directory, or a file in it.
        path: PathBuf,
        /// Which of these it is.
        reason: &'static str,
    },
}

impl StorageError {
    /// Returns the error for encrypted data in a directory without data keys.
    pub fn lost_keys(path: &Path) -> StorageError {
        let reason = "it is encrypted, but the file 'data-keys' is missing";
        StorageError::WrongKey { path: path.to_owned(), reason }
    }

    /// Wraps an error of the system about `path`.
    pub fn io(action: &'static str, path: &Path, source: io::Error) -> StorageError {
        StorageError::Io { action, path: path.to_owned(), source: Arc::new(source) }
    }

    /// Returns the error for damage in `path`.
    pub fn corrupt(path: &Path, offset: u64, reason: impl Into<String>) -> StorageError {
        StorageError::Corrupt { path: path.to_owned(), offset, reason: reason.into() }
    }

    /// Refuses version `found` of a format if this build reads only versions up to `reads`.
    pub(crate) fn check_version(
        path: &Path,
        format: &str,
        found: u32,
        reads: u32,
    ) -> Result<(), StorageError> {
        if found <= reads {
            return Ok(());
        }
        let reason = format!("{format} format {found}; this build reads up to {reads}");
        Err(StorageError::NewerFormat { path: path.to_owned(), reason })
    }

    /// Returns the error for a damaged or newer frame that begins at `offset` in `path`.
    pub fn frame(path: &Path, offset: u64, error: &FrameError) -> StorageError {
        let newer = match *error {
            FrameError::Version(frame::ENCRYPTED_VERSION) => Err(StorageError::lost_keys(path)),
            FrameError::Version(found) => {
                StorageError::check_version(path, "frame", found.into(), frame::NEWEST.into())
            }
            _ => Ok(()),
        };
        newer.err().unwrap_or_else(|| StorageError::corrupt(path, offset, error.to_string()))
    }
}

impl From<StorageError> for Error {
    fn from(error: StorageError) -> Error {
        match error {
            StorageError::Corrupt { path, offset, reason } => {
                Error::Corrupt { path: path.display().to_string(), offset, reason }
            }
            StorageError::NewerFormat { path, reason } => {
                Error::NewerFormat { path: path.display().to_string(), reason }
            }
            StorageError::WrongKey { path, reason } => {
                Error::WrongKey { path: path.display().to_string(), reason: reason.to_owned() }
            }
            StorageError::InUse { path } => {
                Error::DirectoryInUse { path: path.display().to_string() }
            }
            StorageError::DiskFull { path, free_bytes, reserve_bytes } => {
                Error::DiskFull { path: path.display().to_string(), free_bytes, reserve_bytes }
            }
            StorageError::Refused { .. } => {
                Error::Internal { reason: error.to_string(), outcome: Outcome::NotApplied }
            }
            StorageError::TooLarge { .. } | StorageError::NotDataDirectory { .. } => {
                Error::InvalidRequest { reason: error.to_string() }
            }
            StorageError::Io { .. } | StorageError::Poisoned | StorageError::Closed => {
                Error::Storage { reason: error.to_string() }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the public error keeps what an operator needs: file, offset and cause.

    use super::*;

    #[test]
    fn the_public_error_says_what_and_where() {
        let damage = StorageError::corrupt(Path::new("d/00000001.log"), 40, "checksum");
        let text = Error::from(damage).to_string();
        assert_eq!(text, "corrupt data in d/00000001.log at offset 40: checksum");
        let full = StorageError::io("write", Path::new("d"), io::ErrorKind::StorageFull.into());
        let text = Error::from(full.clone()).to_string();
        assert_eq!(text, "storage failed: could not write d: no storage space");
        assert_eq!(Error::from(full).outcome(), Outcome::Unknown);
    }
}
