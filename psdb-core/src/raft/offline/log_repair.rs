//! A planned repair of a log. The caller can ask the operator before it drops writes.
//!
//! Invariant: a worker's directory has its note before it has a log that lacks writes.

use std::collections::BTreeMap;

use super::Offline;
use crate::raft::home::log_damage::Salvage;
use crate::storage::{RecoveredStream, Wal, write_note};
use crate::types::{GroupId, Result};

/// The note of a worker that has to tell the masters that a repair has dropped writes.
pub(crate) const LOST_WRITES_NOTE: &str = "lost-writes";

/// A log that is ready to replace a missing or damaged one.
#[must_use = "nothing is changed until it is applied"]
pub struct LogRepair<'a> {
    pub(super) offline: &'a Offline,
    pub(super) log: NewLog,
    pub(super) shortened: Vec<GroupId>,
}

pub(super) enum NewLog {
    /// It begins where the page files end.
    Empty(BTreeMap<u64, RecoveredStream>),
    Salvaged(Salvage),
}

impl LogRepair<'_> {
    /// Returns the groups that may lose writes.
    pub fn shortened(&self) -> &[GroupId] {
        &self.shortened
    }

    /// Writes the log.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Storage`].
    pub fn apply(self) -> Result<()> {
        let Offline { env, dir, .. } = self.offline;
        let streams = match &self.log {
            NewLog::Empty(streams) => streams,
            NewLog::Salvaged(salvage) => &salvage.log.streams,
        };
        // A master in this directory learns of the loss from its own log.
        if !self.shortened.is_empty() && !streams.contains_key(&GroupId::METADATA.0) {
            write_note(env, dir, LOST_WRITES_NOTE, &())?;
        }

        match &self.log {
            NewLog::Empty(streams) => Ok(Wal::make(env, &dir.join("wal"), streams)?),
            NewLog::Salvaged(salvage) => salvage.replace_log(env, dir),
        }
    }
}
