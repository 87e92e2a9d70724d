//! Answers short reads on all shards of this worker, without a message to another node.
//!
//! ```text
//! each requested replica ─► its term ─► a leader adds its voters, and takes a snapshot
//!                    or  ─► the end of its log ─► one that has applied it does the same
//! each lookup, each shard ─► a read by id, or the fast path of a query
//! ```
//! Whatever does not end at once gets no answer: a long query, an error, a locked document, a shard
//! without a snapshot. The client sends that part again by itself. So no lookup waits long for
//! another one, and nothing remains on the worker after the answer.
//!
//! Invariants:
//! 1. Only the database of the request is read, because permissions are checked for that one.
//! 2. The answer ends after the part with which it reaches [`MAX_BYTES`], or after [`MAX_PARTS`].
//!
//! **See also:** `client::route::lookup_round` checks that the snapshots were not old.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::cursors::Running;
use super::fast_path::answer_fast;
use crate::protocol::{
    Framed as _, LogReport, LookedUp, Lookup, Lookups, ReplicaLookedUp, Row, ShardEnvelope,
    ShardRequest, ShardResponse, TermReport,
};
use crate::query::{BoundPrograms, value_size};
use crate::raft::Group;
use crate::shard::{ReadSet, Shard};
use crate::sorted::{SortedMap, SortedSet};
use crate::storage::without_waiting;
use crate::types::{DatabaseId, PlantedBug, ShardId, Timestamp, Value, is_planted};
use crate::worker::Core;
use crate::worker::service::Answer;
use crate::worker::upkeep::expiry::get_unless_due;
use crate::worker::write::intent_wait::{IndexedView, reads_of, writer_of};

/// After how many bytes the answer ends.
const MAX_BYTES: usize = 1 << 20;
/// The most parts that are answered. A part is one lookup on one shard.
const MAX_PARTS: usize = 4_096;
/// More parts than these run on a blocking thread, because they would delay other tasks.
const MAX_INLINE_PARTS: usize = 256;

/// The state of one database on the shards that answer here.
struct Snapshots {
    database: DatabaseId,
    views: SortedMap<ShardId, IndexedView>,
    /// Whether a read may have to wait for the disk.
    may_wait: bool,
    /// The time, if any of these shards has expiry.
    now: Option<Timestamp>,
}

impl Snapshots {
    fn new(database: DatabaseId) -> Snapshots {
        Snapshots { database, views: SortedMap::new(), may_wait: false, now: None }
    }
}

impl Core {
    /// Answers lookups on the shards that are led here. Together they count as one running query of
    /// `shard`.
    pub(in crate::worker) async fn look_up(
        self: &Arc<Self>,
        shard: ShardId,
        Lookups { database, shards, lookups, .. }: Lookups,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        let running = self.cursors.begin(self.env.random_u64(), shard)?;
        // A replica that applies a long entry must not keep the others waiting.
        let deadline = self.env.instant() + self.options.raft.heartbeat.min(timeout / 2);
        let (mut terms, mut snapshots) = (Vec::new(), Snapshots::new(database));

        for (shard, replica) in self.replicas_of(shards) {
            let Some(term) = replica.voted_term() else { continue };
            let left = deadline.elapsed_since(self.env.instant());
            let voters = replica.voters_to_confirm(term, left).await;
            if voters.is_some()
                && let Ok(view) = replica.whole_state_at()
            {
                self.add_snapshot(&mut snapshots, (shard, &replica), view);
            }
            terms.push(TermReport { shard, replica: replica.node(), term, voters });
        }
        let answers = self.run_lookups(running, snapshots, lookups).await;
        Ok(ShardResponse::LookedUp(LookedUp { terms, answers }))
    }

    /// As [`Core::look_up`], on the replicas that have applied their whole log.
    pub(in crate::worker) async fn look_up_in_replicas(
        self: &Arc<Self>,
        shard: ShardId,
        Lookups { database, shards, lookups, .. }: Lookups,
    ) -> Answer<ShardResponse> {
        let running = self.cursors.begin(self.env.random_u64(), shard)?;
        let (mut logs, mut snapshots) = (Vec::new(), Snapshots::new(database));

        for (shard, replica) in self.replicas_of(shards) {
            let Some(end) = replica.log_end() else { continue };
            let mut voters = None;
            // A full cache is kept for the shards that are led here.
            if !lookups.is_empty()
                && replica.applied() == end
                && !replica.reads_may_wait()
                && let Ok((applied, view)) = replica.whole_state_at()
                && applied == end
            {
                voters = replica.voters_after(applied);
                self.add_snapshot(&mut snapshots, (shard, &replica), (applied, view));
            }
            logs.push(LogReport { shard, replica: replica.node(), end, voters });
        }
        let answers = self.run_lookups(running, snapshots, lookups).await;
        Ok(ShardResponse::ReplicaLookedUp(ReplicaLookedUp { logs, answers }))
    }

