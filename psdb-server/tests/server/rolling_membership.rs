//! Proves that a cluster of processes repairs itself and changes its members while clients write:
//! workers join, are drained, die, are replaced and return; a master is added and the leading one
//! is removed. At the end every acknowledged document is there, once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use psdb::client::InsertManyError;
use psdb::internal::protocol::{WorkerInfo, WorkerStatus};
use psdb::{Client, Document};
use tokio::task::JoinHandle;

use super::support::deadline::eventually;
use super::support::processes::{Place, Processes, free_ports, names};

/// How long one change of the cluster may take on a busy machine.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(2);
/// How soon a dead worker is replaced.
const REPLACE_AFTER: &str = "PSDB_REPLACE_AFTER=2s";
const SHARDS: u32 = 8;
/// How many documents each writer inserts at least after each change of the cluster.
const DOCUMENTS_PER_CHANGE: usize = 30;

/// Clients that insert documents until they are stopped.
struct Writers {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<Vec<String>>>,
    /// How many documents were acknowledged to each writer.
    counts: Vec<Arc<AtomicUsize>>,
}

impl Writers {
    /// Starts a writer for each list of nodes in `seeds`.
    async fn start(cluster: &Processes, seeds: &[&[&str]]) -> Writers {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        let mut counts = Vec::new();
        for (writer, seeds) in seeds.iter().enumerate() {
            let client = cluster.client(seeds).await;
            let count = Arc::new(AtomicUsize::new(0));
            tasks.push(tokio::spawn(write(client, writer, stop.clone(), count.clone())));
            counts.push(count);
        }
        Writers { stop, tasks, counts }
    }

    /// Waits until each writer has inserted [`DOCUMENTS_PER_CHANGE`] more documents.
    async fn progress(&self) {
        let goal = |count: &AtomicUsize| count.load(Ordering::Relaxed) + DOCUMENTS_PER_CHANGE;
        let goals: Vec<usize> = self.counts.iter().map(|count| goal(count)).collect();
        for (count, goal) in self.counts.iter().zip(goals) {
            eventually("a writer makes progress", CHANGE_TIMEOUT, || async {
                let now = count.load(Ordering::Relaxed);
                if now >= goal { Ok(()) } else { Err(format!("{now} of {goal} documents")) }
            })
            .await;
        }
    }

    /// Stops the writers. Returns the acknowledged ids of each.
    async fn stop(self) -> Vec<Vec<String>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut acknowledged = Vec::new();
        for task in self.tasks {
            acknowledged.push(task.await.expect("a writer has no unexpected error"));
        }
        acknowledged
    }
}

/// Inserts batches at a steady pace until `stop` is set. Returns the acknowledged ids.
async fn write(
    client: Client,
    writer: usize,
    stop: Arc<AtomicBool>,
    count: Arc<AtomicUsize>,
) -> Vec<String> {
    let flow = client.database("flow");
    let mut acknowledged = Vec::new();
    let mut pace = tokio::time::interval(Duration::from_millis(50));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for batch in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        pace.tick().await;

        let ids: Vec<String> = (0..10).map(|n| format!("{writer}-{batch}-{n}")).collect();
        let documents = ids.iter().map(|id| serde_json::json!({"_id": id, "writer": writer}));
        let results = InsertManyError::results_of(flow.insert_many(documents).await);
        let results = results.expect("the database is there");
        for (id, result) in ids.into_iter().zip(results) {
            match result {
                Ok(_) => acknowledged.push(id),
                Err(error) => assert!(error.is_unavailable(), "{id}: {error}"),
            }
        }
        count.store(acknowledged.len(), Ordering::Relaxed);
    }
    acknowledged
}

/// Three masters that soon replace a dead worker, and three workers.
async fn start() -> Processes {
    let mut ports = free_ports(12).into_iter();
    let mut address = || format!("127.0.0.1:{}", ports.next().expect("one for each"));
    let mut places = BTreeMap::new();
    for name in names(3, 3) {
        let command = vec!["env".to_owned(), REPLACE_AFTER.to_owned()];
        places.insert(name, Place { command, clients: address(), peers: address() });
    }
    Processes::start_at(places, SHARDS).await
}

/// Waits until no replica moves and `wanted` is true for the workers.
async fn settled(
    client: &Client,
    what: &str,
    wanted: impl Fn(&BTreeMap<String, WorkerInfo>) -> bool,
) {
    eventually(what, CHANGE_TIMEOUT, || async {
        let workers = client.workers().await.map_err(|error| error.to_string())?;
        let shards = client.shards().await.map_err(|error| error.to_string())?;
        let moving = shards.iter().filter(|shard| shard.moving.is_some()).count();
        let replicas: usize = shards.iter().map(|shard| shard.replicas.len()).sum();
        let by_name = workers.into_iter().map(|worker| (worker.name.clone(), worker)).collect();

        if wanted(&by_name) && moving == 0 && replicas == 3 * SHARDS as usize {
            return Ok(());
        }
        let held = by_name.values().map(|w| format!("{} {:?} {}", w.name, w.status, w.shards));
        Err(format!("{:?}, {moving} moving, {replicas} replicas", held.collect::<Vec<_>>()))
    })
    .await;
}

