//! Proves that an index whose results change with a level has those of the earlier releases below
//! it, serves no query meanwhile, and is built again at the level. Other indexes stay as they are.

use crate::codec::document::EncodedDocument;
use crate::protocol::{Definition, IndexState, WriteOp};
use crate::query::{Direction, QuerySource};
use crate::raft::Position;
use crate::shard::Command;
use crate::shard::testing::{TestShard, entries};
use crate::types::{DatabaseId, Feature, Limits, LogIndex, Term, Timestamp};

const DATABASE: DatabaseId = DatabaseId(1);

/// Lambdas with the results that release 0.1.1 stores for others: none, and the unknown value.
const RAISES: &str = "d.missing + 1";
const UNKNOWN: &str = "{d.at}";

fn apply(shard: &mut TestShard, command: Command) {
    let position = Position { term: Term(1), index: LogIndex(1), time: Timestamp(1) };
    shard.apply(position, command).unwrap();
    shard.check_invariants().unwrap();
}

/// An index in which `T` stands for a time of the document.
fn definition(body: &str) -> Definition {
    let body = body.replace("(T)", "(datetime.fromisoformat(d.at))");
    Definition::new(Some("i"), [format!("lambda d: {body}")]).unwrap()
}

fn shard_with(body: &str, level: u32) -> TestShard {
    let mut shard = TestShard::default().at_level(level);
    apply(&mut shard, Command::Open { database: DATABASE, indexes: vec![definition(body)] });
    let document = EncodedDocument::from_json(br#"{"at": "2024-02-29T12:30"}"#, &Limits::DEFAULT);
    let insert = WriteOp::Insert { id: "a".into(), body: document.unwrap().bytes().clone() };
    apply(&mut shard, Command::Write { database: DATABASE, operations: vec![insert] });
    shard
}

/// The entries of the index, and whether it serves queries.
fn state(shard: &TestShard) -> (Vec<(Vec<u8>, String)>, bool) {
    let view = shard.database(DATABASE).unwrap();
    let is_ready = shard.indexes(DATABASE).unwrap()[0].state == IndexState::Ready;
    assert_eq!(view.indexes()[0].complete, is_ready);
    (entries(&view, &"i".into(), Direction::Ascending), is_ready)
}

#[test]
fn an_index_hides_no_document_from_level_6_on() {
    let level = Feature::Unknown.level();
    let entries_of = |result| state(&shard_with(&format!("d and {result}"), level)).0;
    let missing = state(&shard_with(RAISES, level - 1)).0;
    for (body, later) in [(RAISES, "None"), ("d.at + 1", UNKNOWN), ("d.missing or 'b'", "'b'")] {
        let mut shard = shard_with(body, level - 1).reopen().at_level(level);
        assert_eq!(state(&shard), (missing.clone(), false), "{body}");
        while let Some(command) = shard.next_build(10) {
            apply(&mut shard, command);
            shard = shard.reopen();
        }
        assert_eq!(state(&shard), (entries_of(later), true), "{body}");
    }
}

#[test]
fn an_index_keeps_its_earlier_results_until_the_level_builds_it_again() {
    let level = Feature::Functions.level();
    let entries_of = |result| state(&shard_with(&format!("d and {result}"), level)).0;
    for (body, earlier, later) in [
        ("(T).replace(day=1).day", RAISES, "1"),
        ("(T).tzinfo is None", RAISES, "True"),
        ("[t.weekday for t in [(T)]][0]()", RAISES, "3"),
        ("(T).isoformat(' ')", "'2024-02-29T12:30:00'", "'2024-02-29 12:30:00'"),
        ("((T) - (T)).total_seconds()", UNKNOWN, "0.0"),
        ("(T) + 1", UNKNOWN, RAISES),
        ("f'{(T):%Y}'", UNKNOWN, "'2024'"),
        ("'{:%m}'.format((T))", UNKNOWN, "'02'"),
        ("(T) > datetime(2020, 1, 1)", UNKNOWN, "True"),
        ("type((T))(2020, 1, 1).year", UNKNOWN, "2020"),
    ] {
        let shard = shard_with(body, level - 1).reopen();
        assert_eq!(state(&shard), (entries_of(earlier), false), "{body}");
        assert!(shard.next_build(10).is_none(), "{body}");

        let mut shard = shard.at_level(level);
        assert_eq!(state(&shard), (entries_of(earlier), false), "{body}");
        while let Some(command) = shard.next_build(10) {
            apply(&mut shard, command);
            shard = shard.reopen();
        }
        assert_eq!(state(&shard), (entries_of(later), false), "{body}");
        assert_eq!(state(&shard_with(body, level)), state(&shard), "{body}");
    }
}

#[test]
fn only_lambdas_with_new_functions_wait_for_the_level() {
    for body in [
        "(T)",
        "[(T).year, (T).isoformat(), (T) > datetime.fromisoformat('2020-01-01')]",
        "datetime.fromisoformat(d.made.date.replace('Z', '') + '') if d.timestamp else None",
        "[datetime.fromisoformat(date) for date in d.dates]",
        "d.a - d.b",
    ] {
        let shard = shard_with(body, Feature::Functions.level() - 1);
        let is_due = shard.at_level(Feature::Functions.level()).next_build(10).is_some();
        assert!(!is_due && !definition(body).needs_functions(), "{body}");
    }
    for body in ["math.floor(d.x)", "timedelta(d.x)", "date.fromisoformat(d.at)", "d.x.weekday()"] {
        assert!(definition(body).needs_functions(), "{body}");
    }
}
