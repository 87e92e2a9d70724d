//! Proves that documents pass unchanged, that conditions and keys hold, and what errors say.

use serde_json::json;

use super::{JSON, start};

#[tokio::test]
async fn numbers_order_and_texts_pass_unchanged_in_every_position() {
    let (web, _node) = start(&[]).await;
    let fields =
        r#""9": 18446744073709551615, "1": -9223372036854775808, "f": 1.0, "<b>": "]}\",\n""#;
    let path = "DB/documents/a%2Fb%20+%C3%A9%3F";
    assert_eq!(
        web.json(&format!("PUT {path}"), &format!("\u{feff}{{{fields}}}")).await.status,
        201
    );
    let read = web.json(&format!("GET {path}"), "").await.body;
    assert!(read.starts_with(&format!(r#"{{"_id": "a/b +é?", {fields}, "#)), "{read}");

    let many = format!("{{ \"documents\" :\n[ {{{fields}}} , {{\"9\":18446744073709551614}} ] }}");
    assert_eq!(web.json("POST DB/insert_many", &many).await.end(), "200");
    let query = r#"{"filter": "lambda d: d['9'] == n", "parameters": {"n": 18446744073709551615}}"#;
    let in_url =
        "GET DB/documents?filter=lambda+d:d['9']==n&parameters=%7B%22n%22:18446744073709551615%7D";
    for found in [web.json("POST DB/query", query).await, web.json(in_url, "").await] {
        assert_eq!((found.body.matches(fields).count(), found.body.lines().count()), (2, 3));
    }
}

/// No path here has a segment that a client would remove (RFC 3986, 5.2.4).
#[tokio::test]
async fn every_name_of_a_path_can_be_in_the_query() {
    let (web, _node) = start(&[]).await;
    assert_eq!(web.json("PUT DB/documents/-", r#"{"n": 0}"#).await.end(), "201");
    for name in [".", ".."] {
        let with = async |verb: &str, header: &str, body: &str| {
            web.send(&format!("{verb} DB/documents/-?id={name}"), &[JSON, header], body).await
        };
        assert_eq!(with("PUT", "If-None-Match: *", "{}").await.end(), "201");
        assert_eq!(with("PUT", "X: y", "{}").await.end(), "200");
        assert_eq!(with("PATCH", "If-Match: *", r#"{"n": 1}"#).await.end(), "200");
        let read = with("GET", "X: y", "").await;
        assert_eq!((&read.last()["_id"], &read.last()["n"]), (&json!(name), &json!(1)));
        let current = format!("If-Match: {}", read.header("etag").expect("a tag"));
        assert_eq!(with("DELETE", &current, "").await.end(), "200");
        assert_eq!(with("GET", "X: y", "").await.end(), "404 DOCUMENT_NOT_FOUND");

        let index = json!({"name": name, "index": {"fields": ["n"]}});
        let rule = json!({"rule": {"name": name, "filter": "lambda d: True"}});
        for (kind, body) in [("indexes", index), ("rules", rule)] {
            let created = web.json(&format!("POST DB/{kind}"), &body.to_string()).await;
            assert_eq!(created.end(), "200", "{created:?}");
            let deleted = web.json(&format!("DELETE DB/{kind}/-?name={name}"), "").await;
            assert_eq!(deleted.end(), "200", "{deleted:?}");
        }
        let acquire = format!("POST /v1/locks/-/acquire?timeout=30s&name={name}");
        let lock = web.json(&acquire, r#"{"ttl_millis": 60000}"#).await;
        assert_eq!(lock.last()["lock"]["name"], name, "{lock:?}");
    }

    // Two ids are a mistake, and `-` alone is an ordinary id.
    for path in ["a?id=-", "-?id=-&id=-"] {
        assert_eq!(web.json(&format!("DELETE DB/documents/{path}"), "").await.status, 400);
    }
    assert_eq!(web.json("GET DB/documents/-", "").await.last()["n"], 0);
}

#[tokio::test]
async fn a_tag_names_one_state_of_one_document() {
    let (web, _node) = start(&[]).await;
    let with = async |verb: &str, header: &str| {
        web.send(&format!("{verb} DB/documents/a"), &[JSON, header], "{}").await
    };
    let tag = async || with("GET", "X: y").await.header("etag").expect("a tag").to_owned();

    assert_eq!(with("PUT", "If-Match: *").await.status, 412);
    assert_eq!(with("PUT", "If-None-Match: *").await.status, 201);
    assert_eq!(with("PUT", "If-None-Match: *").await.status, 412);
    let first = tag().await;
    assert_eq!(with("GET", &format!("If-None-Match: \"x\", W/{first}")).await.status, 304);

    // The successor has the same version.
    assert_eq!(with("DELETE", &format!("If-Match: {first}")).await.status, 200);
    assert_eq!(with("PUT", &format!("If-Match: {first}")).await.status, 412);
    assert_eq!(with("PUT", "X: y").await.status, 201);
    for verb in ["GET", "PUT", "PATCH", "DELETE"] {
        for tag in [&first, "\"1\"", "", "\"1-18446744073709551615\""] {
            assert_eq!(with(verb, &format!("If-Match: {tag}")).await.status, 412, "{verb} {tag}");
        }
    }

    let current = format!("If-Match: {}", tag().await);
    let racing = futures_util::future::join_all((0..8).map(|_| with("PATCH", &current))).await;
    let won: Vec<_> = racing.iter().filter(|answer| answer.status != 412).collect();
    assert_eq!((won.len(), won[0].header("etag")), (1, Some(&*tag().await)));
    assert_eq!(web.send("DELETE DB", &[&current], "").await.end(), "400 INVALID_REQUEST");
}

#[tokio::test]
async fn a_write_with_a_key_is_applied_once_and_a_transaction_whole() {
    let (web, _node) = start(&[]).await;
    let add =
        r#"{"id": "n", "upsert": true, "patch_lambda": "lambda d: {'n': d.get('n', 0) + 1}"}"#;
    for key in ["k", "\"k\"", "k\r\nIdempotency-Age: 0"] {
        let header = format!("Idempotency-Key: {key}");
        assert_eq!(web.send("POST DB/update", &[JSON, &header], add).await.end(), "201");
    }
    let stored = web.json("GET DB/documents/n", "").await.last();
    assert_eq!(stored["n"], 1);

    let run = async |time: &serde_json::Value, key| {
        let steps = json!({"steps": [
            {"insert": {"database": "films", "document": {}}},
            {"require": {"database": "films", "id": "n", "created_at": time}},
        ]});
        web.send("POST /v1/transaction", &[JSON, key], steps.to_string()).await
    };
    let refused = run(&json!("2001-01-01T00:00:00.000Z"), "Idempotency-Key: s").await;
    assert_eq!(
        (&*refused.end(), &refused.last()["error"]["step"]),
        ("409 CONDITION_FAILED", &json!(1))
    );
    for end in ["200", "409 TRANSACTION_APPLIED"] {
        assert_eq!(run(&stored["_created_at"], "Idempotency-Key: t").await.end(), end);
    }
    assert_eq!(web.count().await, 2);

    let retry = [JSON, "Idempotency-Key: r", "Idempotency-Age: 1"];
    for (headers, outcome) in [(&retry[..2], "not_applied"), (&retry[..], "unknown")] {
        let refused = web.send("POST DB/resharding", headers, r#"{"shards": 1}"#).await;
        assert_eq!(refused.end(), "400 INVALID_REQUEST");
        assert_eq!(refused.last()["error"]["outcome"], outcome);
    }
}

#[tokio::test]
async fn a_mistake_is_named_and_changes_nothing() {
    let (web, _node) = start(&[]).await;
    web.json("POST DB/indexes", r#"{"index": {"fields": ["n"]}, "unique": true}"#).await;
    web.json("PUT DB/documents/7", r#"{"n": 1}"#).await;
    let deep =
        format!(r#"{{"parameters": {{"a": {}{}}}}}"#, "[".repeat(100_000), "]".repeat(100_000));
    let long = format!(r#"{{"documents": [{}{{}}]}}"#, "{},".repeat(100_000));
    for (line, body, status, said) in [
        ("POST DB/find_and_delete", r#"{"fitler": ""}"#, 400, "no field 'fitler'; it takes filter"),
        ("POST DB/find_and_delete?filter=x", "", 400, "the URL has no field 'filter'"),
        ("POST DB/delete_many", "{}", 400, "INVALID_QUERY"),
        ("DELETE DB", r#"{"filter": "lambda d: False"}"#, 400, "the body has no field"),
        ("POST DB/explain", r#"{"query": {"database": "other"}}"#, 400, "no field 'database'"),
        ("POST DB/query", r#"{"limit": 1, "limit": 2}"#, 400, "given twice"),
        ("GET DB/documents?limit=1&limit=2", "", 400, "given twice"),
        ("POST DB/query", r#"{"page_size": 4294967296}"#, 400, "from 0 to 4294967295"),
        ("POST DB/query", "{} {}", 400, "line 1 column 4"),
        (
            "POST DB/pipeline",
            r#"{"steps": [{"skip": 1, "limit": 1}]}"#,
            400,
            r#""field":"steps[0]""#,
        ),
        ("POST DB/count", r#"{"filter": "lambda d: d["}"#, 400, r#""column":13"#),
        ("POST DB/query", &deep, 400, "parameter 'a'"),
        ("POST DB/documents", &deep, 400, "INVALID_DOCUMENT"),
        ("POST DB/insert_many", &long, 400, "over 100000 elements"),
        ("POST DB/documents", &" ".repeat((33 << 20) + 1), 413, "34603008 bytes"),
        ("POST DB/documents", r#"{"n": 1}"#, 409, r#""owner":"7","index":"n","value":1"#),
        ("GET DB/documents/%FF", "", 400, "not UTF-8"),
        ("GET DB/documents/8", "", 404, "DOCUMENT_NOT_FOUND"),
        ("DELETE DB/documents/", "", 404, "ROUTE_NOT_FOUND"),
        ("DELETE DB/documents", "", 405, "METHOD_NOT_ALLOWED"),
    ] {
        let answer = web.json(line, body).await;
        assert!(answer.status == status && answer.body.contains(said), "{line}: {answer:?}");
        assert_eq!(answer.last()["error"]["outcome"], "not_applied", "{line}");
    }
    assert_eq!(web.count().await, 1);
}
