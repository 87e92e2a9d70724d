//! Checks, repairs and reads the data directory of a node that does not run.
//!
//! ```text
//! check            reads all pages and pointers, then all entries, and tries to build the state of them
//! unmatched        finds missing page files, and page files that are not in the log
//! repair           rebuilds the list of used pages in place, or else makes a new file from the
//!                  intact trees, and the state machine rebuilds the others (its indexes)
//! plan_new_log     a log that begins where the page files end, for a group with one replica
//! plan_mended_log  a log without its damaged part, for a group with one replica
//! salvage          reads what can be read, and applies the log to it
//! ```
//! A new page file replaces the old one only when it is complete and durable. The old file stays,
//! with `.damaged` at the end of its name.
//!
//! **Not supported:** finding out whether the last entries of the log were committed. In a group
//! with one replica all of them were.

mod log_repair;
mod survivor;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use openraft::EntryPayload;

use crate::codec::frame;
use crate::env::Env;
use crate::raft::engine::{Batch, Entry, LogId, Request, Vote, snapshot_file};
use crate::raft::home;
use crate::raft::home::log_damage::{
    Salvage, damaged_entries, has_lost_vote, last_members, loss_in,
};
use crate::raft::log::store::{REPLICA_SLOT, VOTE_SLOT};
use crate::raft::state::label;
use crate::raft::state::machine::MachineKind;
use crate::raft::state::raft_state::RaftState;
use crate::raft::state::replica::{ReplicaPlace, ReplicaState};
use crate::raft::state::sessions::SessionLimits;
use crate::raft::state::state_machine::{Inspector, RESERVED_TREES, StateError, StateMachine};
use crate::sorted::Gather as _;
use crate::storage::store::{Repaired, TreeReport, is_dropped};
use crate::storage::wal::WalReport;
use crate::storage::{
    Draft, PageCache, RecoveredStream, Snapshot, StorageError, Store, StoreReport, Wal,
    lock_existing,
};
use crate::types::{Error, GroupId, LogIndex, Result};

pub(crate) use log_repair::LOST_WRITES_NOTE;
pub use log_repair::LogRepair;
use log_repair::NewLog;

/// How many errors of entries are listed at most.
const MAX_LISTED_ERRORS: usize = 100;

/// The result of checking a group's page file.
#[derive(Clone, Debug)]
pub struct Findings {
    /// The errors of its pages.
    pub store: StoreReport,
    /// The errors of its entries.
    pub content: Vec<String>,
    /// The last entry of the log that it covers.
    pub applied: LogIndex,
}

/// The result of repairing a page file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mended {
    /// The file had no errors.
    Sound,
    /// The list of used pages was rebuilt.
    UsedPages,
    /// There is a new page file. The old one is kept at this path.
    Anew(PathBuf),
    /// The file cannot be repaired, for this reason. It was not changed.
    Impossible(String),
}

/// What could be read of a group.
pub struct Salvaged<S: StateMachine> {
    /// The errors of its pages.
    pub store: StoreReport,
    /// The state with the log applied to it. If the trees are not a complete state: the trees, and
    /// the reason.
    pub state: Result<S::View, (Snapshot, String)>,
    /// The last entry of the log that the state covers.
    pub applied: LogIndex,
}

/// The data directory of a node that does not run. It is locked until this is dropped.
pub struct Offline {
    pub(super) env: Env,
    pub(super) dir: PathBuf,
    pub(super) cache: PageCache,
    _lock: Box<dyn Send + Sync>,
}

impl Offline {
    /// Locks a directory.
    ///
    /// # Errors
    ///
    /// [`StorageError::InUse`] when a node runs in it, [`StorageError::NewerFormat`] when a newer
    /// build wrote it, [`StorageError::NotDataDirectory`] when no node has used it,
    /// [`StorageError::Io`].
    pub fn open(env: &Env, dir: &Path) -> Result<Offline, StorageError> {
        let (env, lock) = lock_existing(env, dir)?;
        let cache = PageCache::for_process(&env, None);
        Ok(Offline { env, dir: dir.to_owned(), cache, _lock: lock })
    }

    /// Returns the environment that holds the directory.
    pub fn env(&self) -> &Env {
        &self.env
    }

    /// Returns the groups that have a page file here.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`].
    pub fn groups(&self) -> Result<Vec<GroupId>, StorageError> {
        snapshot_file::groups_in(&**self.env.disk(), &self.dir.join("groups"))
    }

