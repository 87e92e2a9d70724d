//! Reads the documents of an import in batches.
//!
//! A separate thread reads ahead and makes the documents. So Ctrl-C works while a pipe is slow, and
//! the next batch is ready when the database has inserted the last one. At most three batches are
//! in memory.
//!
//! ```text
//! file or pipe -> thread: documents -> batches -> channel of 1 -> the command, one batch at a time
//! ```
//! A live pipe may not fill a batch for a long time. The command then takes what is there after
//! [`PATIENCE`].
//!
//! The types of a CSV file need all of its rows, so it is read twice. A pipe cannot be read twice,
//! so it is copied until its end, in memory or in a temporary file. If the user gives the types of
//! all columns, its documents come at once.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::Error;
use crate::env::lock::{Mutex, rank};
use tempfile::SpooledTempFile;
use tokio::sync::mpsc;

use super::bson::BsonDocuments;
use super::bson::archive::Archive;
use super::bson::dump::Collection;
use super::bson::folder::{self, DumpFolder};
use super::csv::{self, CsvDocuments, CsvOptions, Surveyed};
use super::document::{Converter, NewDocument};
use super::document_reader::{Record, Records};
use super::encoding::TextEncoding;
use super::form::Form;
use super::json::JsonDocuments;
use super::sorted::{PART_BYTES, SortedDocuments};
use super::source::{self, Content, Remarks};
use super::window::Window;

/// The largest number of documents in one of the first batches.
const BATCH_DOCUMENTS: usize = 1_000;
/// How many batches are small, so that a short import is reported soon.
const SMALL_BATCHES: usize = 10;
/// The largest number of documents in a later batch.
const LATER_BATCH_DOCUMENTS: usize = 8_000;
/// A batch ends when its documents have this many bytes.
const BATCH_BYTES: usize = 4 << 20;
/// How long the documents of a live pipe wait until they are stored.
const PATIENCE: Duration = Duration::from_secs(1);
/// The part of a copied pipe that is kept in memory.
const COPY_BYTES: usize = 64 << 20;

/// Where documents come from.
pub enum Input {
    /// A file, and its name.
    File(File, PathBuf),
    /// A pipe or a device.
    Pipe(Box<dyn Read + Send>),
    /// A folder of `mongodump`.
    Folder(PathBuf),
}

/// How to read the documents.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// The form, if it is known.
    pub form: Option<Form>,
    pub encoding: Option<TextEncoding>,
    pub csv: CsvOptions,
    /// Read the features of a GeoJSON file.
    pub features: bool,
    /// Whether documents come in the order of their ids.
    pub sort: bool,
    /// The number of documents at the beginning that are left out.
    pub skip: u64,
    /// Whether documents keep their versions and times.
    pub keep_metadata: bool,
}

/// Some documents of an import. They belong to the same collection.
#[derive(Debug, Default)]
pub struct Batch {
    /// All collections of the source, in its first batch. A source with documents only has none.
    pub collections: Vec<Collection>,
    /// The position of the collection of these documents.
    pub collection: usize,
    /// The numbers of the lines where the documents begin.
    pub numbers: Vec<u64>,
    /// The documents, in the same order.
    pub documents: Vec<NewDocument>,
    /// What cannot be sent to the database.
    pub refused: Vec<Refused>,
    bytes: usize,
}

/// A document that cannot be read.
#[derive(Debug)]
pub struct Refused {
    /// How many documents of the batch come before it.
    pub position: usize,
    pub line: u64,
    pub error: Error,
}

impl Batch {
    /// The number of documents, refused ones included.
    #[allow(clippy::len_without_is_empty)]
    pub fn len(&self) -> usize {
        self.documents.len() + self.refused.len()
    }

    /// Whether the command has to see it.
    fn has_news(&self) -> bool {
        self.len() > 0 || !self.collections.is_empty()
    }

    fn is_full(&self, max_documents: usize) -> bool {
        self.len() >= max_documents || self.bytes >= BATCH_BYTES
    }

