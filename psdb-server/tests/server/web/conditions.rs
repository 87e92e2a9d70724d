//! Proves that a document on which a filter raises is not absent, unless the rest of the filter
//! excludes it: by id and by search, with and without indexes, in each order of the conditions.

use serde_json::{Value, json};

use super::{Web, start};

/// Two conditions, a document, and whether it is absent.
fn cases() -> Vec<([&'static str; 2], Value, bool)> {
    let open = ["d.room == r", "not d.cancelled"];
    let early = ["d.room < 5 * r", "d.guest.startswith('A')"];
    let tagged = ["r in d.room", "d.guest in {'Ada', 'Al'}"];
    let nested = ["(d.room == r and d.a or d.b and d.room == 3)", "not (d.c or d.cancelled)"];
    let timed = ["d.room == r", "d.begins < now < d.ends"];
    vec![
        (open, json!({"room": 1, "cancelled": false}), false),
        (open, json!({"room": 1, "cancelled": true}), true),
        (open, json!({"room": 1}), false),
        (open, json!({"room": 2}), true),
        (open, json!({"cancelled": false}), true),
        (open, json!({"cancelled": true}), true),
        (open, json!({}), true),
        (early, json!({"room": "one", "guest": "Ada"}), false),
        (early, json!({"room": null, "guest": 7}), true),
        (early, json!({"room": [1], "guest": ["Ada"]}), false),
        (early, json!({"room": "one", "guest": "Bob"}), true),
        (early, json!({"room": 5, "guest": 7}), true),
        (tagged, json!({"room": 1, "guest": {}}), false),
        (tagged, json!({"room": "1", "guest": "Ada"}), false),
        (tagged, json!({"room": [1], "guest": []}), false),
        (tagged, json!({"room": [2]}), true),
        (nested, json!({"room": 2}), true),
        (nested, json!({"room": 3}), true),
        (nested, json!({"room": 3, "b": 1}), false),
        (nested, json!({"room": 3, "cancelled": true}), true),
        (timed, json!({"room": 1, "ends": "2001-01-01T00:00:00Z"}), true),
        (timed, json!({"room": 1, "begins": 7, "ends": "2999-01-01T00:00:00Z"}), false),
    ]
}

async fn require(web: &Web, condition: &Value) -> super::Answer {
    web.json("POST /v1/transaction", &json!({"steps": [{"require": condition}]}).to_string()).await
}

#[tokio::test]
async fn a_document_that_raises_is_absent_only_if_another_condition_excludes_it() {
    let (web, _node) = start(&[]).await;
    // With these documents an index is cheaper than a scan.
    let other = json!({"room": 9, "guest": "Zoe", "cancelled": true});
    let others = json!({"documents": vec![other; 400]}).to_string();
    assert_eq!(web.json("POST DB/insert_many", &others).await.end(), "200");

    for index in [&[][..], &["room"], &["guest"], &["room", "cancelled"]] {
        if !index.is_empty() {
            let index = json!({"index": {"fields": index}}).to_string();
            assert_eq!(web.json("POST DB/indexes", &index).await.end(), "200");
        }
        for ([a, b], document, is_absent) in cases() {
            assert!(web.json("PUT DB/documents/x", &document.to_string()).await.status < 300);
            let orders = [[a, b], [b, a]].into_iter();
            for ([a, b], id) in orders.flat_map(|it| [(it, None), (it, Some("x"))]) {
                let filter = format!("lambda d: {a} and {b}");
                let condition = json!({
                    "database": "films", "id": id, "absent": true, "filter": filter,
                    "parameters": {"r": 1},
                });
                let expected = if is_absent { "200" } else { "409 CONDITION_FAILED" };
                let answer = require(&web, &condition).await;
                assert_eq!(answer.end(), expected, "{index:?} {document} {condition}: {answer:?}");
            }
        }
    }
}

#[tokio::test]
async fn absent_uses_an_index_and_says_what_has_raised() {
    let (web, _node) = start(&[]).await;
    assert_eq!(
        web.json("PUT /v1/databases/rooms", r#"{"deny_full_scan": true}"#).await.status,
        201
    );
    let index = r#"{"index": {"fields": ["room"]}}"#;
    assert_eq!(web.json("POST /v1/databases/rooms/indexes", index).await.end(), "200");
    assert_eq!(web.json("PUT /v1/databases/rooms/documents/x", r#"{"room": 1}"#).await.status, 201);

    let absent = |filter| json!({"database": "rooms", "absent": true, "filter": filter});
    for free in ["lambda d: not d.cancelled and d.room == 2", "lambda d: d.a and 2 < d.room < 5"] {
        assert_eq!(require(&web, &absent(free)).await.end(), "200", "{free}");
    }
    let taken = require(&web, &absent("lambda d: d.room == 1 and not d['cancelled'] # open")).await;
    assert!(taken.body.contains("'x' the lambda raised KeyError: 'cancelled'"), "{taken:?}");
    let wrong = require(&web, &absent("lambda d:   nobody")).await;
    assert_eq!(wrong.last()["error"]["column"], 13, "{wrong:?}");
}
