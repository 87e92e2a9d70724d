//! Looks at the bytes of a source before they are consumed.
//!
//! ```text
//! source ──read_more──► [ consumed | bytes() | free ]
//!                                  └─consume(n)─►
//! ```
//! A reader of documents asks for more bytes until it sees the end of a document. The buffer grows
//! as far as that needs, so the reader must have a limit of its own.

use std::io::{self, Read};

/// The least room for one read.
const READ_BYTES: usize = 128 << 10;

/// The bytes of a source that are read and not consumed yet.
pub(crate) struct ReadWindow {
    source: Box<dyn Read + Send>,
    buffer: Vec<u8>,
    /// Where the bytes begin that are not consumed.
    start: usize,
    /// Where they end.
    end: usize,
    is_at_end: bool,
}

impl ReadWindow {
    pub(crate) fn new(source: Box<dyn Read + Send>) -> ReadWindow {
        ReadWindow { source, buffer: Vec::new(), start: 0, end: 0, is_at_end: false }
    }

    /// The bytes that are read and not consumed.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    /// Whether the source has no bytes after [`ReadWindow::bytes`].
    pub(crate) fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    /// Reads more bytes. Returns `false` at the end of the source.
    pub(crate) fn read_more(&mut self) -> io::Result<bool> {
        if self.is_at_end {
            return Ok(false);
        }
        self.make_room();
        let read = loop {
            match self.source.read(&mut self.buffer[self.end..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => break other?,
            }
        };
        self.end += read;
        self.is_at_end = read == 0;
        Ok(read > 0)
    }

    /// Drops the first `count` of [`ReadWindow::bytes`].
    pub(crate) fn consume(&mut self, count: usize) {
        self.start += count;
        debug_assert!(self.start <= self.end, "only bytes that are there are consumed");
    }

    /// Returns the next byte without consuming it; `None` at the end.
    pub(crate) fn peek(&mut self) -> io::Result<Option<u8>> {
        while self.bytes().is_empty() {
            if !self.read_more()? {
                return Ok(None);
            }
        }
        Ok(Some(self.buffer[self.start]))
    }

    fn make_room(&mut self) {
        if self.buffer.len() - self.end >= READ_BYTES {
            return;
        }
        self.buffer.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        // Doubling keeps the copies of a long document linear in its size.
        if self.buffer.len() - self.end < READ_BYTES {
            self.buffer.resize((2 * self.buffer.len()).max(2 * READ_BYTES), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that every byte is seen once and in order, however the source returns them.

    use std::io::Read;

    use super::ReadWindow;

    /// Returns at most three bytes at a time.
    struct Slow(std::io::Cursor<Vec<u8>>);

    impl Read for Slow {
        fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
            let room = buffer.len().min(3);
            self.0.read(&mut buffer[..room])
        }
    }

    #[test]
    fn bytes_stay_until_they_are_consumed() {
        let text: Vec<u8> = (0..=255).cycle().take(400_000).collect();
        let mut window = ReadWindow::new(Box::new(Slow(std::io::Cursor::new(text.clone()))));
        let mut seen = Vec::new();
        while window.peek().expect("no I/O error").is_some() {
            while window.bytes().len() < 1_000 && window.read_more().expect("no I/O error") {}
            let part = window.bytes().len().min(700);
            seen.extend_from_slice(&window.bytes()[..part]);
            window.consume(part);
        }
        assert!(window.is_at_end() && seen == text);
    }
}
