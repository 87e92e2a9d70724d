//! Proves what scripts rely on: the ready line, draining, exit codes, printed settings.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use psdb::env::Env;
use psdb::internal::storage::Identity;

use super::support::deadline::eventually;
use super::support::processes::{BINARY, Process, Processes};

fn run(arguments: &[&str]) -> Output {
    Command::new(BINARY).args(arguments).output().expect("the binary starts")
}

/// The arguments of a worker whose masters cannot be reached.
fn worker<'a>(id: &'a str, directory: &'a str) -> Vec<&'a str> {
    let start = ["worker", "--node-id", id, "--listen", "127.0.0.1:0", "--peer-listen"];
    let rest = ["127.0.0.1:0", "--masters", "127.0.0.1:1", "--data-dir", directory];
    start.into_iter().chain(rest).collect()
}

fn process(arguments: &[&str], directory: &Path) -> Process {
    let command = std::iter::once(&BINARY).chain(arguments);
    let command = command.map(|word| (*word).to_owned()).collect();
    Process::new(command, directory.join("stderr"))
}

fn code_of(output: &Output) -> Option<i32> {
    output.status.code()
}

fn errors_of(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Waits until `nodes` have stored the number of their cluster, which can be later than the
/// cluster's first answer. Until then they refuse a stranger for another reason.
async fn know_their_cluster(cluster: &Processes, nodes: &[&str]) {
    for node in nodes {
        let place = cluster.directory().join(node);
        eventually(&format!("{node} knows its cluster"), Duration::from_secs(30), || async {
            let identity = Identity::read(&Env::real(), &place).expect("it is readable");
            identity.and_then(|identity| identity.cluster).ok_or("it has no number")
        })
        .await;
    }
}

/// The ready line has the addresses at which a node listens, and a node ends with exit code 0 on
/// both signals.
#[tokio::test]
async fn a_node_says_where_it_serves_and_stops_with_0_on_both_signals() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().join("w").display().to_string();
    for signal in ["-TERM", "-INT"] {
        let mut node = process(&worker("w7", &data), directory.path());
        node.start().await;
        assert!(node.ready.starts_with("psdb-server worker w7 ready: clients 127.0.0.1:"));
        for what in ["clients", "peers"] {
            let address = node.address(what);
            std::net::TcpStream::connect(&address).expect("the node listens there");
        }
        assert_eq!(node.stop(signal).await.code(), Some(0), "{signal}");
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_node_starts_although_its_output_is_on_a_full_disk() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let (data, log) = (directory.path().join("w"), directory.path().join("log"));
    let file = |path: &Path| std::fs::File::create(path).expect("opens");
    let mut command = Command::new(BINARY);
    command.args(worker("w7", &data.display().to_string()));
    let node = command.stdout(file(Path::new("/dev/full"))).stderr(file(&log)).spawn();
    let mut node = node.expect("the binary starts");

    let said = eventually("the ready line", Duration::from_secs(30), || async {
        let said = std::fs::read_to_string(&log).expect("it is readable");
        if said.contains("No space left") { Ok(said) } else { Err(said) }
    });
    let said = said.await;
    node.kill().and_then(|()| node.wait()).expect("ends");
    assert!(said.contains("w7 ready") && !said.contains("panicked"), "{said}");
}

/// A node that stops does not wait for clients to close their connections, and they find it again
/// after its restart.
#[tokio::test]
async fn draining_ends_while_clients_hold_connections() {
    let mut cluster = Processes::start(1, 1, 2).await;
    let client = cluster.client(&["m1"]).await;
    client.masters().await.expect("the master answers");
    for node in ["w1", "m1"] {
        assert_eq!(cluster.node(node).stop("-TERM").await.code(), Some(0), "{node}");
    }
    cluster.start_all().await;
    client.masters().await.expect("the client finds the master again");
}

/// A directory that another process uses has exit code 75, and the directory of another node has
/// 78.
#[tokio::test]
async fn a_directory_in_use_is_75_and_anothers_is_78() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().join("w").display().to_string();
    let mut node = process(&worker("w1", &data), directory.path());
    node.start().await;

    let second = run(&worker("w1", &data));
    assert_eq!(code_of(&second), Some(75), "{}", errors_of(&second));

    node.kill();
    let other = run(&worker("w2", &data));
    assert_eq!(code_of(&other), Some(78), "{}", errors_of(&other));
    assert!(errors_of(&other).contains("belongs to node 'w1'"), "{}", errors_of(&other));
}

