//! Proves that a cluster of released nodes can be upgraded to today's node by node, while clients
//! write. No document is lost, clients see only errors for which one retry is enough, and until the
//! last node is replaced each of them can go back.
//!
//! ```text
//! leaders   of masters and shards: old ones with new followers, then new ones with old followers
//! moves     old leaders send replicas to a new worker, new leaders to an old one
//! clients   ours, and `psdb` of both builds, at old and new nodes all the time
//! features  transactions, constraints, a feed, and retries of all earlier stages
//! ```
//! A cluster of an earlier release refuses a new node, and is upgraded with all nodes at once.
//!
//! The released programs are next to the repository. If they are missing or do not run, the test is
//! skipped and prints that.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use psdb::{Address, Client, Database, Document, Error, ShardId};
use serde_json::{Value, json};

use super::support::deadline::eventually;
use super::support::faults::pass;
use super::support::pace::Pace;
use super::support::processes::{BINARY, Processes};
use super::support::released::{PREVIOUS, Released};
use super::upgrade_features::{self, Shop};

/// How long a step of the upgrade may take.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);
/// The time between two questions for the status. Each of them starts a shell.
const STATUS_INTERVAL: Duration = Duration::from_millis(150);
const SHARDS: u32 = 4;
/// How many documents the clients insert before the upgrade. Each shard then has more entries than
/// its log keeps after a checkpoint, so that a new replica needs a snapshot.
const FIRST_DOCUMENTS: u64 = 2_000 * SHARDS as u64;

/// Clients that insert documents until they are stopped, and the ids that were acknowledged to
/// them.
struct Writers {
    pace: Pace,
    ours: Vec<tokio::task::JoinHandle<Vec<String>>>,
    shells: Vec<std::thread::JoinHandle<Vec<String>>>,
}

impl Writers {
    /// Starts two clients of ours, and one client for each shell.
    async fn start(cluster: &Processes, shells: &[String]) -> Writers {
        let mut writers = Writers { pace: Pace::default(), ours: Vec::new(), shells: Vec::new() };
        for (name, nodes) in [("ours-1", ["m1", "w1"]), ("ours-2", ["m3", "w3"])] {
            let database = cluster.client(&nodes).await.database("kept");
            writers.ours.push(tokio::spawn(insert(database, name, writers.pace.clone())));
        }
        for (turn, shell) in shells.iter().enumerate() {
            let shell = shell.clone();
            let pace = writers.pace.clone();
            let nodes = format!("{},{}", cluster.clients["m2"], cluster.clients["w2"]);
            let write = move || insert_by_shell(&shell, &nodes, &format!("shell-{turn}"), &pace);
            writers.shells.push(std::thread::spawn(write));
        }
        writers
    }

    /// Stops the clients. Returns the ids of all acknowledged documents.
    async fn stop(self) -> BTreeSet<String> {
        self.pace.stop();
        let mut acknowledged = BTreeSet::new();
        for writer in self.ours {
            acknowledged.extend(writer.await.expect("no write is refused"));
        }
        for writer in self.shells {
            acknowledged.extend(writer.join().expect("no write is refused"));
        }
        acknowledged
    }
}

/// Inserts one document after the other. A failed insertion is tried once more, and must succeed
/// then.
pub(crate) async fn insert(database: Database, name: &str, pace: Pace) -> Vec<String> {
    let mut acknowledged = Vec::new();
    while !pace.is_stopped() {
        let id = format!("{name}-{}", acknowledged.len());
        let document = json!({"_id": id, "n": acknowledged.len() % 10});
        if let Err(error) = database.insert_one(&document).await {
            assert!(error.is_retryable(), "{id}: {error}");
            match database.insert_one(&document).await {
                Ok(_) | Err(Error::DocumentExists { .. }) => {}
                Err(again) => panic!("{id}: {error}, and once more: {again}"),
            }
        }
        acknowledged.push(id);

        if let Some(pause) = pace.pause() {
            pass(pause).await;
        }
    }
    acknowledged
}

