//! Decides which entries of the log are kept after a checkpoint.
//!
//! Some entries are kept for followers that are a little behind. Their number and their bytes are
//! limited. A follower that lacks more entries gets a snapshot, and the log grows while the
//! snapshot is sent. If the log were purged as usual meanwhile, the entries after the snapshot
//! could be gone when the follower needs them. It would then get another snapshot, and never catch
//! up. So the log after a snapshot that was sent is *held* until its receiver has caught up.
//!
//! ```text
//! purged | kept ........... checkpoint | ...                   last      usually
//! purged | held: all after the snapshot being sent ........... last      while one catches up
//! ```
//! The engine never purges the log by itself. The task here requests it, after each checkpoint and
//! when a hold ends.
//!
//! On a nearly full disk the log has to free space. But a follower there cannot take a snapshot,
//! and deletions come in many small entries. So only bytes count then:
//!
//! | the replica | keeps |
//! |---|---|
//! | is the only member | nothing |
//! | has had a nearly full disk for less than [`CATCH_UP_TIME`] | the usual bytes |
//! | has had it for longer | half its share of the reserve; a leader also what a member lacks |
//! | has used half of the reserve | half its share |
//!
//! Invariants:
//! 1. The entries after a snapshot that was sent are kept as long as its receiver makes progress,
//!    but at most [`MAX_HELD_ENTRIES`] of them.
//! 2. For a follower without progress, entries are held for [`STALL_TIMEOUT`] at most.
//!
//! **See also:** `log::store`. The entries that are kept or held take disk space, but no memory.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use super::store::LogStore;
use crate::env::lock::{Mutex, rank};
use crate::env::{Env, Instant, Task};
use crate::raft::engine::Raft;
use crate::raft::engine::status::{GroupStatus, Role, StatusWatch};
use crate::sorted::SortedMap;
use crate::storage::DiskRoom;
use crate::types::{LogIndex, NodeId};

/// The most entries that are held.
const MAX_HELD_ENTRIES: u64 = 1_000_000;
/// After this time without progress, nothing is held for a follower any more.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long followers have to fetch the entries that they refused because their disks filled first.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);
/// How often the holds and a nearly full disk are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Which entries are kept, and which are held for followers.
pub(crate) struct Retention {
    env: Env,
    /// How many entries are kept before the checkpoint.
    keep_entries: u64,
    /// How many bytes these entries may have. Fewer entries are kept if they are large.
    keep_bytes: u64,
    holds: Mutex<SortedMap<NodeId, Hold>, rank::LogHolds>,
    /// Notified when a hold was added, or the disk is nearly full.
    review_due: Notify,
}

/// The first entries that are within the limits of what is kept.
#[derive(Clone, Copy, Debug, Default)]
struct FirstKept {
    /// When entries up to the checkpoint are counted.
    checkpoint: LogIndex,
    /// When entries up to the last one are counted.
    last: LogIndex,
}

/// Entries that are held for one follower.
#[derive(Clone, Copy, Debug)]
struct Hold {
    /// Entries after this one are held.
    after: u64,
    /// How many snapshots are being sent to the follower.
    sending: u32,
    /// When the follower made progress last.
    last_progress: Instant,
}

/// Held while a snapshot is sent.
pub(crate) struct Sending {
    retention: Arc<Retention>,
    to: NodeId,
}

impl Retention {
    pub(crate) fn new(env: &Env, (keep_entries, keep_bytes): (u64, u64)) -> Arc<Retention> {
        Arc::new(Retention {
            env: env.clone(),
            keep_entries,
            keep_bytes,
            holds: Mutex::default(),
            review_due: Notify::new(),
        })
    }

    /// Holds the entries after `snapshot`, which is now sent to `to`. Drop the result when it was
    /// sent.
    pub(crate) fn sending(self: &Arc<Self>, to: NodeId, snapshot: LogIndex) -> Sending {
        let mut holds = self.holds.lock();
        let sending = holds.get(&to).map_or(0, |hold| hold.sending) + 1;
        let last_progress = self.env.instant();
        holds.insert(to, Hold { after: snapshot.0, sending, last_progress });
        self.review();
        Sending { retention: self.clone(), to }
    }

    /// Makes the task look at the holds and the disk again.
    pub(crate) fn review(&self) {
        self.review_due.notify_one();
    }

