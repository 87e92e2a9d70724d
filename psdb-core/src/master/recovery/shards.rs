//! Decides which shards continue from one surviving worker.
//!
//! The operator names the lost workers at the survivor, which asks before it starts a replica. A
//! master that is being recovered decides this, too, since it needs a leader for each shard. Its
//! map may be outdated, so the decision rests on what the workers have now.
//!
//! Invariants:
//! 1. A shard that has a majority, or would have one with a worker that is not named, stays as it
//!    is.
//! 2. No worker that answers is given up.
//! 3. A shard is granted to one survivor, and a repeated request gets the same shards.
//!
//! **See also:** `worker::upkeep::survivor`, `metadata::lost_workers`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::placements::{Answers, birth_of};
use super::{constraints, layouts};
use crate::master::Core;
use crate::master::service::{Answer, registration};
use crate::metadata::{Command, Metadata, Survival};
use crate::protocol::{Recovery, RecoveryDecision, ShardRecovery, SurvivingReplica, WorkerStatus};
use crate::sharding::Placement;
use crate::sorted::Gather as _;
use crate::types::{Epoch, Feature, Generation, NodeId, ShardId};

/// What the decision on each shard rests on.
struct Facts<'a> {
    metadata: &'a Metadata,
    answers: &'a Answers,
    survivor: NodeId,
    lost: &'a BTreeSet<NodeId>,
    /// The generation of this master. It is later than that of the map during its recovery.
    generation: Generation,
    /// The recovery of this master, if it has had one.
    recovery: Option<Recovery>,
}

impl Core {
    /// Answers a worker that asks to continue shards alone.
    pub(in crate::master) async fn recover_shards(
        &self,
        request: &ShardRecovery,
        timeout: Duration,
    ) -> Answer<RecoveryDecision> {
        let decision = self.decide_on_shards(request, timeout).await?;
        self.recovery.lock().survivor_waits_for = match &decision {
            RecoveryDecision::Waits(reason) | RecoveryDecision::Refused(reason) => {
                Some(format!("worker '{}' has recovered no shard: {reason}", request.worker.name))
            }
            RecoveryDecision::Granted(_) => None,
        };
        Ok(decision)
    }

    async fn decide_on_shards(
        &self,
        request: &ShardRecovery,
        timeout: Duration,
    ) -> Answer<RecoveryDecision> {
        self.require(Feature::Base, timeout).await?;
        let survivor = NodeId::from_name(&request.worker.name);
        let lost: BTreeSet<NodeId> = request.lost.iter().map(|it| NodeId::from_name(it)).gather();
        self.group.state().check_not_lost(&request.worker.name)?;
        self.recovery.lock().workers.insert(survivor, request.worker.address.clone());
        let recovery = self.own_recovery().await.ok();
        let answers = &self.survey_all().await;
        let metadata = self.group.state();
        let generation = self.generation();
        let facts =
            Facts { metadata: &metadata, answers, survivor, lost: &lost, generation, recovery };

        let mut shards = Vec::new();
        let mut births = BTreeMap::new();
        for (shard, replica) in &request.replicas {
            let Some(placement) = metadata.map().shards.get(shard) else { continue };
            if is_granted(placement, replica) {
                shards.push(*shard);
                continue;
            }
            match facts.birth_if_needed((*shard, placement), replica) {
                Ok(birth) => births.extend(birth.map(|birth| (*shard, birth))),
                Err(mut reason) => {
                    let is_known =
                        |name: &&String| metadata.worker(NodeId::from_name(name)).is_some();
                    if let Some(unknown) = request.lost.iter().find(|name| !is_known(name)) {
                        reason = format!("{reason}; the masters know no worker '{unknown}'");
                    }
                    return Ok(facts.objection().unwrap_or(RecoveryDecision::Waits(reason)));
                }
            }
        }

        // An earlier grant is carried out even if a lost worker has come back since.
        if shards.is_empty() {
            if let Some(objection) = facts.objection() {
                return Ok(objection);
            }
            if births.is_empty() {
                let reason = "each of its shards has a majority, or a replica with later writes";
                return Ok(RecoveryDecision::Refused(reason.into()));
            }
            shards.extend(births.keys());
            let (epoch, worker) = (metadata.map().epoch, registration(&request.worker));
            // A misspelt name must not keep a later worker out. An outdated map may lack a name.
            let is_known = |it: &NodeId| facts.is_map_outdated() || metadata.worker(*it).is_some();
            let lost = lost.iter().copied().filter(is_known).gather();
            let in_doubt =
                constraints::in_doubt(&metadata, request, &births, facts.is_map_outdated());
            let survival = Survival { epoch, worker, lost, births, in_doubt };
            self.propose(&Command::RecoverShards(Box::new(survival)), timeout).await?;
            let (worker, lost) = (&request.worker.name, request.lost.join(", "));
            tracing::warn!(%worker, %lost, "shards continue from one worker; add workers now");
        }
        // No replica of these shards runs before the answer, so none has dropped documents yet.
        for keep in layouts::to_keep(&self.group.state(), (request, &shards), answers) {
            self.propose(&keep, timeout).await?;
        }
        Ok(RecoveryDecision::Granted(self.group.state().grant(shards)))
    }
}

