//! Proves that `check` and `export --offline` decide transactions that were being committed as the
//! database does, or say that they cannot, and that they show no hidden database.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::support::{Conversation, run};

/// A value that only the documents of the transaction have.
const MARK: &str = "in the transaction";

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// Makes the database `c` on two shards, and begins a transaction that writes to both.
fn begin(shell: &mut Conversation) {
    let documents: Vec<Value> = (0..8).map(|n| json!({"_id": n.to_string(), "v": "old"})).collect();
    shell.done("create c shards=2");
    shell.done("use c");
    shell.done(&format!("insert_all {}", json!(documents)));
    // A read waits until the documents are stored.
    shell.done("count lambda d: d['v']");
    shell.done("begin");
    shell.done("delete_doc 0");
    shell.done(&format!("update_many 'lambda d: True' {}", json!({"v": MARK})));
    shell.done(&format!("insert {}", json!({"_id": "new", "v": MARK})));
}

/// The ids and values of documents.
fn contents(lines: &str) -> BTreeSet<String> {
    let document = |line| serde_json::from_str::<Value>(line).expect("JSON");
    lines.lines().map(document).map(|found| format!("{} {}", found["_id"], found["v"])).collect()
}

/// The answer of an export of database 1, and its documents.
fn export(directory: &Path) -> (Value, BTreeSet<String>) {
    let file = directory.with_extension("ndjson");
    let ran =
        run(&["-o", "json", "-d", "1", "export", "--offline", text(directory), text(&file)], "");
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    (ran.objects().remove(0), contents(&fs::read_to_string(file).expect("it was written")))
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).expect("a new directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        if entry.path().is_dir() {
            copy(&entry.path(), &to.join(entry.file_name()));
        } else if entry.file_name() != "socket" {
            fs::copy(entry.path(), to.join(entry.file_name())).expect("a copy");
        }
    }
}

/// The log ends at places all over a commit, as after a crash.
#[test]
fn an_export_has_all_of_a_transaction_or_nothing() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let data = place.path().join("data");
    let mut shell = Conversation::start(&["-o", "json", "--data-dir", text(&data)]);
    begin(&mut shell);
    shell.done("commit");
    shell.done("count lambda d: d['v']");
    shell.kill();

    fs::remove_file(data.join("wal/end")).expect("it would show that the log was longer");
    let segments = fs::read_dir(data.join("wal")).expect("a log");
    let mut segments = segments.map(|entry| entry.expect("an entry").path());
    let (segment, log, first) = segments
        .find_map(|path| {
            let log = fs::read(&path).ok()?;
            let first = log.windows(MARK.len()).position(|bytes| bytes == MARK.as_bytes())?;
            Some((path, log, first))
        })
        .expect("the log has the transaction");
    let last = log.iter().rposition(|byte| *byte != 0).expect("it is not empty");

    let mut states = BTreeSet::new();
    let mut outcomes = BTreeSet::new();
    for end in (first..last + 64).step_by(64) {
        let mut cut = log[..end.min(log.len())].to_vec();
        cut.resize(log.len(), 0);
        fs::write(&segment, cut).expect("it can be written");
        let (answer, exported) = export(&data);
        assert_eq!(answer["prepared"]["undecided"], 0, "{answer}");

        // The database itself is the measure, once for each outcome.
        if outcomes.insert(answer["prepared"].to_string()) {
            let opened = place.path().join(end.to_string());
            copy(&data, &opened);
            let ran = run(&["--data-dir", text(&opened), "-d", "c", "readall"], "");
            assert_eq!(exported, contents(&ran.out), "{answer}: {}", ran.err);
        }
        states.insert(exported);
    }
    assert_eq!(states.len(), 2, "{states:?}");
    assert!(outcomes.iter().any(|found| found.contains("\"committed\":1")), "{outcomes:?}");
}

/// One worker has voted, and the other one is cut off.
#[test]
fn a_worker_cannot_decide_alone() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let data = place.path().join("data");
    let options = "-o json --keep-going --timeout 3s dev --masters 1 --workers 2 --replicas 1";
    let options: Vec<&str> =
        options.split(' ').chain(["--shards", "2", "--data-dir", text(&data)]).collect();
    let mut shell = Conversation::start(&options);
    // Each worker gets one shard. A move is refused if the shard is there already.
    shell.ask("shard move 0 worker-2 worker-1");
    shell.ask("shard move 1 worker-1 worker-2");
    begin(&mut shell);
    shell.done("pause worker-2");
    assert_eq!(shell.ask("commit")["error"]["outcome"], "unknown");
    shell.end();

    let worker = data.join("worker-1");
    let undecided = json!({"committed": 0, "aborted": 0, "undecided": 1});
    let (answer, exported) = export(&worker);
    assert_eq!(answer["prepared"], undecided);
    assert!(!exported.is_empty() && exported.iter().all(|it| it.contains("old")), "{exported:?}");
    let ran = run(&["-o", "json", "check", text(&worker)], "");
    assert_eq!((ran.code, &ran.objects()[0]["prepared"]), (0, &undecided), "{}", ran.out);
}

/// The values of a unique index are no damage, no database and no documents.
#[test]
fn hidden_databases_are_not_shown() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let data = place.path().join("data");
    let options = ["dev", "--masters", "1", "--workers", "1", "--shards", "2", "--data-dir"];
    let script =
        "create c\nuse c\nindex create v unique\ninsert {\"v\": 1}\ninsert {\"v\": 2}\ncount";
    let ran = run(&[&options[..], &[text(&data)]].concat(), script);
    assert_eq!(ran.code, 0, "{}", ran.err);

    let worker = data.join("worker-1");
    assert_eq!(run(&["check", text(&worker)], "").code, 0);
    assert_eq!(export(&worker).1.len(), 2);
    let listed = run(&["export", "--offline", text(&worker)], "").err;
    assert_eq!(listed.lines().filter(|line| line.starts_with("database")).count(), 1, "{listed}");
    let hidden = (1_u64 << 63 | 1).to_string();
    let ran = run(&["-d", &hidden, "export", "--offline", text(&worker)], "");
    assert_eq!((ran.code, &*ran.out), (3, ""), "{}", ran.err);
}
