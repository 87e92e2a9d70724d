//! What the groups of a node do with a damaged log when they start.
//!
//! | damage | the replica |
//! |---|---|
//! | in entries that its checkpoint has | purges them, and starts |
//! | in later entries | waits for a copy of a state that has them (`repair::at_start`) |
//! | anywhere else, before the last segment | has lost the entries up to there, but no vote |
//! | anywhere else in the last segment | may have lost any vote and any entry: its vote is *lost* |
//!
//! Both kinds of loss are written into the log: a damaged entry is no valid frame, and a lost vote
//! is empty. So they outlast a restart.
//!
//! Invariants:
//! 1. A replica with a lost vote, or with a damaged entry that its checkpoint lacks, does not run.
//! 2. A log that may lack writes is replaced only if all its groups have other members, or if an
//!    operator asks for it.
//!
//! **See also:** `log_scrub`, which finds damage while the node runs.

use std::path::Path;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use openraft::EntryPayload;

use super::{LogHome, StartingLog, raft_state_in};
use crate::codec::frame;
use crate::env::Env;
use crate::raft::engine::members::group_name;
use crate::raft::engine::{Entry, LogId, Membership, Vote, snapshot_file};
use crate::raft::log::store::{COMMITTED_SLOT, VOTE_SLOT};
use crate::raft::state::raft_state::RaftState;
use crate::storage::wal::SalvagedLog;
use crate::storage::{PageCache, Record, RecoveredStream, StorageError, Wal, write_note};
use crate::types::{Error, GroupId, PlantedBug, Result, is_planted};

/// The note of a directory whose log may have had replicas that it lacks now.
pub(super) const LOST_REPLICAS_NOTE: &str = "log-damage";

/// Returns the indexes of the damaged entries of a log.
pub(crate) fn damaged_entries(log: &RecoveredStream) -> impl DoubleEndedIterator<Item = u64> {
    log.entries.iter().filter(|(_, payload)| !frame::is_intact(payload)).map(|(index, _)| *index)
}

pub(crate) fn has_lost_vote(log: &RecoveredStream) -> bool {
    log.slots.get(&VOTE_SLOT).is_some_and(Bytes::is_empty)
}

/// Returns the last members that a page file and the intact entries after it name.
pub(crate) fn last_members(state: &RaftState, log: &RecoveredStream) -> Membership {
    let later = log.entries.range(state.applied.map_or(0, |id| id.index + 1)..).rev();
    let mut entries = later.filter_map(|(_, payload)| frame::decode::<Entry>(payload).ok());
    let changed = entries.find_map(|entry| match entry.payload {
        EntryPayload::Membership(members) => Some(Membership::new(Some(entry.log_id), members)),
        EntryPayload::Blank | EntryPayload::Normal(_) => None,
    });
    changed.unwrap_or_else(|| state.membership.clone())
}

/// Returns why the replica of `group` cannot start from `log` and a checkpoint at `applied`.
pub(crate) fn loss_in(
    dir: &Path,
    (group, log): (GroupId, &RecoveredStream),
    applied: Option<LogId>,
) -> Option<Error> {
    let is_needed = |index: &u64| Some(*index) > applied.map(|id| id.index);
    let what = match damaged_entries(log).find(is_needed) {
        _ if has_lost_vote(log) => format!("{} may have lost votes and entries", group_name(group)),
        Some(index) => format!("entry {index} of {} is damaged", group_name(group)),
        None => return None,
    };
    let reason = format!(
        "{what}; a running node copies that from another replica. If it is the only one, {}",
        cure(dir)
    );
    Some(Error::Corrupt { path: dir.join("wal").display().to_string(), offset: 0, reason })
}

fn cure(dir: &Path) -> String {
    format!(
        "restore a backup, or run `psdb check --repair {}`, which drops the writes from there on",
        dir.display()
    )
}

/// A damaged log, and what it says about its groups.
pub(crate) struct Salvage {
    pub(crate) log: SalvagedLog,
    /// The groups of which this node has the only replica, each with its last checkpoint.
    pub(crate) alone: Vec<(GroupId, RaftState)>,
    /// Whether some group is known to have other members.
    pub(crate) has_peers: bool,
    /// Whether some group has lost the entries that name its members.
    pub(crate) has_unknown: bool,
}

impl Salvage {
    /// Reads the log and the page files in `dir`. This blocks, and changes nothing.
    pub(crate) fn read(env: &Env, dir: &Path, cache: &PageCache) -> Result<Salvage> {
        let (disk, groups) = (&**env.disk(), dir.join("groups"));
        let mut log = Wal::salvage(disk, &dir.join("wal"))?;
        if !log.is_complete {
            for group in snapshot_file::groups_in(disk, &groups)? {
                log.streams.entry(group.0).or_default();
            }
        }

        let (mut alone, mut has_peers, mut has_unknown) = (Vec::new(), false, false);
        for (stream, held) in &mut log.streams {
            if let Some(before) = log.before.get(stream) {
                take_unchanged(held, before);
            }
            // The start of the replica finds a damaged page file again.
            let state = raft_state_in(disk, &groups, GroupId(*stream), cache).unwrap_or_default();
            let members = last_members(&state, held).nodes().count();
            has_peers |= members > 1;
            has_unknown |= members == 0 && damaged_entries(held).next().is_some();
            if members == 1 {
                alone.push((GroupId(*stream), state));
            } else if !log.is_complete {
                held.slots.insert(VOTE_SLOT, Bytes::new());
            }
        }
        Ok(Salvage { log, alone, has_peers, has_unknown })
    }

