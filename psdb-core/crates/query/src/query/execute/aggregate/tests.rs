//! Proves that groups follow Python's equality, that sums do not depend on how documents are
//! distributed over shards, and that the order of merging does not matter.

use proptest::prelude::*;

use serde::{Deserialize, Serialize};

use super::{Aggregate, GroupTimes, Grouping, Groups, PartialResult, Sum, group};
use crate::codec::frame;
use crate::query::execute::executor::tests::Memory;
use crate::query::{Meter, Program};
use crate::types::{DocumentId, Error, Value};

fn groups(bodies: &[String], key: &str, aggregate: &Aggregate) -> Groups {
    let source = Memory::new(bodies, None);
    let grouping = Grouping::compile(key, aggregate.clone()).expect("lambdas of the language");
    group(&source, None, &grouping, &Meter::default()).expect("no limit is passed").0
}

fn shown(bodies: &[&str], key: &str, aggregate: &Aggregate) -> String {
    let bodies: Vec<String> = bodies.iter().map(|body| (*body).to_owned()).collect();
    let finished = groups(&bodies, key, aggregate).finish(aggregate);
    let shown =
        finished.iter().map(|(key, value)| format!("{}={}", key.to_json(), value.to_json()));
    shown.collect::<Vec<_>>().join(" ")
}

const BODIES: [&str; 6] = [
    "\"k\": 1, \"v\": 3",
    "\"k\": true, \"v\": 0.5",
    "\"k\": \"a\", \"v\": null",
    "\"k\": null, \"v\": 9007199254740993",
    "\"v\": 5",
    "\"k\": 1.0, \"v\": -1",
];

#[test]
fn equal_keys_are_one_group() {
    let by = "lambda d: d['k']";
    let value = || "lambda d: d['v']".to_owned();
    for (aggregate, expected) in [
        (Aggregate::Count, "null=1 1=3 \"a\"=1"),
        (Aggregate::Sum(value()), "null=9007199254740993 1=2.5"),
        (Aggregate::Average(value()), "null=9007199254740992.0 1=0.8333333333333334"),
        (Aggregate::Min(value()), "null=9007199254740993 1=-1 \"a\"=null"),
        (Aggregate::Max(value()), "null=9007199254740993 1=3 \"a\"=null"),
        (Aggregate::Collect(value()), "null=[9007199254740993] 1=[3, 0.5, -1] \"a\"=[null]"),
    ] {
        assert_eq!(shown(&BODIES, by, &aggregate), expected, "{aggregate:?}");
    }
}

#[test]
fn documents_that_raise_are_in_no_group_and_counted() {
    let bodies: Vec<String> = BODIES.iter().map(|body| (*body).to_owned()).collect();
    let source = Memory::new(&bodies, None);
    let sum = Aggregate::Sum("lambda d: d['v']".to_owned());
    let grouping = Grouping::compile("lambda d: d['k']", sum).expect("lambdas of the language");
    let filter = Program::compile("lambda d: d.get('v') != 3").expect("a lambda of the language");
    let meter = Meter::default();
    let (found, skipped) = group(&source, Some(&filter), &grouping, &meter).expect("groups");
    assert_eq!((found.len(), skipped.count), (2, 2));
    let (id, raised) = skipped.first.expect("there is one");
    assert_eq!(id.as_str(), "002");
    assert_eq!(raised, "TypeError: unsupported operand type(s) for +: 'int' and 'NoneType'");
}

/// A group in the form that the first release sends and reads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct FirstGroup {
    key: Value,
    first: DocumentId,
    count: u64,
    partial: PartialResult,
}

const TIMES: [&str; 4] = [
    "\"k\": \"2024-02-29T12:00+02:00\"",
    "\"k\": \"2024-02-29T11:30+00:00\"",
    "\"k\": \"2024-02-29T10:00+00:00\"",
    "\"k\": \"2024-02-28T23:00-11:00\"",
];

