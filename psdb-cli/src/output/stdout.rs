//! Standard output that stops at Ctrl-C.
//!
//! A command that prints many documents rarely waits for anything, so it would not notice Ctrl-C.
//! Therefore the first write after it fails, which ends the command. On a terminal each line is
//! written at once, since lines that wait in a buffer would still appear.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, LineWriter, Write};

use super::controls::Escaping;
use crate::shell::interrupt;

/// Standard output of this process. A terminal gets no control characters from it.
pub(super) fn open() -> Box<dyn Write + Send> {
    let stdout = io::stdout();
    if stdout.is_terminal() {
        Box::new(Escaping::new(terminal()))
    } else {
        Box::new(Interruptible(BufWriter::new(stdout)))
    }
}

/// Opens `path` if it is a terminal, such as `/dev/tty`. It gets no control characters either.
pub(crate) fn terminal_at(path: &str) -> Option<impl Write + Send + use<>> {
    if path == "-" {
        return None;
    }
    // A named pipe would end for its reader when it is closed here.
    #[cfg(unix)]
    std::fs::metadata(path)
        .ok()
        .filter(|it| std::os::unix::fs::FileTypeExt::is_char_device(&it.file_type()))?;
    let terminal = File::options().write(true).open(path).ok().filter(File::is_terminal)?;
    Some(Escaping::new(Interruptible(LineWriter::new(terminal))))
}

/// Standard output for lines with colours. It is written line by line.
pub(super) fn terminal() -> Box<dyn Write + Send> {
    Box::new(Interruptible(io::stdout()))
}

/// Returns when standard output is a pipe that has no reader any more. A command that has nothing
/// to write would not notice that.
pub(crate) async fn pipe_closed() {
    #[cfg(unix)]
    {
        // The checked conversion would make the output non-blocking. This one fails for a file.
        let copy = std::os::fd::AsFd::as_fd(&io::stdout()).try_clone_to_owned();
        if let Ok(stdout) = copy.and_then(tokio::net::unix::pipe::Sender::from_owned_fd_unchecked)
            && stdout.ready(tokio::io::Interest::ERROR).await.is_ok()
        {
            return;
        }
    }
    std::future::pending::<()>().await;
}

/// A writer whose next write fails after Ctrl-C.
struct Interruptible<W>(W);

impl<W: Write> Write for Interruptible<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        interrupt::check()?;
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
