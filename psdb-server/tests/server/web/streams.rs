//! Proves that a stream which ends early says so, in both directions.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{Answer, JSON, start};
use crate::support::deadline::eventually;

const LINES: &str = "Content-Type: application/x-ndjson";

#[tokio::test]
async fn a_late_error_is_in_the_last_line_and_breaks_off_a_file() {
    let (web, _node) = start(&[]).await;
    let text = "x".repeat(100_000);
    let lines: Vec<_> =
        (100..300).map(|n| format!(r#"{{"_id":"{n}","n":{n},"t":"{text}"}}"#)).collect();
    let imported = web.send("POST DB/import", &[LINES], lines.join("\n")).await;
    assert_eq!(imported.last()["summary"]["inserted"], 200);

    let all = web.json("POST DB/query", "").await;
    assert_eq!((&*all.end(), all.body.lines().count()), ("200", 201));
    let object = web.send("POST DB/query", &[JSON, "Accept: application/json"], "").await;
    assert_eq!(object.end(), "400 QUERY_LIMIT");
    let file = web.json("POST DB/export", "").await;
    assert_eq!((file.is_whole, file.body.lines().count()), (true, 200));
    for (limit, status) in [(100, 200), (200, 400)] {
        let query = format!(r#"{{"query": {{"limit": {limit}}}}}"#);
        let old = web.json("POST DB/export HTTP/1.0", &query).await;
        let length = old.body.len().to_string();
        assert_eq!((old.status, old.header("content-length")), (status, Some(&*length)));
    }

    let raising = |n| format!(r#"{{"filter": "lambda d: 1 / (d.n - {n})", "strict": true}}"#);
    assert_eq!(web.json("POST DB/query", &raising(100)).await.end(), "409 LAMBDA_RAISED");
    assert_eq!(web.json("POST DB/query", &raising(299)).await.end(), "200 LAMBDA_RAISED");
    let file = web.json("POST DB/export", &format!(r#"{{"query": {}}}"#, raising(299))).await;
    assert_eq!((file.status, file.is_whole), (200, false));
}

#[tokio::test]
async fn an_export_says_how_many_documents_it_has_skipped() {
    let (web, _node) = start(&[]).await;
    let lines: Vec<_> = (0..40).map(|n| format!(r#"{{"n":{n},"t":"{n:60000}"}}"#)).collect();
    web.send("POST DB/import", &[LINES], lines.join("\n")).await;
    let query = |select| {
        format!(r#""query": {{"filter": "lambda d: 1 / (d.n % 20)", "skip_errors": true{select}}}"#)
    };

    let short = format!("{{{}}}", query(r#", "select": "lambda d: d.n""#));
    for body in [short, format!(r#"{{{}, "skipped_first": true}}"#, query(""))] {
        let file = web.json("POST DB/export", &body).await;
        assert_eq!(
            (file.header("x-skipped-documents"), file.body.lines().count()),
            (Some("2"), 38)
        );
    }

    let long = format!("{{{}}}", query(""));
    let mut stream = web.begin("POST DB/export", &[JSON, "TE: trailers"], long.len()).await;
    stream.write_all(long.as_bytes()).await.expect("it reads");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("it is text");
    assert!(answer.ends_with("\r\n0\r\nx-skipped-documents: 2\r\n\r\n"));
}

#[tokio::test]
async fn an_import_stores_what_has_arrived_and_says_where_to_continue() {
    let (web, _node) = start(&[]).await;
    let mut stream = web.begin("POST DB/import?stop_on_error=true", &[LINES], 27).await;
    stream.write_all(b"{\"n\": 1}\n{\"n\": 2}\n").await.expect("it reads");
    eventually("both are stored", Duration::from_secs(30), || async {
        Some(web.count().await).filter(|count| *count == 2).ok_or("not yet")
    })
    .await;
    stream.write_all(b"{\"n\": ?}\n").await.expect("it reads");

    let answer = Answer::read(stream).await;
    assert!(answer.body.contains(r#"{"line":3,"error""#), "{answer:?}");
    let last = answer.last();
    assert_eq!(last["error"]["reason"], "PARTLY_DONE");
    assert_eq!([&last["summary"]["resume_skip"], &last["summary"]["stopped_at_line"]], [2, 3]);

    let wrong = web.send("POST DB/import", &[LINES], "{\"_id\": \"a\"}\n".repeat(500)).await;
    assert_eq!(wrong.end(), "409 DOCUMENTS_FAILED");
    let last = wrong.last();
    assert_eq!(last["failures"].as_array().map(Vec::len), Some(100));
    assert_eq!([&last["summary"]["failed"], &last["error"]["failed"]], [499, 499]);
    assert!(last["summary"]["resume_skip"].is_null(), "{last}");

    let known = r#"{"_id": "a"}"#;
    assert_eq!(web.send("POST DB/import?on_conflict=skip", &[LINES], known).await.end(), "200");
    assert_eq!(web.send("POST DB/import?dry_run=true", &[LINES], "{}\n[\n").await.end(), "200");
}

/// An import reports its progress each second. That must not decide its status.
#[tokio::test]
async fn a_long_import_that_fails_late_has_the_status_of_its_failure() {
    let (web, _node) = start(&[]).await;
    for (query, end) in [("", "409 DOCUMENTS_FAILED"), ("?progress=true", "200 DOCUMENTS_FAILED")] {
        let before = web.count().await;
        let mut stream = web.begin(&format!("POST DB/import{query}"), &[LINES], 4 * 9).await;
        // A slow source is stored once a second.
        for stored in 1..=3 {
            stream.write_all(b"{\"n\": 1}\n").await.expect("it reads");
            eventually("it is stored", Duration::from_secs(30), || async {
                Some(web.count().await).filter(|count| *count == before + stored).ok_or("not yet")
            })
            .await;
        }
        stream.write_all(b"{\"n\": ?}\n").await.expect("it reads");
        let answer = Answer::read(stream).await;
        assert_eq!((&*answer.end(), &answer.last()["summary"]["inserted"]), (end, &3.into()));
    }
}

#[tokio::test]
async fn a_report_is_imported_and_exported_as_parquet_which_a_node_does_not_read() {
    let (web, _node) = start(&[]).await;
    let import = "POST DB/import?range=B:C&header_rows=2&skip_footer=1&amounts=true";
    let report = "x,Sales,\nx,net,share\nx,$5,37%\nx,$5,37%\n";
    web.send(import, &["Content-Type: text/csv"], report).await;
    let other = web.send("POST DB/import", &[LINES], r#"{"Sales share": "high"}"#).await;
    assert!(other.body.contains("stored documents have numbers"), "{other:?}");
    assert_eq!(web.count().await, 2);

    let json = "Content-Type: application/json";
    let export = web.send("POST DB/export", &[json], r#"{"format": "parquet"}"#).await;
    assert!(export.body.starts_with("PAR1") && export.body.contains("Sales net"), "{export:?}");
    let refused = web.send("POST DB/import", &[LINES], "PAR1\x15\0\0\0PAR1").await;
    assert!(refused.body.contains("a node does not read"), "{refused:?}");
}

#[tokio::test]
async fn a_file_that_is_cut_off_does_not_end_in_a_half_row() {
    use psdb::proto::v1::ImportFileRequest;
    use psdb::proto::v1::file_service_client::FileServiceClient;

    let (web, _node) = start(&[]).await;
    let mut files = FileServiceClient::new(crate::support::processes::channel(&web.address).await);
    for last in [false, true] {
        let (database, data, format) =
            ("films".into(), "name,price\nAda,12".into(), Some("csv".into()));
        let part = ImportFileRequest { database, data, format, last, ..Default::default() };
        let answers = files.import_file(tokio_stream::once(part)).await.expect("it begins");
        let answers: Vec<_> = tokio_stream::StreamExt::collect(answers.into_inner()).await;
        assert_eq!((answers.iter().all(Result::is_ok), web.count().await), (last, u64::from(last)));
    }
}

#[tokio::test]
async fn the_content_type_of_a_file_says_its_format_and_its_encoding() {
    let (web, _node) = start(&[]).await;
    let kind = "Content-Type: Text/CSV; charset=\"Windows-1251\"";
    web.send("POST DB/import", &[kind], b"_id,word\nyes,\xe4\xe0\n").await;
    let file = web.json("POST DB/export", r#"{"format": "csv"}"#).await;
    assert!(file.body.contains("yes,да,"), "{file:?}");
    assert_eq!(file.header("content-type"), Some("text/csv; charset=utf-8"));
}
