//! Sends the bytes of an export as fast as the caller takes them.

use std::io::{self, Write};
use std::time::Duration;

use psdb::files::{Export, ExportOptions, Form};
use psdb::proto::v1;
use psdb::wire::methods::Targeted as _;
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

    let v1::ExportFileRequest { query, format, for_spreadsheets } = request.into_inner();
    let query = query.unwrap_or_default();
    if query.page_size > 0 || !query.page_token.is_empty() {
        return Err(failed_in(&refused("an export has no pages"), "query.page_size"));
    }
    let mut options = ExportOptions::default();
    options.for_spreadsheets = for_spreadsheets;
    options.format = Form::named(format.as_deref().unwrap_or("ndjson"));
    let content_type = match options.format {
        Some(Form::Ndjson) => "application/x-ndjson",
        Some(Form::Json) => "application/json",
        Some(Form::Csv) => "text/csv; charset=utf-8",
        Some(Form::Tsv) => "text/tab-separated-values; charset=utf-8",
        _ => return Err(failed_in(&refused("the format is ndjson, json, csv or tsv"), "format")),
    };
    let fields = Fields::of_query(&query).inside("query.");
    let decoded = reads::query_of(scope.documents(&query.database), query);
    let (documents, query) = decoded.map_err(|error| fields.status(&error))?;

    let turn = api.exports.take(permit.timeout).await.map_err(failed)?;
    let (sender, sent) = mpsc::channel(1);
    let work = async move {
        let _held = (turn, scope);
        let export = Export::of(&documents).query(query).options(options);
        let outlet = Outlet { sender: &sender, content_type, part: Vec::new() };
        let failure = tokio::select! {
            done = export.to_writer(outlet) => done.err(),
            () = sender.closed() => None,
        };
        failure.into_iter().map(|cause| Err(fields.status(&error_of(cause)))).collect()
    };
    Ok(permit.guard(needs, stream_of(sent, work)))
}

/// Cuts what is written into messages.
struct Outlet<'s> {
    sender: &'s mpsc::Sender<v1::ExportFileResponse>,
    content_type: &'static str,
    part: Vec<u8>,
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
        };
        let sent = self.sender.send_timeout(message, READER_TIMEOUT);
        let sent = tokio::task::block_in_place(|| Handle::current().block_on(sent));
        sent.map_err(|_| io::Error::other("the caller has stopped reading"))
    }
}
