//! Reads the documents of an import in batches.
//!
//! A separate thread reads ahead and makes the documents. So an import can stop while a pipe is
//! slow, and the next batch is ready when the database has inserted the last one. At most four
//! batches are in memory.
//!
//! ```text
//! file or pipe -> thread: documents -> batches -> channel of 1 -> the import
//! ```
//! A live pipe may not fill a batch for a long time. The import then takes what is there after
//! [`PATIENCE`].

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use crate::Error;
use crate::internal::env::lock::{Mutex, rank};
use tokio::sync::mpsc;

use super::bson::dump::Collection;
use super::document::ImportedDocument;
use super::document_reader::{DocumentReader, FileRecord};
use super::import::ImportOptions;
use super::input::{ImportInput, open};
use super::room::ImportRoom;
use super::sorted::{PART_BYTES, SortedDocuments};
use super::source::Remarks;

/// The largest number of documents in one of the first batches.
pub(crate) const BATCH_DOCUMENTS: usize = 1_000;
/// How many batches are small, so that a short import is reported soon.
const SMALL_BATCHES: usize = 10;
/// The largest number of documents in a later batch.
const LATER_BATCH_DOCUMENTS: usize = 8_000;
/// A batch ends when its documents have this many bytes.
const BATCH_BYTES: usize = 4 << 20;
/// How long the documents of a live pipe wait until they are stored.
const PATIENCE: Duration = Duration::from_secs(1);

/// Some documents of an import. They belong to the same collection.
#[derive(Debug, Default)]
pub(crate) struct DocumentBatch {
    /// All collections of the source, in its first batch. A source with documents only has none.
    pub(crate) collections: Vec<Collection>,
    /// The position of the collection of these documents.
    pub(crate) collection: usize,
    /// The numbers of the lines where the documents begin.
    pub(crate) numbers: Vec<u64>,
    /// The positions of their files, in the same order.
    pub(crate) files: Vec<usize>,
    /// The documents, in the same order.
    pub(crate) documents: Vec<ImportedDocument>,
    /// What cannot be sent to the database.
    pub(crate) refused: Vec<UnreadableDocument>,
    bytes: usize,
}

/// A document that cannot be read.
#[derive(Debug)]
pub(crate) struct UnreadableDocument {
    /// How many documents of the batch come before it.
    pub(crate) position: usize,
    pub(crate) file: usize,
    pub(crate) line: u64,
    pub(crate) error: Error,
}

impl DocumentBatch {
    /// The number of documents, refused ones included.
    pub(crate) fn len(&self) -> usize {
        self.documents.len() + self.refused.len()
    }

    /// Drops everything after the first document that cannot be read.
    pub(crate) fn end_at_first_refused(&mut self) {
        if let Some(position) = self.refused.first().map(|first| first.position) {
            self.refused.truncate(1);
            self.documents.truncate(position);
            self.numbers.truncate(position);
            self.files.truncate(position);
        }
    }

    /// Whether the import has to see it.
    fn has_news(&self) -> bool {
        self.len() > 0 || !self.collections.is_empty()
    }

    fn is_full(&self, max_documents: usize) -> bool {
        self.len() >= max_documents || self.bytes >= BATCH_BYTES
    }

    fn push(&mut self, record: FileRecord) {
        let FileRecord { line, document, collection, file } = record;
        self.collection = collection;
        match document {
            Ok(document) => {
                self.bytes += document.1.bytes().len();
                self.numbers.push(line);
                self.files.push(file);
                self.documents.push(document);
            }
            Err(error) => {
                let position = self.documents.len();
                self.refused.push(UnreadableDocument { position, file, line, error });
            }
        }
    }
}

type SharedBatch = Arc<Mutex<DocumentBatch, rank::ImportBatch>>;

/// The batch that is being filled.
enum Filling {
    Own(DocumentBatch),
    /// The batch of a live pipe, which the import takes when it has waited long enough.
    Shared(SharedBatch),
}