/// Adds a master, removes the leading one, and stops its process.
async fn replace_the_leading_master(client: &Client, cluster: &mut Processes) {
    cluster.add("m4").await;
    let address = psdb::Address::from(cluster.peers["m4"].as_str());
    eventually("m4 votes", CHANGE_TIMEOUT, || client.add_master("m4", address.clone())).await;
    let leader = cluster.leading_master(client).await;
    eventually("the leader is removed", CHANGE_TIMEOUT, || client.remove_master(&leader)).await;
    cluster.node(&leader).kill();
    let left = eventually("the others answer", CHANGE_TIMEOUT, || client.masters()).await;
    assert_eq!(left.len(), 3, "{left:?}");
}

/// Reads all documents: each acknowledged one is there, once.
async fn verify(client: &Client, acknowledged: &[Vec<String>]) {
    let flow = client.database("flow");
    let found: Vec<Document> = eventually("all shards answer", CHANGE_TIMEOUT, || async {
        flow.find_all().await?.try_collect().await
    })
    .await;
    let ids: BTreeSet<String> = found.iter().map(|document| document.id().to_string()).collect();
    assert_eq!(ids.len(), found.len(), "an id is there twice");
    assert!(found.iter().all(|document| document.version() == 1), "one was written twice");

    let lost: Vec<&String> =
        acknowledged.iter().flatten().filter(|id| !ids.contains(*id)).collect();
    let all: usize = acknowledged.iter().map(Vec::len).sum();
    println!("{all} documents were acknowledged, {} are there", found.len());
    assert!(lost.is_empty(), "{} of {all} lost: {lost:?}", lost.len());
}

/// No acknowledged document is lost while workers are added, drained, killed and replaced, and a
/// leading master is removed.
#[tokio::test(flavor = "multi_thread")]
async fn workers_join_drain_die_and_return_while_documents_flow() {
    let mut cluster = start().await;
    let client = cluster
        .serving(&["m1", "m2", "m3"], |client| client.create_database("flow").shards(SHARDS))
        .await;
    let writers = Writers::start(&cluster, &[&["m1", "w1", "w2"], &["w2", "w3", "m3"]]).await;

    // A new worker gets replicas.
    cluster.add("w4").await;
    settled(&client, "w4 has replicas", |w| w.get("w4").is_some_and(|w4| w4.shards > 0)).await;
    writers.progress().await;

    // A drained worker can be stopped and removed. Others cannot be removed.
    client.drain_worker("w1", true).await.expect("the drain begins");
    settled(&client, "w1 is empty", |w| w["w1"].shards == 0 && w["w1"].draining).await;
    assert_eq!(cluster.node("w1").stop("-TERM").await.code(), Some(0));
    client.remove_worker("w1").await.expect("it holds nothing");
    assert!(client.remove_worker("w2").await.is_err(), "it holds replicas");
    writers.progress().await;

    // Three replicas need three workers, so another worker joins before one is killed.
    cluster.add("w5").await;
    settled(&client, "w5 has replicas", |w| w.get("w5").is_some_and(|w5| w5.shards > 0)).await;
    cluster.node("w2").kill();
    settled(&client, "w2 is replaced", |w| {
        w["w2"].status == WorkerStatus::Dead && w["w2"].shards == 0
    })
    .await;
    writers.progress().await;

    // The killed worker returns, and gets new replicas.
    cluster.node("w2").start().await;
    settled(&client, "w2 is back, with new replicas", |w| {
        w["w2"].status == WorkerStatus::Alive && w["w2"].shards > 0
    })
    .await;

    replace_the_leading_master(&client, &mut cluster).await;
    client.create_database("after").await.expect("the masters take changes");
    writers.progress().await;

    let acknowledged = writers.stop().await;
    assert!(acknowledged.iter().all(|ids| ids.len() > 100), "the writers hardly wrote");
    verify(&client, &acknowledged).await;

    // Without w3, the replicas that w2 got after its return have to be complete.
    cluster.node("w3").kill();
    verify(&client, &acknowledged).await;

    // A worker that has lost its data cannot join again under its old name.
    cluster.node("w5").kill();
    std::fs::remove_dir_all(cluster.directory().join("w5")).expect("it can be removed");
    let wiped = cluster.node("w5");
    wiped.start().await;
    assert_eq!(wiped.end().await.code(), Some(78));
    assert!(wiped.errors().contains("start it under a new name"), "{}", wiped.errors());
}
