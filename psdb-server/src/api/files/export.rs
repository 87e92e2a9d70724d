//! Sends the bytes of an export as fast as the caller takes them.

use std::io::{self, Write};
use std::time::Duration;

use bytes::Bytes;
use psdb::files::{Export, ExportOptions, FileError, FileFormat};
use psdb::internal::protocol::SkippedDocuments;
use psdb::internal::wire::document::from_skipped;
use psdb::internal::wire::methods::Targeted as _;
use psdb::operations::{Documents, QuerySpec};
use psdb::proto::v1;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tonic::{Request, Status};

use super::{error_of, refused, stream_of};
use crate::api::fields::{Fields, failed_in};
use crate::api::permit::Needs;
use crate::api::streams::MessageStream;
use crate::api::{Api, failed, reads};

const MESSAGE_BYTES: usize = 256 << 10;
/// How long a caller may take no message before it loses its turn.
const READER_TIMEOUT: Duration = Duration::from_mins(2);

pub(super) async fn begin(
    api: &Api,
    request: Request<v1::ExportFileRequest>,
) -> Result<MessageStream<v1::ExportFileResponse>, Status> {
    let permit = api.permit(&request);
    let scope = api.admit(&request).await?;
    let mut needs = Needs::default();
    needs.add(request.get_ref().target());

    let v1::ExportFileRequest { query, format, for_spreadsheets, skipped_first } =
        request.into_inner();
    let query = query.unwrap_or_default();
    if query.page_size > 0 || !query.page_token.is_empty() {
        return Err(failed_in(&refused("an export has no pages"), "query.page_size"));
    }
    let mut options = ExportOptions::default();
    options.for_spreadsheets = for_spreadsheets;
    options.format = FileFormat::named(format.as_deref().unwrap_or("ndjson"));
    let content_type = match options.format {
        Some(FileFormat::Ndjson) => "application/x-ndjson",
        Some(FileFormat::Json) => "application/json",
        Some(FileFormat::Csv) => "text/csv; charset=utf-8",
        Some(FileFormat::Tsv) => "text/tab-separated-values; charset=utf-8",
        Some(FileFormat::Parquet) => "application/vnd.apache.parquet",
        _ => {
            return Err(failed_in(
                &refused("the format is ndjson, json, csv, tsv or parquet"),
                "format",
            ));
        }
    };
    let fields = Fields::of_query(&query).inside("query.");
    let decoded = reads::query_of(scope.documents(&query.database), query);
    let (documents, query) = decoded.map_err(|error| fields.status(&error))?;

    let turn = api.exports.take(permit.timeout).await.map_err(failed)?;
    let (sender, sent) = mpsc::channel(1);
    let work = async move {
        let _held = (turn, scope);
        let export = async {
            let skipped = if skipped_first { skipped_by(&documents, &query).await? } else { None };
            let export = Export::of(&documents).query(query).options(options);
            let outlet = Outlet { sender: &sender, content_type, part: Vec::new(), skipped };
            Ok(reported(&export.to_writer(outlet).await?.skipped))
        };
        let last = tokio::select! {
            done = export => done,
            () = sender.closed() => Ok(None),
        };
        let message = |skipped| {
            let (data, content_type) = (Bytes::new(), content_type.into());
            v1::ExportFileResponse { data, content_type, skipped: Some(skipped) }
        };
        let last = last.map_err(|cause: FileError| fields.status(&error_of(cause)));
        last.map(|skipped| skipped.map(message)).transpose().into_iter().collect()
    };
    Ok(permit.guard(needs, stream_of(sent, work)))
}

/// Runs a query only to count the documents that it skips, or to fail before the file begins.
async fn skipped_by(
    documents: &Documents,
    query: &QuerySpec,
) -> psdb::Result<Option<v1::SkippedDocuments>> {
    if query.filter.is_none() && query.sort.is_none() && query.select.is_none() {
        return Ok(None);
    }
    let mut rows = documents.find(query.clone()).await?;
    while rows.next().await?.is_some() {}
    Ok(reported(&rows.skipped()))
}

fn reported(skipped: &SkippedDocuments) -> Option<v1::SkippedDocuments> {
    (skipped.count > 0).then(|| from_skipped(skipped))
}

/// Cuts what is written into messages.
struct Outlet<'s> {
    sender: &'s mpsc::Sender<v1::ExportFileResponse>,
    content_type: &'static str,
    part: Vec<u8>,
    /// For the first message.
    skipped: Option<v1::SkippedDocuments>,
}

impl Write for Outlet<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == MESSAGE_BYTES {
            self.flush()?;
        }
        self.part.write(&bytes[..bytes.len().min(MESSAGE_BYTES - self.part.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        let message = v1::ExportFileResponse {
            data: std::mem::take(&mut self.part).into(),
            content_type: self.content_type.into(),
            skipped: self.skipped.take(),
        };
        let sent = self.sender.send_timeout(message, READER_TIMEOUT);
        let sent = tokio::task::block_in_place(|| Handle::current().block_on(sent));
        sent.map_err(|_| io::Error::other("the caller has stopped reading"))
    }
}
