//! Peer records: what a master keeps, on its own disk, about all masters that have introduced
//! themselves to it.
//!
//! A master whose directory was wiped or restored from a copy has forgotten its votes and the
//! entries that it acknowledged. With its vote the group could elect a leader whose log lacks
//! committed entries. A master cannot notice this itself, so the others remember for it: they
//! record with which *directory number*, and at which *start*, each name was last seen.
//!
//! ```text
//! introduction ─► check against the records ─► record it, durably ─► admit
//!                        └─► refuse, and say what to do
//! ```
//!
//! The records are not part of the replicated metadata. They are needed when there is no leader,
//! such as after a power cut of all masters, and a change must be durable before the new master
//! votes. In the group's log, reading and writing them would both need a majority.
//!
//! Invariants:
//! 1. A master is admitted only after its start was written to disk.
//! 2. For each name only one directory is admitted, with its starts in order, and with a log that
//!    is never shorter than it was reported before. (The directory may change as long as neither
//!    side has ever voted.)
//! 3. A name that was removed from the group is never admitted again, from any directory. Until it
//!    has lost its vote, its own directory is still admitted: the removal may need that vote.
//!
//! **See also:** `master/admission/mod.rs`: when a master introduces itself, and which masters have
//! to admit it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::env::Env;
use crate::env::lock::{Mutex, rank};
use crate::protocol::{Introduction, Stage};
use crate::sorted::{SortedMap, SortedSet};
use crate::storage::{Directory, read_note, write_note};
use crate::types::{Address, Error, LogIndex, NodeId, Result};

/// The file of the records, in the data directory.
const FILE_NAME: &str = "masters";

/// What one master knows of all others.
pub(crate) struct PeerRecords {
    directory: Directory,
    records: Mutex<StoredRecords, rank::RollPage>,
    /// Locked while a change is checked and written, so that changes come one after another.
    writing: tokio::sync::Mutex<()>,
}

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct StoredRecords {
    /// Whether this master has ever had a replica of the metadata.
    entered: bool,
    /// Founders that had not introduced themselves yet when this master got its replica.
    awaited: SortedSet<Address>,
    /// The voters, as this master last knew them.
    voters: BTreeMap<NodeId, Address>,
    /// The numbers of the names that were removed from the group, or are being removed.
    removed: BTreeSet<NodeId>,
    /// How each master was last seen, by name.
    peers: BTreeMap<String, PeerRecord>,
}

/// How a master was last seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PeerRecord {
    address: Address,
    directory: u64,
    incarnation: u64,
    start: u64,
    stage: Stage,
    /// The last entry that it has applied: its disk has the log up to there.
    applied: LogIndex,
}

impl PeerRecords {
    /// Reads the records in `directory`. They are empty if it has none.
    pub(crate) async fn open(directory: Directory) -> Result<PeerRecords> {
        let records = directory.read_note(FILE_NAME).await?.unwrap_or_default();
        Ok(PeerRecords {
            directory,
            records: Mutex::new(records),
            writing: tokio::sync::Mutex::default(),
        })
    }

    /// Whether this master has noted that it has a replica.
    pub(crate) fn has_entered(&self) -> bool {
        self.records.lock().entered
    }

    /// The voters as this master last knew them; empty if it has never known any.
    pub(crate) fn voters(&self) -> BTreeMap<NodeId, Address> {
        self.records.lock().voters.clone()
    }

    /// The last known addresses of all that may still be masters.
    pub(crate) fn addresses(&self) -> SortedSet<Address> {
        let records = self.records.lock();
        let known = records.peers.values().map(|known| known.address.clone());
        known.chain(records.voters.values().cloned()).collect()
    }

    /// The numbers of the names that were removed from the group.
    pub(crate) fn removed(&self) -> BTreeSet<NodeId> {
        self.records.lock().removed.clone()
    }

    /// The names of the masters, by their numbers.
    pub(crate) fn names(&self) -> SortedMap<NodeId, String> {
        let records = self.records.lock();
        records.peers.keys().map(|name| (NodeId::from_name(name), name.clone())).collect()
    }

    /// Checks the introduction of a master and records it, durably.
    ///
    /// # Errors
    ///
    /// [`Error::WrongIdentity`] when it must not be a master, [`Error::Storage`].
    pub(crate) async fn admit(&self, who: &Introduction) -> Result<()> {
        let cluster = self.directory.identity().cluster;
        let Introduction { address, directory, incarnation, start, stage, .. } = who.clone();
        let applied = who.applied;
        let peer = PeerRecord { address, directory, incarnation, start, stage, applied };
        self.change(|records| {
            check_introduction(records, cluster, who)?;
            records.awaited.remove(&who.address);
            records.peers.insert(who.name.clone(), peer);
            Ok(())
        })
        .await
    }

    /// Notes that this master is about to start its replica, with founders at these addresses.
    pub(crate) async fn note_entered(&self, founders: &SortedSet<Address>) -> Result<()> {
        self.change(|records| {
            if !records.entered {
                let known: SortedSet<_> =
                    records.peers.values().map(|known| &known.address).collect();
                let unknown = founders.iter().filter(|founder| !known.contains(founder));
                records.awaited = unknown.cloned().collect();
                records.entered = true;
            }
            Ok(())
        })
        .await
    }

    /// Notes the voters and the removed masters, and forgets how the removed ones were last seen.
    pub(crate) async fn follow(
        &self,
        voters: &BTreeMap<NodeId, Address>,
        removed: &BTreeSet<NodeId>,
    ) -> Result<()> {
        self.change(|records| {
            records.follow(voters, removed);
            Ok(())
        })
        .await
    }