#[test]
fn groups_of_times_travel_between_releases() {
    let bodies = TIMES.map(str::to_owned);
    let key = "lambda d: datetime.fromisoformat(d['k'])";
    let aggregate = Aggregate::Count;
    let groups = groups(&bodies, key, &aggregate);
    let counts =
        |groups: &Groups| -> Vec<u64> { groups.groups.values().map(|g| g.count).collect() };
    // Three of them are 10:00 in UTC.
    assert_eq!(counts(&groups), [3, 1]);

    let received: Groups = frame::decode(&frame::encode(&groups)).expect("this release reads it");
    assert_eq!(received, groups);

    // Older nodes read the texts, and ids that have the same order as the documents.
    let older: Vec<FirstGroup> = frame::decode(&frame::encode(&groups)).expect("they read it");
    assert_eq!(older[0].key, Value::String("2024-02-29T12:00:00+02:00".into()));
    assert!(older[0].first < older[1].first && older[0].first > DocumentId::from("000"));

    // Groups from older nodes have no times, and their ids can have any characters.
    let sent = |id: &str| FirstGroup { first: id.into(), ..older[0].clone() };
    for id in ["a", "a\0b", "\0", "a\0,x"] {
        let received: Groups = frame::decode(&frame::encode(&vec![sent(id)])).expect("is read");
        let group = received.groups.values().next().expect("there is one");
        assert_eq!((group.first.as_str(), &group.times), (id, &GroupTimes::default()));
        let again: Groups = frame::decode(&frame::encode(&received)).expect("is read");
        assert_eq!(again, received);
    }
}

#[test]
fn sums_beyond_floats_are_refused() {
    let bodies = ["\"v\": 1.7e308", "\"v\": 1.7e308"].map(str::to_owned);
    for aggregate in [Aggregate::sum("lambda d: d['v']"), Aggregate::average("lambda d: d['v']")] {
        let mut groups = groups(&bodies, "lambda d: 'k'", &aggregate);
        let refused = Groups::pop_smallest(std::iter::once(&mut groups), &aggregate);
        let refused = refused.expect_err("JSON has no such number").to_string();
        assert!(refused.contains("group \"k\" is beyond the largest float"), "{refused}");
    }
}

#[test]
fn too_many_groups_are_refused() {
    let body = format!("\"k\": [{}]", vec!["\"a long string, many times\""; 400].join(","));
    let bodies = vec![body; 200];
    let source = Memory::new(&bodies, None);
    let key = "lambda d: [d['_id'], d['k'] * 20]";
    let grouping = Grouping::compile(key, Aggregate::Count).expect("lambdas of the language");
    let refused = group(&source, None, &grouping, &Meter::default()).expect_err("too much");
    // The groups alone exceed the limit, or the groups and the memory for the next document.
    assert!(matches!(refused, Error::QueryLimit { .. }), "{refused}");
    assert!(refused.to_string().contains("more than 67108864 bytes"), "{refused}");
}

fn numbers() -> impl Strategy<Value = Value> {
    prop_oneof![
        any::<i64>().prop_map(|n| Value::Int(i128::from(n))),
        any::<bool>().prop_map(Value::Bool),
        any::<f64>().prop_filter("finite", |f| f.abs() < 1e290).prop_map(Value::Float),
        (-100..100_i32).prop_map(|n| Value::Float(f64::from(n) / 10.0)),
    ]
}

proptest! {
    #[test]
    fn sums_do_not_depend_on_their_order(
        values in prop::collection::vec(numbers(), 0..12), cut in 0..12_usize,
    ) {
        let total = |values: &[Value]| {
            let mut sum = Sum::default();
            values.iter().filter_map(Sum::of).for_each(|value| sum.join(&value));
            sum
        };

        let cut = cut.min(values.len());
        let mut parts = total(&values[cut..]);
        parts.join(&total(&values[..cut]));

        let mut reversed = values.clone();
        reversed.reverse();

        let expected = total(&values).total();
        prop_assert_eq!(&parts.total(), &expected);
        prop_assert_eq!(&total(&reversed).total(), &expected);
    }

    #[test]
    fn shards_merge_in_any_order(
        keys in prop::collection::vec(0..4_u8, 0..12), shards in 1..4_usize, turn in 0..4_usize,
    ) {
        let body = |(at, key): (usize, &u8)| format!("\"k\": {key}, \"v\": {at}");
        let bodies: Vec<String> = keys.iter().enumerate().map(body).collect();
        for aggregate in [
            Aggregate::Count,
            Aggregate::Sum("lambda d: d['v']".into()),
            Aggregate::Max("lambda d: d['v']".into()),
            Aggregate::Collect("lambda d: d['v']".into()),
        ] {
            let expected = groups(&bodies, "lambda d: d['k']", &aggregate).finish(&aggregate);

            // Each part has the documents of one shard: on the others the lambda raises.
            let mut parts: Vec<Groups> = (0..shards)
                .map(|shard| {
                    let key = format!(
                        "lambda d: d['k'] if int(d['_id']) % {shards} == {shard} else d['none']"
                    );
                    groups(&bodies, &key, &aggregate)
                })
                .collect();

            parts.rotate_left(turn % shards);
            let mut merged = Groups::default();
            for part in parts {
                merged.merge(part, &aggregate).expect("no limit is passed");
            }

            prop_assert_eq!(merged.finish(&aggregate), expected);
        }
    }
}
