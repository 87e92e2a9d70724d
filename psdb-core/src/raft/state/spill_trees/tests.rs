//! Proves that repeated requests are recognized for an hour, however many other clients write, and
//! that no request is applied twice.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use proptest::prelude::*;

use crate::env::SimDisk;
use crate::raft::state::raft_state::RaftState;
use crate::raft::state::sessions::{SessionLimits, Verdict};
use crate::storage::{PageCache, Store};
use crate::types::{ClientId, LogIndex, RequestId, Timestamp};

const LIMITS: SessionLimits = SessionLimits { clients: 3, answers: 3, bytes: u64::MAX };
const MINUTE: u64 = 60_000;
/// The time at which the tests begin.
const START: u64 = 1_000 * MINUTE;

/// The Raft state of a group, without its state machine.
struct Group {
    raft_state: RaftState,
    trees: Store,
    index: u64,
    now: u64,
    /// By how many milliseconds the leader's clock is ahead.
    ahead: u64,
}

impl Group {
    fn new(level: u32) -> Group {
        let disk = SimDisk::volatile();
        let cache = PageCache::new(1 << 20);
        let (trees, _) = Store::open(&disk, Path::new("/group"), cache).expect("opens");
        let mut raft_state = RaftState::default();
        raft_state.level = level;
        Group { raft_state, trees, index: 0, now: START, ahead: 0 }
    }

    /// Applies a write with a request id. Its answer is its log index.
    fn write(&mut self, client: u64, observed: LogIndex) -> Verdict {
        self.index += 1;
        let index = LogIndex(self.index);
        let time = Timestamp(self.now + self.ahead);
        self.raft_state.advance_time(&mut self.trees, index, time).expect("works");
        let request =
            RequestId { client: ClientId(client), sequence: 1, settled_below: 1, observed };
        let verdict = self.raft_state.check(&self.trees, &request).expect("reads");
        if verdict == Verdict::New {
            let answer = Bytes::from(self.index.to_string());
            let recorded =
                self.raft_state.record(&mut self.trees, (&request, index), answer, LIMITS);
            recorded.expect("writes");
        }
        verdict
    }

    /// Applies an entry without a request id.
    fn pass(&mut self) {
        self.index += 1;
        let time = Timestamp(self.now + self.ahead);
        self.raft_state.advance_time(&mut self.trees, LogIndex(self.index), time).expect("works");
    }

    /// Repeats a request as clients do: if it is refused, with the index of the time at which it
    /// was first sent.
    fn retry(&mut self, client: u64, first_sent: u64) -> Verdict {
        match self.write(client, LogIndex(0)) {
            Verdict::Evicted(_) => {
                let observed = self.raft_state.index_before(Timestamp(first_sent + self.ahead));
                self.write(client, observed)
            }
            verdict => verdict,
        }
    }

    /// Restarts the replica from a checkpoint.
    fn reopen(&mut self) {
        self.raft_state.flush(&mut self.trees).expect("writes");
        self.raft_state = RaftState::open(&self.trees.snapshot()).expect("opens");
    }
}

/// Returns the answer to a repeated request, `minutes` after its first attempt. Other clients write
/// all the time. `arrived` says whether the first attempt was applied.
fn after(level: u32, minutes: u64, arrived: bool) -> Verdict {
    let mut group = Group::new(level);
    for other in 100..200 {
        group.write(other, LogIndex(group.index));
        group.now += MINUTE;
    }

    let first_sent = group.now;
    if arrived {
        assert_eq!(group.write(1, LogIndex(group.index)), Verdict::New);
    }
    for other in 200..200 + 10 * minutes {
        group.now += MINUTE / 10;
        group.write(other, LogIndex(group.index));
    }

    group.reopen();
    group.retry(1, first_sent)
}

#[test]
fn a_retry_within_an_hour_is_answered_as_at_first_or_applied() {
    for minutes in [1, 14, 16, 45, 60] {
        let first = Verdict::Duplicate(Bytes::from("101"));
        assert_eq!(after(1, minutes, true), first, "{minutes} minutes");
        assert_eq!(after(1, minutes, false), Verdict::New, "{minutes} minutes");
    }
}

#[test]
fn a_retry_after_hours_is_refused_since_nobody_knows() {
    for arrived in [true, false] {
        assert!(matches!(after(1, 200, arrived), Verdict::Evicted(_)));
    }
}

/// By the rules of the first release, a few other clients are enough to evict a session.
#[test]
fn groups_with_members_of_the_first_release_decide_as_these_do() {
    assert!(matches!(after(0, 1, false), Verdict::Evicted(_)));
}

#[test]
fn a_clock_that_was_a_year_ahead_is_forgotten_in_an_hour() {
    let mut group = Group::new(1);
    let mut others = 100..;
    let mut minutes = |group: &mut Group, minutes| {
        for _ in 0..minutes {
            group.now += MINUTE;
            group.write(others.next().expect("endless"), LogIndex(group.index));
        }
    };
    minutes(&mut group, 100);
    group.now += 365 * 24 * 60 * MINUTE;
    minutes(&mut group, 5);
    group.now -= 365 * 24 * 60 * MINUTE;
    minutes(&mut group, 90);
    let first_sent = group.now;
    minutes(&mut group, 50);
    assert_eq!(group.retry(1, first_sent), Verdict::New);
}

#[test]
fn a_quiet_group_refuses_nobody() {
    let mut group = Group::new(1);
    assert_eq!(group.write(1, LogIndex(0)), Verdict::New);
    for _ in 0..200 {
        group.now += MINUTE;
        group.pass();
    }
    assert_eq!(group.write(2, LogIndex(0)), Verdict::New);
    assert_eq!(group.write(1, LogIndex(0)), Verdict::Duplicate(Bytes::from("1")));
}

/// The newest session in memory may be older than the last forgotten one.
#[test]
fn a_new_client_that_is_refused_learns_what_to_say() {
    let mut group = Group::new(1);
    for client in 1..10 {
        assert_eq!(group.write(client, LogIndex(group.index)), Verdict::New);
    }
    for _ in 0..200 {
        group.now += MINUTE;
        group.pass();
    }
    let Verdict::Evicted(index) = group.write(10, LogIndex(0)) else { panic!("it is refused") };
    assert_eq!(group.write(10, index), Verdict::New);
}

proptest! {
    #[test]
    fn no_retry_is_applied_twice_and_none_is_refused_early_by_any_leader(
        messages in prop::collection::vec(
            (0_u64..12, 0_u64..9, prop::bool::weighted(0.1), prop::option::weighted(0.2, 0..10_u64)),
            1..150,
        ),
    ) {
        let mut group = Group::new(1);
        let mut applied = BTreeSet::new();
        let mut first_sent = BTreeMap::new();
        for (client, minutes, is_restarted, elected) in messages {
            group.now += minutes * MINUTE;
            if is_restarted {
                group.reopen();
            }
            // The clocks of leaders are less than ten minutes apart.
            group.ahead = elected.map_or(group.ahead, |ahead| ahead * MINUTE);
            let sent = *first_sent.entry(client).or_insert(group.now);
            let verdict = group.retry(client, sent);
            match verdict {
                Verdict::New => prop_assert!(applied.insert(client), "{client} was applied twice"),
                Verdict::Duplicate(_) => prop_assert!(applied.contains(&client)),
                Verdict::Evicted(_) => prop_assert!(group.now - sent > 50 * MINUTE),
            }
        }
    }
}
