//! Proves that the single reads and writes of a busy client share requests, and that each of them
//! has the result that it would have alone.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use psdb_core::cluster::invariants::Invariants;
use psdb_core::internal::codec::wire;
use psdb_core::internal::env::{Disk as _, OpenMode};
use psdb_core::internal::protocol::{Framed, ShardRequest};
use psdb_core::internal::transport::{BoxFuture, Message, Service, Transport, TransportError};
use psdb_core::{Address, Client, ClientOptions, Cluster, Database, DocumentId, Error, Outcome};
use serde_json::json;

use crate::outcomes::one_and_one;
use crate::{heal_and_check, three_and_three};

const CALLS: usize = 60;

/// Watches the requests of a client to shards.
#[derive(Debug)]
struct Watched {
    inner: Arc<dyn Transport>,
    /// Whether shards cannot read the requests for shared reads, as in an earlier release.
    is_old: bool,
    requests: AtomicUsize,
    largest_reply: AtomicUsize,
}

impl Transport for Watched {
    fn call(
        &self,
        to: &Address,
        mut message: Message,
    ) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        if message.service == Service::Shard {
            self.requests.fetch_add(1, Ordering::Relaxed);
            if self.is_old
                && matches!(
                    Framed::from_frame(&message.body),
                    Ok(ShardRequest::Get { may_end_early: true, .. } | ShardRequest::Lookups(_))
                )
            {
                message.body = wire::encode(&u32::MAX);
            }
        }
        Box::pin(self.inner.call(to, message).inspect(|reply| {
            self.largest_reply.fetch_max(reply.as_ref().map_or(0, Bytes::len), Ordering::Relaxed);
        }))
    }
}

async fn watched_notes(cluster: &Cluster, is_old: bool) -> (Database, Arc<Watched>) {
    cluster.delay(Duration::from_millis(2));
    let inner = cluster.transport("busy");
    let watched = Arc::new(Watched { inner, is_old, requests: 0.into(), largest_reply: 0.into() });
    let masters = vec![Address::from("master-1")];
    let client =
        Client::new(cluster.env().clone(), watched.clone(), masters, ClientOptions::default());

    // After this the client knows the way.
    let notes = client.database("notes");
    notes.get(&id(0)).await.expect("reads");
    (notes, watched)
}

fn id(number: usize) -> DocumentId {
    format!("note-{number}").into()
}

async fn insert(notes: &Database, number: usize) -> Result<(), Error> {
    notes.insert_one(&json!({"_id": id(number).as_str(), "n": number})).await.map(drop)
}

/// Reads all notes at once. Returns the numbers of those that exist.
async fn existing(notes: &Database) -> Vec<usize> {
    let read = |number| async move {
        let found = notes.get(&id(number)).await.expect("reads")?;
        assert_eq!(found.get("n"), Some((number as i64).into()));
        Some(number)
    };
    join_all((0..CALLS).map(read)).await.into_iter().flatten().collect()
}

#[tokio::test(start_paused = true)]
async fn calls_share_requests_and_each_gets_its_own_answer() {
    let cluster = one_and_one(1).await;
    let (notes, watched) = watched_notes(&cluster, false).await;
    insert(&notes, 30).await.expect("inserts");
    assert_eq!(existing(&notes).await, [30]);

    let inserted = join_all((0..CALLS).map(|number| insert(&notes, number))).await;
    for (number, result) in inserted.into_iter().enumerate() {
        assert_eq!(result.err(), (number == 30).then(|| Error::DocumentExists { id: id(30) }));
    }
    assert_eq!(existing(&notes).await.len(), CALLS);

    let requests = watched.requests.load(Ordering::Relaxed);
    assert!(requests < CALLS, "{requests} requests for three times {CALLS} calls");
}

