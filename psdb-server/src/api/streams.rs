//! Sends results as a stream of messages, each with a batch of them.
//!
//! A batch is read from the shards only when HTTP/2 can send it. So a slow reader slows down the
//! query, and this node stores no results.
//!
//! **Not supported:** a stream that was interrupted cannot continue; use pages for that.

use std::pin::Pin;

use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt as _};
use psdb::{Error, Result};
use tonic::Status;

use super::failed;

/// The largest number of results in one message.
const BATCH_RESULTS: usize = 256;
/// The largest size of all results in one message. A single result may be larger; then it is alone
/// in its message, so that no message is much longer than the largest result.
const BATCH_BYTES: usize = 256 << 10;

/// The messages of an answer.
pub(super) type MessageStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Results that are sent in batches.
pub(super) trait StreamedResults: Send + 'static {
    /// One result, encoded.
    type Item: Send;
    type Message: Send;

    /// The next result with its size in bytes; `None` after the last.
    fn next(&mut self) -> impl Future<Output = Result<Option<(Self::Item, usize)>>> + Send;

    /// The message with these results.
    fn message(&mut self, items: Vec<Self::Item>, is_last: bool) -> Self::Message;
}

/// Cuts results into messages.
pub(super) struct ResultBatches<R: StreamedResults> {
    /// `None` after the last message.
    results: Option<R>,
    /// The result that did not fit into the message before.
    held: Option<(R::Item, usize)>,
}

impl<R: StreamedResults> ResultBatches<R> {
    pub(super) fn of(results: R) -> ResultBatches<R> {
        ResultBatches { results: Some(results), held: None }
    }

    /// The next message. There is at least one, and none after an error.
    pub(super) async fn next(&mut self) -> Result<Option<R::Message>> {
        let Some(mut results) = self.results.take() else { return Ok(None) };
        let (mut items, mut bytes) = (Vec::new(), 0);
        loop {
            let next = match self.held.take() {
                None => results.next().await?,
                held => held,
            };
            let Some((item, size)) = next else { return Ok(Some(results.message(items, true))) };
            if items.len() == BATCH_RESULTS || (!items.is_empty() && bytes + size >= BATCH_BYTES) {
                let message = results.message(items, false);
                (self.results, self.held) = (Some(results), Some((item, size)));
                return Ok(Some(message));
            }
            bytes += size;
            items.push(item);
        }
    }

    pub(super) fn into_stream(self) -> MessageStream<R::Message> {
        Box::pin(unfold(self, |mut batches| async {
            let next = batches.next().await.map_err(failed).transpose()?;
            Some((next, batches))
        }))
    }
}

/// Ends a stream with the error of `end`, as soon as there is one.
pub(super) fn until<T: Send + 'static>(
    messages: MessageStream<T>,
    end: impl Future<Output = Error> + Send + 'static,
) -> MessageStream<T> {
    Box::pin(unfold(Some((messages, Box::pin(end))), |state| async {
        let (mut messages, mut end) = state?;
        tokio::select! {
            biased;
            error = &mut end => Some((Err(failed(error)), None)),
            message = messages.next() => Some((message?, Some((messages, end)))),
        }
    }))
}
