//! Decides the transactions that their clients have left, and forgets finished ones.
//!
//! ```text
//! an intent is too old, or inherited     ─► Inquire on its other shards ─► all yes: commit
//!                                                                          one no:  abort
//! the mark of a committed attempt ─► Undecided on its other shards ─► none has it: forget
//! ```
//! Any number of leaders may do this at once, also deposed ones. They only propose `Finish`, which
//! does nothing without an intent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;

use crate::env::{Instant, Task};
use crate::protocol::shard_calls::{self, ShardCall};
use crate::protocol::{FeedOrder, TransactionId, Votes};
use crate::raft::Group;
use crate::shard::{Shard, TransactionStep};
use crate::sharding::Placement;
use crate::sorted::{SortedMap, SortedSet};
use crate::transport::leader_caller::LeaderCaller;
use crate::types::{LogIndex, ShardId};
use crate::worker::Core;

use super::dead_claims::Searched;
use super::vote::step;

/// How often a leader looks at its intents.
const INTERVAL: Duration = Duration::from_millis(500);
/// The longest time for which it leaves an intent to its client.
const MAX_PATIENCE: Duration = Duration::from_secs(10);
/// An intent that it could not decide for this long is a problem for `status`.
const STUCK_AFTER: Duration = Duration::from_secs(5);
/// Marks are looked at after this many intervals.
const INTERVALS_BETWEEN_FORGETTING: u32 = 4;
/// How often a leader decides whether to search for dead claims.
pub(super) const SEARCH_INTERVAL: Duration = INTERVAL.saturating_mul(INTERVALS_BETWEEN_FORGETTING);
/// How long a request may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// What the leaders on a worker do by themselves for transactions.
pub(super) struct Recovery {
    pub(super) core: Arc<Core>,
    shards: LeaderCaller,
}

/// Works until the worker stops.
pub(in crate::worker) async fn run(core: Arc<Core>) {
    let shards = LeaderCaller::new(core.env.clone(), core.transport.clone());
    let recovery = Arc::new(Recovery { core: core.clone(), shards });
    let _stopped = core.stop.unless(recovery.watch()).await;
}

impl Recovery {
    async fn watch(self: Arc<Self>) {
        let env = &self.core.env;
        // For each intent of the shards that are led here: from when on the leader decides it.
        let mut due: SortedMap<ShardId, SortedMap<TransactionId, Instant>> = SortedMap::new();
        let mut deciding: SortedMap<(ShardId, TransactionId), Task<()>> = SortedMap::new();
        let mut forgetting: Option<Task<()>> = None;
        let mut removing: Option<Task<Searched>> = None;

        for round in (0..INTERVALS_BETWEEN_FORGETTING).cycle() {
            env.sleep(INTERVAL).await;
            let mut led = self.core.replicas.all();
            led.retain(|_, replica| replica.leads());
            due.retain(|shard, _| led.contains_key(shard));
            deciding.retain(|_, task| !task.is_finished());

            let (now, mut stuck) = (env.instant(), 0);
            for (shard, replica) in &led {
                let known = due.remove(shard);
                let times = due.entry(*shard).or_default();
                for record in replica.state().intents() {
                    let (id, patience) = (record.stored.id, record.stored.patience);
                    let first_seen = |known: &SortedMap<_, Instant>| {
                        known.get(&id).copied().unwrap_or(now + patience.min(MAX_PATIENCE))
                    };
                    let time = known.as_ref().map_or(now, first_seen);
                    times.insert(id, time);
                    stuck += u64::from(now >= time + STUCK_AFTER);
                    if now >= time {
                        let others = record.stored.others.clone();
                        let decide = || {
                            env.spawn(self.clone().decide((*shard, replica.clone()), id, others))
                        };
                        deciding.entry((*shard, id)).or_insert_with(decide);
                    }
                }
            }
            self.core.writes.transactions.stuck.store(stuck, Ordering::Relaxed);

            let led = || led.values().cloned().collect();
            if round == 0 && forgetting.as_ref().is_none_or(Task::is_finished) {
                forgetting = Some(env.spawn(self.clone().forget(led())));
            }
            if round == 0 && removing.as_ref().is_none_or(Task::is_finished) {
                let searched = match removing.take() {
                    Some(done) => done.await.unwrap_or_default(),
                    None => Searched::new(),
                };
                removing = Some(env.spawn(self.clone().remove_dead_claims(led(), searched)));
            }
        }
    }

    async fn decide(
        self: Arc<Self>,
        (shard, replica): (ShardId, Group<Shard>),
        id: TransactionId,
        others: Vec<(ShardId, LogIndex)>,
    ) {
        let inquire = |(shard, since)| self.ask(shard, shard_calls::Inquire { id, since });
        let votes = join_all(others.iter().copied().map(inquire)).await.into_iter();
        let mut joined = FeedOrder::default();
        joined.join(shard, &replica.look(|state| state.order_of(id)).1);
        let mut entries = Votes::default();
        let votes = votes.zip(others).map(|(vote, (voter, _))| {
            let (is_yes, order, index) = vote?;
            entries.add(voter, index);
            joined.join(voter, &order);
            Some(is_yes)
        });
        let votes: Vec<Option<bool>> = votes.collect();
        let commits = !votes.contains(&Some(false));
        if commits && votes.contains(&None) {
            return;
        }
        if self
            .core
            .writes
            .transactions
            .finish(&replica, id, (commits, joined, entries), TIMEOUT)
            .await
            .is_ok()
        {
            self.core.writes.transactions.recovered.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn forget(self: Arc<Self>, replicas: Vec<Group<Shard>>) {
        // The marks come first. All their shards had voted by then, so an attempt that one of them
        // does not list afterwards is finished there.
        let marks = |replica: &Group<Shard>| replica.look(Shard::committed_transactions).1;
        let marks: Vec<_> = replicas.iter().map(marks).collect();
        let others = marks.iter().flatten().flat_map(|(_, others)| others.iter().copied());
        let others: SortedSet<ShardId> = others.collect();

        let ask = |shard: &ShardId| self.ask(*shard, shard_calls::Undecided {});
        let (mut undecided, mut silent) = (BTreeSet::new(), SortedSet::new());
        for (shard, answer) in others.iter().zip(join_all(others.iter().map(ask)).await) {
            match answer {
                Some(ids) => undecided.extend(ids),
                None => drop(silent.insert(*shard)),
            }
        }

        for (replica, mut marks) in replicas.iter().zip(marks) {
            marks.retain(|(id, others)| {
                !undecided.contains(id) && !others.iter().any(|shard| silent.contains(shard))
            });
            if !marks.is_empty() {
                let ids = marks.into_iter().map(|(id, _)| id).collect();
                let _next_time =
                    replica.propose(None, &step(TransactionStep::Forget(ids)), TIMEOUT).await;
            }
        }
    }

    /// Asks the leader of a shard; `None` if it does not answer.
    pub(super) async fn ask<C: ShardCall>(&self, shard: ShardId, call: C) -> Option<C::Response> {
        let replicas = self.core.replicas.map().shards.get(&shard).map(Placement::addresses)?;
        self.shards.ask_shard(shard, &replicas, call, TIMEOUT).await.ok()
    }
}
