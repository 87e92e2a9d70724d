//! The replicas on a worker: starts them, creates their groups, finds them and removes them.
//!
//! The worker compares its log with the shard map of the masters:
//!
//! ```text
//! the log has a replica             start it, from its log and its page file
//! the map has one, the log does not create it and start it; a founder also creates the group
//! the map has one with another id   remove the old replica, then create the new one
//! the map has none                  the group works without it: remove it
//! ```
//! Replicas in the log are started only after the masters have accepted this start of the worker: a
//! directory that was restored from an old copy must not vote, because it lacks its later votes.
//!
//! The map also has the present address of each worker. The replicas use it, so they find each
//! other when workers have started at other addresses than their logs have.
//!
//! If a replica cannot be started, the worker runs the others. After an error of the operating
//! system, each heartbeat tries the start again, from the same log. After damage in its page file
//! or its log, it first gets a copy from another replica (`raft::repair`).
//!
//! One founder of each group is preferred, so that leaders are spread evenly. The others create the
//! group only if that one does not. All create it with the same members, so it does not matter
//! which founder is first.
//!
//! The worker of an embedded database creates a replica only when its shard gets a request. Until
//! then the shard is *unused*: it has no file, no log and no task.
//!
//! Invariants:
//! 1. There is one replica for each shard, and its engine is started once.
//! 2. A replica is removed only if the map shows that its group already works without it.
//! 3. Only the log ([`LogHome`]) decides whether there is a replica of a shard, never the list of
//!    running ones.
//! 4. One task at a time starts and removes replicas, and none does after the worker began to shut
//!    down.
//!
//! **See also:** `master::placement` decides which worker holds which replica.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::sync::{Mutex, watch};

use super::fence::Fence;
use crate::env::lock::{RwLock, rank};
use crate::env::{Env, Instant, Task};
use crate::protocol::{Finding, ReplicaCheck, Symptom};
use crate::raft::{Group, GroupOptions, LogHome, RaftConfig, Repairs, Replacement, check_storage};
use crate::shard::Shard;
use crate::sharding::ShardMap;
use crate::sorted::{SortedMap, SortedSet};
use crate::storage::Directory;
use crate::transport::Transport;
use crate::types::{Address, Epoch, Error, GroupId, NodeId, Result, ShardId};

/// How many log segments may exist before the groups that need the old ones take a snapshot.
const SEGMENTS_KEPT: usize = 4;
/// How long the other founders wait for the preferred one to create a group.
const FOUNDING_DELAY: Duration = Duration::from_secs(2);
/// How long a shutdown waits for all replicas together. A replica that takes longer replays its log
/// at the next start.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

pub(in crate::worker) struct Replicas {
    env: Env,
    directory: Directory,
    node: NodeId,
    config: RaftConfig,
    home: LogHome,
    transport: Arc<dyn Transport>,
    running: RwLock<SortedMap<ShardId, Running>, rank::WorkerReplicas>,
    /// The replicas that could not be started, with the reasons.
    unusable: RwLock<BTreeMap<ShardId, Error>, rank::UnusableReplicas>,
    /// The shards whose replicas are created at their first request.
    unused: RwLock<SortedSet<ShardId>, rank::UnusedShards>,
    /// Locked while replicas are started or removed.
    changes: Mutex<Fetches>,
    /// Set when the worker shuts down. From then on no replica is started or removed.
    is_closed: AtomicBool,
    map: RwLock<Arc<ShardMap>, rank::ObeyedMap>,
    fence: Fence,
    /// When the first map arrived.
    placed_at: RwLock<Option<Instant>, rank::PlacedAt>,
    failure: Failure,
}

/// The error of the first replica that has failed.
pub(in crate::worker) type Failure = Arc<watch::Sender<Option<Error>>>;

/// The tasks that fetch page files for replicas that cannot start.
type Fetches = SortedMap<ShardId, Task<Option<Replacement>>>;

/// A replica, and the task that waits for its failure.
struct Running {
    group: Group<Shard>,
    _watch: Task<()>,
}

impl Replicas {
    pub(in crate::worker) fn new(
        env: Env,
        directory: Directory,
        (node, config): (NodeId, RaftConfig),
        home: LogHome,
        transport: Arc<dyn Transport>,
        failure: Failure,
    ) -> Replicas {
        Replicas {
            env,
            directory,
            node,
            config,
            home,
            transport,
            running: RwLock::default(),
            unusable: RwLock::default(),
            unused: RwLock::default(),
            changes: Mutex::default(),
            is_closed: AtomicBool::new(false),
            map: RwLock::default(),
            fence: Fence::default(),
            placed_at: RwLock::default(),
            failure,
        }
    }

