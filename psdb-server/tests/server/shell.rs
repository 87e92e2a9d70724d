//! Proves that the shell prints the same for an embedded database and for a cluster of processes:
//! one script has the same lines and the same exit code on both.
//!
//! The shell is the program of another package, so the test looks for it next to the server's
//! program. If it has not been built, the test is skipped and prints that.

use std::path::Path;
use std::process::{Command, Output};

use super::support::processes::{BINARY, Processes};

/// Each kind of command, and some mistakes.
const SCRIPT: &str = r#"
create films ["Director"] shards=1
create films
use films
insert {"_id": "a", "Title": "Alien", "Director": "Scott", "Year": 1979}
insert {"_id": "b", "Title": "Brazil", "Director": "Gilliam", "Year": 1985}
insert {"_id": "c", "Title": 9, "Year": 18446744073709551615}
insert {"_id": "a"}
insert {"_id": "d", "n": 1e400}
read missing
count
count lambda d: d["Director"] == "Scott"
query 'lambda d: d["Year"] > 1900' sort 'lambda d: d["Year"]' desc limit 2
query lambda d: d["Year"
explain lambda d: d["Director"] == "Scott"
index create Year
index create Year,Title name=both
index list
index drop Year
index drop Year
readall page 2
configure deny_full_scan=true
count lambda d: d["Title"] == "Alien"
configure deny_full_scan=false
update b {"Year": 1986} if_version=1
update b {"Year": 1987} if_version=1
replace c {"Title": "Cube"}
delete_doc a
delete_doc a
readall
list
clear films --yes
delete films --yes
delete films --yes
"#;

/// Runs the script with these arguments.
fn shell(arguments: &[&str]) -> Output {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let script = directory.path().join("script");
    std::fs::write(&script, SCRIPT).expect("it can be written");
    let path = Path::new(BINARY).with_file_name("psdb");
    let mut command = Command::new(path);
    command.args(arguments).args(["-o", "json", "--keep-going", "--yes", "-f"]).arg(&script);
    for name in ["PSDB_MASTERS", "PSDB_DATA_DIR", "PSDB_DATABASE", "PSDB_OUTPUT"] {
        command.env_remove(name);
    }
    command.output().expect("the shell runs")
}

/// The answers without the parts that differ in each run or with the size of the cluster.
fn comparable(output: &Output) -> Vec<serde_json::Value> {
    fn strip(value: &mut serde_json::Value) {
        match value {
            serde_json::Value::Object(fields) => {
                // A token contains the database and the time at which it expires.
                for name in ["_created_at", "_updated_at", "shards", "bytes", "next_page_token"] {
                    fields.remove(name);
                }
                // The text of this step lists the shards.
                if fields.get("step") == Some(&"shards".into()) {
                    fields.remove("text");
                }
                fields.values_mut().for_each(strip);
            }
            serde_json::Value::Array(items) => items.iter_mut().for_each(strip),
            _ => {}
        }
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let parse = |line: &str| {
        let mut value = serde_json::from_str(line).expect("every answer is one object");
        strip(&mut value);
        value
    };
    text.lines().map(parse).collect()
}

/// Every command of the script prints the same on a cluster and on an embedded database.
#[tokio::test(flavor = "multi_thread")]
async fn the_shell_answers_the_same_on_a_cluster_as_embedded() {
    let path = Path::new(BINARY).with_file_name("psdb");
    if !path.exists() {
        println!(
            "SKIPPED shell::the_shell_answers_the_same_on_a_cluster_as_embedded: {} is not built",
            path.display()
        );
        return;
    }

    let cluster = Processes::start(1, 3, 4).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("ready")).await;
    client.delete_database("ready").await.expect("it is deleted");

    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().display().to_string();
    let masters = format!("{},{}", cluster.clients["m1"], cluster.clients["w3"]);
    let embedded = shell(&["--data-dir", &data]);
    let remote = shell(&["--masters", &masters]);

    let said = String::from_utf8_lossy(&remote.stderr);
    assert_eq!(remote.status.code(), embedded.status.code(), "{said}");
    let embedded = comparable(&embedded);
    let remote = comparable(&remote);
    assert!(embedded.len() >= 20, "{} answers", embedded.len());
    for (embedded, remote) in embedded.iter().zip(&remote) {
        assert_eq!(remote, embedded);
    }
    assert_eq!(remote.len(), embedded.len());

    // Without a cluster the shell has exit code 5.
    let unreachable = shell(&["--masters", "127.0.0.1:1", "--timeout", "300ms"]);
    let errors = String::from_utf8_lossy(&unreachable.stderr);
    assert_eq!(unreachable.status.code(), Some(5), "{errors}");
}

/// `psdb verify` finds a cluster without faults correct, and has used its transactions for that.
#[tokio::test(flavor = "multi_thread")]
async fn verify_judges_registers_and_transfers() {
    let path = Path::new(BINARY).with_file_name("psdb");
    if !path.exists() {
        println!("SKIPPED shell::verify_judges_registers_and_transfers: the shell is not built");
        return;
    }

    let cluster = Processes::start(1, 3, 4).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("ready").shards(4)).await;
    client.snapshot(["ready"]).await.expect("all shards have transactions");

    // A busy machine may answer too little in a short time.
    for time in ["2s", "10s", "60s"] {
        let mut verify = Command::new(&path);
        verify.args(["-o", "json", "verify", "--masters", &cluster.clients["m1"], "--for", time]);
        let output = verify.output().expect("the shell runs");
        if output.status.code() != Some(5) {
            let answer = &comparable(&output)[0];
            assert_eq!(answer["verdict"], "correct", "{answer}");
            assert!(answer["transfers"].as_u64() > Some(0), "{answer}");
            return;
        }
    }
    panic!("every verdict is inconclusive");
}
