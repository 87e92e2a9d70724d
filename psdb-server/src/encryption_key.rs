//! The key of a node's directory: from a file, from the environment, or from the terminal.

use std::io::IsTerminal as _;
use std::path::Path;

use psdb::env::Env;
use psdb::{EncryptionKey, encryption};

use crate::exit::ExitError;

const VARIABLE: &str = "PSDB_ENCRYPTION_KEY";

/// Returns the key that is given. Asks for one only if `directory` is encrypted already.
pub(crate) fn read(
    file: Option<&Path>,
    directory: &Path,
) -> Result<Option<EncryptionKey>, ExitError> {
    let given = match file {
        Some(file) => Some(encryption::key_from_file(file)?),
        None => encryption::key_from_variable(VARIABLE)?,
    };
    if given.is_some() || !encryption::is_encrypted(directory) {
        return Ok(given);
    }

    let path = directory.display().to_string();
    let ask = || rpassword::prompt_password(format!("Key of {path}: ")).ok();
    let Some(typed) = std::io::stdin().is_terminal().then(ask).flatten() else {
        let reason =
            format!("it is encrypted; give the key with --encryption-key-file or in {VARIABLE}");
        return Err(psdb::Error::WrongKey { path, reason }.into());
    };
    Ok(Some(encryption::key(typed)?))
}

/// Returns the real environment, with the key that [`read`] finds.
pub(crate) fn env(file: Option<&Path>, directory: &Path) -> Result<Env, ExitError> {
    Ok(read(file, directory)?.into_iter().fold(Env::real(), Env::with_key))
}