    /// Returns whether the directory has lost its log.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`], [`Error::Corrupt`] when the identity of the node is damaged.
    pub fn is_log_missing(&self) -> Result<bool> {
        home::is_log_missing(&self.env, &self.dir, &self.cache)
    }

    /// Returns an [`Error::Corrupt`] for each group of which only one half is here. Either its page
    /// file is missing and `log` does not begin with the group's first entry, or there is a page
    /// file with entries whose group is not in `log`, or `log` is damaged where the group needs it.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub fn unmatched(&self, log: &BTreeMap<GroupId, RecoveredStream>) -> Result<Vec<Error>> {
        let mut unmatched = Vec::new();
        let damaged = |group, reason: String| {
            let path = self.path(group).display().to_string();
            Error::Corrupt { path, offset: 0, reason }
        };
        let groups = self.groups()?;
        for (group, stream) in log {
            if let Some((floor, _)) = stream.floor.as_ref().filter(|_| !groups.contains(group)) {
                let reason = format!(
                    "the page file is missing, and the log begins after entry {floor}, so all \
                     earlier entries are lost here"
                );
                unmatched.push(damaged(*group, reason));
            }
            if has_lost_vote(stream) || damaged_entries(stream).next().is_some() {
                let (disk, dir) = (self.env.disk(), self.dir.join("groups"));
                let state = home::raft_state_in(&**disk, &dir, *group, &self.cache);
                let applied = state.ok().and_then(|state| state.applied);
                unmatched.extend(loss_in(&self.dir, (*group, stream), applied));
            }
        }

