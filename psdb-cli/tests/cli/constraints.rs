//! Proves that unique indexes, expiry and rules can be set, listed and dropped in the shell, and
//! that programs get what breaks them as fields.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::support::{Conversation, run};

const USERS: &str = r#"create users shards=3
use users
insert_all [{"_id": "a", "mail": "x@y", "n": 1}, {"_id": "b", "mail": "x@y", "n": -1}]"#;

fn users() -> Conversation {
    let mut shell = Conversation::start(&["-o", "json", "--keep-going"]);
    for line in USERS.lines() {
        shell.done(line);
    }
    shell
}

/// Some fields of the error of a command.
fn refused(shell: &mut Conversation, line: &str, fields: &[&str]) -> Value {
    let answer = shell.ask(line);
    assert_eq!(answer["ok"], false, "{line}: {answer}");
    fields.iter().map(|field| answer["error"][field].clone()).collect()
}

#[test]
fn a_unique_index_names_duplicates_and_finds_documents() {
    let mut shell = users();
    let error = refused(&mut shell, "index create mail unique", &["index", "count", "duplicates"]);
    assert_eq!((&error[0], &error[1]), (&json!("mail"), &json!(1)));
    let ids = error[2][0]["ids"].as_array().expect("a list");
    assert!(error[2][0]["value"] == "x@y" && ids.len() == 2, "{error}");

    let created = shell.done(r#"index create mail unique where lambda d: d["n"] > 0"#);
    let index = &created["indexes"][0];
    assert!(index["unique"] == true && index["condition"].is_string(), "{created}");
    let line = r#"insert {"mail": "x@y", "n": 2}"#;
    let error = refused(&mut shell, line, &["index", "value", "owner"]);
    assert_eq!(error, json!(["mail", "x@y", "a"]));

    for value in ["x@y", "\"x@y\""] {
        assert_eq!(shell.done(&format!("read_by mail {value}"))["document"]["_id"], "a");
    }
    assert_eq!(refused(&mut shell, "read_by mail --help", &["code"]), json!(["NOT_FOUND"]));
    assert_eq!(shell.done(r#"upsert_by mail {"mail": "x@y", "n": 5}"#)["id"], "a");
    assert_eq!(shell.done(r#"upsert_by mail {"mail": "z@y", "n": 6}"#)["version"], 1);

    shell.done("index create mail,n name=both unique");
    assert_eq!(shell.done(r#"read_by both ["x@y", -1]"#)["document"]["_id"], "b");
    shell.done("index drop mail");
    assert_eq!(shell.done("constraints")["unique"].as_array().expect("a list").len(), 1);
    assert_eq!(shell.end().code, 4, "that of the duplicates");
}

#[test]
fn a_rule_names_its_violators_also_at_a_commit() {
    let mut shell = users();
    let rule = r#"rule set plus lambda d: d["n"] > 0"#;
    assert_eq!(refused(&mut shell, rule, &["rule", "count", "ids"]), json!(["plus", 1, ["b"]]));
    shell.done("delete_doc b");
    shell.done(rule);
    assert_eq!(shell.done("constraints")["rules"][0]["name"], "plus");
    shell.done("describe");

    shell.done("begin");
    shell.done(r#"update a {"n": 0}"#);
    assert_eq!(refused(&mut shell, "commit", &["rule", "id"]), json!(["plus", "a"]));
    shell.done("rule drop plus");
    assert_eq!(refused(&mut shell, "rule drop plus", &["code"]), json!(["NOT_FOUND"]));
    shell.done(r#"update a {"n": 0}"#);

    let ran = shell.end();
    assert!(ran.code == 4 && ran.err.contains("rule 'plus': lambda"), "{ran:?}");
}

#[test]
fn expiry_deletes_what_is_past_its_time() {
    let mut shell = users();
    shell.done(r#"update a {"until": "2001-01-01T00:00:00.000Z"}"#);
    shell.done("expiry set until after=36500d");
    assert_eq!(shell.done("count")["count"], 2);
    shell.done("expiry set until");
    assert_eq!(refused(&mut shell, "read a", &["code"]), json!(["NOT_FOUND"]));
    assert_eq!(shell.done("constraints")["expiry"]["field"], "until");
    shell.done("expiry drop");
    assert_eq!(shell.done("constraints")["expiry"], json!(null));
    shell.done("expiry set until after=0s");
    shell.done("describe");
    assert!(shell.end().err.contains("0s after the time"));
}

#[test]
fn an_expiry_and_a_time_without_a_zone_exclude_each_other() {
    let mut shell = users();
    let unclear = r#"update a {"until": "2999-01-01T12:00"}"#;
    shell.done(unclear);
    assert_eq!(refused(&mut shell, "expiry set until", &["reason"]), json!(["VIOLATORS"]));
    assert_eq!(shell.done("constraints")["expiry"], json!(null));

    shell.done(r#"update b {"until": "2001-01-01T12:00Z"}"#);
    shell.done(r#"update a {"until": null}"#);
    shell.done("expiry set until");
    assert_eq!(shell.done("count")["count"], 1);
    assert_eq!(refused(&mut shell, unclear, &["rule", "id"]), json!(["expiry", "a"]));
}

#[test]
fn mistakes_have_exit_code_2() {
    let mut shell = users();
    for line in [
        "expiry set until after=30",
        "expiry set until after=d",
        "expiry set until after=999999999999999999d",
        "expiry set after=30d",
        "expiry set _version after=1d",
        "expiry set a,b",
        "expiry set a..b",
        "index create .. unique",
        "index create n where lambda d: True",
        "index create n unique --no-wait",
        "index create n unique where lambda d: (",
        "rule set open lambda d: (",
        "read_by mail",
    ] {
        assert_eq!(refused(&mut shell, line, &["code"]), json!(["INVALID_ARGUMENT"]), "{line}");
    }
    assert_eq!(shell.end().code, 2);
}

/// The import goes on after them, and only counts many that fail for the same reason.
#[test]
fn an_import_reports_documents_that_break_constraints() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("new.ndjson");
    let mut lines = "{\"n\": -1}\n".to_owned();
    for letter in ('a'..='o').chain('a'..='o') {
        writeln!(lines, r#"{{"name": "{letter}", "n": 1}}"#).expect("memory");
    }
    std::fs::write(&file, lines).expect("it can be written");

    let script = format!(
        "create c\nuse c\nindex create name unique\nrule set plus lambda d: d['n'] > 0\nimport {}",
        file.display()
    );
    let ran = run(&["-o", "json"], script);
    let answer = &ran.objects()[4];
    assert_eq!((ran.code, &answer["imported"], &answer["failed"]), (4, &json!(15), &json!(16)));
    let failures = &answer["failures"];
    assert!(failures[0]["rule"] == "plus" && failures[1]["index"] == "name", "{failures}");
    assert!(ran.err.contains("5 more documents failed for the same reason"), "{}", ran.err);
}
