//! The part of the replicated state that all groups have: last entry, members, time, sessions.
//!
//! ```text
//! tree raft/agreed     "agreed" ─▶ frame: applied, membership, time, horizon of the sessions;
//!                                  from level 1 on a frame of another version, which also has the
//!                                  level and the spill trees
//!                      "group", "cluster" ─▶ see `label`
//! tree raft/sessions   client, 8 bytes big-endian ─▶ frame: its session
//! note of a checkpoint             frame: applied
//! ```
//! This is written into the trees at each checkpoint, but only the sessions that have changed. The
//! note repeats the last applied entry, so that the log can be purged without reading the trees.
//!
//! **See also:** `spill_trees` for the trees of evicted sessions.

use std::borrow::Cow;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::level;
use super::scope::{Inherits, ScopedId};
use super::sessions::{Recall, Session, SessionLimits, Sessions, Verdict};
use super::spill_trees::SpillTrees;
use super::state_machine::StateError;
use crate::codec::frame::{self, FrameError};
use crate::raft::engine::{LogId, Membership};
use crate::storage::{Snapshot, Store};
use crate::types::{ClientId, Feature, LogIndex, RequestId, Timestamp};

pub(super) const STATE_TREE: &[u8] = b"raft/agreed";
const SESSIONS_TREE: &[u8] = b"raft/sessions";
const STATE_KEY: &[u8] = b"agreed";

/// The part of the replicated state that all groups have.
#[derive(Clone, Debug, Default)]
pub(crate) struct RaftState {
    sessions: Sessions,
    spill_trees: SpillTrees,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: Membership,
    /// The latest time that any proposer's clock has shown.
    pub(crate) time: Timestamp,
    /// By which rules entries are applied (`level`).
    pub(crate) level: u32,
}

/// The stored form, without the level and the spill trees.
#[derive(Default, Serialize, Deserialize)]
struct StoredState {
    applied: Option<LogId>,
    membership: Membership,
    time: Timestamp,
    horizon: LogIndex,
}

impl StoredState {
    /// Decodes the frame of either version. Also returns the level and the spill trees.
    fn decode(bytes: &[u8]) -> Result<(StoredState, u32, SpillTrees), FrameError> {
        if frame::version_of(bytes) == Some(frame::GROUP_VERSION) {
            return frame::decode_as(frame::GROUP_VERSION, bytes);
        }
        frame::decode(bytes).map(|stored| (stored, 0, SpillTrees::default()))
    }

    /// Encodes a frame. From level 1 on it has a version that only builds with levels can read.
    fn encode(self, level: u32, spill_trees: &SpillTrees) -> Bytes {
        match level {
            0 => frame::encode(&self),
            level => frame::encode_as(frame::GROUP_VERSION, &(self, level, spill_trees)),
        }
    }
}

impl RaftState {
    /// Reads the state from the trees.
    pub(crate) fn open(trees: &Snapshot) -> Result<RaftState, StateError> {
        let stored = trees.get(STATE_TREE, STATE_KEY)?;
        let (stored, level, spill_trees) = match stored {
            Some(bytes) => {
                StoredState::decode(&bytes).map_err(|error| damaged(error.to_string()))?
            }
            None => Default::default(),
        };
        level::check(level)?;

        let mut clients = Vec::new();
        for entry in trees.iter(SESSIONS_TREE) {
            let (key, value) = entry?;
            let client = key[..].try_into().map(u64::from_be_bytes);
            let client = client.map_err(|_| damaged(format!("a client of {} bytes", key.len())))?;
            let session: Session =
                frame::decode(&value).map_err(|error| damaged(error.to_string()))?;
            clients.push((ClientId(client), session));
        }

        Ok(RaftState {
            sessions: Sessions::from_parts(stored.horizon, clients),
            spill_trees,
            applied: stored.applied,
            membership: stored.membership,
            time: stored.time,
            level,
        })
    }

    /// Reads only the level of the group.
    pub(crate) fn level_in(trees: &Snapshot) -> Result<u32, StateError> {
        let Some(bytes) = trees.get(STATE_TREE, STATE_KEY)? else { return Ok(0) };
        let (_, level, _) =
            StoredState::decode(&bytes).map_err(|error| damaged(error.to_string()))?;
        Ok(level)
    }

    /// Writes into the trees what has changed since the last call.
    pub(crate) fn flush(&mut self, trees: &mut Store) -> Result<(), StateError> {
        let (horizon, changed) = self.sessions.take_changed();
        for (client, session) in changed {
            let key = client.0.to_be_bytes();
            match session {
                Some(session) => trees.insert(SESSIONS_TREE, &key, &frame::encode(&session))?,
                None => trees.remove(SESSIONS_TREE, &key)?,
            };
        }

        let stored = StoredState {
            applied: self.applied,
            membership: self.membership.clone(),
            time: self.time,
            horizon,
        };
        trees.insert(STATE_TREE, STATE_KEY, &stored.encode(self.level, &self.spill_trees))?;
        Ok(())
    }

