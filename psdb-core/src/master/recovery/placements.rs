//! Derives the shard map and the databases from the answers of the workers.
//!
//! A group knows its voters by their Raft ids, and a map has workers and births. An id is a hash of
//! both, so a birth that the survivor has missed is found by trying the epochs.
//!
//! Invariants:
//! 1. Every voter on a worker that has answered is in the map, so the worker keeps that replica.
//! 2. A voter that cannot be found is replaced by a replica with a new id, never by an empty one
//!    with its id.

use std::collections::BTreeMap;

use crate::metadata::{FoundDatabase, Metadata};
use crate::protocol::{ShardSurvey, WorkerSurvey};
use crate::sharding::{Move, Placement};
use crate::sorted::{Sort as _, SortedMap};
use crate::types::{Address, DatabaseId, Epoch, Generation, NodeId, ShardId};

/// How many maps of a generation the survivor may have missed.
const MISSED_EPOCHS: u64 = 100_000;

pub(super) type Answers = SortedMap<NodeId, WorkerSurvey>;
type Derived = (BTreeMap<ShardId, Placement>, BTreeMap<DatabaseId, FoundDatabase>);

/// Checks that the workers that have answered can have a majority of each shard.
pub(super) fn check_enough_replicas(metadata: &Metadata, answers: &Answers) -> Result<(), String> {
    for (shard, placement) in metadata.map().shards.range(..shard_end(metadata, answers)) {
        let found = answers.values().filter(|answer| answer.replicas.contains_key(shard)).count();
        if found <= placement.replicas.len() / 2 {
            return Err(too_few(*shard, found, placement.replicas.len()));
        }
    }
    Ok(())
}

/// Returns the placements and the databases, or what is missing for them. Unless `needs_all`, most
/// voters of each shard are enough.
pub(super) fn derive(
    metadata: &Metadata,
    generation: Generation,
    answers: &Answers,
    needs_all: bool,
) -> Result<Derived, String> {
    let (mut placements, mut databases) = Derived::default();
    for shard in &(0..shard_end(metadata, answers).0).map(ShardId).collect::<Vec<_>>() {
        let reports = answers.values().filter_map(|answer| {
            let term = answer.heartbeat.shards.get(shard).map(|load| load.term);
            Some((term, answer.led.get(shard)?))
        });
        let newest = reports.max_by_key(|(term, _)| *term);
        let (_, led) = newest.ok_or_else(|| format!("shard {shard} has no leader"))?;

        let holds =
            |voter: &&NodeId| answers.values().any(|it| it.replicas.get(shard) == Some(voter));
        let found = led.voters.keys().filter(holds).count();
        if found <= led.voters.len() / 2 || (needs_all && found < led.voters.len()) {
            return Err(too_few(*shard, found, led.voters.len()));
        }
        placements.insert(*shard, place(metadata, generation, answers, (*shard, led))?);

        for (id, definitions) in &led.databases {
            let database = databases.entry(*id).or_default();
            database.shards.push(*shard);
            if definitions.0 >= database.definitions.0 {
                database.definitions.clone_from(definitions);
            }
        }
    }
    Ok((placements, databases))
}

/// The number behind the last shard. The survivor may have missed shards that were added, or logged
/// some that no worker has heard of.
fn shard_end(metadata: &Metadata, answers: &Answers) -> ShardId {
    let reported = answers.values().flat_map(|answer| answer.replicas.keys());
    let known = metadata.announced_shards().min(metadata.map().shards.len() as u32);
    ShardId(reported.map(|shard| shard.0 + 1).fold(known, u32::max))
}

fn place(
    metadata: &Metadata,
    generation: Generation,
    answers: &Answers,
    (shard, led): (ShardId, &ShardSurvey),
) -> Result<Placement, String> {
    let old = &metadata.map().shards.get(&shard).cloned().unwrap_or_default();
    let answering = answers.iter().map(|(node, it)| (*node, &it.heartbeat.address));
    let silent = metadata.workers().filter(|worker| !answers.contains_key(&worker.node));
    let workers: Vec<_> = answering.chain(silent.map(|it| (it.node, &it.address))).collect();

    // The voters, as births, workers and addresses.
    let mut seats: Vec<(Epoch, NodeId, Address)> = Vec::new();
    for &(worker, at) in &workers {
        let voter = match answers.get(&worker) {
            Some(answer) => answer.replicas.get(&shard).copied(),
            None => old.replica_of(worker),
        };
        let Some(voter) = voter.filter(|voter| led.voters.contains_key(voter)) else { continue };
        let birth = birth_of((worker, voter), old, metadata.map().epoch, generation);
        let birth = birth.ok_or_else(|| format!("the map of shard {shard} is too old here"))?;
        seats.push((birth, worker, at.clone()));
    }
    // A shard that was recovered from one replica may have fewer than the cluster keeps.
    let kept = metadata.settings().map_or(0, |settings| settings.replicas as usize);
    for &(worker, at) in &workers {
        if seats.len() < kept.min(led.voters.len()) && seats.iter().all(|seat| seat.1 != worker) {
            seats.push((Epoch(generation.first()), worker, at.clone()));
        }
    }

    // In the middle of a move the group has one voter more. The youngest one is the new one.
    seats.sort_small_by(|a, b| a.0.cmp(&b.0));
    let incoming = if seats.len() > kept { seats.pop() } else { None };
    let leaving = old.moving.as_ref().map(|moving| moving.from);
    let from = seats.iter().find(|seat| Some(seat.1) == leaving).or(seats.first());
    let moving = from.zip(incoming).map(|(from, (birth, to, address))| Move {
        from: from.1,
        to,
        address,
        birth,
    });

    let mut placement =
        Placement { founders: old.founders.clone(), moving, ..Placement::default() };
    for (birth, worker, address) in seats {
        placement.replicas.insert(worker, address);
        if birth.0 > 0 {
            placement.births.insert(worker, birth);
        }
    }
    Ok(placement)
}

/// Finds the epoch at which `worker` got the replica `voter`. `known` is the epoch of `old`.
pub(super) fn birth_of(
    (worker, voter): (NodeId, NodeId),
    old: &Placement,
    known: Epoch,
    generation: Generation,
) -> Option<Epoch> {
    let incoming = old.moving.iter().map(|moving| moving.birth);
    let seen = old.births.values().copied().chain(incoming).chain([Epoch(0)]);

    // The survivor's last maps may never have been committed, so their epochs are tried too.
    let generations = (Generation::of(known.0).0..generation.0).map(Generation);
    let missed = generations.flat_map(|generation| {
        let first = generation.first();
        (first..first.max(known.0) + MISSED_EPOCHS).map(Epoch)
    });
    seen.chain(missed).find(|birth| worker.replica(*birth) == voter)
}

fn too_few(shard: ShardId, found: usize, all: usize) -> String {
    format!(
        "{found} of {all} replicas of shard {shard} answer; start the workers with this release. If \
         they are lost permanently, run `psdb-server recover --lost` on a surviving worker"
    )
}
