//! Proves that a short read costs at most one request to each worker and no message between
//! workers, that it is linearizable, and that it has the same result with others as alone.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use psdb_core::internal::protocol::{Framed, Lookup, Lookups, Reply, ShardRequest, ShardResponse};
use psdb_core::internal::raft::Role;
use psdb_core::internal::transport::{BoxFuture, Message, Service, Transport, TransportError};
use psdb_core::internal::types::{DatabaseId, GroupId};
use psdb_core::{
    Address, Client, ClientOptions, Cluster, Database, Document, DocumentId, Error, Result, ShardId,
};
use serde_json::json;

use crate::{TIMEOUT, eventually, three_and_three};

const DOCUMENTS: usize = 60;
const SHARDS: u32 = 6;
const WORKERS: [&str; 3] = ["worker-1", "worker-2", "worker-3"];
const MAJORITY: usize = 2;

/// Counts the requests of a client to shards.
#[derive(Debug)]
struct Counting {
    inner: Arc<dyn Transport>,
    lookups: AtomicUsize,
    others: AtomicUsize,
}

impl Transport for Counting {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        if message.service == Service::Shard {
            match Framed::from_frame(&message.body) {
                Ok(ShardRequest::Level) => {}
                Ok(ShardRequest::Lookups(_)) => {
                    self.lookups.fetch_add(1, Ordering::Relaxed);
                }
                _ => _ = self.others.fetch_add(1, Ordering::Relaxed),
            }
        }
        self.inner.call(to, message)
    }
}

impl Counting {
    /// The numbers of requests with lookups and of other requests, since the last call.
    fn take(&self) -> (usize, usize) {
        (self.lookups.swap(0, Ordering::Relaxed), self.others.swap(0, Ordering::Relaxed))
    }
}

fn id(number: usize) -> DocumentId {
    format!("note-{number}").into()
}

/// A cluster with indexed notes, in which each worker leads some shards.
async fn with_notes(seed: u64) -> Cluster {
    let cluster = three_and_three(seed).shards(SHARDS).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").index("n").shards(SHARDS).await;
    let documents = (0..DOCUMENTS).map(|n| json!({"_id": id(n).as_str(), "n": n}));
    notes.expect("creates").insert_all(documents).await.expect("inserts");
    eventually(&cluster, "leaders on all workers", || async {
        let workers = cluster.client().workers().await.expect("answers");
        workers.iter().all(|worker| worker.leaders == 2)
    })
    .await;
    cluster.settle(TIMEOUT).await.expect("settles");
    cluster
}

/// The notes, for a client that knows all leaders.
async fn counted_notes(cluster: &Cluster) -> (Database, Arc<Counting>) {
    let inner = cluster.transport("counted");
    let counting = Arc::new(Counting { inner, lookups: 0.into(), others: 0.into() });
    let masters = ["master-1", "master-2", "master-3"].map(Address::from).to_vec();
    let options = ClientOptions::default();
    let client = Client::new(cluster.env().clone(), counting.clone(), masters, options);

    let notes = client.database("notes");
    for _ in 0..2 {
        find(&notes, 0).await.expect("finds");
    }
    counting.take();
    (notes, counting)
}

async fn find(notes: &Database, number: usize) -> Result<Document> {
    let found = notes.find("lambda d: d['n'] == n").bind("n", &number).await?;
    let mut found: Vec<Document> = found.try_collect().await?;
    assert!(found.len() == 1 && *found[0].id() == id(number), "{number}: {found:?}");
    Ok(found.remove(0))
}

async fn leader(cluster: &Cluster, shard: ShardId) -> String {
    let mut replicas = cluster.shard_status(shard).await.into_iter();
    replicas.find(|(_, status)| status.role == Role::Leader).expect("it has a leader").0
}

