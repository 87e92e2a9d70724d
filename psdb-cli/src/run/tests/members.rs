//! Proves that changes of members reach the cluster, that a command waits until the change is
//! complete, and what it answers.

use psdb::protocol::{ShardInfo, WorkerInfo, WorkerStatus};
use psdb::{Address, Error, Outcome};

use super::{films, run, state};
use crate::backend::fake::{FakeBackend, samples};

fn worker(name: &str, shards: u64, draining: bool) -> WorkerInfo {
    let (zone, status) = (Some("rack-2".to_owned()), WorkerStatus::Alive);
    let sample = samples::worker();
    WorkerInfo { name: name.into(), address: name.into(), shards, draining, zone, status, ..sample }
}

fn shard(replicas: &[&str], moving: Option<(&str, &str)>) -> ShardInfo {
    let replicas = replicas.iter().map(|name| Address::from(*name)).collect();
    let moving = moving.map(|(from, to)| (from.into(), to.into()));
    ShardInfo { replicas, moving, ..samples::shard() }
}

/// A cluster of two workers, of which `w1` is draining. `left` has the number of its replicas for
/// each answer.
fn draining(left: &[u64]) -> FakeBackend {
    let double = films();
    let answer = |left: &u64| vec![worker("w1", *left, true), worker("w2", 9, false)];
    state(&double).workers = left.iter().map(answer).collect();
    state(&double).shards = [vec![shard(&["w1"], None)]].into();
    double
}

#[tokio::test]
async fn a_drain_waits_until_the_worker_is_empty() {
    let ran = run(&draining(&[2, 1, 0]), &["-o", "simple", "-v"], "worker drain w1").await;
    assert_eq!(ran.out, "Worker 'w1' holds no replicas; it is safe to stop\n");
    let progress = "worker 'w1': 2 of 2 replicas left\nworker 'w1': 1 of 2 replicas left\n";
    assert_eq!((ran.err.as_str(), ran.exit), (progress, 0));
    for (options, out) in [
        (
            "json",
            "{\"ok\":true,\"command\":\"worker\",\"worker\":\"w1\",\"shards\":0,\"safe_to_stop\":true}\n",
        ),
        (
            "ndjson",
            "{\"ok\":true,\"command\":\"worker\",\"worker\":\"w1\",\"shards\":0,\"safe_to_stop\":true}\n",
        ),
        ("table", "Worker 'w1' holds no replicas; it is safe to stop\n"),
        ("csv", "Worker 'w1' holds no replicas; it is safe to stop\n"),
    ] {
        let ran = run(&draining(&[0]), &["-o", options], "worker drain w1").await;
        assert_eq!((ran.out.as_str(), ran.err.as_str(), ran.exit), (out, "", 0), "{options}");
    }
}

#[tokio::test]
async fn a_drain_waits_for_a_replica_that_still_moves_to_the_worker() {
    let double = draining(&[0]);
    let coming = vec![shard(&["w2"], Some(("w2", "w1")))];
    state(&double).shards = [coming, vec![shard(&["w2"], None)]].into();
    let ran = run(&double, &["-o", "simple"], "worker drain w1").await;
    assert_eq!(ran.out, "Worker 'w1' holds no replicas; it is safe to stop\n");
    let asked = state(&double).calls.iter().filter(|call| *call == "shards").count();
    assert_eq!(asked, 2);
}

#[tokio::test]
async fn a_drain_may_not_wait_be_cancelled_or_be_impossible() {
    let ran = run(&draining(&[2]), &["-o", "simple"], "worker drain w1 --no-wait").await;
    assert_eq!((ran.out.as_str(), ran.exit), ("Worker 'w1' is draining, 2 replicas left\n", 0));

    let cancelled = draining(&[2]);
    state(&cancelled).workers.push_back(vec![worker("w1", 2, false)]);
    let ran = run(&cancelled, &["-o", "simple"], "worker drain w1").await;
    assert_eq!((ran.out.as_str(), ran.exit), ("", 4));
    assert!(ran.err.contains("taken back by 'undrain'"), "{}", ran.err);

    let too_few_workers = draining(&[2, 0]);
    state(&too_few_workers).shards = [vec![shard(&["w1", "w2"], None)]].into();
    let ran = run(&too_few_workers, &["-o", "simple"], "worker drain w1").await;
    assert!(ran.err.starts_with("note: 2 replicas of a shard need 2 workers"), "{}", ran.err);
    assert!(ran.err.contains("there are 1"), "{}", ran.err);

    let with_dead_worker = draining(&[2, 0]);
    let dead = WorkerInfo { status: WorkerStatus::Dead, ..worker("w3", 9, false) };
    for workers in &mut state(&with_dead_worker).workers {
        workers.extend([dead.clone(), worker("w4", 9, false)]);
    }
    state(&with_dead_worker).shards = [vec![shard(&["w1", "w3"], None)]].into();
    let ran = run(&with_dead_worker, &["-o", "simple"], "worker drain w1").await;
    assert!(ran.err.starts_with("note: worker 'w3' is dead; shards that have"), "{}", ran.err);
}

