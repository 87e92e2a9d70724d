//! One round of lookups: a request to each worker, whose answers confirm each other.
//!
//! ```text
//! worker a   leads shard 1 in term 7: results      follows shard 2 in term 4
//! worker b   follows shard 1 in term 7             leads shard 2 in term 4: results
//! ```
//! The results of a leader count when a majority of its voters has reported its term. The leaders
//! of the other shards are usually enough for that. If they are not, all replicas of the shard are
//! asked, so that the round does not depend on a particular one.
//!
//! A round can also ask only a `majority`. One worker then answers in the place of all leaders, and
//! the reports have the ends of the logs in the place of the terms.
//!
//! Invariants:
//! 1. Only reports from the same round confirm an answer. All its requests are sent after each of
//!    its lookups began.
//! 2. The replica that answers says who the voters are. The client's map only says whom to ask.
//! 3. A lookup ends as soon as its own shards are decided.
//!
//! **See also:** `raft::group::reads::report` for why this is linearizable.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::oneshot;

use super::long_poll::ReplicaAnswer;
use super::router::RouterCore;
use crate::env::{Instant, task};
use crate::protocol::{
    Framed as _, LogReport, Lookup, Lookups, Reply, ShardRequest, ShardResponse, TermReport,
};
use crate::sorted::SortedMap;
use crate::transport::Service;
use crate::types::{Address, DatabaseId, GroupId, NodeId, PlantedBug, ShardId, is_planted};

/// The answers to a lookup, in the order of its shards; `None` for a shard that has to be asked
/// again.
pub(super) type Answers = Vec<Option<ReplicaAnswer>>;

/// A lookup, and its caller.
pub(super) struct WaitingLookup {
    request: Bytes,
    parts: Vec<Part>,
    answered: oneshot::Sender<Answers>,
}

/// One shard of a lookup.
struct Part {
    shard: ShardId,
    /// The number of its worker, and of its answer there; `None` if its leader is not known.
    place: Option<(usize, usize)>,
}

#[derive(Default)]
struct Round {
    /// Whether the first worker answers for all shards.
    asks_majority: bool,
    workers: Vec<AskedWorker>,
    shards: SortedMap<ShardId, AskedShard>,
}

struct AskedWorker {
    address: Address,
    /// A shard that has a replica there.
    shard: ShardId,
    lookups: Vec<Lookup>,
    parts: usize,
    /// `None` until it has answered or failed.
    answers: Option<Vec<Option<ShardResponse>>>,
}

struct AskedShard {
    /// The number of the worker that is to answer.
    reader: usize,
    /// The report of that worker.
    claim: Option<Report>,
    /// The reports of all workers.
    reports: Vec<Report>,
    /// Whether the answer is confirmed; `None` while further reports may decide that.
    is_confirmed: Option<bool>,
}

/// What one replica has said.
struct Report {
    shard: ShardId,
    replica: NodeId,
    /// What the voters have to agree on: a term, or the end of the log.
    mark: u64,
    voters: Option<Vec<NodeId>>,
}

/// The reports and the answers of a worker. Both are empty after a failed request.
type WorkerReply = (Vec<Report>, Vec<Option<ShardResponse>>);

impl WaitingLookup {
    pub(super) fn new(
        request: Bytes,
        shards: &[ShardId],
        answered: oneshot::Sender<Answers>,
    ) -> WaitingLookup {
        let parts = shards.iter().map(|shard| Part { shard: *shard, place: None }).collect();
        WaitingLookup { request, parts, answered }
    }
}

