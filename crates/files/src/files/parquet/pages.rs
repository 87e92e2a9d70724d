//! Passes the pages of a file to the crate `parquet`, after the checks that it lacks.
//!
//! The crate trusts some numbers of a file: it allocates that much. A wrong one would end the
//! process.

use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::Compression;
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::reader::{ChunkReader, Length, SerializedPageReader};

use super::{damaged, refusal, wrong};
use crate::files::room::Seekable;
use crate::internal::env::lock::{Mutex, rank};

/// A file that all columns read, each at its own position.
pub(super) struct SharedFile {
    file: Arc<Mutex<Box<dyn Seekable>, rank::ImportCopy>>,
    len: u64,
}

/// The bytes of a [`SharedFile`] from a position on.
pub(super) struct Section {
    file: Arc<Mutex<Box<dyn Seekable>, rank::ImportCopy>>,
    position: u64,
}

/// The pages of one column in one row group.
pub(super) struct CheckedPages {
    pages: SerializedPageReader<SharedFile>,
    /// How many values the further pages may have, nulls included.
    values_left: u64,
}

impl SharedFile {
    pub(super) fn new(mut file: Box<dyn Seekable>) -> io::Result<SharedFile> {
        let len = file.seek(SeekFrom::End(0))?;
        Ok(SharedFile { file: Arc::new(Mutex::new(file)), len })
    }

    fn section(&self, position: u64) -> Section {
        Section { file: self.file.clone(), position }
    }
}

impl Length for SharedFile {
    fn len(&self) -> u64 {
        self.len
    }
}

impl ChunkReader for SharedFile {
    type T = BufReader<Section>;

    fn get_read(&self, start: u64) -> Result<BufReader<Section>> {
        Ok(BufReader::new(self.section(start)))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        if start.saturating_add(length as u64) > self.len {
            return Err(wrong("a page ends behind the file"));
        }
        let mut bytes = vec![0; length];
        self.section(start).read_exact(&mut bytes)?;
        Ok(bytes.into())
    }
}

impl Read for Section {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut file = self.file.lock();
        file.seek(SeekFrom::Start(self.position))?;
        let read = file.read(buffer)?;
        self.position += read as u64;
        Ok(read)
    }
}

/// Refuses a row group whose description is impossible, or names what is not read.
pub(super) fn check(group: &RowGroupMetaData) -> io::Result<()> {
    for chunk in group.columns() {
        let start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
        if start.min(chunk.compressed_size()).min(chunk.num_values()).min(group.num_rows()) < 0 {
            return Err(damaged("a position or a size is negative"));
        }
        if chunk.file_path().is_some_and(|path| !path.is_empty()) {
            return Err(refusal("it only describes other Parquet files; import those"));
        }
        if matches!(chunk.compression(), Compression::BROTLI(_) | Compression::LZO) {
            return Err(refusal(
                "it is a Parquet file that is compressed with Brotli or LZO; write it with snappy, \
                 zstd, gzip or lz4",
            ));
        }
    }
    Ok(())
}

impl CheckedPages {
    /// The pages of a column in a group of `rows` rows, which has passed [`check`].
    pub(super) fn new(
        file: &Arc<SharedFile>,
        chunk: &ColumnChunkMetaData,
        rows: usize,
    ) -> Result<CheckedPages> {
        Ok(CheckedPages {
            pages: SerializedPageReader::new(file.clone(), chunk, rows, None)?,
            values_left: chunk.num_values() as u64,
        })
    }

    fn check(&mut self, page: &Page) -> Result<()> {
        let values = u64::from(page.num_values());
        if page.is_dictionary_page() {
            // A value has at least one bit.
            let fits = values <= 8 * page.buffer().len() as u64;
            return if fits { Ok(()) } else { Err(wrong("a dictionary is shorter than it says")) };
        }
        let left = self.values_left.checked_sub(values);
        self.values_left = left.ok_or_else(|| wrong("a column has more values than it says"))?;
        Ok(())
    }
}

impl PageReader for CheckedPages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        while let Some(page) = self.pages.get_next_page()? {
            self.check(&page)?;
            // The crate takes a page without values for the end of the column.
            if page.num_values() > 0 || page.is_dictionary_page() {
                return Ok(Some(page));
            }
        }
        Ok(None)
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.pages.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.pages.skip_next_page()
    }

    /// Each row ends where the next one begins, or with the last value.
    fn at_record_boundary(&mut self) -> Result<bool> {
        Ok(self.values_left == 0)
    }
}

impl Iterator for CheckedPages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Result<Page>> {
        self.get_next_page().transpose()
    }
}
