//! Proves that no way of updating adds a name such as `$inc` or `a.b`, and that each can set one
//! which the document has. A filter or a replacement in the style of MongoDB is refused too.

use psdb_core::{Cluster, Database, DocumentId, Error, Result, lambda};
use serde_json::{Value, json};

use crate::three_and_three;

const WAYS: [&str; 8] =
    ["plain", "version", "upsert", "returning", "lambda", "first", "many", "upsert_by"];

async fn update(pages: &Database, way: &str, patch: &Value) -> Result<()> {
    let (id, all) = (DocumentId::from("a"), "lambda d: True");
    match way {
        "plain" => pages.update_one(&id, patch).await.map(drop),
        "version" => {
            let version = pages.get(&id).await?.expect("it exists").version();
            pages.update_one(&id, patch).if_version(version).await.map(drop)
        }
        "upsert" => pages.update_one(&id, patch).upsert().await.map(drop),
        "returning" => pages.update_one(&id, patch).returning_new().await.map(drop),
        "lambda" => pages.update_one(&id, &lambda("lambda d: p").bind("p", patch)).await.map(drop),
        "first" => pages.find_one_and_update(all, patch).await.map(drop),
        "many" => pages.update_many(all, patch).await.map(drop),
        _ => pages.upsert_by("key", patch).await.map(drop),
    }
}

async fn check_all_ways(cluster: Cluster) -> Result<()> {
    let client = cluster.client();
    let pages = client.create_database("pages").unique("key").await?;
    pages.insert_one(&json!({"_id": "a", "key": 1, "No.": 0, "$ref": 0})).await?;

    let mut count = 0;
    for (way, in_transaction) in WAYS.into_iter().flat_map(|way| [(way, false), (way, true)]) {
        let apply = async |patch: Value| {
            if !in_transaction {
                return update(&pages, way, &patch).await;
            }
            client.transaction(async |tx| update(&pages.within(&tx), way, &patch).await).await
        };
        // The key 2 is a new unique value, and for `upsert_by` a new document.
        for (name, key) in [("$inc", 1), ("$set", 2), ("by.age", 1), ("by.age", 2)] {
            let refused = apply(json!({"key": key, name: {"n": 1}})).await;
            assert!(
                matches!(refused, Err(Error::InvalidDocument { .. })),
                "{way} {name}: {refused:?}"
            );
        }
        count += 1;
        apply(json!({"key": 1, "No.": count, "$ref": {"a.b": count}})).await?;
    }

    let stored = pages.get(&"a".into()).await?.expect("it exists").to_json();
    let mut stored: Value = stored.parse().expect("it is JSON");
    stored.as_object_mut().expect("an object").retain(|name, _| !name.ends_with("_at"));
    assert_eq!(
        stored,
        json!({"_id": "a", "key": 1, "No.": 16, "$ref": {"a.b": 16}, "_version": 17})
    );
    assert_eq!(pages.count_all().await?.count, 1);
    Ok(())
}

#[tokio::test]
async fn an_embedded_database_adds_no_operator_and_no_path() -> Result<()> {
    check_all_ways(Cluster::memory().await?).await
}

#[tokio::test(start_paused = true)]
async fn a_cluster_adds_no_operator_and_no_path() -> Result<()> {
    check_all_ways(three_and_three(7).start().await?).await
}

