//! Proves that the values of parameters reach the shards in every kind of request, are limited by
//! their bytes, and never mix between lambdas or callers.

use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::query::Aggregate;
use psdb_core::{Cluster, Database, Document, Error, Value, lambda};
use serde_json::json;

use super::three_and_three;

async fn numbers(cluster: &Cluster) -> Database {
    let database = cluster.client().create_database("numbers").index("n").shards(2).await;
    let database = database.expect("creates");
    let document = |n| json!({"_id": format!("{n:02}"), "n": n, "key": format!("{n:040}")});
    database.insert_all((0..40).map(document)).await.expect("inserts");
    database
}

#[tokio::test(start_paused = true)]
async fn values_are_limited_by_their_bytes_in_every_request() -> Result<(), Error> {
    let cluster = three_and_three(1).start().await?;
    let numbers = numbers(&cluster).await;

    // As text these would exceed the longest lambda.
    let keys: Vec<String> = (30..30_000).map(|n| format!("{n:040}")).collect();
    let among = || lambda("lambda d: d['key'] in keys").bind("keys", &keys);
    assert!(among().to_text().is_err());

    assert_eq!(numbers.count(among()).await?.count, 10);
    let stale = numbers.stale_ok(Duration::from_secs(1)).find(among()).await?;
    assert_eq!(stale.try_collect::<Vec<Document>>().await?.len(), 10);
    let page = numbers.find(among()).page_size(6).await?;
    let page = numbers.find(among()).page_size(6).after(page.next_token).await?;
    assert_eq!((page.results.len(), page.next_token), (4, None));
    assert!(numbers.explain(among()).await?.to_string().contains("d['key'] in keys"));
    let claimed = numbers.find_one_and_delete(among()).await?.expect("there are ten");
    assert_eq!(claimed.id().as_str(), "30");
    assert_eq!(numbers.update_many(among(), &json!({"seen": true})).await?.modified, 9);
    assert_eq!(numbers.delete_many(among()).await?.deleted, 9);

    // A parameter nests as deep as a document, and a text does not.
    let deep = (0..90).fold(json!(1), |inner, _| json!([inner]));
    let set = numbers.update_one(&"00".into(), "lambda d: {'deep': deep}");
    set.bind("deep", &deep).await?;
    let same = lambda("lambda d: d.get('deep') == deep").bind("deep", &deep);
    assert_eq!(numbers.count(same).await?.count, 1);

    // A text counts 8 bytes besides its own.
    let text = |bytes| lambda("lambda d: d['key'] == text").bind("text", &"x".repeat(bytes));
    assert_eq!(numbers.count(text((4 << 20) - 8)).await?.count, 0);
    let refused = numbers.count(text((4 << 20) - 7)).await.expect_err("too large").to_string();
    assert!(refused.contains("'text'") && refused.contains("4194304 bytes"), "{refused}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_lambda_has_its_own_values() -> Result<(), Error> {
    for cluster in [three_and_three(2).start().await?, Cluster::memory().await?] {
        let numbers = numbers(&cluster).await;
        let with = |text: &str, x: i32| lambda(text).bind("x", &x);

        let find =
            numbers.find(with("lambda d: d['n'] < x", 3)).sort(with("lambda d: d['n'] * x", -1));
        let found = find.select("lambda d: d['n'] + x").bind("x", &100).typed::<u32>().await?;
        assert_eq!(found.try_collect::<Vec<_>>().await?, [102, 101, 100]);

        let sums = numbers.group(with("lambda d: d['n'] % x", 2), Aggregate::sum("lambda d: x"));
        let sums = sums.filter(with("lambda d: d['n'] < x", 5)).bind("x", &10).await?;
        let sums: Vec<Value> =
            sums.try_collect::<Vec<_>>().await?.into_iter().map(|sum| sum.value).collect();
        assert_eq!(sums, [30.into(), 20.into()]);

        let hidden = numbers.find(with("lambda d: d['n'] < x", 3)).bind("x", &1).await.map(drop);
        let misspelt = numbers.find("lambda d: d['n'] < y").bind("x", &1).await.map(drop);
        for refused in [hidden, misspelt] {
            let refused = refused.expect_err("it is not used").to_string();
            assert!(refused.contains("no lambda uses the parameter 'x'"), "{refused}");
        }

        // A token belongs to the values of its query.
        let below = |x| numbers.find(with("lambda d: d['n'] < x", x)).page_size(1);
        let refused = below(6).after(below(5).await?.next_token).await;
        assert!(matches!(refused, Err(Error::InvalidPageToken { .. })), "{refused:?}");

        // Claims with one text wait together, and each searches for its own value.
        let claim = |n: u32| {
            let claim = numbers.find_one_and_update("lambda d: d['n'] == n", "lambda d: {'by': n}");
            claim.bind("n", &n).into_future()
        };
        for (n, claimed) in (0_u32..).zip(join_all((0..20).map(claim)).await) {
            let claimed = claimed?.expect("it exists");
            assert_eq!([claimed.get("n"), claimed.get("by")], [Some(n.into()), Some(n.into())]);
        }
    }
    Ok(())
}
