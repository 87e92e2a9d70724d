//! Finds damage in the state of a replica, and rebuilds that state from a peer.
//!
//! ```text
//! healthy   pause ─► scrub the page file ─► compare digests with the other voters ─► pause ...
//! damaged   leave the lead to a better replica, and meanwhile:
//!           fetch a peer's state ─► apply the own log to it ─► rename it over the damaged file
//! ```
//! Votes and entries are in the log, and the page file only follows from them. So the engine runs
//! all the time: a damaged replica votes and acknowledges, and its group loses no member.
//!
//! Invariants:
//! 1. The damaged file stays until an intact one is durable, which has all its entries. So after a
//!    crash at any step, the replica starts from one of the two.
//! 2. A damaged replica serves requests only if no better one can lead.
//!
//! **See also:** `state::integrity` for the grades; `at_start` for a replica that cannot start;
//! `patch` for a group without a healthy replica; `log_entries` for damage in the log.

pub(super) mod at_start;
mod fetch;
mod health;
mod log_entries;
mod patch;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::env::{Env, Task};
use crate::protocol::Symptom;
use crate::raft::config::GroupOptions;
use crate::raft::election::Elections;
use crate::raft::engine::Raft;
use crate::raft::engine::members::{group_name, leads};
use crate::raft::engine::role_watch::RoleWatch;
use crate::raft::engine::status::{GroupStatus, StatusWatch};
use crate::raft::home::LogHome;
use crate::raft::home::repairs::Repairs;
use crate::raft::log::store::LogStore;
use crate::raft::network::Links;
use crate::raft::network::message::{Fetch, Health, KeysRequest, RaftReply};
use crate::raft::state::applier::Applier;
use crate::raft::state::integrity::{Damage, Grade};
use crate::raft::state::machine::MachineKind;
use crate::storage::store::ScrubPosition;
use crate::storage::{PAGE_BYTES, StorageError, Wal};
use crate::types::{Address, Error, NodeId};
use fetch::{Fetcher, RepairSender, text};
use health::{Peer, Verdict, examine, judge};

/// How many pages one step of a scrub reads.
const SCRUB_STEP_PAGES: u64 = 32;
/// After an attempt to rebuild has failed, the pause is this many times as long as the attempt. So
/// a source that returns is found soon, and a long copy is not repeated all the time.
const RETRY_FACTOR: u32 = 4;
/// The shortest such pause.
const SHORTEST_RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The longest such pause.
const LONGEST_RETRY_PAUSE: Duration = Duration::from_secs(16);
/// How long a copy waits until this replica knows that its last entry is committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// After how many election timeouts without a successor a damaged leader serves again. The better
/// replicas may lack entries that only it has.
const SUCCESSOR_TIMEOUTS: u32 = 3;

/// The repair of one replica.
pub(super) struct Repair {
    repairer: Arc<Repairer>,
    source: RepairSender,
    _task: Task<()>,
}

/// What the task works with.
struct Repairer {
    env: Env,
    node: NodeId,
    kind: MachineKind,
    election_max: Duration,
    elections: Arc<Elections>,
    raft: Raft,
    log: LogStore,
    applier: Applier,
    links: Links,
    wal: Wal,
    repairs: Repairs,
    /// Whether this replica is halted because its digest differs from that of a majority.
    is_outvoted: AtomicBool,
}

impl Repair {
    pub(super) fn start(
        (kind, options): (MachineKind, &GroupOptions),
        home: &LogHome,
        (raft, log, applier, links): (&Raft, &LogStore, &Applier, &Links),
        elections: &Arc<Elections>,
    ) -> Repair {
        let repairer = Arc::new(Repairer {
            env: options.env.clone(),
            node: options.node,
            kind,
            election_max: options.config.election_max,
            elections: elections.clone(),
            raft: raft.clone(),
            log: log.clone(),
            applier: applier.clone(),
            links: links.clone(),
            wal: home.wal().clone(),
            repairs: home.repairs().clone(),
            is_outvoted: AtomicBool::new(false),
        });
        home.begin_log_scrub();
        let task = options.env.spawn(repairer.clone().run());
        Repair { repairer, source: RepairSender::default(), _task: task }
    }

    /// Returns this replica's report to another one.
    pub(super) fn health(&self, with_digests: bool) -> Health {
        let Repairer { applier, repairs, .. } = &*self.repairer;
        Health {
            grade: applier.integrity().grade(),
            finding: repairs.finding(applier.place().group).map(String::from),
            applied: applier.applied(),
            digests: if with_digests { applier.digests() } else { Vec::new() },
        }
    }

    /// Answers a damaged replica's request for a part of a snapshot.
    pub(super) async fn serve(&self, fetch: Fetch) -> RaftReply {
        let served =
            self.source.serve(fetch, &self.repairer.applier, self.repairer.links.chunk_bytes);
        served.await.map_or_else(RaftReply::Refused, RaftReply::Fetched)
    }

