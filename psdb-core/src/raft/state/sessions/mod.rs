//! Sessions: they make a repeated request apply only once.
//!
//! The replicated state has a session for each client, with the answers of requests that the client
//! may still repeat. A repeated request gets its first answer again. Memory is limited: each
//! request says which earlier ones are settled, so their answers can go. A session has a limited
//! number of answers, and there is a limited number of sessions. If there are too many, the least
//! recently used session is evicted. It is then kept on disk for more than an hour (`spill_trees`).
//! In groups that follow the rules of the first release, it is forgotten at once.
//!
//! A request has a log index `observed`, which its client had seen when it first sent the request.
//! When a session is forgotten, the *horizon* rises to the index at which the session was last
//! used. A request of an unknown client with `observed` below the horizon may have been applied and
//! forgotten, so it is refused. With `observed` at the horizon or above, it cannot have been
//! applied before, because all forgotten requests were applied at lower indexes.
//!
//! A refused client gets the index of the newest request, and tries again with it. That succeeds,
//! unless so many other clients are served meanwhile that the horizon rises above this index. If
//! the horizon were the index of the eviction, one other client would be enough for that, and a few
//! clients too many would keep each other out.
//!
//! Invariants:
//! 1. No request is applied twice, however often and however late its messages arrive.
//! 2. All replicas decide in the same way: they use only log indexes and the requests themselves.
//! 3. A session has the horizon of the time when it began (`base`). So a late message from an
//!    earlier, forgotten session of the same client is not taken for a new request.
//!
//! This follows the Raft thesis, section 6.3. There each client registers first, which would cost a
//! new client one round trip to each shard. The horizon makes that unnecessary.
//!
//! **See also:** `spill_trees` for evicted sessions; `raft_state`, which evicts them; `scope` for
//! the sessions of different users and databases.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{ClientId, LogIndex, PlantedBug, RequestId, is_planted};

/// About how many bytes of memory an answer takes besides its own.
const ANSWER_OVERHEAD: u64 = 64;
/// One client's answers take at most an eighth of all bytes. So one client cannot evict all others.
const CLIENT_SHARE: u64 = 8;

/// What the sessions know about a request.
#[derive(Debug, PartialEq)]
pub(crate) enum Verdict {
    /// It was never applied. Apply it, then call [`Sessions::record`] with its answer.
    New,
    /// It was applied, with this answer.
    Duplicate(Bytes),
    /// It may have been applied and forgotten. The client may send a new request that has observed
    /// this index.
    Evicted(LogIndex),
}

/// Which answer a repeated request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recall {
    /// Its own.
    Own,
    /// Its own or a later one of its session, whichever is the newest. This serves requests that
    /// are steps of one call.
    Newest,
}

/// The answers to requests that one client may still repeat.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Session {
    /// The horizon when this session began.
    base: LogIndex,
    /// The index at which it was last used. The lowest one is evicted first.
    used: LogIndex,
    /// Requests with a lower sequence number are settled or forgotten.
    floor: u64,
    /// The last index at which an answer that was not settled was forgotten.
    forgotten: LogIndex,
    answers: BTreeMap<u64, Bytes>,
    /// How many bytes the answers take. This is not stored, but counted when the session is read.
    #[serde(skip)]
    bytes: u64,
}

/// The sessions of one group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sessions {
    horizon: LogIndex,
    clients: BTreeMap<ClientId, Session>,
    by_use: BTreeSet<(LogIndex, ClientId)>,
    /// How many bytes all answers take.
    bytes: u64,
    /// The clients whose sessions have changed since they were last stored.
    changed: BTreeSet<ClientId>,
}

/// The limits of what the sessions keep in memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionLimits {
    pub(crate) clients: usize,
    pub(crate) answers: usize,
    pub(crate) bytes: u64,
}

impl Sessions {
    /// Builds the sessions from their stored parts.
    pub(crate) fn from_parts(
        horizon: LogIndex,
        clients: impl IntoIterator<Item = (ClientId, Session)>,
    ) -> Sessions {
        let mut clients: BTreeMap<ClientId, Session> = clients.into_iter().collect();
        for session in clients.values_mut() {
            session.bytes = session.answers.values().map(answer_bytes).sum();
        }
        let by_use = clients.iter().map(|(client, session)| (session.used, *client)).collect();
        let bytes = clients.values().map(|session| session.bytes).sum();
        Sessions { horizon, clients, by_use, bytes, changed: BTreeSet::new() }
    }

    /// Returns what has to be stored: the horizon, and every session that has changed since the
    /// last call; `None` for a client whose session is not in memory any more.
    pub(crate) fn take_changed(&mut self) -> (LogIndex, Vec<(ClientId, Option<Session>)>) {
        let changed = std::mem::take(&mut self.changed).into_iter();
        let session = |client| (client, self.clients.get(&client).cloned());
        (self.horizon, changed.map(session).collect())
    }

    /// Returns the session of a client.
    pub(crate) fn get(&self, client: ClientId) -> Option<&Session> {
        self.clients.get(&client)
    }

