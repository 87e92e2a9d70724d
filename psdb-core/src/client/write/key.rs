//! Checks the idempotency key of a call that may write to any shard, before it writes.
//!
//! A shard refuses a key that it knows with other content. Without this check the other shards
//! would apply the call, and a caller who has used a key twice would get half of the second write.

use futures_util::future::try_join_all;

use crate::client::route::combiner::Place;
use crate::client::route::map_cache::Route;
use crate::client::route::router::RouterCore;
use crate::client::route::shard_write::{KeyUse, WriteCall, used_before_upgrade};
use crate::protocol::Work;
use crate::transport::BoxFuture;
use crate::types::{Error, Result, ShardId};

impl RouterCore {
    /// Asks all shards about the key of a call.
    ///
    /// # Errors
    ///
    /// [`Error::KeyReused`] if another write has it, and this call has not begun.
    #[inline(never)]
    pub(crate) fn check_key<'a>(
        &'a self,
        route: &'a Route,
        call: WriteCall,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if call.idempotency_key.is_none() {
                return Ok(());
            }
            let ask = |shard: ShardId| async move {
                self.begin_write((shard, route.info.id), call, 1).recall().await
            };
            let uses = try_join_all(route.info.shards.iter().copied().map(ask)).await?;

            // A call that has begun must get its answer, whatever has used its key since.
            if uses.contains(&KeyUse::Own) {
                Ok(())
            } else if uses.contains(&KeyUse::Other) {
                Err(Error::KeyReused)
            } else if uses.contains(&KeyUse::Unknown) {
                Err(used_before_upgrade())
            } else {
                Ok(())
            }
        })
    }

    /// Gives the key of a call an answer on a shard that it writes to only in a transaction.
    ///
    /// # Errors
    ///
    /// [`Error::KeyReused`] if another write has the key there.
    pub(crate) async fn note_key(&self, place: Place, call: WriteCall) -> Result<()> {
        match self.begin_write(place, call, 1).commit(Work::Choose(None)).await {
            // The receipt of the transaction decides whether a late retry is safe.
            Ok(_) | Err(Error::SessionEvicted { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
