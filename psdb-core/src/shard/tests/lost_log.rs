//! Proves that a prepared transaction does not keep a surviving replica from the clearings and
//! deletions that it has missed, and that a vote counts as certain only in a committed entry.

use std::time::Duration;

use crate::codec::EncodedDocument;
use crate::protocol::{Commit, Seen, TransactionId, TransactionPart, WriteOp, Writes};
use crate::raft::{NEWEST_LEVEL, Position};
use crate::shard::testing::TestShard;
use crate::shard::{Command, LogTail, Response, TransactionStep};
use crate::types::{DatabaseId, Limits, LogIndex, ShardId, Term, Timestamp};

const ALL: [DatabaseId; 4] = [CLEARED, CLEARED_BEFORE, DELETED, KEPT];
const CLEARED: DatabaseId = DatabaseId(1);
const CLEARED_BEFORE: DatabaseId = DatabaseId(2);
const DELETED: DatabaseId = DatabaseId(3);
const KEPT: DatabaseId = DatabaseId(4);

fn apply(shard: &mut TestShard, index: u64, command: Command) -> Response {
    let position = Position { term: Term(1), index: LogIndex(index), time: Timestamp(1) };
    shard.apply(position, command).unwrap()
}

fn insert(id: &str) -> WriteOp {
    let body = EncodedDocument::from_json(b"{}", &Limits::DEFAULT).unwrap();
    WriteOp::Insert { id: id.into(), body: body.bytes().clone() }
}

/// A part that inserts `new` into all databases, in a transaction with the shard `other`.
fn prepare(other: ShardId) -> Command {
    let commits = vec![Commit::of(insert("new"))];
    let writes =
        ALL.map(|database| Writes { database, commits: commits.clone(), claimed: Vec::new() });
    let part = TransactionPart {
        id: TransactionId::default(),
        seen: Seen { since: LogIndex(0), reads: Vec::new() },
        writes: writes.into(),
        receipt: None,
        others: vec![(other, LogIndex(0))],
        patience: Duration::ZERO,
    };
    Command::Transaction(Box::new(TransactionStep::Prepare { part, tested: LogIndex(0) }))
}

fn commit() -> Command {
    let id = TransactionId::default();
    Command::Transaction(Box::new(TransactionStep::finish(id, true)))
}

#[test]
fn a_prepared_transaction_does_not_hold_up_a_missed_clearing_or_deletion() {
    for is_reopened in [false, true] {
        let mut shard = TestShard::default().at_level(NEWEST_LEVEL);
        for database in ALL {
            apply(&mut shard, 1, Command::Open { database, indexes: Vec::new() });
            apply(&mut shard, 2, Command::Write { database, operations: vec![insert("old")] });
        }
        apply(&mut shard, 3, Command::Clear { database: CLEARED_BEFORE, token: 7 });
        assert!(matches!(apply(&mut shard, 4, prepare(ShardId(1))), Response::Ordered(_)));

        let existing = vec![CLEARED, CLEARED_BEFORE, KEPT];
        let cleared = vec![(CLEARED, 8), (CLEARED_BEFORE, 7)];
        apply(&mut shard, 5, Command::LogWasLost { existing, last: KEPT, cleared });
        if is_reopened {
            shard = shard.reopen();
        }
        apply(&mut shard, 6, commit());

        let documents = ALL.map(|database| shard.stats(database).ok().map(|it| it.documents));
        assert_eq!(documents, [Some(0), Some(1), None, Some(2)]);
        shard.check_invariants().unwrap();
    }
}

#[test]
fn a_vote_after_the_committed_entries_is_reported_as_doubtful() {
    let tail = |committed, commands: Vec<Command>| {
        let mut tail = LogTail::new(None, LogIndex(0), (committed, Timestamp(1))).unwrap();
        for (index, command) in (1..).zip(commands) {
            tail.add((LogIndex(index), Timestamp(1)), command);
        }
        tail
    };
    for (committed, expected) in [(1, vec![]), (0, vec![(false, vec![ShardId(1)])])] {
        let tails = [
            (ShardId(0), tail(LogIndex(2), vec![prepare(ShardId(1)), commit()])),
            (ShardId(1), tail(LogIndex(committed), vec![prepare(ShardId(0))])),
        ];
        let partial = LogTail::compare(&tails.into_iter().collect()).partial;
        let found: Vec<_> = partial.into_iter().map(|it| (it.is_certain, it.missing_on)).collect();
        assert_eq!(found, expected);
    }
}
