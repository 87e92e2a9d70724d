//! Proves that an operator can empty and remove a worker, move a replica and remove a master on a
//! whole cluster, that no document is lost, and that refused commands have the documented exit
//! codes.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::{Conversation, run};

/// How long the cluster may take to become healthy.
const HEALTH_TIMEOUT: Duration = Duration::from_mins(1);

fn list<'a>(answer: &'a Value, name: &str) -> &'a Vec<Value> {
    answer[name].as_array().unwrap_or_else(|| panic!("no list of {name}: {answer}"))
}

fn worker(shell: &mut Conversation, name: &str) -> Value {
    let answer = shell.done("workers");
    let found = list(&answer, "workers").iter().find(|worker| worker["id"] == name);
    found.unwrap_or_else(|| panic!("no {name}: {answer}")).clone()
}

/// A shard that has a replica on the fullest worker and no replica on the emptiest one, and these
/// two workers.
fn movable(shell: &mut Conversation) -> (u64, String, String) {
    let workers = shell.done("workers");
    let mut workers = list(&workers, "workers").clone();
    workers.sort_by_key(|worker| worker["shards"].as_u64());
    let name =
        |worker: Option<&Value>| worker.expect("some")["id"].as_str().expect("a name").to_owned();
    let to = name(workers.first());
    let from = name(workers.last());

    let shards = shell.done("shards");
    let fits = |shard: &&Value| {
        let replicas = list(shard, "replicas");
        replicas.contains(&from.as_str().into()) && !replicas.contains(&to.as_str().into())
    };

    let shard = list(&shards, "shards").iter().find(fits).expect("the fullest has one more");
    (shard["id"].as_u64().expect("a number"), from, to)
}

fn wait_until_healthy(shell: &mut Conversation) {
    let begun = Instant::now();
    loop {
        let answer = shell.done("status");
        let status = &answer["status"];
        if status["healthy"] == true && status["shards"]["moving"] == 0 {
            return;
        }
        assert!(begun.elapsed() < HEALTH_TIMEOUT, "it has not become healthy: {status}");
    }
}

/// A replica moves, a worker is emptied and removed, and a master is removed, while all documents
/// can be read.
#[test]
fn a_worker_is_emptied_and_removed_and_a_replica_moved() {
    let start = ["-o", "json", "--keep-going", "dev", "--workers", "4", "--shards", "6"];
    let mut shell = Conversation::start(&start);
    wait_until_healthy(&mut shell);
    shell.done("create c shards=6");
    shell.done("use c");
    for n in 0..60 {
        shell.done(&format!("insert {{\"_id\": \"d{n}\"}}"));
    }

    // Move a replica to another worker.
    let (shard, from, to) = movable(&mut shell);
    let moved = shell.done(&format!("shard move {shard} {from} {to}"));
    assert_eq!(moved["moved"], true, "{moved}");
    let shards = shell.done("shards");
    let shown = list(&shards, "shards").iter().find(|shown| shown["id"] == shard).expect("it");
    let replicas = list(shown, "replicas");
    assert!(replicas.contains(&to.as_str().into()), "{shown}");
    assert!(!replicas.contains(&from.as_str().into()), "{shown}");
    assert_eq!(shown["moving"], Value::Null, "{shown}");

    // A worker with data cannot be removed. It is drained first.
    assert!(worker(&mut shell, "worker-1")["shards"].as_u64() > Some(0));
    let full = shell.ask("worker remove worker-1");
    assert_eq!(full["error"]["code"], "FAILED_PRECONDITION", "{full}");
    let drained = shell.done("worker drain worker-1");
    assert_eq!((&drained["safe_to_stop"], &drained["shards"]), (&true.into(), &0.into()));
    let empty = worker(&mut shell, "worker-1");
    assert_eq!((&empty["draining"], &empty["shards"]), (&true.into(), &0.into()), "{empty}");
    shell.done("kill worker-1");
    assert_eq!(shell.done("count")["count"], 60);
    shell.done("worker remove worker-1 --yes");
    assert_eq!(list(&shell.done("workers"), "workers").len(), 3);

    shell.done("master lead master-2");
    let masters = shell.done("masters");
    let leader = list(&masters, "masters").iter().find(|master| master["role"] == "leader");
    assert_eq!(leader.expect("one leads")["id"], "master-2", "{masters}");

    // Remove a master. The others still accept changes.
    shell.done("master remove master-3");
    assert_eq!(list(&shell.done("masters"), "masters").len(), 2);
    shell.done("create after");
    assert_eq!(shell.done("count")["count"], 60);
    assert_eq!(shell.end().code, 4, "the one refusal");
}