#[tokio::test]
async fn a_drain_is_still_in_effect_when_the_masters_do_not_answer() {
    let double = draining(&[2]);
    let no_answer = Error::Unavailable {
        what: "the masters".into(),
        reason: "no leader".into(),
        outcome: Outcome::NotApplied,
    };
    state(&double).failures = [None, None, None, Some(no_answer)].into();
    let ran = run(&double, &["-o", "simple"], "worker drain w1").await;
    assert_eq!(ran.exit, 5);
    assert!(ran.err.contains("the change is still in effect"), "{}", ran.err);
}

#[tokio::test]
async fn a_move_waits_until_the_replica_has_moved() {
    let workers = vec![worker("w1", 2, false), worker("w4", 0, false)];
    let double = films();
    state(&double).workers = [workers.clone()].into();
    let moving = vec![shard(&["w1"], Some(("w1", "w4")))];
    state(&double).shards = [moving.clone(), moving, vec![shard(&["w4"], None)]].into();
    let ran = run(&double, &["-o", "json"], "shard move 0 w1 w4").await;
    let expected = r#"{"ok":true,"command":"shard","shard":0,"from":"w1","to":"w4","moved":true}"#;
    assert_eq!((ran.out.trim_end(), ran.exit), (expected, 0), "{}", ran.err);
    let calls = state(&double).calls.clone();
    assert!(calls.contains(&"move 0 w1 w4".to_owned()), "{calls:?}");
    assert_eq!(calls.iter().filter(|call| *call == "shards").count(), 3);

    // The move ends, but the replica is still on its old worker: the masters cancelled the move.
    state(&double).shards = [vec![shard(&["w1"], None)]].into();
    let ran = run(&double, &["-o", "simple"], "shard move 0 w1 w4").await;
    assert_eq!(ran.exit, 4);
    assert!(ran.err.contains("gave it up; is 'w4' alive"), "{}", ran.err);
    let ran = run(&double, &["-o", "simple"], "shard move 0 w1 w4 --no-wait").await;
    assert_eq!(ran.out, "Shard 0 is moving from 'w1' to 'w4'\n");
    let ran = run(&double, &["-o", "simple"], "shard move 0 w1 w9").await;
    assert_eq!(ran.exit, 3, "{}", ran.err);
}

#[tokio::test]
async fn other_changes_are_answered_at_once() {
    let script = "worker undrain w1\nworker remove w1\nmaster add m4=h:1\nmaster remove m1\n";
    let double = films();
    let ran = run(&double, &["-o", "simple"], script).await;
    let expected = "\
Worker 'w1' may hold replicas again
Worker 'w1' removed
Master 'm4' added
Master 'm1' removed; its name is used up
";
    assert_eq!((ran.out.as_str(), ran.err.as_str(), ran.exit), (expected, "", 0));
    let calls = ["drain w1 false", "remove worker w1", "add master m4 h:1", "remove master m1"];
    assert_eq!(state(&double).calls, calls);
    let ran = run(&double, &["-o", "json"], "master add m4=h:1").await;
    let expected = r#"{"ok":true,"command":"master","master":"m4","address":"h:1"}"#;
    assert_eq!(ran.out.trim_end(), expected);

    let full = Error::NotReady { what: "removing worker 'w1'".into(), reason: "full".into() };
    let unknown = Error::NodeNotFound { name: "w9".into() };
    for (error, exit) in [(full, 4), (unknown, 3)] {
        state(&double).failures = [Some(error)].into();
        let ran = run(&double, &["-o", "simple"], "worker remove w1 --yes").await;
        assert_eq!(ran.exit, exit, "{}", ran.err);
    }
}

