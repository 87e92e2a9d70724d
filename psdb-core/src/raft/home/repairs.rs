//! What a node knows about damage in its page files and its log, for `status` and for metrics.
//!
//! It also limits the scrubs of all its replicas together.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex as Turn, Notify, watch};

use crate::protocol::{Finding, Symptom};
use crate::raft::engine::members::group_name;
use crate::raft::state::replica::ReplicaPlace;
use crate::sorted::SortedMap;
use crate::storage::StorageError;
use crate::types::{Error, GroupId};

/// The default pause between two scrubs of a page file.
pub(crate) const SCRUB_PAUSE: Duration = Duration::from_mins(10);
/// How many bytes the scrubs of a node read in a second at most.
const SCRUB_BYTES_PER_SECOND: u64 = 4 << 20;

/// The damage and the repairs of one node. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Repairs(Arc<RepairsCore>);

#[derive(Debug, Default)]
struct RepairsCore {
    record: watch::Sender<Record>,
    scrub_turn: Turn<()>,
    log_suspicion: Notify,
    /// Changes whenever the scrub finds damage in the log.
    log_damage: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Record {
    node: String,
    scrub_pause: Option<Duration>,
    findings: SortedMap<GroupId, (PathBuf, Finding)>,
    /// The damaged segment of the log.
    log: Option<(PathBuf, Finding)>,
    counts: RepairFigures,
}

/// The figures of [`Repairs`] at one moment. The counts begin at the start of the node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RepairFigures {
    /// The files that are damaged now, or whose digests are disputed.
    pub damaged_files: Vec<PathBuf>,
    /// How often a damaged file has been repaired.
    pub repaired: u64,
    /// How many pages scrubs have read.
    pub scrubbed_pages: u64,
    /// How often a scrub has read a whole page file.
    pub scrubs: u64,
}

impl Repairs {
    /// Returns the present figures.
    pub fn figures(&self) -> RepairFigures {
        let record = self.0.record.borrow();
        let all = record.findings.values().chain(&record.log);
        let damaged_files = all.map(|(path, _)| path.clone()).collect();
        RepairFigures { damaged_files, ..record.counts.clone() }
    }

    /// Sets the pause between two scrubs of a page file. Call this before the replicas start.
    pub fn set_scrub_pause(&self, pause: Duration) {
        self.0.record.send_modify(|record| record.scrub_pause = Some(pause));
    }

    /// Sets the name of the node, for the lines of the log.
    pub(crate) fn set_node(&self, name: &str) {
        self.0.record.send_modify(|record| name.clone_into(&mut record.node));
    }

    /// Returns the problems of all replicas, and of the log.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let record = self.0.record.borrow();
        record.findings.values().chain(&record.log).map(|(_, finding)| finding.clone()).collect()
    }

    /// Forgets the problem of a replica.
    pub(crate) fn clear(&self, group: GroupId) {
        self.0.record.send_modify(|record| drop(record.findings.remove(&group)));
    }

    pub(crate) fn finding(&self, group: GroupId) -> Option<Finding> {
        self.0.record.borrow().findings.get(&group).map(|(_, finding)| finding.clone())
    }

    /// Notes that a replica is damaged, and why it is not rebuilt yet, if that is known.
    pub(in crate::raft) fn damaged(
        &self,
        place: &ReplicaPlace,
        error: &Error,
        obstacle: Option<&str>,
    ) {
        let state =
            obstacle.map_or("it is being rebuilt".into(), |it| format!("not rebuilt: {it}"));
        let text = format!("({}): {error}; {state}", group_name(place.group));
        self.report(place, &Symptom::Damaged.finding(text));
    }

    /// Notes the problem of a replica, and logs it if it is new.
    pub(in crate::raft) fn report(&self, place: &ReplicaPlace, finding: &Finding) {
        if self.finding(place.group).as_ref() == Some(finding) {
            return;
        }
        let file = place.path();
        let node = self.0.record.borrow().node.clone();
        tracing::error!(%node, file = %file.display(), "{finding}");
        let entry = (file, finding.clone());
        self.0.record.send_modify(|record| drop(record.findings.insert(place.group, entry)));
    }

    /// Notes that a damaged replica is healthy again.
    pub(in crate::raft) fn repaired(&self, place: &ReplicaPlace) {
        self.clear(place.group);
        self.0.record.send_modify(|record| record.counts.repaired += 1);
        let node = self.0.record.borrow().node.clone();
        tracing::warn!(%node, file = %place.path().display(), "a damaged replica is whole again");
    }

    /// Notes that a segment of the log is damaged.
    pub(super) fn log_damaged(&self, error: &StorageError) {
        let (StorageError::Corrupt { path, .. } | StorageError::Io { path, .. }) = error else {
            return;
        };
        let finding =
            Symptom::Damaged.finding(format!("(the log): {error}; it is being rewritten"));
        let node = self.0.record.borrow().node.clone();
        tracing::error!(%node, file = %path.display(), "{finding}");
        self.0.record.send_modify(|record| record.log = Some((path.clone(), finding)));
        self.0.log_damage.send_replace(());
    }

    /// Notes that the damaged segment is gone.
    pub(super) fn log_repaired(&self) {
        self.0.record.send_modify(|record| {
            record.log = None;
            record.counts.repaired += 1;
        });
        let node = self.0.record.borrow().node.clone();
        tracing::warn!(%node, "a damaged log is whole again");
    }

    /// Returns a watch that changes whenever the scrub finds damage in the log.
    pub(in crate::raft) fn log_damage(&self) -> watch::Receiver<()> {
        self.0.log_damage.subscribe()
    }

    /// Starts the next scrub of the log at once when it is notified.
    pub(in crate::raft) fn log_suspicion(&self) -> &Notify {
        &self.0.log_suspicion
    }

    /// Returns how long a scrub has to take for this many bytes.
    pub(in crate::raft) fn scrub_time(bytes: u64) -> Duration {
        Duration::from_micros(bytes * 1_000_000 / SCRUB_BYTES_PER_SECOND)
    }

    pub(in crate::raft) fn scrub_pause(&self) -> Duration {
        self.0.record.borrow().scrub_pause.unwrap_or(SCRUB_PAUSE)
    }

    /// Held during a step of a scrub and the rest after it.
    pub(in crate::raft) fn scrub_turn(&self) -> &Turn<()> {
        &self.0.scrub_turn
    }

    pub(in crate::raft) fn scrubbed(&self, pages: u64, is_complete: bool) {
        self.0.record.send_modify(|record| {
            record.counts.scrubbed_pages += pages;
            record.counts.scrubs += u64::from(is_complete);
        });
    }
}
