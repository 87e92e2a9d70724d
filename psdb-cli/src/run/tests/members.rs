//! Proves that changes of members reach the cluster, that a command waits until the change is
//! complete, and how the state of the cluster is shown.

use std::sync::mpsc::{Receiver, channel};

use psdb::internal::protocol::{
    MasterRequest, MasterResponse, NodeProblem, ShardInfo, WorkerInfo, WorkerStatus,
};
use psdb::internal::types::{LogIndex, NodeId, Term};
use psdb::{Address, Error, Outcome, ShardId};

use super::stage::{Stage, in_turn, run_on, settings, unavailable};
use crate::connection::ShellConnection;

/// `status` checks for half of this time whether problems pass.
const STATUS_TIME: std::time::Duration = std::time::Duration::from_secs(1);

fn worker(name: &str, shards: u64, draining: bool) -> WorkerInfo {
    WorkerInfo {
        name: name.into(),
        node: NodeId(1),
        address: name.into(),
        draining,
        zone: Some("rack-2".to_owned()),
        status: WorkerStatus::Alive,
        shards,
        leaders: 2,
        documents: 7,
        bytes: 2048,
    }
}

fn shard(replicas: &[&str], moving: Option<(&str, &str)>) -> ShardInfo {
    ShardInfo {
        shard: ShardId(0),
        leader: None,
        replicas: replicas.iter().map(|name| Address::from(*name)).collect(),
        moving: moving.map(|(from, to)| (from.into(), to.into())),
        behind: None,
        term: Term(1),
        applied: LogIndex(5),
        hash: 7,
        databases: 1,
        documents: 7,
        bytes: 2048,
    }
}

/// Lets the masters list these workers, in turn.
fn list_workers(stage: &Stage, answers: impl IntoIterator<Item = Vec<WorkerInfo>>) {
    let mut next = in_turn(answers.into_iter().collect::<Vec<_>>());
    stage.on_master(move |request| {
        matches!(request, MasterRequest::ListWorkers).then(|| Ok(MasterResponse::Workers(next())))
    });
}

/// Lets the masters list these shards, in turn.
fn list_shards(stage: &Stage, answers: impl IntoIterator<Item = Vec<ShardInfo>>) {
    let mut next = in_turn(answers.into_iter().collect::<Vec<_>>());
    stage.on_master(move |request| {
        matches!(request, MasterRequest::ListShards).then(|| Ok(MasterResponse::Shards(next())))
    });
}

/// Lets the masters answer every change of members with `result`, and returns these changes.
fn answer_changes(stage: &Stage, result: psdb::Result<MasterResponse>) -> Receiver<String> {
    let (sender, changes) = channel();
    stage.on_master(move |request| {
        let _unread = sender.send(match request {
            MasterRequest::DrainWorker { worker, draining } => format!("drain {worker} {draining}"),
            MasterRequest::RemoveWorker { worker } => format!("remove worker {worker}"),
            MasterRequest::AddMaster { name, address } => format!("add master {name} {address}"),
            MasterRequest::RemoveMaster { name } => format!("remove master {name}"),
            MasterRequest::MoveShard { shard, from, to } => format!("move {shard} {from} {to}"),
            _ => return None,
        });
        Some(result.clone())
    });
    changes
}

/// A cluster of two workers, of which `w1` is draining. `left` has the number of its replicas for
/// each answer.
async fn draining(left: &[u64]) -> Stage {
    let stage = Stage::empty().await;
    answer_changes(&stage, Ok(MasterResponse::Done));
    list_workers(
        &stage,
        left.iter().map(|left| vec![worker("w1", *left, true), worker("w2", 9, false)]),
    );
    list_shards(&stage, [vec![shard(&["w1"], None)]]);
    stage
}

#[tokio::test]
async fn a_drain_waits_until_the_worker_is_empty() {
    let ran = draining(&[2, 1, 0]).await.run(&["-o", "simple", "-v"], "worker drain w1").await;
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
        let ran = draining(&[0]).await.run(&["-o", options], "worker drain w1").await;
        assert_eq!((ran.out.as_str(), ran.err.as_str(), ran.exit), (out, "", 0), "{options}");
    }
}

