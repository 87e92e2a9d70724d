//! Writes a file completely or not at all, for exports.
//!
//! The documents go to a new file in the same directory. It is renamed when it is complete and
//! durable, so a failure does not change an existing file. A device or a named pipe cannot be
//! replaced, so it is written directly. A name that ends with `.gz` or `.zst` gets a compressed
//! file.
//!
//! A symbolic link stays: the target is the file that it names, which need not exist. The new file
//! has the permissions of the one that it replaces, before it has any content. A private file is
//! for its owner only, whatever it replaces.
//!
//! Invariants:
//! 1. Only [`AtomicFile::finish`] changes the target, unless that is a device or a pipe.
//! 2. An unfinished file is removed when its [`AtomicFile`] is dropped, and by
//!    [`remove_unfinished_and`].
//! 3. No file but the target is replaced or removed, even one with the name of an unfinished file.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use crate::internal::env::lock::{Mutex, rank};
use flate2::Compression;
use flate2::write::GzEncoder;

use super::format::FileCompression;

/// How many symbolic links in a row are followed, as on Linux.
const MAX_LINKS: usize = 40;

/// The new files of all targets that are not finished.
static PARTIAL: Mutex<Vec<PathBuf>, rank::PartialFiles> = Mutex::new(Vec::new());

/// A file that is being written. If it is dropped before [`AtomicFile::finish`], the new file is
/// removed.
pub(super) struct AtomicFile {
    /// `None` after the end.
    writer: Option<Writer>,
    /// The path of the new file, and the name that it gets. `None` if the target is written
    /// directly, or is finished.
    rename: Option<(PathBuf, PathBuf)>,
}

/// Packs what is written, or not.
enum Writer {
    Plain(BufWriter<File>),
    Gzip(BufWriter<GzEncoder<File>>),
    Zstd(BufWriter<zstd::Encoder<'static, File>>),
}

impl Writer {
    fn new(compression: FileCompression, file: File) -> io::Result<Writer> {
        Ok(match compression {
            FileCompression::None => Writer::Plain(BufWriter::new(file)),
            FileCompression::Gzip => {
                Writer::Gzip(BufWriter::new(GzEncoder::new(file, Compression::default())))
            }
            FileCompression::Zstd => Writer::Zstd(BufWriter::new(zstd::Encoder::new(file, 0)?)),
        })
    }

    /// Writes everything, and returns the file.
    fn finish(self) -> io::Result<File> {
        match self {
            Writer::Plain(writer) => Ok(writer.into_inner()?),
            Writer::Gzip(writer) => writer.into_inner()?.finish(),
            Writer::Zstd(writer) => writer.into_inner()?.finish(),
        }
    }

    fn inner(&mut self) -> &mut dyn Write {
        match self {
            Writer::Plain(writer) => writer,
            Writer::Gzip(writer) => writer,
            Writer::Zstd(writer) => writer,
        }
    }
}

impl AtomicFile {
    /// Begins to write `path`. If `is_private`, only its owner can open it.
    ///
    /// # Errors
    ///
    /// Errors of the operating system.
    pub(super) fn open(path: &Path, is_private: bool) -> io::Result<AtomicFile> {
        let (compression, _) = FileCompression::of(&path.to_string_lossy());
        let existing = fs::metadata(path).ok();
        if existing.as_ref().is_some_and(|metadata| !metadata.is_file()) {
            let opened = File::options().write(true).open(path)?;
            return Ok(AtomicFile {
                writer: Some(Writer::new(compression, opened)?),
                rename: None,
            });
        }

        let target = behind_links(path, existing.is_some())?;
        let (new_file, created) = create_partial(&target, is_private || existing.is_some())?;
        let mut begun = AtomicFile { writer: None, rename: Some((new_file, target)) };
        if let Some(existing) = existing {
            copy_owner(&existing, &created);
            if !is_private {
                // A file system without permissions refuses this.
                let _ = created.set_permissions(existing.permissions());
            }
        }
        begun.writer = Some(Writer::new(compression, created)?);
        Ok(begun)
    }

    /// Makes the new file durable and renames it to the target.
    ///
    /// # Errors
    ///
    /// Errors of the operating system. The target is then unchanged, unless it is written directly.
    pub(super) fn finish(mut self) -> io::Result<()> {
        let file = self.writer.take().map(Writer::finish).transpose()?;
        // Devices and pipes cannot all be synced.
        let Some((new_file, target)) = &self.rename else { return Ok(()) };
        file.map_or(Ok(()), |file| file.sync_all())?;
        fs::rename(new_file, target)?;
        PARTIAL.lock().retain(|file| file != new_file);
        self.rename = None;
        Ok(())
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer.as_mut().map_or(Ok(0), |writer| writer.inner().write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.as_mut().map_or(Ok(()), |writer| writer.inner().flush())
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        if let Some((new_file, _)) = &self.rename {
            // The export has failed already, so an error here is not reported.
            let _ = fs::remove_file(new_file);
            PARTIAL.lock().retain(|file| file != new_file);
        }
    }
}

/// Removes the unfinished files of all exports, and calls `end`.
///
/// This is for a program that ends without dropping its exports, as after a signal. `end` should
/// end the process: no export can begin or complete a file until it returns.
pub fn remove_unfinished_and(end: impl FnOnce()) {
    // The lock is held until the end, so that no other file is begun.
    let partial = PARTIAL.lock();
    for file in partial.iter() {
        // The file may have been renamed already.
        let _ = fs::remove_file(file);
    }
    end();
}

/// Creates the file that becomes `target`. If `is_private`, only its owner can open it.
fn create_partial(target: &Path, is_private: bool) -> io::Result<(PathBuf, File)> {
    let mut partial = PARTIAL.lock();
    let with_ending = |path: &Path, ending: &str| {
        let mut name = path.as_os_str().to_owned();
        name.push(ending);
        PathBuf::from(name)
    };
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, if is_private { 0o600 } else { 0o666 });
    #[cfg(not(unix))]
    let _ = is_private;
    options.write(true).create_new(true);

