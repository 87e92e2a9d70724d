//! Proves what general clients, proxies and generators expect of HTTP (RFC 9110).

use std::io::Read as _;

use serde_json::json;
use tokio::io::AsyncReadExt as _;

use super::{JSON, start};

#[tokio::test]
async fn what_is_created_has_a_location() {
    let (web, _node) = start(&[]).await;
    for (line, body, location) in [
        ("PUT /v1/databases/other", "", Some("/v1/databases/other")),
        ("POST DB/documents", r#"{"_id": "a/ü-1"}"#, Some("DB/documents/a%2F%C3%BC-1")),
        ("PUT DB/documents/-?id=..", "{}", Some("DB/documents/-?id=..")),
        ("PUT DB/documents/-?id=..", "{}", None),
        ("PATCH DB/documents/b?upsert=true", "{}", Some("DB/documents/b")),
        ("POST DB/update", r#"{"id": "c", "upsert": true}"#, Some("DB/documents/c")),
    ] {
        let answer = web.json(line, body).await;
        let location = location.map(|it| it.replace("DB", "/v1/databases/films"));
        assert_eq!(answer.header("location"), location.as_deref(), "{line}");
        assert_eq!(answer.status, if location.is_some() { 201 } else { 200 });
    }
}

#[tokio::test]
async fn an_insertion_can_return_its_document() {
    let (web, _node) = start(&[]).await;
    let index = r#"{"index": {"fields": ["n"]}, "unique": true}"#;
    assert_eq!(web.json("POST DB/indexes", index).await.status, 200);
    let create = async |id, key: &str, body| {
        let headers = [JSON, "If-None-Match: *", &format!("Idempotency-Key: {key}")];
        web.send(&format!("PUT DB/documents/{id}?returned=new"), &headers, body).await
    };
    for (id, body) in [("plain", "{}"), ("unique", r#"{"n": 1}"#)] {
        let created = create(id, id, body).await;
        let read = web.json(&format!("GET DB/documents/{id}"), "").await;
        assert_eq!((created.status, &created.last()["document"]), (201, &read.last()));
        assert_eq!(created.header("etag"), read.header("etag"));
        assert_eq!(create(id, id, body).await.last()["document"], read.last());
        assert_eq!(create(id, &format!("{id}2"), body).await.end(), "412 DOCUMENT_EXISTS");
    }
    assert_eq!(create("b", "b", r#"{"n": 1}"#).await.end(), "409 UNIQUE_VIOLATION");
    assert_eq!(create("c", "c", r#"{"_version": 1}"#).await.end(), "400 RESERVED_FIELD");

    let inserted = web.json("POST DB/documents?returned=new", "{}").await.last();
    assert_eq!((&inserted["document"]["_id"], web.count().await), (&inserted["id"], 3));
}

#[tokio::test]
async fn answers_have_all_ids_and_count_their_failures() {
    let (web, _node) = start(&[]).await;
    let ids = (0..9_000).chain([0]).map(|n| json!({"_id": format!("{n:500}")}));
    let body = json!({"documents": ids.collect::<Vec<_>>()}).to_string();
    let answer = web.json("POST DB/insert_many?timeout=5m", &body).await;
    assert_eq!((&*answer.end(), answer.header("retry-after")), ("409 DOCUMENTS_FAILED", None));
    let answer = answer.last();
    assert_eq!([&answer["error"]["stored"], &answer["failed"]], [9_000, 1]);
    assert_eq!(answer["results"][9_000]["error"]["reason"], "DOCUMENT_EXISTS");
    assert_eq!(answer["results"][8_999]["inserted"]["id"], format!("{:500}", 8_999));

    for accept in ["Accept: */*", "Accept: application/json"] {
        let imported = web.send("POST DB/import", &[JSON, accept], "{}\n7\n").await;
        assert_eq!(imported.end(), "409 DOCUMENTS_FAILED");
        let imported = imported.last();
        assert_eq!([&imported["failed"], &imported["failures"][0]["line"]], [1, 2], "{imported}");
    }
}

#[tokio::test]
async fn an_unknown_coding_is_refused_with_the_known_ones() {
    let (web, _node) = start(&[]).await;
    for (route, coding, known) in [
        ("import", "br", Some("gzip, zstd")),
        ("import", "gzip, deflate", Some("gzip, zstd")),
        ("documents", "gzip", Some("identity")),
        ("import", "Identity, X-GZIP", None),
    ] {
        let headers = [JSON, &format!("Content-Encoding: {coding}")];
        let answer = web.send(&format!("POST DB/{route}"), &headers, "{}").await;
        assert_eq!(
            (answer.status == 415, answer.header("accept-encoding")),
            (known.is_some(), known)
        );
    }
    assert_eq!(web.count().await, 1);
}

#[tokio::test]
async fn only_a_named_proxy_says_who_has_called() {
    for (proxies, is_believed) in [("127.0.0.0/8", true), ("192.0.2.9", false)] {
        let (web, node) = start(&["--audit", "all", "--http-proxies", proxies, "--insecure"]).await;
        let forwarded = "X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Host: app.example";
        assert_eq!(web.send("GET DB", &[forwarded], "").await.status, 200);
        let foreign = web.send("GET DB", &[forwarded, "Origin: http://app.example"], "").await;
        assert_eq!(foreign.end(), "403 FOREIGN_ORIGIN");
        assert_eq!(node.0.errors().contains("192.0.2.1"), is_believed);
    }
}

#[tokio::test]
async fn the_files_of_the_console_load_anywhere_and_are_kept() {
    let (web, _node) = start(&[]).await;
    let foreign = "Host: psdb\r\nOrigin: http://proxy.example";
    let page = web.send("GET /", &[foreign], "").await;
    assert_eq!((page.status, page.header("cache-control")), (200, Some("no-store")));
    let script = page.body.split('"').find(|it| it.ends_with("/app.js")).expect("it has one");

    let line = format!("GET /{script}");
    let plain = web.send(&line, &[foreign], "").await;
    assert_eq!(plain.header("cache-control"), Some("max-age=31536000, immutable"));
    let (mut answer, mut unpacked) = (Vec::new(), String::new());
    let mut stream = web.begin(&line, &["Accept-Encoding: gzip"], 0).await;
    stream.read_to_end(&mut answer).await.expect("it answers");
    let head = answer.windows(4).position(|it| it == b"\r\n\r\n").expect("it has a head");
    flate2::read::GzDecoder::new(&answer[head + 4..]).read_to_string(&mut unpacked).expect("gzip");
    assert_eq!(unpacked, plain.body);

    let outdated = web.send("GET /console/0123456789abcdef/app.js", &[], "").await;
    assert_eq!((outdated.status, outdated.header("cache-control")), (404, Some("no-store")));
    for path in ["/console/../v1/databases", "/console/%2e%2e/v1/databases"] {
        assert_eq!(web.send(&format!("GET {path}"), &[foreign], "").await.status, 404);
    }
}
