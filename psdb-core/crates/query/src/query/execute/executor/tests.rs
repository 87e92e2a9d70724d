//! Proves that a query returns the same documents with and without an index, in pages of any size,
//! and that a document on which a lambda raises ends it, or is counted.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use proptest::prelude::*;

use super::{Execution, ExecutorPhase, count, count_within};
use crate::codec::{EncodedDocument, Metadata};
use crate::query::index_lambda::{self, Generation};
use crate::query::limits::MEMORY_BYTES;
use crate::query::plan::point;
use crate::query::{
    Asked, Brief, Direction, Documents, Entry, Estimate, Ids, LookAtEntry, Meter, Program,
    Programs, QuerySource, SourceIndex,
};
use crate::types::{DocumentId, FieldPath, IndexName, Limits, Result, Timestamp};

/// Documents in memory, with indexes.
#[derive(Clone, Default)]
pub(in crate::query) struct Memory {
    documents: BTreeMap<DocumentId, EncodedDocument>,
    indexes: Vec<(SourceIndex, BTreeMap<Bytes, DocumentId>)>,
    /// Whether [`QuerySource::count`] returns many more documents than there are, so that the
    /// planner always prefers an index.
    is_count_inflated: bool,
    /// Whether [`QuerySource::bytes`] returns so much that no result seems to fit into memory.
    are_bytes_inflated: bool,
}

impl Memory {
    /// The version that every document has.
    pub(in crate::query) const VERSION: u64 = 7;

    /// Documents with these fields, and indexes such as `age;role,age`.
    pub(in crate::query) fn new(bodies: &[String], indexed: Option<&str>) -> Memory {
        let document = |(at, body): (usize, &String)| {
            let id = DocumentId::from(format!("{at:03}").as_str());
            let json = format!("{{{body}}}");
            let document = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT);
            let document = document.unwrap_or_else(|error| panic!("{json}: {error}"));
            let version = Memory::VERSION;
            let time = Timestamp(1_767_225_600_000);
            let metadata = Metadata { id: id.clone(), version, created_at: time, updated_at: time };
            (id, document.with_metadata(&metadata))
        };
        let documents: BTreeMap<_, _> = bodies.iter().enumerate().map(document).collect();

        let indexes = indexed.into_iter().flat_map(|all| all.split(';'));
        let indexes = indexes.map(|fields| {
            let stored = |field: &str| match field {
                _ if FieldPath::is_lambda(field) => {
                    index_lambda::path(field).expect(field).to_definition()
                }
                _ => field.to_owned(),
            };
            let paths: Vec<_> = fields.split(',').map(stored).collect();
            let indexed = Arc::new(index_lambda::fields(&paths, Generation::Present));

            let entry = |(id, document): (&DocumentId, &EncodedDocument)| {
                let entries = indexed.entries(id, document);
                entries.into_iter().map(|entry| (entry, id.clone())).collect::<Vec<_>>()
            };
            let entries: BTreeMap<_, _> = documents.iter().flat_map(entry).collect();

            let is_cut = |entry: &Bytes| indexed.values_end(entry).is_none_or(|(_, cut)| cut);
            let index = SourceIndex {
                name: IndexName::from(fields),
                complete: true,
                cut: entries.keys().any(is_cut),
                fields: indexed,
            };
            (index, entries)
        });

        let indexes = indexes.collect();
        Memory { documents, indexes, is_count_inflated: false, are_bytes_inflated: false }
    }

    /// The entries of an index from the first key, included, to the second, excluded.
    fn entries(
        &self,
        index: &IndexName,
        (low, high): (&[u8], &[u8]),
    ) -> Vec<(&Bytes, &DocumentId)> {
        let known = self.indexes.iter().find(|(known, _)| known.name == *index);
        let entries = known.into_iter().flat_map(|(_, entries)| entries);
        entries.filter(|(key, _)| low <= &key[..] && &key[..] < high).collect()
    }

    /// The same documents, which the planner expects to be too large for the memory.
    pub(in crate::query) fn with_inflated_bytes(self) -> Memory {
        Memory { are_bytes_inflated: true, ..self }
    }

    /// The same documents, of which the planner expects many more.
    pub(in crate::query) fn with_inflated_count(self) -> Memory {
        Memory { is_count_inflated: true, ..self }
    }
}

