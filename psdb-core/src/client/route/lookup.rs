//! Lookups: reads that are expected to be short, with at most one request to each worker.
//!
//! A query for several shards is first sent as a lookup. A busy client also sends reads of one
//! shard as lookups, and all lookups of a database together.
//!
//! ```text
//! a, b, c ─► combiner ─► one round: a request to each worker ─► the confirmed answers
//!                                     the other parts ─► each shard's leader, as any request
//! ```
//! Invariant: a read has the same result as a lookup as alone. A round returns no errors, and does
//! not repeat anything: a part without a confirmed answer is sent again by itself.
//!
//! **See also:** `lookup_round` sends the requests, `worker::read::lookups` answers them.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::oneshot;

use super::combiner::{Call, Combiner, UnderWay};
use super::long_poll::ReplicaAnswer;
use super::lookup_round::{self, Answers, WaitingLookup};
use super::options::ClientOptions;
use super::query_handle::QueryHandle;
use super::router::Router;
use crate::env::{Env, Instant};
use crate::protocol::Framed as _;
use crate::protocol::ShardEnvelope;
use crate::transport::BoxFuture;
use crate::types::{DatabaseId, Result, ShardId};

/// A client is busy if at least this many other reads are under way. The number is low, because a
/// read that is sent alone also costs a round of its leader.
const BUSY_READS: usize = 3;
/// The most time that a round gets. It waits half of that for a worker. All calls that have more
/// time can share a batch, whatever their deadlines are.
const ROUND_TIME: Duration = Duration::from_secs(2);
/// The largest request that is tried as a lookup. It would be sent twice if it is not short.
const MAX_REQUEST_BYTES: usize = 16 << 10;
/// As how many bytes each shard of a lookup counts in a batch. So a batch has no more parts than a
/// worker answers.
const PART_BYTES: usize = 16;

/// Combines the lookups of each database.
pub(super) type LookupCombiner = Combiner<WaitingLookup, (), DatabaseId>;

pub(super) fn combiner(env: &Env, options: ClientOptions) -> LookupCombiner {
    Combiner::new(env, options).busy_with(BUSY_READS)
}

impl Router {
    /// Asks the leaders of `shards`, and returns the result of each, in their order.
    ///
    /// For a query, `handle` keeps track of the shards that work for it.
    pub(crate) async fn ask_leaders(
        &self,
        shards: &[ShardId],
        request: &ShardEnvelope,
        handle: Option<&QueryHandle>,
        deadline: Instant,
    ) -> Vec<Result<ReplicaAnswer>> {
        let under_way = self.combiners.lookups.begin();
        let mut answers = match request.request.lookup_database() {
            Some(database) if shards.len() > 1 || under_way.is_busy => {
                self.look_up(&under_way, (database, shards), request, deadline).await
            }
            _ => Answers::new(),
        };
        answers.resize_with(shards.len(), || None);
        if answers.iter().all(Option::is_some) {
            return answers.into_iter().flatten().map(Ok).collect();
        }

        let complete = |(shard, answer): (&ShardId, Option<ReplicaAnswer>)| {
            let shard = *shard;
            async move {
                match answer {
                    Some(answer) => Ok(answer),
                    None => self.ask_for(handle, shard, request, deadline).await,
                }
            }
        };
        join_all(shards.iter().zip(answers).map(complete)).await
    }

    /// Tries a read as a lookup. Answers may be missing, also all of them.
    #[inline(never)]
    pub(super) fn look_up<'a>(
        &'a self,
        under_way: &'a UnderWay<'a>,
        (database, shards): (DatabaseId, &'a [ShardId]),
        request: &'a ShardEnvelope,
        deadline: Instant,
    ) -> BoxFuture<'a, Answers> {
        Box::pin(async move {
            // A new client finds the leaders with its first requests.
            if shards.first().is_none_or(|shard| self.known_leader(*shard).is_none()) {
                return Answers::new();
            }
            let request = request.to_frame();
            if request.len() > MAX_REQUEST_BYTES {
                return Answers::new();
            }

            let bytes = request.len() + shards.len() * PART_BYTES;
            let (answered, mut answers) = oneshot::channel();
            let request = WaitingLookup::new(request, shards, answered);
            let deadline = deadline.min(self.deadline(ROUND_TIME));
            let call = Call { place: database, request, bytes, deadline };
            // The reads of a busy client are better spread over all workers.
            let majority = if under_way.is_busy { None } else { self.majority_of(shards) };
            let core = self.core();
            let send = move |lookups: Vec<WaitingLookup>, deadline| async move {
                let count = lookups.len();
                lookup_round::run(&core, database, (lookups, majority), deadline).await;
                Ok(vec![(); count])
            };

            // The round may still wait for a worker that this lookup does not need.
            let round = self.combiners.lookups.call_begun(under_way, call, send);
            let answers = tokio::select! {
                biased;
                answers = &mut answers => answers.ok(),
                _ended = round => answers.try_recv().ok(),
            };
            answers.unwrap_or_default()
        })
    }
}