impl Filling {
    fn with<T>(&mut self, action: impl FnOnce(&mut DocumentBatch) -> T) -> T {
        match self {
            Filling::Own(batch) => action(batch),
            Filling::Shared(batch) => action(&mut batch.lock()),
        }
    }
}

/// The batches of an import that runs.
pub(crate) struct DocumentBatches {
    receiver: mpsc::Receiver<io::Result<DocumentBatch>>,
    /// What comes next, if it was looked at already.
    received: Option<io::Result<DocumentBatch>>,
    /// The batch that is being filled, if the input is a live pipe.
    live: Option<SharedBatch>,
}

/// Starts to read `input` in the background.
pub(crate) fn batches(
    input: ImportInput,
    options: ImportOptions,
    (remarks, room): (Remarks, ImportRoom),
) -> DocumentBatches {
    let (sender, receiver) = mpsc::channel(1);
    let live = matches!(input, ImportInput::Pipe(_)).then(SharedBatch::default);
    let mut filling =
        live.clone().map_or_else(|| Filling::Own(DocumentBatch::default()), Filling::Shared);
    std::thread::spawn(move || {
        // Without an error, the end of this thread would look like the end of the input.
        let read = || read_all(input, &options, (&remarks, room), &mut filling, &sender);
        let read = catch_unwind(AssertUnwindSafe(read))
            .unwrap_or_else(|_| Err(io::Error::other("its reader has panicked")));

        // Sending fails only if the import has ended, and then it needs nothing more.
        let rest = filling.with(std::mem::take);
        if rest.has_news() {
            let _ = sender.blocking_send(Ok(rest));
        }
        if let Err(error) = read {
            let _ = sender.blocking_send(Err(error));
        }
    });
    DocumentBatches { receiver, live, received: None }
}

impl DocumentBatches {
    /// The next batch, if it is complete and `is_wanted`.
    pub(crate) fn next_if_ready(
        &mut self,
        is_wanted: impl FnOnce(&DocumentBatch) -> bool,
    ) -> Option<DocumentBatch> {
        if self.received.is_none() {
            self.received = self.receiver.try_recv().ok();
        }
        self.received.take_if(|next| next.as_ref().is_ok_and(is_wanted))?.ok()
    }

    /// The next batch; `None` at the end.
    pub(crate) async fn next(&mut self) -> Option<io::Result<DocumentBatch>> {
        if self.received.is_some() {
            return self.received.take();
        }
        let Some(live) = &self.live else { return self.receiver.recv().await };
        loop {
            if let Ok(batch) = tokio::time::timeout(PATIENCE, self.receiver.recv()).await {
                return batch;
            }
            // While the lock is held no document is added. So a batch that was sent is older.
            let mut current = live.lock();
            if let Ok(batch) = self.receiver.try_recv() {
                return Some(batch);
            }
            if current.has_news() {
                return Some(Ok(std::mem::take(&mut *current)));
            }
        }
    }
}