impl Facts<'_> {
    fn is_map_outdated(&self) -> bool {
        self.generation > self.metadata.generation()
    }

    /// What keeps the masters from giving up the lost workers.
    fn objection(&self) -> Option<RecoveryDecision> {
        if let Some(found) = self.lost.iter().find_map(|worker| self.answers.get(worker)) {
            let name = &found.heartbeat.name;
            return Some(RecoveryDecision::Refused(format!(
                "worker '{name}' is not lost: it runs"
            )));
        }

        let mut lost = self.lost.iter().filter_map(|worker| self.metadata.worker(*worker));
        let reason = if !self.answers.contains_key(&self.survivor) {
            "the masters do not reach it".into()
        } else if self.is_map_outdated() {
            // The master of a worker that follows this recovery is this one.
            let mut others = self.answers.values().filter(|it| Some(it.follows) != self.recovery);
            let bound = others.find(|answer| answer.has_masters)?;
            format!("worker '{}' still has masters, or has just started", bound.heartbeat.name)
        } else {
            let alive = lost.find(|worker| worker.status == WorkerStatus::Alive)?;
            format!("the masters have just heard from worker '{}'", alive.name)
        };
        Some(RecoveryDecision::Waits(reason))
    }

    /// Returns the birth of the replica if the shard has to continue from it, or else what the
    /// decision waits for.
    fn birth_if_needed(
        &self,
        (shard, placement): (ShardId, &Placement),
        replica: &SurvivingReplica,
    ) -> Result<Option<Epoch>, String> {
        let holders = || self.answers.iter().filter(|(_, it)| it.replicas.contains_key(&shard));
        let answers = |voter: &&NodeId| holders().any(|(_, it)| it.replicas[&shard] == **voter);
        let has_majority =
            replica.voters.iter().all(|set| 2 * set.iter().filter(answers).count() > set.len());

        // The survivor may have missed that the group has other members now.
        let others = || holders().filter(|(worker, _)| **worker != self.survivor);
        let kept = self.metadata.settings().map_or(0, |settings| settings.replicas as usize);
        let is_superseded = 2 * others().count() > kept
            || others().any(|(worker, it)| {
                placement.replicas.keys().eq([worker])
                    || it.heartbeat.shards.get(&shard).is_some_and(|it| it.applied > replica.last)
            });
        let is_placed =
            self.is_map_outdated() || placement.replica_of(self.survivor) == Some(replica.id);
        if has_majority || is_superseded || !is_placed {
            return Ok(None);
        }

        let unnamed = |who: String| {
            format!(
                "{who} has a replica of shard {shard} and does not answer; start it, or repeat \
                 `psdb-server recover` with its name in --lost"
            )
        };
        let mut placed =
            self.metadata.workers().filter(|it| placement.address_of(it.node).is_some());
        let is_known = |it: NodeId| self.answers.contains_key(&it) || self.lost.contains(&it);
        if let Some(worker) = placed.find(|worker| !is_known(worker.node)) {
            return Err(unnamed(format!("worker '{}'", worker.name)));
        }
        let epoch = self.metadata.map().epoch;
        let birth = |worker, voter| birth_of((worker, voter), placement, epoch, self.generation);
        let is_lost = |voter: &NodeId| {
            self.lost.iter().any(|worker| placement.replica_of(*worker) == Some(*voter))
                || self.lost.iter().any(|worker| birth(*worker, *voter).is_some())
        };
        let mut silent = replica.voters.iter().flatten().filter(|voter| !answers(voter));
        if self.is_map_outdated() && !silent.all(is_lost) {
            return Err(unnamed("a worker that this master does not know".into()));
        }
        let too_old = || format!("the map of shard {shard} is too old here");
        birth(self.survivor, replica.id).map(Some).ok_or_else(too_old)
    }
}

/// Whether the map has left the shard to this replica, and its log does not say so yet.
fn is_granted(placement: &Placement, replica: &SurvivingReplica) -> bool {
    let members = placement.moved().members();
    let mut others = replica.voters.iter().flatten().filter(|it| **it != replica.id).peekable();
    placement.members().into_keys().eq([replica.id])
        && others.peek().is_some()
        && others.all(|voter| !members.contains_key(voter))
}