/// Wrong names and changes that would lose data are refused with a reason.
#[test]
fn impossible_changes_are_refused() {
    let place = ["dev", "--workers", "3", "--masters", "1", "--shards", "2"];
    for (command, code, part) in [
        ("worker drain missing", 3, "'missing'"),
        ("worker undrain missing", 3, "'missing'"),
        ("worker remove missing", 3, "'missing'"),
        ("master remove missing", 3, "'missing'"),
        ("shard move 0 worker-1 missing", 3, "'missing'"),
        ("shard move 99 worker-1 worker-2", 2, "no shard 99"),
        ("shard move 0 worker-1 worker-2", 2, "worker 'worker-2' holds a replica"),
        ("shard lead 0 missing", 3, "'missing'"),
        ("shard lead 99 worker-1", 2, "no shard 99"),
        ("master remove master-1", 2, "the last master"),
        ("worker remove worker-1", 4, "it still holds 2 replicas"),
        ("worker drain", 2, "usage: worker drain ID"),
    ] {
        let ran = run(&[&["-o", "simple"], &place[..]].concat(), command);
        assert_eq!(ran.code, code, "{command}: {}", ran.err);
        assert!(ran.err.contains(part), "{command}: {}", ran.err);
    }
}

/// A master that does not run is not added: the command fails at its timeout.
#[test]
fn a_master_that_does_not_run_is_not_added() {
    let place = ["-o", "json", "--timeout", "3s", "dev", "--masters", "1", "--shards", "1"];
    let ran = run(&place, "master add m9=nowhere\nmasters\n");
    assert_eq!(ran.code, 5, "{}", ran.out);
    let code = ran.objects()[0]["error"]["code"].clone();
    assert!(code == "UNAVAILABLE" || code == "DEADLINE_EXCEEDED", "{}", ran.out);
}

/// Ctrl-C ends only the waiting for a drain. The worker goes on draining, also after a restart,
/// until `undrain`.
#[cfg(unix)]
#[test]
fn ctrl_c_ends_the_waiting_and_the_drain_continues() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().to_str().expect("UTF-8");
    let place = ["-o", "json", "dev", "--masters", "1", "--shards", "2", "--data-dir", path];
    let mut shell = Conversation::start(&place);
    wait_until_healthy(&mut shell);

    // Three replicas need all three workers, so worker-2 cannot become empty. A note says so.
    shell.send("worker drain worker-2");
    let note = shell.error_line();
    assert!(note.starts_with("note: a shard has 3 replicas and needs as many"), "{note}");
    shell.interrupt();
    let answer: Value = serde_json::from_str(&shell.line()).expect("an object");
    assert_eq!(answer["error"]["code"], "CANCELLED", "{answer}");
    assert_eq!(shell.end().code, 130);

    let mut shell = Conversation::start(&place);
    assert_eq!(worker(&mut shell, "worker-2")["draining"], true);
    let asked = shell.done("worker drain worker-2 --no-wait");
    assert_eq!((&asked["safe_to_stop"], &asked["shards"]), (&false.into(), &2.into()), "{asked}");
    shell.done("worker undrain worker-2");
    assert_eq!(worker(&mut shell, "worker-2")["draining"], false);
    assert_eq!(shell.end().code, 0);
}

#[test]
fn status_waits_for_health_until_its_limit() {
    let ran = run(&["dev"], "kill worker-1\nstatus --wait 1s\n");
    assert!(ran.code == 8 && ran.err.contains("waiting: worker 'worker-1'"), "{ran:?}");

    let ran = run(&["-o", "simple", "dev"], "kill worker-1\nrestart worker-1\nstatus --wait\n");
    assert!(ran.code == 0 && ran.out.lines().any(|line| line == "healthy"), "{ran:?}");
}
