//! Notices: requests of transactions whose answers no caller waits for. If one is lost, the shard
//! does the same by itself a little later. A client that closes waits briefly for its notices.

use std::time::Duration;

use super::read_locks::ReadLock;
use super::router::Router;
use crate::protocol::{ShardEnvelope, TransactionRequest};
use crate::types::{Address, ShardId};

/// For how long a notice is repeated.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Router {
    /// Sends a notice to the replica `at`, or else to the leader.
    pub(crate) fn notify(&self, shard: ShardId, at: Option<Address>, request: TransactionRequest) {
        self.notify_ending(shard, at, request, None);
    }

    /// As [`Router::notify`], for a notice that ends `lock`.
    pub(crate) fn notify_ending(
        &self,
        shard: ShardId,
        at: Option<Address>,
        request: TransactionRequest,
        lock: Option<ReadLock>,
    ) {
        let ending = lock.map(|lock| self.read_locks.add(lock));
        let (core, request) = (self.core(), ShardEnvelope::from(request));
        let under_way = self.stopping.subscribe();
        let send = async move {
            let deadline = core.deadline(TIMEOUT);
            let _unheard = match at {
                Some(at) => core.ask_replica(shard, &at, &request, deadline).await,
                None => core.ask(shard, &request, deadline).await.map(|it| it.response),
            };
            drop((ending, under_way));
        };
        if let Some(task) = self.env().try_spawn(send) {
            task.detach();
        }
    }
}
