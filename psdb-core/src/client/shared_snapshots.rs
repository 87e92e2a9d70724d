//! Lets the callers of one client share a consistent snapshot, so that writers wait for few.
//!
//! ```text
//! round 1: runs ──────────────► its callers
//!          callers that arrive meanwhile ─► round 2: runs ─► all of them
//! ```
//! A snapshot only keeps states. Each caller reads them with requests of its own, and so under its
//! own permissions.
//!
//! Invariant: a caller gets only a snapshot whose first request was sent after its call began.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt as _;
use futures_util::future::Shared;

use super::cluster_snapshot::{ByShard, ClusterSnapshot, timed_out};
use super::route::router::Router;
use super::route::snapshot_rounds::{RoundKey, Taking};
use crate::env::Instant;
use crate::env::task::runtime_id;
use crate::transport::BoxFuture;
use crate::types::{Error, Outcome, Result};

impl ClusterSnapshot {
    /// Returns a consistent snapshot of these databases, which other callers may have too.
    #[inline(never)]
    pub(crate) fn shared<'a>(
        router: &'a Arc<Router>,
        databases: &'a ByShard,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Arc<ClusterSnapshot>>> {
        Box::pin(async move {
            let (key, limit) = ((databases.clone(), runtime_id()), router.time_left(deadline));
            let taken = loop {
                let next = match router.snapshots.newest(&key) {
                    Some((next, false)) => next,
                    running => break begin(router, key, running.map(|it| it.0), deadline).await,
                };
                match router.env().timeout(router.time_left(deadline), next).await {
                    // The round had the deadline of another caller.
                    Ok(Err(error)) if error.is_unavailable() && !router.has_passed(deadline) => {}
                    Ok(taken) => break taken,
                    Err(_elapsed) => return Err(timed_out(limit)),
                }
            };
            taken?.downcast().map_err(|_| Error::unexpected_response("the client"))
        })
    }
}

/// Begins a round, which first waits for the `running` one.
fn begin(
    router: &Arc<Router>,
    key: RoundKey,
    running: Option<Shared<Taking>>,
    deadline: Instant,
) -> Shared<Taking> {
    let has_begun = Arc::new(AtomicBool::new(false));
    let (own_router, databases, begun) = (router.clone(), key.0.clone(), has_begun.clone());
    let task = router.env().spawn(async move {
        let router = own_router;
        if let Some(running) = running {
            drop(router.env().timeout(router.time_left(deadline) / 2, running).await);
        }
        begun.store(true, Ordering::SeqCst);
        Ok(Arc::new(ClusterSnapshot::take(&router, &databases, deadline).await?) as Arc<_>)
    });

    let stopped = |stopped| {
        let (what, reason) = ("the shards of a snapshot".into(), format!("{stopped}"));
        Err(Error::Unavailable { what, reason, outcome: Outcome::NotApplied })
    };
    let round = task.map(move |taken| taken.unwrap_or_else(stopped)).boxed().shared();
    router.snapshots.add(key, has_begun, &round);
    round
}