        for group in groups.into_iter().filter(|group| !log.contains_key(group)) {
            let disk = self.env.disk();
            let dir = self.dir.join("groups");
            let checkpointed = home::checkpointed(&**disk, &dir, group, &self.cache);
            // Pages that cannot be read are among the findings of `check`.
            if let Ok(Some(applied)) = checkpointed {
                let reason = format!(
                    "it has a replica up to entry {applied}, but the log has no such replica"
                );
                unmatched.push(damaged(group, reason));
            }
        }
        Ok(unmatched)
    }

    /// Plans a log in place of a missing one, which begins where the page files end. All writes
    /// after the last checkpoints are lost.
    ///
    /// `first` has one command for each of some groups. It becomes the first entry of the group.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] when a group has other members. They may have later entries, and this
    /// replica does not know any more what it has promised to them. [`Error::Corrupt`] when a page
    /// file cannot be read, or when the page file of the masters is missing; [`Error::Storage`].
    pub fn plan_new_log(&self, first: &BTreeMap<GroupId, Bytes>) -> Result<LogRepair<'_>> {
        let mut streams = BTreeMap::new();
        for group in self.groups()? {
            let trees =
                Store::view_file(&**self.env.disk(), &self.path(group), self.cache.clone())?;
            let raft_state = RaftState::open(&trees).map_err(|error| error.to_public())?;
            let Some(applied) = raft_state.applied else { continue };
            let stream = log_after(group, applied, &raft_state, first.get(&group))?;
            streams.insert(group.0, stream);
        }

        if let Some(group) = first.keys().find(|group| !streams.contains_key(&group.0)) {
            let reason = "there is no checkpoint of it, so nothing says which databases there are; \
                          `psdb export --offline` reads the documents of the other files";
            let path = self.path(*group).display().to_string();
            return Err(Error::Corrupt { path, offset: 0, reason: reason.into() });
        }
        let shortened = streams.keys().map(|stream| GroupId(*stream)).collect();
        Ok(LogRepair { offline: self, log: NewLog::Empty(streams), shortened })
    }

    /// Plans to rewrite a damaged log. A group with one replica loses its writes from the first
    /// damage that no checkpoint covers. Other groups get them from their peers when the node runs.
    ///
    /// If any group may lose writes, each command of `first` becomes the next entry of its group.
    /// `can_continue` says whether what is left of the log of such a group is enough.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`]; [`Error::Corrupt`] when too little can be read.
    pub fn plan_mended_log(
        &self,
        first: &BTreeMap<GroupId, Bytes>,
        can_continue: &dyn Fn(GroupId, &RecoveredStream) -> bool,
    ) -> Result<LogRepair<'_>> {
        let mut salvage = Salvage::read(&self.env, &self.dir, &self.cache)?;
        let is_complete = salvage.log.is_complete;
        let too_early = || Error::Corrupt {
            path: self.dir.join("wal").display().to_string(),
            offset: 0,
            reason: "its beginning is lost, and no checkpoint has that; restore a backup, or save \
                     what can be read with `psdb export --offline`"
                .into(),
        };
        let has_unknown = salvage.has_unknown || !is_complete && salvage.alone.is_empty();
        if has_unknown && !salvage.has_peers {
            return Err(too_early());
        }

        let mut shortened = Vec::new();
        for (group, state) in &salvage.alone {
            let Some(log) = salvage.log.streams.get_mut(&group.0) else { continue };
            if cut_at_damage(log, state) || !is_complete {
                if state.applied.is_none() && !can_continue(*group, log) {
                    return Err(too_early());
                }
                shortened.push(*group);
            }
        }
        for (group, state) in salvage.alone.iter().filter(|_| !shortened.is_empty()) {
            if let Some(log) = salvage.log.streams.get_mut(&group.0) {
                continue_after_loss(log, state, first.get(group));
            }
        }
        Ok(LogRepair { offline: self, log: NewLog::Salvaged(salvage), shortened })
    }

    /// Returns the path of a group's page file.
    pub fn path(&self, group: GroupId) -> PathBuf {
        self.place(group).path()
    }

    /// Reads the log. Returns a report on the whole log, and the part of each group.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupt`] with file and offset, [`StorageError::Io`].
    pub fn log(&self) -> Result<(WalReport, BTreeMap<GroupId, RecoveredStream>), StorageError> {
        let wal = self.dir.join("wal");
        if !self.env.disk().exists(&wal) {
            return Ok(Default::default());
        }
        let (report, streams) = Wal::read_only(&**self.env.disk(), &wal)?;
        let streams = streams.into_iter().map(|(stream, found)| (GroupId(stream), found));
        Ok((report, streams.gather()))
    }

    fn place(&self, group: GroupId) -> ReplicaPlace {
        ReplicaPlace {
            env: self.env.clone(),
            dir: self.dir.join("groups"),
            group,
            cache: self.cache.clone(),
        }
    }

    /// Checks the page file of a group without changing it.
    ///
    /// # Errors
    ///
    /// [`StorageError::Io`]; damage is among the findings.
    pub fn check<S: StateMachine>(&self, group: GroupId) -> Result<Findings, StorageError> {
        let store = Store::check_file(&**self.env.disk(), &self.path(group))?;
        let (content, applied) = match self.content::<S>(group) {
            // The unreadable pages are in `store`.
            Err(StorageError::Corrupt { .. }) if !store.is_sound() => (Vec::new(), LogIndex(0)),
            content => content?,
        };
        Ok(Findings { store, content, applied })
    }

    /// Checks the entries of the newest checkpoint that is intact. Returns their errors, and the
    /// last entry of the log that they cover.
    fn content<S: StateMachine>(
        &self,
        group: GroupId,
    ) -> Result<(Vec<String>, LogIndex), StorageError> {
        let disk = self.env.disk();
        let trees = Store::view_file(&**disk, &self.path(group), self.cache.clone())?;
        let mut errors = Vec::new();
        let mut applied = LogIndex(0);
        match label::check(&trees, &self.place(group)).and_then(|()| RaftState::open(&trees)) {
            Ok(raft_state) => applied = LogIndex(raft_state.applied.map_or(0, |id| id.index)),
            Err(error) => errors.push(error.to_string()),
        }

        let mut inspector = S::Inspector::default();
        for name in trees.trees() {
            for entry in trees.iter(name) {
                let (key, value) = entry?;
                if let Err(error) = inspector.entry(name, &key, &value)
                    && errors.len() < MAX_LISTED_ERRORS
                {
                    errors.push(error.to_string());
                }
            }
        }
        let state = S::open(&trees).and_then(|machine| inspector.finish(&machine));
        errors.extend(state.err().map(|error| error.to_string()));
        Ok((errors, applied))
    }

    /// Repairs the page file of a group, if that is possible.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupt`] when not even its catalog can be read, [`StorageError::Io`].
    pub fn repair<S: StateMachine>(&self, group: GroupId) -> Result<Mended, StorageError> {
        let disk = self.env.disk();
        let place = self.place(group);
        let path = place.path();

        // Repair the pages in place. Pages without errors may have wrong entries, so these are
        // checked in any case.
        let mended = match Store::repair_file(&**disk, &path)? {
            Repaired::Sound => Some(Mended::Sound),
            Repaired::UsedPages => Some(Mended::UsedPages),
            Repaired::Impossible(_) => None,
        };
        if let Some(mended) = mended
            && self.content::<S>(group)?.0.is_empty()
        {
            return Ok(mended);
        }

        // Otherwise copy all readable entries into a new file. The group's own trees must be
        // intact.
        let (mut trees, draft) = place.draft("mended")?;
        let report = copy_readable_entries(&place, &mut trees).inspect_err(|_| draft.abandon())?;
        let reserved = |tree: &&TreeReport| tree.name.starts_with(RESERVED_TREES.as_bytes());
        if report.trees.iter().filter(reserved).any(|tree| tree.missing > 0) {
            return discard_draft(draft, "the Raft state of the group cannot be read".into());
        }

        // The state machine rebuilds the trees that depend on others. Then all entries are checked.
        let rebuilt = label::check(&trees.snapshot(), &place)
            .and_then(|()| S::rebuild(&mut trees))
            .and_then(|()| inspect_entries::<S>(&trees.snapshot()));
        let raft_state = match rebuilt {
            Ok(raft_state) if raft_state.applied.is_some() => raft_state,
            Ok(_) => {
                return discard_draft(draft, "the Raft state of the group cannot be read".into());
            }
            Err(error) => return discard_draft(draft, error.to_string()),
        };
        let note = raft_state.note();
        trees.checkpoint(&note).inspect_err(|_| draft.abandon())?;
        trees.checkpoint(&note).inspect_err(|_| draft.abandon())?;

        // Keep the old file under another name, and give the new one its name.
        let mut kept = path.clone().into_os_string();
        kept.push(".damaged");
        let kept = PathBuf::from(kept);
        let renamed = disk.rename(&path, &kept);
        renamed.map_err(|error| StorageError::io("rename", &path, error))?;
        draft.publish()?;
        Ok(Mended::Anew(kept))
    }

    /// Reads all readable entries of a group's page file. If they are a complete state, applies the
    /// log to it.
    ///
    /// This makes a temporary copy in the directory, and needs disk space for it. The system frees
    /// the space when the result is dropped.
    ///
    /// # Errors
    ///
    /// [`StateError`] when the copy cannot be made, or when the log cannot be applied.
    pub fn salvage<S: StateMachine>(
        &self,
        group: GroupId,
        log: &RecoveredStream,
    ) -> Result<Salvaged<S>, StateError> {
        let place = self.place(group);
        let (mut trees, draft) = place.draft("salvaged")?;
        // The copy stays open without a name, so nothing is left of it, however this process ends.
        if let Err(error) = draft.discard() {
            tracing::debug!(%error, "could not remove a temporary file; the next start will");
        }

        // Copy what can be read, and build a state of it.
        let store = if self.env.disk().exists(&place.path()) {
            copy_readable_entries(&place, &mut trees)?
        } else {
            StoreReport::default()
        };
        let rebuilt = if store.is_sound() { Ok(()) } else { S::rebuild(&mut trees) };
        let snapshot = trees.snapshot();
        let whole = rebuilt.and_then(|()| inspect_entries::<S>(&snapshot));
        let replica =
            whole.and_then(|_| ReplicaState::assemble(MachineKind::of::<S>(), &place, trees, None));
        let mut replica = match replica {
            Ok(replica) => replica,
            Err(error) => {
                let applied = LogIndex(0);
                return Ok(Salvaged { store, state: Err((snapshot, error.to_string())), applied });
            }
        };

        // Entries that the state already has must not be applied again.
        if replica.applied().is_none() && snapshot.trees().next().is_some() {
            let reason = "its last applied entry cannot be read".to_owned();
            return Ok(Salvaged { store, state: Err((snapshot, reason)), applied: LogIndex(0) });
        }
        drop(snapshot);

        // Apply the later entries of the log.
        let limits = SessionLimits { clients: usize::MAX, answers: usize::MAX, bytes: u64::MAX };
        for (index, payload) in &log.entries {
            if replica.applied().is_some_and(|applied| *index <= applied.index) {
                continue;
            }
            let entry: Entry = frame::decode(payload).map_err(|error| StateError::Decode {
                what: "an entry of the log",
                reason: format!("entry {index}: {error}"),
            })?;
            replica.apply(vec![entry], limits).map_err(|(_, error)| error)?;
        }
        let applied = LogIndex(replica.applied().map_or(0, |id| id.index));
        replica.flush_machine()?;
        Ok(Salvaged { store, state: Ok(replica.view().of::<S>()), applied })
    }
}

