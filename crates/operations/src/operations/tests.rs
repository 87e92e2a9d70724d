//! Proves that groups with several aggregates agree with a plain model, and that no option of a
//! request is ignored.

use std::collections::BTreeMap;

use psdb_core::query::{Aggregate, Parameters, lambda};
use psdb_core::{Cluster, Value};
use serde_json::json;

use super::*;

const DOCUMENTS: i128 = 6_000;

/// Documents with a key `k`, which 3,000 groups share, and a number `n`. One group in five has no
/// `n`, and the first document of each group has its key as a float.
async fn items() -> (Cluster, Documents) {
    let cluster = Cluster::memory().await.expect("it starts");
    let items = cluster.client().create_database("items").shards(3).await.expect("it is new");
    let document = |at: i128| {
        let k = (at % 3_000) as i64;
        let mut document = json!({"_id": format!("{at:05}"), "k": k});
        if at < 3_000 {
            document["k"] = json!(k as f64);
        }
        if let Some(n) = number(at) {
            document["n"] = json!(n as i64);
        }
        document
    };
    items.insert_all((0..DOCUMENTS).map(document)).await.expect("they are valid");
    let documents = Documents::new(&cluster.client(), "items");
    (cluster, documents)
}

fn number(at: i128) -> Option<i128> {
    (at % 5 != 0).then_some(at * 7_919 % 101)
}

async fn all(mut groups: Groups) -> Vec<(String, Vec<Value>)> {
    let mut all = Vec::new();
    while let Some(GroupRow { key, values }) = groups.next().await.expect("it is read") {
        all.push((key.to_json(), values));
    }
    all
}

#[tokio::test]
async fn groups_are_joined_sorted_and_cut_as_in_a_model() {
    let (_cluster, items) = items().await;
    let mut sums: BTreeMap<i128, i128> = BTreeMap::new();
    for at in 0..DOCUMENTS {
        *sums.entry(at % 3_000).or_default() += 2 * number(at).unwrap_or(0);
    }
    let mut parameters = Parameters::default();
    parameters.set("factor", &2);
    let aggregates = vec![Aggregate::Count, Aggregate::sum("lambda d: d['n'] * factor")];
    let spec = GroupSpec { aggregates, parameters, ..GroupSpec::by("lambda d: d['k']") };

    for (aggregate, descending, limit) in [
        (None, false, None),
        (None, false, Some(2)),
        (None, true, Some(7)),
        (Some(1), false, None),
        (Some(1), true, Some(40)),
        (Some(1), true, Some(0)),
        (Some(0), true, Some(2_000)),
    ] {
        let mut expected: Vec<(i128, i128)> = sums.clone().into_iter().collect();
        let sign = if descending { -1 } else { 1 };
        match aggregate {
            None => expected.sort_by_key(|(key, _)| sign * key),
            Some(1) => expected.sort_by_key(|(_, sum)| sign * sum),
            // All counts are equal.
            Some(_) => {}
        }
        expected.truncate(limit.unwrap_or(usize::MAX));
        let row =
            |(key, sum): (i128, i128)| (format!("{key}.0"), vec![Value::Int(2), Value::Int(sum)]);
        let expected: Vec<_> = expected.into_iter().map(row).collect();

        let (order, limit) = (GroupOrder { aggregate, descending }, limit.map(|it| it as u64));
        for reading in [Reading::Latest, Reading::AtOneMoment] {
            let spec = GroupSpec { order, limit, ..spec.clone() };
            let groups = items.clone().reading(reading).group(spec).await.expect("it is valid");
            assert!(all(groups).await == expected, "{order:?} {limit:?} {reading:?}");
        }
    }
}

#[tokio::test]
async fn an_option_without_a_meaning_is_refused() {
    let cluster = Cluster::memory().await.expect("it starts");
    cluster.client().create_database("items").await.expect("it is new");
    let items = Documents::new(&cluster.client(), "items");
    items.insert("{}").await.expect("it is valid");
    let says = |result: Result<(), Error>, text: &str| {
        let error = result.expect_err(text).to_string();
        assert!(error.contains(text), "{error}");
    };

    let delete = || WriteSpec::new(Edit::Delete);
    let every = QuerySpec::default;
    let limited = || QuerySpec { limit: Some(0), ..every() };
    let sorted = QuerySpec { sort: Some(lambda("lambda d: 1")), ..every() };
    says(items.write_all(limited(), delete()).await.map(drop), "no 'limit'");
    says(items.write_all(sorted, delete()).await.map(drop), "no 'sort'");
    says(items.write_first(limited(), delete()).await.map(drop), "no 'limit'");
    says(items.count(limited()).await.map(drop), "no 'limit'");
    let guarded = || WriteSpec { if_version: Some(9), ..delete() };
    says(items.write_all(every(), guarded()).await.map(drop), "no 'if_version'");
    says(items.write_first(every(), guarded()).await.map(drop), "no 'if_version'");
    let returning = WriteSpec { returned: Returned::Old, ..delete() };
    says(items.write_all(every(), returning).await.map(drop), "no 'returned'");

    let mut spec = GroupSpec::by("lambda d: 1");
    spec.aggregates = vec![Aggregate::Count; 2];
    spec.order.aggregate = Some(2);
    says(items.group(spec.clone()).await.map(drop), "no aggregate 2");
    spec.order.aggregate = None;
    spec.parameters.set("unused", &1);
    says(items.group(spec.clone()).await.map(drop), "parameter 'unused'");
    spec.aggregates = vec![Aggregate::Count; 65];
    says(items.group(spec).await.map(drop), "the limit is 64");

    assert_eq!(items.count(every()).await.expect("it is valid").value.count, 1);
}
