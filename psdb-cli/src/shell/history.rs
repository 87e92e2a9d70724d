//! Keeps the commands of the shell in a file.
//!
//! The file is the one that `PSDB_HISTORY` names, by default `~/.psdb_history`. Each command is
//! appended before it runs, so shells that run at the same time all keep theirs.
//!
//! Invariant: the file gets no command for an encrypted database, because commands have its values.

use std::borrow::Cow;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use rustyline::history::{FileHistory, History as _};

use super::statement;
use crate::parse;

/// The file of the history; `None` keeps no history.
pub(super) fn file() -> Option<PathBuf> {
    let path = match std::env::var_os("PSDB_HISTORY") {
        Some(path) => Some(path).filter(|path| !path.is_empty())?.into(),
        None => {
            let home = std::env::var_os("HOME").filter(|home| !home.is_empty())?;
            PathBuf::from(home).join(".psdb_history")
        }
    };
    // Such as `/dev/null`.
    let is_no_file = fs::metadata(&path).is_ok_and(|metadata| !metadata.is_file());
    (!is_no_file).then_some(path)
}

/// Reads the file. It is missing at the first start, and the shell works without a history.
pub(super) fn load(history: &mut FileHistory, path: &Path) {
    let _ = repair(path);
    let _ = history.load(path);
}

/// Writes the commands that the file does not have yet.
pub(super) fn append(history: &mut FileHistory, path: &Path) -> rustyline::Result<()> {
    history.append(path).or_else(|_| {
        repair(path)?;
        history.append(path)
    })
}

/// Whether a command is kept out of the history. No valid command has a password in it, but a wrong
/// one may.
pub(super) fn may_have_password(command: &str) -> bool {
    let names_one = |word: &str| word.trim_start_matches('-').starts_with("passw");
    let is_about_users = parse::first_word(command).eq_ignore_ascii_case("user")
        || command.split_ascii_whitespace().any(names_one);
    is_about_users && parse::line(&statement::joined(command)).is_err()
}

/// Replaces bytes that are not UTF-8. The line editor reads and writes no file that has one.
fn repair(path: &Path) -> io::Result<()> {
    let mut file = File::options().read(true).write(true).open(path)?;
    file.lock()?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    if let Cow::Owned(text) = String::from_utf8_lossy(&bytes) {
        // The text is at least as long as the bytes.
        file.rewind()?;
        file.write_all(text.as_bytes())?;
    }
    Ok(())
}