/// Makes the log of a group with one replica. It begins after the entry `applied`.
fn log_after(
    group: GroupId,
    applied: LogId,
    raft_state: &RaftState,
    first: Option<&Bytes>,
) -> Result<RecoveredStream> {
    let members = raft_state.membership.nodes().count();
    if members != 1 {
        return Err(Error::NotReady {
            what: format!("making a new log for group {group}"),
            reason: format!(
                "it has {members} replicas, and without its log this one does not know what it \
                 promised to the others; remove this node from its cluster, and add a new one \
                 under a new name with an empty directory"
            ),
        });
    }

    let floor = Some((applied.index, frame::encode(&applied)));
    let mut log = RecoveredStream { floor, ..RecoveredStream::default() };
    continue_after_loss(&mut log, raft_state, first);
    Ok(log)
}

/// Purges the entries that the checkpoint `state` has, and removes all from the next damaged one
/// on. Returns whether there was such a one.
fn cut_at_damage(log: &mut RecoveredStream, state: &RaftState) -> bool {
    if let Some(applied) = state.applied.filter(|id| id.index >= home::begins_after(log).0) {
        log.entries = log.entries.split_off(&(applied.index + 1));
        log.floor = Some((applied.index, frame::encode(&applied)));
    }
    let damaged = damaged_entries(log).next();
    damaged.map(|index| log.entries.split_off(&index)).is_some()
}

