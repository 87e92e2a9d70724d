//! Proves what the commands on the feed answer, that their tokens and plans can be continued, and
//! that `undo` changes nothing without a yes.

use psdb::internal::protocol::ShardRequest;
use psdb::{Outcome, Timestamp};
use serde_json::{Value, json};

use super::stage::{Stage, unavailable};

/// [`Stage::films`] with its feed on, and the first token.
async fn recorded() -> (Stage, String) {
    let stage = Stage::films().await;
    let token = text(&answer(&stage, "feed on\nwatch limit 0", 0).await["token"]);
    (stage, token)
}

/// The last answer of a script that ends with this exit code.
async fn answer(stage: &Stage, script: &str, exit: u8) -> Value {
    let ran = stage.run_as("json", script).await;
    assert_eq!(ran.exit, exit, "{script}: {}", ran.out);
    serde_json::from_str(ran.out.lines().last().expect("an answer")).expect("JSON")
}

/// A time that is after all writes so far, and before all later ones.
async fn current_time(stage: &Stage) -> Timestamp {
    let time = Timestamp(stage.client.now().0 + 1);
    while stage.client.now() <= time {
        tokio::task::yield_now().await;
    }
    time
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or("-").to_owned()
}

/// The kind and the id of each event.
fn events(answer: &Value) -> Vec<String> {
    let events = answer["events"].as_array().expect("a list").iter();
    events.map(|it| format!("{} {}", text(&it["kind"]), text(&it["id"]))).collect()
}

#[tokio::test]
async fn a_limit_of_the_retention_that_is_left_out_stays() {
    let script = "feed on age=90m\nfeed on bytes=3MiB\nfeed on age=7d\nfeed off\nfeed\nwatch";
    let ran = Stage::films().await.run_as("simple", script).await;
    let expected = "\
The feed of 'films' is on, and keeps changes for 90m, up to 1.0 GiB
The feed of 'films' is on, and keeps changes for 90m, up to 3.0 MiB
The feed of 'films' is on, and keeps changes for 7d, up to 3.0 MiB
The feed of 'films' is off
The feed of 'films' is off
";
    assert_eq!((ran.out.as_str(), ran.exit), (expected, 1));
    assert!(ran.err.contains("'feed on'"), "{}", ran.err);
}

#[tokio::test]
async fn mistakes_say_what_is_wrong() {
    let (stage, _) = recorded().await;
    for (line, expected) in [
        ("feed on age=7", "no age"),
        ("feed on bytes=1GB", "no size"),
        ("feed on bytes=99999999999TiB", "too large"),
        ("watch", "needs 'limit N'"),
        ("watch snapshot since 1m", "given twice"),
        ("watch after nonsense limit 1", "token"),
        ("watch since soon limit 1", "soon"),
        ("watch limit 1 lambda d: True since 1m", "in quotes"),
        ("live limit 1", "needs a lambda"),
        ("live 'lambda d: True' since 1m", "unexpected 'since'"),
        ("undo", "undo deletes since 10m"),
        ("undo delete_many", "undo deletes since 10m"),
        ("undo inserts deletes since 1m", "given twice"),
        ("undo apply PLAN --dry-run", "unexpected '--dry-run'"),
        ("copy into old", "needs 'at'"),
    ] {
        let message = text(&answer(&stage, line, 2).await["error"]["message"]);
        assert!(message.contains(expected), "{line}: {message}");
    }
}

