//! Proves what a transaction of the shell does when another client of the same database writes.

use psdb::{Client, Cluster};
use serde_json::{Value, json};

use super::stage::{Captured, settings};
use crate::connection::ShellConnection;
use crate::failure::Failure;
use crate::output::Output;
use crate::parse;
use crate::run::Runner;

/// A person at a shell.
pub(super) struct Session(pub(super) Runner, Captured);

impl Session {
    pub(super) fn new(client: Client) -> Session {
        let out = Captured::default();
        let output = Output::new(&settings(&[]), Box::new(out.clone()), Box::new(std::io::sink()));
        Session(
            Runner::new(ShellConnection::of_client(client), output, Some("bank".into()), true),
            out,
        )
    }

    /// Runs commands, and returns the last line of their answers, or the first exit code.
    pub(super) async fn run(&mut self, lines: &[&str]) -> Result<Value, u8> {
        for line in lines {
            let command = parse::line(line).expect("valid").expect("a command");
            if let Err(failure) = Box::pin(self.0.run(command)).await {
                self.0.after_failure(&failure, false);
                return Err(failure.exit().0);
            }
        }
        Ok(serde_json::from_str(self.1.text().lines().last().expect("an answer")).expect("JSON"))
    }
}

const ADD: &str = "update a lambda d: {'n': d['n'] + 1}";

async fn two_sessions() -> (Cluster, Session, Session) {
    let cluster = Cluster::memory().await.expect("it starts");
    let bank = cluster.client().create_database("bank").shards(2).await.expect("created");
    bank.insert_json(r#"{"_id": "a", "n": 0}"#).await.expect("inserted");
    let (one, other) = (Session::new(cluster.client()), Session::new(cluster.client()));
    (cluster, one, other)
}

#[tokio::test]
async fn a_conflict_has_exit_code_7_and_the_next_attempt_loses_no_update() {
    let (_cluster, mut one, mut other) = two_sessions().await;
    // A commit finds the conflict, or a read before it.
    for (round, finder) in [(1, "commit"), (2, "count")] {
        one.run(&["begin", ADD]).await.expect("it writes");
        other.run(&[ADD]).await.expect("nothing is locked");
        assert_eq!(one.run(&[finder]).await, Err(7), "{finder}");
        assert!(one.0.transactions.conflicted.is_some(), "the next one queues");
        if finder != "commit" {
            assert_eq!(one.0.transaction_state(), Some("aborted"));
            assert!(one.run(&["delete_doc a"]).await.is_err());
        }

        let read = one.run(&["begin", ADD, "commit", "read a"]).await.expect("it commits");
        assert_eq!(read["n"], json!(2 * round));
    }
}

#[tokio::test]
async fn a_read_only_transaction_keeps_its_snapshot() {
    let (_cluster, mut one, mut other) = two_sessions().await;
    one.run(&["begin read only"]).await.expect("it begins");
    other.run(&[ADD]).await.expect("writers do not wait");
    assert_eq!(one.run(&["read a"]).await.expect("found")["n"], 0);
    assert_eq!(one.run(&["commit", "read a"]).await.expect("found")["n"], 1);
}

#[tokio::test]
async fn an_interrupted_command_aborts_its_transaction() {
    let (_cluster, mut one, _) = two_sessions().await;
    one.run(&["begin", ADD]).await.expect("it writes");
    one.0.after_failure(&Failure::Interrupted, false);
    assert_eq!(one.run(&["commit"]).await, Err(1));
    assert_eq!(one.run(&["read a"]).await.expect("found")["n"], 0);
}