/// Lets the only replica of a group go on after the end of its log was lost, with `first` as its
/// next command.
fn continue_after_loss(log: &mut RecoveredStream, state: &RaftState, first: Option<&Bytes>) {
    let last = log.entries.values().next_back().and_then(|it| frame::decode::<Entry>(it).ok());
    let last = last.map(|entry| entry.log_id).or(state.applied);
    let node = last_members(state, log).nodes().map(|(node, _)| *node).next();
    let (Some(last), Some(node)) = (last, node) else { return };

    // The vote is not marked as that of an elected leader, so the next leader begins a new term.
    let voted = log.slots.get(&VOTE_SLOT).and_then(|it| frame::decode::<Vote>(it).ok());
    let term = last.leader_id.term.max(voted.map_or(0, |vote| vote.leader_id.term));
    log.slots.insert(VOTE_SLOT, frame::encode(&Vote::new(term, node)));
    log.slots.insert(REPLICA_SLOT, frame::encode(&node));
    if let Some(command) = first {
        let log_id = LogId::new(last.leader_id, last.index + 1);
        let request = Request::new(None, command.clone());
        let batch = Batch { time: state.time, requests: Arc::new([request]) };
        let entry = Entry { log_id, payload: EntryPayload::Normal(batch) };
        log.entries.insert(log_id.index, frame::encode(&entry));
    }
}

/// Removes a new page file that cannot be used, and returns the reason.
fn discard_draft(draft: Draft, reason: String) -> Result<Mended, StorageError> {
    draft.discard()?;
    Ok(Mended::Impossible(reason))
}

/// Checks every entry of trees that were rebuilt.
fn inspect_entries<S: StateMachine>(trees: &Snapshot) -> Result<RaftState, StateError> {
    let mut inspector = S::Inspector::default();
    for name in trees.trees() {
        for entry in trees.iter(name) {
            let (key, value) = entry?;
            inspector.entry(name, &key, &value)?;
        }
    }
    inspector.finish(&S::open(trees)?)?;
    RaftState::open(trees)
}

/// Copies every entry that can be read into a store.
fn copy_readable_entries(
    place: &ReplicaPlace,
    trees: &mut Store,
) -> Result<StoreReport, StorageError> {
    let mut failed = None;
    let report = Store::salvage(&**place.env.disk(), &place.path(), &mut |tree, key, value| {
        if failed.is_none() && !is_dropped(tree) {
            failed = trees.insert(tree, key, value).err();
        }
    })?;
    failed.map_or(Ok(report), Err)
}