    fn push(&mut self, record: Record) {
        self.collection = record.collection;
        match record.document {
            Ok(document) => {
                self.bytes += document.1.bytes().len();
                self.numbers.push(record.line);
                self.documents.push(document);
            }
            Err(error) => {
                let position = self.documents.len();
                self.refused.push(Refused { position, line: record.line, error });
            }
        }
    }
}

/// The batch that is being filled.
type CurrentBatch = Mutex<Batch, rank::ImportBatch>;

/// The batches of an import that runs.
pub struct Batches {
    receiver: mpsc::Receiver<io::Result<Batch>>,
    /// The batch that is being filled.
    current: Arc<CurrentBatch>,
    is_live: bool,
}

/// Starts to read `input` in the background.
pub fn batches(input: Input, options: ReadOptions, remarks: Remarks) -> Batches {
    let (sender, receiver) = mpsc::channel(1);
    let current = Arc::new(CurrentBatch::default());
    let is_live = matches!(input, Input::Pipe(_));
    let filled = current.clone();
    std::thread::spawn(move || {
        // Sending fails only if the command ended early, and then it needs no error.
        if let Err(error) = read_all(input, options, &remarks, &filled, &sender) {
            let rest = std::mem::take(&mut *filled.lock());
            let _ = !rest.has_news() || sender.blocking_send(Ok(rest)).is_ok();
            let _ = sender.blocking_send(Err(error));
        }
    });
    Batches { receiver, current, is_live }
}

impl Batches {
    /// The next batch; `None` at the end.
    pub async fn next(&mut self) -> Option<io::Result<Batch>> {
        if !self.is_live {
            return self.receiver.recv().await;
        }
        loop {
            if let Ok(batch) = tokio::time::timeout(PATIENCE, self.receiver.recv()).await {
                return batch;
            }
            // While the lock is held no document is added. So a batch that was sent is older.
            let mut current = self.current.lock();
            if let Ok(batch) = self.receiver.try_recv() {
                return Some(batch);
            }
            if current.has_news() {
                return Some(Ok(std::mem::take(&mut *current)));
            }
        }
    }
}

/// Reads all documents and sends them in batches.
fn read_all(
    input: Input,
    options: ReadOptions,
    remarks: &Remarks,
    current: &CurrentBatch,
    sender: &mpsc::Sender<io::Result<Batch>>,
) -> io::Result<()> {
    let ReadOptions { skip: mut left_to_skip, sort, .. } = options;
    let (mut records, collections) = open(input, options, remarks)?;
    if sort {
        let sender = sender.clone();
        let sorted = SortedDocuments::new(records, PART_BYTES, move || sender.is_closed());
        records = Records::Sorted(Box::new(sorted));
    }
    current.lock().collections = collections;

    let mut sent = 0;
    while let Some(record) = records.next_record()? {
        if left_to_skip > 0 {
            left_to_skip -= 1;
            continue;
        }

        // The lock is free while a batch is sent, because the command may wait for it.
        let collection = record.collection;
        let of_other = take_if(current, |batch| batch.len() > 0 && batch.collection != collection);
        if of_other.is_some_and(|batch| sender.blocking_send(Ok(batch)).is_err()) {
            return Ok(());
        }
        current.lock().push(record);
        let max = if sent < SMALL_BATCHES { BATCH_DOCUMENTS } else { LATER_BATCH_DOCUMENTS };
        if let Some(full) = take_if(current, |batch| batch.is_full(max)) {
            sent += 1;
            if sender.blocking_send(Ok(full)).is_err() {
                return Ok(());
            }
        }
    }

    if let Some(rest) = take_if(current, Batch::has_news) {
        // Sending fails only if the command has ended.
        let _ = sender.blocking_send(Ok(rest));
    }
    Ok(())
}

/// Takes the batch if `is_ready` says so.
fn take_if(current: &CurrentBatch, is_ready: impl Fn(&Batch) -> bool) -> Option<Batch> {
    let mut batch = current.lock();
    is_ready(&batch).then(|| std::mem::take(&mut *batch))
}