/// A worker that has lost its data ends with exit code 78, and the error says how to replace it.
#[tokio::test]
async fn a_worker_that_lost_its_directory_ends_with_78_and_says_what_to_do() {
    let mut cluster = Processes::start(1, 1, 2).await;
    cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    cluster.node("w1").kill();
    std::fs::remove_dir_all(cluster.directory().join("w1")).expect("it can be removed");

    let worker = cluster.node("w1");
    worker.start().await;
    assert_eq!(worker.end().await.code(), Some(78));
    assert!(worker.errors().contains("start it under a new name"), "{}", worker.errors());
}

/// A master that comes back with the directory of another cluster ends with exit code 78, and the
/// error says what to do.
#[tokio::test]
async fn a_master_with_the_directory_of_another_cluster_ends_with_78() {
    let mut cluster = Processes::start(3, 1, 2).await;
    // Only a cluster that has been started can have databases.
    cluster.serving(&["m1", "m2", "m3"], |client| client.create_database("notes")).await;
    know_their_cluster(&cluster, &["m3"]).await;
    for node in cluster.nodes.values_mut() {
        node.kill();
    }

    // Start a new cluster at the same addresses. Then the third master comes back with its old
    // directory.
    let (place, aside) = (cluster.directory().join("m3"), cluster.directory().join("aside"));
    std::fs::rename(&place, &aside).expect("it can be moved");
    for name in ["m1", "m2"] {
        std::fs::remove_dir_all(cluster.directory().join(name)).expect("it can be removed");
    }
    for name in ["m1", "m2", "m3"] {
        cluster.node(name).start().await;
    }
    cluster.add("w2").await;
    cluster.serving(&["m1", "m2", "m3"], |client| client.create_database("again")).await;
    know_their_cluster(&cluster, &["m1", "m2"]).await;

    cluster.node("m3").kill();
    std::fs::remove_dir_all(&place).expect("it can be removed");
    std::fs::rename(&aside, &place).expect("it can be moved");
    let stranger = cluster.node("m3");
    stranger.start().await;
    assert_eq!(stranger.end().await.code(), Some(78), "{}", stranger.errors());
    assert!(stranger.errors().contains("belongs to cluster"), "{}", stranger.errors());
    assert!(stranger.errors().contains("with an empty directory and --join"));
}

/// A worker that comes back with the directory of another cluster ends with exit code 78, and the
/// cluster continues to work.
#[tokio::test]
async fn a_worker_with_the_directory_of_another_cluster_ends_with_78() {
    let mut cluster = Processes::start(1, 1, 2).await;
    cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    know_their_cluster(&cluster, &["w1"]).await;
    for node in cluster.nodes.values_mut() {
        node.kill();
    }

    // The masters start a new cluster at the same address, with another worker.
    std::fs::remove_dir_all(cluster.directory().join("m1")).expect("it can be removed");
    cluster.node("m1").start().await;
    cluster.add("w2").await;
    let client = cluster.serving(&["m1"], |client| client.create_database("again")).await;
    know_their_cluster(&cluster, &["m1"]).await;

    let stranger = cluster.node("w1");
    stranger.start().await;
    assert_eq!(stranger.end().await.code(), Some(78), "{}", stranger.errors());
    assert!(stranger.errors().contains("belongs to cluster"), "{}", stranger.errors());
    assert!(stranger.errors().contains("the masters in --masters are of cluster"));
    client.create_database("after").await.expect("the others continue");
}

