//! Answers whether a group has a feature, from its level.
//!
//! The client asks the leader of the group. A level never falls, so an answer that is high enough
//! holds permanently. A lower one is used for a second.
//!
//! **See also:** `types::feature` for the features and their levels.

use std::time::Duration;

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
/// The pause between two questions to a shard whose level is about to rise.
const RAISE_PAUSE: Duration = Duration::from_millis(100);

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

    /// Refuses a request that needs a feature which a shard does not have yet.
    pub(crate) async fn require(
        &self,
        shard: ShardId,
        feature: Feature,
        deadline: Instant,
    ) -> Result<()> {
        if self.supports(GroupId::of_shard(shard), feature, deadline).await? {
            return Ok(());
        }
        Err(not_ready(feature))
    }

    /// Waits until a shard has followed the masters to their `level`.
    pub(crate) async fn await_level(
        &self,
        shard: ShardId,
        level: u32,
        deadline: Instant,
    ) -> Result<()> {
        while self.ask_level(GroupId::of_shard(shard), deadline).await? < level {
            if self.time_left(deadline) < 2 * RAISE_PAUSE {
                let reason = "the masters have finished it; start all workers with the new \
                              program, and repeat the command";
                return Err(Error::Unavailable {
                    what: format!("the upgrade of shard {shard}"),
                    reason: reason.into(),
                    outcome: Outcome::Unknown,
                });
            }
            self.env().sleep(RAISE_PAUSE).await;
        }
        Ok(())
    }

    /// Refuses a request that needs a feature which not all nodes know yet.
    pub(crate) async fn require_of_all_nodes(
        &self,
        feature: Feature,
        deadline: Instant,
    ) -> Result<()> {
        let is_known = self.known_to_all_nodes(GroupId::METADATA, feature, deadline).await?;
        if is_known { Ok(()) } else { Err(not_ready(feature)) }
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

    /// As [`RouterCore::supported_recently`], for a feature that needs all nodes and no entry of a
    /// log. If any group has it, all nodes know it. `group` is asked if no group is known to.
    pub(super) async fn known_to_all_nodes(
        &self,
        group: GroupId,
        feature: Feature,
        deadline: Instant,
    ) -> Result<bool> {
        Ok(self.any_group_has(feature) || self.supported_recently(group, feature, deadline).await?)
    }

    /// Whether a group is known to have a feature. No node is asked.
    pub(crate) fn any_group_has(&self, feature: Feature) -> bool {
        self.levels.0.lock().values().any(|(level, _)| feature.exists_at(*level))
    }

    /// Refuses a request for these shards if not all nodes have [`Feature::Functions`] and one of
    /// its lambdas needs them. `is_new` tells that, and is not called once a group has them.
    pub(crate) async fn require_functions(
        &self,
        is_new: impl FnOnce() -> bool,
        shards: &[ShardId],
        deadline: Instant,
    ) -> Result<()> {
        let feature = Feature::Functions;
        if !self.any_group_has(feature)
            && is_new()
            && let Some(shard) = shards.first()
            && !self.supported_recently(GroupId::of_shard(*shard), feature, deadline).await?
        {
            return Err(not_ready(feature));
        }
        Ok(())
    }

    /// Returns the error for a worker's refusal of what [`RouterCore::understood`] has returned.
    pub(crate) fn refusal_of(&self, request: &ShardRequest, error: Error) -> Error {
        let feature = Feature::Functions;
        let is_too_new =
            means_older(&error) && !self.any_group_has(feature) && request.has_new_lambda();
        if is_too_new { not_ready(feature) } else { error }
    }

    /// Returns the form of a query that the workers of these shards understand: with the values of
    /// its parameters as constants, unless they have [`Feature::Bindings`]. No worker without
    /// [`Feature::Functions`] runs a lambda that needs them.
    pub(crate) async fn understood(
        &self,
        request: ShardRequest,
        shards: &[ShardId],
        is_stale: bool,
        deadline: Instant,
    ) -> Result<ShardRequest> {
        if !is_stale {
            self.require_functions(|| request.has_new_lambda(), shards, deadline).await?;
        } else if !self.any_group_has(Feature::Functions) && request.has_new_lambda() {
            // There may be no leader to tell the level. Only a new worker can decode this form.
            let (bindings, request) = request.split_bindings();
            return Ok(ShardRequest::Bound { bindings: bindings.into(), request: request.into() });
        }

        let feature = Feature::Bindings;
        let (ShardRequest::Bound { .. }, Some(shard)) = (&request, shards.first()) else {
            return Ok(request);
        };
        // Only a leader tells the level, and a stale read has to work without one.
        if is_stale
            && !self.any_group_has(feature)
            && let Ok(request) = request.clone().with_constants()
        {
            return Ok(request);
        }
        let is_known =
            self.known_to_all_nodes(GroupId::of_shard(*shard), feature, deadline).await?;
        if is_known { Ok(request) } else { request.with_constants() }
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
    pub(crate) fn ask_level(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<u32>> {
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
                Err(error) => return Err(error.not_applied()),
            };

            let mut levels = self.levels.0.lock();
            let known = levels.entry(group).or_insert((level, asked));
            *known = (known.0.max(level), asked);
            Ok(known.0)
        })
    }
}

pub(crate) fn not_ready(feature: Feature) -> Error {
    let reason = format!(
        "it needs release {} on all nodes; 'status' shows their releases, and whether the upgrade \
         is held",
        feature.release()
    );
    Error::NotReady { what: feature.what().into(), reason }
}