    /// Replaces the damaged log. This blocks.
    pub(crate) fn replace_log(&self, env: &Env, dir: &Path) -> Result<()> {
        let is_worker = !self.log.streams.contains_key(&GroupId::METADATA.0);
        if !self.log.is_complete && self.has_peers && is_worker {
            write_note(env, dir, LOST_REPLICAS_NOTE, &())?;
        }
        Ok(Wal::replace(env, &dir.join("wal"), &self.log)?)
    }
}

/// Takes the entries from `before` the damage that no later leader can have replaced.
fn take_unchanged(log: &mut RecoveredStream, before: &RecoveredStream) {
    let committed = before.slots.get(&COMMITTED_SLOT).and_then(|it| frame::decode(it).ok());
    let vote = log.slots.get(&VOTE_SLOT).and_then(|it| frame::decode::<Vote>(it).ok());
    let is_unchanged = |id: LogId| {
        committed.is_some_and(|committed: LogId| id.index <= committed.index)
            || vote.is_some_and(|vote| vote.leader_id.term == id.leader_id.term)
    };
    for (index, payload) in log.entries.iter_mut().filter(|(_, payload)| payload.is_empty()) {
        if let Some(earlier) = before.entries.get(index)
            && frame::decode::<Entry>(earlier).is_ok_and(|entry| is_unchanged(entry.log_id))
        {
            payload.clone_from(earlier);
        }
    }
}

/// Replaces the log in `dir`, which does not open because of `damage`, if that loses no write.
/// This blocks.
pub(super) fn replace_if_safe(
    env: &Env,
    dir: &Path,
    cache: &PageCache,
    damage: StorageError,
) -> Result<()> {
    let salvage = Salvage::read(env, dir, cache)?;
    let is_safe = salvage.log.is_complete || salvage.has_peers && salvage.alone.is_empty();
    match Error::from(damage) {
        Error::Corrupt { path, offset, reason }
            if !is_safe || is_planted(PlantedBug::DamagedLogStops) =>
        {
            let reason = format!(
                "{reason}; if there is no other replica, {}. Otherwise replace this node",
                cure(dir)
            );
            Err(Error::Corrupt { path, offset, reason })
        }
        error => {
            tracing::error!(%error, "the log is damaged, and is being rewritten");
            salvage.replace_log(env, dir)
        }
    }
}

impl LogHome {
    /// Notes that this node has claimed all replicas that it should have. Until then, after damage
    /// in its log, a new replica may be one that it has forgotten.
    pub(crate) async fn claims_are_complete(&self) -> Result<()> {
        if !self.may_have_lost_replicas() {
            return Ok(());
        }
        let dir = self.dir().to_owned();
        self.with_files(move |disk| {
            let removed = disk.remove(&dir.join(LOST_REPLICAS_NOTE));
            let synced = removed.and_then(|()| disk.sync_dir(&dir));
            synced.map_err(|error| StorageError::io("remove a note in", &dir, error))
        })
        .await?;
        self.has_lost_replicas.store(false, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn may_have_lost_replicas(&self) -> bool {
        self.has_lost_replicas.load(Ordering::Relaxed)
    }
}

impl StartingLog {
    /// Purges the damaged entries, durably.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`] if the replica needs what is damaged.
    pub(crate) async fn purge_damaged(&mut self) -> Result<()> {
        let applied = self.home.raft_state(self.group).await?.applied;
        let trusted = applied.filter(|_| !is_planted(PlantedBug::DamagedLogStops));
        if let Some(loss) = loss_in(self.home.dir(), (self.group, self), trusted) {
            return Err(loss);
        }
        let Some(last) = applied.filter(|_| damaged_entries(self).next().is_some()) else {
            return Ok(());
        };

        let (stream, note) = (self.group.0, frame::encode(&last));
        self.write(vec![Record::Purge { stream, through: last.index, note }]).await?;
        let group = group_name(self.group);
        tracing::warn!(%group, "the log had damaged entries, which the page file has");
        Ok(())
    }

    /// Replaces a lost vote, durably.
    pub(crate) async fn set_vote(&mut self, vote: Vote) -> Result<()> {
        let (stream, payload) = (self.group.0, frame::encode(&vote));
        self.write(vec![Record::Slot { stream, slot: VOTE_SLOT, payload }]).await
    }
}