    /// Answers a damaged replica's request for entries that it cannot read.
    pub(super) async fn serve_keys(&self, request: KeysRequest) -> RaftReply {
        self.repairer.serve_keys(request).await.map_or_else(RaftReply::Refused, RaftReply::Keys)
    }

    /// Returns whether this replica leaves requests to another one because of `damage`.
    pub(super) fn defers(&self, damage: &Damage) -> bool {
        self.repairer.defers(damage)
    }

    /// Asks the other voters for the problems of their page files.
    pub(super) async fn findings_of_peers(&self) -> Vec<(NodeId, String)> {
        let peers = self.repairer.examine(false).await;
        peers.into_iter().filter_map(|peer| Some((peer.node, peer.health.finding?))).collect()
    }
}

impl Repairer {
    async fn run(self: Arc<Self>) {
        tokio::select! {
            biased;
            () = RoleWatch::new(&self.raft).ended() => {}
            () = self.watch_and_repair() => {}
            () = self.cover_damaged_log() => {}
            () = self.purge_damaged_entries() => {}
        }
    }

    async fn watch_and_repair(&self) {
        let integrity = self.applier.integrity();
        // A node that is restarted often still scrubs, and its replicas do not all begin at once.
        let mut pause = self.repairs.scrub_pause().mul_f64(0.1 + 0.9 * self.env.random_unit());
        loop {
            let scrub = async {
                self.env.sleep(pause).await;
                if !self.applier.look_for_deletion().await && self.scrub().await {
                    self.compare().await;
                    // Not before the scrub: it could replace a page that shows a failing disk.
                    self.include_new_pages().await;
                }
            };
            let check = async {
                tokio::select! {
                    biased;
                    () = self.applier.until_file_is_missed() => self.restore_deleted_file().await,
                    () = scrub => {}
                }
            };
            tokio::select! {
                biased;
                () = integrity.until(true) => {}
                () = check => {}
            }
            pause = self.repairs.scrub_pause();

            let Some(damage) = integrity.damage() else { continue };
            self.repairs.damaged(self.applier.place(), &damage.error, None);
            tokio::select! {
                biased;
                () = integrity.until(false) => {}
                () = self.keep_from_leading() => {}
                () = self.rebuild(&damage.error) => {}
                () = self.until_damage_is_gone() => integrity.acquit(),
            }
            if integrity.grade() == Grade::Whole {
                self.is_outvoted.store(false, Ordering::Relaxed);
                self.repairs.repaired(self.applier.place());
            }
        }
    }

    /// Writes the page file again if it was deleted. The system keeps its content only until this
    /// process ends.
    async fn restore_deleted_file(&self) {
        let place = self.applier.place();
        while self.applier.look_for_deletion().await {
            self.report_deletion(None);
            let Err(obstacle) = self.applier.restore_file().await else {
                return self.repairs.repaired(place);
            };
            self.report_deletion(Some(&text(obstacle)));
            self.env.sleep(LONGEST_RETRY_PAUSE).await;
        }
    }

    fn report_deletion(&self, obstacle: Option<&str>) {
        let place = self.applier.place();
        let error = StorageError::corrupt(&place.path(), 0, "the file was deleted").into();
        self.repairs.damaged(place, &error, obstacle);
    }

    /// Reads the whole page file, slowly. Returns whether it is intact.
    async fn scrub(&self) -> bool {
        let mut next = Some(ScrubPosition::default());
        while let Some(from) = next {
            let _turn = self.repairs.scrub_turn().lock().await;
            // The pager reports the damage.
            let Ok((pages, rest)) = self.applier.scrub(from, SCRUB_STEP_PAGES).await else {
                return false;
            };
            self.repairs.scrubbed(pages, rest.is_none());
            self.env.sleep(Repairs::scrub_time(pages * PAGE_BYTES as u64)).await;
            next = rest;
        }

        if let Err(damage @ StorageError::Corrupt { .. }) = self.applier.scrub_header().await {
            // Everything in these pages is in memory, too.
            self.repairs.damaged(self.applier.place(), &damage.into(), None);
            if !self.checkpoint(2).await {
                return false;
            }
            self.repairs.repaired(self.applier.place());
        }
        true
    }

    /// Lets the next scrub see the pages that were written ahead, and belong to no checkpoint yet.
    /// Returns whether it will.
    ///
    /// Pages that a compaction has moved need a checkpoint too. Until then the scrub reads their
    /// new places, but a restart would read the old ones.
    async fn include_new_pages(&self) -> bool {
        self.applier.is_checkpointed() || (!self.applier.is_disk_full() && self.checkpoint(1).await)
    }

    /// Takes checkpoints. Returns whether that has worked.
    async fn checkpoint(&self, times: usize) -> bool {
        let Err(error) = self.applier.checkpoint_again(times).await else { return true };
        self.applier.note_error(&error);
        false
    }

