//! Proves that a node ends soon after SIGTERM with exit code 0, whatever its clients do, and that a
//! client which has already sent a query still gets the whole response.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use psdb::internal::wire::status::reason_of;
use psdb::proto::v1;
use psdb::proto::v1::database_service_client::DatabaseServiceClient;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::proto::v1::lock_service_client::LockServiceClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

use super::metrics::node;
use super::support::deadline::{eventually, in_time};
use super::support::processes::{BINARY, Process, Processes, channel};

/// How long a step of a test may take.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node may take to end. On an idle machine it takes less than a second.
const MAX_STOP_TIME: Duration = Duration::from_secs(5);
/// More documents than the buffers of a connection can hold, so that a part of the response is not
/// yet sent when the node stops.
const DOCUMENTS: usize = 4_000;
const DOCUMENT_BYTES: usize = 2_000;

/// What clients keep open at a node without a running request.
struct Idle {
    _silent: Vec<TcpStream>,
    _kept_alive: TcpStream,
    _half_asked: TcpStream,
    _channel: Channel,
    _upload: mpsc::Sender<v1::InsertDocumentsRequest>,
    _watch: Streaming<tonic_health::pb::HealthCheckResponse>,
    _client: psdb::Client,
}

async fn connect(address: &str) -> TcpStream {
    TcpStream::connect(address).await.expect("the node listens there")
}

impl Idle {
    /// Opens a connection of each kind to a node.
    async fn at(node: &Process) -> Idle {
        // Connections that send nothing.
        let mut silent = Vec::new();
        for listener in ["clients", "peers", "metrics"] {
            if node.ready.contains(listener) {
                silent.push(connect(&node.address(listener)).await);
            }
        }

        // A metrics connection that stays open after its response, and one with half a request.
        let metrics = node.address("metrics");
        let mut kept_alive = connect(&metrics).await;
        let request = format!("GET /metrics HTTP/1.1\r\nHost: {metrics}\r\n\r\n");
        kept_alive.write_all(request.as_bytes()).await.expect("it is sent");
        let read = kept_alive.read(&mut [0; 16]).await;
        assert!(read.expect("it is answered") > 0);
        let mut half_asked = connect(&metrics).await;
        half_asked.write_all(b"GET /metrics HT").await.expect("it is sent");

        // A gRPC connection that watches the node's health.
        let clients = node.address("clients");
        let channel = channel(&clients).await;
        let list = v1::ListDatabasesRequest::default();
        let mut databases = DatabaseServiceClient::new(channel.clone());
        databases.list_databases(list).await.expect("it lists databases");
        let mut health = tonic_health::pb::health_client::HealthClient::new(channel.clone());
        let watch = health.watch(tonic_health::pb::HealthCheckRequest::default()).await;
        let mut watch = watch.expect("it can be watched").into_inner();
        watch.message().await.expect("it serves");

        // An upload that never ends.
        let (upload, parts) = mpsc::channel(1);
        let mut documents = DocumentServiceClient::new(channel.clone());
        tokio::spawn(async move {
            let _cut = documents.insert_documents(ReceiverStream::new(parts)).await;
        });
        let database = "items".into();
        let part = v1::InsertDocumentsRequest { database, ..Default::default() };
        upload.send(part).await.expect("it is sent");

        // Our own client.
        let client = psdb::connect(&format!("psdb://{clients}")).await.expect("it answers");
        client.masters().await.expect("the masters answer");

        Idle {
            _silent: silent,
            _kept_alive: kept_alive,
            _half_asked: half_asked,
            _channel: channel,
            _upload: upload,
            _watch: watch,
            _client: client,
        }
    }
}

/// Fills a database, and acquires the lock for which others wait.
async fn prepare(client: &psdb::Client) {
    let items = client.database("items");
    let document = |n| serde_json::json!({"n": n, "text": "x".repeat(DOCUMENT_BYTES)});
    items.insert_many((0..DOCUMENTS).map(document)).await.expect("inserts");
    let lock = client.lock("held").ttl(Duration::from_hours(1));
    let _kept = lock.acquire().await.expect("it is free");
}

type Claim = JoinHandle<Result<Response<v1::AcquireLockResponse>, Status>>;

/// Starts a client that waits for a lock, and returns when the claim is in the queue.
async fn claim(address: &str, client: &psdb::Client) -> Claim {
    let queued = || async {
        let locks = client.locks().await.map_err(|error| error.to_string())?;
        Ok::<u64, String>(locks.iter().map(|lock| lock.waiting).sum())
    };
    let before = eventually("locks are listed", TIMEOUT, queued).await;

    let mut locks = LockServiceClient::new(channel(address).await);
    let wait_millis = 3_600_000;
    let claim = v1::AcquireLockRequest { name: "held".into(), wait_millis, ..Default::default() };
    let claim = tokio::spawn(async move { locks.acquire_lock(claim).await });

    eventually("the claim is in the queue", TIMEOUT, || async {
        let now = queued().await?;
        if now > before { Ok(()) } else { Err(format!("{now} wait")) }
    })
    .await;
    claim
}