    /// Notes a jump of the clock before the next entry. It makes no session older.
    pub(crate) fn skip_time(&mut self, millis: u64) {
        self.spill_trees.skip_time(millis);
    }

    /// Notes the time of the next entry, and forgets the sessions that are too old by then.
    pub(crate) fn advance_time(
        &mut self,
        trees: &mut Store,
        index: LogIndex,
        time: Timestamp,
    ) -> Result<(), StateError> {
        self.time = self.time.max(time);
        if self.level > 0
            && let Some(forgotten) = self.spill_trees.rotate(trees, index, time)?
        {
            self.sessions.forget(forgotten);
        }
        Ok(())
    }

    /// Returns whether `request` is new.
    pub(crate) fn check(
        &mut self,
        trees: &Store,
        request: &RequestId,
    ) -> Result<Verdict, StateError> {
        self.recall(trees, request.client)?;
        Ok(self.sessions.check(request))
    }

    /// Returns whether `request` is new in its scope.
    pub(crate) fn check_in_scope(
        &mut self,
        trees: &Store,
        request: &ScopedId,
    ) -> Result<Verdict, StateError> {
        let id = request.in_scope();
        if !self.recall(trees, id.client)?
            && let Some(earlier) = self.session(trees, request.id.client)?
        {
            match request.inherits(&earlier) {
                Inherits::Yes => self.sessions.take_back(id.client, earlier.into_owned()),
                Inherits::No => {}
                Inherits::Unclear => {
                    return Ok(Verdict::Evicted(self.sessions.last_use().max(earlier.used())));
                }
            }
        }
        Ok(self.sessions.check(&id))
    }

    /// Takes the session of a client into memory, if it is in a spill tree. Returns whether it has
    /// one.
    fn recall(&mut self, trees: &Store, client: ClientId) -> Result<bool, StateError> {
        if self.sessions.get(client).is_some() {
            return Ok(true);
        }
        let Some(session) = self.spill_trees.find(trees, client)? else { return Ok(false) };
        self.sessions.take_back(client, session);
        Ok(true)
    }

    /// Returns the session of a client, from memory or from a spill tree.
    fn session(
        &self,
        trees: &Store,
        client: ClientId,
    ) -> Result<Option<Cow<'_, Session>>, StateError> {
        match self.sessions.get(client) {
            Some(session) => Ok(Some(Cow::Borrowed(session))),
            None => Ok(self.spill_trees.find(trees, client)?.map(Cow::Owned)),
        }
    }

    /// Stores the answer to a new request that was applied at `index`.
    pub(crate) fn record(
        &mut self,
        trees: &mut Store,
        (request, index): (&RequestId, LogIndex),
        answer: Bytes,
        limits: SessionLimits,
    ) -> Result<(), StateError> {
        self.sessions.record(request, answer, index, limits);
        while let Some((client, session)) = self.sessions.evict(limits) {
            if !self.spill_trees.put(trees, client, &session)? {
                self.sessions.forget(session.used());
            }
        }
        Ok(())
    }

    /// Returns the first answer to `request`, or the newest one of its session, if it is known.
    pub(crate) fn answer_to(
        &self,
        trees: &Store,
        request: &ScopedId,
        recall: Recall,
    ) -> Result<Option<Bytes>, StateError> {
        let is_own = |earlier: &Cow<'_, Session>| {
            !Feature::Scopes.exists_at(self.level) || request.inherits(earlier) == Inherits::Yes
        };
        let session = match self.session(trees, request.in_scope().client)? {
            Some(session) => Some(session),
            None => self.session(trees, request.id.client)?.filter(is_own),
        };
        Ok(session.and_then(|session| session.answer(request.id.sequence, recall).cloned()))
    }

    /// Returns an index up to which everything was applied before `time`.
    pub(crate) fn index_before(&self, time: Timestamp) -> LogIndex {
        self.spill_trees.index_before(time)
    }

    /// Returns the note of a checkpoint of this state.
    pub(crate) fn note(&self) -> Bytes {
        frame::encode(&self.applied)
    }
}

/// Returns the last entry in the checkpoint with this note. A file without a checkpoint has an
/// empty note.
pub(crate) fn applied_of(note: &[u8]) -> Result<Option<LogId>, StateError> {
    if note.is_empty() {
        return Ok(None);
    }
    frame::decode(note).map_err(|error| damaged(error.to_string()))
}

fn damaged(reason: String) -> StateError {
    StateError::Decode { what: "the Raft state of a group", reason }
}
