//! `FeedReader`: an open feed, with the batches that Python has not taken yet.
//!
//! ```text
//! Feed ─ fill ─► queue ─ peek ─► Python objects ─ advance ─► the token moves
//! ```
//! Invariant: events leave the queue only in `advance`. The result of a call is lost if Ctrl-C or a
//! cancellation arrives as it ends, so `fill`, the only step that waits, returns nothing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use psdb::Error;
use psdb::client::{Event, Feed};
use psdb::internal::protocol::SkippedDocuments;
use pyo3::prelude::*;
use tokio::sync::watch;

use crate::call::Call;
use crate::client::Client;
use crate::failure::{self, OrRaise as _};
use crate::input::Seconds;
use crate::mutex::Mutex;
use crate::process::{Local, Process};
use crate::reply::Reply;
use crate::rows::{BATCH_BYTES, BATCH_ROWS, event_bytes};

/// Dropping it stops the feed.
#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct FeedReader {
    /// Keeps the connection open.
    _client: Client,
    shared: Local<Arc<FeedReaderCore>>,
}

struct FeedReaderCore {
    /// `None` after `close`.
    feed: tokio::sync::Mutex<Option<Feed>>,
    queue: Mutex<Queue>,
    closed: watch::Sender<bool>,
    client_closed: watch::Receiver<bool>,
}

#[derive(Default)]
struct Queue {
    /// The events of each batch, and its token.
    batches: VecDeque<(VecDeque<Event>, Option<String>)>,
    /// It came after the batches.
    error: Option<Error>,
    has_ended: bool,
    /// Counts the calls of `advance`, so that no two threads take the same events.
    position: u64,
    /// The token of the last batch that was taken completely.
    token: Option<String>,
    skipped: SkippedDocuments,
}

#[pymethods]
impl FeedReader {
    /// Waits until `peek` has something to return or to raise, or until the timeout.
    fn fill(&self, py: Python<'_>, timeout: Option<Seconds>) -> PyResult<Call> {
        let (process, shared) = self.shared.get(py, "this feed")?;
        let shared = shared.clone();
        let mut closed = shared.closed.subscribe();
        let mut client_closed = shared.client_closed.clone();
        Ok(Call::new(process, async move {
            tokio::select! {
                biased;
                _ = closed.wait_for(|it| *it) => {}
                _ = client_closed.wait_for(|it| *it) => {}
                () = shared.fill() => {}
                () = tokio::time::sleep(timeout.map_or(Duration::MAX, |it| it.0)) => {}
            }
            Ok(Reply::NONE)
        }))
    }

    /// Returns the position, up to `limit` events of the first batch, and its token; or `None`.
    fn peek<'py>(&self, py: Python<'py>, limit: usize) -> PyResult<Bound<'py, PyAny>> {
        if self.is_closed(py)? {
            return Err(failure::closed(py, "the feed or its client is closed"));
        }
        let first = self.shared(py)?.queue.lock().peek(limit);
        let ended = || failure::closed(py, "an error has ended this feed; open a new one");
        first.ok_or_else(ended)?.or_raise(py)?.into_python(py)
    }

    /// Removes the events that `peek` has returned. Returns false if another thread was faster.
    fn advance(&self, py: Python<'_>, position: u64, count: usize) -> PyResult<bool> {
        Ok(self.shared(py)?.queue.lock().advance(position, count))
    }

    fn token(&self, py: Python<'_>) -> PyResult<Option<String>> {
        Ok(self.shared(py)?.queue.lock().token.clone())
    }

    fn skipped<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let skipped = self.shared(py)?.queue.lock().skipped.clone();
        Reply::from(skipped).into_python(py)
    }

    fn is_closed(&self, py: Python<'_>) -> PyResult<bool> {
        let shared = self.shared(py)?;
        Ok(*shared.closed.borrow() || *shared.client_closed.borrow())
    }

    fn close(&self) {
        let Some((process, shared)) = self.shared.here() else { return };
        shared.closed.send_replace(true);
        // A call that waits has the feed until it wakes.
        let shared = shared.clone();
        process.spawn(async move {
            *shared.feed.lock().await = None;
            shared.queue.lock().batches.clear();
        });
    }
}

impl FeedReader {
    pub(crate) fn new(
        process: Process,
        client: Client,
        client_closed: watch::Receiver<bool>,
        feed: Feed,
    ) -> FeedReader {
        let shared = FeedReaderCore {
            queue: Mutex::new(Queue { token: feed.token(), ..Queue::default() }),
            feed: Some(feed).into(),
            closed: watch::Sender::default(),
            client_closed,
        };
        FeedReader { _client: client, shared: process.local(Arc::new(shared)) }
    }

    fn shared(&self, py: Python<'_>) -> PyResult<&FeedReaderCore> {
        Ok(self.shared.get(py, "this feed")?.1)
    }
}

impl FeedReaderCore {
    /// Waits for one batch, and adds those that need no waiting.
    async fn fill(&self) {
        let mut feed = self.feed.lock().await;
        let Some(feed) = feed.as_mut().filter(|_| self.queue.lock().is_empty()) else { return };

        let mut bytes = 0;
        let mut next = Some(feed.next().await);
        while let Some(item) = next {
            let skipped = feed.skipped();
            let mut queue = self.queue.lock();
            queue.skipped = skipped;
            let Some(Ok(batch)) = item else {
                queue.has_ended = item.is_none();
                queue.error = item.and_then(Result::err);
                return;
            };
            bytes += batch.events.iter().map(event_bytes).sum::<usize>();
            let token = batch.token();
            queue.batches.push_back((batch.events.into(), token));

            let has_room = queue.batches.len() < BATCH_ROWS && bytes < BATCH_BYTES;
            drop(queue);
            next = if has_room { feed.next().now_or_never() } else { None };
        }
    }
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.error.is_none() && !self.has_ended
    }

    /// Returns `None` after the end of the feed.
    fn peek(&mut self, limit: usize) -> Option<psdb::Result<Reply>> {
        let Some((events, token)) = self.batches.front() else {
            return self.error.take().map(Err).or((!self.has_ended).then_some(Ok(Reply::NONE)));
        };
        let events = Reply::List(events.iter().take(limit).cloned().map(Reply::from).collect());
        let token = token.as_deref().map_or(Reply::NONE, Reply::from);
        Some(Ok(Reply::List(vec![self.position.into(), events, token])))
    }

    fn advance(&mut self, position: u64, count: usize) -> bool {
        let first = self.batches.front_mut().filter(|_| position == self.position);
        let Some((events, token)) = first else { return false };
        events.drain(..count);
        if events.is_empty() {
            self.token = token.take();
            self.batches.pop_front();
        }
        self.position += 1;
        true
    }
}