/// A master that has lost its data ends with exit code 78, since its vote could elect a leader that
/// lacks acknowledged changes. The other masters keep their leader.
#[tokio::test]
async fn a_master_that_lost_its_directory_ends_with_78_and_the_others_go_on() {
    let mut cluster = Processes::start(3, 1, 2).await;
    let client =
        cluster.serving(&["m1", "m2", "m3"], |client| client.create_database("notes")).await;
    let masters = client.masters().await.expect("the masters answer");
    let leader = masters.iter().find(|master| master.leads).expect("one leads").name.clone();
    let wiped = ["m1", "m2", "m3"].into_iter().find(|name| *name != leader).expect("two others");

    cluster.node(wiped).kill();
    std::fs::remove_dir_all(cluster.directory().join(wiped)).expect("it can be removed");
    let master = cluster.node(wiped);
    master.start().await;
    assert_eq!(master.end().await.code(), Some(78), "{}", master.errors());
    assert!(master.errors().contains("its data was lost"), "{}", master.errors());
    assert!(master.errors().contains(&format!("`master remove {wiped}`")), "{}", master.errors());

    client.create_database("after").await.expect("the leader has not noticed anything");
    let masters = client.masters().await.expect("the masters answer");
    let leads = masters.iter().find(|master| master.leads).expect("one leads");
    assert_eq!(leads.name, leader);
}

/// A master that was restored from an older copy of its directory ends with exit code 78, at every
/// start.
#[tokio::test]
async fn a_master_restored_from_an_older_copy_ends_with_78_at_every_start() {
    let mut cluster = Processes::start(3, 1, 2).await;
    let client =
        cluster.serving(&["m1", "m2", "m3"], |client| client.create_database("notes")).await;
    assert_eq!(cluster.node("m2").stop("-TERM").await.code(), Some(0));

    // Copy the directory of a stopped master. Then let the master take part again.
    let place = cluster.directory().join("m2");
    let copy = cluster.directory().join("copy");
    copy_directory(&place, &copy);
    cluster.node("m2").start().await;
    // The copy is recognized only if the other masters have accepted this later start. Then they
    // also send the master this entry.
    client.create_database("between").await.expect("two of three do it");
    eventually("it votes again", Duration::from_secs(30), || async {
        let masters = client.masters().await.map_err(|error| error.to_string())?;
        let reached = masters.iter().map(|master| master.matched).max();
        let known = masters.iter().find(|master| master.name == "m2").map(|known| known.matched);
        if known == reached { Ok(()) } else { Err(format!("{masters:?}")) }
    })
    .await;

    cluster.node("m2").kill();
    std::fs::remove_dir_all(&place).expect("it can be removed");
    std::fs::rename(&copy, &place).expect("it can be moved");
    let master = cluster.node("m2");
    master.start().await;
    assert_eq!(master.end().await.code(), Some(78), "{}", master.errors());
    assert!(master.errors().contains("restored from an older copy"), "{}", master.errors());

    // Each further start fails in the same way, so the count of starts never reaches one that the
    // other masters have not seen.
    for _ in 0..3 {
        let again = master.run();
        assert_eq!(code_of(&again), Some(78), "{}", errors_of(&again));
        assert!(errors_of(&again).contains("restored from an older copy"), "{}", errors_of(&again));
    }

    client.create_database("after").await.expect("two of three do it");
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("it can be made");
    for entry in std::fs::read_dir(from).expect("it can be read") {
        let entry = entry.expect("it can be read");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("it has a type").is_dir() {
            copy_directory(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).expect("it can be copied");
        }
    }
}

/// A damaged log has exit code 65, and the error names its file and the offset.
#[tokio::test]
async fn damage_is_65_with_file_and_offset() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().join("m");
    let text = data.display().to_string();
    let start = ["master", "--node-id", "m1", "--listen", "127.0.0.1:0", "--peer-listen"];
    let rest = ["127.0.0.1:0", "--data-dir", text.as_str()];
    let arguments: Vec<&str> = start.into_iter().chain(rest).collect();
    let mut node = process(&arguments, directory.path());
    node.start().await;
    assert_eq!(node.stop("-TERM").await.code(), Some(0));

    // Damage the checkpoint of the log, which has the votes. No other replica has them.
    let log = std::fs::read_dir(data.join("wal")).expect("there is a log");
    let log = log.map(|entry| entry.expect("it can be read").path()).min().expect("a segment");
    let mut bytes = std::fs::read(&log).expect("it can be read");
    bytes[68] ^= 0x55;
    std::fs::write(&log, bytes).expect("it can be written");

    let damaged = run(&arguments);
    assert_eq!(code_of(&damaged), Some(65), "{}", errors_of(&damaged));
    let file = log.file_name().map(|name| name.to_string_lossy().into_owned());
    assert!(errors_of(&damaged).contains(&file.expect("a name")), "{}", errors_of(&damaged));
    assert!(errors_of(&damaged).contains("offset"), "{}", errors_of(&damaged));
}

