//! Reads several files as one source, in which each column of a table has one type.
//!
//! ```text
//! all files: header and types ─► one type for each name ─► each file again: documents
//! ```
//! CSV files with the same delimiter decide their types together, as if they were one file. A
//! column that then has different types in different tables is text in all. Formats that have types
//! of their own, such as JSON, keep them.
//!
//! Invariants:
//! 1. All files are opened before the first document, so one that is refused stores nothing.
//! 2. The types depend on all files and not on `skip`, so a resumed import has the same ones.
//! 3. One file is open at a time.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::path::PathBuf;

use super::FileError;
use super::csv::notes::shown;
use super::csv::{self, ColumnType, CsvDocuments, CsvTable, Survey};
use super::document_reader::{DocumentReader, FileRecord};
use super::import::ImportOptions;
use super::input::{self, ImportInput};
use super::room::ImportRoom;
use super::source::{self, Remarks, SourceContent};
use super::window::ReadWindow;

/// A file, and the options that its name completes.
pub(crate) struct SourceFile {
    pub(crate) path: PathBuf,
    pub(crate) options: ImportOptions,
}

/// An error, and the position of the file that has it.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub(crate) struct ErrorInFile {
    pub(crate) file: usize,
    pub(crate) error: io::Error,
}

/// The documents of several files.
pub(crate) struct FileSequence {
    waiting: std::iter::Enumerate<std::vec::IntoIter<KnownFile>>,
    /// The file that is being read, with its position.
    current: Option<(usize, DocumentReader)>,
    room: ImportRoom,
}

/// A file after the first look at it.
struct KnownFile {
    source: SourceFile,
    remarks: Remarks,
    table: Table,
}

enum Table {
    /// A file whose values have their own types, with the names of its columns if it has any.
    Typed(Vec<String>),
    Csv(Box<CsvTable>),
    /// Each name with the type that most of its values have, if that is detected.
    Sheet(Vec<(String, Option<ColumnType>)>),
}

impl FileSequence {
    /// Looks at all files, and decides the types of their columns.
    pub(super) fn open(
        files: Vec<SourceFile>,
        remarks: &Remarks,
        room: ImportRoom,
    ) -> io::Result<FileSequence> {
        // A misspelled name does not wait for the large files before it.
        for (position, file) in files.iter().enumerate() {
            file.open().map_err(in_file(position))?;
        }

        let mut surveys = BTreeMap::new();
        let mut known = Vec::with_capacity(files.len());
        for (position, mut source) in files.into_iter().enumerate() {
            source.options.csv.may_lack_columns = true;
            let remarks = remarks.about(&source.path);
            let table = source.look(&mut surveys, &remarks, &room).map_err(in_file(position))?;
            known.push(KnownFile { source, remarks, table });
        }
        for file in &mut known {
            if let Table::Csv(table) = &mut file.table
                && let Some(survey) = surveys.get(&table.delimiter())
            {
                survey.decide(table);
            }
        }

        unify(&mut known)?;
        Ok(FileSequence { waiting: known.into_iter().enumerate(), current: None, room })
    }

    /// The next document; `None` after the last file.
    pub(super) fn next_record(&mut self) -> io::Result<Option<FileRecord>> {
        loop {
            if let Some((file, documents)) = &mut self.current
                && let Some(record) = documents.next_record().map_err(in_file(*file))?
            {
                return Ok(Some(FileRecord { file: *file, ..record }));
            }
            self.current = None;
            let Some((position, file)) = self.waiting.next() else { return Ok(None) };
            self.current = Some((position, file.read(&self.room).map_err(in_file(position))?));
        }
    }
}

impl SourceFile {
    fn open(&self) -> io::Result<File> {
        let failed = |error| io::Error::other(FileError::Open(error));
        if !std::fs::metadata(&self.path).map_err(failed)?.is_file() {
            return Err(io::Error::other("it is a directory or a pipe, which is imported alone"));
        }
        File::open(&self.path).map_err(failed)
    }