/// Sends the lookups of one database to the leaders or to a majority, and answers each of them.
pub(super) async fn run(
    router: &Arc<RouterCore>,
    database: DatabaseId,
    (mut lookups, majority): (Vec<WaitingLookup>, Option<Vec<Address>>),
    deadline: Instant,
) {
    let mut round = Round { asks_majority: majority.is_some(), ..Round::default() };
    if let Some(part) = lookups.first().and_then(|lookup| lookup.parts.first()) {
        for address in majority.into_iter().flatten() {
            round.worker(address, part.shard);
        }
    }
    for lookup in &mut lookups {
        round.add(router, lookup);
    }
    if !round.asks_majority {
        round.add_witnesses(router);
    }

    // Half of the time is left for the parts that this round does not answer.
    let timeout = router.time_left(deadline) / 2;
    let shards: Vec<ShardId> = round.shards.keys().copied().collect();
    let asks_any_replica = round.asks_majority;
    let (mut replies, has_several) = (FuturesUnordered::new(), round.workers.len() > 1);
    for (number, worker) in round.workers.iter_mut().enumerate() {
        let lookups = std::mem::take(&mut worker.lookups);
        let lookups = Lookups { database, shards: shards.clone(), lookups, asks_any_replica };
        let body = ShardRequest::Lookups(lookups).to_frame();
        let to = worker.address.clone();
        let group = GroupId::of_shard(worker.shard);
        let is_own = has_several && router.own_node.get() == Some(&to);
        replies.push(async move {
            // This node answers on this thread. So the other requests have to leave first.
            if is_own {
                task::yield_now().await;
            }
            (number, reply_of(router.ask_node(&to, Service::Shard, group, &body, timeout).await))
        });
    }

    while let Some((number, reply)) = replies.next().await {
        round.note(number, reply);
        let decided: Vec<_> = lookups.extract_if(.., |lookup| round.decides(lookup)).collect();
        for lookup in decided {
            round.answer(lookup);
        }
        if lookups.is_empty() {
            break;
        }
    }

    let count = |outcome| round.shards.values().filter(|it| it.is_confirmed == outcome).count();
    let undecided = if lookups.is_empty() { 0 } else { count(None) };
    if round.asks_majority {
        router.note_misses(undecided + count(Some(false)));
    } else if undecided > 0 {
        // Too few voters have answered. They may have moved, and no other request would notice.
        let core = router.clone();
        router.env().spawn(async move { core.refresh_map(deadline).await }).detach();
    }
    for lookup in lookups {
        round.answer(lookup);
    }
}

fn reply_of(reply: Option<Reply<ShardResponse>>) -> WorkerReply {
    let of_term = |TermReport { shard, replica, term, voters }| Report {
        shard,
        replica,
        mark: term.0,
        voters,
    };
    let of_log = |LogReport { shard, replica, end, voters }| {
        let mark = if is_planted(PlantedBug::LongerLogIgnored) { 0 } else { end.0 };
        Report { shard, replica, mark, voters }
    };
    match reply {
        Some(Reply::Done(ShardResponse::LookedUp(reply))) => {
            (reply.terms.into_iter().map(of_term).collect(), reply.answers)
        }
        Some(Reply::Done(ShardResponse::ReplicaLookedUp(reply))) => {
            (reply.logs.into_iter().map(of_log).collect(), reply.answers)
        }
        _ => WorkerReply::default(),
    }
}

impl Round {
    /// Adds each part of a lookup to the request for the worker that is to answer it.
    fn add(&mut self, router: &RouterCore, lookup: &mut WaitingLookup) {
        for part in &mut lookup.parts {
            let Some(number) = self.reader(router, part.shard) else { continue };
            let worker = &mut self.workers[number];
            part.place = Some((number, worker.parts));
            worker.parts += 1;
        }

        for (number, worker) in self.workers.iter_mut().enumerate() {
            let is_here = |part: &&Part| part.place.is_some_and(|(worker, _)| worker == number);
            let shards: Vec<_> =
                lookup.parts.iter().filter(is_here).map(|part| part.shard).collect();
            if !shards.is_empty() {
                worker.lookups.push(Lookup { request: lookup.request.clone(), shards });
            }
        }
    }

    /// Returns the number of the worker that is to answer for a shard.
    fn reader(&mut self, router: &RouterCore, shard: ShardId) -> Option<usize> {
        if let Some(asked) = self.shards.get(&shard) {
            return Some(asked.reader);
        }
        let reader =
            if self.asks_majority { 0 } else { self.worker(router.known_leader(shard)?, shard) };
        let asked = AskedShard { reader, claim: None, reports: Vec::new(), is_confirmed: None };
        self.shards.insert(shard, asked);
        Some(reader)
    }

    /// Returns the number of the worker at `address`, which has a replica of `shard`. That worker
    /// is asked from now on.
    fn worker(&mut self, address: Address, shard: ShardId) -> usize {
        self.workers.iter().position(|worker| worker.address == address).unwrap_or_else(|| {
            let lookups = Vec::new();
            self.workers.push(AskedWorker { address, shard, lookups, parts: 0, answers: None });
            self.workers.len() - 1
        })
    }

    /// Adds the replicas of each shard of which no majority is asked yet.
    fn add_witnesses(&mut self, router: &RouterCore) {
        let leaders = self.workers.len();
        let shards: Vec<ShardId> = self.shards.keys().copied().collect();
        for shard in shards {
            let replicas = router.replicas(shard);
            let has_replica = |worker: &&AskedWorker| replicas.contains(&worker.address);
            if 2 * self.workers[..leaders].iter().filter(has_replica).count() <= replicas.len() {
                for address in replicas {
                    self.worker(address, shard);
                }
            }
        }
    }

