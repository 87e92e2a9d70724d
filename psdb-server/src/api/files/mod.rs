//! `FileService`: imports and exports files whose bytes travel in the messages.
//!
//! Each transfer has a thread and several MiB of memory, so only a few run at the same time.

mod export;
mod import;

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{iter, once};
use psdb::files::FileError;
use psdb::proto::v1;
use psdb::proto::v1::file_service_server::FileService;
use psdb::{Error, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::streams::MessageStream;
use super::{Answer, Api};

/// How many imports a node runs at the same time, and how many exports.
const MAX_TRANSFERS: usize = 8;

/// The turns of transfers in one direction. Clones share them.
#[derive(Clone)]
pub(super) struct FileTurns(Arc<Semaphore>);

impl Default for FileTurns {
    fn default() -> FileTurns {
        FileTurns(Arc::new(Semaphore::new(MAX_TRANSFERS)))
    }
}

impl FileTurns {
    /// Waits for a turn, for half of the request's time.
    async fn take(&self, timeout: Duration) -> Result<OwnedSemaphorePermit> {
        let turn = tokio::time::timeout(timeout / 2, self.0.clone().acquire_owned()).await;
        turn.ok().and_then(std::result::Result::ok).ok_or_else(|| Error::Overloaded {
            what: "this node (files)".into(),
            waiting: MAX_TRANSFERS as u64,
            limit: MAX_TRANSFERS as u64,
        })
    }
}

#[tonic::async_trait]
impl FileService for Api {
    type ImportFileStream = MessageStream<v1::ImportFileResponse>;

    async fn import_file(
        &self,
        request: Request<Streaming<v1::ImportFileRequest>>,
    ) -> Answer<Self::ImportFileStream> {
        import::begin(self, request).await.map(Response::new)
    }

    type ExportFileStream = MessageStream<v1::ExportFileResponse>;

    async fn export_file(
        &self,
        request: Request<v1::ExportFileRequest>,
    ) -> Answer<Self::ExportFileStream> {
        export::begin(self, request).await.map(Response::new)
    }
}

/// Runs `work` as a task. The stream has what it sends, and then what it returns.
fn stream_of<T: Send + 'static>(
    sent: mpsc::Receiver<T>,
    work: impl Future<Output = Vec<Result<T, Status>>> + Send + 'static,
) -> MessageStream<T> {
    let last = once(tokio::spawn(work)).flat_map(|ended| {
        iter(ended.unwrap_or_else(|stopped| vec![Err(Status::internal(stopped.to_string()))]))
    });
    Box::pin(ReceiverStream::new(sent).map(Ok).chain(last))
}

fn error_of(cause: FileError) -> Error {
    match cause {
        FileError::Database(error) | FileError::Document { error, .. } => error,
        other => refused(other.to_string()),
    }
}

fn refused(reason: impl Into<String>) -> Error {
    Error::InvalidRequest { reason: reason.into() }
}