    pub(in crate::worker) fn home(&self) -> &LogHome {
        &self.home
    }

    pub(in crate::worker) fn get(&self, shard: ShardId) -> Option<Group<Shard>> {
        self.running.read().get(&shard).map(|running| running.group.clone())
    }

    pub(in crate::worker) fn all(&self) -> SortedMap<ShardId, Group<Shard>> {
        let running = self.running.read();
        running.iter().map(|(shard, running)| (*shard, running.group.clone())).collect()
    }

    /// The Raft ids of the replicas in the log, whether they run or not.
    pub(in crate::worker) fn ids_in_log(&self) -> BTreeMap<ShardId, NodeId> {
        let known = self.home.known_groups().into_iter();
        known.filter_map(|(group, id)| Some((group.shard()?, id.unwrap_or(self.node)))).collect()
    }

    /// The replicas that could not be started, with the reasons.
    pub(in crate::worker) fn unusable(&self) -> BTreeMap<ShardId, Error> {
        self.unusable.read().clone()
    }

    /// The shards that have no replica yet because they have had no request.
    pub(in crate::worker) fn unused(&self) -> SortedSet<ShardId> {
        self.unused.read().clone()
    }

    /// Lets those of the first `shards` shards stay unused of which there is nothing on the disk.
    /// This worker must be the only one that they are placed on.
    pub(in crate::worker) async fn create_on_demand(&self, shards: u32) -> Result<()> {
        let with_files = self.home.groups_with_files().await?;
        let known = self.home.known_groups();
        let is_new = |group| !known.contains_key(&group) && !with_files.contains(&group);
        let unused = (0..shards).map(ShardId).filter(|shard| is_new(GroupId::of_shard(*shard)));
        *self.unused.write() = unused.collect();
        Ok(())
    }

    /// Creates the replica and the group of an unused shard, if the map has that shard. Do not
    /// interrupt this: a replica that is only half started could not be shut down.
    pub(in crate::worker) async fn begin_use(&self, shard: ShardId) {
        let _changes = self.changes.lock().await;
        let map = self.map.read().clone();
        let is_unused = self.unused.read().contains(&shard);
        let Some(placement) = map.shards.get(&shard).filter(|_| is_unused) else { return };
        self.apply_placement(shard, None, placement.replica_of(self.node)).await;
        self.found_groups().await;
        self.unused.write().remove(&shard);
    }

    /// Checks the disk and all replicas that run, within `time`.
    pub(in crate::worker) async fn check(
        &self,
        time: Duration,
    ) -> (Option<Finding>, Vec<ReplicaCheck>) {
        let running = self.all();
        let replicas = join_all(running.values().map(|replica| replica.check(time)));
        join(check_storage(&self.home, time), replicas).await
    }

    /// Problems of this worker that no other node can detect, each in one sentence.
    pub(in crate::worker) fn problems(&self) -> Vec<Finding> {
        let full = Symptom::DiskFull.finding("and takes no new documents");
        let full = self.home.is_disk_full().then_some(full);
        let builds = |group: &Group<Shard>| group.look(|shard| shard.next_build(1).is_some()).1;
        full.into_iter()
            .chain(self.repairs().findings())
            .chain(self.beyond_repair())
            .chain(self.without_room(Symptom::WritesRefused, |group| !group.is_only_member()))
            .chain(self.without_room(Symptom::IndexWaits, builds))
            .chain(self.left_behind())
            .chain(self.lagging())
            .collect()
    }

    /// The damaged replicas that cannot start, and have no peer to copy from.
    fn beyond_repair(&self) -> Vec<Finding> {
        let damaged = self.unusable().into_keys().filter(|shard| self.is_damaged(*shard));
        let finding = |shard| {
            let error = self.only_replica_error(shard)?;
            let rest = format!("(shard {shard}): {error}; not rebuilt: it is the only replica");
            Some(Symptom::Damaged.finding(rest))
        };
        damaged.filter_map(finding).collect()
    }

    /// The shards that lead here, refuse to grow, and meet a condition.
    fn without_room(
        &self,
        symptom: Symptom,
        condition: fn(&Group<Shard>) -> bool,
    ) -> Option<Finding> {
        let waits = |group: &Group<Shard>| {
            group.leads()
                && matches!(group.check_room(), Err(Error::DiskFull { .. }))
                && condition(group)
        };
        let waiting = self.all().into_iter().filter(|(_, group)| waits(group));
        let shards: Vec<String> = waiting.map(|(shard, _)| shard.to_string()).collect();
        (!shards.is_empty()).then(|| symptom.finding(format!("(shards {})", shards.join(", "))))
    }

