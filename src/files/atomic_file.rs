//! Writes a file completely or not at all, for exports.
//!
//! The documents go to a new file in the same directory. It is renamed when it is complete and
//! durable, so a failure does not change an existing file. A device or a named pipe cannot be
//! replaced, so it is written directly. A name that ends with `.gz` or `.zst` gets a packed file.
//!
//! Invariants:
//! 1. Only [`Target::finish`] changes the target, unless that is a device or a pipe.
//! 2. An unfinished file is removed when its [`Target`] is dropped, and when SIGTERM or SIGHUP ends
//!    the process.

use std::ffi::c_int;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Once;

use crate::env::lock::{Mutex, rank};
use flate2::Compression;
use flate2::write::GzEncoder;
use signal_hook::consts::{SIGHUP, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::form::Packing;

/// The new files of all targets that are not finished.
static PARTIAL: Mutex<Vec<PathBuf>, rank::PartialFiles> = Mutex::new(Vec::new());

/// A file that is being written. If it is dropped before [`Target::finish`], the new file is
/// removed.
pub struct Target {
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
    pub fn open(file: &str) -> io::Result<Target> {
        let target = Path::new(file);
        let (packing, _) = Packing::of(file);
        if fs::metadata(target).is_ok_and(|metadata| !metadata.is_file()) {
            let opened = File::options().write(true).open(target)?;
            return Ok(Target { writer: Some(Writer::new(packing, opened)?), rename: None });
        }
        let new_file = temporary_name(target);
        let created = create_partial(&new_file)?;
        let mut begun = Target { writer: None, rename: Some((new_file, target.to_owned())) };
        begun.writer = Some(Writer::new(packing, created)?);
        Ok(begun)
    }

    /// Makes the new file durable and renames it to the target.
    ///
    /// # Errors
    ///
    /// Errors of the operating system. The target is then unchanged, unless it is written directly.
    pub fn finish(mut self) -> io::Result<()> {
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
            PARTIAL.lock().retain(|file| file != new_file);
        }
    }
}

/// Removes all unfinished files and calls `end`, which ends the process without dropping anything.
pub fn remove_partial_and(end: impl FnOnce()) {
    // The lock is held until the end, so that no other file is begun.
    let partial = PARTIAL.lock();
    for file in partial.iter() {
        // The file may have been renamed already.
        let _ = fs::remove_file(file);
    }
    end();
}

/// Creates a file that is removed if a signal ends the process.
fn create_partial(path: &Path) -> io::Result<File> {
    watch_signals();
    let mut partial = PARTIAL.lock();
    let created = File::create(path)?;
    partial.push(path.to_owned());
    Ok(created)
}

/// Starts a thread that waits for SIGTERM and SIGHUP. The thread of an export may be blocked.
fn watch_signals() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        let ending = [SIGTERM, SIGHUP].into_iter().filter(|signal| !is_ignored(*signal));
        // Without a handler the signals still end the process as usual.
        let Ok(mut signals) = Signals::new(ending) else { return };
        std::thread::spawn(move || {
            for signal in signals.forever() {
                // The parent sees the same end as without a handler.
                remove_partial_and(|| drop(emulate_default_handler(signal)));
            }
        });
    });
}

/// Whether the process was started with `signal` ignored, as `nohup` does. A handler would undo
/// that. Safe code can ask only Linux, so on other systems SIGHUP counts as ignored.
fn is_ignored(signal: c_int) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.map_or(signal == SIGHUP, |mask| mask & (1 << (signal - 1)) != 0)
}

/// The name of the new file until it is complete.
fn temporary_name(target: &Path) -> PathBuf {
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
