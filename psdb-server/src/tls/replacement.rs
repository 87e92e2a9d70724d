//! Replaces certificates and keys that a node may be reading.
//!
//! All new files are written beside the old ones first, and are then renamed. A symbolic link
//! stays, and a file keeps its owner and its permissions.
//!
//! Invariant: a failed write changes no file, and a crash leaves each file old or new.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::exit::ExitError;

/// Who may read a file that does not exist yet.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum FileReaders {
    All,
    Owner,
}

/// New files that wait beside their targets. Those that are left are removed on drop.
#[derive(Default)]
pub(super) struct FileReplacement {
    /// Each new file, and its target.
    waiting: Vec<(PathBuf, PathBuf)>,
}

impl FileReplacement {
    /// Writes the next content of `file`, without changing it yet.
    pub(super) fn add(
        &mut self,
        file: &Path,
        text: &str,
        readers: FileReaders,
    ) -> Result<(), ExitError> {
        let target = fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
        // Several links may lead to one file.
        if let Some(at) = self.waiting.iter().position(|(_, other)| *other == target) {
            let (earlier, _) = self.waiting.remove(at);
            fs::remove_file(&earlier).map_err(|error| not_written(&earlier, &error))?;
        }

        let new = target.with_added_extension(format!("{}.partial", std::process::id()));
        let created = create(&new, readers).map_err(|error| not_written(&new, &error))?;
        self.waiting.push((new, target));

        let existing = fs::metadata(file).ok();
        write(created, text, existing.as_ref()).map_err(|error| not_written(file, &error))
    }

    /// Gives all files their new content.
    pub(super) fn finish(self) -> Result<(), ExitError> {
        for (new, target) in &self.waiting {
            fs::rename(new, target).map_err(|error| not_written(target, &error))?;
        }
        Ok(())
    }
}

impl Drop for FileReplacement {
    fn drop(&mut self) {
        for (new, _) in &self.waiting {
            // It has been renamed, or another error is reported already.
            let _ = fs::remove_file(new);
        }
    }
}

/// Fails if the name is taken.
fn create(path: &Path, readers: FileReaders) -> io::Result<File> {
    let mut options = File::options();
    if readers == FileReaders::Owner {
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    }
    options.write(true).create_new(true).open(path)
}

fn write(mut file: File, text: &str, existing: Option<&fs::Metadata>) -> io::Result<()> {
    if let Some(existing) = existing {
        // With another owner, the node might not be able to read the file any more.
        #[cfg(unix)]
        {
            use std::os::unix::fs::{MetadataExt, fchown};
            fchown(&file, Some(existing.uid()), Some(existing.gid()))?;
        }
        file.set_permissions(existing.permissions())?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

pub(super) fn not_written(path: &Path, error: &io::Error) -> ExitError {
    ExitError::io(format!("could not write {}: {error}", path.display()))
}

#[cfg(all(test, unix))]
mod tests {
    //! Proves that all files are replaced or none, and that links and permissions stay.

    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_file_that_cannot_be_written_leaves_all_as_they_were() {
        let directory = tempfile::tempdir().expect("a directory");
        let first = directory.path().join("first.pem");
        fs::write(&first, "old").expect("writes");

        let mut replacement = FileReplacement::default();
        replacement.add(&first, "new", FileReaders::All).expect("writes");
        assert!(
            replacement.add(&directory.path().join("no/such.pem"), "", FileReaders::All).is_err()
        );
        drop(replacement);

        assert_eq!(fs::read_to_string(&first).expect("reads"), "old");
        assert_eq!(fs::read_dir(directory.path()).expect("lists").count(), 1);
    }

    #[test]
    fn links_and_permissions_stay_and_a_new_key_is_private() {
        let directory = tempfile::tempdir().expect("a directory");
        let [link, real, key] = ["link", "real", "key"].map(|name| directory.path().join(name));
        fs::write(&real, "old").and_then(|()| symlink(&real, &link)).expect("writes");
        fs::set_permissions(&real, fs::Permissions::from_mode(0o640)).expect("its owner may");

        let mut replacement = FileReplacement::default();
        for file in [&real, &link, &key] {
            replacement.add(file, "new", FileReaders::Owner).expect("writes");
        }
        replacement.finish().expect("renames");

        let mode = |file| fs::metadata(file).expect("exists").permissions().mode() & 0o777;
        assert_eq!((mode(&real), mode(&key), link.is_symlink()), (0o640, 0o600, true));
        assert_eq!(fs::read_to_string(&real).expect("reads"), "new");
    }
}
