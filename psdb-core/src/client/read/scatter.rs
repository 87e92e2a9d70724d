//! Sends one request to every shard of a database at once. The caller joins the answers.
//!
//! ```text
//! without max_age   the leader of each shard        ─► answer, age zero, the replica's address
//! with max_age      any replica with a recent state ─► answer, its age,  the replica's address
//! ```
//! Invariants:
//! 1. The result has an answer of each shard, in the order of shards, or is the failure of the
//!    first shard that failed.
//! 2. The database's settings are at most some seconds old, if the masters answer.
//! 3. The answers to a query show no half of a transaction, unless it is a stale read in a cluster.
//!    The shards that were behind the others are asked again. If that does not help, all read a
//!    consistent snapshot.
//!
//! **See also:** `route::lookup`, which sends a short query in one request to each worker.

use std::time::Duration;

use futures_util::future::join_all;

use crate::client::cluster_snapshot::{ClusterSnapshot, by_shard};
use crate::client::database::Database;
use crate::client::route::long_poll::ReplicaAnswer;
use crate::client::route::query_handle::QueryHandle;
use crate::client::scope::Scope;
use crate::env::Instant;
use crate::protocol::shard_calls::ShardCall;
use crate::protocol::{DatabaseEntry, Reads, ShardEnvelope, ShardResponse, Votes};
use crate::transport::BoxFuture;
use crate::types::{Address, Error, PlantedBug, Result, ShardId, is_planted};

/// How often a query asks the shards that were behind.
const CATCH_UP_ROUNDS: usize = 2;
/// After a longer round the other shards are behind in turn, so a query takes a snapshot at once.
const SHORT_ROUND: Duration = Duration::from_millis(50);

/// One shard's answer to a request that was sent to all shards.
pub(crate) struct ShardAnswer<R = ShardResponse> {
    pub(crate) shard: ShardId,
    pub(crate) response: R,
    /// How old the answer may be.
    pub(crate) age: Duration,
    /// The replica that answered, and that has the next pages.
    pub(crate) at: Address,
}

impl ShardAnswer {
    /// The answer to the call `C`.
    pub(crate) fn to<C: ShardCall>(self) -> Result<ShardAnswer<C::Response>> {
        let ShardAnswer { shard, response, age, at } = self;
        Ok(ShardAnswer { shard, response: C::response(shard, response)?, age, at })
    }
}

impl Database {
    /// Asks every shard of the database at once: its leader, or, with `max_age`, any replica whose
    /// state is at most that old. The failure of one shard fails the whole request.
    ///
    /// For a query, `handle` keeps track of the shards that work for it.
    pub(crate) async fn ask_all<C: ShardCall>(
        &self,
        max_age: Option<Duration>,
        handle: Option<&QueryHandle>,
        call: impl Fn(&DatabaseEntry) -> C + Sync,
    ) -> Result<Vec<ShardAnswer<C::Response>>> {
        let request = |info: &DatabaseEntry| {
            handle.inspect(|handle| handle.direct_to(info.id));
            let mut request: ShardEnvelope = call(info).into();
            request.options.skips_errors = self.skips_errors();
            request
        };
        let answers = self.ask_shards(max_age, handle, &request).await?;
        let mut typed = Vec::with_capacity(answers.len());
        for answer in answers {
            typed.push(answer.to::<C>()?);
        }
        Ok(typed)
    }