impl QuerySource for Memory {
    fn documents<'a>(&'a self, after: Option<&DocumentId>) -> Documents<'a> {
        let low = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.clone()));
        let documents = self.documents.range((low, Bound::Unbounded));
        Box::new(documents.map(|(_, document)| Ok(document.clone())))
    }

    fn visit_entries(
        &self,
        index: &IndexName,
        bounds: (&[u8], &[u8]),
        direction: Direction,
        look: &mut LookAtEntry<'_>,
    ) -> Result<()> {
        let mut entries = self.entries(index, bounds);
        if direction == Direction::Descending {
            entries.reverse();
        }
        for (key, id) in entries {
            if look(Entry { key, id: id.as_str() })?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn index_ids<'a>(&'a self, index: &IndexName, bounds: (&[u8], &[u8])) -> Ids<'a> {
        Box::new(self.entries(index, bounds).into_iter().map(|(_, id)| Ok(id.clone())))
    }

    /// Returns the ids only if the number of entries is odd, so that tests cover plans with and
    /// without known ids.
    fn estimate_entries(&self, index: &IndexName, bounds: (&[u8], &[u8])) -> Result<Estimate> {
        let found = self.entries(index, bounds);
        let ids = || found.iter().map(|(_, id)| (*id).clone()).collect();
        Ok(Estimate { entries: found.len() as u64, ids: (found.len() % 2 == 1).then(ids) })
    }

    fn document(&self, id: &str) -> Result<Option<EncodedDocument>> {
        Ok(self.documents.get(&DocumentId::from(id)).cloned())
    }

    fn indexes(&self) -> Arc<[SourceIndex]> {
        self.indexes.iter().map(|(index, _)| index.clone()).collect()
    }

    fn count(&self) -> u64 {
        self.documents.len() as u64 * if self.is_count_inflated { 1_000 } else { 1 }
    }

    fn bytes(&self) -> u64 {
        if self.are_bytes_inflated { u64::MAX } else { 0 }
    }
}

