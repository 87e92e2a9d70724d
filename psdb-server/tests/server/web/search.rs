//! Proves that search indexes are created, listed and used, and that a refusal names its field.

use serde_json::{Value, json};

use super::start;

/// The name of an index, and the three fields that say its kind.
fn kind(index: &Value) -> Value {
    json!([index["name"], index["text"], index["vector"], index["signs"]])
}

#[tokio::test]
async fn search_indexes_keep_their_kind_and_serve_queries() {
    let (web, _node) = start(&[]).await;
    let documents = json!({"documents": [
        {"_id": "a", "t": "a knight runs far", "v": [1, 0]},
        {"_id": "b", "t": "running", "v": [0, 1]},
        {"_id": "c", "t": "walking", "v": [1, 1]},
    ]});
    assert_eq!(web.json("POST DB/insert_many", &documents.to_string()).await.end(), "200");

    let on = |field: &str| json!({"fields": [field]});
    let mut all = Vec::new();
    for (request, expected) in [
        (json!({"index": on("t"), "text": "en"}), json!(["t:text", "english", null, null])),
        (json!({"index": on("t")}), json!(["t", null, null, null])),
        (json!({"index": on("v"), "vector": 2}), json!(["v:vector", null, 2, null])),
        (
            json!({"index": on("v"), "signs": 2, "name": "near", "background": true}),
            json!(["near", null, null, 2]),
        ),
    ] {
        let created = web.json("POST DB/indexes", &request.to_string()).await.last();
        assert_eq!(kind(&created["index"]), expected, "{created}");
        assert_eq!(created["index"]["fields"], request["index"]["fields"]);
        all.push(expected);
    }
    let listed = web.json("GET DB/indexes", "").await.last();
    let listed = listed["indexes"].as_array().expect("a list");
    assert_eq!(listed.iter().map(kind).collect::<Vec<_>>(), all);
    let database = web.json("GET DB", "").await.last();
    assert_eq!(database["database"]["indexes"][0]["fields"], json!(["t"]), "{database}");

    let query = json!({
        "filter": "lambda d: search.matches(d['t'], q, 'english')",
        "order": {"key": "lambda d: search.bm25(d['t'], q, 'english')", "descending": true},
        "select": "lambda d: d['_id']",
        "limit": 10,
        "parameters": {"q": "run"},
    });
    let found = web.json("POST DB/query", &query.to_string()).await.body;
    assert!(found.starts_with("{\"value\":\"b\"}\n{\"value\":\"a\"}\n{\"ok\":true"), "{found}");
    let plan = web.json("POST DB/explain", &json!({"query": query}).to_string()).await.body;
    assert!(plan.contains("t:text"), "{plan}");
}

#[tokio::test]
async fn a_refusal_names_the_field_of_the_request() {
    let (web, _node) = start(&[]).await;
    let index = json!({"fields": ["t"]});
    let score = "lambda d: {'q': q, 's': search.bm25(d, q)}";
    let creations = [
        (json!({"index": index, "text": "klingon"}), "text"),
        (json!({"index": index, "vector": 0}), "vector"),
        (json!({"index": index, "signs": u32::MAX}), "signs"),
        (json!({"index": index, "text": "none", "vector": 2}), "vector"),
        (json!({"index": index, "vector": 2, "signs": 2}), "signs"),
        (json!({"index": index, "text": "none", "unique": true}), "unique"),
        (json!({"index": index, "text": "none", "only_if": "lambda d: True"}), "only_if"),
        (json!({"index": {"fields": ["t", "u"]}, "text": "none"}), "index.fields"),
        (json!({"index": {"fields": ["t,u"]}, "text": "none"}), "index.fields"),
        (json!({"text": "none"}), "index.fields"),
        (json!({"index": {"fields": ["lambda d: (d"]}, "vector": 2}), "index.fields[0]"),
        (json!({"index": {"fields": ["lambda d: search.bm25(d, 'a')"]}}), "index.fields[0]"),
    ];
    let update =
        json!({"filter": "lambda d: True", "patch_lambda": score, "parameters": {"q": "a"}});
    let requests = creations.map(|(body, field)| ("POST DB/indexes", body, field));
    for (route, body, field) in
        requests.into_iter().chain([("POST DB/update_many", update, "patch_lambda")])
    {
        let refused = web.json(route, &body.to_string()).await;
        let named = refused.last()["error"]["field"].clone();
        assert_eq!((refused.status, named), (400, json!(field)), "{body}: {refused:?}");
    }
    assert_eq!(web.json("GET DB/indexes", "").await.last()["indexes"], json!([]));
}
