//! Imports a file while its bytes arrive.
//!
//! Invariants:
//! 1. Only a message with `last` ends the file. The half line of a caller that has gone is not
//!    stored.
//! 2. The import never waits for the caller to read: a browser reads only after it has sent all.

use std::io::{self, Read};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use psdb::Error;
use psdb::files::{
    FieldTypes, FileError, FileFormat, Import, ImportError, ImportEvent, ImportOptions,
    ImportSummary,
};
use psdb::internal::env::Instant;
use psdb::internal::files::set_import_option;
use psdb::internal::wire::failed_documents::FailedDocuments;
use psdb::internal::wire::methods::Targeted as _;
use psdb::internal::wire::{document, status};
use psdb::operations::Operation;
use psdb::proto::v1;
use tokio::sync::mpsc;
use tonic::{Request, Status, Streaming};

use super::{error_of, refused, stream_of};
use crate::api::streams::MessageStream;
use crate::api::{Api, failed};
use crate::signals::stopped;

/// How long a caller may send nothing before it loses its turn.
const SENDER_TIMEOUT: Duration = Duration::from_mins(1);
/// The largest CSV file. It may be read twice, and is then copied to a temporary file.
const TABLE_BYTES: u64 = 4 << 30;
/// How many failures are reported, and how many notes.
const MAX_REPORTED: usize = 100;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

type Requests = Streaming<v1::ImportFileRequest>;
/// The next bytes of a file; `None` at its end.
type Part = io::Result<Option<Bytes>>;

pub(super) async fn begin(
    api: &Api,
    request: Request<Requests>,
) -> Result<MessageStream<v1::ImportFileResponse>, Status> {
    let permit = api.permit(&request);
    let mut requests = request.into_inner();
    let first = next(&mut requests).await?;
    permit.describe(Operation::Import, &first.database).await;
    let client = api.scope_of(first.target(), &permit).await.map_err(failed)?;
    let options = options_of(&first).map_err(|reason| failed(refused(reason)))?;
    let turn = api.imports.take(permit.timeout).await.map_err(failed)?;

    let (database, is_dry) = (first.database.clone(), first.dry_run);
    let (node, stopping) = (api.node.as_ref().into(), api.stopping.clone());
    let limit = if matches!(options.format, Some(FileFormat::Csv | FileFormat::Tsv)) {
        TABLE_BYTES
    } else {
        u64::MAX
    };
    let room = api.import_room.clone();
    let (parts, received) = mpsc::channel(4);
    let (sender, sent) = mpsc::channel(1);
    let work = async move {
        let _turn = turn;
        let mut why_stopped = None;
        let stop = async {
            why_stopped = tokio::select! {
                refusal = permit.revoked(Operation::Import.need(&database)) => Some(refusal),
                () = stopped(stopping) => Some(Error::ShuttingDown { node }),
                () = sender.closed() => None,
            };
        };

        let mut report = Report::new(&sender);
        let import = Import::from_reader(Inlet { received, part: Some(Bytes::new()) })
            .options(options)
            .only_documents()
            .on_event(|event| report.note(event))
            .stop_when(stop);
        let import = room.admit(import);
        let pump = tokio::spawn(pump(first, requests, limit, parts));
        let ended = if is_dry {
            import.dry_run().await
        } else {
            import.run(&client, Some(&database)).await
        };
        pump.abort();
        report.end(ended, why_stopped)
    };
    Ok(stream_of(sent, work))
}

fn options_of(request: &v1::ImportFileRequest) -> Result<ImportOptions, String> {
    let flag = |is_set: bool| is_set.then(String::new);
    let given = [
        ("--format", &request.format),
        ("--encoding", &request.encoding),
        ("--on-conflict", &request.on_conflict),
        ("--skip", &Some(request.skip.to_string())),
        ("--stop-on-error", &flag(request.stop_on_error)),
        ("--types", &request.types),
        ("--text", &request.text),
        ("--delimiter", &request.delimiter),
        ("--quote", &request.quote),
        ("--header-line", &request.header_line.map(|line| line.to_string())),
        ("--no-header", &flag(request.no_header)),
        ("--header-rows", &request.header_rows.map(|rows| rows.to_string())),
        ("--skip-footer", &Some(request.skip_footer.to_string())),
        ("--range", &request.range),
        ("--amounts", &flag(request.amounts)),
        ("--decimal", &request.decimal),
        ("--thousands", &request.thousands),
        ("--null", &request.null),
        ("--path", &request.path),
        ("--features", &flag(request.features)),
        ("--sheet", &request.sheet),
        ("--keep-extended-json", &flag(request.keep_extended_json)),
        ("--nan-as-text", &flag(request.nan_as_text)),
    ];
    let mut options = ImportOptions::default();
    for (name, value) in given {
        if let Some(value) = value {
            set_import_option(&mut options, name, &mut || Ok(value.clone()))?;
        }
    }
    Ok(options)
}

