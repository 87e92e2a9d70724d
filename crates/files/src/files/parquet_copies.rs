//! Files in a format that an import does not read, which its caller has converted to Parquet.
//!
//! Invariant: the copies are in one temporary file, which has no name and is encrypted with a key
//! that is only in memory. Their values may be those of an encrypted database.

use std::fmt;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::room::Seekable;
use super::spool::{failed, unlimited_file};
use crate::internal::env::TemporaryFile;

/// The copies that an import reads in the place of some of its files.
#[derive(Clone, Default)]
pub struct ParquetCopies {
    file: Option<Arc<TemporaryFile>>,
    /// Each original, and the bytes of its copy.
    places: Vec<(PathBuf, Range<u64>)>,
}

impl ParquetCopies {
    /// Adds bytes to the copy of `original`. The bytes of one copy follow each other. This blocks.
    ///
    /// # Errors
    ///
    /// The temporary directory is full or fails.
    pub fn append(&mut self, original: &Path, bytes: &[u8]) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Arc::new(unlimited_file()?)),
        };
        let start = file.append(bytes).map_err(failed)?;
        let end = start + bytes.len() as u64;
        match self.places.last_mut() {
            Some((path, place)) if path.as_os_str() == original.as_os_str() => place.end = end,
            _ => self.places.push((original.to_owned(), start..end)),
        }
        Ok(())
    }

    /// Opens the copy of a file, if it has one.
    pub(super) fn open(&self, original: &Path) -> Option<Box<dyn Seekable>> {
        let (_, place) = self.places.iter().find(|(path, _)| path == original)?;
        let reader = CopyReader { file: self.file.clone()?, place: place.clone(), position: 0 };
        Some(Box::new(BufReader::new(reader)))
    }
}

impl fmt::Debug for ParquetCopies {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(&self.places).finish()
    }
}

struct CopyReader {
    file: Arc<TemporaryFile>,
    place: Range<u64>,
    /// It counts from the start of the copy.
    position: u64,
}

impl Read for CopyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let offset = self.place.start.saturating_add(self.position);
        let count = self.place.end.saturating_sub(offset).min(buffer.len() as u64) as usize;
        if count > 0 {
            self.file.read_at(&mut buffer[..count], offset).map_err(failed)?;
        }
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for CopyReader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let len = self.place.end - self.place.start;
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(distance) => len.checked_add_signed(distance),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
