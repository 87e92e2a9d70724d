//! Holds: they make the writers of a busy document wait, so that a slow change of it gets through.
//!
//! A change that is planned before its entry has a conflict if another write comes in between. On a
//! busy document that would happen each time. So after a conflict the leader holds the document
//! while it plans again. Writes of other documents go on.
//!
//! Invariants:
//! 1. A hold only decides who waits. The conditions of a commit decide what is applied.
//! 2. A write waits only for the holds that exist when it arrives, so it cannot starve.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::env::Env;
use crate::env::lock::{Mutex, rank};
use crate::raft::{Commands, Group, ProposeError};
use crate::shard::Shard;
use crate::types::{DatabaseId, DocumentId};

/// How long a write waits for holds at most.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// The holds of a worker. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Holds(Arc<HoldList>);

#[derive(Default)]
struct HoldList {
    /// The length of `held`, so that a write needs no lock if there is no hold.
    count: AtomicUsize,
    held: Mutex<Vec<Held>, rank::Holds>,
}

struct Held {
    database: DatabaseId,
    /// Sorted.
    ids: Vec<DocumentId>,
    ended: watch::Receiver<()>,
}

/// Holds some documents until it is dropped.
pub(super) struct Hold {
    holds: Holds,
    end: watch::Sender<()>,
}

/// The holds for which a write has to wait.
pub(super) struct InTheWay(Vec<watch::Receiver<()>>);

impl Holds {
    /// Holds documents.
    pub(super) fn take(&self, database: DatabaseId, mut ids: Vec<DocumentId>) -> Hold {
        ids.sort_unstable();
        let (end, ended) = watch::channel(());
        self.0.held.lock().push(Held { database, ids, ended });
        self.0.count.fetch_add(1, Ordering::Relaxed);
        Hold { holds: self.clone(), end }
    }

    /// The holds on any of these documents.
    pub(super) fn on<'i>(
        &self,
        database: DatabaseId,
        ids: impl Iterator<Item = &'i DocumentId>,
    ) -> InTheWay {
        if self.0.count.load(Ordering::Relaxed) == 0 {
            return InTheWay(Vec::new());
        }
        let ids: Vec<_> = ids.collect();
        let held = self.0.held.lock();
        let is_in_the_way = |held: &&Held| {
            held.database == database && ids.iter().any(|id| held.ids.binary_search(id).is_ok())
        };
        InTheWay(held.iter().filter(is_in_the_way).map(|held| held.ended.clone()).collect())
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let own = self.end.subscribe();
        self.holds.0.held.lock().retain(|held| !held.ended.same_channel(&own));
        self.holds.0.count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl InTheWay {
    /// Waits until the holds have ended, but at most for half of the request's time. Returns the
    /// time that is left.
    pub(super) async fn pass(self, env: &Env, timeout: Duration) -> Duration {
        if self.0.is_empty() {
            return timeout;
        }
        let begun = env.instant();
        let ended = async {
            for mut hold in self.0 {
                let _ended = hold.changed().await;
            }
        };
        let _in_time = Box::pin(env.timeout(MAX_WAIT.min(timeout / 2), ended)).await;
        timeout.saturating_sub(env.instant().elapsed_since(begun))
    }
}

/// Waits until the writes are applied that were proposed before a hold began. Writes nothing.
pub(super) async fn drain(replica: &Group<Shard>, timeout: Duration) -> Result<(), ProposeError> {
    // The first turn may be in the same entry as those writes, and comes before them there.
    for _ in 0..2 {
        replica.propose_together(Commands::Late(Box::new(|_| Vec::new())), timeout).await?;
    }
    Ok(())
}