/// As [`insert`], but with a shell that gets its commands from a pipe.
fn insert_by_shell(shell: &str, nodes: &str, name: &str, pace: &Pace) -> Vec<String> {
    let arguments = ["--masters", nodes, "-d", "kept", "-o", "json", "--keep-going"];
    let mut child = shell_command(shell, &arguments).spawn().expect("starts");
    let mut input = child.stdin.take().expect("it is a pipe");
    let mut answers = BufReader::new(child.stdout.take().expect("it is a pipe")).lines();
    let mut acknowledged = Vec::new();
    while !pace.is_stopped() {
        let id = format!("{name}-{}", acknowledged.len());
        let mut ask = || -> Value {
            let n = acknowledged.len() % 10;
            writeln!(input, r#"insert {{"_id": "{id}", "n": {n}}}"#).expect("it reads");
            let answer = answers.next().expect("it answers").expect("it is text");
            serde_json::from_str(&answer).expect("JSON")
        };
        let answer = ask();

        if answer["ok"] != true {
            assert_eq!(answer["error"]["retryable"], true, "{id}: {answer}");
            let again = ask();
            let is_there = again["ok"] == true || again["error"]["code"] == "ALREADY_EXISTS";
            assert!(is_there, "{id}: {answer}, and once more: {again}");
        }
        acknowledged.push(id);

        if let Some(pause) = pace.pause() {
            // tidy-allow(sleep): the pause sets the speed, and waits for nothing
            std::thread::sleep(pause);
        }
    }
    drop(input);
    child.wait().expect("it ends");
    acknowledged
}

pub(crate) fn shell_command(shell: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(shell);
    for name in ["PSDB_MASTERS", "PSDB_DATA_DIR", "PSDB_DATABASE", "PSDB_OUTPUT", "PSDB_CONFIG"] {
        command.env_remove(name);
    }
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    command
}

/// The commands that every shell runs at every node. All of them must work with old and new nodes.
const REQUESTS: &str = r#"
create NAME ["n"]
use NAME
insert {"_id": "a", "n": 1}
insert {"_id": "b", "n": 2}
read a
count lambda d: d["n"] == 1
query 'lambda d: d["n"] > 0' sort 'lambda d: d["n"]' desc limit 5 select 'lambda d: d["n"]'
readall page 1
explain analyze lambda d: d["n"] == 1
group 'lambda d: d["n"]' count
distinct lambda d: d["n"]
index create m
index drop m
configure deny_full_scan=true
update a {"n": 3} if_version=1
update_many 'lambda d: d["n"] == 3' {"n": 4}
replace b {"n": 5}
delete_many lambda d: d["n"] == 5
delete_doc a
clear --yes
lock acquire NAME ttl=10s wait=10s
lock list
delete NAME --yes
list
workers
masters
shards
status
"#;

/// A cluster whose nodes are replaced one after the other.
struct Upgrade {
    cluster: Processes,
    client: Client,
    shells: Vec<String>,
    pace: Pace,
    shop: Shop,
    /// How often all commands were run.
    rounds: usize,
}

impl Upgrade {
    /// Replaces the program of a node and waits until the cluster is healthy, as an operator does.
    ///
    /// Meanwhile other nodes become leaders, so that it is a follower when it comes back.
    async fn replace(&mut self, name: &str, program: &str) {
        let begun = Instant::now();
        let node = self.cluster.node(name);
        let status = self.pace.hurry_during(node.stop("-TERM")).await;
        assert_eq!(status.code(), Some(0), "{name}: {}", node.errors());
        node.replace_program(program);
        self.led_by_others(name).await;
        self.cluster.node(name).start().await;
        self.healthy().await;
        println!("{:?} for {name} to run {program}", begun.elapsed());
    }

    /// Stops a node and starts it again, so that it reads its files.
    async fn restart(&mut self, name: &str) {
        let node = self.cluster.node(name);
        assert_eq!(node.try_end(), None, "{name}: {}", node.errors());
        let status = self.pace.hurry_during(node.stop("-TERM")).await;
        assert_eq!(status.code(), Some(0), "{name}: {}", node.errors());
        node.start().await;
        self.healthy().await;
    }

    /// Waits until other nodes lead everything that `name` led.
    async fn led_by_others(&self, name: &str) {
        let peer = self.cluster.peers[name].as_str();
        eventually(&format!("others lead what {name} led"), STEP_TIMEOUT, || async {
            let masters = self.client.masters().await?;
            let shards = self.client.shards().await?;
            let masters = masters.iter().filter(|master| master.leads);
            let leaders = masters.map(|master| Some(&master.address));
            let leaders = leaders.chain(shards.iter().map(|shard| shard.leader.as_ref()));
            let is_other = |leader: Option<&Address>| leader.is_some_and(|at| at.as_str() != peer);

            if leaders.into_iter().all(is_other) {
                return Ok(());
            }
            Err(Error::InvalidRequest { reason: format!("{name} still leads") })
        })
        .await;
    }

    /// Waits until the cluster is healthy and no replica moves.
    async fn healthy(&self) {
        eventually("the cluster is healthy", STEP_TIMEOUT, || async {
            let answers = ask(&self.shells[0], &self.cluster.clients["m1"], "status");
            let status = &answers[0]["status"];
            let is_settled = status["healthy"] == true && status["shards"]["moving"] == 0;
            if is_settled {
                return Ok(());
            }
            pass(STATUS_INTERVAL).await;
            Err(answers)
        })
        .await;
    }

    /// Waits until a worker has replicas, and all of them are complete.
    async fn wait_for_replicas(&self, name: &str) {
        eventually(&format!("{name} has replicas"), STEP_TIMEOUT, || async {
            match self.shards_of(name).await.len() {
                0 => Err("it has none"),
                _ => Ok(()),
            }
        })
        .await;
        self.healthy().await;
    }

    /// The shards of which a worker has a replica.
    async fn shards_of(&self, name: &str) -> Vec<ShardId> {
        let peer = self.cluster.peers[name].as_str();
        let shards = self.client.shards().await.expect("the masters answer");
        let here =
            shards.iter().filter(|shard| shard.replicas.iter().any(|at| at.as_str() == peer));
        here.map(|shard| shard.shard).collect()
    }

    /// Moves a replica from `from` to `name`, which gets a snapshot of it.
    async fn move_one_to(&self, name: &str, from: &str) {
        let here = self.shards_of(name).await;
        let there = self.shards_of(from).await;
        let lacks = there.into_iter().find(|shard| !here.contains(shard));
        let shard = lacks.expect("with four workers each lacks one");
        let moved = self.pace.hurry_during(self.client.move_shard(shard, from, name)).await;
        moved.expect("it is moved");
    }

    /// Runs all commands with each shell at both nodes: an old one and a new one.
    async fn check_requests(&mut self, nodes: [&str; 2]) {
        self.shop.use_at(nodes.map(|node| self.cluster.clients[node].as_str())).await;
        let requests = REQUESTS.to_owned() + upgrade_features::REQUESTS;

        for shell in &self.shells {
            for node in nodes {
                self.rounds += 1;
                let script = requests.replace("NAME", &format!("extra{}", self.rounds));
                check_script(shell, &self.cluster.clients[node], &script);
            }
        }
    }
}

/// Runs a script with a shell at the node with this address.
fn ask(shell: &str, address: &str, script: &str) -> Vec<Value> {
    let arguments = ["--masters", address, "-o", "json", "--keep-going"];
    let mut child = shell_command(shell, &arguments).spawn().expect("the shell starts");
    let mut input = child.stdin.take().expect("it is a pipe");
    input.write_all(script.as_bytes()).expect("it reads");
    drop(input);
    let output = child.wait_with_output().expect("it ends");
    let answers = String::from_utf8(output.stdout).expect("text");
    answers.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Fails unless each command of a script succeeds.
fn check_script(shell: &str, address: &str, script: &str) {
    let commands: Vec<&str> = script.lines().filter(|line| !line.is_empty()).collect();
    let answers = ask(shell, address, script);
    assert_eq!(answers.len(), commands.len(), "{answers:?}");
    for (command, answer) in commands.iter().zip(answers) {
        assert_eq!(answer["ok"], true, "{shell} at {address}: {command}: {answer}");
    }
}

/// Runs a script until its last command succeeds, and returns the answer to that.
pub(crate) async fn run_until_done(shell: &str, address: &str, script: &str) -> Value {
    eventually(script, STEP_TIMEOUT, || async {
        let last = ask(shell, address, script).pop().unwrap_or_default();
        if last["ok"] == true { Ok(last) } else { Err(last) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_9e68155_refuses_a_new_node_and_is_upgraded_at_once() {
    upgrade_at_once("9e68155").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_16d7c18_refuses_a_new_node_and_is_upgraded_at_once() {
    upgrade_at_once("16d7c18").await;
}

async fn upgrade_at_once(commit: &str) {
    const ADVICE: &str = "upgrade all nodes to 0.1.2 first";
    let Released { server, shell } = match Released::unpack(commit) {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED the upgrade from {commit}: {reason}"),
    };
    let mut cluster = Processes::describe(3, 3, SHARDS);
    for node in cluster.nodes.values_mut() {
        node.replace_program(&server);
    }
    cluster.start_all().await;
    let at = cluster.clients["m1"].clone();
    run_until_done(&shell, &at, r#"create kept ["n"]"#).await;
    let mut acknowledged = BTreeSet::new();
    let mut insert_some = |stage: &str| {
        for n in 0..10 {
            let id = format!("{stage}-{n}");
            check_script(&shell, &at, &format!("use kept\ninsert {}", json!({"_id": id, "n": n})));
            acknowledged.insert(id);
        }
    };
    insert_some("old");

    // New clients and nodes are refused, and the old program continues with their directories.
    let refused = cluster.client(&["m1"]).await.database("kept").count_all().await;
    assert!(refused.as_ref().is_err_and(|it| it.to_string().contains(ADVICE)), "{refused:?}");
    let client = cluster.client(&["m1"]).await;
    let created = client.create_database("new").await.map(drop);
    let indexed = client.database("kept").create_index("lambda d: d['n'] + 1").await.map(drop);
    for refused in [created, indexed, client.delete_database("kept").await] {
        assert!(refused.as_ref().is_err_and(|it| it.to_string().contains(ADVICE)), "{refused:?}");
    }
    for name in ["m3", "w3"] {
        let node = cluster.node(name);
        node.stop("-TERM").await;
        node.replace_program(BINARY);
        let ended = node.run();
        let said = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.code() == Some(78) && said.contains(ADVICE), "{name}: {ended:?}");
        node.replace_program(&server);
        node.start().await;
        insert_some(name);
    }

    // A new worker is refused before the masters get to know it.
    let ended = cluster.describe_newcomer("w9").0.run();
    assert_eq!(ended.status.code(), Some(78), "{ended:?}");

    // So are a new worker and an upgraded master that have started before the old masters.
    for name in ["m1", "m2", "m3"] {
        cluster.node(name).stop("-TERM").await;
    }
    let mut early = cluster.describe_newcomer("w9").0;
    early.start().await;
    cluster.node("m3").replace_program(BINARY);
    cluster.node("m3").start().await;
    cluster.start_all().await;
    for node in [&mut early, cluster.node("m3")] {
        assert_eq!(node.end().await.code(), Some(78), "{}", node.errors());
    }
    cluster.node("m3").replace_program(&server);
    cluster.node("m3").start().await;
    let workers = eventually("the masters answer", STEP_TIMEOUT, || client.workers()).await;
    assert!(workers.iter().all(|worker| worker.name != "w9"), "{workers:?}");

    // A master and a worker are late, and the others need not wait for them.
    cluster.stop_for(BINARY).await;
    for name in ["m1", "m2", "w1", "w2"] {
        cluster.node(name).start().await;
    }
    let client = cluster.serving(&["m1"], |client| client.create_database("new")).await;
    insert_some("new");
    cluster.start_all().await;
    eventually("all groups have the new rules", STEP_TIMEOUT, || client.finish_upgrade()).await;

    check_script(&shell, &at, &REQUESTS.replace("NAME", "extra"));
    check_documents(&client.database("kept"), &acknowledged).await;
}

/// Masters of 0.1.2 keep the old rules while a worker of 0.1.0 runs. Only their leader says so,
/// and their level is that of a new cluster.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_does_not_let_a_new_worker_into_an_unfinished_upgrade() {
    let (old, previous) = match (Released::unpack("9e68155"), Released::unpack(PREVIOUS)) {
        (Ok(old), Ok(previous)) => (old, previous),
        (Err(reason), _) | (_, Err(reason)) => return println!("SKIPPED: {reason}"),
    };
    let masters = ["m1", "m2", "m3"];
    let mut cluster = Processes::describe(3, 1, SHARDS);
    cluster.nodes.values_mut().for_each(|node| node.replace_program(&old.server));
    cluster.start_all().await;
    run_until_done(&old.shell, &cluster.clients["m1"], "create kept").await;
    for name in masters {
        cluster.node(name).stop("-TERM").await;
        cluster.node(name).replace_program(&previous.server);
    }
    cluster.start_all().await;

    // The worker knows one master at a time, and two of these are followers.
    let all = masters.map(|name| cluster.peers[name].clone());
    let mut workers = Vec::new();
    for (name, master) in ["w7", "w8", "w9"].into_iter().zip(&all) {
        let mut worker = cluster.describe_newcomer(name).0;
        worker.remove_arguments(&["--masters", &all.join(",")]);
        worker.add_flags(&["--masters", master]);
        worker.start().await;
        workers.push(worker);
    }
    for worker in &mut workers {
        assert_eq!(worker.end().await.code(), Some(78), "{}", worker.errors());
    }
}

/// A cluster is upgraded while clients write, goes back in part, and is then completely upgraded.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_ccd684f_is_upgraded_node_by_node_and_back_with_all_its_features() {
    let released = match Released::unpack(PREVIOUS) {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED the upgrade from {PREVIOUS}: {reason}"),
    };
    let old = released.server.as_str();
    let new = BINARY;

    // Start a cluster of released nodes.
    let mut cluster = Processes::describe(3, 3, SHARDS);
    for node in cluster.nodes.values_mut() {
        node.replace_program(old);
    }
    cluster.start_all().await;
    let all = ["m1", "m2", "m3"];
    let client = cluster
        .serving(&all, |client| client.create_database("kept").index("n").shards(SHARDS))
        .await;

    let mut shells = vec![released.shell.clone()];
    let ours = Path::new(BINARY).with_file_name("psdb");
    if ours.exists() {
        shells.push(ours.display().to_string());
    } else {
        println!("{} is not built: the released one is the only shell", ours.display());
    }

    let writers = Writers::start(&cluster, &shells).await;
    let kept = client.database("kept");
    let filled = eventually("the first documents are inserted", 5 * STEP_TIMEOUT, || async {
        let count = kept.count_all().await.map_err(|error| error.to_string())?.count;
        if count >= FIRST_DOCUMENTS { Ok(()) } else { Err(format!("{count} documents")) }
    });
    writers.pace.hurry_during(filled).await;

    let leader = cluster.leading_master(&client).await;
    let followers: Vec<&str> = all.into_iter().filter(|name| *name != leader).collect();
    let pace = writers.pace.clone();
    let mut shop = Shop::open(&client, SHARDS, pace.clone()).await;
    shop.use_at([&cluster.clients["m1"], &cluster.clients["w1"]]).await;
    let mut upgrade = Upgrade { cluster, client: client.clone(), shells, pace, shop, rounds: 0 };
    upgrade.healthy().await;

    // Old leaders with new followers. A new worker gets its replicas from old ones.
    upgrade.cluster.add("w4").await;
    upgrade.pace.hurry_during(upgrade.wait_for_replicas("w4")).await;
    upgrade.replace(followers[0], new).await;
    upgrade.replace("w1", new).await;
    upgrade.check_requests(["w1", "w2"]).await;

    // New leaders with old followers. An old worker gets a replica from new ones.
    upgrade.replace(followers[1], new).await;
    upgrade.replace("w2", new).await;
    upgrade.replace(&leader, old).await;
    upgrade.replace("w3", old).await;
    upgrade.move_one_to("w3", "w4").await;
    upgrade.check_requests([&leader, followers[0]]).await;
    upgrade.healthy().await;

    // Some shards had only new members. An old worker can still read what these have written.
    upgrade.restart("w3").await;

    // Nodes can go back as long as not all are new.
    upgrade.replace(followers[0], old).await;
    upgrade.replace("w1", old).await;
    upgrade.check_requests(["w1", "w2"]).await;

    // Upgrade the rest.
    for name in [followers[0], "w1", "w3", &leader] {
        upgrade.replace(name, new).await;
    }
    eventually("all groups have the new rules", STEP_TIMEOUT, || client.finish_upgrade()).await;
    upgrade.check_requests(["m1", "w3"]).await;

    upgrade.shop.close(&upgrade.cluster.clients["w2"]).await;
    let acknowledged = writers.stop().await;
    println!("{} documents were acknowledged", acknowledged.len());
    check_documents(&kept, &acknowledged).await;
}

/// Fails unless the documents and the index have exactly the acknowledged documents.
pub(crate) async fn check_documents(database: &Database, acknowledged: &BTreeSet<String>) {
    let found = database.find_all().await.expect("it answers");
    let found: Vec<Document> = found.try_collect().await.expect("it answers");
    let found: BTreeSet<String> = found.iter().map(|found| found.id().to_string()).collect();
    assert_eq!(&found, acknowledged);

    let mut in_index = 0;
    for n in 0..10 {
        in_index += database.count(format!("lambda d: d['n'] == {n}")).await.expect("counts").count;
    }
    assert_eq!(in_index, acknowledged.len() as u64);
}