    /// Starts the task that requests purges of the log.
    pub(crate) fn start(
        self: &Arc<Self>,
        raft: Raft,
        log: LogStore,
        snapshots: watch::Receiver<LogIndex>,
    ) -> Task<()> {
        self.env.spawn(purge_when_due(self.clone(), raft, log, snapshots))
    }

    fn first_kept(&self, log: &LogStore, status: &GroupStatus) -> FirstKept {
        FirstKept {
            checkpoint: log.first_within(status.snapshot, self.keep_entries, self.keep_bytes),
            last: log.first_within(status.last_log, self.keep_entries, self.keep_bytes),
        }
    }

    fn is_holding(&self) -> bool {
        !self.holds.lock().is_empty()
    }

    /// Returns the last entry that may be purged now.
    fn purgeable(&self, status: &GroupStatus, first_kept: FirstKept) -> LogIndex {
        let surplus = status.snapshot.0.saturating_sub(self.keep_entries);
        let too_large = first_kept.checkpoint.0.saturating_sub(1);
        LogIndex(surplus.max(too_large)).min(self.last_unheld(status, first_kept))
    }

    /// Returns the last entry that a disk need not keep which is nearly full since `since`.
    fn dispensable(
        &self,
        status: &GroupStatus,
        log: &LogStore,
        (room, since): (DiskRoom, Instant),
    ) -> LogIndex {
        let beyond = |bytes| {
            LogIndex(log.first_within(status.snapshot, u64::MAX, bytes).0.saturating_sub(1))
        };
        if status.role == Role::Leader && status.voters.len() == 1 && status.matched.len() <= 1 {
            return status.snapshot;
        }

        let beyond_share = beyond(self.keep_bytes.min(room.share_bytes() / 2));
        if room.is_critical() {
            return beyond_share;
        }
        let usual = beyond(self.keep_bytes);
        if self.env.instant().elapsed_since(since) < CATCH_UP_TIME {
            return usual;
        }
        status.matched.values().copied().fold(beyond_share, LogIndex::min).max(usual)
    }

    /// Returns the last entry that is not held for a follower.
    fn last_unheld(&self, status: &GroupStatus, first_kept: FirstKept) -> LogIndex {
        let now = self.env.instant();
        let last = status.last_log.0;

        // End the holds that are not needed any more.
        let mut holds = self.holds.lock();
        holds.retain(|to, hold| {
            let matched = status.matched.get(to).map_or(0, |matched| matched.0);
            if matched > hold.after {
                hold.after = matched;
                hold.last_progress = now;
            }
            // The follower has caught up when it lacks only entries that are kept anyway.
            let caught_up = matched + self.keep_entries >= last && matched + 1 >= first_kept.last.0;
            let stalled = now.elapsed_since(hold.last_progress) > STALL_TIMEOUT;
            let too_much = last - hold.after.min(last) > MAX_HELD_ENTRIES;
            if too_much {
                tracing::warn!(%to, "a replica falls behind faster than it catches up");
            }
            let wanted = hold.sending > 0 || !(caught_up || stalled);
            status.role == Role::Leader && wanted && !too_much
        });

        LogIndex(holds.values().map(|hold| hold.after).min().unwrap_or(u64::MAX))
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        if let Some(hold) = self.retention.holds.lock().get_mut(&self.to) {
            hold.sending = hold.sending.saturating_sub(1);
            hold.last_progress = self.retention.env.instant();
        }
    }
}