    /// Takes an evicted session back into memory.
    pub(crate) fn take_back(&mut self, client: ClientId, mut session: Session) {
        session.bytes = session.answers.values().map(answer_bytes).sum();
        self.bytes += session.bytes;
        self.by_use.insert((session.used, client));
        self.changed.insert(client);
        self.clients.insert(client, session);
    }

    /// Notes that all sessions that were last used up to `index`, and are not in memory, are
    /// forgotten.
    pub(crate) fn forget(&mut self, index: LogIndex) {
        self.horizon = self.horizon.max(index);
    }

    /// Returns the index at which any session was last used, also a forgotten one.
    pub(crate) fn last_use(&self) -> LogIndex {
        let newest = self.by_use.last().map_or(LogIndex(0), |(used, _)| *used);
        newest.max(self.horizon)
    }

    /// Returns whether `request` is new.
    pub(crate) fn check(&mut self, request: &RequestId) -> Verdict {
        let Some(session) = self.clients.get_mut(&request.client) else {
            return if request.observed < self.horizon {
                Verdict::Evicted(self.last_use())
            } else {
                Verdict::New
            };
        };

        // This comes first. A sequence number belongs to one request permanently, so the answer
        // under it is the answer to this request, whatever its sender had observed.
        if let Some(answer) = session.answers.get(&request.sequence)
            && !is_planted(PlantedBug::RetryAppliedTwice)
        {
            return Verdict::Duplicate(answer.clone());
        }

        if request.observed < session.base {
            return Verdict::Evicted(session.base);
        }
        if request.sequence < session.floor {
            return Verdict::Evicted(session.forgotten);
        }
        Verdict::New
    }

    /// Stores the answer to a new request that was applied at `index`.
    pub(crate) fn record(
        &mut self,
        request: &RequestId,
        answer: Bytes,
        index: LogIndex,
        limits: SessionLimits,
    ) {
        let horizon = self.horizon;
        let session = self
            .clients
            .entry(request.client)
            .or_insert_with(|| Session { base: horizon, ..Session::default() });

        self.by_use.remove(&(session.used, request.client));
        session.used = index;
        self.by_use.insert((index, request.client));
        self.changed.insert(request.client);

        self.bytes -= session.bytes;
        session.settle(request.settled_below.min(request.sequence));
        session.insert(request.sequence, answer);
        session.trim(limits, index);
        self.bytes += session.bytes;
    }

    /// If there are too many sessions, removes the least recently used one and returns it. The
    /// caller has to store it elsewhere, or to call [`Sessions::forget`].
    pub(crate) fn evict(&mut self, limits: SessionLimits) -> Option<(ClientId, Session)> {
        let is_full = self.clients.len() > limits.clients
            || (self.bytes > limits.bytes && self.clients.len() > 1);
        let (_, client) = is_full.then(|| self.by_use.pop_first()).flatten()?;
        let session = self.clients.remove(&client)?;
        self.bytes -= session.bytes;
        self.changed.insert(client);
        Some((client, session))
    }
}

impl Session {
    /// Returns the answer for the request with this sequence number, if it is known.
    pub(crate) fn answer(&self, sequence: u64, recall: Recall) -> Option<&Bytes> {
        match recall {
            Recall::Own => self.answers.get(&sequence),
            Recall::Newest => self.answers.range(sequence..).next_back().map(|(_, answer)| answer),
        }
    }

    /// Returns whether the request with this sequence number was answered or is settled.
    pub(crate) fn has_seen(&self, sequence: u64) -> bool {
        sequence < self.floor || self.answers.contains_key(&sequence)
    }

    /// Returns the index at which the session was last used.
    pub(crate) fn used(&self) -> LogIndex {
        self.used
    }

    /// Drops the answers of settled requests.
    fn settle(&mut self, below: u64) {
        if below > self.floor {
            self.floor = below;
            while let Some(settled) = self.answers.first_entry().filter(|it| *it.key() < below) {
                self.bytes -= answer_bytes(&settled.remove());
            }
        }
    }

    fn insert(&mut self, sequence: u64, answer: Bytes) {
        self.bytes += answer_bytes(&answer);
        let replaced = self.answers.insert(sequence, answer);
        self.bytes -= replaced.as_ref().map_or(0, answer_bytes);
    }

    /// Drops the oldest answers if there are too many. The newest answer stays, however large it
    /// is.
    fn trim(&mut self, limits: SessionLimits, index: LogIndex) {
        while self.answers.len() > limits.answers
            || (self.bytes > limits.bytes / CLIENT_SHARE && self.answers.len() > 1)
        {
            if let Some((sequence, answer)) = self.answers.pop_first() {
                self.bytes -= answer_bytes(&answer);
                self.floor = sequence + 1;
                self.forgotten = index;
            }
        }
    }
}

/// Returns about how many bytes an answer takes.
fn answer_bytes(answer: &Bytes) -> u64 {
    answer.len() as u64 + ANSWER_OVERHEAD
}

#[cfg(test)]
mod tests;