#[tokio::test]
async fn a_drain_waits_for_a_replica_that_still_moves_to_the_worker() {
    let stage = draining(&[0]).await;
    let coming = vec![shard(&["w2"], Some(("w2", "w1")))];
    list_shards(&stage, [coming, vec![shard(&["w2"], None)]]);
    let ran = stage.run(&["-o", "simple", "-v"], "worker drain w1").await;
    assert_eq!(ran.out, "Worker 'w1' holds no replicas; it is safe to stop\n");
    assert_eq!(ran.err, "worker 'w1': 0 of 0 replicas left\n", "it has waited once");
}

#[tokio::test]
async fn a_drain_may_not_wait_be_cancelled_or_be_impossible() {
    let ran = draining(&[2]).await.run(&["-o", "simple"], "worker drain w1 --no-wait").await;
    assert_eq!((ran.out.as_str(), ran.exit), ("Worker 'w1' is draining, 2 replicas left\n", 0));

    let cancelled = draining(&[2]).await;
    list_workers(&cancelled, [true, false].map(|draining| vec![worker("w1", 2, draining)]));
    let ran = cancelled.run(&["-o", "simple"], "worker drain w1").await;
    assert_eq!((ran.out.as_str(), ran.exit), ("", 4));
    assert!(ran.err.contains("taken back by 'undrain'"), "{}", ran.err);

    let too_few_workers = draining(&[2, 0]).await;
    list_shards(&too_few_workers, [vec![shard(&["w1", "w2"], None)]]);
    let ran = too_few_workers.run(&["-o", "simple"], "worker drain w1").await;
    assert!(ran.err.starts_with("note: a shard has 2 replicas"), "{}", ran.err);
    assert!(ran.err.contains("the cluster has 1 without"), "{}", ran.err);

    let with_dead_worker = draining(&[2, 0]).await;
    let dead = WorkerInfo { status: WorkerStatus::Dead, ..worker("w3", 9, false) };
    let others = [worker("w2", 9, false), dead, worker("w4", 9, false)];
    let all = [2, 0].map(|left| [&[worker("w1", left, true)][..], &others].concat());
    list_workers(&with_dead_worker, all);
    list_shards(&with_dead_worker, [vec![shard(&["w1", "w3"], None)]]);
    let ran = with_dead_worker.run(&["-o", "simple"], "worker drain w1").await;
    assert!(ran.err.starts_with("note: worker 'w3' is dead; shards that have"), "{}", ran.err);
}

