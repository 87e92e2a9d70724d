//! Proves what a planned change writes, and that a write in between makes it fail as a whole.

use crate::codec::EncodedDocument;
use crate::protocol::{
    Commit, CommitResult, Commits, DocumentChange, Edit, Fields, Memo, Order, Returned, Target,
    WriteOp,
};
use crate::query::BoundPrograms;
use crate::raft::{NEWEST_LEVEL, Position};
use crate::shard::Planned;
use crate::shard::testing::TestShard;
use crate::shard::{Command, Response};
use crate::types::{DatabaseId, DocumentId, Error, Limits, LogIndex, Term, Timestamp};

use super::plan::{Pace, Planner, Step};

const DATABASE: DatabaseId = DatabaseId(1);

fn body(json: &str) -> bytes::Bytes {
    let body = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT);
    body.expect("a document").bytes().clone()
}

fn insert(id: &str, json: &str) -> Commit {
    Commit::of(WriteOp::Insert { id: id.into(), body: body(json) })
}

/// A shard, and how many entries it has applied. All entries have the same time.
struct Entries(TestShard, u64);

impl Entries {
    /// A shard with these documents.
    fn with(documents: &[(&str, &str)]) -> Entries {
        let mut entries = Entries(TestShard::default().at_level(NEWEST_LEVEL), 0);
        entries.apply(Command::Open { database: DATABASE, indexes: Vec::new() });
        entries.write(documents.iter().map(|(id, json)| insert(id, json)).collect());
        entries
    }

    fn apply(&mut self, command: Command) -> Response {
        self.1 += 1;
        let position = Position { term: Term(1), index: LogIndex(self.1), time: Timestamp(1) };
        self.0.apply(position, command).expect("applies")
    }

    /// Returns which commits were applied.
    fn write(&mut self, commits: Vec<Commit>) -> Vec<bool> {
        let commits = Commits { database: DATABASE, commits, memo: Memo::default() };
        let Response::Committed(committed) = self.apply(Command::Commit(commits.into())) else {
            panic!("the database is open")
        };
        committed.results.iter().map(|it| matches!(it, CommitResult::Applied { .. })).collect()
    }

    /// A document as JSON, without its metadata.
    fn read(&self, id: &str) -> Option<String> {
        let view = self.0.database(DATABASE).expect("it is open");
        let found = view.get(&DocumentId::from(id)).expect("reads");
        found.map(|found| found.without_metadata().to_json())
    }

    /// Plans changes in one round, at another time than that of their entry.
    fn steps(&self, changes: &[DocumentChange], full: Option<Error>) -> Vec<Result<Step, Error>> {
        let programs = BoundPrograms::default();
        let view = self.0.database(DATABASE).expect("it is open");
        let planner = Planner::new(view, (NEWEST_LEVEL, Timestamp(7)), changes.len());
        let mut planner = planner.refusing_growth(full);
        let pace = Pace::Full(std::sync::Arc::default());
        changes.iter().map(|change| planner.plan((change, &programs), &[], &pace)).collect()
    }

    fn planned(&self, changes: &[DocumentChange]) -> Vec<(Box<Planned>, Commit)> {
        let commit = |step| match step {
            Ok(Step::Write(planned, seen)) => {
                let mutations = vec![planned.operation.clone()];
                (planned, Commit { conditions: vec![seen], mutations })
            }
            other => panic!("{other:?}"),
        };
        self.steps(changes, None).into_iter().map(commit).collect()
    }

    /// The commits of some changes.
    fn plan(&self, changes: &[DocumentChange]) -> Vec<Commit> {
        self.planned(changes).into_iter().map(|(_, commit)| commit).collect()
    }

