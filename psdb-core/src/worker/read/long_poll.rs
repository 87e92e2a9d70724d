//! Long polling: answers that may take longer than one request.
//!
//! ```text
//! client   query ───────► "working"  next(7) ───────► "working"  next(7) ────► the answer
//! worker        computes ............................................... done
//! ```
//! The work is a task of its own. A request waits for it for a part of its own timeout; then the
//! worker answers that the client should ask again. So the work may take as long as the client
//! wants, but each request is short, and the client soon notices when a worker has failed.
//!
//! Invariants:
//! 1. The work stops when its [`PendingAnswer`] is dropped.
//! 2. The answer can be read any number of times, so a reply can be lost and requested again.
//!
//! **See also:** `cursors` keeps pending answers between two requests; `client::route::long_poll`
//! is the client's half.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::env::{Env, Task};
use crate::protocol::ShardResponse;
use crate::types::{Error, Outcome};
use crate::worker::service::Answer;

/// The fraction of a request's timeout after which the worker answers, ready or not. The rest of
/// the time is for the network, and for waits before the work could begin.
const ANSWER_FRACTION: u32 = 3;
/// The longest time after which the worker answers, whatever the timeout is.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Work that is running, or its result. Clones share it.
#[derive(Clone)]
pub(in crate::worker) struct PendingAnswer {
    env: Env,
    answer: watch::Receiver<Option<Answer<ShardResponse>>>,
    _work: Arc<Task<()>>,
}

impl PendingAnswer {
    /// Starts the work.
    pub(in crate::worker) fn start(
        env: &Env,
        work: impl Future<Output = Answer<ShardResponse>> + Send + 'static,
    ) -> PendingAnswer {
        let (sender, answer) = watch::channel(None);
        let work = env.spawn(async move {
            sender.send_replace(Some(work.await));
        });
        PendingAnswer { env: env.clone(), answer, _work: Arc::new(work) }
    }

    /// Waits for a fraction of a request's timeout; `None` if the work takes longer.
    pub(in crate::worker) async fn within(
        &self,
        timeout: Duration,
    ) -> Option<Answer<ShardResponse>> {
        let mut answer = self.answer.clone();
        let time_limit = (timeout / ANSWER_FRACTION).min(MAX_WAIT);
        let done = self.env.timeout(time_limit, answer.wait_for(Option::is_some)).await.ok()?;
        done.map_or_else(|_panicked| Some(Err(panicked().into())), |answer| answer.clone())
    }
}

fn panicked() -> Error {
    Error::Internal {
        reason: "a query has met a bug and panicked; the log of its worker says where".into(),
        outcome: Outcome::NotApplied,
    }
}
