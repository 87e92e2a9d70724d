//! Finds files that a data directory should have, and does not have.

use std::path::Path;

use psdb::Error;
use psdb::env::Env;
use psdb::internal::metadata::Metadata;
use psdb::internal::protocol::DatabaseState;
use psdb::internal::raft::Offline;
use psdb::internal::storage::{Identity, RecoveredStream};
use psdb::internal::types::GroupId;

use super::Damage;
use crate::failure::Failure;

/// The damage of a directory whose identity is missing or cannot be read.
pub(super) fn identity(offline: &Offline, directory: &Path) -> Result<Option<Damage>, Failure> {
    match Identity::read(&Env::real(), directory) {
        Ok(None) if !offline.groups().map_err(Error::from)?.is_empty() => {
            let path = directory.join("identity").display().to_string();
            let reason = "the file is missing, so the node is not recognized when it starts";
            Ok(Some(Damage::new(&path, 0, reason.into())))
        }
        Ok(_) => Ok(None),
        Err(error) => Damage::of_error(error).map(Some),
    }
}

/// The page files that the databases of an embedded directory have lost. Only the metadata knows of
/// them, if the log is missing too.
pub(super) fn page_files(offline: &Offline, directory: &Path) -> Result<Vec<Damage>, Failure> {
    let salvaged = offline.salvage::<Metadata>(GroupId::METADATA, &RecoveredStream::default());
    let metadata = salvaged.ok().and_then(|salvaged| salvaged.state.ok());
    let identity = Identity::read(&Env::real(), directory).ok().flatten();
    let (Some(metadata), Some(identity)) = (metadata, identity) else { return Ok(Vec::new()) };
    // The shards of a master's databases are in other directories.
    if !metadata.workers().any(|worker| worker.directory == identity.directory) {
        return Ok(Vec::new());
    }

    let groups = offline.groups().map_err(Error::from)?;
    let mut damages = Vec::new();
    for info in metadata.databases().map(|record| &record.info) {
        let needed = info.shards.iter().filter(|_| info.state == DatabaseState::Ready);
        for group in needed.map(|shard| GroupId::of_shard(*shard)) {
            if !groups.contains(&group) {
                let name = &info.name;
                let reason = format!("the file is missing, and with it documents of '{name}'");
                damages.push(Damage::new(&offline.path(group).display().to_string(), 0, reason));
            }
        }
    }
    Ok(damages)
}
