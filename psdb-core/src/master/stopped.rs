//! What an operator can do with the directory of a stopped master: recover the cluster from it,
//! and reset a password.
//!
//! Neither changes the metadata on this disk. A recovery changes the members in the log; the master
//! does the rest when it runs (`recovery`). A reset is a note that the node turns into an ordinary
//! change of users, so all masters apply it.
//!
//! Invariant: after a crash at any moment, repeating the call gives the same result.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::admission::peer_records::remove_all_others;
use crate::env::Env;
use crate::metadata::Metadata;
use crate::protocol::{Hidden, Recovery};
use crate::raft::{LogEnd, Offline};
use crate::storage::{Directory, Identity, check_not_discarded, read_note, write_note};
use crate::types::{Address, Error, Generation, GroupId, NodeId, Result, Timestamp};

/// The directory of a master that does not run. It is locked until this is dropped.
pub struct StoppedMaster {
    env: Env,
    path: PathBuf,
    offline: Offline,
    name: String,
    end: LogEnd,
    metadata: Metadata,
}

/// A new password that waits in the directory of a master.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PasswordReset {
    /// The user's name.
    pub user: String,
    /// The hash of the password.
    pub password: Hidden<String>,
    /// The version of the rules that has set the lost password. A later one is not replaced.
    pub replaces: u64,
}

impl StoppedMaster {
    /// Locks and reads a directory. This blocks, and changes no data.
    ///
    /// # Errors
    ///
    /// [`Error::DirectoryInUse`]; [`Error::WrongIdentity`] if it is not that of a member of the
    /// masters; [`Error::Corrupt`], [`Error::Storage`].
    pub fn open(env: &Env, path: &Path) -> Result<StoppedMaster> {
        let refused = |reason: &str| Error::WrongIdentity {
            path: path.display().to_string(),
            reason: reason.to_owned(),
            stale: false,
        };
        let no_master = || refused("it has no data of a master; name the directory of one");
        let name = Identity::read(env, path)?.ok_or_else(no_master)?.node;
        let offline = Offline::open(env, path)?;
        let env = &offline.env().clone();
        check_not_discarded(env, path)?;

        let group = GroupId::METADATA;
        let (_, logs) = offline.log()?;
        if let Some(error) = offline.unmatched(&logs)?.into_iter().next() {
            return Err(error);
        }
        // An embedded database has shards, too.
        let log = logs.get(&group).filter(|_| logs.len() == 1).ok_or_else(no_master)?;
        let end = offline.log_end(group, log)?.ok_or_else(no_master)?;
        let read = offline.salvage::<Metadata>(group, log).map_err(|error| error.to_public())?;
        let metadata = read.state.map_err(|(_, reason)| Error::Corrupt {
            path: offline.path(group).display().to_string(),
            offset: 0,
            reason,
        })?;

        let node = NodeId::from_name(&name);
        if !end.members.contains_key(&node) || metadata.is_retired_master(node) {
            return Err(refused("its master was removed, or never added; use another master"));
        }
        if metadata.map().shards.is_empty() {
            return Err(refused("its master knows no shards yet; use another master"));
        }
        Ok(StoppedMaster { env: env.clone(), path: path.to_owned(), offline, name, end, metadata })
    }

    /// The master's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The metadata, with all entries of the log applied.
    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// The time of the last change that this master knows.
    pub fn last_change(&self) -> Timestamp {
        self.end.time
    }

    /// The addresses of the other masters.
    pub fn others(&self) -> Vec<Address> {
        let own = NodeId::from_name(&self.name);
        let others = self.end.members.iter().filter(|(node, _)| **node != own);
        others.map(|(_, address)| address.clone()).collect()
    }

    /// Whether it is the only master since a recovery that is later than number `after`.
    pub fn is_recovered(&self, after: u32) -> bool {
        self.end.members.len() == 1 && self.end.generation > Generation(after)
    }

    /// Makes it the only master, unless [`StoppedMaster::is_recovered`]. `after` is the number of
    /// a recovery that it does not know and that it replaces, or 0.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`] if `after` is too high; [`Error::Storage`].
    pub async fn recover(self, after: u32) -> Result<()> {
        let node = NodeId::from_name(&self.name);
        if !self.is_recovered(after) {
            let before = self.end.generation.max(Generation(after));
            if before >= Generation::LAST {
                let reason = format!("there is no recovery {after}");
                return Err(Error::InvalidRequest { reason });
            }
            let generation = Generation(before.0 + 1);
            let recovery = Recovery { generation, id: self.env.random_u64().max(1) };
            write_note(&self.env, &self.path, Recovery::FILE_NAME, &recovery)?;
            self.offline.continue_alone((GroupId::METADATA, &self.end), node, generation).await?;
        }
        // The log decides whether the recovery has happened. Before that no master may be refused.
        remove_all_others((&self.env, &self.path), node, &self.end.members)
    }

    /// Leaves a new password for the next start of the node, in place of one that waits for the
    /// same user.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`], [`Error::Storage`].
    pub fn reset_password(&self, reset: PasswordReset) -> Result<()> {
        let waiting = read_note(&self.env, &self.path, PasswordReset::FILE_NAME)?;
        let mut waiting: Vec<PasswordReset> = waiting.unwrap_or_default();
        waiting.retain(|other| other.user != reset.user);
        waiting.push(reset);
        write_note(&self.env, &self.path, PasswordReset::FILE_NAME, &waiting)
    }
}

impl PasswordReset {
    const FILE_NAME: &str = "password-reset";

    /// Returns the resets that wait in a directory.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`], [`Error::Storage`].
    pub async fn waiting_in(directory: &Directory) -> Result<Vec<PasswordReset>> {
        Ok(directory.read_note(PasswordReset::FILE_NAME).await?.unwrap_or_default())
    }

    /// Removes the resets from a directory, durably.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub async fn remove_from(directory: &Directory) -> Result<()> {
        directory.remove_note(PasswordReset::FILE_NAME).await
    }
}
