//! Reads an archive of `mongodump`, and checks that it is whole.
//!
//! ```text
//! magic, header, a document for each collection, end,
//! (collection, document, document, ..., end), ...
//! ```
//! The documents of a collection can be in several parts. Its last part has no documents, but a
//! checksum of all of them.
//!
//! Invariant: an archive is read without an error only if each of its collections has ended with
//! the right checksum.

use std::collections::HashMap;
use std::io;

use super::dump::{BUCKETS, Collection, Dumped, collections};
use super::{Next, field, next, text, value_of};
use crate::Value;
use crate::files::document::Converter;
use crate::files::document_reader::{FileRecord, invalid};
use crate::files::source::Remarks;
use crate::files::window::ReadWindow;

/// The largest list of collections, with their indexes.
const MAX_LIST_BYTES: usize = 64 << 20;

/// The table of CRC-64/XZ. No crate that PSDB has computes it.
const CRC_TABLE: [u64; 256] = {
    let mut table = [0; 256];
    let mut step = 0;
    while step < 256 * 8 {
        let crc = if step % 8 == 0 { step as u64 / 8 } else { table[step / 8] };
        table[step / 8] = (crc >> 1) ^ ((crc & 1) * 0xc96c_5795_d787_0f42);
        step += 1;
    }
    table
};

/// Reads the documents of an archive.
pub(crate) struct Archive {
    window: ReadWindow,
    converter: Converter,
    collections: Vec<Progress>,
    /// The position of each collection, by its database and its name.
    positions: HashMap<(String, String), usize>,
    /// The collection of the next document; `None` between two parts.
    current: Option<usize>,
    is_at_end: bool,
}

/// What was read of a collection.
struct Progress {
    name: String,
    is_left_out: bool,
    documents: u64,
    crc: u64,
    is_complete: bool,
}

impl Archive {
    /// Reads the beginning of an archive, which names its collections.
    pub(crate) fn open(
        mut window: ReadWindow,
        converter: Converter,
        remarks: &Remarks,
    ) -> io::Result<(Archive, Vec<Collection>)> {
        let listed = list(&mut window).map_err(|reason| {
            damaged(format!("the list of collections cannot be read: {reason}"))
        })?;
        let collections = collections(&listed, remarks);

        let names = listed.iter().map(|dumped| (dumped.database.clone(), dumped.name.clone()));
        let progress = listed.iter().zip(&collections).map(|(dumped, collection)| Progress {
            name: dumped.full_name(),
            is_left_out: collection.is_left_out,
            documents: 0,
            crc: 0,
            // Not every version of mongodump writes a part for a view.
            is_complete: dumped.is_view,
        });
        let archive = Archive {
            window,
            converter,
            collections: progress.collect(),
            positions: names.zip(0..).collect(),
            current: None,
            is_at_end: false,
        };
        Ok((archive, collections))
    }

    /// The next document; `None` at the end.
    pub(crate) fn next_record(&mut self) -> io::Result<Option<FileRecord>> {
        while !self.is_at_end {
            let length = match next(&mut self.window) {
                Ok(Next::Document(length)) => length,
                Ok(Next::EndOfPart) => {
                    self.current = None;
                    continue;
                }
                Ok(Next::EndOfFile) => return self.end(),
                Err(reason) => return self.stop(&reason),
            };

            let bytes = &self.window.bytes()[..length];
            let Some(collection) = self.current else {
                let header = value_of(bytes).unwrap_or(Value::Null);
                self.window.consume(length);
                match self.begin_part(&header)? {
                    Some(error) => return Ok(Some(error)),
                    None => continue,
                }
            };
            let progress = &mut self.collections[collection];
            progress.crc = crc64(progress.crc, bytes);
            progress.documents += 1;
            progress.is_complete = false;
            let (line, value) =
                (progress.documents, (!progress.is_left_out).then(|| value_of(bytes)));
            self.window.consume(length);

            if let Some(value) = value {
                let document =
                    value.map_err(invalid).and_then(|value| self.converter.dumped(value));
                return Ok(Some(FileRecord { line, document, collection, file: 0 }));
            }
        }
        Ok(None)
    }

