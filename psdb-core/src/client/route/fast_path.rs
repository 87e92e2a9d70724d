//! Reads of an embedded database that need no message, no task and no timer.
//!
//! The client calls the worker on its own thread. If the worker cannot answer at once, or has an
//! error, the same read is sent as a message.

use super::router::{MAX_ROUTE_AGE, RouterCore};
use crate::query::{Brief, BriefAnswer};
use crate::transport::Found;
use crate::types::{DocumentId, ShardId};

impl RouterCore {
    /// Reads a document.
    pub(crate) fn get_at_once(&self, name: &str, id: &DocumentId) -> Option<Found> {
        let (transport, route) = self.route_within_process(name)?;
        transport.get_at_once(route.shard_of(id)?, route.info.id, id)
    }

    /// Runs a query on each shard of a database, and calls `take` with the answers. Returns `None`
    /// at the first shard that has none, and if the answers may show half of a transaction.
    pub(crate) fn query_at_once(
        &self,
        name: &str,
        query: Brief<'_>,
        take: &mut dyn FnMut(ShardId, BriefAnswer),
    ) -> Option<()> {
        let (transport, route) = self.route_within_process(name)?;
        // A message also fetches the settings of the database again.
        if self.env().instant().elapsed_since(route.fetched_at) >= MAX_ROUTE_AGE {
            return None;
        }

        let query = Brief { deny_full_scan: route.info.deny_full_scan, ..query };
        let finishes = || (route.info.shards.len() > 1).then(|| transport.finishes());
        let before = finishes();
        for shard in &route.info.shards {
            take(*shard, transport.query_at_once(*shard, route.info.id, &query)?);
        }
        (finishes() == before).then_some(())
    }
}
