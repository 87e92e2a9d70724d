//! Proves that thousands of clients which wait for locks at a node do not disturb it: its
//! heartbeats reach the masters, and writes through it stay fast.

use std::time::{Duration, Instant};

use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::proto::v1::lock_service_client::LockServiceClient;
use tokio::task::JoinSet;
use tonic::Code;

use super::metrics::{scrape, sum};
use super::support::deadline::eventually;
use super::support::processes::{Processes, channel};

/// How many clients wait.
const CLAIMS: usize = 3_000;
/// How many of them wait for one lock. A queue has room for twice as many, since the claim of a
/// call that has failed stays there for a moment, beside that of its retry.
const CLAIMS_PER_LOCK: usize = 125;
/// How many connections they share.
const CONNECTIONS: usize = 4;
/// How long all of them may take to be in their queues, on a busy machine.
const QUEUE_TIMEOUT: Duration = Duration::from_mins(5);
/// How long the node is watched. Waiting clients ask again every two seconds, and masters treat a
/// worker as dead after ten seconds without a heartbeat.
const WATCH_TIME: Duration = Duration::from_secs(12);
/// How long a write may take, and how old the last heartbeat may be.
const MAX_DELAY: Duration = Duration::from_secs(9);

/// The name of the lock that this claim waits for.
fn lock_of(claim: usize) -> String {
    format!("l{}", claim / CLAIMS_PER_LOCK)
}

/// While 3,000 clients wait for locks at a worker, its writes and heartbeats continue, and every
/// client keeps its place.
#[tokio::test(flavor = "multi_thread")]
async fn thousands_of_waiting_clients_cut_their_worker_off_from_nothing() {
    let cluster = Processes::start(1, 1, 2).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("items").shards(2)).await;

    // Take all locks, so that every claim has to wait.
    let mut held = Vec::new();
    for first in (0..CLAIMS).step_by(CLAIMS_PER_LOCK) {
        let lock = client.lock(&lock_of(first)).ttl(Duration::from_hours(1));
        held.push(lock.acquire().await.expect("it is free"));
    }

    // All clients wait at the worker.
    let worker = &cluster.clients["w1"];
    let mut waiting = JoinSet::new();
    for connection in 0..CONNECTIONS {
        let locks = LockServiceClient::new(channel(worker).await);
        for claim in (connection..CLAIMS).step_by(CONNECTIONS) {
            let mut locks = locks.clone();
            let name = lock_of(claim);
            let wait_millis = 3_600_000;
            let claim = v1::AcquireLockRequest { name, wait_millis, ..Default::default() };
            waiting.spawn(async move {
                loop {
                    // A busy node may refuse some of them at the beginning.
                    match locks.acquire_lock(claim.clone()).await {
                        Err(status) if status.code() != Code::ResourceExhausted => {}
                        answer => return answer,
                    }
                }
            });
        }
    }

    eventually("all claims are in their queues", QUEUE_TIMEOUT, || async {
        let locks = client.locks().await.map_err(|error| error.to_string())?;
        let count: u64 = locks.iter().map(|lock| lock.waiting).sum();
        if count == CLAIMS as u64 { Ok(()) } else { Err(format!("{count} wait")) }
    })
    .await;

    // Other clients write through the worker, and its heartbeats reach the masters.
    let mut documents = DocumentServiceClient::new(channel(worker).await);
    let metrics = cluster.nodes["w1"].address("metrics");
    let begun = Instant::now();
    let mut writes = 0;
    let mut slowest = Duration::ZERO;
    let mut oldest = 0.0;
    while begun.elapsed() < WATCH_TIME {
        let asked = Instant::now();
        let insert = v1::InsertDocumentRequest {
            database: "items".into(),
            document: "{}".into(),
            ..Default::default()
        };

        documents.insert_document(insert).await.expect("it is written");
        writes += 1;
        slowest = asked.elapsed().max(slowest);
        let age = sum(&scrape(&metrics).await, "psdb_heartbeat_age_seconds", "");
        oldest = f64::max(age, oldest);
        assert!(slowest < MAX_DELAY && oldest < MAX_DELAY.as_secs_f64(), "{slowest:?}, {oldest} s");
    }
    println!("{writes} writes, the slowest in {slowest:?}; a heartbeat was {oldest} s ago at most");

    // No claim was lost: all of them wait, and a released lock is granted to one of them.
    let ended = waiting.try_join_next();
    assert!(ended.is_none(), "one of them does not wait: {ended:?}");
    held.pop().expect("the last lock").release().await.expect("it is released");
    let granted = tokio::time::timeout(QUEUE_TIMEOUT, waiting.join_next()).await;
    let granted = granted.expect("soon").expect("one of them").expect("it does not panic");
    let lock = granted.expect("it is granted").into_inner().lock.expect("a lock");
    assert_eq!(lock.name, lock_of(CLAIMS - 1));
}
