//! Reads the bodies of requests, within limits of size, time and memory.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt as _;
use psdb::Error;
use psdb::wire::status;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;

use super::failure::Refusal;

/// The most bytes that all requests of a port gather at the same time.
const BUDGET_BYTES: usize = 256 << 20;
/// A request may always gather this much, so that large ones cannot block the usual ones.
const FREE_BYTES: usize = 32 << 10;
/// How far a sender may fall behind [`BYTES_PER_SECOND`]. It is also the longest pause.
const PATIENCE: Duration = Duration::from_secs(20);
const BYTES_PER_SECOND: f64 = 4_096.0;
/// How long the rest of a refused body is read.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How many bytes the requests of a port have gathered.
#[derive(Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

/// The part of one request. It is returned when this is dropped.
pub(super) struct Share {
    all: Arc<AtomicUsize>,
    own: AtomicUsize,
}

impl Budget {
    pub(super) fn share(&self) -> Arc<Share> {
        Arc::new(Share { all: self.0.clone(), own: AtomicUsize::new(0) })
    }
}

impl Share {
    /// Counts more bytes, and fails if the node has no room for them.
    pub(super) fn take(&self, bytes: usize) -> Result<(), Status> {
        let own = self.own.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let all = self.all.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if own <= FREE_BYTES || all <= BUDGET_BYTES {
            return Ok(());
        }
        Err(status::from_error(&Error::Overloaded {
            what: "this node (bytes of HTTP bodies)".into(),
            waiting: all as u64,
            limit: BUDGET_BYTES as u64,
        }))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.all.fetch_sub(*self.own.get_mut(), Ordering::Relaxed);
    }
}

/// Reads a whole body of at most `limit` bytes.
pub(super) async fn read(mut body: Body, limit: usize, share: &Share) -> Result<Vec<u8>, Status> {
    let check = |bytes: u64| {
        if bytes <= limit as u64 {
            return Ok(());
        }
        Err(Refusal::TOO_LARGE
            .status(format!("the body has over {limit} bytes, the limit of this route")))
    };
    check(body.size_hint().lower())?;

    let mut all = Vec::new();
    let mut deadline = Instant::now() + PATIENCE;
    let late = |_| Refusal::TOO_SLOW.status("the body has arrived too slowly");
    while let Some(part) = timeout_at(deadline, next(&mut body)).await.map_err(late)?? {
        check((all.len() + part.len()) as u64)?;
        share.take(part.len())?;
        all.extend_from_slice(&part);
        let earned = Duration::from_secs_f64(part.len() as f64 / BYTES_PER_SECOND);
        deadline = (deadline + earned).min(Instant::now() + PATIENCE);
    }
    Ok(all)
}

/// The next bytes of a body; `None` at its end.
pub(super) async fn next(body: &mut Body) -> Result<Option<Bytes>, Status> {
    if body.is_end_stream() {
        return Ok(None);
    }
    let broken = |_| Refusal::INVALID.status("the body is incomplete");
    let frame = body.frame().await.transpose().map_err(broken)?;
    Ok(frame.and_then(|frame| frame.into_data().ok()))
}

/// The same body, whose rest is read and thrown away when it is dropped. Many clients read the
/// answer only after they have sent everything, and would see a reset instead of their error.
pub(super) fn drained(body: tonic::body::Body) -> Body {
    Body::new(Drained(body))
}

struct Drained(tonic::body::Body);

impl http_body::Body for Drained {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.0).poll_frame(context));
        if !matches!(frame, Some(Ok(_))) {
            self.0 = tonic::body::Body::empty();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

impl Drop for Drained {
    fn drop(&mut self) {
        if !self.0.is_end_stream()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let mut rest = std::mem::take(&mut self.0);
            let drain = async move { while let Some(Ok(_)) = rest.frame().await {} };
            runtime.spawn(async { timeout(DRAIN_TIMEOUT, drain).await });
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves which senders are too slow, and that large bodies leave room for small ones.

    use futures_util::StreamExt as _;

    use super::*;

    /// Sends parts of these sizes, each after a pause. Returns the reason of the refusal, if any.
    async fn send(parts: Vec<(u64, usize)>) -> Option<String> {
        let parts = futures_util::stream::iter(parts).then(|(seconds, bytes)| async move {
            psdb::env::sleep(Duration::from_secs(seconds)).await;
            Ok::<_, Status>(vec![b' '; bytes])
        });
        let read = read(Body::from_stream(parts), 2 << 20, &Budget::default().share()).await;
        status::reason_of(&read.err()?)
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_link_passes_but_a_trickle_a_stall_and_a_flood_do_not() {
        assert_eq!(send(vec![(1, 5_000); 300]).await, None);
        assert_eq!(send(vec![(1, 1); 30]).await.as_deref(), Some("BODY_TOO_SLOW"));
        assert_eq!(send(vec![(0, 1 << 20), (21, 1)]).await.as_deref(), Some("BODY_TOO_SLOW"));
        assert_eq!(send(vec![(0, 2 << 20)]).await, None);
        assert_eq!(send(vec![(0, 2 << 20), (0, 1)]).await.as_deref(), Some("BODY_TOO_LARGE"));
    }

    #[test]
    fn a_full_budget_refuses_only_large_bodies_and_only_while_it_is_full() {
        let budget = Budget::default();
        let large = budget.share();
        assert!(large.take(BUDGET_BYTES).is_ok());
        assert!(budget.share().take(FREE_BYTES).is_ok());
        assert!(budget.share().take(FREE_BYTES + 1).is_err());
        drop(large);
        assert!(budget.share().take(BUDGET_BYTES).is_ok());
    }
}
