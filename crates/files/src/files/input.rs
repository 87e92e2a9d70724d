//! Opens the input of an import, and chooses the reader for its content.
//!
//! The types of a CSV file need all of its rows, so it is read twice. A pipe cannot be read twice,
//! so it is copied until its end, in memory or in a temporary file. If the user gives the types of
//! all columns, its documents come at once.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::PathBuf;
use std::sync::Arc;

use super::bson::BsonDocuments;
use super::bson::archive::Archive;
use super::bson::dump::Collection;
use super::bson::folder::{self, DumpFolder};
use super::csv::{self, CsvDocuments, Surveyed};
use super::document::Converter;
use super::document_reader::DocumentReader;
use super::file_sequence::{FileSequence, SourceFile};
use super::format::FileFormat;
use super::import::ImportOptions;
use super::json::JsonDocuments;
use super::room::{ImportRoom, Seekable, SourceCopy};
use super::source::{self, OpenedSource, Remarks, SourceContent};
use super::window::ReadWindow;
use super::workbook::SheetReader;
use crate::internal::env::lock::{Mutex, rank};

/// Where documents come from.
pub(crate) enum ImportInput {
    /// A file, and its name.
    File(File, PathBuf),
    /// A pipe or a device.
    Pipe(Box<dyn Read + Send>),
    /// A folder of `mongodump`.
    Folder(PathBuf),
    /// Several files, which are not open yet.
    Files(Vec<SourceFile>),
}

impl ImportInput {
    /// Opens a file, a folder or a pipe.
    pub(crate) fn open(path: PathBuf) -> io::Result<ImportInput> {
        let metadata = std::fs::metadata(&path)?;
        if metadata.is_dir() {
            return Ok(ImportInput::Folder(path));
        }
        let file = File::open(&path)?;
        Ok(if metadata.is_file() {
            ImportInput::File(file, path)
        } else {
            ImportInput::Pipe(Box::new(file))
        })
    }
}

/// Finds out what the input is, and begins to read its documents.
pub(super) fn open(
    input: ImportInput,
    options: &ImportOptions,
    remarks: &Remarks,
    room: ImportRoom,
) -> io::Result<(DocumentReader, Vec<Collection>)> {
    let encoding = options.known_encoding().map_err(io::Error::other)?;
    let (keep_metadata, is_csv) = (options.keep_metadata, options.is_csv());
    let converter = converter(options, remarks);

    // The same bytes once more, for a CSV file.
    let mut again = Again::None;
    let mut beside = Collection::default();
    let reader: Box<dyn Read + Send> = match input {
        ImportInput::Files(files) => {
            let files = FileSequence::open(files, remarks, room)?;
            return Ok((DocumentReader::Files(Box::new(files)), Vec::new()));
        }
        ImportInput::Folder(_) if keep_metadata => return Err(without_metadata()),
        ImportInput::Folder(path) => {
            check_content(options, None)?;
            let (folder, collections) = DumpFolder::open(&path, converter, remarks)?;
            return Ok((DocumentReader::Folder(folder), collections));
        }
        ImportInput::File(file, path) => {
            if let Some(copy) = room.converted.open(&path) {
                check_content(options, Some(SourceContent::Parquet))?;
                return Ok((parquet_reader(copy, options, remarks)?, Vec::new()));
            }
            again = Again::File(file.try_clone()?);
            beside = folder::beside(&path);
            Box::new(file)
        }
        ImportInput::Pipe(pipe) if is_csv => {
            let copy = PipeCopy::default();
            *copy.lock() = Some(room.copy());
            again = Again::Copy(copy.clone());
            Box::new(Copied { source: pipe, copy })
        }
        ImportInput::Pipe(pipe) => pipe,
    };

    let opened = source::open(reader, encoding, remarks)?;
    check_content(options, Some(opened.content))?;
    match opened.content {
        SourceContent::Workbook => {
            let reader = sheet_reader(options, remarks, room);
            Ok((DocumentReader::Sheet(reader.start(opened.reader, again.into_file())), Vec::new()))
        }
        // The sizes of its pages and lists are not known before they are in memory.
        SourceContent::Parquet if room.is_of_node => Err(io::Error::other(
            "it is a Parquet file, which a node does not read; use 'psdb import' or Python",
        )),
        SourceContent::Parquet => {
            let file = room.seekable(opened.reader, again.into_file(), source::PARQUET_MAGIC)?;
            let file = file.ok_or_else(|| {
                let limit = super::room::MAX_COPY_BYTES >> 20;
                io::Error::other(format!("it has more than {limit} MiB; save it as a file first"))
            })?;
            Ok((parquet_reader(file, options, remarks)?, Vec::new()))
        }

        SourceContent::Bson | SourceContent::MongoArchive if keep_metadata => {
            Err(without_metadata())
        }
        SourceContent::Bson => Ok((
            DocumentReader::Bson(BsonDocuments::new(ReadWindow::new(opened.reader), converter)),
            vec![beside],
        )),
        SourceContent::MongoArchive => {
            let (documents, collections) =
                Archive::open(ReadWindow::new(opened.reader), converter, remarks)?;
            Ok((DocumentReader::Archive(documents), collections))
        }
        SourceContent::Text if is_csv => {
            Ok((csv_reader(opened, again, options, remarks)?, Vec::new()))
        }
        SourceContent::Text => Ok((json_reader(opened.reader, options, remarks)?, Vec::new())),
    }
}

