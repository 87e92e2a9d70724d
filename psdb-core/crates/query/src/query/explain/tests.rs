//! Golden scripts of explanations: the steps of each plan, before and after it ran. A test shows
//! that a later page costs no more than the first one.

use super::{Asked, CountingSource, ReadCounters, analyze_spilling, explain};
use crate::query::execute::executor::tests::Memory;
use crate::query::{Execution, Meter, Program, id_of};
use crate::types::{DocumentId, Value};
use psdb_golden::run_scripts;

/// `indexes FIELD,FIELD;FIELD` declares indexes. `explain` and `analyze` stand before a lambda, and
/// `sort LAMBDA [desc]` and `limit N` may follow it. There are 200 documents: `n` counts them, `k`
/// is `n` modulo 10, and `tags` is an array that has `k`.
#[test]
fn plans_are_explained() {
    run_scripts("query/testscripts/explain", |commands| {
        let bodies: Vec<String> = (0..200)
            .map(|n| format!("\"n\": {n}, \"k\": {}, \"tags\": [{}]", n % 10, n % 10))
            .collect();
        let mut source = Memory::new(&bodies, None);
        let answer = |command: &&str| {
            let (verb, rest) = command.split_once(' ').expect("a verb");
            if verb == "indexes" {
                source = Memory::new(&bodies, Some(rest));
                return String::new();
            }
            explained(&source, verb, rest)
        };
        commands.iter().map(answer).collect()
    });
}

fn explained(source: &Memory, verb: &str, text: &str) -> String {
    let (text, limit) = match text.rsplit_once(" limit ") {
        Some((text, limit)) => (text, Some(limit.parse().expect("a number"))),
        None => (text, None),
    };
    let (filter, order) = match text.split_once(" sort ") {
        Some((filter, order)) => (filter, Some(order)),
        None => (text, None),
    };

    let descending = order.is_some_and(|order| order.ends_with(" desc"));
    let compile = |text: &str| Program::compile(text).expect("a lambda of the language");
    let order = order.map(|text| compile(text.trim_end_matches(" desc")));
    let filter = compile(filter);
    let asked = Asked {
        filter: Some(&filter),
        order: order.as_ref().map(|key| (key, descending)),
        limit,
        ..Asked::default()
    };

    let tree = match verb {
        "analyze" => analyze_spilling(source.clone(), &asked, Meter::default(), None),
        _ => explain(source, &asked),
    };
    let tree = tree.expect("nothing fails here");
    format!("{tree}{}\n", tree.to_value().to_json())
}

/// No state is kept between two pages. Even so, the hundredth page must not cost a hundred times as
/// much as the first.
#[test]
fn a_further_page_costs_what_it_gives() {
    let bodies: Vec<String> = (0..900).map(|n| format!("\"a\": {}", n % 3)).collect();
    let source = Memory::new(&bodies, Some("a")).with_inflated_count();
    let compile = |text: &str| Program::compile(text).expect("a lambda");
    for order in [None, Some(false), Some(true)] {
        let filter =
            compile(if order.is_some() { "lambda d: True" } else { "lambda d: d['a'] == 1" });
        let order = order.map(|descending| (compile("lambda d: d['a']"), descending));

        let read = ReadCounters::default();
        let counting = CountingSource { source: source.clone(), read: read.clone() };
        let place = Some((order.is_some().then_some(Value::Int(1)), DocumentId::from("400")));
        let mut page = Execution::new(counting, Some(filter), order, Some(10)).after(place);
        let found = page.next_page(100, usize::MAX).expect("no limit is met").found;

        let ids: Vec<&str> = found.iter().map(|found| id_of(&found.document)).collect();
        let expected: Vec<String> = (0..10).map(|n| (403 + 3 * n).to_string()).collect();
        assert_eq!(ids, expected);

        let (entries, documents) = read.entries_and_documents();
        assert!(entries <= 80 && documents <= 11, "{entries} entries, {documents} documents");
    }
}