    let mut stem = with_ending(target, &format!(".{}", std::process::id()));
    loop {
        let path = with_ending(&stem, ".partial");
        match options.open(&path) {
            Ok(created) => {
                partial.push(path.clone());
                return Ok((path, created));
            }
            // It may be that of another export with the same target.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                stem = with_ending(&stem, "+");
            }
            Err(error) => return Err(error),
        }
    }
}

/// Gives `file` the owner and the group of `existing`, as far as the user may.
fn copy_owner(existing: &fs::Metadata, file: &File) {
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt, fchown};
        let _ = fchown(file, None, Some(existing.gid()));
        let _ = fchown(file, Some(existing.uid()), None);
    }
    #[cfg(not(unix))]
    let _ = (existing, file);
}

/// The absolute path at the end of the symbolic links that begin at `path`.
fn behind_links(path: &Path, exists: bool) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..=MAX_LINKS {
        // A name such as `out/` is not that of a file.
        let name = path
            .file_name()
            .filter(|name| path.as_os_str().as_encoded_bytes().ends_with(name.as_encoded_bytes()));
        let name =
            name.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "it names no file"))?;
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let directory = directory.unwrap_or(Path::new(".")).canonicalize()?;

        // Replacing the file behind `/dev/stdout` would lose what `>>` has to keep.
        if exists && (directory.starts_with("/proc") || directory == Path::new("/dev/fd")) {
            return Err(io::Error::other(
                "it stands for a file that is open; use the name of that file, or '-'",
            ));
        }
        let file = directory.join(name);
        match fs::read_link(&file) {
            Ok(next) => path = directory.join(next),
            Err(_) => return Ok(file),
        }
    }
    Err(io::Error::other("its symbolic links form a loop"))
}

#[cfg(test)]
mod tests {
    //! Proves that a target is replaced as a whole or not at all, also behind links.

    use super::*;

    #[test]
    fn a_target_is_replaced_at_the_end_or_not_at_all() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("out");
        fs::write(&path, "old").expect("writable");
        let file = path.as_path();
        let files = || fs::read_dir(directory.path()).expect("a directory").count();

        let mut unfinished = AtomicFile::open(file, false).expect("opens");
        unfinished.write_all(b"half").expect("writes");
        unfinished.flush().expect("flushes");
        assert_eq!((fs::read(&path).expect("readable"), files()), (b"old".to_vec(), 2));
        drop(unfinished);
        assert_eq!((fs::read(&path).expect("readable"), files()), (b"old".to_vec(), 1));

        let mut target = AtomicFile::open(file, false).expect("opens");
        target.write_all(b"new").expect("writes");
        target.finish().expect("is renamed");
        assert_eq!((fs::read(&path).expect("readable"), files()), (b"new".to_vec(), 1));
    }

    fn write(path: &Path, text: &str) -> io::Result<()> {
        let mut target = AtomicFile::open(path, false)?;
        target.write_all(text.as_bytes())?;
        target.finish()
    }

    #[test]
    fn two_exports_to_one_name_do_not_mix() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("out");
        let mut slow = AtomicFile::open(&path, false).expect("opens");
        slow.write_all(b"slow").and_then(|()| slow.flush()).expect("writes");
        write(&path, "the fast one").expect("writes");
        slow.finish().expect("is renamed");
        assert_eq!(fs::read(&path).expect("readable"), b"slow");
    }

    #[test]
    fn a_file_with_the_name_of_an_unfinished_one_stays() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let other = directory.path().join(format!("out.{}.partial", std::process::id()));
        fs::write(&other, "mine").expect("writable");
        write(&directory.path().join("out"), "new").expect("writes");
        assert_eq!(fs::read(&other).expect("readable"), b"mine");
    }

    #[cfg(unix)]
    #[test]
    fn links_stay_and_the_file_behind_them_keeps_its_permissions() {
        use std::os::unix::fs::{PermissionsExt, symlink};

        let directory = tempfile::tempdir().expect("a temporary directory");
        let [first, second, real] =
            ["first", "sub/second", "sub/real"].map(|name| directory.path().join(name));
        fs::create_dir(directory.path().join("sub")).expect("writable");
        symlink("sub/second", &first).and_then(|()| symlink("real", &second)).expect("links");

        write(&first, "behind a dangling link").expect("writes");
        assert_eq!(fs::read(&real).expect("readable"), b"behind a dangling link");
        fs::set_permissions(&real, fs::Permissions::from_mode(0o640)).expect("its owner may");
        write(&first, "new").expect("writes");
        assert_eq!(fs::read(&real).expect("readable"), b"new");
        assert_eq!(fs::metadata(&real).expect("exists").permissions().mode() & 0o777, 0o640);
        assert!(first.is_symlink() && second.is_symlink());

        fs::remove_file(&real).and_then(|()| symlink("../first", &real)).expect("a loop");
        assert!(write(&first, "").is_err_and(|error| error.to_string().contains("loop")));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_file_behind_a_descriptor_is_not_replaced() {
        use std::os::fd::AsRawFd;

        let mut log = tempfile::NamedTempFile::new().expect("a temporary file");
        log.write_all(b"old").expect("writes");
        assert!(write(Path::new(&format!("/dev/fd/{}", log.as_raw_fd())), "new").is_err());
        assert_eq!(fs::read(log.path()).expect("readable"), b"old");
    }
}