    /// The replicas of other workers that refuse a snapshot although their disk is not nearly full.
    fn left_behind(&self) -> Option<Finding> {
        let mut found = Vec::new();
        for (shard, group) in self.all() {
            for (node, said) in group.peer_statuses() {
                if !said.peer_status.is_full && group.lacks_room(node) {
                    let address = group.status().voters.get(&node).map(ToString::to_string);
                    found.push(format!(
                        "shard {shard} at {}",
                        address.as_deref().unwrap_or("its new worker")
                    ));
                }
            }
        }
        (!found.is_empty())
            .then(|| Symptom::SnapshotWaits.finding(format!("({})", found.join(", "))))
    }

    pub(in crate::worker) fn repairs(&self) -> &Repairs {
        self.home.repairs()
    }

    /// The replicas of other workers that lack much of the groups that lead here.
    fn lagging(&self) -> Vec<Finding> {
        let mut behind: SortedMap<Address, Vec<String>> = SortedMap::new();
        for (shard, group) in self.all() {
            for address in group.far_behind() {
                behind.entry(address).or_default().push(shard.to_string());
            }
        }
        let describe = |(address, shards): (Address, Vec<String>)| {
            Symptom::Lagging.finding(format!(
                "{address} are far behind (shards {}): its disk or network is slow, or it was down \
                 for long",
                shards.join(", ")
            ))
        };
        behind.into_iter().map(describe).collect()
    }

    /// The reason why `shard` is not available, if its only replica is here and cannot be started.
    pub(in crate::worker) fn only_replica_error(&self, shard: ShardId) -> Option<Error> {
        let error = self.unusable.read().get(&shard).cloned()?;
        let map = self.map.read().clone();
        let placement = map.shards.get(&shard)?;
        (placement.members().len() == 1).then_some(error)
    }

    /// The shard map that this worker follows.
    pub(in crate::worker) fn map(&self) -> Arc<ShardMap> {
        self.map.read().clone()
    }

    pub(in crate::worker) fn epoch(&self) -> Epoch {
        self.map.read().epoch
    }

    /// Allows an order to change a shard's members, if it comes from a map that is new enough.
    ///
    /// # Errors
    ///
    /// As for [`Fence::admit`].
    pub(in crate::worker) fn admit(
        &self,
        shard: ShardId,
        epoch: Epoch,
        members: &BTreeMap<NodeId, Address>,
    ) -> Result<()> {
        let map = self.map.read().clone();
        self.fence.admit(shard, epoch, members, &map)
    }

    /// Refuses all orders to change a shard's members that come from maps before `epoch`.
    pub(in crate::worker) fn refuse_orders_before(&self, shard: ShardId, epoch: Epoch) {
        self.fence.raise(shard, epoch);
    }

    /// Follows a heartbeat's answer: starts the replicas of the log that do not run yet, applies
    /// `map` if it is new, and creates groups.
    pub(in crate::worker) async fn follow(&self, map: Option<ShardMap>) {
        let mut fetches = self.changes.lock().await;
        let map = map.filter(|map| map.epoch >= self.epoch());
        // A replica asks the other members as soon as it starts.
        if let Some(newer) = &map {
            self.home.addresses().set(member_addresses(newer));
        }

        self.restart_known().await;
        match map {
            Some(newer) => self.apply_map(Arc::new(newer)).await,
            // Apply the known map again, for replicas that could not be created.
            None if !self.unusable.read().is_empty() => {
                let map = self.map.read().clone();
                self.apply_map(map).await;
            }
            None => {}
        }
        self.replace_damaged(&mut fetches).await;
        self.found_groups().await;
    }