    /// Returns the replicas that this worker has of `shards`, each once.
    fn replicas_of(&self, shards: Vec<ShardId>) -> impl Iterator<Item = (ShardId, Group<Shard>)> {
        let shards: SortedSet<ShardId> = shards.into_iter().take(MAX_PARTS).collect();
        shards.into_iter().filter_map(|shard| Some((shard, self.replicas.get(shard)?)))
    }

    fn add_snapshot(
        &self,
        snapshots: &mut Snapshots,
        (shard, replica): (ShardId, &Group<Shard>),
        view: IndexedView,
    ) {
        snapshots.views.insert(shard, view);
        snapshots.may_wait |= replica.reads_may_wait();
        snapshots.now = self.expiry.now_for(replica).or(snapshots.now);
    }

    /// Runs the lookups: on this thread, unless they are many or wait for the disk.
    async fn run_lookups(
        self: &Arc<Self>,
        running: Running,
        snapshots: Snapshots,
        lookups: Vec<Lookup>,
    ) -> Vec<Option<ShardResponse>> {
        let parts: usize = lookups.iter().map(|lookup| lookup.shards.len()).sum();
        let answer = || self.answer_all(&snapshots, &lookups);
        let inline = match (parts <= MAX_INLINE_PARTS, snapshots.may_wait) {
            (true, false) => Some(answer()),
            (true, true) => without_waiting(answer),
            (false, _) => None,
        };
        if let Some(answers) = inline {
            return answers;
        }
        let core = self.clone();
        let work = move || {
            let _running = running;
            core.answer_all(&snapshots, &lookups)
        };
        self.env.blocking(work).await
    }

    fn answer_all(&self, snapshots: &Snapshots, lookups: &[Lookup]) -> Vec<Option<ShardResponse>> {
        let are_held_up = self.cursors.are_held_up();
        let is_wanted = |envelope: &ShardEnvelope| match &envelope.request {
            ShardRequest::Get { database, .. } => *database == snapshots.database,
            request => {
                !are_held_up && request.query().is_some_and(|(id, _)| id == snapshots.database)
            }
        };

        let has_intents = snapshots.views.values().any(|(_, state)| !state.intents().is_empty())
            && !is_planted(PlantedBug::LookupsDoNotWait);

        let mut answers = Vec::new();
        let mut bytes = 0;
        for lookup in lookups {
            let envelope = ShardEnvelope::from_frame(&lookup.request).ok().filter(is_wanted);
            let request = envelope.map(|envelope| {
                let reads = has_intents.then(|| ReadSet::new(reads_of(&envelope)));
                let programs = BoundPrograms::new(&self.programs, envelope.options.bindings);
                (envelope.request, programs, reads)
            });
            for shard in &lookup.shards {
                if bytes >= MAX_BYTES || answers.len() >= MAX_PARTS {
                    return answers;
                }
                let part = request.as_ref().zip(snapshots.views.get(shard));
                let answer =
                    part.and_then(|(request, state)| answer_part(state, snapshots, request));
                bytes += answer.as_ref().map_or(0, size_bytes);
                answers.push(answer);
            }
        }
        answers
    }
}

fn answer_part(
    (applied, state): &IndexedView,
    &Snapshots { database, now, .. }: &Snapshots,
    (request, programs, reads): &(ShardRequest, BoundPrograms, Option<ReadSet>),
) -> Option<ShardResponse> {
    if reads.as_ref().is_some_and(|reads| writer_of(state, reads).is_some()) {
        return None;
    }
    let view = state.readable(database).ok()?;
    let ShardRequest::Get { ids, .. } = request else {
        if now.is_some_and(|now| view.has_due(now) != Ok(false)) {
            return None;
        }
        // A query that skips errors gets no answer here if it has any.
        let answer = answer_fast(request, (programs, false), &|query| query.run(view.clone()))?;
        return Some(answer.ok()?.within(state.horizon(*applied)));
    };
    let [id] = &ids[..] else { return None };
    Some(ShardResponse::Documents(vec![get_unless_due(&view, id, now)?]))
}

/// About how many bytes the results in an answer take.
fn size_bytes(answer: &ShardResponse) -> usize {
    let of_value = |value: &Value| value_size(value) as usize;
    let of_row = |(key, row): &(Option<Value>, Row)| {
        let key = key.as_ref().map_or(0, of_value);
        match row {
            Row::Document(document) => key + document.len(),
            Row::Selected(id, value) => key + id.as_str().len() + of_value(value),
        }
    };
    match answer {
        ShardResponse::Documents(found) => found.iter().flatten().map(Bytes::len).sum(),
        ShardResponse::Page(page) => page.rows.iter().map(of_row).sum(),
        _ => 0,
    }
}
