//! Adds shards to a cluster.
//!
//! ```text
//! AddShards ─► workers found the new groups ─► every shard logs the first number ─► ShardsAnnounced
//! ```
//! The outcome of a transaction is on the shard that its idempotency key selects among the first
//! shards, and any other shard refuses it. So clients and databases get the new shards only when
//! all shards know that number.
//!
//! Invariant: shards are numbered without gaps, and none is ever removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::shards::check_complete;
use super::{Metadata, Response, Settings, not_yet};
use crate::sharding::{Placement, ShardMap};
use crate::types::{Result, ShardId};

/// The numbers of shards of a cluster that has grown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Growth {
    /// How many it was founded with.
    first: u32,
    /// How many clients know of.
    announced: u32,
}

impl Metadata {
    /// How many shards the cluster was founded with.
    pub fn first_shards(&self) -> u32 {
        self.growth.map_or(self.all_shards(), |growth| growth.first)
    }

    /// How many shards clients and databases may use.
    pub(crate) fn announced_shards(&self) -> u32 {
        self.growth.map_or(self.all_shards(), |growth| growth.announced)
    }

    /// How many shards workers run.
    pub(crate) fn all_shards(&self) -> u32 {
        self.settings.map_or(0, |settings| settings.shards)
    }

    /// The map as clients get it.
    pub(crate) fn announced_map(&self) -> ShardMap {
        let mut map = ShardMap::clone(&self.map);
        map.shards.split_off(&ShardId(self.announced_shards()));
        map
    }

    /// Adds those of these shards that the cluster lacks.
    pub(super) fn add_shards(&mut self, added: BTreeMap<ShardId, Placement>) -> Result<Response> {
        let (settings, mut map) = (self.founded()?, ShardMap::clone(&self.map));
        for (shard, placement) in added.into_iter().filter(|(shard, _)| shard.0 >= settings.shards)
        {
            let changed = |_| not_yet("adding shards".into(), "the workers have just changed");
            map.shards.insert(shard, self.with_addresses(placement).map_err(changed)?);
        }
        let shards = map.shards.len() as u32;
        if shards > settings.shards {
            check_complete(&map.shards, Settings { shards, ..settings }, self.fewest_replicas())?;
            map.epoch.0 += 1;
            self.map = Arc::new(map);
            self.set_shards(shards);
        }
        Ok(Response::Done)
    }

    pub(super) fn shards_announced(&mut self, shards: u32) {
        let most = self.all_shards();
        if let Some(growth) = &mut self.growth {
            growth.announced = growth.announced.max(shards.min(most));
        }
    }

    /// Sets the number of shards, which is at least the announced one.
    pub(super) fn set_shards(&mut self, shards: u32) {
        let (first, announced) = (self.first_shards(), self.announced_shards());
        self.growth = (shards > first).then_some(Growth { first, announced });
        if let Some(settings) = &mut self.settings {
            settings.shards = shards;
        }
    }
}