    /// Takes the next step for each replica that cannot start from its page file or its log.
    async fn replace_damaged(&self, fetches: &mut Fetches) {
        let unusable = self.unusable();
        fetches.retain(|shard, _| unusable.contains_key(shard));
        let map = self.map();
        for (shard, error) in unusable.into_iter().filter(|_| !self.is_closed()) {
            let Some(placement) = map.shards.get(&shard) else { continue };
            let Some(number) = placement.replica_of(self.node) else { continue };
            if fetches.get(&shard).is_some_and(|fetch| !fetch.is_finished()) {
                continue;
            }

            if let Some(fetch) = fetches.remove(&shard)
                && let Ok(Some(replacement)) = fetch.await
            {
                match replacement.put_in_place(&self.home).await {
                    Ok(()) => self.open(shard, number).await,
                    Err(error) => report_failure(&self.failure, error),
                }
                continue;
            }
            let (options, node) =
                (self.options(shard, number), (&self.home, self.transport.clone()));
            let mut members = placement.members();
            members.extend(placement.moved().members());
            if let Some(fetch) = Replacement::fetch::<Shard>(&options, node, members, &error) {
                fetches.insert(shard, self.env.spawn(fetch));
            }
        }
    }

    async fn restart_known(&self) {
        for (group, number) in self.home.known_groups() {
            let Some(shard) = group.shard() else { continue };
            if self.get(shard).is_none() {
                self.start(shard, number.unwrap_or(self.node)).await;
            }
        }
    }

    async fn apply_map(&self, map: Arc<ShardMap>) {
        let known = self.home.known_groups();
        let unused = self.unused();
        for (shard, placement) in map.shards.iter().filter(|(shard, _)| !unused.contains(shard)) {
            let number = known.get(&GroupId::of_shard(*shard)).copied();
            let existing = number.map(|number| number.unwrap_or(self.node));
            self.apply_placement(*shard, existing, placement.replica_of(self.node)).await;
        }
        if self.is_closed() {
            return;
        }
        if !map.shards.is_empty()
            && let Err(error) = self.home.claims_are_complete().await
        {
            report_failure(&self.failure, error);
        }
        self.placed_at.write().get_or_insert_with(|| self.env.instant());
        *self.map.write() = map;
    }

    /// Makes the replica of `shard` on this worker match the map: `existing` is the node id of the
    /// replica that exists, `wanted` that of the replica in the map.
    async fn apply_placement(
        &self,
        shard: ShardId,
        existing: Option<NodeId>,
        wanted: Option<NodeId>,
    ) {
        if existing == wanted || self.is_closed() {
            return;
        }
        if existing.is_some() {
            self.remove_replica(shard).await;
        }
        if existing.is_some() || wanted.is_none() {
            self.unusable.write().remove(&shard);
        }
        if let Some(number) = wanted.filter(|_| !self.is_damaged(shard)) {
            self.create(shard, number).await;
        }
    }

    /// Creates the groups that this worker is a founder of and that do not exist yet.
    async fn found_groups(&self) {
        let map = self.map.read().clone();
        let waited = self.placed_at.read().map(|at| self.env.instant().elapsed_since(at));
        let must_wait = waited.is_none_or(|waited| waited < FOUNDING_DELAY);
        for (shard, preferred) in map.preferred_founders() {
            let Some(replica) = self.get(shard) else { continue };
            let founders = &map.shards[&shard].founders;
            let founding = founders.contains_key(&replica.node()) && !replica.is_initialized();
            if !founding || (preferred != self.node && must_wait) {
                continue;
            }
            if let Err(error) = replica.initialize(founders).await {
                tracing::warn!(%shard, %error, "could not found the group of a shard");
            }
        }
    }

    /// Creates a new replica and starts it.
    async fn create(&self, shard: ShardId, number: NodeId) {
        let noted = (number != self.node).then_some(number);
        match self.home.claim(GroupId::of_shard(shard), noted).await {
            Ok(()) => self.start(shard, number).await,
            Err(error) => self.record_unusable(shard, error),
        }
        self.directory.grow_reserve_now(self.logged_bytes()).await;
    }

    /// Starts a replica that is in the log, or records why that is not possible.
    async fn start(&self, shard: ShardId, number: NodeId) {
        if !self.is_damaged(shard) && !self.is_closed() {
            self.open(shard, number).await;
        }
    }

    fn options(&self, shard: ShardId, number: NodeId) -> GroupOptions {
        GroupOptions {
            env: self.env.clone(),
            group: GroupId::of_shard(shard),
            node: number,
            config: self.config.clone(),
        }
    }

    async fn open(&self, shard: ShardId, number: NodeId) {
        match Group::start(self.options(shard, number), &self.home, self.transport.clone()).await {
            Ok(group) => {
                let watched =
                    wait_for_failure(group.clone(), self.directory.clone(), self.failure.clone());
                let watch = self.env.spawn(watched);
                self.running.write().insert(shard, Running { group, _watch: watch });
                if self.unusable.write().remove(&shard).is_some() {
                    tracing::info!(%shard, "the replica could be started after all");
                }
            }
            Err(error) => self.record_unusable(shard, error),
        }
    }