#[tokio::test]
async fn a_limit_cuts_no_transaction_and_its_token_continues() {
    let (stage, token) = recorded().await;
    let time = current_time(&stage).await;
    answer(&stage, "insert_all [{\"_id\": \"c\"}, {\"_id\": \"d\"}]\ndelete_doc a", 0).await;

    for start in [format!("after {token}"), format!("since {time}")] {
        let first = answer(&stage, &format!("watch {start} limit 1"), 0).await;
        assert_eq!(events(&first), ["insert c", "insert d"]);
        assert_eq!(first["events"][0]["token"], Value::Null);
        for token in [&first["events"][1]["token"], &first["token"]] {
            let next = answer(&stage, &format!("watch after {token} limit 1"), 0).await;
            assert_eq!(events(&next), ["delete a"]);
        }
    }
    let csv = stage.run_as("csv", format!("watch after {token} limit 3")).await.out;
    assert!(csv.starts_with("kind,id,") && csv.lines().count() == 4, "{csv}");
}

#[tokio::test]
async fn a_snapshot_is_whole_and_a_live_query_continues_without_one() {
    let (stage, _) = recorded().await;
    let all = answer(&stage, "watch snapshot limit 0", 0).await;
    assert_eq!(events(&all), ["snapshot a", "snapshot b", "ready -"]);

    let live = "live \"lambda d: d.get('x')\"";
    let first = answer(&stage, &format!("{live} limit 0"), 0).await;
    assert_eq!(events(&first), ["snapshot a", "ready -"]);
    answer(&stage, "update b {\"x\": 1}\nupdate b {\"x\": 2}\nupdate a {\"x\": 0}", 0).await;
    let next = answer(&stage, &format!("{live} after {} limit 3", first["token"]), 0).await;
    assert_eq!(events(&next), ["enter b", "change b", "leave a"]);
}

#[tokio::test]
async fn a_lambda_that_raises_is_an_error_or_with_skip_errors_a_note() {
    let (stage, token) = recorded().await;
    answer(&stage, "delete_doc b\ndelete_doc a", 0).await;
    let watch = format!("watch \"lambda d: 1 / d.get('x', 0)\" after {token} limit 1");
    let ran = stage.run_as("simple", format!("set skip_errors on\n{watch}")).await;
    assert!(ran.out.ends_with("  delete  a v1  {\"x\": 1}\n"), "{}", ran.out);
    assert_eq!(ran.err.matches("skipped 1 document ").count(), 1, "{}", ran.err);

    let ran = stage.run_as("simple", watch).await;
    assert!(ran.exit != 0 && ran.out.is_empty() && ran.err.contains("ZeroDivision"), "{}", ran.err);
}

#[tokio::test]
async fn watch_goes_on_after_a_retryable_error() {
    let (stage, token) = recorded().await;
    let (sender, failed) = tokio::sync::oneshot::channel();
    // The first poll opens the feed, and the client repeats the second one by itself.
    let mut polls = 0;
    let mut sender = Some(sender);
    stage.on_shard(move |request| {
        let ShardRequest::Feed(_) = request else { return None };
        polls += 1;
        match polls {
            2 => {}
            3 => sender.take()?.send(()).expect("the writer waits"),
            _ => return None,
        }
        Some(Err(unavailable(Outcome::NotApplied)))
    });

    let films = stage.cluster.client().database("films");
    tokio::spawn(async move {
        failed.await.expect("a poll fails");
        films.delete_one(&"a".into()).await.expect("it exists");
    });
    let ran = stage.run_as("simple", format!("watch after {token} limit 1")).await;
    assert!(ran.exit == 0 && ran.out.contains("  delete  a "), "{}", ran.err);
    assert!(ran.err.starts_with("note: trying again"), "{}", ran.err);
}

