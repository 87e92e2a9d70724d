//! Proves that a scan which is divided among cores has the results, the skipped documents and the
//! errors that arithmetic predicts.

use std::ops::ControlFlow;

use crate::codec::EncodedDocument;
use crate::env::{Cores, Env};
use crate::protocol::WriteOp;
use crate::query::pipeline::{
    Compiled, End, PipelineSpec, Reducer, ShardPart, Step, Summary, Surroundings, value_of,
};
use crate::query::{
    Aggregate, Execution, Meter, Program, Programs, QuerySource, count_within, id_of, lambda,
};
use crate::raft::Position;
use crate::shard::testing::TestShard;
use crate::shard::{Command, DatabaseView};
use crate::types::{DatabaseId, DocumentId, Error, Limits, LogIndex, Term, Timestamp, Value};

const DATABASE: DatabaseId = DatabaseId(1);
const DOCUMENTS: u64 = 20_000;

fn id(n: u64) -> DocumentId {
    format!("{n:05}").into()
}

/// Some documents have a list in `n`, and a few are too long for a leaf.
fn raises(n: u64) -> bool {
    n % 6_000 == 5_999
}

fn shard() -> TestShard {
    let insert = |n| {
        let value = if raises(n) { format!("[{n}]") } else { n.to_string() };
        let text = "x".repeat(if n % 4_999 == 0 { 9_000 } else { 100 });
        let json = format!(r#"{{"n": {value}, "text": "{text}"}}"#);
        let body = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT).unwrap();
        WriteOp::Insert { id: id(n), body: body.bytes().clone() }
    };
    let open = Command::Open { database: DATABASE, indexes: Vec::new() };
    let write =
        Command::Write { database: DATABASE, operations: (0..DOCUMENTS).map(insert).collect() };
    let mut shard = TestShard::default();
    for (index, command) in (1..).zip([open, write]) {
        let position = Position { term: Term(1), index: LogIndex(index), time: Timestamp(1) };
        shard.apply(position, command).unwrap();
    }
    shard
}

fn compile(body: &str) -> Program {
    Program::compile(&format!("lambda d: {body}")).unwrap()
}

/// The groups that the steps end with, and how many documents were skipped.
fn groups(
    source: DatabaseView,
    steps: Vec<Step>,
    meter: &dyn Fn() -> Meter,
) -> Result<(Vec<Value>, u64), Error> {
    let (programs, env) = (Programs::default(), Env::memory());
    let surroundings = Surroundings {
        programs: &programs,
        env: &env,
        now: Timestamp(0),
        database: "d",
        files: &[],
        values: &[],
    };
    let spec = PipelineSpec { steps, ..PipelineSpec::default() };
    let Compiled::Whole(mut plan) = Compiled::of(&spec, &surroundings)? else {
        panic!("it has no let")
    };
    let segment = plan.next_segment(true);
    let (label, End::Group(grouping)) = segment.end.clone() else { panic!("it has no groups") };

    let part = ShardPart { segment, hidden: Vec::new(), deny_full_scan: false };
    let mut run = part.begin(source, (&programs, &env), meter)?;
    let (mut reducer, mut groups) = (Reducer::new(label, grouping), Vec::new());
    loop {
        let is_finished = run.is_finished();
        let mut rows = reducer.reduce((!is_finished).then(|| run.next_page()).transpose()?)?;
        while let Some(row) = rows.take() {
            groups.push(value_of(row.value)?);
        }
        if is_finished {
            return Ok((groups, run.report().skipped));
        }
    }
}

/// The numbers of all results, and how many documents were skipped.
fn read(mut execution: Execution<DatabaseView>, page: usize) -> Result<(Vec<u64>, u64), Error> {
    let mut numbers = Vec::new();
    loop {
        let page = execution.next_page(page, usize::MAX)?;
        numbers.extend(page.found.iter().map(|it| id_of(&it.document).parse::<u64>().unwrap()));
        if page.finished {
            return Ok((numbers, page.skipped.count));
        }
    }
}

