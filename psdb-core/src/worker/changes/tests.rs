//! Proves what a planned change writes, and that a write in between makes it fail as a whole.

use crate::codec::EncodedDocument;
use crate::protocol::{DocumentChange, Edit, Fields, Order, Returned, Target, WriteOp};
use crate::query::Programs;
use crate::raft::Position;
use crate::shard::testing::TestShard;
use crate::shard::{Command, Response};
use crate::types::{DatabaseId, DocumentId, Error, Limits, LogIndex, Term, Timestamp};

use super::plan::{Pace, Planner, Step};

const DATABASE: DatabaseId = DatabaseId(1);

fn body(json: &str) -> bytes::Bytes {
    let body = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT);
    body.expect("a document").bytes().clone()
}

/// A shard, and how many entries it has applied.
struct Entries(TestShard, u64);

impl Entries {
    /// A shard with these documents.
    fn with(documents: &[(&str, &str)]) -> Entries {
        let mut entries = Entries(TestShard::default(), 0);
        entries.apply(Command::Open { database: DATABASE, indexes: Vec::new() });
        let insert =
            |(id, json): &(&str, &str)| WriteOp::Insert { id: (*id).into(), body: body(json) };
        entries.write(documents.iter().map(insert).collect());
        entries
    }

    fn apply(&mut self, command: Command) -> Response {
        self.1 += 1;
        let position = Position { term: Term(1), index: LogIndex(self.1), time: Timestamp(1) };
        self.0.apply(position, command).expect("applies")
    }

    /// Returns which operations were applied.
    fn write(&mut self, operations: Vec<WriteOp>) -> Vec<bool> {
        match self.apply(Command::Write { database: DATABASE, operations }) {
            Response::Written(results) => results.iter().map(Result::is_ok).collect(),
            other => panic!("{other:?}"),
        }
    }

    /// A document as JSON, without its metadata.
    fn read(&self, id: &str) -> Option<String> {
        let view = self.0.database(DATABASE).expect("it is open");
        let found = view.get(&DocumentId::from(id)).expect("reads");
        found.map(|found| found.without_metadata().to_json())
    }

    /// The guard and the operations of some changes.
    fn plan(&self, changes: &[DocumentChange]) -> (Vec<WriteOp>, Vec<WriteOp>) {
        let programs = Programs::default();
        let view = self.0.database(DATABASE).expect("it is open");
        let mut planner = Planner::new(view, &programs, Timestamp(2), changes.len());
        let mut operations = Vec::new();
        for change in changes {
            match planner.plan(change, &Pace::Brief) {
                Ok(Step::Write(planned)) => operations.push(planned.operation),
                other => panic!("{change:?}: {other:?}"),
            }
        }
        (planner.guard(), operations)
    }

    fn refusal(&self, change: &DocumentChange) -> String {
        let programs = Programs::default();
        let view = self.0.database(DATABASE).expect("it is open");
        let planned = Planner::new(view, &programs, Timestamp(2), 1).plan(change, &Pace::Brief);
        planned.expect_err("it is refused").to_string()
    }
}

fn update(target: Target, lambda: &str, unset: &[&str]) -> DocumentChange {
    let unset = unset.iter().map(|path| (*path).to_owned()).collect();
    DocumentChange {
        target,
        edit: Edit::Update { fields: Fields::Computed(lambda.into()), unset },
        if_version: None,
        upsert: false,
        returned: Returned::Nothing,
    }
}

fn by_id(lambda: &str, unset: &[&str]) -> DocumentChange {
    update(Target::Id("a".into()), lambda, unset)
}

const COUNT: &str = "lambda d: {'n': d.get('n', 0) + 1}";