    /// Finds out what the file is. The values of CSV go into the survey for its delimiter.
    fn look(
        &self,
        surveys: &mut BTreeMap<u8, Survey>,
        remarks: &Remarks,
        room: &ImportRoom,
    ) -> io::Result<Table> {
        let SourceFile { path, options } = self;
        let encoding = options.known_encoding().map_err(io::Error::other)?;
        // Only CSV has its remarks now. All other files have them with their documents.
        let unseen = remarks.unseen();
        let typed = || {
            let file = ImportInput::File(self.open()?, path.clone());
            Ok(Table::Typed(input::open(file, options, &unseen, room.clone())?.0.names()))
        };
        if room.converted.open(path).is_some() {
            return typed();
        }
        let seen = if options.is_csv() { remarks } else { &unseen };
        let opened = source::open(Box::new(self.open()?), encoding, seen)?;
        input::check_content(options, Some(opened.content))?;

        match opened.content {
            SourceContent::Text if options.is_csv() => {
                let window = ReadWindow::new(opened.reader);
                let mut documents = csv::open(window, &options.csv, opened.has_mark, remarks)?
                    .map_err(|wrong| {
                        io::Error::other(format!("line {}: {}", wrong.line, wrong.reason))
                    })?;
                documents.survey(surveys.entry(documents.delimiter()).or_default())?;
                Ok(Table::Csv(Box::new(documents.into_table())))
            }
            SourceContent::Workbook => {
                let reader = input::sheet_reader(options, &unseen, room.clone());
                reader.column_types(opened.reader, Some(self.open()?)).map(Table::Sheet)
            }
            SourceContent::Bson | SourceContent::MongoArchive => Err(io::Error::other(
                "it is a dump of MongoDB, which is imported alone; name its directory",
            )),
            SourceContent::Text | SourceContent::Parquet => typed(),
        }
    }
}

impl KnownFile {
    fn read(self, room: &ImportRoom) -> io::Result<DocumentReader> {
        let KnownFile { source, remarks, table } = self;
        let file = source.open()?;
        let SourceFile { path, options } = source;
        let Table::Csv(table) = table else {
            let file = ImportInput::File(file, path);
            return Ok(input::open(file, &options, &remarks, room.clone())?.0);
        };

        let encoding = options.known_encoding().map_err(io::Error::other)?;
        let opened = source::open(Box::new(file), encoding, &remarks.unseen())?;
        let mut documents = CsvDocuments::new(ReadWindow::new(opened.reader), *table)?;
        documents.converter = input::converter(&options, &remarks);
        Ok(DocumentReader::Csv(Box::new(documents)))
    }

    /// Each column with the type that its values show.
    fn columns(&self) -> Vec<(String, Option<ColumnType>)> {
        match &self.table {
            Table::Typed(names) => names.iter().map(|name| (name.clone(), None)).collect(),
            Table::Csv(table) => table.detected_types(),
            Table::Sheet(columns) => columns.clone(),
        }
    }
}

/// Gives the columns with the same name the same type.
fn unify(files: &mut [KnownFile]) -> io::Result<()> {
    // Each name with its type, and the first file that has this type.
    let mut types: HashMap<String, Option<(ColumnType, usize)>> = HashMap::new();
    let mut names = Vec::new();
    for (position, file) in files.iter().enumerate() {
        for (name, own) in file.columns() {
            if !types.contains_key(&name) {
                names.push(name.clone());
            }
            let shared = types.entry(name).or_default();
            *shared = match (*shared, own) {
                (None, Some(own)) => Some((own, position)),
                (Some((kind, _)), Some(own)) if kind != own && kind != ColumnType::Text => {
                    Some((ColumnType::Text, position))
                }
                (shared, _) => shared,
            };
        }
    }
    if let Some(first) = files.first() {
        let checked = csv::check_named_columns(&names, &first.source.options.csv);
        checked.map_err(|reason| io::Error::other(FileError::Options(reason)))?;
    }

    let paths: Vec<PathBuf> = files.iter().map(|file| file.source.path.clone()).collect();
    for file in files {
        for (position, (name, own)) in file.columns().into_iter().enumerate() {
            let Some(&Some((kind, cause))) = types.get(&name) else { continue };
            let is_overruled = own.is_some_and(|own| own != kind);
            if is_overruled {
                file.remarks.add(format!(
                    "column {0} is read as text, because it has different types in the files, as \
                     '{1}' shows; --text {0} confirms that",
                    shown(&name),
                    paths[cause].display()
                ));
            }
            match &mut file.table {
                Table::Csv(table) => table.set_detected_type(position, kind),
                _ if is_overruled => file.source.options.csv.types.push((name, kind)),
                _ => {}
            }
        }
    }
    Ok(())
}

fn in_file(file: usize) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::other(ErrorInFile { file, error })
}
