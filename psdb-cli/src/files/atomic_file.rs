//! Writes a file completely or not at all, for exports.
//!
//! The documents go to a new file in the same directory. It is renamed when it is complete and
//! durable, so a failure does not change an existing file. A device or a named pipe cannot be
//! replaced, so it is written directly. A name that ends with `.gz` or `.zst` gets a packed file.
//!
//! Invariant: only [`Target::finish`] changes the target, unless that is a device or a pipe.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;

use super::form::Packing;

/// A file that is being written. If it is dropped before [`Target::finish`], the new file is
/// removed.
pub(crate) struct Target {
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
    fn new(packing: Packing, file: File) -> io::Result<Writer> {
        Ok(match packing {
            Packing::None => Writer::Plain(BufWriter::new(file)),
            Packing::Gzip => {
                Writer::Gzip(BufWriter::new(GzEncoder::new(file, Compression::default())))
            }
            Packing::Zstd => Writer::Zstd(BufWriter::new(zstd::Encoder::new(file, 0)?)),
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

impl Target {
    /// Begins to write `file`.
    ///
    /// # Errors
    ///
    /// Errors of the operating system.
    pub(crate) fn open(file: &str) -> io::Result<Target> {
        let target = Path::new(file);
        let (packing, _) = Packing::of(file);
        if fs::metadata(target).is_ok_and(|metadata| !metadata.is_file()) {
            let opened = File::options().write(true).open(target)?;
            return Ok(Target { writer: Some(Writer::new(packing, opened)?), rename: None });
        }
        let new_file = temporary_name(target);
        let created = File::create(&new_file)?;
        let rename = Some((new_file, target.to_owned()));
        Ok(Target { writer: Some(Writer::new(packing, created)?), rename })
    }

    /// Makes the new file durable and renames it to the target.
    ///
    /// # Errors
    ///
    /// Errors of the operating system. The target is then unchanged, unless it is written directly.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        let file = self.writer.take().map(Writer::finish).transpose()?;
        // Devices and pipes cannot all be synced.
        let Some((new_file, target)) = &self.rename else { return Ok(()) };
        file.map_or(Ok(()), |file| file.sync_all())?;
        fs::rename(new_file, target)?;
        self.rename = None;
        Ok(())
    }
}

impl Write for Target {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer.as_mut().map_or(Ok(0), |writer| writer.inner().write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.as_mut().map_or(Ok(()), |writer| writer.inner().flush())
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if let Some((new_file, _)) = &self.rename {
            // The export has failed already, so an error here is not reported.
            let _ = fs::remove_file(new_file);
        }
    }
}

/// The name of the new file until it is complete.
pub(crate) fn temporary_name(target: &Path) -> PathBuf {
    let mut name = target.as_os_str().to_owned();
    name.push(format!(".{}.partial", std::process::id()));
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    //! Proves that a target is replaced as a whole or not at all.

    use super::*;

    #[test]
    fn a_target_is_replaced_at_the_end_or_not_at_all() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("out");
        fs::write(&path, "old").expect("writable");
        let file = path.to_str().expect("UTF-8");
        let files = || fs::read_dir(directory.path()).expect("a directory").count();

        let mut unfinished = Target::open(file).expect("opens");
        unfinished.write_all(b"half").expect("writes");
        unfinished.flush().expect("flushes");
        assert_eq!((fs::read(&path).expect("readable"), files()), (b"old".to_vec(), 2));
        drop(unfinished);
        assert_eq!((fs::read(&path).expect("readable"), files()), (b"old".to_vec(), 1));

        let mut target = Target::open(file).expect("opens");
        target.write_all(b"new").expect("writes");
        target.finish().expect("is renamed");
        assert_eq!((fs::read(&path).expect("readable"), files()), (b"new".to_vec(), 1));
    }
}
