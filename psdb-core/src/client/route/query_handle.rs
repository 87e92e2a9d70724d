//! A running query, which is stopped when its caller no longer waits for it.
//!
//! The client gives every query a random number. A [`QueryHandle`] knows the shards that work for
//! the query or keep a cursor for it. It belongs to the future or the cursor of the query. When it
//! is dropped, it sends these shards a request to stop, and does not wait for their answers. If
//! this request is lost, a shard stops by itself when the client has not asked for the answer for
//! some seconds, and deletes the cursor when it is no longer renewed. The handle renews its cursors
//! for as long as it exists.
//!
//! Invariant: a number is sent with one database id only, because nodes check the permission for a
//! page by it. A query that goes on to another id, as after a resharding, gets a new number.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;

use super::long_poll::{ReplicaAnswer, SILENCE_TIMEOUT};
use super::router::{Router, RouterCore};
use crate::env::lock::{Mutex, rank};
use crate::env::request::query_handle;
use crate::env::{Instant, Task};
use crate::protocol::{ShardEnvelope, ShardRequest, ShardResponse};
use crate::sorted::SortedMap;
use crate::types::{Address, DatabaseId, Result, ShardId};

/// How often cursors are renewed. A worker keeps them for three times as long.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(20);

type SharedAttempt = Mutex<Attempt, rank::QueryShards>;

/// A running query.
pub(crate) struct QueryHandle {
    router: Arc<Router>,
    timeout: Duration,
    attempt: Arc<SharedAttempt>,
    /// It begins with the first cursor.
    renewal: OnceLock<Task<()>>,
}

/// The query under one id of its database.
#[derive(Clone)]
struct Attempt {
    number: u64,
    database: Option<DatabaseId>,
    shards: SortedMap<ShardId, Responder>,
}

/// Which replica answers a query on a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Responder {
    /// The leader.
    Leader,
    /// Any replica; which one is not known yet.
    AnyReplica,
    /// The replica at this address.
    Replica(Address),
}

impl QueryHandle {
    /// A new query. Each of its requests may take as long as `timeout`.
    pub(crate) fn new(router: Arc<Router>, timeout: Duration) -> QueryHandle {
        let number = query_handle(router.env().random_u64());
        let attempt = Attempt { number, database: None, shards: SortedMap::new() };
        QueryHandle {
            router,
            timeout,
            attempt: Arc::new(Mutex::new(attempt)),
            renewal: OnceLock::new(),
        }
    }

    /// Records the database that the next requests are for. If it is another one than before, the
    /// query is stopped there, and gets a new number.
    pub(crate) fn direct_to(&self, database: DatabaseId) {
        let before = self.attempt.lock().database.replace(database);
        if before.is_some_and(|before| before != database) {
            self.stop();
            let number = query_handle(self.router.env().random_u64());
            self.attempt.lock().number = number;
        }
    }

    /// The number that names the query on the shards.
    pub(crate) fn number(&self) -> u64 {
        self.attempt.lock().number
    }

    /// Records that a shard will work for the query.
    pub(crate) fn begun(&self, shard: ShardId, answerer: Responder) {
        self.attempt.lock().shards.insert(shard, answerer);
    }

    /// Records the first answer of a shard, from the replica `at`.
    pub(crate) fn answered(&self, shard: ShardId, at: &Address, response: &ShardResponse) {
        self.begun(shard, Responder::Replica(at.clone()));
        if response.has_cursor() {
            let renew = || renew(self.router.core(), self.attempt.clone());
            self.renewal.get_or_init(|| self.router.env().spawn(renew()));
        }
    }

    /// Records that a shard has no work and no cursor for the query any more.
    pub(crate) fn ended(&self, shard: ShardId) {
        self.attempt.lock().shards.remove(&shard);
    }

    /// Asks the shards to stop, and does not wait for their answers.
    fn stop(&self) {
        let shards = std::mem::take(&mut self.attempt.lock().shards);
        for (shard, answerer) in shards {
            let router = self.router.clone();
            let timeout = self.timeout;
            let handle = self.number();
            let under_way = router.stopping.subscribe();
            let stopping = async move {
                let _under_way = under_way;
                let request = ShardRequest::CloseCursor { handle }.into();
                let replicas = match answerer {
                    Responder::Leader => {
                        let deadline = router.deadline(timeout);
                        let _unheard = router.ask(shard, &request, deadline).await;
                        return;
                    }
                    Responder::AnyReplica => router.replicas(shard),
                    Responder::Replica(address) => vec![address],
                };
                for address in &replicas {
                    // A longer try is useless: by then the replica has stopped by itself.
                    let deadline = router.deadline(SILENCE_TIMEOUT);
                    let _unheard = router.ask_replica(shard, address, &request, deadline).await;
                }
            };
            if let Some(task) = self.router.env().try_spawn(stopping) {
                task.detach();
            }
        }
    }
}

/// Renews the cursors of a query, until the future is dropped or none is left.
async fn renew(router: Arc<RouterCore>, attempt: Arc<SharedAttempt>) {
    loop {
        router.env().sleep(RENEWAL_INTERVAL).await;
        let deadline = router.deadline(RENEWAL_INTERVAL / 2);
        let Attempt { number, shards, .. } = attempt.lock().clone();
        let (router, request) = (&router, &ShardRequest::KeepCursor { handle: number }.into());
        if shards.is_empty() {
            return;
        }
        let ask = |(shard, responder)| async move {
            if let Responder::Replica(at) = responder {
                // If the cursor is lost, the request for its next page says so.
                let _unheard = router.ask_replica(shard, &at, request, deadline).await;
            }
        };
        join_all(shards.into_iter().map(ask)).await;
    }
}

impl Router {
    /// As [`RouterCore::ask`](super::router::RouterCore::ask). For a query, `handle` keeps track of
    /// the replica that works for it.
    pub(crate) async fn ask_for(
        &self,
        handle: Option<&QueryHandle>,
        shard: ShardId,
        request: &ShardEnvelope,
        deadline: Instant,
    ) -> Result<ReplicaAnswer> {
        if let Some(handle) = handle {
            let max_age = request.options.max_age;
            handle.begun(shard, max_age.map_or(Responder::Leader, |_| Responder::AnyReplica));
        }
        let answer = self.ask(shard, request, deadline).await?;
        if let Some(handle) = handle {
            handle.answered(shard, &answer.at, &answer.response);
        }
        Ok(answer)
    }
}

impl Drop for QueryHandle {
    fn drop(&mut self) {
        self.stop();
    }
}
