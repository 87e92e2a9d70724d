//! Sorts the documents of an import by their ids, so that the database writes each page once.
//!
//! Parts that fit into memory are sorted and written to temporary files, which are then merged.
//! Documents with the same id, and those without one, stay in the order of the source. What cannot
//! be read comes first.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, BufRead, BufReader, BufWriter};

use crate::DocumentId;
use crate::codec::{EncodedDocument, frames};
use serde::{Deserialize, Serialize};

use super::document_reader::{DocumentReader, FileRecord};
use super::spool::Spool;

/// How many bytes of documents are sorted in memory.
pub(super) const PART_BYTES: usize = 64 << 20;
/// The buffer of each temporary file.
const BUFFER_BYTES: usize = 128 << 10;

/// A document. The order of the fields is the order of the sort.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Item {
    collection: usize,
    /// The first bytes of the id. They decide most comparisons, and are faster to reach.
    head: u64,
    id: Option<DocumentId>,
    /// Its position in the source. A line can have several documents.
    position: u64,
    file: usize,
    line: u64,
    body: bytes::Bytes,
}

fn head_of(id: &DocumentId) -> u64 {
    let bytes = id.as_str().as_bytes();
    u64::from_be_bytes(std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)))
}

/// Sorted documents.
enum Part {
    Memory(std::vec::IntoIter<Item>),
    File(BufReader<Spool>),
}

impl Part {
    fn in_file(items: &[Item]) -> io::Result<Part> {
        let mut writer = BufWriter::with_capacity(BUFFER_BYTES, Spool::create()?);
        for item in items {
            frames::write(&mut writer, item)?;
        }
        let file = writer.into_inner()?;
        Ok(Part::File(BufReader::with_capacity(BUFFER_BYTES, file)))
    }

    fn next(&mut self) -> io::Result<Option<Item>> {
        let file = match self {
            Part::Memory(items) => return Ok(items.next()),
            Part::File(file) => file,
        };
        if file.fill_buf()?.is_empty() {
            return Ok(None);
        }
        frames::read(file).map(Some).map_err(io::Error::other)
    }
}

/// The documents of a source, in the order of their collections and ids.
pub(crate) struct SortedDocuments {
    /// `None` when all of it is read.
    source: Option<DocumentReader>,
    /// Whether the command has ended, so that the rest need not be read.
    is_cancelled: Box<dyn Fn() -> bool>,
    read: u64,
    unsorted: Vec<Item>,
    unsorted_bytes: usize,
    part_bytes: usize,
    parts: Vec<Part>,
    /// The next document of each part, with the position of that part.
    heads: BinaryHeap<Reverse<(Item, usize)>>,
}

impl SortedDocuments {
    pub(super) fn new(
        source: DocumentReader,
        part_bytes: usize,
        is_cancelled: impl Fn() -> bool + 'static,
    ) -> SortedDocuments {
        SortedDocuments {
            source: Some(source),
            is_cancelled: Box::new(is_cancelled),
            read: 0,
            unsorted: Vec::new(),
            unsorted_bytes: 0,
            part_bytes,
            parts: Vec::new(),
            heads: BinaryHeap::new(),
        }
    }

    /// The next document; `None` at the end.
    pub(super) fn next_record(&mut self) -> io::Result<Option<FileRecord>> {
        while let Some(source) = &mut self.source {
            if (self.is_cancelled)() {
                return Ok(None);
            }
            match source.next_record()? {
                Some(FileRecord { line, collection, file, document: Ok((id, body)) }) => {
                    // A copy has no spare room, so its length is the memory that it takes.
                    let body = bytes::Bytes::copy_from_slice(body.bytes());
                    self.read += 1;
                    self.unsorted_bytes += size_of::<Item>() + body.len();
                    let head = id.as_ref().map_or(0, head_of);
                    let position = self.read;
                    self.unsorted.push(Item { collection, head, id, position, file, line, body });
                }
                Some(refused) => return Ok(Some(refused)),
                None => self.source = None,
            }
            if self.source.is_none() || self.unsorted_bytes >= self.part_bytes {
                self.end_part()?;
            }
        }

        let Some(Reverse((item, part))) = self.heads.pop() else { return Ok(None) };
        self.advance(part)?;
        let Item { collection, id, file, line, body, .. } = item;
        let body = EncodedDocument::from_bytes(body).map_err(io::Error::other)?;
        Ok(Some(FileRecord { line, collection, file, document: Ok((id, body)) }))
    }

    /// Sorts the documents that are in memory. Only the last part stays there.
    fn end_part(&mut self) -> io::Result<()> {
        let mut items = std::mem::take(&mut self.unsorted);
        self.unsorted_bytes = 0;
        items.sort_unstable();
        self.parts.push(match self.source {
            None => Part::Memory(items.into_iter()),
            Some(_) => Part::in_file(&items).map_err(|error| {
                io::Error::other(format!("--sort cannot write to the folder in TMPDIR: {error}"))
            })?,
        });
        self.advance(self.parts.len() - 1)
    }

    fn advance(&mut self, part: usize) -> io::Result<()> {
        self.heads.extend(self.parts[part].next()?.map(|item| Reverse((item, part))));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the order does not depend on how much fits into memory.

    use super::*;
    use crate::files::document::Converter;
    use crate::files::json::JsonDocuments;
    use crate::files::source::Remarks;
    use crate::files::window::ReadWindow;

    #[test]
    fn errors_come_first_and_equal_ids_keep_their_order() {
        let text = "{\"_id\": \"b\", \"n\": 9} {\"_id\": \"b\", \"n\": 1}\n{\"_id\": \"c\", \"n\": 2}\n\
                    {\"n\": 3}\nwrong\n{\"_id\": \"a\", \"n\": 4}";
        let expected =
            [(4, None), (3, Some(3)), (5, Some(4)), (1, Some(9)), (1, Some(1)), (2, Some(2))];
        let expected = expected.map(|(line, n)| (line, n.map(|n| format!("{{\"n\": {n}}}"))));

        for part_bytes in [1, 2 * size_of::<Item>(), PART_BYTES] {
            let window = ReadWindow::new(Box::new(text.as_bytes()));
            let json =
                JsonDocuments::new(window, false, None, Converter::default(), Remarks::default());
            let mut sorted = SortedDocuments::new(DocumentReader::Json(json), part_bytes, || false);
            let found: Vec<_> = std::iter::from_fn(|| sorted.next_record().expect("no I/O error"))
                .map(|record| (record.line, record.document.ok().map(|(_, body)| body.to_json())))
                .collect();
            assert_eq!(found, expected, "parts of {part_bytes} bytes");
        }
    }
}