#[cfg(feature = "parquet")]
fn parquet_reader(
    file: Box<dyn Seekable>,
    options: &ImportOptions,
    remarks: &Remarks,
) -> io::Result<DocumentReader> {
    let converter = converter(options, remarks);
    let rows = super::parquet::ParquetDocuments::open(file, &options.csv, converter, remarks)?;
    Ok(DocumentReader::Parquet(Box::new(rows)))
}

#[cfg(not(feature = "parquet"))]
fn parquet_reader(
    _: Box<dyn Seekable>,
    _: &ImportOptions,
    _: &Remarks,
) -> io::Result<DocumentReader> {
    Err(io::Error::other(
        "it is a Parquet file, and this program is built without the feature 'parquet' of psdb",
    ))
}

fn csv_reader(
    opened: OpenedSource,
    again: Again,
    options: &ImportOptions,
    remarks: &Remarks,
) -> io::Result<DocumentReader> {
    let window = ReadWindow::new(opened.reader);
    let mut documents = match csv::survey(window, &options.csv, opened.has_mark, remarks)? {
        Surveyed::Ready(documents) => {
            again.stop();
            documents
        }
        Surveyed::Refused(record) => return Ok(DocumentReader::Refused(Some(record))),
        Surveyed::ReadAgain(table) => {
            let encoding = options.known_encoding().map_err(io::Error::other)?;
            let opened = source::open(again.start()?, encoding, &remarks.unseen())?;
            CsvDocuments::new(ReadWindow::new(opened.reader), table)?
        }
    };
    documents.converter = converter(options, remarks);
    Ok(DocumentReader::Csv(Box::new(documents)))
}

fn json_reader(
    text: Box<dyn Read + Send>,
    options: &ImportOptions,
    remarks: &Remarks,
) -> io::Result<DocumentReader> {
    let mut window = ReadWindow::new(text);
    let expected = match options.format {
        Some(FileFormat::Xlsx) => Some("a workbook"),
        Some(FileFormat::Parquet) => Some("a Parquet file"),
        _ => None,
    };
    if let Some(expected) = expected
        && !matches!(window.peek()?, Some(b'{' | b'['))
    {
        return Err(io::Error::other(if window.bytes().is_empty() {
            format!("it is empty, and not {expected}")
        } else {
            format!("it is text, and not {expected}; if it is CSV, add --format csv")
        }));
    }
    if options.format.is_none() {
        window.peek()?;
        if looks_like_csv(window.bytes()) {
            remarks.add("it does not begin like JSON; if it is CSV, add --format csv");
        }
    }

    let is_by_line = options.format == Some(FileFormat::Ndjson);
    let path = options.path.as_deref().or(options.features.then_some("features"));
    let converter = converter(options, remarks);
    Ok(DocumentReader::Json(JsonDocuments::new(
        window,
        is_by_line,
        path,
        converter,
        remarks.clone(),
    )))
}

