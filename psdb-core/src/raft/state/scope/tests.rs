//! Proves that scopes do not share answers, and that a request from before they existed is applied
//! once.

use std::path::Path;

use bytes::Bytes;

use super::ScopedId;
use crate::env::SimDisk;
use crate::protocol::{RequestOwner, UserKey};
use crate::raft::state::raft_state::RaftState;
use crate::raft::state::sessions::{Recall, SessionLimits, Verdict};
use crate::storage::{PageCache, Store};
use crate::types::{ClientId, DatabaseId, LogIndex, RequestId, Timestamp};

/// With room for one session in memory, all others are in a spill tree.
const LIMITS: [SessionLimits; 2] = [
    SessionLimits { clients: 100, answers: 9, bytes: u64::MAX },
    SessionLimits { clients: 1, answers: 9, bytes: u64::MAX },
];

/// The sessions of a group. The answer to a request is the index at which it was applied.
struct Group {
    state: RaftState,
    trees: Store,
    limits: SessionLimits,
    index: u64,
}

impl Group {
    fn new(limits: SessionLimits) -> Group {
        let cache = PageCache::new(1 << 20);
        let opened = Store::open(&SimDisk::volatile(), Path::new("/group"), cache);
        let (mut trees, _) = opened.expect("opens");
        let mut state = RaftState::default();
        state.level = 3;
        state.advance_time(&mut trees, LogIndex(0), Timestamp(0)).expect("begins a shelf");
        Group { state, trees, limits, index: 0 }
    }

    fn record(&mut self, id: &RequestId) {
        self.index += 1;
        let answer = Bytes::from(self.index.to_string());
        let place = (id, LogIndex(self.index));
        self.state.record(&mut self.trees, place, answer, self.limits).expect("records");
    }

    /// Sends a request with a scope. The leader must know the same answer as the log does.
    fn send(&mut self, request: &ScopedId) -> Verdict {
        self.state.level = 4;
        let known = self.state.answer_to(&self.trees, request, Recall::Own).expect("reads");
        let verdict = self.state.check_in_scope(&self.trees, request).expect("reads");
        match &verdict {
            Verdict::Duplicate(answer) => assert_eq!(known.as_ref(), Some(answer)),
            _ => assert_eq!(known, None),
        }
        if verdict == Verdict::New {
            self.record(&request.in_scope());
        }
        verdict
    }
}

fn id(client: u64, sequence: u64, observed: u64) -> RequestId {
    RequestId { client: ClientId(client), sequence, settled_below: 1, observed: LogIndex(observed) }
}

fn scoped(id: RequestId, user: u8, database: u64, is_first: bool) -> ScopedId {
    let owner = RequestOwner { user: Some(UserKey([user; 16])), has_key: true, is_first };
    ScopedId::new(id, owner, Some(DatabaseId(database)))
}

fn answered_at(index: u64) -> Verdict {
    Verdict::Duplicate(Bytes::from(index.to_string()))
}

#[test]
fn each_user_and_database_has_its_own_answer() {
    for limits in LIMITS {
        let mut group = Group::new(limits);
        let scopes = [(1, 1), (1, 2), (2, 1)];
        for (user, database) in scopes {
            assert_eq!(group.send(&scoped(id(7, 1, 0), user, database, false)), Verdict::New);
        }
        for (index, (user, database)) in (1..).zip(scopes) {
            assert_eq!(group.send(&scoped(id(7, 1, 0), user, database, false)), answered_at(index));
        }
    }
}

#[test]
fn a_retry_gets_the_answer_from_before_the_scopes() {
    for limits in LIMITS {
        let mut group = Group::new(limits);
        group.record(&id(7, 1, 0));
        group.record(&id(8, 1, 0));
        assert_eq!(group.send(&scoped(id(7, 1, 0), 1, 1, false)), answered_at(1));

        // This client has gone on before it repeats its earlier request.
        assert_eq!(group.send(&scoped(id(8, 2, 2), 1, 1, false)), Verdict::New);
        assert_eq!(group.send(&scoped(id(8, 1, 0), 1, 1, false)), answered_at(2));
    }
}

#[test]
fn a_new_write_does_not_get_the_answer_from_before_the_scopes() {
    for limits in LIMITS {
        let mut group = Group::new(limits);
        group.record(&id(7, 1, 0));
        group.record(&id(8, 1, 0));

        let Verdict::Evicted(observed) = group.send(&scoped(id(7, 1, 0), 2, 1, true)) else {
            panic!("only the client knows whether it has sent this before");
        };
        assert_eq!(group.send(&scoped(id(7, 1, observed.0), 2, 1, true)), Verdict::New);
        assert_eq!(group.send(&scoped(id(7, 1, 0), 2, 1, false)), answered_at(3));
        assert_eq!(group.send(&scoped(id(7, 1, 0), 1, 1, false)), answered_at(1));
    }
}