    fn note(&mut self, worker: usize, (reports, answers): WorkerReply) {
        self.workers[worker].answers = Some(answers);
        for mut report in reports {
            let Some(shard) = self.shards.get_mut(&report.shard) else { continue };
            if shard.reader == worker {
                shard.claim = Some(Report { voters: report.voters.take(), ..report });
            }
            shard.reports.push(report);
        }

        for shard in self.shards.values_mut() {
            if shard.is_confirmed.is_none() && self.workers[shard.reader].answers.is_some() {
                shard.is_confirmed = confirms(&shard.reports, shard.claim.as_ref());
            }
        }
    }

    /// Whether no further reply can change the answers to a lookup.
    fn decides(&self, lookup: &WaitingLookup) -> bool {
        lookup.parts.iter().all(|part| {
            let Some((worker, number)) = part.place else { return true };
            let Some(answers) = &self.workers[worker].answers else { return false };
            !matches!(answers.get(number), Some(Some(_))) || self.is_confirmed(part).is_some()
        })
    }

    fn is_confirmed(&self, part: &Part) -> Option<bool> {
        self.shards.get(&part.shard)?.is_confirmed
    }

    /// Sends the caller of a lookup its confirmed answers.
    fn answer(&mut self, lookup: WaitingLookup) {
        let confirmed = |part: &Part| {
            let (worker, number) = part.place.filter(|_| self.is_confirmed(part) == Some(true))?;
            let worker = &mut self.workers[worker];
            let response = worker.answers.as_mut()?.get_mut(number)?.take()?;
            Some(ReplicaAnswer { response, age: Duration::ZERO, at: worker.address.clone() })
        };
        let _gave_up = lookup.answered.send(lookup.parts.iter().map(confirmed).collect());
    }
}

/// Whether a majority of voters has the mark of `claim`; `None` if that depends on voters that
/// have not reported.
fn confirms(reports: &[Report], claim: Option<&Report>) -> Option<bool> {
    let Some(Report { mark, voters: Some(voters), .. }) = claim else { return Some(false) };
    if is_planted(PlantedBug::LookupWithoutMajority) {
        return Some(true);
    }

    // Voters are counted, and not reports: one replica may answer at two addresses.
    let mark_of = |voter: &NodeId| {
        reports.iter().find(|report| report.replica == *voter).map(|report| report.mark)
    };
    let agree = voters.iter().filter(|voter| mark_of(voter) == Some(*mark)).count();
    let silent = voters.iter().filter(|voter| mark_of(voter).is_none()).count();
    let is_majority = |count: usize| 2 * count > voters.len();
    (is_majority(agree) || !is_majority(agree + silent)).then_some(is_majority(agree))
}

#[cfg(test)]
mod tests {
    //! Proves that only a majority of the leader's voters with the leader's term confirms it.

    use super::*;

    fn report(replica: u64, term: u64) -> Report {
        Report { shard: ShardId(0), replica: NodeId(replica), mark: term, voters: None }
    }

    #[test]
    fn a_majority_of_voters_has_the_term() {
        for (voters, terms, expected) in [
            (&[1][..], &[(1, 7)][..], Some(true)),
            (&[1, 2], &[(1, 7)], None),
            (&[1, 2], &[(1, 7), (2, 8)], Some(false)),
            (&[1, 2, 3], &[(1, 7), (1, 7)], None),
            (&[1, 2, 3], &[(1, 7), (4, 7)], None),
            (&[1, 2, 3], &[(1, 7), (2, 8)], None),
            (&[1, 2, 3], &[(1, 7), (2, 8), (3, 7)], Some(true)),
            (&[1, 2, 3], &[(1, 7), (2, 8), (3, 8)], Some(false)),
            // The leader has been removed from the voters.
            (&[2, 3, 4], &[(1, 7), (2, 7)], None),
        ] {
            let ids = voters.iter().copied().map(NodeId).collect();
            let claim = Report { voters: Some(ids), ..report(1, 7) };
            let reports: Vec<_> = terms.iter().map(|(id, term)| report(*id, *term)).collect();
            assert_eq!(confirms(&reports, Some(&claim)), expected, "{voters:?}: {terms:?}");
        }
        assert_eq!(confirms(&[report(1, 7), report(2, 7)], Some(&report(1, 7))), Some(false));
    }
}