/// The response to a query, of which only the first part was read.
async fn reading(address: &str) -> (usize, Streaming<v1::QueryDocumentsResponse>) {
    // With a small window, most of the response waits at the node.
    let endpoint = Channel::from_shared(format!("http://{address}")).expect("it is an address");
    let endpoint = endpoint.initial_stream_window_size(64 << 10);
    let connected = endpoint.connect().await.expect("the node listens there");

    let database = "items".into();
    let all = v1::QueryDocumentsRequest { database, ..Default::default() };
    let answer = DocumentServiceClient::new(connected).query_documents(all).await;
    let mut answer = answer.expect("it answers").into_inner();
    let first = answer.message().await.expect("it is sent").expect("there are documents");
    (first.documents.len(), answer)
}

/// Stops a node that has clients of every kind, and checks that they are answered and that it ends
/// in time.
async fn stop(node: &mut Process, client: &psdb::Client) {
    let address = node.address("clients");
    let idle = Idle::at(node).await;
    let claim = claim(&address, client).await;
    let (mut read, mut answer) = reading(&address).await;

    let begun = Instant::now();
    node.signal("-TERM");

    // The client that waits for a lock gets an error at once, so that it can ask another node.
    let refused = claim.await.expect("it does not panic").expect_err("another has the lock");
    let refused_after = begun.elapsed();
    assert_eq!(reason_of(&refused).as_deref(), Some("SHUTTING_DOWN"), "{refused:?}");

    eventually("the node listens no more", TIMEOUT, || async {
        TcpStream::connect(&address).await.map_or(Ok(()), |_| Err("it does"))
    })
    .await;
    while let Some(part) = answer.message().await.expect("the rest arrives") {
        read += part.documents.iter().filter(|document: &&Bytes| !document.is_empty()).count();
    }
    assert_eq!(read, DOCUMENTS);

    let status = node.end().await;
    let took = begun.elapsed();
    println!("{}: the claim ended after {refused_after:?}, the node after {took:?}", node.ready);
    assert_eq!(status.code(), Some(0), "{}", node.errors());
    assert!(took < MAX_STOP_TIME, "it took {took:?}");
    drop(idle);
}

/// A master and a worker end in time with clients of every kind.
#[tokio::test(flavor = "multi_thread")]
async fn masters_and_workers_end_in_time_whatever_their_clients_do() {
    let mut cluster = Processes::start(1, 1, 2).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("items").shards(2)).await;
    prepare(&client).await;
    for name in ["w1", "m1"] {
        stop(cluster.node(name), &client).await;
        cluster.start_all().await;
        let items = client.database("items");
        let serves = || items.count("lambda d: True").into_future();
        eventually("the cluster serves again", TIMEOUT, serves).await;
    }
}

/// A dev cluster ends in time with clients of every kind.
#[tokio::test(flavor = "multi_thread")]
async fn a_dev_cluster_ends_in_time_whatever_its_clients_do() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let data = directory.path().join("data");
    let arguments = format!(
        "dev --listen 127.0.0.1:0 --metrics-listen 127.0.0.1:0 --shards 2 --data-dir {}",
        data.display()
    );
    let mut dev = node(&arguments, directory.path());
    dev.start().await;

    let client = psdb::connect(&format!("psdb://{}", dev.address("clients"))).await;
    let client = client.expect("it answers");
    client.create_database("items").shards(2).await.expect("it is created");
    prepare(&client).await;
    stop(&mut dev, &client).await;
}

/// A second SIGTERM ends a node that still sends a response.
#[tokio::test]
async fn a_second_signal_ends_a_node_that_still_waits_for_its_clients() {
    in_time("the node ends", Duration::from_secs(3), stop_with_repeated_signals).await;
}

/// Stops a node that still sends a response, and returns how long it took to end.
async fn stop_with_repeated_signals() -> Duration {
    let cluster = Processes::start(1, 1, 2).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("items").shards(2)).await;
    prepare(&client).await;
    let (_read, answer) = reading(&cluster.clients["m1"]).await;
    let mut cluster = cluster;
    let master = cluster.node("m1");

    let begun = Instant::now();
    master.signal("-TERM");
    // The node ignores further signals soon after the first one, so the test repeats them.
    let ended = eventually("it ends", TIMEOUT, || {
        master.signal("-TERM");
        let ended = master.try_end();
        async move { ended.ok_or("it still runs") }
    })
    .await;

    let took = begun.elapsed();
    assert_eq!(ended.code(), Some(0), "{}", master.errors());
    drop(answer);
    took
}

/// A node ends in time although all its threads hang: its log is not read any more, so each thread
/// waits until it can write a line.
#[tokio::test]
async fn a_node_all_of_whose_threads_hang_ends_in_time() {
    let mut dev = Command::new(BINARY)
        .args(["dev", "--listen", "127.0.0.1:0"])
        .env("PSDB_LOG", "trace,openraft=trace")
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    let mut log = BufReader::new(dev.stderr.take().expect("it is piped"));
    let mut line = String::new();
    while !line.contains("psdb_core") {
        line.clear();
        assert!(log.read_line(&mut line).expect("it is text") > 0, "the node has ended");
    }

    let begun = Instant::now();
    let sent = Command::new("kill").arg("-TERM").arg(dev.id().to_string()).status();
    assert!(sent.expect("kill can be run").success());
    let status = eventually("the process ends", TIMEOUT, || {
        let ended = dev.try_wait().expect("it can be waited for");
        async move { ended.ok_or("it still runs") }
    })
    .await;
    let took = begun.elapsed();
    println!("it took {took:?}");
    assert_eq!(status.code(), Some(0));
    // Container managers kill a process after ten seconds.
    assert!(took < Duration::from_secs(8), "it took {took:?}");
    drop(log);
}