#[test]
fn parts_have_each_document_once_and_similar_sizes() {
    let view = shard().database(DATABASE).unwrap();
    for (after, documents, count) in
        [(None, u64::MAX, 4), (Some(7), 9_000, 3), (Some(19_990), 99, 8)]
    {
        let parts = view.split(after.map(id).as_ref(), documents, count).unwrap();
        let first = after.map_or(0, |after| after + 1);
        let share = documents.min(DOCUMENTS - first) / count as u64;
        let mut next = first;
        for part in &parts {
            let begin = next;
            let look = &mut |batch: &[crate::codec::ObjectRef<'_>]| {
                for document in batch {
                    assert_eq!(id_of(*document), id(next).as_str());
                    next += 1;
                }
                Ok(ControlFlow::Continue(()))
            };
            part.visit(look).unwrap();
            assert!((next - begin).abs_diff(share) <= share / 3 + 50, "{begin} to {next}");
            assert_eq!(part.last().cloned().unwrap_or(id(DOCUMENTS - 1)), id(next - 1));
        }
        assert!(next > first);
    }
}

#[test]
fn scans_on_several_cores_have_the_results_of_one() {
    let view = shard().database(DATABASE).unwrap();
    let numbers = || (0..DOCUMENTS).filter(|n| !raises(*n));
    for cores in [1, 2, 4] {
        let meter = || Meter::default().with_cores(Cores::exactly(cores)).skipping_errors(true);
        let find = |filter: &str, order, limit| {
            Execution::new(view.clone(), Some(compile(filter)), order, limit).metered(meter())
        };

        let counted = count_within(&view, Some(&compile("d['n'] % 3 == 0")), &meter()).unwrap();
        assert_eq!(counted.count, numbers().filter(|n| n % 3 == 0).count() as u64);
        assert_eq!((counted.skipped.count, counted.skipped.first.unwrap().0), (3, id(5_999)));

        // Rare matches, and frequent ones that begin after the sample.
        let rare: Vec<u64> = numbers().filter(|n| n % 700 == 0).collect();
        let late: Vec<u64> = numbers().filter(|n| *n > 900).collect();
        assert_eq!(read(find("d['n'] % 700 == 0", None, None), 3), Ok((rare.clone(), 3)));
        assert_eq!(read(find("d['n'] + 0 > 900", None, None), 1_000), Ok((late, 3)));
        assert_eq!(
            read(find("d['n'] % 700 == 0", None, Some(10)), 100),
            Ok((rare[..10].to_vec(), 1))
        );

        // An error counts only if a scan in one piece would reach it.
        let failing = || meter().skipping_errors(false);
        let plain = |limit| read(find("d['n'] % 700 == 0", None, limit).metered(failing()), 100);
        assert_eq!(plain(Some(9)), Ok((rare[..9].to_vec(), 0)));
        assert!(matches!(plain(None), Err(Error::LambdaRaised { id: at, .. }) if at == id(5_999)));
        let endless = "d['n'] == 700 or d['n'] == 15_000 and sum(range(10**9))";
        assert_eq!(read(find(endless, None, Some(1)), 100), Ok((vec![700], 0)));
        assert!(matches!(read(find(endless, None, None), 100), Err(Error::QueryLimit { .. })));

        // Equal keys are in all parts, and come in the order of their ids.
        let order = Some((compile("d['n'] % 5_000"), true));
        let largest = vec![4_999, 9_999, 14_999, 19_999, 4_998, 9_998];
        assert_eq!(read(find("True", order, Some(6)), 4), Ok((largest, 3)));

        let sum = Aggregate::sum("lambda d: d['n']");
        let step = Step::Group(Summary::of_aggregates(lambda("lambda d: d['n'] % 2"), &[sum]));
        let (found, skipped) = groups(view.clone(), vec![step], &meter).unwrap();
        let of = |rest: u64| {
            let sum: u64 = numbers().filter(|n| n % 2 == rest).sum();
            serde_json::json!({"key": rest, "0": sum})
        };
        let parsed = |group: &Value| serde_json::from_str(&group.to_json()).unwrap();
        let found: Vec<serde_json::Value> = found.iter().map(parsed).collect();
        assert_eq!((found, skipped), (vec![of(0), of(1)], 3));
    }
}

#[test]
fn documents_at_hand_are_those_that_a_lookup_finds() {
    let view = shard().database(DATABASE).unwrap();
    let ids = ["19998", "00001", "04999", "none", "00001", "12345"];
    // This brings their pages into the cache.
    let looked_up = ids.map(|id| view.document(id).unwrap());
    let found = view.documents_at_hand(&ids);
    assert_eq!(found.len(), ids.len());
    for ((id, found), looked_up) in ids.into_iter().zip(found).zip(looked_up) {
        assert_eq!(found, looked_up.filter(|_| id != "04999"), "{id}");
    }
}