#[tokio::test(start_paused = true)]
async fn large_documents_and_old_leaders_are_read_too() {
    let cluster = one_and_one(2).await;
    let text = "x".repeat(100_000);
    let documents = (0..CALLS).map(|n| json!({"_id": id(n).as_str(), "n": n, "text": text}));
    cluster.client().database("notes").insert_all(documents).await.expect("inserts");

    for (is_old, limit) in [(false, 1_200_000), (true, 101_000)] {
        let (notes, watched) = watched_notes(&cluster, is_old).await;
        assert_eq!(existing(&notes).await.len(), CALLS);
        assert!(watched.largest_reply.load(Ordering::Relaxed) < limit, "{watched:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_refuses_inserts_but_not_the_deletions_between_them() {
    let cluster = one_and_one(3).await;
    let (notes, _) = &watched_notes(&cluster, false).await;
    join_all((0..CALLS).map(|number| insert(notes, number))).await;
    // Another file leaves 3 MiB of a reserve of 4.
    let disk = cluster.fail_disk("worker-1").await.expect("a simulated disk");
    disk.set_capacity(Some(64 << 20));
    let other = disk.open("/other".as_ref(), OpenMode::Create).expect("creates");
    other.set_len(61 << 20).expect("fits");
    cluster.env().sleep(Duration::from_secs(1)).await;

    let both = |number| async move {
        tokio::join!(insert(notes, CALLS + number), notes.delete_one(&id(number)).into_future())
    };
    for (inserted, deleted) in join_all((0..CALLS).map(both)).await {
        assert!(matches!(inserted, Err(Error::DiskFull { .. })), "{inserted:?}");
        deleted.expect("deletes");
    }
}

#[tokio::test(start_paused = true)]
async fn callers_that_give_up_are_left_out_and_stop_no_other() {
    let cluster = one_and_one(4).await;
    let (notes, _) = watched_notes(&cluster, false).await;
    let mut calls: Vec<_> = (0..CALLS).map(|number| Box::pin(insert(&notes, number))).collect();
    assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));

    // The call that has opened the batch is among these.
    calls.drain(..40);
    assert!(join_all(calls).await.iter().all(Result::is_ok));

    // The first calls were sent at once, so they may have arrived.
    let mut found = existing(&notes).await;
    found.retain(|number| *number >= 10);
    assert_eq!(found, (40..CALLS).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn each_call_keeps_its_time_limit() {
    let cluster = &one_and_one(5).await;
    cluster.crash("worker-1").await.expect("crashes");

    join_all((0..CALLS).map(|number| async move {
        let limit = Duration::from_secs([1, 9][number % 2]);
        let notes = cluster.client().with_timeout(limit).database("notes");
        let begun = cluster.env().instant();
        let error = insert(&notes, number).await.expect_err("there is no worker");

        let took = cluster.env().instant().elapsed_since(begun);
        assert!(limit / 2 < took && took <= limit, "{took:?} of {limit:?}");
        assert_eq!(error.outcome(), Outcome::NotApplied, "{error}");
    }))
    .await;
}

#[tokio::test(start_paused = true)]
async fn under_faults_each_write_is_applied_once_and_no_read_is_old() {
    const ROUNDS: u64 = 25;
    for seed in 0..4 {
        let cluster = three_and_three(seed).shards(1).start().await.expect("starts");
        let client = cluster.client().with_timeout(Duration::from_mins(10));
        let notes = &client.create_database("notes").await.expect("creates");
        insert(notes, 0).await.expect("inserts");
        cluster.delay(Duration::from_millis(20));
        cluster.drop_percent(5);
        cluster.duplicate_percent(10);

        let acknowledged = &AtomicU64::new(1);
        let write_and_read = |_| async move {
            for round in 0..ROUNDS {
                let updated = notes.update_one(&id(0), &json!({"n": round})).await;
                acknowledged.fetch_max(updated.expect("updates").version, Ordering::Relaxed);
                let before = acknowledged.load(Ordering::Relaxed);
                let read = notes.get(&id(0)).await.expect("reads").expect("exists");
                assert!(read.version() >= before, "seed {seed}");
            }
        };
        let crashes = async {
            for worker in ["worker-1", "worker-2", "worker-3"] {
                cluster.env().sleep(Duration::from_millis(300)).await;
                cluster.crash(worker).await.expect("crashes");
                cluster.env().sleep(Duration::from_secs(2)).await;
                cluster.restart(worker).await.expect("restarts");
            }
        };
        tokio::join!(join_all((0..CALLS).map(write_and_read)), crashes);

        heal_and_check(&cluster, &mut Invariants::default()).await;
        let last = notes.get(&id(0)).await.expect("reads").expect("exists");
        assert_eq!(last.version(), 1 + CALLS as u64 * ROUNDS, "seed {seed}");
    }
}

#[test]
fn a_runtime_that_stops_does_not_delay_the_calls_of_another() {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime")
    };
    let running = runtime();
    let cluster = running.block_on(one_and_one(6));
    let (notes, _) = running.block_on(watched_notes(&cluster, false));

    // This runtime opens a batch at the same virtual time, and never runs its task.
    let stopped = runtime();
    let now = running.block_on(async { tokio::time::Instant::now() });
    let now = stopped.block_on(async {
        tokio::time::sleep_until(now).await;
        tokio::time::Instant::now()
    });
    let mut calls: Vec<_> = (1..CALLS).map(|number| Box::pin(insert(&notes, number))).collect();
    let entered = stopped.enter();
    assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
    drop(entered);

    running.block_on(async {
        tokio::time::sleep_until(now).await;
        let inserted = cluster.env().timeout(Duration::from_secs(1), insert(&notes, 0)).await;
        inserted.expect("does not wait").expect("inserts");
    });
}