#[tokio::test]
async fn a_drain_is_still_in_effect_when_the_masters_do_not_answer() {
    for (format, told) in
        [("simple", "the change is still in effect"), ("json", r#""outcome":"unknown""#)]
    {
        let stage = draining(&[2]).await;
        let mut fails = in_turn([false, true]);
        stage.on_master(move |request| {
            let is_question = matches!(request, MasterRequest::ListWorkers);
            (is_question && fails()).then(|| Err(unavailable(Outcome::NotApplied)))
        });
        let ran = stage.run(&["-o", format], "worker drain w1").await;
        assert_eq!(ran.exit, 5);
        let said = if format == "json" { ran.out } else { ran.err };
        assert!(said.contains(told), "{said}");
    }
}

#[tokio::test]
async fn a_move_waits_until_the_replica_has_moved() {
    let workers = vec![worker("w1", 2, false), worker("w4", 0, false)];
    let stage = Stage::empty().await;
    let changes = answer_changes(&stage, Ok(MasterResponse::Done));
    list_workers(&stage, [workers]);
    let moving = vec![shard(&["w1"], Some(("w1", "w4")))];
    list_shards(&stage, [moving.clone(), moving, vec![shard(&["w4"], None)]]);
    let ran = stage.run(&["-o", "json"], "shard move 0 w1 w4").await;
    let expected = r#"{"ok":true,"command":"shard","shard":0,"from":"w1","to":"w4","moved":true}"#;
    assert_eq!((ran.out.trim_end(), ran.exit), (expected, 0), "{}", ran.err);
    assert_eq!(changes.try_iter().collect::<Vec<_>>(), ["move 0 w1 w4"]);
    let shards = stage.client.shards().await.expect("listed");
    assert_eq!(shards[0].moving, None, "it has asked until the move was over");

    // The move ends, but the replica is still on its old worker: the masters cancelled the move.
    list_shards(&stage, [vec![shard(&["w1"], None)]]);
    let ran = stage.run(&["-o", "simple"], "shard move 0 w1 w4").await;
    assert_eq!(ran.exit, 4);
    assert!(ran.err.contains("gave it up; is 'w4' alive"), "{}", ran.err);
    let ran = stage.run(&["-o", "simple"], "shard move 0 w1 w4 --no-wait").await;
    assert_eq!(ran.out, "Shard 0 is moving from 'w1' to 'w4'\n");
    let ran = stage.run(&["-o", "simple"], "shard move 0 w1 w9").await;
    assert_eq!(ran.exit, 3, "{}", ran.err);
}

#[tokio::test]
async fn the_wait_for_a_move_ends_when_its_shard_has_lost_the_majority() {
    let dead = WorkerInfo { status: WorkerStatus::Dead, ..worker("w2", 1, false) };
    let stage = Stage::empty().await;
    let _changes = answer_changes(&stage, Ok(MasterResponse::Done));
    list_workers(&stage, [vec![worker("w1", 1, false), dead, worker("w4", 0, false)]]);
    for (replicas, to) in [(&["w1", "w2"][..], "w4"), (&["w1"], "w2")] {
        list_shards(&stage, [vec![shard(replicas, Some(("w1", to)))]]);
        let ran = stage.run(&["-o", "simple"], &format!("shard move 0 w1 {to}")).await;
        assert_eq!(ran.exit, 5, "{}", ran.err);
        assert!(ran.err.contains("no answer from worker 'w2'"), "{}", ran.err);
    }
}

#[tokio::test]
async fn other_changes_are_answered_at_once() {
    let script = "worker undrain w1\nworker remove w1\nmaster add m4=h:1\nmaster remove m1\n";
    let stage = Stage::empty().await;
    let changes = answer_changes(&stage, Ok(MasterResponse::Done));
    let ran = stage.run(&["-o", "simple"], script).await;
    let expected = "\
Worker 'w1' may hold replicas again
Worker 'w1' removed
Master 'm4' added
Master 'm1' removed; its name is used up
";
    assert_eq!((ran.out.as_str(), ran.err.as_str(), ran.exit), (expected, "", 0));
    let calls = ["drain w1 false", "remove worker w1", "add master m4 h:1", "remove master m1"];
    assert_eq!(changes.try_iter().collect::<Vec<_>>(), calls);
    let ran = stage.run(&["-o", "json"], "master add m4=h:1").await;
    let expected = r#"{"ok":true,"command":"master","master":"m4","address":"h:1"}"#;
    assert_eq!(ran.out.trim_end(), expected);

    let full = Error::NotReady { what: "removing worker 'w1'".into(), reason: "full".into() };
    let unknown = Error::NodeNotFound { name: "w9".into() };
    for (error, exit) in [(full, 4), (unknown, 3)] {
        answer_changes(&stage, Err(error));
        let ran = stage.run(&["-o", "simple"], "worker remove w1 --yes").await;
        assert_eq!(ran.exit, exit, "{}", ran.err);
    }
}

#[tokio::test]
async fn lists_show_zones_drains_and_moves() {
    let mut stage = draining(&[1]).await;
    stage.client = stage.client.with_timeout(STATUS_TIME);
    let moving = shard(&["w1", "w2"], Some(("w1", "w3")));
    let begun = ShardInfo { behind: None, ..moving.clone() };
    let moving = ShardInfo { behind: Some(1_200), ..moving };
    list_shards(&stage, [vec![moving, begun]]);
    let ran = stage.run(&["-o", "simple"], "workers\nshards\nstatus").await;
    for part in [
        "w1      w1       alive,draining  rack-2",
        "    0  -       w1,w2     w1>w3,behind 1200",
        "    0  -       w1,w2     w1>w3  ",
        "workers    2, alive 2, draining 1\n",
        "shards     2, with a leader 0, moving 2, entries to go 1200\n",
    ] {
        assert!(ran.out.contains(part), "{part}: {}", ran.out);
    }
    let ran = stage.run(&["-o", "json"], "workers\nshards\nstatus").await;
    for part in [
        r#""status":"alive","draining":true,"zone":"rack-2","#,
        r#""replicas":["w1","w2"],"moving":{"from":"w1","to":"w3","behind":1200},"#,
        r#""replicas":["w1","w2"],"moving":{"from":"w1","to":"w3","behind":null},"#,
        r#""workers":{"total":2,"alive":2,"draining":1}"#,
        r#""shards":{"total":2,"led":0,"moving":2,"behind":1200,"leaderless":[0,0]}"#,
    ] {
        assert!(ran.out.contains(part), "{part}: {}", ran.out);
    }
    let ran = stage.run(&["-o", "csv"], "workers").await;
    assert!(ran.out.starts_with("id,address,status,draining,zone,"), "{}", ran.out);
    assert!(ran.out.contains("w1,w1,alive,true,rack-2,1"), "{}", ran.out);
    let ran = stage.run(&["-o", "table"], "workers").await;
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
    let stage = Stage::empty().await;
    list_workers(&stage, [workers]);
    list_shards(&stage, [vec![ShardInfo { leader: Some("b:1".into()), ..moving }]]);

    let ran = stage.run(&["-o", "simple"], "shards").await;
    let row: Vec<&str> = ran.out.lines().nth(1).expect("a row").split_whitespace().collect();
    assert_eq!(row[..4], ["0", "b:1", "a:1,b:1,d:1", "a:1>c:1"]);

    let ran = stage.run(&["-o", "simple"], "shards --names").await;
    let row: Vec<&str> = ran.out.lines().nth(1).expect("a row").split_whitespace().collect();
    assert_eq!(row[..4], ["0", "w1", "w2,w1,?", "w2>w3"]);

    let ran = stage.run(&["-o", "json"], "shards").await;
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
    let stage = Stage::empty().await;
    let denied = Error::PermissionDenied { user: "ada".into(), action: "list workers".into() };
    list_shards(&stage, [vec![shard(&["worker-1", "worker-2"], None)]]);
    let refusal = denied.clone();
    stage.on_master(move |request| {
        matches!(request, MasterRequest::ListWorkers).then(|| Err(refusal.clone()))
    });
    let ran = stage.run(&["-o", "simple"], "shards --names").await;
    let row: Vec<&str> = ran.out.lines().nth(1).expect("a row").split_whitespace().collect();
    assert_eq!(row[2], "worker-1,worker-2", "the addresses: {}", ran.out);
    assert!(ran.err.contains(&format!("without their names: {denied}")), "{}", ran.err);

    let ran = stage.run(&["-o", "json"], "shards").await;
    assert_eq!(ran.exit, 0, "{}{}", ran.out, ran.err);
    assert!(ran.out.contains(r#""replica_names":[null,null]"#), "{}", ran.out);
}

#[tokio::test]
async fn the_state_of_the_cluster_is_shown() {
    let mut stage = Stage::empty().await;
    let healthy = stage.run_as("simple", "status --check").await;
    assert_eq!(healthy.exit, 0);
    assert!(healthy.out.starts_with("healthy\nmasters    1, alive 1,"), "{}", healthy.out);

    stage.client = stage.client.with_timeout(STATUS_TIME);
    let suspect =
        WorkerInfo { status: WorkerStatus::Suspect, zone: None, ..worker("worker-1", 4, false) };
    list_workers(&stage, [vec![suspect]]);
    list_shards(&stage, [vec![shard(&["worker-1", "worker-2"], None)]]);
    stage.on_master(|request| {
        let problem = NodeProblem { node: "worker-2".into(), problem: "its clock is off".into() };
        matches!(request, MasterRequest::ListProblems)
            .then(|| Ok(MasterResponse::Problems(vec![problem])))
    });

    let simple = stage.run_as("simple", "workers\nshards\nstatus").await;
    let expected = "\
worker    address   status   zone  shards  leaders  documents  size     release
worker-1  worker-1  suspect  -          4        2          7  2.0 KiB  unknown
shard  leader  replicas           moving  term  databases  documents  size
    0  -       worker-1,worker-2  -          1          1          7  2.0 KiB
unhealthy
masters    1, alive 1, leader node-1
workers    1, alive 0
shards     1, with a leader 0
databases  0
documents  0, 0 B
DISK
releases   RELEASE on node-1; unknown on worker-1
problem    worker 'worker-1' is suspect
           start it; if its machine is lost, start a worker with a new name and remove this one
problem    no leader: shard 0
           if a majority of the replicas runs, wait for the election, and check the network \
between their workers; 'shards' shows where they are
problem    no majority of the replicas runs: shard 0
           start workers until a majority of the replicas runs; if their disks are lost, run \
'psdb-server recover --lost' on a worker that has one, or restore a backup; see docs/recovery.md
problem    node 'worker-2': its clock is off
           set the clock of that machine, preferably with NTP
";
    let release = env!("CARGO_PKG_VERSION");
    let disk =
        simple.out.lines().find(|line| line.starts_with("disk ") && line.contains("iB on node-1"));
    assert!(
        disk.is_some_and(|line| line.ends_with("not encrypted; unknown on worker-1")),
        "{disk:?}"
    );
    let expected = expected.replace("DISK", disk.expect("the master reports its disk"));
    assert_eq!((simple.out, simple.exit), (expected.replace("RELEASE", release), 0));
    let masters = stage.run_as("simple", "masters").await.out;
    assert!(
        masters.starts_with("master  address  role    term  log  release\nnode-1  node-1   leader"),
        "{masters}"
    );

    let checked = stage.run_as("json", "workers\nstatus --check").await;
    assert_eq!((checked.exit, checked.out.lines().count()), (8, 2), "{}", checked.out);
    let json = checked.out;
    for part in [
        r#"{"kind":"wrong_clock","text":"node 'worker-2': its clock is off","advice":"set the "#,
        r#"{"ok":true,"command":"workers","workers":[{"id":"worker-1","address":"worker-1","status":"suspect","draining":false,"zone":null,"shards":4,"leaders":2,"documents":7,"bytes":2048,"release":null}]}"#,
        r#"{"ok":true,"command":"status","status":{"healthy":false,"masters":{"total":1,"leader":"node-1","alive":1},"workers":{"total":1,"alive":0,"draining":0},"shards":{"total":1,"led":0,"moving":0,"behind":0,"leaderless":[0]},"problems":["worker 'worker-1' is suspect","#,
        r#""disks":[{"id":"node-1","bytes":"#,
        r#""releases":[{"id":"node-1","release":"RELEASE"},{"id":"worker-1","release":null}]"#,
    ] {
        assert!(json.contains(&part.replace("RELEASE", release)), "{part}: {json}");
    }
}

#[tokio::test]
async fn a_dev_cluster_lists_its_nodes_when_no_master_answers() {
    let nodes = ["dev", "--masters", "1", "--workers", "1", "--shards", "1"];
    let settings = settings(&[&nodes[..], &["--timeout", "200ms", "-o", "simple"]].concat());
    let dev = ShellConnection::open(&settings).await.expect("it starts");
    let ran = run_on(dev, &settings, "kill master-1\nstatus\nstatus --check").await;
    let out = ran.out;
    assert_eq!((ran.exit, out.matches("until a majority runs").count()), (5, 2), "{out}");
    assert!(out.starts_with("Killed master-1\nunhealthy: "), "{out}");
    assert!(out.ends_with("master-1  master  stopped\nworker-1  worker  running\n"), "{out}");
}
