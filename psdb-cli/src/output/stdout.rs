//! Standard output that stops at Ctrl-C.
//!
//! A command that prints many documents rarely waits for anything, so it would not notice Ctrl-C.
//! Therefore the first write after it fails, which ends the command. On a terminal each line is
//! written at once, since lines that wait in a buffer would still appear.

use std::io::{self, BufWriter, IsTerminal, Write};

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

/// Standard output for lines with colours. It is written line by line.
pub(super) fn terminal() -> Box<dyn Write + Send> {
    Box::new(Interruptible(io::stdout()))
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