#[tokio::test(start_paused = true)]
async fn a_find_by_index_is_one_request_to_each_of_a_majority() {
    let cluster = with_notes(1).await;
    let (notes, counting) = counted_notes(&cluster).await;

    let before = cluster.raft_traffic().messages;
    for number in 0..DOCUMENTS {
        find(&notes, number).await.expect("finds");
        assert_eq!(counting.take(), (MAJORITY, 0));
    }
    let counted = notes.count("lambda d: d['n'] < 7").await.expect("counts");
    assert_eq!((counted.count, counting.take()), (7, (MAJORITY, 0)));

    // These are heartbeats. A round of each leader would be 12 messages for each find.
    let messages = cluster.raft_traffic().messages - before;
    assert!(messages < DOCUMENTS as u64, "{messages} messages between replicas");
}

/// Each worker in turn misses a write. It answers for all shards for some clients, and reports its
/// logs to others.
#[tokio::test(start_paused = true)]
async fn a_replica_that_is_behind_is_not_believed() {
    let mut requests = Vec::new();
    for behind in WORKERS {
        let cluster = with_notes(2).await;
        let mut finders = Vec::new();
        for _ in 0..8 {
            finders.push(counted_notes(&cluster).await);
        }
        let writer = cluster.client().database("notes");
        let mut number = 0;
        loop {
            let shard = writer.update_one(&id(number), &json!({"k": 1})).await.expect("updates");
            if leader(&cluster, shard.shard).await != behind {
                break;
            }
            number += 1;
        }
        cluster.settle(TIMEOUT).await.expect("settles");

        let others: Vec<_> = WORKERS.into_iter().filter(|worker| *worker != behind).collect();
        cluster.partition(&[behind], &others);
        let written = writer.update_one(&id(number), &json!({"k": 2})).await.expect("updates");
        for (notes, counting) in &finders {
            for _ in 0..2 {
                assert_eq!(find(notes, number).await.expect("finds").version(), written.version);
            }
            requests.push(counting.take());
        }
    }

    // After a miss, the shard is asked alone, and the next find asks the leaders.
    let (missed, confirmed) = ((MAJORITY + WORKERS.len(), 1), (2 * MAJORITY, 0));
    assert!(requests.iter().all(|it| [missed, confirmed].contains(it)), "{requests:?}");
    assert!(requests.contains(&missed) && requests.contains(&confirmed), "{requests:?}");
}

/// A failing query, a long one and a document that does not exist are among the others.
#[tokio::test(start_paused = true)]
async fn busy_reads_share_requests_and_each_has_its_own_result() {
    let cluster = with_notes(3).await;
    let (notes, counting) = &counted_notes(&cluster).await;
    cluster.delay(Duration::from_millis(2));

    let finds = join_all((0..DOCUMENTS).map(|number| find(notes, number)));
    let gets = join_all((0..=DOCUMENTS).map(async |number| notes.get(&id(number)).await));
    let failing = async { notes.find("lambda d: d['n'] == 3 and d['x']").strict().await.map(drop) };
    let long = notes.count("lambda d: d['n'] == 4 and sum(range(1_000_000)) > 0");
    let (finds, gets, failing, long) = tokio::join!(finds, gets, failing, long);

    assert!(finds.iter().all(Result::is_ok), "{finds:?}");
    for (number, found) in gets.into_iter().enumerate() {
        let found = found.expect("reads").map(|found| found.id().clone());
        assert_eq!(found, (number < DOCUMENTS).then(|| id(number)));
    }
    assert!(matches!(failing, Err(Error::LambdaRaised { .. })), "{failing:?}");
    assert_eq!(long.expect("counts").count, 1);

    // Only the first calls have their own rounds. Two parts are sent again, and the failed query
    // may be closed. The client is busy after three reads, and a get among these goes alone.
    let (lookups, others) = counting.take();
    assert!(lookups <= 5 * WORKERS.len() && others <= 3 + 3, "{lookups} and {others} requests");
}