    fn refusal(&self, change: &DocumentChange) -> String {
        match self.steps(std::slice::from_ref(change), None).remove(0) {
            Ok(Step::Refused(error, _)) => error.to_string(),
            other => panic!("{other:?}"),
        }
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
    let commits = entries.plan(&[by_id(COUNT, &[]), by_id(COUNT, &[]), whole]);
    assert_eq!(entries.write(commits), [true, true, true]);
    assert_eq!(entries.read("a").as_deref(), Some(r#"{"n": 50, "x": {"z": 2}}"#));
}

/// Each number of writes in between gives the document a version that one of the changes expects.
#[test]
fn a_write_in_between_refuses_all_that_follow() {
    for exists in [true, false] {
        for between in 1..6 {
            let documents: &[_] = if exists { &[("a", r#"{"n": 3}"#)] } else { &[] };
            let mut entries = Entries::with(documents);
            let count = DocumentChange { upsert: true, ..by_id(COUNT, &[]) };
            let changes = [count.clone(), count.clone(), count];
            let commits = entries.plan(&changes);

            let patch = body(r#"{"n": 30}"#);
            let other = Commit::of(WriteOp::Update { id: "a".into(), patch, if_version: None });
            if !exists {
                entries.write(vec![insert("a", r#"{"n": 3}"#)]);
            }
            entries.write(vec![other; between]);
            assert_eq!(entries.write(commits), [false; 3], "{exists} {between}");
            assert_eq!(entries.read("a").as_deref(), Some(r#"{"n": 30}"#), "{exists} {between}");
        }
    }
}

/// The new document has the id, the version and the fields of the old one, and its entry has the
/// same time.
#[test]
fn a_change_is_not_applied_to_a_document_that_was_inserted_again() {
    let mut entries = Entries::with(&[("a", r#"{"n": 3}"#)]);
    let commits = entries.plan(&[by_id(COUNT, &[])]);
    let delete = Commit::of(WriteOp::Delete { id: "a".into(), if_version: None });
    assert_eq!(entries.write(vec![delete, insert("a", r#"{"n": 3}"#)]), [true, true]);
    assert_eq!(entries.write(commits), [false]);
}

#[test]
fn a_commit_is_all_or_nothing() {
    let mut entries = Entries::with(&[("a", r#"{"n": 3}"#)]);
    let update =
        |id: &str| WriteOp::Update { id: id.into(), patch: body(r#"{"n": 4}"#), if_version: None };
    let mut mutations = insert("b", "{}").mutations;
    mutations.extend([update("a"), update("b"), update("missing")]);
    let commit =
        |mutations: &[WriteOp]| Commit { conditions: Vec::new(), mutations: mutations.to_vec() };

    assert_eq!(entries.write(vec![commit(&mutations), insert("c", "{}")]), [false, true]);
    assert_eq!((entries.read("a").as_deref(), entries.read("b")), (Some(r#"{"n": 3}"#), None));
    assert_eq!(entries.write(vec![commit(&mutations[..3])]), [true]);
    assert_eq!(
        [entries.read("a"), entries.read("b")],
        [(); 2].map(|()| Some(r#"{"n": 4}"#.into()))
    );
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
    let commits = entries.plan(&changes);
    let mut with_one_more = changes.to_vec();
    with_one_more.push(claim.clone());
    let last = entries.steps(&with_one_more, None).pop();
    assert!(matches!(last, Some(Ok(Step::Later))), "the others are not written yet: {last:?}");
    assert_eq!(entries.write(commits), [true; 4]);
    for (id, by) in [("b", 1), ("a", 3), ("c", 9)] {
        let read = entries.read(id).expect("it is there");
        assert!(read.ends_with(&format!(r#""by": {by}}}"#)), "{id}: {read}");
    }

    let none = entries.steps(&[claim], None).remove(0);
    assert!(matches!(none, Ok(Step::NoMatch)), "{none:?}");
}

#[test]
fn what_a_lambda_returns_is_checked() {
    let entries = Entries::with(&[("a", r#"{"n": 3, "zip.code": 1}"#)]);
    for (lambda, expected) in [
        ("lambda d: d['n'] + 1", "a value of the type int"),
        ("lambda d: {'_id': 'b'}", "another _id"),
        ("lambda d: {'_version': 9}", "\"_version\" is reserved"),
        ("lambda d: {'$inc': {'n': 1}}", "\"$inc\" would be the name of a field"),
        ("lambda d: {'a.b': 1}", "{**d['a'], 'b': 1}"),
        ("lambda d: {'n': d['m']}", "KeyError: 'm'"),
    ] {
        let refusal = entries.refusal(&by_id(lambda, &[]));
        assert!(refusal.contains(expected), "{lambda}: {refusal}");
    }
    let operations = entries.plan(&[by_id("lambda d: {**d, 'zip.code': 2}", &[])]);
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
    let full = Error::InvalidRequest { reason: "the disk is full".into() };
    let deletion = DocumentChange { edit: Edit::Delete, if_version: Some(1), ..by_id(COUNT, &[]) };
    let steps = entries.steps(&[by_id(COUNT, &[]), deletion], Some(full.clone()));
    assert!(matches!(&steps[..], [Err(error), Ok(Step::Write(..))] if *error == full), "{steps:?}");
}

#[test]
fn paths_are_removed_in_any_order_and_number() {
    let document = r#"{"a": {"b": {"c": 1, "d": 2}, "e": 3}, "ab": 4, "f": [5], "g": {"h": 6}}"#;
    let mut entries = Entries::with(&[("a", document)]);
    let paths = ["g.h", "a.b.c", "f.0.x", "g", "a.b.c", "a.e.x", "missing.y", "g.z"];
    let operations = entries.plan(&[by_id("lambda d: {}", &paths)]);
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
        ends.send(entries.plan(&[DocumentChange { edit, ..by_id("", &[]) }]).len())
    });
    assert_eq!(ended.recv_timeout(std::time::Duration::from_secs(10)), Ok(1));
}
