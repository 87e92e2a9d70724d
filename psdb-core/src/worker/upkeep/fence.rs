//! Refuses membership changes that come from an old shard map.
//!
//! Reads and writes are safe with any version of the map (decision 22). An order to change the
//! members of a shard's group is not. An order of a former leading master may arrive late, after
//! its successor has finished a move. It would then give a vote to a replica that is about to be
//! removed. So each order has the epoch of the map that it comes from.
//!
//! Invariant: for each shard, no order is followed after one from a later map.
//!
//! The fence is only in memory: no order is on its way for as long as a restart takes.

use std::collections::BTreeMap;

use crate::env::lock::{Mutex, rank};
use crate::sharding::ShardMap;
use crate::sorted::SortedMap;
use crate::types::{Address, Epoch, Error, NodeId, PlantedBug, Result, ShardId, is_planted};

/// For each shard, the epoch of the newest map from which an order was followed here.
#[derive(Debug, Default)]
pub(in crate::worker) struct Fence(Mutex<SortedMap<ShardId, Epoch>, rank::Fence>);

impl Fence {
    /// Refuses all orders for a shard from maps before `epoch`.
    pub(in crate::worker) fn raise(&self, shard: ShardId, epoch: Epoch) {
        self.0.lock().insert(shard, epoch);
    }

    /// Allows an order from the map of `epoch`, if no later map contradicts it. `known` is the
    /// current map of this worker.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] when a later map has other members.
    pub(in crate::worker) fn admit(
        &self,
        shard: ShardId,
        epoch: Epoch,
        members: &BTreeMap<NodeId, Address>,
        known: &ShardMap,
    ) -> Result<()> {
        if is_planted(PlantedBug::OldOrderFollowed) {
            return Ok(());
        }
        let mut ordered = self.0.lock();
        let newest = ordered.entry(shard).or_insert(epoch);
        let allows = |known: &ShardMap| {
            let placement = known.shards.get(&shard);
            placement.is_some_and(|p| p.members() == *members || p.moved().members() == *members)
        };

        let later = if epoch < *newest {
            Some(*newest)
        } else {
            (epoch < known.epoch && !allows(known)).then_some(known.epoch)
        };
        if let Some(later) = later {
            return Err(Error::NotReady {
                what: format!("changing the members of shard {shard}"),
                reason: format!("the order is of map {epoch}, and map {later} is known here"),
            });
        }
        *newest = epoch;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a late order of a former leading master is refused, and that orders of its
    //! successor are allowed, even if this worker's map is old.

    use super::*;
    use crate::sharding::Placement;

    const SHARD: ShardId = ShardId(3);

    fn on(workers: &[&str]) -> Placement {
        let address = |name: &&str| (NodeId::from_name(name), Address::from(*name));
        Placement::founded(workers.iter().map(address).collect())
    }

    fn map(epoch: u64, placement: &Placement) -> ShardMap {
        ShardMap { epoch: Epoch(epoch), shards: [(SHARD, placement.clone())].into() }
    }

    #[test]
    fn an_order_is_not_obeyed_after_a_later_one() {
        let fence = Fence::default();
        let old = on(&["a", "b", "c"]);
        let new = on(&["a", "b", "d"]);
        let known = map(5, &old);
        fence.admit(SHARD, Epoch(5), &old.members(), &known).expect("is of today");
        fence.admit(SHARD, Epoch(7), &new.members(), &known).expect("is of tomorrow");
        let late = fence.admit(SHARD, Epoch(5), &old.members(), &known);
        let late = late.expect_err("is of yesterday").to_string();
        assert!(late.ends_with("the order is of map 5, and map 7 is known here"), "{late}");
        fence.admit(ShardId(4), Epoch(5), &old.members(), &known).expect("is another shard's");
    }

    #[test]
    fn an_order_against_the_known_map_is_refused() {
        let fence = Fence::default();
        let old = on(&["a", "b", "c"]);
        let new = on(&["a", "b", "d"]);
        let known = map(9, &new);
        fence.admit(SHARD, Epoch(5), &old.members(), &known).expect_err("map 9 says otherwise");
        // Map 9 has changed other shards only.
        fence.admit(SHARD, Epoch(8), &new.members(), &known).expect("map 9 says the same");
    }
}