#[tokio::test]
async fn undo_needs_a_yes_and_overwrites_no_later_write() {
    let (stage, _) = recorded().await;
    let undo = format!("undo deletes since {}", current_time(&stage).await);
    answer(&stage, "delete_many lambda d: True\ninsert {\"_id\": \"b\", \"x\": 7}", 0).await;

    for (options, exit) in [("", 1), ("--dry-run --yes", 0)] {
        let plan = answer(&stage, &format!("{undo} {options}"), exit).await;
        assert_eq!(plan["examples"], json!([{"id": "a", "action": "insert"}]));
        assert_eq!(plan["conflict_examples"][0]["id"], "b");
        assert_eq!(plan["applied"], false);
        answer(&stage, "read a", 3).await;
    }

    let shown = stage.run_as("simple", &undo).await;
    assert!(shown.out.contains("\n  insert a\n") && shown.out.contains("\n  b: "), "{}", shown.out);
    let (_, apply) = shown.err.split_once("To apply this plan: ").expect("a command");
    for inserted in [1, 0] {
        assert_eq!(answer(&stage, apply, 4).await["inserted"], inserted);
    }
    assert_eq!(answer(&stage, "distinct lambda d: d['x']", 0).await["values"], json!([1, 7]));
}

#[tokio::test]
async fn an_undo_that_fails_prints_the_command_that_continues_it() {
    let (stage, _) = recorded().await;
    let script = format!("delete_doc a\nundo since {} --dry-run", current_time(&stage).await);
    let plan = answer(&stage, &script, 0).await;

    stage.on_shard(|_| Some(Err(unavailable(Outcome::NotApplied))));
    let failed = stage.run_as("simple", format!("undo apply {}", plan["plan"])).await;
    assert_eq!(failed.exit, 5);
    stage.heal();
    let (_, apply) = failed.err.split_once("To continue: ").expect("a command");
    assert_eq!(answer(&stage, apply, 0).await["inserted"], 1);
}

#[tokio::test]
async fn a_token_is_exact_where_a_finer_time_is_not() {
    let (stage, _) = recorded().await;
    answer(&stage, "update a {\"x\": 2}", 0).await;
    let start = stage.run_as("simple", "feed token").await.out.trim().to_owned();
    let end = text(&answer(&stage, "update a {\"x\": 3}\nfeed token", 0).await["token"]);
    let history = stage.client.database("films").history(&"a".into()).await.expect("it is on");
    let time = history.try_collect().await.expect("reads")[1].time.to_string();
    let finer = time.replace('Z', "5Z");

    assert_eq!(answer(&stage, &format!("undo since {finer} --yes"), 4).await["conflicts"], 1);
    let refused = answer(&stage, &format!("copy into old at {finer}"), 2).await;
    assert!(text(&refused["error"]["message"]).contains("give a token"), "{refused}");
    let watched = answer(&stage, &format!("watch since {finer} limit 1"), 0).await;
    assert_eq!(events(&watched), ["update a"]);

    for (name, place, x) in [("one", &start, 2), ("two", &time, 3)] {
        let script = format!("copy into {name} at {place}\nuse {name}\nread a");
        assert_eq!(answer(&stage, &script, 0).await["document"]["x"], x);
    }
    let script = format!("undo since {start} until {end} --yes\nread a");
    assert_eq!(answer(&stage, &script, 0).await["document"]["x"], 2);
}

#[tokio::test]
async fn undo_and_copy_choose_by_change_document_and_time() {
    let (stage, _) = recorded().await;
    let start = current_time(&stage).await;
    answer(&stage, "update a {\"x\": 2}", 0).await;
    let middle = current_time(&stage).await;
    answer(&stage, "insert {\"_id\": \"c\"}", 0).await;

    let change = text(&answer(&stage, "history a", 0).await["events"][0]["change"]);
    for (what, id, action) in [
        (change, "a", "replace"),
        (format!("since {start} until {middle}"), "a", "replace"),
        (format!("updates since {start}"), "a", "replace"),
        (format!("inserts since {start}"), "c", "delete"),
        (format!("since {start} document c"), "c", "delete"),
    ] {
        let plan = answer(&stage, &format!("undo {what} --dry-run"), 0).await;
        assert_eq!(plan["examples"], json!([{"id": id, "action": action}]), "{what}");
    }

    assert_eq!(answer(&stage, &format!("copy into old at {start}"), 0).await["documents"], 2);
    assert_eq!(answer(&stage, "use old\nread a", 0).await["document"]["x"], 1);
}
