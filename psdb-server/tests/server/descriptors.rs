//! Proves that a node accepts as many connections as the system allows, refuses more before it runs
//! out of open files itself, and continues to serve.

use std::io::Read as _;
use std::net::TcpStream;
use std::time::Duration;

use serde_json::json;

use super::support::deadline::eventually;
use super::support::processes::{Place, Processes, free_ports, names};

/// The soft and the hard limit of open files.
const OPEN_FILE_LIMITS: (usize, usize) = (100, 400);
/// How long the node may take to close or accept connections.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A master and a worker that are started with low limits.
async fn limited() -> Processes {
    let script = format!(
        "ulimit -Sn {0} && ulimit -Hn {1} && exec \"$@\"",
        OPEN_FILE_LIMITS.0, OPEN_FILE_LIMITS.1
    );
    let command = ["sh", "-c", script.as_str(), "sh"].map(str::to_owned).to_vec();
    let mut ports = free_ports(4).into_iter();
    let mut address = || format!("127.0.0.1:{}", ports.next().expect("one for each"));
    let places = names(1, 1).into_iter().map(|name| {
        (name, Place { command: command.clone(), clients: address(), peers: address() })
    });
    Processes::start_at(places.collect(), 1).await
}

/// How many of these connections the node has closed.
fn closed(connections: &[TcpStream]) -> usize {
    let is_closed = |connection: &&TcpStream| {
        let mut connection = *connection;
        connection.set_nonblocking(true).expect("it is a socket");
        loop {
            match connection.read(&mut [0; 64]) {
                // The first bytes that the server sends.
                Ok(read) if read > 0 => {}
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return false,
                Ok(_) | Err(_) => return true,
            }
        }
    };
    connections.iter().filter(is_closed).count()
}

/// Hundreds of idle connections do not keep a node from writing its files and serving its clients.
#[tokio::test(flavor = "multi_thread")]
async fn idle_clients_do_not_take_the_descriptors_that_a_node_needs() {
    let mut cluster = limited().await;
    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    let notes = client.database("notes");
    // This connection exists before the idle ones.
    notes.insert_one(&json!({"n": -1})).await.expect("it serves");

    let idle = |count: usize| -> Vec<TcpStream> {
        let connect = |_| TcpStream::connect(&cluster.clients["w1"]).expect("it listens");
        (0..count).map(connect).collect()
    };

    // More connections than the soft limit with which the node was started.
    let first = idle(2 * OPEN_FILE_LIMITS.0);
    cluster.client(&["w1"]).await.list_databases().await.expect("there is room for more");
    assert_eq!(closed(&first), 0);

    // More connections than the hard limit.
    let rest = idle(OPEN_FILE_LIMITS.1);
    eventually("some are refused", TIMEOUT, || {
        let refused = closed(&rest);
        async move { if refused > OPEN_FILE_LIMITS.1 / 2 { Ok(()) } else { Err(refused) } }
    })
    .await;

    // The node can still write some segments of its log, each of which is a new file.
    let text = "x".repeat(10_000);
    for _ in 0..20 {
        notes
            .insert_many((0..50).map(|n| json!({"n": n, "text": text})))
            .await
            .expect("it serves on");
    }
    assert_eq!(closed(&first), 0);

    drop((first, rest));
    eventually("it takes connections again", TIMEOUT, || async {
        let client = psdb::connect(&format!("psdb://{}", cluster.clients["w1"])).await?;
        client.list_databases().await
    })
    .await;
    assert_eq!(notes.count_all().await.expect("counts").count, 1_001);
    assert!(cluster.node("w1").errors().contains("too many connections"));
}