    /// Begins the part with this header. Returns an error if the archive is damaged.
    fn begin_part(&mut self, header: &Value) -> io::Result<Option<FileRecord>> {
        let (database, name) = (text(header, "db"), text(header, "collection"));
        // A time series is listed under its name, and its parts have the name of its buckets.
        let position = |name: &str| self.positions.get(&(database.clone(), name.to_owned()));
        let series = name.strip_prefix(BUCKETS).and_then(position);
        let series = series.filter(|at| self.collections[**at].is_left_out);
        let Some(collection) = position(&name).or(series).copied() else {
            return self.stop("the archive has a part without a collection");
        };
        self.current = Some(collection);
        if !matches!(field(header, "EOF"), Some(Value::Bool(true))) {
            return Ok(None);
        }

        let progress = &mut self.collections[collection];
        progress.is_complete = true;
        let crc = std::mem::take(&mut progress.crc);
        if matches!(field(header, "CRC"), Some(Value::Int(stored)) if *stored as u64 == crc) {
            return Ok(None);
        }
        let reason = format!(
            "the archive is damaged: the checksum of '{}' is wrong, so the documents that were \
             read of it may be wrong too; make the dump again",
            progress.name
        );
        self.error(reason)
    }

    /// Ends the reading at the end of the file, with an error if something is missing.
    fn end(&mut self) -> io::Result<Option<FileRecord>> {
        self.is_at_end = true;
        let mut open = self.collections.iter().enumerate().filter(|(_, one)| !one.is_complete);
        let Some((collection, first)) = open.next() else {
            return match self.current {
                Some(_) => self.error("the archive is cut off".to_owned()),
                None => Ok(None),
            };
        };
        let others = match open.count() {
            0 => String::new(),
            count => format!(", and {count} more"),
        };
        let reason = format!("the archive is cut off: '{}' is not complete{others}", first.name);
        self.current = Some(collection);
        self.error(reason)
    }

    /// Ends the reading with an error, since the next document cannot be found.
    fn stop(&mut self, reason: &str) -> io::Result<Option<FileRecord>> {
        self.is_at_end = true;
        self.error(format!("{reason}; nothing after it was read"))
    }

    /// An error after the last document of the current collection, or of one that is imported.
    fn error(&self, reason: String) -> io::Result<Option<FileRecord>> {
        let mut candidates = self.current.into_iter().chain(0..self.collections.len());
        let Some(collection) = candidates.find(|at| !self.collections[*at].is_left_out) else {
            return Err(damaged(reason));
        };
        let line = self.collections[collection].documents + 1;
        Ok(Some(FileRecord { line, document: Err(invalid(reason)), collection, file: 0 }))
    }
}

/// Reads the magic number, the header and the list of collections.
fn list(window: &mut ReadWindow) -> Result<Vec<Dumped>, String> {
    super::fill(window, 4)?;
    window.consume(window.bytes().len().min(4));

    let mut listed = Vec::new();
    let mut bytes = 0;
    loop {
        let length = match next(window)? {
            Next::Document(length) => length,
            Next::EndOfPart => return Ok(listed),
            Next::EndOfFile => return Err("the file is cut off".into()),
        };
        let value = value_of(&window.bytes()[..length])?;
        window.consume(length);
        if bytes > 0 {
            let (database, name) = (text(&value, "db"), text(&value, "collection"));
            listed.push(Dumped::new(database, name, &text(&value, "metadata")));
        }

        // An entry takes more room in memory than a short one has in the file.
        bytes += length.max(512);
        if bytes > MAX_LIST_BYTES {
            return Err(format!("it is larger than {} MiB", MAX_LIST_BYTES >> 20));
        }
    }
}

/// The checksum of the bytes that have the checksum `crc`, followed by `bytes`.
pub(super) fn crc64(crc: u64, bytes: &[u8]) -> u64 {
    let step = |crc: u64, byte: &u8| CRC_TABLE[usize::from(crc as u8 ^ byte)] ^ (crc >> 8);
    !bytes.iter().fold(!crc, step)
}

fn damaged(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
