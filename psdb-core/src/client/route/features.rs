//! Answers whether a group has a feature, from its level.
//!
//! The client asks the leader of the group. A level never falls, so an answer that is high enough
//! holds permanently.
//!
//! **See also:** `types::feature` for the features and their levels.

use std::time::Duration;

use super::router::{REFRESH_TIMEOUT, RouterCore};
use crate::env::Instant;
use crate::env::lock::{Mutex, rank};
use crate::protocol::calls::MasterCall as _;
use crate::protocol::{
    Framed as _, MasterRequest, MasterResponse, NodeRelease, Reply, calls, shard_calls,
};
use crate::sorted::SortedMap;
use crate::transport::leader_caller::Attempts;
use crate::transport::{BoxFuture, Service};
use crate::types::{Error, Feature, GroupId, Outcome, Result, ShardId};

/// The pause between two questions to a group whose level is about to rise.
const RAISE_PAUSE: Duration = Duration::from_millis(100);

/// The last known level of each group.
#[derive(Default)]
pub(super) struct Levels(Mutex<SortedMap<GroupId, u32>, rank::ClientLevels>);

impl RouterCore {
    /// Whether a group has a feature now.
    pub(crate) async fn supports(
        &self,
        group: GroupId,
        feature: Feature,
        deadline: Instant,
    ) -> Result<bool> {
        Ok(self.is_known_to_have(group, feature)
            || feature.exists_at(self.ask_level(group, deadline).await?))
    }

    /// Whether all nodes have a feature. Without a quick answer of the masters, they do not.
    pub(crate) async fn seems_to_have(&self, feature: Feature) -> bool {
        let asking = self.supports(GroupId::METADATA, feature, self.deadline(REFRESH_TIMEOUT));
        asking.await.unwrap_or(false)
    }

    /// Fails unless all nodes have a feature.
    pub(crate) async fn require(&self, feature: Feature, deadline: Instant) -> Result<()> {
        if self.supports(GroupId::METADATA, feature, deadline).await? {
            return Ok(());
        }
        let reason = "the upgrade of all nodes to this release is not finished".into();
        Err(Error::NotReady { what: feature.what().into(), reason })
    }

    /// Whether a group is known to have a feature. No node is asked.
    pub(super) fn is_known_to_have(&self, group: GroupId, feature: Feature) -> bool {
        self.levels.0.lock().get(&group).is_some_and(|level| feature.exists_at(*level))
    }

    /// Waits until the masters have the base level, and so all nodes have release 0.1.2 at least.
    /// An older worker would give some lambdas another meaning.
    pub(crate) async fn require_base(&self, deadline: Instant) -> Result<()> {
        while !self.supports(GroupId::METADATA, Feature::Base, deadline).await? {
            if self.time_left(deadline) < 2 * RAISE_PAUSE {
                return Err(Error::too_old("this request", "a node"));
            }
            self.env().sleep(RAISE_PAUSE).await;
        }
        Ok(())
    }

    /// As [`Self::require_base`], before a change of the masters' state: old nodes would accept
    /// some index definitions, and give them another meaning.
    pub(super) async fn require_base_for_change(&self, deadline: Instant) -> Result<()> {
        // The nodes of one process have one release.
        if self.is_within_process()
            || self.supports(GroupId::METADATA, Feature::Base, deadline).await?
        {
            return Ok(());
        }
        // Masters of this release refuse by themselves, and name the node that is too old.
        if self.leader_release(deadline).await.is_some_and(|it| !it.is_older()) {
            return Ok(());
        }
        // A new cluster has a low level until its first worker is there.
        match self.ask_masters(calls::ListWorkers {}, deadline).await {
            Ok(workers) if workers.is_empty() => Ok(()),
            _ => self.require_base(deadline).await,
        }
    }

    /// The release of the leading master. Each node answers that question for itself.
    async fn leader_release(&self, deadline: Instant) -> Option<NodeRelease> {
        let masters = self.ask_masters(calls::ListMasters {}, deadline).await.ok()?;
        let leader = &masters.iter().find(|master| master.leads)?.address;
        let (body, timeout) = (MasterRequest::GetRelease.to_frame(), self.time_left(deadline));
        match self.ask_node(leader, Service::Master, GroupId::METADATA, &body, timeout).await? {
            Reply::Done(MasterResponse::Release(release)) => Some(release),
            _ => None,
        }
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

    /// Asks for the level of a group.
    #[inline(never)]
    pub(crate) fn ask_level(
        &self,
        group: GroupId,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<u32>> {
        Box::pin(async move {
            let level = match group.shard() {
                Some(shard) => self.ask_shard(shard, shard_calls::GetLevel {}, deadline).await,
                None => {
                    // Not `ask_masters`: it may fetch the map, and with it the level.
                    let (body, mut attempts) =
                        (MasterRequest::GetLevel.to_frame(), Attempts::default());
                    let answer = self.call_masters(body, deadline, &mut attempts).await;
                    answer.and_then(calls::GetLevel::response)
                }
            };
            // The question writes nothing, whether it has arrived or not.
            let level = level.map_err(Error::not_applied)?;

            let mut levels = self.levels.0.lock();
            let mut raise = |group| {
                let known = levels.entry(group).or_insert(level);
                *known = level.max(*known);
                *known
            };
            // A shard gets a level after the masters.
            raise(GroupId::METADATA);
            Ok(raise(group))
        })
    }
}
