//! Reads a sheet of an Excel workbook (`.xlsx`, `.xlsm`). Each row below its header is a document.
//!
//! ```text
//! file ─► check ─► sheet ─► table: header, then columns, then documents
//!                    └─ formats, dates
//! ```
//! A workbook is a zip archive, whose list of parts is at its end. So a pipe is copied first.
//!
//! calamine's reader of cells borrows its workbook. A thread owns both, and sends the documents in
//! small groups. It ends when nothing receives them.

mod check;
mod dates;
mod formats;
mod sheet;
mod table;

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use super::FileError;
use super::csv::CsvOptions;
use super::document::Converter;
use super::document_reader::FileRecord;
use super::room::{ImportRoom, WORKBOOK_BYTES};
use super::source::Remarks;
use sheet::Sheet;
use table::SheetTable;

/// How a zip archive begins.
pub(super) const MAGIC: &[u8; 4] = b"PK\x03\x04";
/// The largest workbook that is copied from a pipe.
const MAX_COPY_BYTES: u64 = 1 << 30;
/// A group of documents ends with this many bytes.
const GROUP_BYTES: usize = 256 << 10;

/// Some documents. An empty group is the last.
type Group = io::Result<Vec<FileRecord>>;

/// What to read of a workbook, and how.
pub(crate) struct SheetReader {
    /// The name of the sheet, if the user gives one.
    pub(crate) sheet: Option<String>,
    pub(crate) options: CsvOptions,
    pub(crate) converter: Converter,
    pub(crate) remarks: Remarks,
    pub(crate) room: ImportRoom,
}

/// The documents of a sheet.
pub(crate) struct SheetDocuments {
    /// `None` after the last group.
    groups: Option<Receiver<Group>>,
    current: std::vec::IntoIter<FileRecord>,
}

impl SheetReader {
    /// Begins to read the workbook that `bytes` returns. `file` is where they come from.
    pub(crate) fn start(self, bytes: Box<dyn Read + Send>, file: Option<File>) -> SheetDocuments {
        let (sender, groups) = sync_channel(1);
        std::thread::spawn(move || {
            let end = self.read_source(bytes, file, &sender).map(|()| Vec::new());
            // Sending fails only if the import has ended.
            let _ = sender.send(end);
        });
        SheetDocuments { groups: Some(groups), current: Vec::new().into_iter() }
    }

    fn read_source(
        self,
        bytes: Box<dyn Read + Send>,
        file: Option<File>,
        sender: &SyncSender<Group>,
    ) -> io::Result<()> {
        if let Some(mut file) = file
            && is_zip(&mut file)?
        {
            return self.read(BufReader::new(file), sender);
        }

        let mut copy = self.room.copy();
        if io::copy(&mut bytes.take(MAX_COPY_BYTES + 1), &mut copy)? > MAX_COPY_BYTES {
            let limit = MAX_COPY_BYTES >> 20;
            return Err(refusal(format!("it has more than {limit} MiB; save it as a file first")));
        }
        self.read(BufReader::new(copy), sender)
    }

    fn read(mut self, mut file: impl Read + Seek, sender: &SyncSender<Group>) -> io::Result<()> {
        let _held = self.room.for_workbook(check::check(&mut file, WORKBOOK_BYTES)?)?;
        file.rewind()?;
        let mut sheet = Sheet::open(file, self.sheet.as_deref(), &self.remarks)?;
        let Some(mut table) = SheetTable::survey(&mut sheet, &self.options, &self.remarks)? else {
            return Ok(());
        };

        let (mut group, mut bytes) = (Vec::new(), 0);
        let end = sheet.rows(|row| {
            let Some(document) = table.document(&row) else { return ControlFlow::Continue(()) };
            let document = document.and_then(|document| self.converter.ready(&document));
            bytes += 256 + document.as_ref().map_or(0, |(_, body)| body.bytes().len());
            group.push(FileRecord::new(row.line, document));
            if bytes >= GROUP_BYTES {
                bytes = 0;
                if sender.send(Ok(std::mem::take(&mut group))).is_err() {
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        });
        if !group.is_empty() {
            let _ = sender.send(Ok(group));
        }
        end.map(|_| ())
    }
}

impl SheetDocuments {
    /// The next document; `None` at the end.
    pub(crate) fn next_record(&mut self) -> io::Result<Option<FileRecord>> {
        if self.current.as_slice().is_empty()
            && let Some(groups) = self.groups.take()
        {
            let group = groups.recv().map_err(|_| damaged("its reader has failed"))??;
            self.groups = (!group.is_empty()).then_some(groups);
            self.current = group.into_iter();
        }
        Ok(self.current.next())
    }
}

/// Whether the file itself is the zip archive, and not a compressed one. Its position stays.
fn is_zip(file: &mut File) -> io::Result<bool> {
    let position = file.stream_position()?;
    let mut start = [0; 4];
    file.rewind()?;
    file.read_exact(&mut start)?;
    file.seek(io::SeekFrom::Start(position))?;
    Ok(start == *MAGIC)
}

fn refusal(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, FileError::Workbook(reason.into()))
}

fn damaged(error: impl Display) -> io::Error {
    // The text of an error may have a part of the file.
    let error: String = error.to_string().chars().filter(|c| !c.is_control()).take(200).collect();
    refusal(format!("the workbook is damaged ({error}); open it, and save it again"))
}

#[cfg(test)]
mod tests;
