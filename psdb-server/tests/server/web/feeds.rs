//! Proves what a browser needs of a feed, what the options of an undo mean, and that mistakes name
//! their field.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::TcpStream;

use super::{Web, start};

const EVENTS: &str = "Accept: text/event-stream";

/// An answer that is read line by line. HTTP/1.0 has no chunks.
struct EventLines(Lines<BufReader<TcpStream>>);

impl EventLines {
    async fn open(web: &Web, query: &str, headers: &[&str]) -> EventLines {
        let stream = web.begin(&format!("GET DB/changes?{query} HTTP/1.0"), headers, 0).await;
        let mut source = EventLines(BufReader::new(stream).lines());
        let head = source.paragraph().await;
        let is_events = head.contains(&"content-type: text/event-stream".to_owned());
        assert!(head[0].contains(" 200 ") && is_events == headers.contains(&EVENTS), "{head:?}");
        source
    }

    async fn line(&mut self) -> String {
        let line = tokio::time::timeout(Duration::from_mins(1), self.0.next_line()).await;
        line.expect("it comes in time").expect("it is text").expect("the answer continues")
    }

    async fn paragraph(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        while let Some(line) = Some(self.line().await).filter(|line| !line.is_empty()) {
            lines.push(line);
        }
        lines
    }

    /// The data of the next event that has a value at this JSON pointer. Checks the `id` and the
    /// name of each event.
    async fn event_with(&mut self, pointer: &str) -> Value {
        loop {
            let lines = self.paragraph().await;
            let field = |name| lines.iter().find_map(|line| line.strip_prefix(name));
            let data = parsed(field("data: ").unwrap_or("{}"));
            assert_eq!(field("id: "), data["token"].as_str().filter(|token| !token.is_empty()));
            assert_eq!(field("event: "), data.get("error").map(|_| "failure"));
            if data.pointer(pointer).is_some() {
                return data;
            }
        }
    }
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).expect("it is JSON")
}

