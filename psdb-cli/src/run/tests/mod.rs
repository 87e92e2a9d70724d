//! Proves what each command answers in each format, and that failures have their documented exit
//! codes.

mod accepted;
mod expiry;
mod feed;
mod files;
mod indexes;
mod members;
mod migration;
mod resharding;
mod stage;
mod transactions;
mod writes;

use psdb::Outcome;
use psdb::internal::protocol::MasterRequest;

use super::Runner;
use crate::connection::ShellConnection;
use crate::output::Output;
use stage::{Stage, run_on, settings, unavailable};

/// The documents of [`Stage::films`].
const A: &str =
    r#"{"_id": "a", "x": 1, "_version": 1, "_created_at": "TIME", "_updated_at": "TIME"}"#;
const B: &str = r#"{"_id": "b", "_version": 1, "_created_at": "TIME", "_updated_at": "TIME"}"#;
/// The document of [`TOUR`].
const ADA: &str = r#"{"_id": "u1", "name": "Ada  L", "_version": 1, "_created_at": "TIME", "_updated_at": "TIME"}"#;

const TOUR: &str = r#"# A tour of every command on documents.
create users ["name", ["a", "b"]] shards=2
list
use users
insert {"_id": "u1", "name":  "Ada  L"}
read u1
readall
query 'lambda d: True' limit 1
count
count lambda d: True
update u1 {"x": 1} if_version=1
replace u1 {"y": 2}
delete_doc u1
clear
delete users --yes
exit
never reached
"#;

/// The shell counts what a `delete_many` would delete, with the same values as the command.
#[tokio::test]
async fn a_question_counts_with_the_values_of_the_lambda() {
    let stage = Stage::films().await;
    for (value, is_asked) in [("x:=1", true), ("x:=0", false)] {
        let settings = settings(&["-d", "films", "-p", value]);
        let output = Output::new(&settings, Box::new(std::io::sink()), Box::new(std::io::sink()));
        let connection = ShellConnection::of_client(stage.client.clone());
        let runner = Runner::new(connection, output, settings.database.clone(), true)
            .skipping_errors(settings.skip_errors)
            .with_parameters(settings.parameters.clone());

        let command =
            crate::parse::line("delete_many lambda d: d.get('x', 0) <= x").expect("valid");
        let question = runner.question(&command.expect("a command")).await.expect("it counts");
        assert_eq!(question.is_some(), is_asked, "{value}");
    }
}

#[tokio::test]
async fn simple_answers_are_as_documented() {
    let ran = Stage::empty().await.run(&["-o", "simple"], TOUR).await;
    let expected = format!(
        "Database 'users' created
users
Using database 'users'
Created document with ID: u1
{ADA}
{ADA}
{ADA}
1
1
Updated document u1 (version 2)
Replaced document u1 (version 3)
Document deleted successfully
Database 'users' cleared: 0 documents
Database 'users' deleted
"
    );
    assert_eq!((ran.out, ran.err.as_str(), ran.exit), (expected, "", 0));
}

#[tokio::test]
async fn json_answers_are_one_object_a_line() {
    let ran = Stage::empty().await.run(&["-o", "json"], TOUR).await;
    let expected = r#"{"ok":true,"command":"create","database":"users"}
{"ok":true,"command":"list","databases":[{"name":"users","shards":2,"documents":0,"bytes":0,"indexes":["name","a,b"]}]}
{"ok":true,"command":"use","database":"users"}
{"ok":true,"command":"insert","id":"u1","version":1}
{"ok":true,"command":"read","document":ADA}
{"ok":true,"command":"readall","documents":[ADA]}
{"ok":true,"command":"query","documents":[ADA],"skipped":0}
{"ok":true,"command":"count","count":1}
{"ok":true,"command":"count","count":1,"skipped":0}
{"ok":true,"command":"update","id":"u1","version":2}
{"ok":true,"command":"replace","id":"u1","version":3}
{"ok":true,"command":"delete_doc","id":"u1"}
{"ok":true,"command":"clear","deleted":0}
{"ok":true,"command":"delete","database":"users"}
{"ok":true,"command":"exit"}
"#;
    assert_eq!((ran.out, ran.err.as_str(), ran.exit), (expected.replace("ADA", ADA), "", 0));
}