#[tokio::test]
async fn lists_show_zones_drains_and_moves() {
    let double = draining(&[1]);
    let moving = shard(&["w1", "w2"], Some(("w1", "w3")));
    let begun = ShardInfo { behind: None, ..moving.clone() };
    let moving = ShardInfo { behind: Some(1_200), ..moving };
    state(&double).shards = [vec![moving, begun]].into();
    let ran = run(&double, &["-o", "simple"], "workers\nshards\nstatus").await;
    for part in [
        "w1      w1       alive,draining  rack-2",
        "    0  -       w1,w2     w1>w3,behind 1200",
        "    0  -       w1,w2     w1>w3  ",
        "workers    2, alive 2, draining 1\n",
        "shards     2, with a leader 0, moving 2, entries to go 1200\n",
    ] {
        assert!(ran.out.contains(part), "{part}: {}", ran.out);
    }
    let ran = run(&double, &["-o", "json"], "workers\nshards\nstatus").await;
    for part in [
        r#""status":"alive","draining":true,"zone":"rack-2","#,
        r#""replicas":["w1","w2"],"moving":{"from":"w1","to":"w3","behind":1200},"#,
        r#""replicas":["w1","w2"],"moving":{"from":"w1","to":"w3","behind":null},"#,
        r#""workers":{"total":2,"alive":2,"draining":1}"#,
        r#""shards":{"total":2,"led":0,"moving":2,"behind":1200,"leaderless":[0,0]}"#,
    ] {
        assert!(ran.out.contains(part), "{part}: {}", ran.out);
    }
    let ran = run(&double, &["-o", "csv"], "workers").await;
    assert!(ran.out.starts_with("id,address,status,draining,zone,"), "{}", ran.out);
    assert!(ran.out.contains("w1,w1,alive,true,rack-2,1"), "{}", ran.out);
    let ran = run(&double, &["-o", "table"], "workers").await;
    assert!(ran.out.lines().next().is_some_and(|head| head.contains("draining  zone")));
}

/// `shards` has the names that `shard move` takes, in the order of the addresses. It does not guess
/// between two workers with replicas at one address.
#[tokio::test]
async fn shards_have_the_names_of_their_workers() {
    let at = |name: &str, address: &str, shards: u64| WorkerInfo {
        address: address.into(),
        ..worker(name, shards, false)
    };
    let workers = vec![
        at("w1", "b:1", 1),
        at("w2", "a:1", 1),
        at("empty", "c:1", 0),
        at("w3", "c:1", 1),
        at("dead", "d:1", 1),
        at("new", "d:1", 1),
    ];
    let moving = shard(&["b:1", "d:1", "a:1"], Some(("a:1", "c:1")));
    let double = films();
    state(&double).workers = [workers].into();
    state(&double).shards = [vec![ShardInfo { leader: Some("b:1".into()), ..moving }]].into();

    let ran = run(&double, &["-o", "simple"], "shards").await;
    let row: Vec<&str> = ran.out.lines().nth(1).expect("a row").split_whitespace().collect();
    assert_eq!(row[..4], ["0", "b:1", "a:1,b:1,d:1", "a:1>c:1"]);
    assert_eq!(row[row.len() - 3..], ["w1", "w2,w1,?", "w2>w3"]);

    let ran = run(&double, &["-o", "json"], "shards").await;
    for part in [
        r#""leader":"b:1","replicas":["a:1","b:1","d:1"],"#,
        r#""leader_name":"w1","replica_names":["w2","w1",null],"#,
        r#""moving_names":{"from":"w2","to":"w3"}"#,
    ] {
        assert!(ran.out.contains(part), "{part}: {}", ran.out);
    }
}

#[tokio::test]
async fn shards_are_shown_to_a_user_who_may_not_list_workers() {
    let double = films();
    let denied = Error::PermissionDenied { user: "ada".into(), action: "list workers".into() };
    state(&double).failures = [None, Some(denied.clone())].into();
    let ran = run(&double, &["-o", "simple"], "shards").await;
    let row: Vec<&str> = ran.out.lines().nth(1).expect("a row").split_whitespace().collect();
    assert_eq!(row[row.len() - 2], "worker-1,worker-2", "the addresses: {}", ran.out);
    assert!(ran.err.contains(&format!("without their names: {denied}")), "{}", ran.err);

    state(&double).failures = [None, Some(denied)].into();
    let ran = run(&double, &["-o", "json"], "shards").await;
    assert_eq!(ran.exit, 0, "{}{}", ran.out, ran.err);
    assert!(ran.out.contains(r#""replica_names":[null,null]"#), "{}", ran.out);
}
