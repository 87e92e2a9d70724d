//! Proves that workers can start at other addresses, also at those of each other and with TLS:
//! every shard gets a leader again, and clients that were connected before find the workers.

use std::time::Duration;

use psdb::Client;
use serde_json::json;

use super::support::certificates::Certificates;
use super::support::deadline::eventually;
use super::support::processes::{Processes, free_ports};

const STEP_TIMEOUT: Duration = Duration::from_secs(40);
const WORKERS: [&str; 3] = ["w1", "w2", "w3"];
const DOCUMENTS: u64 = 20;

/// Kills all workers, and starts them at these peer addresses and at new client addresses.
async fn move_workers(cluster: &mut Processes, peers: [String; 3]) {
    for ((name, peer), client) in WORKERS.into_iter().zip(peers).zip(new_addresses()) {
        let old_peer = cluster.peers.insert(name.into(), peer.clone()).expect("it had one");
        let old_client = cluster.clients.insert(name.into(), client.clone()).expect("it had one");
        let node = cluster.node(name);
        node.kill();
        node.remove_arguments(&["--peer-listen", &old_peer]);
        node.remove_arguments(&["--listen", &old_client]);
        node.add_flags(&["--peer-listen", &peer, "--listen", &client]);
    }
    cluster.start_all().await;
}

fn new_addresses() -> [String; 3] {
    let ports = free_ports(3);
    [0, 1, 2].map(|n| format!("127.0.0.1:{}", ports[n]))
}

/// Waits until the client reaches every node, and checks the documents.
async fn check_serves(client: &Client) {
    eventually("the cluster is healthy", STEP_TIMEOUT, || async {
        let status = client.status().await.map_err(|error| error.to_string())?;
        if status.is_healthy() { Ok(()) } else { Err(format!("{:?}", status.problems)) }
    })
    .await;
    assert_eq!(client.database("notes").count_all().await.expect("counts").count, DOCUMENTS);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_workers_start_at_new_addresses_and_then_at_those_of_each_other() {
    let certificates = Certificates::make();
    let mut cluster = Processes::describe(1, 3, 2);
    for (name, node) in &mut cluster.nodes {
        node.add_arguments(certificates.flags(name));
    }
    cluster.start_all().await;
    let connector = |cluster: &Processes| certificates.connector(&cluster.clients["m1"]);
    let client = connector(&cluster).connect().await.expect("connects");
    let create = || client.create_database("notes").shards(2).into_future();
    let notes = eventually("the cluster serves", STEP_TIMEOUT, create).await;
    notes.insert_many((0..DOCUMENTS).map(|n| json!({"n": n}))).await.expect("inserts");

    // One worker has started more often than the one that takes its address later.
    for _ in 0..2 {
        cluster.node("w1").kill();
        cluster.node("w1").start().await;
    }
    move_workers(&mut cluster, new_addresses()).await;
    check_serves(&client).await;

    let rotated = ["w2", "w3", "w1"].map(|name| cluster.peers[name].clone());
    move_workers(&mut cluster, rotated).await;
    check_serves(&client).await;
    check_serves(&connector(&cluster).connect().await.expect("connects")).await;
}
