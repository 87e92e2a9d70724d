//! Proves that `status` tells the truth. An operator ends a fault, waits until the cluster is
//! healthy, and then any one node crashes. No group may pause for longer than an election.
//!
//! The faults are those after which a cluster can look well, and is not: a node that has missed
//! many bytes behind a slow network, a damaged log, a cut between two nodes, a disk that will fail.

use std::time::Duration;

use futures_util::future::{join, join_all};
use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::Fault;
use psdb_core::internal::raft::RaftConfig;
use psdb_core::{Client, Cluster, World, simulate};
use serde_json::json;

use crate::{RECOVERY, flips, short_logs};

const SHARDS: u32 = 2;
const ROUNDS: usize = 4;
/// The longest pause: an election timeout, two split votes, and the retry of a client.
const ELECTION: Duration = Duration::from_secs(4);
/// The bandwidth of the slow network. What a node misses can take much longer than [`ELECTION`].
const BYTES_PER_SECOND: u64 = 200_000;
/// How long an operator waits for health before ending a fault that does not end by itself.
const PATIENCE: Duration = Duration::from_secs(3);

struct Operator {
    world: World,
    cluster: Cluster,
    client: Client,
    /// How many documents each database has acknowledged.
    written: u64,
}

pub(crate) async fn health_workload(world: World) {
    let raft = if world.random_below(2) == 0 { short_logs() } else { RaftConfig::default() };
    let builder = crate::encryption::cluster(&world)
        .masters(3)
        .workers(3)
        .replicas(3)
        .shards(SHARDS)
        .raft(raft);
    let scrub_pause = Duration::from_secs(1 << world.random_below(10));
    let cluster = builder.scrub_pause(scrub_pause).start().await.expect("starts");
    let client = cluster.client_named("outside").with_timeout(RECOVERY);
    for shard in 0..SHARDS {
        client.create_database(&name(shard)).shards(1).await.expect("creates");
    }

    let mut operator = Operator { world, cluster, client, written: 0 };
    operator.write(10, 10).await;
    for _ in 0..ROUNDS {
        operator.disturb().await;
        operator.crash_one().await;
        operator.until_healthy().await;
    }
    operator.fail_all_syncs().await;

    let Operator { cluster, client, written, .. } = &operator;
    for shard in 0..SHARDS {
        let count = client.database(&name(shard)).count_all().await.expect("counts").count;
        assert_eq!(count, *written);
    }
    cluster.settle(RECOVERY).await.expect("settles");
    Invariants::default().check(cluster).await.expect("holds");
    check_trees(cluster).await.expect("all replicas are whole");
}

fn name(shard: u32) -> String {
    format!("on{shard}")
}

impl Operator {
    /// A random node, and another one of its role.
    fn two_nodes(&self) -> [String; 2] {
        let role = ["master", "worker", "worker"][self.world.random_below(3) as usize];
        let first = self.world.random_below(3);
        [first, first + 1 + self.world.random_below(2)].map(|n| format!("{role}-{}", 1 + n % 3))
    }

    /// Inserts documents into each database, one after the other.
    async fn write(&mut self, documents: u64, bytes: usize) {
        let document = &json!({"text": "x".repeat(bytes)});
        for _ in 0..documents {
            let insert = |shard| {
                let database = self.client.database(&name(shard));
                async move { database.insert_one(document).await.expect("inserts") }
            };
            join_all((0..SHARDS).map(insert)).await;
            self.written += 1;
        }
    }

    /// Causes a fault, and returns when `status` says that the cluster is healthy.
    async fn disturb(&mut self) {
        let cluster = self.cluster.clone();
        let [node, other] = self.two_nodes();
        let disk = cluster.fail_disk(&node).await.expect("exists");
        match self.world.random_below(5) {
            0 => {
                cluster.crash(&node).await.expect("crashes");
                self.write(5 + self.world.random_below(40), 40_000).await;
                cluster.limit_bandwidth(BYTES_PER_SECOND);
                cluster.restart(&node).await.expect("starts");
            }
            1 => {
                cluster.crash(&node).await.expect("crashes");
                flips::flip_log(&self.world, &disk, &node);
                cluster.restart(&node).await.expect("starts with a damaged log");
            }
            2 => {
                flips::flip_log(&self.world, &disk, &node);
                // The scrub may find it first, or a follower that needs the entry, or the start.
                cluster.crash(&other).await.expect("crashes");
                cluster.restart(&other).await.expect("starts");
                self.until_healthy().await;
                cluster.crash(&node).await.expect("crashes");
                cluster.restart(&node).await.expect("starts with a damaged log");
            }
            3 => cluster.cut(&[&node], &[&other]),
            _ => disk.fail_at(1, Fault::SyncError),
        }

        if self.world.timeout(PATIENCE, self.until_healthy()).await.is_err() {
            if cluster.is_cut(&node, &other) {
                cluster.heal();
            }
            disk.clear_faults();
            cluster.restart(&node).await.expect("runs, or starts");
            self.until_healthy().await;
        }
    }

    /// Lets a sync fail on all workers, so that no peer can replace what it loses.
    async fn fail_all_syncs(&self) {
        let workers = ["worker-1", "worker-2", "worker-3"];
        let database = self.client.create_database("synced").shards(1).await.expect("creates");
        for worker in workers {
            self.cluster.fail_disk(worker).await.expect("exists").fail_at(1, Fault::SyncError);
        }
        let impatient = self.client.with_timeout(PATIENCE).database("synced");
        let inserted = impatient.insert_one(&json!({"text": "x".repeat(40_000)})).await;

        for worker in workers {
            self.cluster.crash(worker).await.expect("crashes");
            self.cluster.fail_disk(worker).await.expect("exists").clear_faults();
        }
        for worker in workers {
            self.cluster.restart(worker).await.expect("starts");
        }
        self.until_healthy().await;
        if let Ok(inserted) = inserted {
            assert!(database.get(&inserted.id).await.expect("reads").is_some(), "a write is lost");
        }
    }

    async fn until_healthy(&self) {
        let deadline = self.world.env().instant() + RECOVERY;
        loop {
            let status = self.client.status().await.expect("a master leads");
            if status.is_healthy() {
                return;
            }
            assert!(self.world.env().instant() < deadline, "never healthy: {:?}", status.problems);
            self.world.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Crashes any node, measures the pause of all groups, and starts the node again.
    async fn crash_one(&mut self) {
        let [node, _] = self.two_nodes();
        self.cluster.crash(&node).await.expect("crashes");
        let (began, client) = (self.world.env().instant(), self.client.clone());
        let lock = client.lock(&format!("lock{}", self.written));
        let ((), locked) = join(self.write(1, 10), async { lock.acquire().await }).await;
        let pause = self.world.env().instant().elapsed_since(began);
        assert!(pause <= ELECTION, "it was healthy, but without {node} it pauses for {pause:?}");
        locked.expect("the masters take a write").release().await.expect("releases");

        self.cluster.heal();
        self.cluster.restart(&node).await.expect("starts");
    }
}

#[test]
fn a_healthy_cluster_can_spare_any_node() {
    simulate(1..=8, health_workload);
}

/// A worker checks itself just before it starts its replicas, and they answer just afterwards.
#[test]
fn a_replica_that_was_not_checked_is_not_healthy() {
    simulate([5092], health_workload);
}
