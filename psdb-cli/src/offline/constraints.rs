//! Finds and repairs the constraints of an embedded database that may not hold.
//!
//! [`ConstraintAudit`] finds them in the files. The repair opens the database, and checks its
//! documents as the creation of a constraint does.

use std::collections::BTreeMap;
use std::path::Path;

use psdb::env::Env;
use psdb::internal::metadata::Metadata;
use psdb::internal::raft::{Offline, StateError, StateMachine};
use psdb::internal::shard::Shard;
use psdb::internal::storage::{PageCache, RecoveredStream, Snapshot, Store};
use psdb::internal::types::GroupId;
use psdb::internal::worker::{ConstraintAudit, UnsoundConstraint};
use psdb::{Cluster, Error};

use super::is_only_worker;
use super::prepared::trees_of;
use crate::failure::Failure;
use crate::output::simple::plural;

/// The files of a directory that has no damage.
pub(super) struct SoundFiles<'a> {
    pub(super) offline: &'a Offline,
    pub(super) log: &'a BTreeMap<GroupId, RecoveredStream>,
    /// The last entry of the log that each page file has.
    pub(super) applied: &'a BTreeMap<GroupId, u64>,
}

impl SoundFiles<'_> {
    /// Returns the constraints that need a repair. Only an embedded directory has all shards.
    pub(super) fn unsound(&self, directory: &Path) -> Result<Vec<UnsoundConstraint>, Failure> {
        let failed = |error: StateError| Error::Storage {
            reason: format!("could not compare the unique indexes with the documents: {error}"),
        };
        let metadata = self.metadata().map_err(failed)?;
        if !is_only_worker(&metadata, directory) {
            return Ok(Vec::new());
        }

        let mut audit = ConstraintAudit::of(&metadata);
        for (group, log) in self.log {
            if group.shard().is_some_and(|shard| audit.needs(shard)) {
                self.add_shard(&mut audit, *group, log).map_err(failed)?;
            }
        }
        Ok(audit.finish())
    }

    fn metadata(&self) -> Result<Metadata, StateError> {
        let Some(log) = self.log.get(&GroupId::METADATA) else { return Ok(Metadata::default()) };
        if let Some(trees) = self.complete_checkpoint(GroupId::METADATA, log)? {
            return Metadata::open(&trees);
        }
        let state = self.offline.salvage::<Metadata>(GroupId::METADATA, log)?.state;
        state.map_err(|(_, reason)| StateError::Decode { what: "the metadata", reason })
    }

    fn add_shard(
        &self,
        audit: &mut ConstraintAudit,
        group: GroupId,
        log: &RecoveredStream,
    ) -> Result<(), StateError> {
        match self.complete_checkpoint(group, log)? {
            Some(trees) => audit.add(&trees),
            None => audit.add(trees_of(&self.offline.salvage::<Shard>(group, log)?)),
        }
    }

    /// The trees of a page file that has the whole log. Reading them needs no temporary copy.
    fn complete_checkpoint(
        &self,
        group: GroupId,
        log: &RecoveredStream,
    ) -> Result<Option<Snapshot>, StateError> {
        let last = log.entries.keys().next_back();
        if self.applied.get(&group).is_none_or(|applied| last > Some(applied)) {
            return Ok(None);
        }
        let env = self.offline.env();
        let cache = PageCache::for_process(env, None);
        Ok(Some(Store::view_file(&**env.disk(), &self.offline.path(group), cache)?))
    }
}

/// Says what is wrong with a constraint, and what repairs it.
pub(super) fn reason(UnsoundConstraint { what, unclaimed, .. }: &UnsoundConstraint) -> String {
    let fault = match unclaimed {
        Some(count) => format!("lacks the values of {}", plural(*count, "documents")),
        None => "is not ready, because writes were lost".to_owned(),
    };
    format!("{what} {fault}; run `psdb check --repair`")
}

/// Repairs each constraint, and returns the results in their order. The directory must be unlocked.
pub(super) async fn repair(
    env: &Env,
    directory: &Path,
    unsound: &[UnsoundConstraint],
) -> Result<Vec<psdb::Result<()>>, Failure> {
    let cluster = Cluster::open_in(env.clone(), directory).await?;
    let mut results = Vec::new();
    for UnsoundConstraint { database, name, .. } in unsound {
        results.push(cluster.client().database(database).recheck_constraint(name).await);
    }
    cluster.close().await?;
    Ok(results)
}