/// Refuses an option that would have no effect on this content. A directory has none.
pub(super) fn check_content(
    options: &ImportOptions,
    content: Option<SourceContent>,
) -> io::Result<()> {
    let is_json = content == Some(SourceContent::Text) && !options.is_csv();
    if options.sheet.is_some() && content != Some(SourceContent::Workbook) {
        Err(io::Error::other("it is not a workbook, so it has no sheets for --sheet"))
    } else if (options.path.is_some() || options.keep_extended_json) && !is_json {
        Err(io::Error::other("it is not JSON, which --path and --keep-extended-json are for"))
    } else {
        Ok(())
    }
}

pub(super) fn converter(options: &ImportOptions, remarks: &Remarks) -> Converter {
    let mut converter = Converter::new(remarks.clone());
    converter.keep_metadata = options.keep_metadata;
    converter.keep_extended_json = options.keep_extended_json;
    converter.nan_as_text = options.nan_as_text;
    converter
}

pub(super) fn sheet_reader(
    options: &ImportOptions,
    remarks: &Remarks,
    room: ImportRoom,
) -> SheetReader {
    SheetReader {
        sheet: options.sheet.clone(),
        options: options.csv.clone(),
        converter: converter(options, remarks),
        remarks: remarks.clone(),
        room,
    }
}

/// The error of a dump of MongoDB whose documents should keep the metadata of PSDB.
fn without_metadata() -> io::Error {
    io::Error::other("it is a dump of MongoDB, and --keep-metadata is for JSON and CSV")
}

/// Whether the first line could have the names of a CSV file, and no JSON.
fn looks_like_csv(text: &[u8]) -> bool {
    let line = text.trim_ascii_start().split(|byte| *byte == b'\n').next().unwrap_or_default();
    let has_separator = line.iter().any(|byte| matches!(byte, b',' | b';' | b'\t' | b'|'));
    has_separator && !line.iter().any(|byte| matches!(byte, b'{' | b'['))
}

/// The bytes of a source for a second time.
enum Again {
    None,
    File(File),
    Copy(PipeCopy),
}

/// What was read of a pipe; `None` if it is not needed.
type PipeCopy = Arc<Mutex<Option<SourceCopy>, rank::ImportCopy>>;

impl Again {
    /// Returns to the first byte.
    fn start(self) -> io::Result<Box<dyn Read + Send>> {
        match self {
            Again::File(mut file) => {
                file.rewind()?;
                Ok(Box::new(file))
            }
            Again::Copy(copy) => {
                let Some(copy) = copy.lock().take() else { return Again::None.start() };
                Ok(Box::new(copy))
            }
            Again::None => Ok(Box::new(io::empty())),
        }
    }

    /// Copies no more, and returns the file if the source is one.
    fn into_file(self) -> Option<File> {
        self.stop();
        if let Again::File(file) = self { Some(file) } else { None }
    }

    /// Copies no more.
    fn stop(&self) {
        if let Again::Copy(copy) = self {
            *copy.lock() = None;
        }
    }
}

/// Reads a pipe and keeps a copy.
struct Copied {
    source: Box<dyn Read + Send>,
    copy: PipeCopy,
}

impl Read for Copied {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        if let Some(copy) = &mut *self.copy.lock() {
            io::Write::write_all(copy, &buffer[..read])?;
        }
        Ok(read)
    }
}
