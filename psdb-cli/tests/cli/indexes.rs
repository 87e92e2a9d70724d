//! Proves that `index`, `configure` and `page` have the right answers, that a denied scan says what
//! would help, and that pages together have every result once.

use serde_json::{Value, json};

use crate::support::films::{COUNT, films};
use crate::support::{Conversation, psdb, run};

/// A database with an index and two documents.
const BEGIN: &str = r#"create c ["k"] shards=2
use c
insert {"_id": "a", "k": 1, "n": 1, "addr": {"city": "Bonn"}}
insert {"_id": "b", "k": 2, "n": 2}
"#;

/// Indexes are created, listed and dropped, and wrong requests are refused with a reason.
#[test]
fn indexes_are_created_listed_and_dropped() {
    let script = format!(
        "{BEGIN}index create n\nindex create 'addr.city,n' name=towns\nindex list\nindex drop n\n\
         index drop n\nindex create k name=other\nindex create 'x,x'\n"
    );

    let ran = run(&["-o", "simple", "--keep-going"], &script);
    let printed: Vec<&str> = ran.out.lines().skip(4).collect();
    let expected = [
        "Index 'n' is ready: 2 entries",
        "Index 'towns' is ready: 2 entries",
        "index  fields       state  entries",
        "k      k            ready        2",
        "n      n            ready        2",
        "towns  addr.city,n  ready        2",
        "Index 'n' dropped",
    ];
    assert_eq!(printed, expected, "{}", ran.err);
    assert!(ran.err.contains("index 'n' does not exist"), "{}", ran.err);
    assert!(ran.err.contains("there is an index 'k' on k already"), "{}", ran.err);
    assert!(ran.err.contains("\"x\" is in the index twice"), "{}", ran.err);
    assert_eq!(ran.code, 3, "the first failure is a missing index");

    // Programs get the same as fields.
    let ran = run(&["-o", "json", "--keep-going"], script);
    let answers = ran.objects();
    let names = |answer: &Value| -> Vec<String> {
        let indexes = answer["indexes"].as_array().unwrap_or_else(|| panic!("{answer}")).iter();
        indexes.map(|index| index["name"].as_str().expect("a name").to_owned()).collect()
    };

    assert_eq!(names(&answers[5]), ["k", "n", "towns"]);
    assert_eq!(
        (names(&answers[6]), names(&answers[7])),
        (names(&answers[5]), vec!["k".into(), "towns".into()])
    );

    let towns = &answers[6]["indexes"][2];
    assert_eq!(towns["fields"], json!(["addr.city", "n"]));
    assert_eq!((&towns["state"], &towns["entries"]), (&json!("ready"), &json!(2)));

    assert_eq!(answers[8]["error"]["code"], "NOT_FOUND", "{}", answers[8]);
    assert_eq!(answers[9]["error"]["code"], "ALREADY_EXISTS", "{}", answers[9]);
}

/// The command that `explain` advises can be pasted into this shell, and into the shell of the
/// operating system.
#[cfg(unix)]
#[test]
fn what_explain_advises_can_be_pasted() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("a UTF-8 path");
    let mut shell = Conversation::start(&["-o", "json", "--data-dir", path]);

    // The command in the advice of a plan, if there is one.
    let command = |plan: &Value| -> Option<String> {
        let mut step = &plan["plan"];
        while step["advice"].is_null() {
            step = step["inputs"].get(0)?;
        }
        let advice = step["advice"].as_str()?.strip_suffix(" would help")?;
        Some(advice[1..advice.len() - 1].to_owned())
    };

    let names = ["n", "zip.code", "a,b", "first name", "it's", "$HOME", "\\\"x\\\""];
    for (number, name) in names.into_iter().enumerate() {
        let database = format!("d{number}");
        shell.done(&format!("create {database} shards=1"));
        shell.done(&format!("use {database}"));
        shell.done(&format!("insert {{\"{name}\": 1, \"in\": {{\"{name}\": 2}}}}"));
        let explain = format!("explain lambda d: d[\"{name}\"] == 1");
        let advised = command(&shell.done(&explain)).unwrap_or_else(|| panic!("{name}: no advice"));
        let created = shell.done(&advised);
        assert_eq!(created["indexes"][0]["entries"], 1, "{advised}: {created}");
        assert_eq!(command(&shell.done(&explain)), None, "{advised} does not help");
    }

    shell.end();
    for (number, name) in names.into_iter().enumerate() {
        let database = format!("d{number}");
        let arguments = ["-o", "json", "--data-dir", path, "-d", &database];
        let lambda = format!("lambda d: d[\"in\"][\"{name}\"] == 2");
        let explained = || {
            let ran = run(&[&arguments[..], &["explain", &lambda]].concat(), "");
            command(&ran.objects()[0])
        };
        let advised = explained().unwrap_or_else(|| panic!("{name}: no advice"));

        let line = format!("\"$PSDB\" \"$@\" {advised}");
        let mut pasted = std::process::Command::new("sh");
        pasted.env("PSDB", psdb().get_program()).args(["-c", &line, "sh"]).args(arguments);
        let output = pasted.output().expect("a shell");
        assert!(output.status.success(), "{line}: {output:?}");
        assert_eq!(explained(), None, "{advised} does not help");
    }
}