#[tokio::test]
async fn the_lambda_in_the_error_does_what_was_meant() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let pages = cluster.client().create_database("pages").await?;
    let id = DocumentId::from("a");
    for (patch, field, expected) in [
        (json!({"$inc": {"n": -2}}), "n", "3"),
        (json!({"$mul": {"n": 2}}), "n", "10"),
        (json!({"$max": {"n": 7}}), "n", "7"),
        (json!({"$set": {"n": "it's"}}), "n", r#""it's""#),
        (json!({"$push": {"tags": null}}), "tags", "[1, null]"),
        (json!({"$pull": {"tags": 1}}), "tags", "[]"),
        (json!({"by.at.day": true}), "by", r#"{"age": 35, "at": {"day": true}}"#),
        (json!({"$inc": {"by.age": 1}}), "by", r#"{"age": 36, "at": {}}"#),
    ] {
        let start = json!({"n": 5, "tags": [1], "by": {"age": 35, "at": {}}});
        pages.replace_one(&id, &start).upsert().await?;
        let text = pages.update_one(&id, &patch).await.expect_err("it is refused").to_string();
        let shown = text.split_once("write ").and_then(|it| it.1.split_once(", or use replace"));
        let new =
            pages.update_one(&id, shown.expect("it has both cures").0).returning_new().await?;
        assert_eq!(new.get(field).map(|it| it.to_json()).as_deref(), Some(expected), "{text}");
        pages.replace_one(&id, &lambda("lambda d: p").bind("p", &patch)).await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_replacement_is_no_update() -> Result<()> {
    let cluster = three_and_three(7).start().await?;
    let client = cluster.client();
    let pages = client.create_database("pages").unique("n").await?;
    let id = pages.insert_one(&json!({"n": 1, "name": "ada", "$inc": 0})).await?.id;
    let new = DocumentId::from("new");
    for update in [
        json!({"$set": {"n": 2}}),
        json!({"n": 2, "$set": {}}),
        json!({"$inc": 0}),
        json!({"n": 2, "$inc": {"n": 1}}),
        json!({"$addFields": {"n": 2}}),
        json!({"$sett": {"n": 2}, "at": 1}),
        json!({"$SET": {"n": 2}, "n": 1, "name": "ada", "$inc": 0}),
        json!({"$inc": 0, "at": 1}),
    ] {
        for refused in [
            pages.replace_one(&id, &update).await.map(drop),
            pages.replace_one(&id, &update).returning_new().await.map(drop),
            pages.replace_one(&new, &update).upsert().await.map(drop),
            client
                .transaction(async |tx| pages.within(&tx).replace_one(&id, &update).await.map(drop))
                .await,
        ] {
            assert!(matches!(refused, Err(Error::InvalidDocument { .. })), "{update}: {refused:?}");
        }
    }
    assert_eq!(pages.count_all().await?.count, 1);

    let read = pages.get(&id).await?.expect("it exists");
    assert_eq!(pages.replace_one_json(&id, &read.to_json()).await?.version, 2);
    for update in [json!({"$replaceWith": "$name"}), json!({"n": 2, "$remove": ["name"]})] {
        let refused = pages.replace_one(&id, &update).await;
        assert!(matches!(refused, Err(Error::InvalidDocument { .. })), "{update}: {refused:?}");
    }
    pages.replace_one(&id, &json!({"$schema": "x", "a.b": {"$set": 1}})).await.map(drop)
}

#[tokio::test]
async fn data_with_such_names_is_replaced_like_other_documents() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let schemas = cluster.client().create_database("schemas").await?;
    let id = DocumentId::from("a");
    for (version, schema) in (1..).zip([
        json!({"$ref": "#/$defs/a", "$defs": {"a": {}}}),
        json!({"$ref": "#/$defs/b", "$defs": {"b": {}}, "$comment": "renamed"}),
        json!({"$defs": {"c": {}}}),
        json!({"$defs": {}, "$type": "A", "$meta": null}),
        json!({"$type": "B", "$meta": null}),
        json!({"$type": "B", "$meta": {"a": 1}}),
    ]) {
        assert_eq!(schemas.replace_one(&id, &schema).upsert().await?.version, version);
    }
    Ok(())
}

/// As a value of Python it would be true of every document.
#[tokio::test]
async fn a_dict_is_no_condition() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let pages = cluster.client().create_database("pages").await?;
    pages.insert_one(&json!({"state": "new"})).await?;
    for dict in ["lambda d: {'state': 'old'}", "lambda d: {'n': {'$gt': d['n']}}", "lambda d: {}"] {
        for refused in [
            pages.find(dict).await.map(drop),
            pages.count(dict).await.map(drop),
            pages.pipeline().filter(dict).await.map(drop),
            pages.update_many(dict, &json!({"state": "gone"})).await.map(drop),
            pages.find_one_and_delete(dict).await.map(drop),
            pages.delete_many(dict).await.map(drop),
            pages.set_rule("old", dict).await,
            pages.create_index("state").unique().only_if(dict).await.map(drop),
        ] {
            assert!(matches!(refused, Err(Error::InvalidQuery { .. })), "{dict}: {refused:?}");
        }
    }
    assert_eq!(pages.count("lambda d: {'a': d['state']} == {'a': 'new'}").await?.count, 1);
    Ok(())
}

/// A lambda that did only a part of the patch would succeed when it is pasted.
#[tokio::test]
async fn an_incomplete_lambda_in_the_error_does_not_run() -> Result<()> {
    let cluster = Cluster::memory().await?;
    let pages = cluster.client().create_database("pages").await?;
    let id = pages.insert_one(&json!({"n": 1, "tags": [1], "a": {}, "$inc": {"n": 1}})).await?.id;
    for patch in [
        json!({"$inc": {"n": 1, "m": 1}}),
        json!({"$set": {"m": 1}, "$mul": {"n": 2}}),
        json!({"title": "T", "a.b": 2}),
        json!({"$push": {"tags": {"$each": [2, 3]}}}),
        json!({"tags.0": 2}),
        json!({"$rename": {"n": "m"}}),
        json!({"$schema": "x"}),
    ] {
        let text = pages.update_one(&id, &patch).await.expect_err("it is refused").to_string();
        let shown = text.split_once("write ").and_then(|it| it.1.split_once(", or use replace"));
        let pasted = pages.update_one(&id, shown.expect("it has both cures").0).await;
        assert!(matches!(pasted, Err(Error::InvalidQuery { .. })), "{text}: {pasted:?}");
    }

    pages.update_one(&id, &json!({"$inc": {"n": 1}})).await.expect_err("it is still an operator");
    pages.update_one(&id, "lambda d: {**d, 'n': 2}").await.map(drop)
}
