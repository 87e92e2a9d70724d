//! Proves that no write stores a document that breaks a rule, and that a rule is set only if no
//! document breaks it, whatever is written meanwhile.

use std::time::Duration;

use futures_util::future::join;
use psdb_core::cluster::invariants::Invariants;
use psdb_core::{Cluster, Database, DocumentId, Error, Limits, lambda};
use serde_json::json;

use crate::{eventually, heal_and_check, restart_everything, three_and_three};

const STOCK: &str = "lambda d: d['stock'] >= 0";

async fn items(cluster: &Cluster, shards: u32) -> Database {
    let items = cluster.client().create_database("items").shards(shards).await.expect("creates");
    items.insert_one(&json!({"_id": "lamp", "stock": 1})).await.expect("inserts");
    items
}

/// The reason of a refusal by the rule `stock`.
#[track_caller]
fn reason<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    match result {
        Err(Error::RuleViolated { rule, reason, .. }) if rule == "stock" => reason,
        other => panic!("{other:?}"),
    }
}

async fn rules(items: &Database) -> Vec<(String, String, bool)> {
    let rules = items.constraints().await.expect("answers").rules.into_iter();
    rules.map(|rule| (rule.name, rule.lambda, rule.is_ready)).collect()
}

/// Every way to write is judged by the document that it would store, also after a restart.
#[tokio::test(start_paused = true)]
async fn every_write_is_judged_by_its_result() {
    let cluster = three_and_three(3_200).start().await.expect("starts");
    let items = items(&cluster, 2).await;
    items.set_rule("stock", STOCK).await.expect("holds");
    let (lamp, below) = (DocumentId::from("lamp"), json!({"stock": -1}));
    let take_two = lambda("lambda d: {'stock': d['stock'] - 2}");

    assert_eq!(reason(items.insert_one(&below).await), "the lambda is false");
    assert!(reason(items.insert_one(&json!({})).await).contains("KeyError"));
    reason(items.update_one(&lamp, &below).await);
    reason(items.update_one(&lamp, &take_two).returning_new().await);
    reason(items.update_one(&lamp, &json!({})).unset("stock").await);
    reason(items.update_one(&"new".into(), &below).upsert().await);
    reason(items.replace_one(&lamp, &json!({"name": "Lamp"})).await);
    reason(items.find_one_and_update("lambda d: True", &below).await);
    reason(items.update_many("lambda d: True", &take_two).await);
    let transaction = cluster.client().begin();
    let inside = items.within(&transaction);
    inside.insert_all(vec![json!({"stock": 0}); 8]).await.expect("inserts");
    inside.update_one(&lamp, &below).await.expect("rules are checked at the commit");
    reason(transaction.commit().await);
    assert_eq!(items.count_all().await.expect("counts").count, 1);

    // A patch need not have the field, and each document of a batch has its own result.
    assert_eq!(items.update_one(&lamp, &json!({"name": "Lamp"})).await.expect("holds").version, 2);
    let batch =
        items.insert_many([&below, &json!({"stock": 0})]).await.expect_err("one breaks it").results;
    assert_eq!(batch.iter().map(Result::is_ok).collect::<Vec<_>>(), [false, true]);

    restart_everything(&cluster).await;
    heal_and_check(&cluster, &mut Invariants::default()).await;
    reason(items.insert_one(&below).await);
    assert_eq!(items.list_indexes().await, Ok(Vec::new()));
    assert_eq!(cluster.client().get_database("items").await.expect("exists").indexes, []);

    items.drop_rule("stock").await.expect("drops");
    items.insert_one(&below).await.expect("there is no rule");
    assert_eq!(items.drop_rule("stock").await, Err(Error::RuleNotFound { name: "stock".into() }));
}

/// The violators are those that a write would refuse: false, raised, or too slow. The older rule of
/// the name stays.
#[tokio::test(start_paused = true)]
async fn violators_are_listed_and_the_old_rule_stays() {
    let cluster = Cluster::memory().await.expect("opens");
    let items = items(&cluster, 1).await;
    items.set_rule("stock", "lambda d: d.get('stock') != 13").await.expect("holds");
    // They are more than one step of the search reads.
    let good = (0..5_100).map(|n| json!({"_id": format!("m{n}"), "stock": 1}));
    let bad =
        [json!({"_id": "a", "stock": 0}), json!({"_id": "y"}), json!({"_id": "z", "stock": 1e6})];
    items.insert_all(good.chain(bad)).await.expect("inserts");

    let rule = "lambda d: sum(1 for _ in range(int(d['stock']))) > 0";
    let examples = ["a", "y", "z"].map(DocumentId::from).to_vec();
    let (first, why) = (examples.clone(), "the lambda is false".into());
    let refused = Error::Violators { rule: "stock".into(), count: 3, examples: first, reason: why };
    assert_eq!(items.set_rule("stock", rule).await, Err(refused));
    reason(items.insert_one(&json!({"stock": 13})).await);

    for id in &examples {
        items.delete_one(id).await.expect("deletes");
    }
    items.set_rule("stock", rule).await.expect("holds");
    assert_eq!(rules(&items).await, [("stock".into(), rule.into(), true)]);
    items.insert_one(&json!({"stock": 13})).await.expect("the old rule is gone");
    assert!(reason(items.insert_one(&json!({"stock": 1e6})).await).contains("steps"));
}