/// An index on documents that are already stored has all of them, is used, and is there after a
/// restart.
#[test]
fn an_index_on_films_that_are_there_is_used() {
    let films = films();
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("a UTF-8 path");
    let mut shell = Conversation::start(&["-o", "json", "--data-dir", path]);
    for line in ["create films", "use films", &format!("import {}", films.path)] {
        shell.done(line);
    }

    let query = "count lambda d: d.get(\"Director\") == \"Steven Spielberg\"";
    let before = shell.done(query)["count"].clone();
    let built = shell.done("index create Director");
    assert_eq!(built["indexes"][0]["entries"], COUNT, "{built}");
    assert_eq!((shell.done(query)["count"].clone(), before.as_u64() > Some(0)), (before, true));

    let plan = shell.done("explain lambda d: d.get(\"Director\") == \"Steven Spielberg\"");
    assert!(plan["plan"].to_string().contains("\"index\":\"Director\""), "{plan}");
    shell.end();

    // The index is there after a restart, too.
    let ran = run(&["-o", "json", "--data-dir", path, "-d", "films", "index", "list"], "");
    assert_eq!(ran.objects()[0]["indexes"][0]["state"], "ready", "{}", ran.err);
}

/// With `deny_full_scan` a query without an index is refused and the error says which index would
/// help.
#[test]
fn a_denied_scan_says_what_would_help() {
    let script = format!(
        "{BEGIN}configure deny_full_scan=true\ncount lambda d: d[\"n\"] == 1\ncount\nreadall\n\
         count lambda d: d[\"k\"] == 1\nindex create n\ncount lambda d: d[\"n\"] == 1\n\
         configure deny_full_scan=false\nquery lambda d: d[\"addr\"][\"city\"] == \"Bonn\"\nlist\n"
    );
    let ran = run(&["-o", "json", "--keep-going"], script);
    let answers = ran.objects();

    assert_eq!(answers[4]["deny_full_scan"], true);
    let error = &answers[5]["error"];
    assert_eq!(error["code"], "FAILED_PRECONDITION", "{error}");
    assert!(error["message"].as_str().is_some_and(|m| m.contains("index create")), "{error}");

    assert_eq!((&answers[6]["count"], &answers[8]["count"]), (&json!(2), &json!(1)));
    assert_eq!(answers[7]["documents"].as_array().map(Vec::len), Some(2));
    assert_eq!(answers[10]["count"], 1, "{}", answers[10]);
    assert_eq!(answers[12]["documents"].as_array().map(Vec::len), Some(1), "{}", answers[12]);
    assert_eq!(answers[13]["databases"][0]["deny_full_scan"], Value::Null, "{}", answers[13]);

    let ran = run(&["-o", "json"], "create d deny_full_scan=true\nlist\n");
    assert_eq!(ran.objects()[1]["databases"][0]["deny_full_scan"], true);
}

/// The pages of a query have every result once, and a token of one query is refused by another.
#[test]
fn pages_add_up_and_tokens_belong_to_their_query() {
    let mut shell = Conversation::start(&["-o", "json"]);
    for line in BEGIN.lines() {
        shell.done(line);
    }
    for n in 3..8 {
        shell.done(&format!("insert {{\"_id\": \"d{n}\", \"n\": {n}}}"));
    }

    let mut found = Vec::new();
    let mut after = String::new();
    loop {
        let page =
            shell.done(&format!("query 'lambda d: True' sort 'lambda d: -d[\"n\"]' page 3{after}"));
        let documents = page["documents"].as_array().expect("documents").iter();
        found.extend(documents.map(|document| document["n"].as_u64().expect("a number")));
        let Some(token) = page["next_page_token"].as_str() else { break };
        after = format!(" after {token}");
    }
    assert_eq!(found, [7, 6, 5, 4, 3, 2, 1]);

    let page = shell.done("readall page 3");
    let token = page["next_page_token"].as_str().expect("more follow").to_owned();
    let rest = shell.done(&format!("readall page 9 after {token}"));
    assert_eq!(rest["documents"].as_array().map(Vec::len), Some(4));
    assert_eq!(rest["next_page_token"], Value::Null);

    let refused = shell.ask(&format!("query 'lambda d: True' page 3 after {token}"));
    assert!(refused["error"]["message"].as_str().is_some_and(|m| m.contains("another query")));
    assert_eq!(refused["error"]["code"], "INVALID_ARGUMENT", "{refused}");
    shell.end();

    let ran = run(&["-o", "simple"], format!("{BEGIN}readall page 1\n"));
    assert!(ran.err.contains("note: more follow after "), "{}", ran.err);
}