    /// Changes the records, durably, unless `change` refuses.
    async fn change(&self, change: impl FnOnce(&mut StoredRecords) -> Result<()>) -> Result<()> {
        let _one_at_a_time = self.writing.lock().await;
        let before = self.records.lock().clone();
        let mut records = before.clone();
        change(&mut records)?;
        if records != before {
            self.directory.write_note(FILE_NAME, &records).await?;
            *self.records.lock() = records;
        }
        Ok(())
    }
}

impl StoredRecords {
    fn follow(&mut self, voters: &BTreeMap<NodeId, Address>, removed: &BTreeSet<NodeId>) {
        self.voters.clone_from(voters);
        self.removed.extend(removed);
        self.peers.retain(|name, _| {
            let node = NodeId::from_name(name);
            !self.removed.contains(&node) || voters.contains_key(&node)
        });
    }
}

/// Notes in the directory of the stopped master `own` that all other masters are removed: the
/// `members` of its log, and those that it has met.
pub(crate) fn remove_all_others(
    (env, path): (&Env, &Path),
    own: NodeId,
    members: &BTreeMap<NodeId, Address>,
) -> Result<()> {
    let mut records: StoredRecords = read_note(env, path, FILE_NAME)?.unwrap_or_default();
    let met = records.peers.keys().map(|name| NodeId::from_name(name));
    let known = members.keys().chain(records.voters.keys()).copied().chain(met);
    let others = known.filter(|node| *node != own).collect();
    let mut voters = members.clone();
    voters.retain(|node, _| *node == own);
    if members.len() == 1 && records.voters == voters {
        // It is done. A master that it has met since then waits to be added.
        return Ok(());
    }
    records.follow(&voters, &others);
    records.awaited.clear();
    write_note(env, path, FILE_NAME, &records)
}

/// Checks by the records whether a master that introduces itself may be one.
fn check_introduction(
    records: &StoredRecords,
    cluster: Option<u64>,
    who: &Introduction,
) -> Result<()> {
    let Introduction { name, directory, incarnation, start, .. } = who;

    let node = NodeId::from_name(name);
    let still_votes = records.voters.contains_key(&node) && who.stage == Stage::Member;
    if records.removed.contains(&node) && !still_votes {
        return Err(refused(who, "it was removed, and its name is used up", Remedy::Add));
    }

    if let (Some(own), Some(theirs)) = (cluster, who.cluster)
        && own != theirs
    {
        let reason = format!(
            "it belongs to cluster {theirs:016x}, but the masters it asks to cluster {own:016x}"
        );
        return Err(refused(who, &reason, Remedy::Replace));
    }

    // A name without a record.
    let Some(known) = records.peers.get(name) else {
        let expected = who.joins || records.awaited.contains(&who.address);
        if records.entered && who.stage == Stage::New && !expected {
            let reason = "the cluster was founded without it, or before it lost its data";
            return Err(refused(who, reason, Remedy::Replace));
        }
        return Ok(());
    };

    // Another directory than before.
    let neither_has_voted = !records.entered && known.stage == Stage::New;
    if known.directory != *directory && !neither_has_voted {
        let reason = format!(
            "it has the number {directory:016x}, but the other masters know {:016x}: its data \
             was lost or it belongs to another master",
            known.directory
        );
        return Err(refused(who, &reason, Remedy::Replace));
    }
    if known.directory != *directory {
        return Ok(());
    }

    // The same directory, but older than it was.
    let start_was_used = *incarnation < known.incarnation
        || (*incarnation == known.incarnation && *start != known.start);
    if start_was_used {
        let reason = format!(
            "its start number {incarnation} was used before (the last one known is {}), so it was \
             restored from an older copy and has forgotten what it voted for",
            known.incarnation
        );
        return Err(refused(who, &reason, Remedy::Discard));
    }
    if who.reached < known.applied {
        let reason = format!(
            "its log ends at {}, but it had applied {} already, so it was restored from an older \
             copy and has forgotten what it voted for",
            who.reached, known.applied
        );
        return Err(refused(who, &reason, Remedy::Discard));
    }
    if who.stage < known.stage {
        return Err(refused(who, "its log was lost", Remedy::Replace));
    }
    Ok(())
}

/// What an operator has to do when a master is refused.
#[derive(Clone, Copy)]
enum Remedy {
    /// Add a master under a new name. The old name is already removed from the group.
    Add,
    /// Remove the name from the group first, then add a master under a new one.
    Replace,
    /// The same, and never use the directory again. Its start number grows with every attempt, and
    /// would in the end be larger than the recorded one.
    Discard,
}

fn refused(who: &Introduction, reason: &str, remedy: Remedy) -> Error {
    let name = &who.name;
    let first = match remedy {
        Remedy::Add => String::new(),
        Remedy::Replace | Remedy::Discard => {
            format!("`master remove {name}` if it is one of the masters, then ")
        }
    };
    Error::WrongIdentity {
        path: format!("of master '{name}'"),
        reason: format!(
            "{reason}; {first}start one under a new name with an empty directory and --join, and \
             `master add` it"
        ),
        stale: matches!(remedy, Remedy::Discard),
    }
}

/// The error of a master whose own records say that it had a log, which is missing now.
pub(crate) fn log_lost(name: &str, directory: &Directory) -> Error {
    Error::WrongIdentity {
        path: directory.path().display().to_string(),
        reason: format!(
            "the log of master '{name}' is gone, and with it what it voted for; \
             `master remove {name}`, then start one under a new name with an empty directory and \
             --join, and `master add` it"
        ),
        stale: false,
    }
}

#[cfg(test)]
mod tests;
