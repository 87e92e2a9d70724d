//! The cluster under load: in this process, or as processes of `psdb-server`.

use std::collections::BTreeMap;
use std::path::Path;

use psdb_benches::{Servers, TIMEOUT, psdb_server};
use psdb_core::internal::raft::GroupStatus;
use psdb_core::{Client, Cluster, ShardId};

/// How many shards the cluster has: the default.
const SHARDS: u32 = 16;
/// How many clients connect to processes. The writers share them.
const CONNECTED_CLIENTS: usize = 64;

pub enum Target {
    InProcess(Cluster),
    Processes(Box<Servers>, Vec<Client>),
}

impl Target {
    pub async fn in_process(directory: &Path) -> Target {
        let builder = Cluster::builder().shards(SHARDS).data_dir(directory);
        Target::InProcess(builder.start().await.expect("a cluster"))
    }

    pub async fn processes() -> Target {
        let servers = Servers::start(&psdb_server(), SHARDS).await;
        let mut clients = Vec::new();
        for _ in 0..CONNECTED_CLIENTS {
            clients.push(servers.new_client().await);
        }
        Target::Processes(Box::new(servers), clients)
    }

    /// Returns the client of the writer with this number.
    pub fn client(&self, writer: usize) -> Client {
        match self {
            Target::InProcess(cluster) => cluster.new_client(),
            Target::Processes(_, clients) => clients[writer % clients.len()].clone(),
        }
    }

    /// The sum of the terms of all groups. It grows with each election.
    pub async fn terms(&self) -> u64 {
        let newest = |replicas: BTreeMap<String, GroupStatus>| {
            replicas.values().map(|status| status.term.0).max().unwrap_or(0)
        };
        match self {
            Target::InProcess(cluster) => {
                let mut terms = newest(cluster.master_status().await);
                for shard in 0..SHARDS {
                    terms += newest(cluster.shard_status(ShardId(shard)).await);
                }
                terms
            }
            Target::Processes(servers, _) => servers.terms().await,
        }
    }

    pub async fn settle(&self) {
        if let Target::InProcess(cluster) = self {
            cluster.settle(TIMEOUT).await.expect("a settled cluster");
        }
    }

    pub async fn close(self) {
        if let Target::InProcess(cluster) = self {
            cluster.close().await.expect("a close");
        }
    }
}
