//! Proves each way back with the commands of the manual: from one surviving master or machine, and
//! from a lost password. Only the addresses in the commands are replaced.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use psdb::Client;
use psdb::internal::protocol::AccessChange;
use serde_json::json;

use super::metrics::fetch;
use super::support::deadline::eventually;
use super::support::processes::{BINARY, Process, Processes, READY_TIMEOUT, free_ports};
use super::support::users::{PASSWORD, create_user};

/// The commands of a section of the manual, and the place where they run.
struct Manual {
    commands: VecDeque<String>,
    /// The lines that set variables.
    exports: Vec<String>,
    directory: PathBuf,
}

impl Manual {
    fn section(page: &str, heading: &str, cluster: &Processes) -> Manual {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(page);
        let page = std::fs::read_to_string(path).expect("the page exists");
        let (_, rest) = page.split_once(&format!("\n## {heading}\n")).expect("it has the section");
        let mut text = rest.split("\n#").next().unwrap_or(rest).replace("\\\n", "");
        text = text.replace("10.0.1.1:50050", &cluster.clients["m1"]);
        text = text.replace("10.0.1.1:50060", &cluster.peers["m1"]);
        let others = ["10.0.1.4:50050", "10.0.1.4:50060", "10.0.1.5:50050", "10.0.1.5:50060"];
        for (address, port) in others.into_iter().zip(free_ports(4)) {
            text = text.replace(address, &format!("127.0.0.1:{port}"));
        }
        assert!(!text.contains("10.0."), "an address is not on loopback: {text}");

        let blocks = text.split("```").skip(1).step_by(2);
        let lines = blocks.flat_map(|block| block.lines().skip(1)).map(str::to_owned);
        let (mut exports, commands): (Vec<_>, Vec<_>) =
            lines.partition(|line| line.starts_with("export "));
        let programs = Path::new(BINARY).parent().expect("it is in a directory").display();
        exports.push(format!("export PATH='{programs}':$PATH"));
        let directory = cluster.directory().to_owned();
        // These clusters are on loopback, and have no certificates.
        for node in ["m4", "m5", "w4", "w5"] {
            std::fs::write(directory.join(format!("{node}.toml")), "").expect("writes");
        }
        Manual { commands: commands.into(), exports, directory }
    }

    fn next(&mut self) -> String {
        self.commands.pop_front().expect("the manual has another command")
    }

    fn script(&self, command: &str) -> String {
        format!("cd '{}'; {}; exec {command}", self.directory.display(), self.exports.join("; "))
    }

    fn run(&self, command: &str) -> Output {
        Command::new("sh").args(["-c", &self.script(command)]).output().expect("it runs")
    }

    /// Runs a command that has to succeed, and returns all that it prints.
    fn done(&self, command: &str) -> String {
        let output = self.run(command);
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "{command}: {printed}");
        printed
    }

    async fn start(&self, command: &str) -> Process {
        let words = vec!["sh".into(), "-c".into(), self.script(command)];
        let mut process = Process::new(words, self.directory.join("new.err"));
        process.start().await;
        process
    }
}

