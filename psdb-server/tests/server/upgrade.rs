//! Proves that a cluster of each release is upgraded with all nodes at once and loses nothing, and
//! that nodes and native clients of two releases refuse each other without harm.
//!
//! The released programs are next to the repository. If they are missing or do not run, the test is
//! skipped and prints that.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use psdb::Document;
use serde_json::{Value, json};

use super::support::deadline::eventually;
use super::support::processes::{BINARY, Processes};
use super::support::released::Released;

/// How long a step of the upgrade may take.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

fn shell_command(shell: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(shell);
    for name in ["PSDB_MASTERS", "PSDB_DATA_DIR", "PSDB_DATABASE", "PSDB_OUTPUT", "PSDB_CONFIG"] {
        command.env_remove(name);
    }
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    command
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
async fn a_cluster_of_9e68155_is_upgraded_at_once() {
    upgrade_at_once("9e68155").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_16d7c18_is_upgraded_at_once() {
    upgrade_at_once("16d7c18").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_ccd684f_is_upgraded_at_once() {
    upgrade_at_once("ccd684f").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_122f30e_is_upgraded_at_once() {
    upgrade_at_once("122f30e").await;
}

async fn upgrade_at_once(commit: &str) {
    let Released { server, shell } = match Released::unpack(commit) {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED the upgrade from {commit}: {reason}"),
    };
    let mut cluster = Processes::describe(3, 3, 4);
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
    let refused = psdb::connect(&at).await.expect_err("the node is old").to_string();
    assert!(refused.contains(psdb::internal::transport::VERSION), "{refused}");
    for name in ["m3", "w3"] {
        cluster.node(name).stop("-TERM").await;
        cluster.node(name).replace_program(BINARY);
        cluster.node(name).start().await;
        eventually("it names the old release", STEP_TIMEOUT, || async {
            let log = cluster.nodes[name].errors();
            if log.contains("runs psdb 0.1.") { Ok(()) } else { Err(log) }
        })
        .await;
        cluster.node(name).stop("-TERM").await;
        cluster.node(name).replace_program(&server);
        cluster.node(name).start().await;
        insert_some(name);
    }

    // A master and a worker are late, and the others need not wait for them.
    cluster.stop_for(BINARY).await;
    for name in ["m1", "m2", "w1", "w2"] {
        cluster.node(name).start().await;
    }
    let client = cluster.serving(&["m1"], |client| client.create_database("new")).await;
    let kept = client.database("kept");
    let patient = client.with_timeout(STEP_TIMEOUT).database("kept");
    patient.insert_one(&json!({"_id": "new", "n": 0})).await.expect("its shard has a majority");
    acknowledged.insert("new".into());
    cluster.start_all().await;
    eventually("all groups have the new rules", STEP_TIMEOUT, || client.finish_upgrade()).await;

    let refused = ask(&shell, &at, "list");
    assert!(refused.iter().all(|answer| answer["ok"] == false), "{refused:?}");
    assert!(cluster.nodes["m1"].errors().contains("the client runs psdb 0.1."));

    let found = kept.find_all().await.expect("it answers");
    let found: Vec<Document> = found.try_collect().await.expect("it answers");
    let found: BTreeSet<String> = found.iter().map(|found| found.id().to_string()).collect();
    assert_eq!(found, acknowledged);
    assert_eq!(kept.count("lambda d: d['n'] == 0").await.expect("counts").count, 4);
}

/// A master that cannot keep the way back says so, and changes nothing. Afterwards the option is
/// harmless, whether the new level is in the log or in a checkpoint.
#[tokio::test(flavor = "multi_thread")]
async fn the_upgrade_from_122f30e_cannot_be_held() {
    const HOLD: [&str; 1] = ["--hold-upgrade"];
    let Released { server, shell } = match Released::unpack("122f30e") {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED the held upgrade: {reason}"),
    };
    let mut cluster = Processes::describe(1, 1, 1);
    let at = cluster.clients["m1"].clone();
    for (name, signal) in [("killed", "-KILL"), ("stopped", "-TERM")] {
        cluster.nodes.values_mut().for_each(|node| node.replace_program(&server));
        cluster.start_all().await;
        run_until_done(&shell, &at, &format!("create {name}")).await;

        let master = cluster.node("m1");
        master.stop(signal).await;
        master.replace_program(BINARY);
        master.add_flags(&HOLD);
        let ended = master.run();
        let said = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.code() == Some(78) && said.contains("no rollback"), "{ended:?}");
        master.remove_arguments(&HOLD);
    }

    cluster.node("w1").stop("-TERM").await;
    cluster.node("w1").replace_program(BINARY);
    cluster.start_all().await;
    cluster.serving(&["m1"], |client| client.create_database("new")).await;
    cluster.node("m1").add_flags(&HOLD);
    for (name, signal) in [("third", "-KILL"), ("fourth", "-TERM")] {
        cluster.node("m1").stop(signal).await;
        cluster.node("m1").start().await;
        cluster.serving(&["m1"], |client| client.create_database(name)).await;
    }
}