/// Finds out what the input is, and begins to read its documents.
fn open(
    input: Input,
    options: ReadOptions,
    remarks: &Remarks,
) -> io::Result<(Records, Vec<Collection>)> {
    let ReadOptions { form, encoding, csv, features, keep_metadata, .. } = options;
    let is_csv = matches!(form, Some(Form::Csv | Form::Tsv));
    let mut converter = Converter::new(remarks.clone());
    converter.keep_metadata = keep_metadata;

    // The same bytes once more, for a CSV file.
    let mut again = Again::None;
    let mut beside = Collection::default();
    let reader: Box<dyn Read + Send> = match input {
        Input::Folder(_) if keep_metadata => return Err(without_metadata()),
        Input::Folder(path) => {
            let (folder, collections) = DumpFolder::open(&path, converter, remarks)?;
            return Ok((Records::Folder(folder), collections));
        }
        Input::File(file, path) => {
            again = Again::File(file.try_clone()?);
            beside = folder::beside(&path);
            Box::new(file)
        }
        Input::Pipe(pipe) if is_csv => {
            let copy = PipeCopy::default();
            *copy.lock() = Some(SpooledTempFile::new(COPY_BYTES));
            again = Again::Copy(copy.clone());
            Box::new(Copied { source: pipe, copy })
        }
        Input::Pipe(pipe) => pipe,
    };

    let opened = source::open(reader, encoding, remarks)?;
    let mut window = Window::new(opened.reader);
    match opened.content {
        Content::Bson | Content::MongoArchive if keep_metadata => Err(without_metadata()),
        Content::Bson => Ok((Records::Bson(BsonDocuments::new(window, converter)), vec![beside])),
        Content::MongoArchive => {
            let (documents, collections) = Archive::open(window, converter, remarks)?;
            Ok((Records::Archive(documents), collections))
        }
        Content::Text if is_csv => {
            let mut documents = match csv::survey(window, &csv, opened.has_mark, remarks)? {
                Surveyed::Ready(documents) => {
                    again.stop();
                    documents
                }
                Surveyed::Refused(record) => {
                    return Ok((Records::Refused(Some(record)), Vec::new()));
                }
                Surveyed::ReadAgain(table) => {
                    let opened = source::open(again.start()?, encoding, &Remarks::default())?;
                    CsvDocuments::new(Window::new(opened.reader), table)?
                }
            };
            documents.converter = converter;
            Ok((Records::Csv(documents), Vec::new()))
        }
        Content::Text => {
            if form.is_none() {
                window.peek()?;
                if looks_like_csv(window.bytes()) {
                    remarks.add("it does not begin like JSON; if it is CSV, add --format csv");
                }
            }
            let is_by_line = form == Some(Form::Ndjson);
            let path = features.then_some("features");
            let json = JsonDocuments::new(window, is_by_line, path, converter, remarks.clone());
            Ok((Records::Json(json), Vec::new()))
        }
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
type PipeCopy = Arc<Mutex<Option<SpooledTempFile>, rank::ImportCopy>>;

impl Again {
    /// Returns to the first byte.
    fn start(self) -> io::Result<Box<dyn Read + Send>> {
        match self {
            Again::File(mut file) => {
                file.rewind()?;
                Ok(Box::new(file))
            }
            Again::Copy(copy) => {
                let mut file = copy.lock().take().unwrap_or_else(|| SpooledTempFile::new(0));
                file.rewind()?;
                Ok(Box::new(file))
            }
            Again::None => Ok(Box::new(io::empty())),
        }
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

#[cfg(test)]
mod tests {
    //! Proves that batches have every document with its line, in order, and are not too large.

    use std::io::{self, Cursor, Read};
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::{Batch, Batches, Input, ReadOptions, batches};
    use crate::files::csv::{ColumnType, CsvOptions};
    use crate::files::form::Form;
    use crate::files::source::Remarks;

    fn start(source: impl Read + Send + 'static, options: ReadOptions) -> Batches {
        batches(Input::Pipe(Box::new(source)), options, Remarks::default())
    }

    async fn all(mut batches: Batches) -> Vec<Batch> {
        let mut all = Vec::new();
        while let Some(batch) = batches.next().await {
            all.push(batch.expect("no I/O error"));
        }
        all
    }

    #[tokio::test]
    async fn batches_have_all_documents_in_order() {
        let lines: Vec<String> = (1..=30_000).map(|n| format!("{{\"n\": {n}}}")).collect();
        let options = ReadOptions { skip: 500, ..ReadOptions::default() };
        let batches = all(start(Cursor::new(lines.join("\n")), options)).await;
        let numbers: Vec<u64> = batches.iter().flat_map(|batch| batch.numbers.clone()).collect();
        assert!(numbers.iter().copied().eq(501..=30_000));
        for (number, (_, body)) in numbers.iter().zip(batches.iter().flat_map(|b| &b.documents)) {
            assert_eq!(body.to_json(), lines[*number as usize - 1]);
        }
        let sizes: Vec<usize> = batches.iter().map(Batch::len).collect();
        assert!(sizes[..10].iter().all(|size| *size == 1_000) && sizes[10] == 8_000, "{sizes:?}");
    }

    /// A pipe that waits for the next part.
    struct Live(Receiver<&'static str>);

    impl Read for Live {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let part = self.0.recv().unwrap_or_default();
            buffer[..part.len()].copy_from_slice(part.as_bytes());
            Ok(part.len())
        }
    }

    fn live(options: ReadOptions) -> (Sender<&'static str>, Batches) {
        let (sender, receiver) = channel();
        (sender, start(Live(receiver), options))
    }

    #[tokio::test]
    async fn the_documents_of_a_live_pipe_do_not_wait_for_its_end() {
        let (pipe, mut batches) = live(ReadOptions::default());
        for (part, line) in [("{\"a\": 1}\n", 1), ("{\"a\": 2}\n{\"a\"", 2), (": 3}\n", 3)] {
            pipe.send(part).expect("the reader waits");
            let batch = batches.next().await.expect("a batch").expect("no I/O error");
            assert_eq!(batch.numbers, [line]);
        }
        drop(pipe);
        assert!(batches.next().await.is_none());

        // The same for CSV, if no type has to be found.
        let types = vec![("*".to_owned(), ColumnType::Text)];
        let csv = CsvOptions { types, ..CsvOptions::default() };
        let options = ReadOptions { form: Some(Form::Csv), csv, ..ReadOptions::default() };
        let (pipe, mut batches) = live(options);
        pipe.send("a,b\n1,2\n").expect("the reader waits");
        let batch = batches.next().await.expect("a batch").expect("no I/O error");
        assert_eq!(batch.documents[0].1.to_json(), r#"{"a": "1", "b": "2"}"#);
    }

    #[tokio::test]
    async fn a_csv_pipe_has_the_same_types_as_a_file() {
        let text = (0..5_000).map(|n| format!("{n},0{n}")).collect::<Vec<_>>().join("\n");
        let options = ReadOptions { form: Some(Form::Csv), ..ReadOptions::default() };
        let batches = all(start(Cursor::new(format!("a,b\n{text}")), options)).await;
        let last = &batches.last().expect("a batch").documents.last().expect("a document").1;
        assert_eq!(last.to_json(), r#"{"a": 4999, "b": "04999"}"#);
    }

    #[tokio::test]
    async fn a_read_error_is_delivered_after_the_documents() {
        struct Broken(bool);
        impl Read for Broken {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                if std::mem::replace(&mut self.0, true) {
                    return Err(io::Error::other("broken"));
                }
                buffer[..8].copy_from_slice(b"{\"a\":1}\n");
                Ok(8)
            }
        }
        let mut batches = start(Broken(false), ReadOptions::default());
        assert_eq!(batches.next().await.expect("a batch").expect("documents").len(), 1);
        assert!(batches.next().await.expect("one message").is_err());
        assert!(batches.next().await.is_none());
    }
}
