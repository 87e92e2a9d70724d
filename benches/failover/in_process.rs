//! A whole PSDB cluster in this process. A kill is a simulated crash of a node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use psdb_benches::TIMEOUT;
use psdb_core::internal::raft::{GroupStatus, Role};
use psdb_core::{Cluster, Database, ShardId};

pub struct InProcess {
    cluster: Cluster,
    notes: Database,
    shard: ShardId,
}

impl InProcess {
    pub async fn start() -> InProcess {
        let cluster = Cluster::builder().shards(1).start().await.expect("a cluster");
        let notes = cluster.client().create_database("notes").await.expect("a database");
        let shard = notes.insert_json("{}").await.expect("an insert").shard;
        cluster.settle(TIMEOUT).await.expect("a settled cluster");
        InProcess { cluster, notes, shard }
    }

    /// Crashes the shard's leader. Returns the time until the next write is acknowledged.
    pub async fn writes(&self) -> Duration {
        let victim = leader(self.cluster.shard_status(self.shard).await);
        self.notes.insert_json("{}").await.expect("an insert");

        let killed = Instant::now();
        self.cluster.crash(&victim).await.expect("a crash");
        self.notes.insert_json("{}").await.expect("an insert");
        let gap = killed.elapsed();

        self.revive(&victim).await;
        gap
    }

    /// Crashes the leading master. Returns the time until the database `name` is created.
    pub async fn databases(&self, name: &str) -> Duration {
        let victim = leader(self.cluster.master_status().await);

        let killed = Instant::now();
        self.cluster.crash(&victim).await.expect("a crash");
        self.cluster.client().create_database(name).await.expect("a database");
        let gap = killed.elapsed();

        self.revive(&victim).await;
        gap
    }

    async fn revive(&self, victim: &str) {
        self.cluster.restart(victim).await.expect("a restart");
        self.cluster.settle(TIMEOUT).await.expect("a settled cluster");
    }
}

fn leader(statuses: BTreeMap<String, GroupStatus>) -> String {
    let leads = |(_, status): &(String, GroupStatus)| status.role == Role::Leader;
    statuses.into_iter().find(leads).expect("a leader").0
}