#[tokio::test]
async fn answers_about_locks_are_as_documented() {
    let simple = "\
Lock 'jobs' renewed, token TOKEN
lock token holder expires_at waiting
jobs TOKEN psdb, process PID TIME 0
Lock 'jobs' released";
    let json = r#"{"ok":true,"command":"lock","lock":"jobs","token":TOKEN,"expires_at":"TIME"}
{"ok":true,"command":"lock","locks":[{"name":"jobs","token":TOKEN,"holder":"psdb, process PID","granted_at":"TIME","expires_at":"TIME","waiting":0}]}
{"ok":true,"command":"lock","lock":"jobs"}"#;
    let stage = Stage::empty().await;
    for (format, expected) in [("simple", simple), ("json", json)] {
        let acquired = stage.run_as("simple", "lock acquire jobs wait=5s").await;
        let lease = stage.client.locks().await.expect("listed").remove(0);
        let token = lease.token.to_string();
        assert_eq!(acquired.out, format!("Lock 'jobs' acquired, token {token}\n"));

        let renewed = stage.run_as(format, format!("lock renew jobs {token} ttl=5m")).await;
        let longer = stage.client.locks().await.expect("listed").remove(0);
        assert!(longer.expires_at.0 >= lease.expires_at.0 + 240_000);
        let rest = stage.run_as(format, format!("lock list\nlock release jobs {token}")).await;
        let expected =
            expected.replace("TOKEN", &token).replace("PID", &std::process::id().to_string());
        assert!(
            (renewed.out.clone() + &rest.out).split_whitespace().eq(expected.split_whitespace()),
            "{}{}",
            renewed.out,
            rest.out
        );
    }
}

#[tokio::test]
async fn ndjson_puts_documents_on_lines_of_their_own() {
    let ran = Stage::films().await.run_as("ndjson", "readall\nread a\ncount\nread missing").await;
    let count = r#"{"ok":true,"command":"count","count":2}"#;
    assert_eq!((ran.out, ran.exit), (format!("{A}\n{B}\n{A}\n{count}\n"), 3));
    assert_eq!(ran.err, "error: line 4: document 'missing' does not exist\n");
}

#[tokio::test]
async fn with_json_a_failure_is_an_object() {
    let stage = Stage::films().await;
    stage.on_master(|request| {
        matches!(request, MasterRequest::ClearDatabase { .. })
            .then(|| Err(unavailable(Outcome::Unknown)))
    });
    let ran = stage.run(&["-o", "json", "--keep-going"], "use films\nclear\nread a\n").await;
    let expected = r#"{"ok":true,"command":"use","database":"films"}
{"ok":false,"command":"clear","error":{"code":"UNAVAILABLE","message":"the master group is unavailable: no leader","retryable":true,"outcome":"unknown","reason":"UNAVAILABLE"}}
{"ok":true,"command":"read","document":@}
"#;
    assert_eq!((ran.out, ran.err.as_str(), ran.exit), (expected.replace('@', A), "", 5));
}

/// Fails every request but those that find a database.
fn fail_requests(stage: &Stage, outcome: Outcome) {
    stage.on_shard(move |_| Some(Err(unavailable(outcome))));
    stage.on_master(move |request| match request {
        MasterRequest::GetMap | MasterRequest::GetLevel | MasterRequest::GetDatabase { .. } => None,
        _ => Some(Err(unavailable(outcome))),
    });
}

#[tokio::test]
async fn only_commands_that_write_warn_that_a_write_may_have_been_applied() {
    const WARNING: &str = "a write may have been applied";
    let commands = [
        ("insert {}", true),
        ("update a {}", true),
        ("replace a {}", true),
        ("delete_doc a", true),
        ("update_many 'lambda d: True' {}", true),
        ("delete_many lambda d: True", true),
        ("find_and_update lambda d: True {}", true),
        ("find_and_delete lambda d: True", true),
        ("clear", true),
        ("create users", true),
        ("delete films", true),
        ("configure deny_full_scan=true", true),
        ("index drop role", true),
        ("worker undrain w1", true),
        ("master remove m1", true),
        ("lock release jobs 17", true),
        ("read a", false),
        ("readall", false),
        ("query lambda d: True", false),
        ("explain lambda d: True", false),
        ("count", false),
        ("distinct lambda d: d", false),
        ("export -", false),
        ("list", false),
        ("index list", false),
        ("workers", false),
        ("masters", false),
        ("shards", false),
        ("status", false),
        ("lock list", false),
    ];
    let stage = Stage::films().await;
    fail_requests(&stage, Outcome::Unknown);
    for (command, is_write) in commands {
        let ran = stage.run_as("simple", command).await;
        assert_eq!(ran.exit, 5, "{command}: {}", ran.err);
        assert_eq!(ran.err.contains(WARNING), is_write, "{command}: {}", ran.err);
    }

    // A write that was certainly not applied needs no warning.
    fail_requests(&stage, Outcome::NotApplied);
    let ran = stage.run_as("simple", "insert {}").await;
    assert!(ran.exit == 5 && !ran.err.contains(WARNING), "{}", ran.err);
}