    #[inline(never)]
    fn ask_shards<'a>(
        &'a self,
        max_age: Option<Duration>,
        handle: Option<&'a QueryHandle>,
        request: &'a (dyn Fn(&DatabaseEntry) -> ShardEnvelope + Sync),
    ) -> BoxFuture<'a, Result<Vec<ShardAnswer>>> {
        Box::pin(async move {
            self.check_name()?;
            let deadline = self.router().deadline(self.timeout());
            let route = match self.scope() {
                Scope::Plain | Scope::OneMoment => self.router().fresh_route(self.name(), deadline),
                _ if max_age.is_some() => {
                    return self.check_alone("a stale read").map(|()| Vec::new());
                }
                Scope::Snapshot(snapshot) => {
                    let info = &snapshot.route(self.name())?.info;
                    let request = request(info);
                    if reads_documents(&request) {
                        let asked = snapshot.cluster_snapshot().ask_all(
                            &info.shards,
                            &request,
                            handle,
                            deadline,
                        );
                        return Box::pin(asked).await;
                    }
                    self.router().fresh_route(self.name(), deadline)
                }
                Scope::Transaction(transaction) => {
                    let route = self.router().fresh_route(self.name(), deadline).await;
                    if reads_documents(&request(&route.map_err(Error::not_applied)?.info)) {
                        return Box::pin(transaction.ask_all(self, request, handle)).await;
                    }
                    self.router().fresh_route(self.name(), deadline)
                }
            };
            route.await?;

            let asked = self.router().with_route(self.name(), deadline, |route| {
                let mut request = request(&route.info);
                request.options.max_age = max_age;
                async move {
                    let is_spread = route.info.shards.len() > 1;
                    let is_moment = matches!(self.scope(), Scope::OneMoment);
                    if !(is_spread && is_moment && reads_documents(&request))
                        && let Some(answers) =
                            self.ask_apart(&route.info.shards, &request, handle, deadline).await?
                    {
                        return Ok(answers);
                    }
                    self.ask_at_one_moment(&route.info, &request, handle, deadline).await
                }
            });
            asked.await
        })
    }

    /// The answers of each shard from a state of its own; `None` if they split a transaction.
    async fn ask_apart(
        &self,
        shards: &[ShardId],
        request: &ShardEnvelope,
        handle: Option<&QueryHandle>,
        deadline: Instant,
    ) -> Result<Option<Vec<ShardAnswer>>> {
        let (router, is_stale) = (self.router(), request.options.max_age.is_some());
        let begun = router.env().instant();
        let mut answers = self.ask_each(shards, request, handle, deadline).await?;
        let is_embedded = || router.finishes().is_some();
        if shards.len() == 1 || is_stale && !is_embedded() || is_planted(PlantedBug::HorizonIgnored)
        {
            return Ok(Some(answers));
        }

        // A leader that is asked after a vote was seen has it, also if a recovery has cut its log.
        let mut met = Votes::default();
        for round in 0.. {
            let mut needs = Votes::default();
            for horizon in answers.iter().filter_map(|answer| answer.response.horizon()) {
                needs.join(&horizon.needs);
            }
            let is_behind = |ShardAnswer { shard, response, .. }: &&ShardAnswer| {
                response
                    .horizon()
                    .is_some_and(|it| needs.of(*shard) > it.applied.max(met.of(*shard)))
            };
            let behind: Vec<_> = answers.iter().filter(is_behind).map(|it| it.shard).collect();
            if behind.is_empty() {
                break;
            }
            let is_long = router.env().instant().elapsed_since(begun) > SHORT_ROUND;
            if round == CATCH_UP_ROUNDS || is_long || is_stale {
                return Ok(None);
            }

            for again in Box::pin(self.ask_each(&behind, request, handle, deadline)).await? {
                met.add(again.shard, needs.of(again.shard));
                if let Some(answer) = answers.iter_mut().find(|it| it.shard == again.shard) {
                    *answer = again;
                }
            }
        }
        Ok(Some(answers))
    }

    /// Asks these shards once.
    async fn ask_each(
        &self,
        shards: &[ShardId],
        request: &ShardEnvelope,
        handle: Option<&QueryHandle>,
        deadline: Instant,
    ) -> Result<Vec<ShardAnswer>> {
        let router = self.router();
        let replies = match request.options.max_age {
            None => router.ask_leaders(shards, request, handle, deadline).await,
            Some(_) => {
                let ask = |shard: &ShardId| router.ask_for(handle, *shard, request, deadline);
                join_all(shards.iter().map(ask)).await
            }
        };

        let mut answers = Vec::with_capacity(replies.len());
        for (shard, reply) in shards.iter().copied().zip(replies) {
            if reply.is_err() && is_planted(PlantedBug::QueryIncomplete) {
                continue;
            }
            let ReplicaAnswer { response, age, at } = reply?;
            answers.push(ShardAnswer { shard, response, age, at });
        }
        Ok(answers)
    }

    #[inline(never)]
    fn ask_at_one_moment<'a>(
        &'a self,
        info: &'a DatabaseEntry,
        request: &'a ShardEnvelope,
        handle: Option<&'a QueryHandle>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Vec<ShardAnswer>>> {
        Box::pin(async move {
            // A new snapshot is recent enough for a stale read, and a shard refuses both together.
            let mut request = request.clone();
            request.options.max_age = None;

            let databases = by_shard(&mut std::iter::once(info));
            loop {
                let cluster_snapshot =
                    ClusterSnapshot::shared(self.router(), &databases, deadline).await?;
                match cluster_snapshot.ask_all(&info.shards, &request, handle, deadline).await {
                    // A replica is gone, and its state too.
                    Err(
                        Error::Unavailable { .. }
                        | Error::Fenced { .. }
                        | Error::CursorExpired { .. },
                    ) if !self.router().has_passed(deadline) => {}
                    answers => return answers,
                }
            }
        })
    }
}

fn reads_documents(request: &ShardEnvelope) -> bool {
    Reads::of_request(request).is_some()
}
