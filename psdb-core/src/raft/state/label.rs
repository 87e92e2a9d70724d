//! The label of a page file: its group and its cluster.
//!
//! A file that was copied from another shard or cluster has right checksums, and wrong documents.
//! Its label makes the start fail as with any damage, so the replica is rebuilt.
//!
//! A file of release 0.1.1 gets its label with its next checkpoint. That release ignores labels.

use super::raft_state::STATE_TREE;
use super::replica::ReplicaPlace;
use super::state_machine::StateError;
use crate::storage::{Identity, Snapshot, StorageError, Store};

/// Reads one number of the label that a file at this place must have; `None` if it is not known.
type Own = fn(&ReplicaPlace) -> Option<u64>;

const NUMBERS: [(&str, Own); 2] = [("group", |place| Some(place.group.0)), ("cluster", cluster)];

/// Refuses the page file of another group or cluster.
pub(crate) fn check(trees: &Snapshot, place: &ReplicaPlace) -> Result<(), StateError> {
    for (key, own) in NUMBERS {
        if let Some(found) = trees.get(STATE_TREE, key.as_bytes())?
            && own(place).is_some_and(|own| own.to_be_bytes() != found[..])
        {
            let reason = format!("it is the page file of another {key}");
            return Err(StorageError::corrupt(&place.path(), 0, reason).into());
        }
    }
    Ok(())
}

/// Adds what the label of a file lacks.
pub(super) fn complete(trees: &mut Store, place: &ReplicaPlace) -> Result<(), StateError> {
    for (key, own) in NUMBERS {
        if trees.get(STATE_TREE, key.as_bytes())?.is_none()
            && let Some(own) = own(place)
        {
            trees.insert(STATE_TREE, key.as_bytes(), &own.to_be_bytes())?;
        }
    }
    Ok(())
}

/// A new node learns its cluster after its start.
fn cluster(place: &ReplicaPlace) -> Option<u64> {
    Identity::read(&place.env, place.dir.parent()?).ok()??.cluster
}
