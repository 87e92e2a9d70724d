//! Answers whether a group has a feature, from its level.
//!
//! The client asks the leader of the group. A level never falls, so an answer that is high enough
//! holds permanently. A lower one is used for a second.
//!
//! **See also:** `types::feature` for the features and their levels.

use std::time::Duration;

use futures_util::future::join_all;

use super::router::RouterCore;
use crate::env::Instant;
use crate::env::lock::{Mutex, rank};
use crate::protocol::{MasterRequest, MasterResponse, ShardRequest, ShardResponse};
use crate::sorted::SortedMap;
use crate::transport::BoxFuture;
use crate::transport::leader_caller::means_older;
use crate::types::{Error, Feature, GroupId, Outcome, Result, ShardId};

/// For how long a level that is too low is used.
const LOW_LEVEL_AGE: Duration = Duration::from_secs(1);

/// The last known level of each group, and when its leader was asked.
#[derive(Default)]
pub(super) struct Levels(Mutex<SortedMap<GroupId, (u32, Instant)>, rank::ClientLevels>);

impl RouterCore {
    /// Whether a group has a feature now.
    pub(crate) async fn supports(
        &self,
        group: GroupId,
        feature: Feature,
        deadline: Instant,
    ) -> Result<bool> {
        self.supported_within(Duration::ZERO, group, feature, deadline).await
    }

    /// As [`RouterCore::supports`], for frequent calls: a "no" may be a second old.
    pub(crate) async fn supported_recently(
        &self,
        group: GroupId,
        feature: Feature,
        deadline: Instant,
    ) -> Result<bool> {
        self.supported_within(LOW_LEVEL_AGE, group, feature, deadline).await
    }

    /// Returns the form of a query that these shards understand: with the values of its parameters
    /// as constants, unless all have [`Feature::Bindings`].
    pub(crate) async fn understood(
        &self,
        request: ShardRequest,
        shards: &[ShardId],
        is_stale: bool,
        deadline: Instant,
    ) -> Result<ShardRequest> {
        let is_known = |shard: &ShardId| {
            let known = self.levels.0.lock().get(&GroupId::of_shard(*shard)).copied();
            known.is_some_and(|(level, _)| Feature::Bindings.exists_at(level))
        };
        if !matches!(request, ShardRequest::Bound { .. }) || shards.iter().all(is_known) {
            return Ok(request);
        }
        // Only a leader tells the level, and a stale read has to work without one.
        if is_stale && let Ok(request) = request.clone().with_constants() {
            return Ok(request);
        }

        let ask = |shard: &ShardId| {
            self.supported_recently(GroupId::of_shard(*shard), Feature::Bindings, deadline)
        };
        for is_supported in Box::pin(join_all(shards.iter().map(ask))).await {
            if !is_supported? {
                return request.with_constants();
            }
        }
        Ok(request)
    }

    async fn supported_within(
        &self,
        max_age: Duration,
        group: GroupId,
        feature: Feature,
        deadline: Instant,
    ) -> Result<bool> {
        let known = self.levels.0.lock().get(&group).copied();
        match known {
            Some((level, _)) if feature.exists_at(level) => Ok(true),
            Some((_, asked)) if self.env().instant().elapsed_since(asked) < max_age => Ok(false),
            _ => Ok(feature.exists_at(self.ask_level(group, deadline).await?)),
        }
    }

    /// Asks for the level of a group. It counts as 0 if a node cannot tell.
    #[inline(never)]
    fn ask_level(&self, group: GroupId, deadline: Instant) -> BoxFuture<'_, Result<u32>> {
        Box::pin(async move {
            let asked = self.env().instant();
            let answer = if let Some(shard) = group.shard() {
                let answer = self.ask_leader(shard, &ShardRequest::Level, deadline).await;
                answer.map(|answer| match answer.response {
                    ShardResponse::Level(level) => Some(level),
                    _ => None,
                })
            } else {
                let answer = self.ask_masters(&MasterRequest::GetLevel, deadline).await;
                answer.map(|answer| match answer {
                    MasterResponse::Level(level) => Some(level),
                    _ => None,
                })
            };
            let level = match answer {
                Ok(level) => level.ok_or_else(|| Error::unexpected_response("a node"))?,
                Err(error) if means_older(&error) => 0,
                // The question writes nothing, whether it has arrived or not.
                Err(Error::Unavailable { what, reason, .. }) => {
                    return Err(Error::Unavailable { what, reason, outcome: Outcome::NotApplied });
                }
                Err(error) => return Err(error),
            };

            let mut levels = self.levels.0.lock();
            let known = levels.entry(group).or_insert((level, asked));
            *known = (known.0.max(level), asked);
            Ok(known.0)
        })
    }
}
