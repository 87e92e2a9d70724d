//! Proves that the largest document goes through a link of 20 Mbit/s to a node and back, and that a
//! connection which is busy with several large documents is not taken for dead.
//!
//! The link is a task between the client and the nodes that limits the bytes per second.

use std::time::Duration;

use psdb::client::{ClientOptions, ConnectOptions};
use psdb::{Client, Document};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep_until};

use super::support::processes::Processes;

/// 20 Mbit/s.
const BYTES_PER_SECOND: f64 = 2_500_000.0;
/// The size of a socket's buffer, so that it holds little more than the link carries.
const BUFFER_BYTES: u32 = 256 << 10;
/// How much lost time the link makes up. Otherwise a busy machine, which wakes it late, slows it.
const CATCH_UP: Duration = Duration::from_millis(100);
/// How long requests may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

/// Listens at a new address, and forwards to `target` at the speed of the link. Returns the
/// address.
fn link_to(target: &str) -> String {
    let socket = TcpSocket::new_v4().expect("there are sockets");
    socket.set_recv_buffer_size(BUFFER_BYTES).expect("it can be set");
    socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a port is free");
    let listener = socket.listen(16).expect("it can be listened to");
    let address = listener.local_addr().expect("it is bound").to_string();
    let target = target.to_owned();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let Ok(node) = TcpStream::connect(&target).await else { continue };
            let (from_client, to_client) = client.into_split();
            let (from_node, to_node) = node.into_split();
            tokio::spawn(carry(from_client, to_node));
            tokio::spawn(carry(from_node, to_client));
        }
    });
    address
}

/// Forwards bytes in one direction at the speed of the link.
async fn carry(
    mut from: impl tokio::io::AsyncRead + Unpin,
    mut to: impl tokio::io::AsyncWrite + Unpin,
) {
    let mut bytes = vec![0; 16 << 10];
    let mut free = Instant::now();
    while let Ok(count @ 1..) = from.read(&mut bytes).await {
        free = free.max(Instant::now() - CATCH_UP)
            + Duration::from_secs_f64(count as f64 / BYTES_PER_SECOND);
        sleep_until(free).await;
        if to.write_all(&bytes[..count]).await.is_err() {
            return;
        }
    }
}

/// A client that reaches every node through a slow link.
async fn distant(cluster: &Processes) -> Client {
    let mut links = Vec::new();
    for address in cluster.clients.values() {
        links.push(link_to(address));
    }

    let client = ClientOptions { timeout: REQUEST_TIMEOUT, ..ClientOptions::default() };
    let options = ConnectOptions { client, ..ConnectOptions::default() };
    let url = format!("psdb://{}", links.join(","));
    psdb::Connector::new(&url).options(options).connect().await.expect("a node answers")
}

/// A document of 16 MB and six of 4 MB at once are inserted through a slow link.
#[tokio::test(flavor = "multi_thread")]
async fn large_documents_go_through_a_slow_link() {
    let cluster = Processes::start(1, 1, 1).await;
    cluster.serving(&["m1", "w1"], |client| client.create_database("notes")).await;
    let notes = distant(&cluster).await.database("notes");

    // The largest document, there and back.
    let text = "x".repeat((16 << 20) - 1_000);
    let begun = Instant::now();
    let inserted = notes.insert_one(&serde_json::json!({"text": text})).await.expect("inserts");
    let took = begun.elapsed();
    assert!(took > Duration::from_secs(6), "the link is slow: {took:?}");
    let read: Document = notes.get(&inserted.id).await.expect("reads").expect("is there");
    assert_eq!(read.version(), 1);

    // Several large documents at once.
    let text = "x".repeat(4 << 20);
    let insert = |_| {
        let notes = notes.clone();
        let document = serde_json::json!({"text": text});
        tokio::spawn(async move { notes.insert_one(&document).await })
    };
    for inserted in (0..6).map(insert).collect::<Vec<_>>() {
        inserted.await.expect("does not panic").expect("inserts beside others");
    }
    println!("all inserted within {:?}", begun.elapsed());
}
