//! The programs of released builds. They are next to the repository.
//!
//! Unpacking takes seconds without optimization, and the programs of a commit never change. So they
//! are unpacked once, into cargo's directory for the files of tests.

use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use lzma_rust2::XzReader;

/// The programs of a release.
pub(crate) struct Released {
    pub(crate) server: String,
    pub(crate) shell: String,
}

impl Released {
    /// Unpacks the programs of a released commit. Returns an error if they are missing or do not
    /// run.
    pub(crate) fn unpack(commit: &str) -> Result<Released, String> {
        let server = program(commit, "psdb-server")?;
        let shell = program(commit, "psdb")?;
        Ok(Released { server, shell })
    }
}

/// Returns the path of a released program that runs on this machine.
fn program(commit: &str, name: &str) -> Result<String, String> {
    static UNPACKING: Mutex<()> = Mutex::new(());
    let _alone = UNPACKING.lock().unwrap_or_else(PoisonError::into_inner);

    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("released").join(commit).join(name);
    if !path.exists() {
        let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
        decompress(&root.join(format!("../../shared/released/{commit}/bin/{name}.xz")), &path)?;
    }

    let ran = loop {
        match Command::new(&path).arg("--version").output() {
            // Another test may start a process at this moment, which then has the file open, too.
            Err(error) if error.kind() == ErrorKind::ExecutableFileBusy => {}
            ran => break ran,
        }
    };
    match ran {
        Ok(output) if output.status.success() => Ok(path.display().to_string()),
        other => Err(format!("{} does not run here: {other:?}", path.display())),
    }
}

/// Writes the program in the file `from` to `to`, where it appears only when it is complete.
fn decompress(from: &Path, to: &Path) -> Result<(), String> {
    let packed = std::fs::read(from).map_err(|error| format!("{}: {error}", from.display()))?;
    let mut program = Vec::new();
    XzReader::new(&packed[..], false).read_to_end(&mut program).expect("it is whole");

    let directory = to.parent().expect("a file is in a directory");
    std::fs::create_dir_all(directory).expect("it can be created");
    let draft = tempfile::NamedTempFile::new_in(directory).expect("it can be created");
    std::fs::write(draft.path(), program).expect("it can be written");
    let executable = std::fs::Permissions::from_mode(0o755);
    std::fs::set_permissions(draft.path(), executable).expect("it is ours");
    draft.persist(to).expect("it can be renamed");
    Ok(())
}