/// A port in use has exit code 74, and a wrong command line has 2.
#[test]
fn a_port_in_use_is_74_and_a_wrong_command_line_2() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = taken.local_addr().expect("it is bound").to_string();
    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().display().to_string();

    let mut arguments = worker("w1", &data);
    arguments[4] = &address;
    let refused = run(&arguments);
    assert_eq!(code_of(&refused), Some(74), "{}", errors_of(&refused));
    assert!(errors_of(&refused).contains(&address), "{}", errors_of(&refused));

    for wrong in [vec!["worker"], vec!["nonsense"], vec!["master", "--node-id", "a b"]] {
        let refused = run(&wrong);
        assert_eq!(code_of(&refused), Some(2), "{wrong:?}: {}", errors_of(&refused));
    }
}

/// `--print-config` prints a file from which a node has the same settings, and an unknown setting
/// has exit code 78.
#[test]
fn settings_are_printed_as_a_file_with_the_same_settings() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let file = directory.path().join("psdb.toml");
    let mut arguments = worker("w1", "data");
    arguments.extend(["--log-format", "json", "--print-config"]);
    let printed = run(&arguments);
    assert_eq!(code_of(&printed), Some(0), "{}", errors_of(&printed));

    std::fs::write(&file, &printed.stdout).expect("it can be written");
    let path = file.display().to_string();
    let again = run(&["worker", "--config", &path, "--print-config"]);
    assert_eq!(String::from_utf8_lossy(&again.stdout), String::from_utf8_lossy(&printed.stdout));

    std::fs::write(&file, "no-such-setting = 1\n").expect("it can be written");
    let refused = run(&["worker", "--config", &path]);
    assert_eq!(code_of(&refused), Some(78), "{}", errors_of(&refused));
    assert!(errors_of(&refused).contains("no-such-setting"), "{}", errors_of(&refused));
}

/// Clients use `psdb-server dev` as one server with three workers, and its data is there after a
/// restart.
#[tokio::test]
async fn a_dev_cluster_is_one_process_to_its_clients() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().join("d").display().to_string();
    let arguments = ["dev", "--listen", "127.0.0.1:0", "--data-dir", data.as_str()];
    let mut dev = process(&arguments, directory.path());
    for round in 1..=2_u64 {
        dev.start().await;
        let url = format!("psdb://{}", dev.address("clients"));
        let client = psdb::connect(&url).await.expect("it answers");
        assert_eq!(client.workers().await.expect("it lists workers").len(), 3);
        if round == 1 {
            client.create_database("notes").await.expect("it is created");
        }
        let notes = client.database("notes");
        notes.insert_json(r#"{"text": "kept"}"#).await.expect("it is inserted");
        assert_eq!(notes.count_all().await.expect("they are counted").count, round);
        assert_eq!(dev.stop("-TERM").await.code(), Some(0));
    }
}

/// The process of a whole cluster ends when one of its nodes fails, with the exit code of that
/// failure.
#[tokio::test]
async fn a_cluster_in_one_process_ends_with_the_first_node_that_fails() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().join("data");
    let start = ["dev", "--masters", "1", "--workers", "1", "--shards", "1", "--replicas", "1"];
    let data_dir = data.display().to_string();
    let rest = ["--listen", "127.0.0.1:0", "--data-dir", &data_dir];
    let arguments: Vec<&str> = start.into_iter().chain(rest).collect();
    let mut cluster = process(&arguments, directory.path());
    cluster.start().await;
    let client = psdb::connect(&format!("psdb://{}", cluster.address("clients"))).await;
    let notes = client.expect("it answers").create_database("notes").await.expect("creates");

    // The worker cannot sync its log, because the folder is gone.
    std::fs::remove_dir_all(data.join("worker-1/wal")).expect("it can be removed");
    let inserted = notes.insert_one(&serde_json::json!({"n": 1})).await;
    inserted.expect_err("nothing can be made durable");

    assert_eq!(cluster.end().await.code(), Some(74), "{}", cluster.errors());
    assert!(cluster.errors().contains("psdb-server: storage failed"), "{}", cluster.errors());
}