/// The old leader does not know that it was replaced, and the client still reaches it.
#[tokio::test(start_paused = true)]
async fn a_deposed_leader_is_not_believed() {
    for reaches_the_others in [true, false] {
        let cluster = with_notes(4).await;
        let (finder, _) = counted_notes(&cluster).await;
        let (getter, _) = counted_notes(&cluster).await;
        let writer = cluster.client().database("notes");
        let shard = writer.update_one(&id(0), &json!({"k": 1})).await.expect("updates").shard;

        let old = leader(&cluster, shard).await;
        let others: Vec<_> = WORKERS.into_iter().filter(|worker| *worker != old).collect();
        cluster.partition(&[&old], &others);
        cluster.partition(&[&old], &["client"]);
        if !reaches_the_others {
            cluster.partition(&["counted"], &others);
        }
        let written = writer.update_one(&id(0), &json!({"k": 2})).await.expect("updates");
        assert_eq!(cluster.shard_status(shard).await[&old].role, Role::Leader);

        let first = id(0);
        let gets = (0..10).map(|_| getter.get(&first).map(|found| Ok(found?.expect("exists"))));
        let (found, got) = tokio::join!(find(&finder, 0), join_all(gets));
        for read in got.into_iter().chain([found]) {
            match read {
                Ok(read) => assert_eq!(read.version(), written.version),
                Err(error) => assert!(error.is_unavailable() && !reaches_the_others, "{error}"),
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_worker_delays_only_the_reads_of_its_own_shards() {
    let cluster = &with_notes(5).await;
    let (notes, _) = &counted_notes(cluster).await;
    let mut leaders = Vec::new();
    for number in 0..DOCUMENTS {
        let updated = notes.update_one(&id(number), &json!({"k": 1})).await.expect("updates");
        leaders.push(leader(cluster, updated.shard).await);
    }

    cluster.pause("worker-1").await.expect("exists");
    let begun = cluster.env().instant();
    let read = async |(number, leader): (usize, &String)| {
        notes.get(&id(number)).await.expect("reads").expect("exists");
        let took = cluster.env().instant().elapsed_since(begun);
        assert_eq!(took > Duration::from_millis(100), leader == "worker-1", "{leader}: {took:?}");
    };
    join_all(leaders.iter().enumerate().map(read)).await;
}

/// Rights are checked for the database of the whole request, and its answer has a limit.
#[tokio::test(start_paused = true)]
async fn a_worker_only_reads_only_one_database_and_not_too_much() {
    let cluster = Cluster::builder().masters(1).workers(1).replicas(1).shards(1);
    let cluster = cluster.start().await.expect("starts");
    let client = cluster.client();
    let mut ids = Vec::new();
    for name in ["notes", "secrets"] {
        let database = client.create_database(name).await.expect("creates");
        let document = json!({"_id": id(0).as_str(), "text": "x".repeat(400_000)});
        database.insert_one(&document).await.expect("inserts");
        ids.push(client.get_database(name).await.expect("exists").id);
    }
    let (notes, secrets) = (ids[0], ids[1]);

    let get = |database: DatabaseId| ShardRequest::Get {
        database,
        ids: vec![id(0)],
        may_end_early: false,
    };
    let count =
        |database| ShardRequest::Count { database, handle: 1, filter: None, deny_full_scan: false };
    let clear = ShardRequest::ClearDatabase { database: notes, token: 1 };
    let requests = [get(secrets), count(secrets), clear, count(notes)];
    let shards = vec![ShardId(0)];
    let lookups = (requests.into_iter().chain(vec![get(notes); 5]))
        .map(|request| Lookup { request: request.to_frame(), shards: shards.clone() })
        .collect();

    let body = ShardRequest::Lookups(Lookups {
        database: notes,
        shards,
        lookups,
        asks_any_replica: false,
    })
    .to_frame();
    let group = GroupId::of_shard(ShardId(0));
    let message = Message { service: Service::Shard, group, timeout: TIMEOUT, body };
    let reply = cluster.transport("raw").call(&"worker-1".into(), message).await.expect("answers");
    let Ok(Reply::Done(ShardResponse::LookedUp(reply))) = Framed::from_frame(&reply) else {
        panic!("it is no answer to lookups")
    };
    let answered: Vec<_> = reply.answers.iter().map(Option::is_some).collect();
    assert_eq!(answered, [false, false, false, true, true, true, true]);
}