#[test]
fn changes_of_one_entry_build_on_each_other() {
    let mut entries = Entries::with(&[("a", r#"{"n": 3, "x": {"y": 1, "z": 2}}"#)]);
    let whole = by_id("lambda d: {**d, 'n': d['n'] * 10}", &["x.y"]);
    let (guard, operations) = entries.plan(&[by_id(COUNT, &[]), by_id(COUNT, &[]), whole]);
    assert_eq!(entries.write(guard), [false, false], "nothing came in between");
    assert_eq!(entries.write(operations), [true, true, true]);
    assert_eq!(entries.read("a").as_deref(), Some(r#"{"n": 50, "x": {"z": 2}}"#));
}

/// Each number of writes in between would make another operation of the entry fit.
#[test]
fn a_write_in_between_refuses_all_that_follow() {
    for exists in [true, false] {
        for between in 1..6 {
            let documents: &[_] = if exists { &[("a", r#"{"n": 3}"#)] } else { &[] };
            let mut entries = Entries::with(documents);
            let count = DocumentChange { upsert: true, ..by_id(COUNT, &[]) };
            let (guard, operations) = entries.plan(&[count.clone(), count.clone(), count]);

            let other = WriteOp::Update { id: "a".into(), patch: body("{}"), if_version: None };
            if !exists {
                entries.write(vec![WriteOp::Insert { id: "a".into(), body: body(r#"{"n": 3}"#) }]);
            }
            entries.write(vec![other; between]);
            entries.write(guard);
            assert_eq!(entries.write(operations), [false; 3], "{exists} {between}");
            assert_eq!(entries.read("a").as_deref(), Some(r#"{"n": 3}"#));
        }
    }
}

#[test]
fn searches_see_what_earlier_changes_do() {
    let mut entries = Entries::with(&[
        ("a", r#"{"at": 3, "new": true}"#),
        ("b", r#"{"at": 1, "new": true}"#),
        ("c", r#"{"at": 2, "new": true}"#),
    ]);
    let first = || Target::First {
        filter: Some("lambda d: d['new']".into()),
        order: Some(Order { key: "lambda d: d['at']".into(), descending: false }),
        deny_full_scan: false,
    };
    // The second change puts its document back to the end, where the last one finds it.
    let claim = update(first(), "lambda d: {'new': False, 'by': d['at']}", &[]);
    let later = update(first(), "lambda d: {'at': 9}", &[]);
    let changes = [claim.clone(), later, claim.clone(), claim.clone()];
    let (guard, operations) = entries.plan(&changes);
    entries.write(guard);
    assert_eq!(entries.write(operations), [true; 4]);
    for (id, by) in [("b", 1), ("a", 3), ("c", 9)] {
        let read = entries.read(id).expect("it is there");
        assert!(read.ends_with(&format!(r#""by": {by}}}"#)), "{id}: {read}");
    }

    let programs = Programs::default();
    let view = entries.0.database(DATABASE).expect("it is open");
    let none = Planner::new(view, &programs, Timestamp(2), 1).plan(&claim, &Pace::Brief);
    assert!(matches!(none, Ok(Step::NoMatch)), "{none:?}");
}

#[test]
fn what_a_lambda_returns_is_checked() {
    let entries = Entries::with(&[("a", r#"{"n": 3, "zip.code": 1}"#)]);
    for (lambda, expected) in [
        ("lambda d: d['n'] + 1", "a value of the type int"),
        ("lambda d: {'_id': 'b'}", "another _id"),
        ("lambda d: {'_version': 9}", "\"_version\" is reserved"),
        ("lambda d: {'$inc': {'n': 1}}", "\"$inc\" would be the name of a new field"),
        ("lambda d: {'a.b': 1}", "{**d['a'], 'b': 1}"),
        ("lambda d: {'n': d['m']}", "KeyError: 'm'"),
    ] {
        let refusal = entries.refusal(&by_id(lambda, &[]));
        assert!(refusal.contains(expected), "{lambda}: {refusal}");
    }
    let (_, operations) = entries.plan(&[by_id("lambda d: {**d, 'zip.code': 2}", &[])]);
    assert_eq!(operations.len(), 1, "the field exists");

    let missing = DocumentChange { target: Target::Id("b".into()), ..by_id(COUNT, &[]) };
    assert!(entries.refusal(&missing).contains("does not exist"));
    let other = DocumentChange { if_version: Some(2), ..by_id(COUNT, &[]) };
    let expected = Error::VersionConflict { id: "a".into(), expected: 2, actual: 1 };
    assert_eq!(entries.refusal(&other), expected.to_string());
}

/// A change that is refused because the disk is full has not happened for the later ones.
#[test]
fn later_changes_do_not_see_a_refused_one() {
    let entries = Entries::with(&[("a", r#"{"n": 3}"#)]);
    let programs = Programs::default();
    let view = entries.0.database(DATABASE).expect("it is open");
    let full = Error::InvalidRequest { reason: "the disk is full".into() };
    let planner = Planner::new(view, &programs, Timestamp(2), 2);
    let mut planner = planner.refusing_growth(Some(full.clone()));

    assert_eq!(planner.plan(&by_id(COUNT, &[]), &Pace::Brief).expect_err("it grows"), full);
    let deletion = DocumentChange { edit: Edit::Delete, if_version: Some(1), ..by_id(COUNT, &[]) };
    let planned = planner.plan(&deletion, &Pace::Brief);
    assert!(matches!(planned, Ok(Step::Write(_))), "{planned:?}");
    assert!(planner.guard().is_empty());
}

#[test]
fn paths_are_removed_in_any_order_and_number() {
    let document = r#"{"a": {"b": {"c": 1, "d": 2}, "e": 3}, "ab": 4, "f": [5], "g": {"h": 6}}"#;
    let mut entries = Entries::with(&[("a", document)]);
    let paths = ["g.h", "a.b.c", "f.0", "g", "a.b.c", "a.e.x", "missing.y", "g.z"];
    let (_, operations) = entries.plan(&[by_id("lambda d: {}", &paths)]);
    assert_eq!(entries.write(operations), [true]);
    let left = r#"{"a": {"b": {"d": 2}, "e": 3}, "ab": 4, "f": [5]}"#;
    assert_eq!(entries.read("a").as_deref(), Some(left));
}

#[test]
fn many_paths_and_many_fields_take_the_sum_of_their_times() {
    let (ends, ended) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let fields: Vec<String> = (0..60_000).map(|n| format!("\"f{n:05}\": 0")).collect();
        let entries = Entries::with(&[("a", &format!("{{{}}}", fields.join(", ")))]);
        let edit = Edit::Update {
            fields: Fields::Given(body("{}")),
            unset: (0..100_000).map(|n| format!("g{n:05}")).collect(),
        };
        ends.send(entries.plan(&[DocumentChange { edit, ..by_id("", &[]) }]).1.len())
    });
    assert_eq!(ended.recv_timeout(std::time::Duration::from_secs(10)), Ok(1));
}