#[tokio::test]
async fn a_browser_gets_whole_transactions_and_continues_after_the_last() {
    let (web, _node) = start(&[]).await;
    web.json("PUT DB/feed", "").await;
    web.json("PUT DB/documents/a", r#"{"text": "two\n\nlines"}"#).await;

    let mut source = EventLines::open(&web, "snapshot=true", &[EVENTS]).await;
    let first = source.event_with("/token").await;
    assert_eq!(first, json!({"events": [], "token": "", "begins_snapshot": true}));
    assert_eq!(source.event_with("/events/0").await["events"][0]["after"]["text"], "two\n\nlines");
    assert_eq!(source.event_with("/events/0").await["events"][0]["kind"], "ready");

    let many = json!({"atomic": true, "documents": vec![json!({"text": "x".repeat(100_000)}); 25]});
    assert_eq!(web.json("POST DB/insert_many", &many.to_string()).await.end(), "200");
    let batch = source.event_with("/events/0").await;
    assert_eq!(batch["events"].as_array().map(Vec::len), Some(25));

    web.json("DELETE DB/documents/a", "").await;
    let last = format!("Last-Event-ID: {}", batch["token"].as_str().expect("a token"));
    for query in ["snapshot=true", "since=10m", "after=old", "live=true"] {
        let mut again = EventLines::open(&web, query, &[EVENTS, &last]).await;
        assert_eq!(again.event_with("/token").await["begins_snapshot"], false, "{query}");
        let kind = if query == "live=true" { "leave" } else { "delete" };
        assert_eq!(again.event_with("/events/0").await["events"][0]["kind"], kind, "{query}");
    }

    let mut lines = EventLines::open(&web, "", &[]).await;
    assert_eq!(parsed(&lines.line().await)["batch"]["events"], json!([]));
    let brief = web.json("GET DB/changes?timeout=300ms", "").await;
    assert_eq!(brief.last()["error"]["code"], "DEADLINE_EXCEEDED");

    web.json("DELETE DB/feed", "").await;
    assert_eq!(source.event_with("/error").await["error"]["reason"], "FEED_OFF");
    assert_eq!(web.json("GET DB/feed", "").await.last(), json!({"ok": true}));
}

#[tokio::test]
async fn an_undo_reverses_the_changes_that_its_options_select() {
    let (web, _node) = start(&[]).await;
    for id in ["a", "b"] {
        web.json(&format!("PUT DB/documents/{id}"), r#"{"n": 0}"#).await;
    }
    web.json("PUT DB/feed", r#"{"max_bytes": 1000000}"#).await;
    web.json("PUT DB/feed", r#"{"max_age_millis": 600000}"#).await;
    let feed = web.json("GET DB/feed", "").await.last()["feed"].take();
    assert_eq!([&feed["max_bytes"], &feed["max_age_millis"]], [1_000_000, 600_000]);

    web.json("PATCH DB/documents/a", r#"{"n": 1}"#).await;
    web.json("PATCH DB/documents/a", r#"{"n": 2}"#).await;
    web.json("DELETE DB/documents/b", "").await;
    web.json("PUT DB/documents/c", "{}").await;
    let history = web.send("GET DB/history?id=a", &["Accept: application/json"], "").await.last();
    assert_eq!([0, 1].map(|at| &history["events"][at]["after"]["n"]), [1, 2]);

    let post = async |route: &str, body: Value| {
        let answer = web.json(&format!("POST DB/{route}"), &body.to_string()).await;
        assert_eq!(answer.status, 200, "{body}: {answer:?}");
        answer.last()["report"].take()
    };
    let since = &feed["since"];
    for (request, id, action) in [
        (json!({"change": history["events"][1]["change"]}), "a", "replace"),
        (json!({"since": since, "kind": "delete"}), "b", "insert"),
        (json!({"since": since, "id": "c"}), "c", "delete"),
    ] {
        let report = post("plan_undo", request).await;
        assert_eq!(report["examples"], json!([{"id": id, "action": action}]));
    }
    let report = post("plan_undo", json!({"change": history["events"][0]["change"]})).await;
    assert!(report["conflicts"] == 1 && report["conflict_examples"][0]["id"] == "a", "{report}");
    assert_eq!(post("plan_undo", json!({"since": since, "until": since})).await["deleted"], 0);

    let plan = post("plan_undo", json!({"since": since})).await["plan"].take();
    for expected in [[1, 1, 1, 0], [0, 0, 0, 3]] {
        let report = post("undo", json!({"plan": plan})).await;
        let counts = ["inserted", "replaced", "deleted", "unchanged"].map(|name| &report[name]);
        assert_eq!(counts, expected);
    }
    assert_eq!(web.json("GET DB/documents/a", "").await.last()["n"], 0);

    web.json("POST DB/clear", "").await;
    let refused = web.json("POST DB/plan_undo", &json!({"since": since}).to_string()).await;
    assert_eq!(refused.end(), "409 ACROSS_CLEAR");
    assert!(refused.last()["error"]["time"].as_str() > since.as_str(), "{refused:?}");
}

#[tokio::test]
async fn a_token_is_exact_where_a_finer_time_is_not() {
    let (web, _node) = start(&[]).await;
    let post = async |route: &str, body: Value| {
        web.json(&format!("POST DB/{route}"), &body.to_string()).await
    };
    web.json("PUT DB/feed", "").await;
    web.json("PUT DB/documents/a", r#"{"n": 1}"#).await;
    let token = web.json("GET DB/feed?with_token=true", "").await.last()["feed"]["token"].take();
    web.json("DELETE DB/documents/a", "").await;
    let history = web.send("GET DB/history?id=a", &["Accept: application/json"], "").await.last();
    let time = history["events"][1]["time"].as_str().expect("a time");
    let finer = time.replace('Z', "000001Z");

    assert_eq!(post("plan_undo", json!({"since": finer})).await.last()["report"]["conflicts"], 1);
    assert_eq!(post("copy", json!({"at": finer, "to": "old"})).await.end(), "400 INVALID_REQUEST");
    assert_eq!(post("copy", json!({"at": token, "to": "old"})).await.last()["documents"], 1);
    assert_eq!(post("copy", json!({"at": time, "to": "new"})).await.last()["documents"], 0);

    let nothing = post("plan_undo", json!({"since": token, "until": token})).await.last();
    assert_eq!(nothing["report"]["inserted"], 0);
    let plan = post("plan_undo", json!({"since": token})).await.last()["report"]["plan"].take();
    post("undo", json!({"plan": plan})).await;
    assert_eq!(web.json("GET DB/documents/a", "").await.last()["n"], 1);
}

#[tokio::test]
async fn mistakes_name_their_field() {
    let (web, _node) = start(&[]).await;
    web.json("PUT DB/feed", "").await;
    for (line, body, expected) in [
        ("GET DB/changes?after=forged", "", "400 INVALID_FEED_TOKEN after"),
        ("GET DB/changes?after=", "", "400 INVALID_FEED_TOKEN after"),
        ("GET DB/changes?since=soon", "", "400 INVALID_REQUEST since"),
        ("GET DB/changes?since=1m&snapshot=true", "", "400 INVALID_REQUEST snapshot"),
        ("GET DB/changes?since=2001-01-01", "", "409 FEED_GAP "),
        ("GET DB/changes?filter=lambda", "", "400 INVALID_QUERY filter"),
        ("GET DB/changes?parameters=%7B%22n%22:1%7D", "", "400 INVALID_REQUEST parameters"),
        ("GET DB/history", "", "400 INVALID_NAME id"),
        ("PUT DB/feed", r#"{"max_bytes": 0}"#, "400 INVALID_REQUEST "),
        ("POST DB/plan_undo", "{}", "400 INVALID_REQUEST change"),
        ("POST DB/plan_undo", r#"{"since": "1s", "kind": "clear"}"#, "400 INVALID_REQUEST kind"),
        ("POST DB/undo", r#"{"plan": "forged"}"#, "400 INVALID_FEED_TOKEN plan"),
        ("POST DB/copy", r#"{"to": "old"}"#, "400 INVALID_REQUEST at"),
    ] {
        // A feed that starts by mistake would never end.
        let answer = tokio::time::timeout(Duration::from_secs(30), web.json(line, body)).await;
        let answer = answer.expect(line);
        let field = answer.last()["error"]["field"].take();
        let found = format!("{} {}", answer.end(), field.as_str().unwrap_or_default());
        assert_eq!(found, expected, "{line} {body}: {answer:?}");
    }
}

#[tokio::test]
async fn only_a_browser_that_connects_again_gets_200_after_a_gap() {
    let (web, _node) = start(&[]).await;
    web.json("PUT DB/feed", "").await;
    let feed = web.json("GET DB/feed?with_token=true", "").await.last();
    let token = feed["feed"]["token"].as_str().expect("a token");
    web.json("DELETE DB/feed", "").await;
    web.json("PUT DB/documents/a", "{}").await;
    web.json("PUT DB/feed", "").await;

    let resumed = &format!("Last-Event-ID: {token}");
    let mut live =
        EventLines::open(&web, &format!("live=true&after={token}"), &[EVENTS, resumed]).await;
    assert!(live.line().await.contains(r#""begins_snapshot":true"#));
    let plain = web.send("GET DB/changes", &[EVENTS, resumed], "").await;
    assert!(plain.status == 200 && plain.body.starts_with("event: failure"), "{plain:?}");
    assert!(plain.body.contains("FEED_GAP"));

    for (query, header) in
        [(format!("live=true&after={token}"), EVENTS), ("live=true".into(), resumed)]
    {
        let answer = web.send(&format!("GET DB/changes?{query}"), &[header], "").await;
        assert_eq!(answer.end(), "409 FEED_GAP");
    }
}