/// Waits until the cluster is healthy.
pub(crate) async fn healthy(client: &Client) {
    eventually("the cluster is healthy", 2 * READY_TIMEOUT, || async {
        let status = client.status().await.map_err(|error| error.to_string())?;
        if status.is_healthy() { Ok(()) } else { Err(format!("{:?}", status.problems)) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_continues_from_one_master() {
    let mut cluster = Processes::start(3, 3, 2).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    client.database("notes").insert_one(&json!({"_id": "a"})).await.expect("inserts");
    let token = client.lock("door").acquire().await.expect("is free").token();
    healthy(&client).await;
    for master in ["m2", "m3", "m1"] {
        cluster.node(master).kill();
    }

    let mut manual = Manual::section("recovery.md", "Most masters are lost", &cluster);
    let status = manual.run("psdb --timeout 1s status");
    assert!(String::from_utf8_lossy(&status.stderr).contains("docs/recovery.md"), "{status:?}");
    let recover = manual.next();
    let asked = manual.run(&recover.replace(" --yes", ""));
    assert_eq!(asked.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&asked.stdout).contains("may be lost"));
    assert!(manual.done(&recover).contains("is the only master now"));
    assert!(manual.done(&recover).contains("recovered already"));
    cluster.node("m1").start().await;
    assert_eq!(manual.run(&recover).status.code(), Some(75));
    let client = cluster.client(&["m1"]).await;
    healthy(&client).await;

    let mut added = Vec::new();
    let mut printed = String::new();
    while let Some(command) = manual.commands.pop_front() {
        if command.starts_with("psdb-server") {
            added.push(manual.start(&command).await);
        } else {
            printed = manual.done(&command);
        }
    }
    assert!(printed.contains("healthy") && !printed.contains("unhealthy"), "{printed}");
    assert_eq!(client.masters().await.expect("answers").len(), 3);
    assert_eq!(client.database("notes").count_all().await.expect("counts").count, 1);
    assert!(client.lock("gate").acquire().await.expect("is free").token() > token + 1_000);

    cluster.node("m2").start().await;
    assert_eq!(cluster.node("m2").end().await.code(), Some(78));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_continues_from_one_machine() {
    let mut cluster = Processes::start(3, 3, 2).await;
    let create = |client: &Client| client.create_database("people").shards(2).unique("mail");
    let client = cluster.serving(&["m1"], create).await;
    let people = client.database("people");
    people.create_index("age").await.expect("creates");
    let documents = (0..50).map(|n| json!({"mail": format!("{n}@example.org"), "age": n}));
    people.insert_all_or_none(documents).await.expect("inserts");
    create_user(&client, "ada", "cluster").await;
    healthy(&client).await;
    for node in ["m2", "w2", "m3", "w3", "m1", "w1"] {
        cluster.node(node).kill();
    }

    let mut manual = Manual::section("recovery.md", "Two of three machines are lost", &cluster);
    let (master, worker) = (manual.next(), manual.next());
    manual.done(&master);
    let unnamed = manual.run(&master.replace("m1", "w1"));
    assert!(String::from_utf8_lossy(&unnamed.stderr).contains("--lost"), "{unnamed:?}");
    let asked = manual.run(&worker.replace(" --yes", ""));
    assert_eq!(asked.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&asked.stdout).contains("shard 1: all writes"), "{asked:?}");
    assert!(!cluster.directory().join("w1/survivor").exists());
    manual.done(&worker);
    for node in ["m1", "w1"] {
        cluster.node(node).start().await;
    }

    let mut added = Vec::new();
    while let Some(command) = manual.commands.pop_front() {
        if command.starts_with("psdb-server") {
            added.push(manual.start(&command).await);
        } else {
            manual.done(&command.replace("10m", "2m"));
        }
    }
    let client = cluster.client(&["m1"]).await;
    let people = client.database("people");
    assert_eq!(people.count("lambda d: d['age'] >= 10").await.expect("counts").count, 40);
    assert_eq!(people.list_indexes().await.expect("lists").len(), 2);
    people.insert_one(&json!({"mail": "7@example.org"})).await.expect_err("it is still unique");
    assert!(client.access().await.expect("answers").users.contains_key("ada"));
    assert!(client.shards().await.expect("answers").iter().all(|it| it.replicas.len() == 3));

    cluster.node("w2").start().await;
    assert_eq!(cluster.node("w2").end().await.code(), Some(78));

    // The new workers have met only the survivor, and still serve without it.
    for name in ["m4", "m5"] {
        cluster.add(name).await;
        client.add_master(name, cluster.peers[name].as_str().into()).await.expect("joins");
    }
    healthy(&client).await;
    for node in ["m1", "w1"] {
        cluster.node(node).kill();
    }
    let worker = added[0].address("clients");
    eventually("a new worker serves", 2 * READY_TIMEOUT, || async {
        let (head, body) = fetch(&worker, "GET", "/v1/databases/people").await;
        head.starts_with("HTTP/1.1 200").then_some(()).ok_or(body)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_is_reset_once_through_a_disk() {
    let mut cluster = Processes::start(3, 1, 1).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    create_user(&client, "admin", "cluster").await;
    create_user(&client, "ada", "cluster").await;
    client.change_access(AccessChange::Require(true)).await.expect("there is an administrator");
    std::fs::write(cluster.directory().join("new-password"), "another horse\n").expect("writes");
    std::fs::write(cluster.directory().join("old-password"), PASSWORD).expect("writes");

    let mut manual = Manual::section("recovery.md", "A password is lost", &cluster);
    let (reset, login) = (manual.next(), manual.next());
    assert_eq!(manual.run(&reset).status.code(), Some(75));
    cluster.node("m1").stop("-TERM").await;
    let unknown = manual.run(&reset.replace("admin", "root"));
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("'cluster': ada, admin"));

    // While a node is down, a wrong password is tried only once, and locks no user out.
    let nodes = format!("{},{}", cluster.clients["m1"], cluster.clients["m2"]);
    let with_two = login.replace(&cluster.clients["m1"], &nodes);
    assert_eq!(manual.run(&with_two).status.code(), Some(6));
    manual.done(&with_two.replace("new-password", "old-password"));

    manual.done(&reset);
    manual.done(&reset.replace("admin", "ada"));
    manual.done(&reset);
    cluster.node("m1").start().await;

    let master = &cluster.nodes["m1"];
    eventually("the reset is audited", READY_TIMEOUT, || async {
        let log = master.errors();
        let done = log.lines().filter(|line| line.contains("ResetPassword") && line.contains("OK"));
        if done.count() == 2 { Ok(()) } else { Err(log) }
    })
    .await;
    assert!(manual.done(&login).contains("admin"));
    manual.done(&login.replace("admin", "ada"));
    manual.done(&login.replace(&cluster.clients["m1"], &cluster.clients["m3"]));
    assert!(!manual.run(&login.replace("new-password", "old-password")).status.success());
    assert!(!cluster.directory().join("m1/password-reset").exists());

    // A reset does not undo a password that is set while it waits.
    for master in ["m3", "m1"] {
        cluster.node(master).stop("-TERM").await;
        let password = if master == "m3" { "old-password" } else { "new-password" };
        manual.done(&reset.replace("m1", master).replace("new-password", password));
    }
    for (master, line) in [("m1", "OK"), ("m3", "it was set again")] {
        let before = cluster.nodes[master].errors().matches(line).count();
        cluster.node(master).start().await;
        eventually(line, READY_TIMEOUT, || async {
            let log = cluster.nodes[master].errors();
            if log.matches(line).count() > before { Ok(()) } else { Err(log) }
        })
        .await;
    }
    manual.done(&login);
}