#[tokio::test]
async fn a_script_ends_at_its_first_failure_unless_told_otherwise() {
    let stage = Stage::films().await;
    let script = "read missing\nuse nowhere!\ncount\n";
    let stopped = stage.run(&["-d", "films", "-o", "simple"], script).await;
    assert_eq!((stopped.out.as_str(), stopped.exit), ("", 3));
    let kept = stage.run(&["-d", "films", "-o", "simple", "--keep-going"], script).await;
    assert_eq!((kept.out.as_str(), kept.exit), ("2\n", 3), "the first failure's code");
    assert_eq!(kept.err.lines().count(), 2, "{}", kept.err);
}

#[tokio::test]
async fn exit_codes_are_as_documented() {
    let stage = Stage::films().await;
    for (script, exit, part) in [
        ("frobnicate", 2, "unknown command"),
        ("count", 2, "no database is in use"),
        ("use films\ninsert {\"a\"", 2, "invalid document"),
        ("create films", 4, "already exists"),
        ("create ../x", 2, "invalid database name"),
        ("use nowhere", 3, "'nowhere' does not exist"),
        ("use films\ninsert {\"_id\": \"a\"}", 4, "'a' already exists"),
        ("use films\nimport /nonexistent/file", 3, "could not read /nonexistent/file"),
        ("use films\nimport -", 2, "the commands come from it"),
        ("kill worker-1", 2, "'psdb dev' only"),
        ("help nonsense", 2, "no command 'nonsense'"),
        ("use films\nread \u{1b}[31m", 3, "\\u001b[31m"),
    ] {
        let ran = stage.run(&["-o", "simple"], script).await;
        assert_eq!(ran.exit, exit, "{script}: {}", ran.err);
        assert!(ran.err.contains(part), "{script}: {}", ran.err);
        assert!(!ran.err.contains('\u{1b}'), "{script}: {}", ran.err);
    }
}

#[tokio::test]
async fn a_line_that_is_not_utf_8_is_refused() {
    let ran = Stage::empty().await.run_as("simple", b"list\ninsert \xff\n").await;
    let expected = "error: line 2: the line is not UTF-8 at column 8\n";
    assert_eq!((ran.exit, ran.err.as_str()), (2, expected));
}

#[tokio::test]
async fn skipped_documents_are_reported() {
    let stage = Stage::films().await;
    let count = "count lambda d: 1 / d.get('x', 0)";
    let failed = stage.run_as("simple", count).await;
    assert!(failed.exit == 1 && failed.err.contains("--skip-errors"), "{}", failed.err);

    let run =
        async |format| stage.run(&["-d", "films", "--skip-errors", "-o", format], count).await;
    let simple = run("simple").await;
    let note = "note: skipped 1 document on which the lambda raised; the first is 'b': ZeroDiv";
    assert!(simple.out == "1\n" && simple.err.starts_with(note), "{}", simple.err);

    let json = run("json").await;
    let skipped = r#""count":1,"skipped":1,"first_error":{"id":"b","message":"ZeroDivisionError"#;
    assert!(json.out.contains(skipped) && json.err.is_empty(), "{}", json.out);
    assert_eq!(stage.run(&["-d", "films", "--skip-errors", "-q"], count).await.err, "");
}

