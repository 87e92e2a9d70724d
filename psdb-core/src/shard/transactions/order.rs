//! Gives a transaction over several shards one place in the feeds of its databases.
//!
//! Each yes proposes the next count of its feeds. The client, or a leader that decides in its
//! place, joins the votes. So all shards order any two transactions in the same way.
//!
//! Invariant: a shard answers `Inquire` with its proposal, or with the joined order, for as long as
//! another shard may have the transaction prepared.

use super::DONE;
use super::intent::Effects;
use crate::codec::digest;
use crate::protocol::{Cause, FeedOrder, Stamp, TransactionId};
use crate::raft::{Position, StateError};
use crate::shard::feed::Origin;
use crate::shard::{Response, Shard};
use crate::types::{DatabaseId, Feature, PlantedBug, ShardId, is_planted};

/// The highest count that a client can ask for. It leaves room for all later ones.
const MAX_COUNT: u64 = 1 << 62;

impl Shard {
    /// The order that this shard knows for an attempt.
    pub(crate) fn order_of(&self, id: TransactionId) -> FeedOrder {
        self.transactions.orders.get(&id).cloned().unwrap_or_default()
    }

    /// The yes to a part that was just prepared.
    pub(super) fn propose_order(
        &mut self,
        at: Position,
        id: TransactionId,
        effects: &Effects,
    ) -> Result<Response, StateError> {
        let mut order = FeedOrder { time: at.time, ..FeedOrder::default() };
        for (database, _) in effects {
            if let Some(feed) = self.feed(*database) {
                order.count = order.count.max(feed.next_count());
                order.time = order.time.max(feed.next_time(at.time));
                order.parts.push((*database, None));
            } else if !database.is_hidden() && Feature::CrossDatabaseMarks.exists_at(self.level) {
                order.parts.push((database.hidden(), None));
            }
        }
        if order.parts.is_empty() {
            return Ok(DONE);
        }

        for (database, _) in order.parts.iter().filter(|(database, _)| !database.is_hidden()) {
            self.change_feed(*database, &mut |feed| {
                feed.propose(order.count, at);
                Ok(())
            })?;
        }
        self.transactions.orders.insert(id, order.clone());
        Ok(Response::Ordered(order))
    }

    /// Ends the proposal of a part. Returns its final order, if it commits.
    pub(super) fn settle_order(
        &mut self,
        at: Position,
        id: TransactionId,
        joined: Option<FeedOrder>,
    ) -> Result<Option<FeedOrder>, StateError> {
        let Some(own) = self.transactions.orders.remove(&id) else { return Ok(joined) };
        for (database, _) in own.parts.iter().filter(|(database, _)| !database.is_hidden()) {
            self.change_feed(*database, &mut |feed| {
                feed.withdraw(own.count, at);
                Ok(())
            })?;
        }
        let Some(FeedOrder { count, time, parts }) = joined else { return Ok(None) };

        // Whatever a client sends, no record may appear below the mark.
        let most = if is_planted(PlantedBug::FeedOwnStamp) { 0 } else { MAX_COUNT };
        let order =
            FeedOrder { count: count.min(most).max(own.count), time: time.max(own.time), parts };
        self.transactions.orders.insert(id, order.clone());
        Ok(Some(order))
    }
}

/// The origin of the record that a transaction leaves in the feed of a database.
pub(super) fn origin(
    id: TransactionId,
    order: &FeedOrder,
    database: DatabaseId,
    level: u32,
) -> Origin {
    let parts = order.parts.iter().filter(|(of, _)| *of == database);
    let shards: Vec<ShardId> = parts.filter_map(|(_, shard)| *shard).collect();
    Origin {
        cause: if shards.len() > 1 { Cause::Part(shards) } else { Cause::Write },
        time: order.time,
        // Readers must not learn the id, with which they could finish the transaction.
        stamp: Some(Stamp { count: order.count, tag: digest::hash(&id.to_be_bytes()) }),
        crosses_databases: crosses(order.parts.iter().map(|(of, _)| *of), database, level),
    }
}

/// Whether the record of `database` is marked at this level, if its transaction writes to `all`.
pub(super) fn crosses(
    mut all: impl Iterator<Item = DatabaseId>,
    database: DatabaseId,
    level: u32,
) -> bool {
    Feature::CrossDatabaseMarks.exists_at(level) && all.any(|other| other.visible() != database)
}