    /// Records that a replica could not be started. The worker runs the others, if that is safe.
    fn record_unusable(&self, shard: ShardId, error: Error) {
        // It is not safe if the engine may have written to the log: then this process's copy of the
        // log is outdated. And this build must not use a directory of a newer build.
        let is_newer = matches!(error, Error::NewerFormat { .. });
        if is_newer || !self.home.can_start(GroupId::of_shard(shard)) {
            return report_failure(&self.failure, error);
        }

        // Log each reason once.
        let before = self.unusable.write().insert(shard, error.clone());
        if before.as_ref() != Some(&error) {
            tracing::error!(%shard, %error, "a replica cannot be started; the others go on");
        }
    }

    async fn remove_replica(&self, shard: ShardId) {
        let running = self.running.write().remove(&shard);
        if let Some(running) = running {
            running.group.abandon().await;
        }
        if let Err(error) = self.home.forget(GroupId::of_shard(shard)).await {
            report_failure(&self.failure, error);
        }
    }

    /// How many bytes the log has written since it was opened.
    pub(in crate::worker) fn logged_bytes(&self) -> u64 {
        self.home.wal().stats().bytes
    }

    /// Takes snapshots of groups whose old entries keep many log segments from being deleted. On a
    /// nearly full disk all groups return what they can.
    pub(in crate::worker) async fn free_log(&self) {
        if self.home.is_disk_full() {
            for (shard, replica) in self.all() {
                if let Err(error) = replica.free_room().await {
                    tracing::warn!(%shard, %error, "could not take a snapshot to free the log");
                }
            }
            // This writes the purges, which would wait for the next entry.
            self.home.wal().submit(Vec::new(), drop);
        }
        for (stream, last) in self.home.wal().old_entries(SEGMENTS_KEPT) {
            let group = GroupId(stream);
            let Some(replica) = group.shard().and_then(|shard| self.get(shard)) else { continue };
            if let Err(error) = replica.snapshot_to_purge(last).await {
                tracing::warn!(%group, %error, "could not take a snapshot to free the log");
            }
        }
    }

    /// Whether a file of the replica is damaged, so that another start would fail, too.
    fn is_damaged(&self, shard: ShardId) -> bool {
        matches!(self.unusable.read().get(&shard), Some(Error::Corrupt { .. }))
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Stops all replicas, each after its last checkpoint.
    pub(in crate::worker) async fn shutdown(&self) {
        self.is_closed.store(true, Ordering::Release);
        let mut fetches = self.changes.lock().await;
        fetches.clear();
        let running = std::mem::take(&mut *self.running.write());
        let stopping: Vec<Task<()>> = running
            .into_values()
            .map(|replica| self.env.spawn(async move { replica.group.shutdown().await }))
            .collect();

        let stopped = async {
            for replica in stopping {
                // A replica that panicked has stopped, too.
                let _ended = replica.await;
            }
        };
        if self.env.timeout(SHUTDOWN_TIMEOUT, stopped).await.is_err() {
            tracing::warn!("replicas did not stop in time; the next start replays their log");
        }
    }
}

/// The address of every replica in a map, also of those that a move brings to a worker.
fn member_addresses(map: &ShardMap) -> SortedMap<(GroupId, NodeId), Address> {
    let mut addresses = SortedMap::new();
    for (shard, placement) in &map.shards {
        let group = GroupId::of_shard(*shard);
        let members = placement.members().into_iter().chain(placement.moved().members());
        addresses.extend(members.map(|(node, address)| ((group, node), address)));
    }
    addresses
}

/// Waits until a replica has failed, and records the failure. This cannot use the replica's status:
/// after a panic of the engine the status looks as if the replica had moved away.
async fn wait_for_failure(group: Group<Shard>, directory: Directory, failure: Failure) {
    let error = group.failed().await;
    tracing::error!(group = %group.id(), %error, "a replica has failed; this worker has to end");
    if let Err(error) = directory.discard(&error).await {
        tracing::error!(%error, "the directory could not be marked as an older copy");
    }
    report_failure(&failure, error);
}

/// Records why the worker must stop. Only the first reason counts.
pub(in crate::worker) fn report_failure(failure: &Failure, error: Error) {
    failure.send_if_modified(|first| {
        let is_first = first.is_none();
        if is_first {
            *first = Some(error);
        }
        is_first
    });
}