/// Other suggestions would cost a script a query for each empty result.
#[tokio::test]
async fn a_script_is_told_a_similar_field_only_after_an_exception() {
    let stage = Stage::films().await;
    stage.run_as("simple", r#"insert {"title": "Ran"}"#).await;
    for (format, script, is_told) in [
        ("ndjson", "query lambda d: not d['titel']", true),
        ("simple", "query 'lambda d: d[\"titel\"]' strict", true),
        ("simple", "update a lambda d: {'name': d['titel']}", true),
        ("simple", "query lambda d: d.get('titel')", false),
        ("simple", "query lambda d: d['unlike']", false),
        ("json", "query lambda d: not d['titel']", false),
    ] {
        let err = stage.run_as(format, script).await.err;
        assert!(!is_told || err.ends_with("'titel'; there is 'title'\n"), "{err}");
        assert_eq!(err.contains("no document has "), is_told, "{err}");
    }
}

#[tokio::test]
async fn a_wrong_lambda_is_shown_with_a_caret() {
    let stage = Stage::films().await;
    let ran = stage.run_as("ndjson", "query lambda d: True limit 3").await;
    let expected = "; put the lambda in quotes when something follows it\n  \
                    lambda d: True limit 3\n                 ^\n";
    assert!(ran.exit == 2 && ran.err.ends_with(expected), "{}", ran.err);

    // The column is that of the lambda that is wrong, which is the second one here.
    for command in ["query 'lambda d: d' sort", "update_many 'lambda d: d'"] {
        let two = stage.run_as("ndjson", format!("{command} 'lambda d:      e'")).await;
        assert!(two.err.ends_with("\n  lambda d:      e\n                 ^\n"), "{}", two.err);
        assert!(!two.err.contains("in quotes"), "{}", two.err);
    }
}

#[tokio::test]
async fn groups_have_the_names_of_their_aggregates() {
    let stage = Stage::films().await;
    let key = "group 'lambda d: d[\"_id\"]'";
    let script =
        format!("{key} sort count limit 1\n{key} count sum 'lambda d: d[\"x\"]' sort key desc");
    let simple = "\"a\": 1\n\"b\": count 1, sum 0\n\"a\": count 1, sum 1\n";
    assert_eq!(stage.run_as("simple", &script).await.out, simple);
    let ndjson = r#"{"key": "a", "value": 1}
{"key": "b", "count": 1, "sum": 0}
{"key": "a", "count": 1, "sum": 1}
"#;
    assert_eq!(stage.run_as("ndjson", &script).await.out, ndjson);
}

#[tokio::test]
async fn a_stale_read_asks_any_replica_and_tells_its_age() {
    let stage = Stage::films().await;
    // The cluster answers only stale reads.
    stage.on_envelope(|envelope| match envelope.options.max_age {
        Some(max_age) if max_age.as_secs() == 60 => None,
        _ => Some(Err(psdb::Error::InvalidRequest { reason: "not stale".into() })),
    });
    for command in [
        "read a",
        "readall",
        "readall page 1",
        "query lambda d: True",
        "count",
        "distinct lambda d: 1",
        "group lambda d: 1",
    ] {
        let json = stage.run_as("json", format!("stale 1m {command}\n{command}")).await;
        let first = json.out.lines().next().expect("an answer");
        let answer: serde_json::Value = serde_json::from_str(first).expect("JSON");
        assert!(answer["age_millis"].as_u64().is_some_and(|age| age <= 60_000), "{first}");
        assert!(json.out.contains("not stale"), "the next read is fresh: {}", json.out);
    }
    let simple = stage.run_as("simple", "stale 1m read a").await;
    assert_eq!(simple.out, format!("{A}\n"));
    assert!(simple.err.starts_with("note: the answer is at most "), "{}", simple.err);

    stage.heal();
    for begin in ["begin", "begin read only"] {
        let inside = stage.run_as("simple", format!("{begin}\nstale 1m count")).await;
        assert!(inside.exit == 2 && inside.err.contains("no stale reads"), "{}", inside.err);
    }
}

#[tokio::test]
async fn a_missing_directory_is_created_only_by_a_command_that_stores_something() {
    let parent = tempfile::tempdir().expect("a temporary directory");
    let path = parent.path().join("new/data");
    let settings =
        settings(&["--data-dir", path.to_str().expect("UTF-8"), "-o", "simple", "--keep-going"]);
    let open = async || ShellConnection::open(&settings).await.expect("it opens");

    let reads =
        run_on(open().await, &settings, "list\nbegin\ncommit\nuse films\ndelete films").await;
    assert_eq!(reads.exit, 3);
    assert_eq!(
        reads.err.matches("does not exist, so it has no databases").count(),
        1,
        "{}",
        reads.err
    );
    assert_eq!(std::fs::read_dir(parent.path()).expect("a directory").count(), 0);

    // Another process creates the directory while this shell is open.
    let early = open().await;
    let other = psdb::Cluster::open(&path).await.expect("it opens");
    other.client().create_database("films").await.expect("created");
    other.close().await.expect("closed");
    let listed = run_on(early, &settings, "list").await;
    assert_eq!((listed.out.as_str(), listed.err.as_str()), ("films\n", ""));
}

#[tokio::test]
async fn help_shows_the_commands() {
    let plain = Stage::empty().await.run_as("simple", "help\nhelp query").await;
    assert!(plain.out.contains("create NAME") && plain.out.contains("IMDB Rating"));
    assert!(!plain.out.contains("partition"));

    let settings = settings(&["dev", "--masters", "1", "--workers", "1", "--shards", "1"]);
    let dev = ShellConnection::open(&settings).await.expect("it starts");
    assert!(run_on(dev, &settings, "help").await.out.contains("partition"));
}