async fn next(requests: &mut Requests) -> Result<v1::ImportFileRequest, Status> {
    let next = tokio::time::timeout(SENDER_TIMEOUT, requests.message()).await;
    let next = next.map_err(|_| failed(refused("nothing has arrived for a minute")))??;
    next.ok_or_else(|| failed(refused("the stream has ended without a message with 'last'")))
}

/// Passes the bytes of all messages to the thread of the import.
async fn pump(
    mut message: v1::ImportFileRequest,
    mut requests: Requests,
    limit: u64,
    parts: mpsc::Sender<Part>,
) {
    let mut bytes = 0;
    let end = loop {
        bytes += message.data.len() as u64;
        if bytes > limit {
            break Err(format!("it has over {limit} bytes; compress it, or use 'psdb import'"));
        }
        if parts.send(Ok(Some(message.data))).await.is_err() || message.last {
            break Ok(None);
        }
        message = match next(&mut requests).await {
            Ok(message) => message,
            Err(status) => break Err(status.message().to_owned()),
        };
    };
    let _has_ended = parts.send(end.map_err(io::Error::other)).await;
}

/// The file, as the thread of the import reads it.
struct Inlet {
    received: mpsc::Receiver<Part>,
    /// What is left of the latest part; `None` at the end of the file.
    part: Option<Bytes>,
}

impl Read for Inlet {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(part) = &mut self.part {
            if !part.is_empty() {
                return part.reader().read(buffer);
            }
            self.part = self.received.blocking_recv().ok_or(io::ErrorKind::BrokenPipe)??;
        }
        Ok(0)
    }
}

/// Gathers the events of an import into messages.
struct Report<'s> {
    sender: &'s mpsc::Sender<v1::ImportFileResponse>,
    unsent: v1::ImportFileResponse,
    last_sent: Instant,
    failed: FailedDocuments,
    notes: usize,
}

impl Report<'_> {
    fn new(sender: &mpsc::Sender<v1::ImportFileResponse>) -> Report<'_> {
        let unsent = v1::ImportFileResponse::default();
        let failed = FailedDocuments::by_line();
        Report { sender, unsent, last_sent: Instant::now(), failed, notes: 0 }
    }

    fn note(&mut self, event: ImportEvent) {
        match event {
            ImportEvent::Imported(count) | ImportEvent::Read(count) => {
                self.unsent.progress = vec![count];
            }
            ImportEvent::Failed(failure) => {
                self.failed.add(failure.line, &failure.error);
                if self.failed.count() > MAX_REPORTED as u64 {
                    return;
                }
                let error = Some(document::from_error(&failure.error));
                self.unsent.failures.push(v1::ImportFailure { line: failure.line, error });
            }
            ImportEvent::Note { text, .. } if self.notes < MAX_REPORTED => {
                self.notes += 1;
                self.unsent.notes.push(status::short(&text).into_owned());
            }
            _ => return,
        }

        if Instant::now().elapsed_since(self.last_sent) >= PROGRESS_INTERVAL
            && let Ok(room) = self.sender.try_reserve()
        {
            room.send(std::mem::take(&mut self.unsent));
            self.last_sent = Instant::now();
        }
    }

    /// The last message, and the error if there is one.
    fn end(
        mut self,
        ended: Result<ImportSummary, ImportError>,
        why_stopped: Option<Error>,
    ) -> Vec<Result<v1::ImportFileResponse, Status>> {
        let is_early = |error: &&ImportError| !matches!(error.cause, FileError::Documents { .. });
        let early = ended.as_ref().err().filter(is_early);
        let summary = ended.as_ref().unwrap_or_else(|error| &error.summary);
        self.unsent.fields = summary.fields.iter().map(encode_field).collect();
        self.unsent.failed = summary.failed;
        self.unsent.summary = Some(v1::ImportSummary {
            read: summary.read,
            inserted: summary.inserted,
            changed: summary.changed,
            kept: summary.kept,
            failed: summary.failed,
            resume_skip: early.map(|error| error.resume.skip),
            uncertain: early.map_or(0, |error| error.uncertain),
            stopped_at_line: early.and_then(|error| match error.cause {
                FileError::Document { line, .. } => Some(line),
                _ => None,
            }),
        });
        let (changed, has_ended_early) = (summary.imported(), early.is_some());
        let Err(ImportError { cause, uncertain, .. }) = ended else { return vec![Ok(self.unsent)] };
        if let Some(status) = self.failed.status(changed).filter(|_| !has_ended_early) {
            return vec![Ok(self.unsent), Err(status)];
        }

        let mut error = why_stopped.unwrap_or_else(|| error_of(cause));
        if changed + uncertain > 0 {
            error = Error::PartlyDone { changed, cause: Box::new(error) };
        }
        vec![Ok(self.unsent), Err(failed(error))]
    }
}

fn encode_field(field: &FieldTypes) -> v1::ImportField {
    let count = |&(name, documents): &(&str, u64)| v1::TypeCount { name: name.into(), documents };
    v1::ImportField { name: field.name.clone(), types: field.types.iter().map(count).collect() }
}