    /// Compares the digests of this replica with those of the other voters.
    async fn compare(&self) {
        let peers = self.examine(true).await;
        if peers.is_empty() {
            return;
        }
        let place = self.applier.place();
        let others: Vec<&Peer> = peers.iter().collect();
        match judge(&self.applier.digests(), &others, self.status().voters.len()) {
            Verdict::Unknown => {}
            Verdict::Agreed => self.repairs.clear(place.group),
            Verdict::Disputed(index) => {
                let (group, file) = (group_name(place.group), place.path());
                let text = format!(
                    "from another one of {group} at entry {index}, and no majority agrees: {}",
                    file.display()
                );
                self.repairs.report(place, &Symptom::Disputed.finding(text));
            }
            Verdict::Outvoted(index) => {
                self.is_outvoted.store(true, Ordering::Relaxed);
                self.applier.halt(Error::Corrupt {
                    path: place.path().display().to_string(),
                    offset: 0,
                    reason: format!(
                        "at entry {index} its digest differs from that of most replicas"
                    ),
                });
            }
        }
    }

    /// Returns when a scrub finds no damage any more: the page was deleted, or written again.
    async fn until_damage_is_gone(&self) {
        loop {
            self.env.sleep(self.repairs.scrub_pause()).await;
            if self.applier.integrity().grade() == Grade::Damaged
                && self.include_new_pages().await
                && self.scrub().await
            {
                return;
            }
        }
    }

    /// Leaves the lead to a better replica, as long as there is one that can take it.
    async fn keep_from_leading(&self) {
        let integrity = self.applier.integrity();
        let patience = self.election_max * SUCCESSOR_TIMEOUTS;
        let mut leads_since = self.env.instant();
        let mut abstention = Some(self.elections.abstain());
        loop {
            let peers = self.examine(false).await;
            let now = self.env.instant();
            if !leads(&self.raft) {
                leads_since = now;
            }
            let has_better = peers.iter().any(|peer| peer.health.grade < integrity.grade());
            abstention =
                has_better.then(|| abstention.take().unwrap_or_else(|| self.elections.abstain()));
            integrity.set_last_resort(!has_better || now.elapsed_since(leads_since) > patience);
            self.env.sleep(self.election_max / 2).await;
        }
    }

    /// Tries to rebuild the state until that succeeds.
    async fn rebuild(&self, error: &Error) {
        loop {
            let begun = self.env.instant();
            let Err(obstacle) = self.try_to_rebuild().await else { return };
            self.repairs.damaged(self.applier.place(), error, Some(&obstacle));
            let pause = self.env.instant().elapsed_since(begun) * RETRY_FACTOR;
            self.env.sleep(pause.clamp(SHORTEST_RETRY_PAUSE, LONGEST_RETRY_PAUSE)).await;
        }
    }

    async fn try_to_rebuild(&self) -> Result<(), String> {
        if self.others().is_empty() {
            return Err("there is no other replica".into());
        }
        let _hold = self.applier.hold_log();
        let peers = self.examine(true).await;
        let (kind, node, at_least) = (self.kind, self.node, self.log.may_begin_after());
        let fetcher = Fetcher { kind, node, links: &self.links, wal: &self.wal, at_least };
        let are_all_damaged =
            !peers.is_empty() && peers.iter().all(|peer| peer.health.grade != Grade::Whole);
        let copy = if are_all_damaged && !self.is_outvoted() {
            self.patch(&peers).await?
        } else {
            fetcher.copy(&peers, self.applier.digests(), self.status().voters.len()).await?
        };

        // Only then is it certain that the log here continues the copy.
        let last = copy.state.applied().map_or(0, |id| id.index);
        let mut status = StatusWatch::new(self.raft.metrics());
        let passed = status.until(|status| status.applied.0 >= last);
        let passed = self.env.timeout(COMMIT_TIMEOUT, passed).await;
        passed.map_err(|_| "it waits for the entries of a leader")?;
        self.applier.replace(copy.state).await.map_err(text)
    }

    /// Returns whether a replica with this damage leaves all requests to the others.
    fn defers(&self, damage: &Damage) -> bool {
        !damage.is_last_resort && !self.others().is_empty()
    }

    fn is_outvoted(&self) -> bool {
        self.is_outvoted.load(Ordering::Relaxed)
    }

    async fn examine(&self, with_digests: bool) -> Vec<Peer> {
        examine(&self.links, &self.others(), with_digests).await
    }

    fn status(&self) -> GroupStatus {
        GroupStatus::of(&self.raft.metrics().borrow())
    }

    /// Returns the other voters.
    fn others(&self) -> BTreeMap<NodeId, Address> {
        let mut voters = self.status().voters;
        voters.remove(&self.node);
        voters
    }
}
