//! The programs of released builds. They are next to the repository.

use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use lzma_rust2::XzReader;

/// The programs of a release, in a directory of their own.
pub(crate) struct Released {
    pub(crate) server: String,
    pub(crate) shell: String,
    _place: tempfile::TempDir,
}

impl Released {
    /// Unpacks the programs of a released commit. Returns an error if they are missing or do not
    /// run.
    pub(crate) fn unpack(commit: &str) -> Result<Released, String> {
        let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
        let packed = root.join(format!("../../shared/released/{commit}/bin"));
        let place = tempfile::tempdir().expect("a directory for the test");
        let unpack = |name: &str| {
            let path = packed.join(format!("{name}.xz"));
            let packed =
                std::fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
            let mut program = Vec::new();
            XzReader::new(&packed[..], false).read_to_end(&mut program).expect("it is whole");
            let path = place.path().join(name);
            std::fs::write(&path, program).expect("it can be written");
            let executable = std::fs::Permissions::from_mode(0o755);
            std::fs::set_permissions(&path, executable).expect("it is ours");
            let ran = loop {
                match Command::new(&path).arg("--version").output() {
                    // Another test may start a process at this moment, which then has the file
                    // open, too.
                    Err(error) if error.kind() == ErrorKind::ExecutableFileBusy => {}
                    ran => break ran,
                }
            };
            match ran {
                Ok(output) if output.status.success() => Ok(path.display().to_string()),
                other => Err(format!("{} does not run here: {other:?}", path.display())),
            }
        };
        let server = unpack("psdb-server")?;
        let shell = unpack("psdb")?;
        Ok(Released { server, shell, _place: place })
    }
}