/// Reads all documents and sends the full batches. The last one stays in `filling`.
fn read_all(
    input: ImportInput,
    options: &ImportOptions,
    (remarks, room): (&Remarks, ImportRoom),
    filling: &mut Filling,
    sender: &mpsc::Sender<io::Result<DocumentBatch>>,
) -> io::Result<()> {
    let ImportOptions { skip: mut left_to_skip, sort, .. } = *options;
    let (mut records, collections) = open(input, options, remarks, room)?;
    if matches!(records, DocumentReader::Refused(_)) {
        // The reason is no document that could be skipped.
        left_to_skip = 0;
    }
    if sort {
        let sender = sender.clone();
        let sorted = SortedDocuments::new(records, PART_BYTES, move || sender.is_closed());
        records = DocumentReader::Sorted(Box::new(sorted));
    }
    filling.with(|batch| batch.collections = collections);

    // A shared batch is not locked while one is sent, because the import may wait for the lock.
    let has_ended = |batch: Option<DocumentBatch>| {
        batch.is_some_and(|it| sender.blocking_send(Ok(it)).is_err())
    };
    let (mut sent, mut collection) = (0, 0);
    while let Some(record) = records.next_record()? {
        if left_to_skip > 0 {
            left_to_skip -= 1;
            continue;
        }

        if std::mem::replace(&mut collection, record.collection) != record.collection
            && has_ended(filling.with(|batch| (batch.len() > 0).then(|| std::mem::take(batch))))
        {
            return Ok(());
        }
        let max = if sent < SMALL_BATCHES { BATCH_DOCUMENTS } else { LATER_BATCH_DOCUMENTS };
        let full = filling.with(|batch| {
            batch.push(record);
            batch.is_full(max).then(|| std::mem::take(batch))
        });
        sent += usize::from(full.is_some());
        if has_ended(full) {
            return Ok(());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    //! Proves that batches have every document with its line, in order, and are not too large.

    use std::io::{self, Cursor, Read};
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::{DocumentBatch, DocumentBatches, ImportInput, ImportOptions, batches};
    use crate::files::csv::{ColumnType, CsvOptions};
    use crate::files::format::FileFormat;

    fn start(source: impl Read + Send + 'static, options: ImportOptions) -> DocumentBatches {
        batches(ImportInput::Pipe(Box::new(source)), options, Default::default())
    }

    async fn all(mut batches: DocumentBatches) -> Vec<DocumentBatch> {
        let mut all = Vec::new();
        while let Some(batch) = batches.next().await {
            all.push(batch.expect("no I/O error"));
        }
        all
    }

    #[tokio::test]
    async fn batches_have_all_documents_in_order() {
        let lines: Vec<String> = (1..=30_000).map(|n| format!("{{\"n\": {n}}}")).collect();
        let options = ImportOptions { skip: 500, ..ImportOptions::default() };
        let batches = all(start(Cursor::new(lines.join("\n")), options)).await;
        let numbers: Vec<u64> = batches.iter().flat_map(|batch| batch.numbers.clone()).collect();
        assert!(numbers.iter().copied().eq(501..=30_000));
        for (number, (_, body)) in numbers.iter().zip(batches.iter().flat_map(|b| &b.documents)) {
            assert_eq!(body.to_json(), lines[*number as usize - 1]);
        }
        let sizes: Vec<usize> = batches.iter().map(DocumentBatch::len).collect();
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

    fn live(options: ImportOptions) -> (Sender<&'static str>, DocumentBatches) {
        let (sender, receiver) = channel();
        (sender, start(Live(receiver), options))
    }

    #[tokio::test]
    async fn the_documents_of_a_live_pipe_do_not_wait_for_its_end() {
        let (pipe, mut batches) = live(ImportOptions::default());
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
        let options =
            ImportOptions { format: Some(FileFormat::Csv), csv, ..ImportOptions::default() };
        let (pipe, mut batches) = live(options);
        pipe.send("a,b\n1,2\n").expect("the reader waits");
        let batch = batches.next().await.expect("a batch").expect("no I/O error");
        assert_eq!(batch.documents[0].1.to_json(), r#"{"a": "1", "b": "2"}"#);
    }

    #[tokio::test]
    async fn a_csv_pipe_has_the_same_types_as_a_file() {
        let text = (0..5_000).map(|n| format!("{n},0{n}")).collect::<Vec<_>>().join("\n");
        let options = ImportOptions { format: Some(FileFormat::Csv), ..ImportOptions::default() };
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
        let mut batches = start(Broken(false), ImportOptions::default());
        assert_eq!(batches.next().await.expect("a batch").expect("documents").len(), 1);
        assert!(batches.next().await.expect("one message").is_err());
        assert!(batches.next().await.is_none());
    }
}