async fn purge_when_due(
    retention: Arc<Retention>,
    raft: Raft,
    log: LogStore,
    mut snapshots: watch::Receiver<LogIndex>,
) {
    let mut watch = StatusWatch::new(raft.metrics());
    let mut full_since = None;
    loop {
        let status = GroupStatus::of(&raft.metrics().borrow());
        let first_kept = retention.first_kept(&log, &status);
        let room = log.room();
        full_since = full_since.or(Some(retention.env.instant())).filter(|_| room.is_nearly_full());
        let upto = match full_since {
            None => retention.purgeable(&status, first_kept),
            Some(since) => retention
                .dispensable(&status, &log, (room, since))
                .min(retention.last_unheld(&status, first_kept)),
        };
        if upto > status.purged && raft.purge(upto.0).await.is_err() {
            return;
        }

        // The status changes at each step of the engine. So wait for the applier first.
        let next_checkpoint = async {
            snapshots.wait_for(|reached| *reached > status.snapshot).await.ok()?;
            watch.snapshot_after(status.snapshot).await
        };
        let may_change = retention.is_holding() || full_since.is_some();
        tokio::select! {
            biased;
            checkpoint = next_checkpoint => {
                if checkpoint.is_none() {
                    return;
                }
            }
            () = retention.review_due.notified() => {}
            () = retention.env.sleep(CHECK_INTERVAL), if may_change => {}
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves which entries are held, for how long, and that they are purged afterwards.

    use std::collections::BTreeMap;

    use super::*;
    use crate::types::Term;

    const KEEP: u64 = 100;
    const KEEP_BYTES: u64 = 1 << 20;
    const FOLLOWER: NodeId = NodeId(2);

    /// A leader whose log ends at `last`, with a checkpoint there.
    fn leader(last: u64, matched: u64) -> GroupStatus {
        GroupStatus {
            role: Role::Leader,
            leader: None,
            term: Term(1),
            applied: LogIndex(last),
            last_log: LogIndex(last),
            snapshot: LogIndex(last),
            purged: LogIndex(0),
            voters: BTreeMap::new(),
            matched: BTreeMap::from([(FOLLOWER, LogIndex(matched))]),
            failure: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn what_comes_after_a_snapshot_stays_until_its_receiver_has_it() {
        let env = Env::memory();
        let retention = Retention::new(&env, (KEEP, KEEP_BYTES));
        assert_eq!(retention.purgeable(&leader(1_000, 0), FirstKept::default()), LogIndex(900));

        // The entries are held as long as the snapshot is being sent.
        let sending = retention.sending(FOLLOWER, LogIndex(1_000));
        env.sleep(STALL_TIMEOUT * 3).await;
        assert_eq!(retention.purgeable(&leader(9_000, 0), FirstKept::default()), LogIndex(1_000));

        // After that they are held until the follower has caught up.
        drop(sending);
        assert_eq!(
            retention.purgeable(&leader(9_500, 1_000), FirstKept::default()),
            LogIndex(1_000)
        );
        assert_eq!(
            retention.purgeable(&leader(9_800, 7_000), FirstKept::default()),
            LogIndex(7_000)
        );
        assert_eq!(
            retention.purgeable(&leader(10_000, 9_900), FirstKept::default()),
            LogIndex(9_900)
        );
        assert!(!retention.is_holding(), "it has caught up");
        assert_eq!(
            retention.purgeable(&leader(20_000, 9_900), FirstKept::default()),
            LogIndex(19_900)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn one_that_does_not_get_on_or_lacks_too_much_holds_nothing() {
        let env = Env::memory();
        let retention = Retention::new(&env, (KEEP, KEEP_BYTES));
        drop(retention.sending(FOLLOWER, LogIndex(1_000)));
        env.sleep(STALL_TIMEOUT).await;
        assert_eq!(retention.purgeable(&leader(9_000, 500), FirstKept::default()), LogIndex(1_000));
        env.sleep(Duration::from_secs(1)).await;
        assert_eq!(retention.purgeable(&leader(9_000, 500), FirstKept::default()), LogIndex(8_900));

        let _sending = retention.sending(FOLLOWER, LogIndex(1_000));
        let far = leader(1_001 + MAX_HELD_ENTRIES, 500);
        assert_eq!(
            retention.purgeable(&far, FirstKept::default()),
            LogIndex(far.last_log.0 - KEEP)
        );

        let _sending = retention.sending(FOLLOWER, LogIndex(1_000));
        let deposed = GroupStatus { role: Role::Follower, ..leader(9_000, 500) };
        assert_eq!(retention.purgeable(&deposed, FirstKept::default()), LogIndex(8_900));
    }

    #[tokio::test(start_paused = true)]
    async fn fewer_entries_are_kept_if_they_are_large() {
        let env = Env::memory();
        let retention = Retention::new(&env, (KEEP, KEEP_BYTES));
        let large = FirstKept { checkpoint: LogIndex(991), last: LogIndex(991) };
        assert_eq!(retention.purgeable(&leader(1_000, 0), large), LogIndex(990));
        let each_too_large = FirstKept { checkpoint: LogIndex(1_001), last: LogIndex(1_001) };
        assert_eq!(retention.purgeable(&leader(1_000, 0), each_too_large), LogIndex(1_000));

        // One that lacks more than is kept has not caught up, however few entries it lacks.
        drop(retention.sending(FOLLOWER, LogIndex(950)));
        assert_eq!(retention.purgeable(&leader(1_000, 950), large), LogIndex(950));
        assert_eq!(retention.purgeable(&leader(1_000, 990), large), LogIndex(990));
        assert!(!retention.is_holding(), "it has caught up");
    }
}