/// A violator is written at every moment of the call, alone or by a transaction over all shards.
/// Exactly one of the two succeeds.
#[tokio::test(start_paused = true)]
async fn a_rule_and_a_violator_never_both_succeed() {
    let cluster = three_and_three(3_201).start().await.expect("starts");
    let (client, items) = (cluster.client(), items(&cluster, 3).await);
    cluster.delay(Duration::from_millis(2));
    let mut rules_set = Vec::new();
    for round in 0..50 {
        let write = async {
            cluster.env().sleep(Duration::from_millis(2 * round)).await;
            if round % 2 == 0 {
                return items.insert_one(&json!({"stock": -1})).await.map(drop);
            }
            let documents = [-1, 0, 0, 0, 0, 0].map(|stock| json!({"stock": stock}));
            client.database("items").insert_all_or_none(documents).await.map(drop)
        };
        let (set, written) = join(items.set_rule("stock", STOCK), write).await;
        rules_set.push(set.is_ok());
        if let Err(error) = set {
            assert!(matches!(error, Error::Violators { count: 1, .. }), "{error}");
            assert_eq!((written, rules(&items).await), (Ok(()), Vec::new()));
        } else {
            reason(written);
            items.drop_rule("stock").await.expect("drops");
        }
        items.delete_many("lambda d: True").await.expect("deletes");
    }
    assert!(rules_set.contains(&true) && rules_set.contains(&false), "{rules_set:?}");
}

/// An interrupted call leaves a rule that is not ready. Two later calls at once complete it.
#[tokio::test(start_paused = true)]
async fn an_interrupted_call_is_completed_by_the_next() {
    let cluster = three_and_three(3_202).start().await.expect("starts");
    let items = items(&cluster, 2).await;
    cluster.delay(Duration::from_millis(30));
    let is_pending = || async { rules(&items).await == [("stock".into(), STOCK.into(), false)] };
    tokio::select! {
        biased;
        set = items.set_rule("stock", STOCK) => panic!("it was not seen pending: {set:?}"),
        () = eventually(&cluster, "a pending rule", is_pending) => {}
    }

    let both = join(items.set_rule("stock", STOCK), items.set_rule("stock", STOCK)).await;
    assert_eq!(both, (Ok(()), Ok(())));
    assert_eq!(rules(&items).await, [("stock".into(), STOCK.into(), true)]);
}

#[tokio::test(start_paused = true)]
async fn unpacking_in_a_rule_is_no_power() {
    let cluster = Cluster::memory().await.expect("opens");
    let items = cluster.client().create_database("items").await.expect("creates");
    let rule = "lambda d: {'w': 1, **d['size']}['w'] > 0 and len({**d['size']}) < 3";
    items.set_rule("wide", rule).await.expect("it has no power");
    items.insert_one(&json!({"size": {"h": 2}})).await.expect("it holds");
    items.insert_one(&json!({"size": {"w": 0}})).await.expect_err("it is broken");
}

/// Rules are limited in number, size and language. They take no place of an index.
#[tokio::test(start_paused = true)]
async fn rules_have_limits_of_their_own() {
    let cluster = Cluster::memory().await.expect("opens");
    let create = cluster.client().create_database("items");
    let create = (0..Limits::INDEXES).fold(create, |create, n| create.index(format!("f{n}")));
    let items = create.await.expect("creates");

    let long = format!("lambda d: d != '{}'", "x".repeat(Limits::RULE_BYTES));
    let dense = format!("lambda d:d['n'] in[{}]", "1,".repeat(Limits::RULE_BYTES / 2 - 20));
    for (name, rule, why) in [
        ("", STOCK, "rule name"),
        ("a\nb", STOCK, "rule name"),
        ("r", &long, "the limit is 4096"),
        ("r", &dense, "bytes with the usual spaces and quotes; the limit is 4096"),
        ("r", "lambda d: d['n'] ** 2 > 1", "cannot use 're' or powers"),
        ("r", "lambda d: re.match('a', d['n'])", "cannot use 're' or powers"),
        ("r", "lambda d: unknown", "unknown"),
    ] {
        let refused = items.set_rule(name, rule).await.expect_err(why);
        assert!(refused.to_string().contains(why), "{refused}");
    }

    for n in 0..Limits::RULES {
        let rule = lambda("lambda d: d.get('n') != n").bind("n", &n);
        items.set_rule(&format!("f{n}"), rule).await.expect("fits");
    }
    items.set_rule("f0", STOCK).await.expect("a rule can still be replaced");
    let refused = items.set_rule("more", STOCK).await.expect_err("too many");
    assert!(refused.to_string().contains("at most 16"), "{refused}");
    assert_eq!(items.list_indexes().await.expect("lists").len(), Limits::INDEXES);
}