fn compile(text: &str) -> Program {
    Program::compile(text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn skipping() -> Meter {
    Meter::default().skipping_errors(true)
}

/// The ids of all results, in their order, read in pages of `page` documents.
fn ids(source: &Memory, filter: &str, order: Option<(&str, bool)>, page: usize) -> Vec<String> {
    let order = order.map(|(key, descending)| (compile(key), descending));
    let mut execution =
        Execution::new(source.clone(), Some(compile(filter)), order, None).metered(skipping());

    let mut ids = Vec::new();
    loop {
        let results = execution.next_page(page, usize::MAX).expect("no limit is passed");
        let id = |document: &EncodedDocument| document.get("_id").map(|id| format!("{id:?}"));
        ids.extend(results.found.iter().filter_map(|found| id(&found.document)));
        if results.finished {
            return ids;
        }
    }
}

fn values() -> impl Strategy<Value = String> {
    let long = "x".repeat(520);
    prop_oneof![
        Just("null".to_owned()),
        Just("true".to_owned()),
        Just("false".to_owned()),
        (-3..4_i64).prop_map(|n| n.to_string()),
        (-6..7_i64).prop_map(|n| format!("{:?}", n as f64 / 2.0)),
        Just("9007199254740993".to_owned()),
        Just("9007199254740992.0".to_owned()),
        Just("1e300".to_owned()),
        "[ab]{0,2}".prop_map(|text| format!("{text:?}")),
        Just("\"a\\u0000\"".to_owned()),
        (0..3_u8).prop_map(move |n| format!("\"{long}{n}\"")),
        Just("[1]".to_owned()),
        Just("{\"a\": 1}".to_owned()),
    ]
}

fn constants() -> impl Strategy<Value = String> {
    let long = "x".repeat(520);
    prop_oneof![
        prop::sample::select(vec![
            "None",
            "True",
            "False",
            "2**60",
            "2**200",
            "-2**127",
            "1e400",
            "9007199254740992",
            "9007199254740993.0",
            "''",
            "'a\\0'",
            "'b'",
            "[1]",
            "(1,)",
            "-0.0",
            "1 - 1",
        ])
        .prop_map(str::to_owned),
        (-3..4_i64).prop_map(|n| n.to_string()),
        (-6..7_i64).prop_map(|n| format!("{:?}", n as f64 / 2.0)),
        (0..3_u8).prop_map(move |n| format!("'{long}{n}'")),
    ]
}

fn conditions() -> impl Strategy<Value = String> {
    let field = prop::sample::select(vec!["d['f']", "d.f", "d.get('f')", "d.get('f', 1)"]);
    let operator = prop::sample::select(vec!["==", "!=", "<", "<=", ">", ">=", "in", "is"]);
    let condition = (field, operator, constants(), constants(), 0..5_u8);
    condition.prop_map(|(field, operator, a, b, shape)| match (operator, shape) {
        ("in", _) => format!("{field} in ({a}, {b})"),
        ("is", _) => format!("{field} is None"),
        (_, 0) => format!("{a} {operator} {field}"),
        (_, 1) => format!("{a} {operator} {field} < {b}"),
        (_, 2) => format!("({field} {operator} {a} and {field} >= {b})"),
        (_, 3) => format!("({field} {operator} {a} or {field} == {b})"),
        _ => format!("{field} {operator} {a}"),
    })
}

proptest! {
    #[test]
    fn an_index_changes_nothing(
        bodies in prop::collection::vec(prop::option::of(values()), 0..12),
        conditions in prop::collection::vec(conditions(), 1..3),
        page in 1..5_usize,
    ) {
        let body = |value: &Option<String>| {
            value.as_ref().map_or_default(|value| format!("\"f\": {value}"))
        };
        let bodies: Vec<String> = bodies.iter().map(body).collect();
        let filter = format!("lambda d: {}", conditions.join(" and "));

        let plain = Memory::new(&bodies, None);
        let indexed = Memory::new(&bodies, Some("f"));

        let expected = ids(&plain, &filter, None, 100);
        prop_assert_eq!(&ids(&indexed, &filter, None, page), &expected, "{}", &filter);
        prop_assert_eq!(&ids(&plain, &filter, None, page), &expected, "{}", &filter);

        let program = compile(&filter);
        for source in [&plain, &indexed] {
            let counted = count_within(source, Some(&program), &skipping()).expect("no limit is passed");
            prop_assert_eq!(counted.count, expected.len() as u64, "{}", &filter);
        }
    }
}

proptest! {
    /// A brief query reads the ids of a point lookup without the planner.
    #[test]
    fn a_point_lookup_has_the_results_of_its_plan(
        bodies in prop::collection::vec(prop::option::of(values()), 0..12),
        field in prop::sample::select(vec!["d['f']", "d.get('f')", "d.get('f', 1)"]),
        value in values(),
        limit in prop::option::of(0..3_u64),
        is_large: bool,
    ) {
        let body = |value: &Option<String>| {
            value.as_ref().map_or_default(|value| format!("\"f\": {value}"))
        };
        let mut bodies: Vec<String> = bodies.iter().map(body).collect();
        bodies.push(body(&Some(value.clone())));
        let source = Memory::new(&bodies, Some("f,g;f"));
        let source = if is_large { source.with_inflated_count() } else { source };

        let value = source.documents.values().last().and_then(|last| last.get("f"));
        let value = [("x".to_owned(), value.expect("it has the field").to_value())];
        let filter = Programs::default().bind(&format!("lambda d: {field} == x"), &value, &[]);
        let filter = filter.expect("a lambda");
        let asked = Asked { filter: Some(&filter), limit, ..Asked::default() };

        let brief = Brief { asked, after: None, deny_full_scan: false, is_count: false, skips_errors: true };
        let mut planned = Execution::of(source.clone(), &asked).metered(skipping());
        let planned = planned.next_page(100, usize::MAX).unwrap();
        if let Some(answer) = brief.run(source.clone()).transpose().unwrap() {
            prop_assert_eq!((answer.found, answer.skipped), (planned.found, planned.skipped));
        }
    }
}

#[test]
fn only_an_equality_with_few_documents_is_a_point_lookup() {
    let bodies = [r#""f": 1"#, r#""f": 2"#, r#""f": null"#, ""].map(str::to_owned);
    let small = Memory::new(&bodies, Some("f"));
    let large = small.clone().with_inflated_count();
    for (source, body, limit, is_point) in [
        (&large, "d['f'] == 2", None, true),
        (&large, "2 == d.get('f')", Some(1), true),
        (&large, "d.get('f', 2) == 2", None, false),
        (&large, "d['f'] >= 2", None, false),
        (&large, "d['g'] == 2", None, false),
        (&small, "d['f'] == 2", Some(0), false),
    ] {
        let filter = Programs::default().compile(&format!("lambda d: {body}")).unwrap();
        let asked = Asked { filter: Some(&filter), limit, ..Asked::default() };
        let ids = point::ids(source, &asked).unwrap();
        assert_eq!(ids, is_point.then(|| vec!["001".into()]), "{body}");
    }
}

fn people() -> Vec<String> {
    ["\"age\": 36", "\"age\": null", "", "\"age\": 7", "\"age\": 36"].map(str::to_owned).to_vec()
}

#[test]
fn a_document_that_raises_ends_the_query_or_is_counted() {
    let filter = compile("lambda d: 36 // (d['age'] - 36) < 0");
    for indexes in [None, Some("age")] {
        let source = Memory::new(&people(), indexes).with_inflated_count();
        let error = count(&source, Some(&filter)).expect_err("two documents raise").to_string();
        assert!(error.starts_with("on document '000' the lambda raised ZeroDivision"), "{error}");

        let counted = count_within(&source, Some(&filter), &skipping()).expect("counts");
        assert_eq!((counted.count, counted.skipped.count), (1, 2));
        assert_eq!(counted.skipped.first.expect("there is one").0, DocumentId::from("000"));
    }
}

#[test]
fn orders_break_ties_by_id() {
    let source = Memory::new(&people(), None);
    let all = "lambda d: 'age' in d and d['age']";
    let by_age = Some(("lambda d: d.age", false));
    let named = |ids: Vec<String>| ids.join(" ").replace(['(', ')', '"'], "").replace("Str", "");
    assert_eq!(named(ids(&source, all, by_age, 2)), "003 000 004");
    assert_eq!(named(ids(&source, all, Some(("lambda d: d.age", true)), 1)), "000 004 003");
}

#[test]
fn what_is_not_kept_takes_no_memory_from_the_others() {
    // Every key has 100,000 bytes. The `select` lambda uses nearly all memory before it raises.
    let bodies = vec![format!("\"a\": \"{}\"", "x".repeat(100_000)); 20];
    for source in
        [Memory::new(&bodies, None), Memory::new(&bodies, Some("a")).with_inflated_count()]
    {
        let order = Some((compile("lambda d: d['a']"), false));
        let execution = Execution::new(source, None, order, Some(1));
        let select = compile("lambda d: len(d['a'] * 660) / 0");
        let page = execution.selecting(Some(select)).metered(skipping()).next_page(10, usize::MAX);
        let page = page.expect("each document takes less than the limit");
        assert_eq!((page.found.len(), page.skipped.count), (0, 20));
    }
}

#[test]
fn ids_that_cannot_be_kept_are_scanned_for() {
    let bodies: Vec<String> = (0..40).map(|n| format!("\"n\": {}", n % 4)).collect();
    for (room, is_scan) in [(10_000, false), (100, true)] {
        let source = Memory::new(&bodies, Some("n")).with_inflated_count();
        let filter = compile("lambda d: d['n'] > 2");
        let mut execution = Execution::new(source, Some(filter), None, None);
        execution.meter.keep(MEMORY_BYTES - room);
        let page = execution.next_page(100, usize::MAX).expect("a scan needs no list");
        assert_eq!((page.found.len(), page.finished), (10, true));
        assert_eq!(matches!(execution.state, ExecutorPhase::Ready(_)), is_scan);
    }
}

#[test]
fn a_query_under_way_can_be_cancelled() {
    let source = Memory::new(&people(), None);
    let slow = compile("lambda d: sum(1 for x in range(10**7)) < 0");

    let cancelled = Arc::new(AtomicBool::new(false));
    let mut execution = Execution::new(source, Some(slow), None, None)
        .metered(Meter::new(Some(Arc::clone(&cancelled))));

    let (begun, begins) = std::sync::mpsc::channel();
    let runner = std::thread::spawn(move || {
        begun.send(()).expect("the test waits");
        execution.next_page(10, usize::MAX)
    });
    begins.recv().expect("the query begins");

    cancelled.store(true, std::sync::atomic::Ordering::Relaxed);
    let error = runner.join().expect("it does not panic").expect_err("it was cancelled");
    assert!(error.to_string().contains("cancelled"), "{error}");
}

#[test]
fn a_cancelled_query_ends() {
    let source = Memory::new(&people(), None);
    let slow = compile("lambda d: sum(1 for x in range(10**5)) < 0");
    let cancelled = Arc::new(AtomicBool::new(true));
    let mut execution =
        Execution::new(source, Some(slow), None, None).metered(Meter::new(Some(cancelled)));
    let error = execution.next_page(10, usize::MAX).expect_err("it was cancelled");
    assert!(error.to_string().contains("cancelled"), "{error}");
}

#[test]
fn an_index_sorts_what_does_not_fit_into_memory() {
    // 90 documents with 1 MB each. Some have no `n`, and some share a value.
    let text = "x".repeat(1_000_000);
    let n =
        |at: usize| if at % 10 == 3 { String::new() } else { format!("\"n\": {}, ", at * 37 % 50) };
    let bodies: Vec<String> = (0..90).map(|at| format!("{}\"text\": \"{text}\"", n(at))).collect();
    let small: Vec<String> = (0..90).map(|at| format!("{}\"text\": \"\"", n(at))).collect();
    let plain = Memory::new(&small, None);

    let by_n = |descending| Some((compile("lambda d: d['n']"), descending));
    let begin = |indexed, descending| {
        Execution::new(Memory::new(&bodies, indexed), None, by_n(descending), None)
    };
    let refused = begin(None, false).next_page(10, usize::MAX).expect_err("it keeps too much");
    assert!(refused.to_string().contains("results to be sorted take more than"), "{refused}");

    for descending in [false, true] {
        let expected = ids(&plain, "lambda d: True", Some(("lambda d: d['n']", descending)), 100);
        let mut execution = begin(Some("n"), descending);
        let mut found = Vec::new();
        loop {
            let page = execution.next_page(7, usize::MAX).expect("one page fits");
            assert!(execution.kept_bytes() < 1_000_000, "nothing that was returned is kept");
            let id = |found: &super::Found| found.document.get("_id").map(|id| format!("{id:?}"));
            found.extend(page.found.iter().filter_map(id));
            if page.finished {
                break;
            }
        }
        assert_eq!(found, expected);
        assert!(matches!(execution.second_plan(), Some(super::Plan::InOrder { .. })));
    }
}
