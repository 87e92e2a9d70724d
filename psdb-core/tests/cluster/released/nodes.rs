//! Runs the directories of a released cluster with nodes of this build, in one process.
//!
//! The nodes use a network inside this process. Each has the address that the other nodes have
//! stored. The clock begins at a time that the test chooses, and follows tokio's virtual time.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use psdb_core::client::ClientOptions;
use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::cluster::NodeHandler;
use psdb_core::internal::env::{RealDisk, random};
use psdb_core::internal::master::MasterOptions;
use psdb_core::internal::raft::LogHome;
use psdb_core::internal::storage::{Directory, PageCache, WalOptions};
use psdb_core::internal::transport::in_process::Network;
use psdb_core::internal::worker::WorkerOptions;
use psdb_core::{Address, Client, Master, Timestamp, Worker};

/// The ports at which the nodes of the released cluster reached each other.
const MASTERS: [(&str, u16); 3] = [("m1", 36161), ("m2", 36162), ("m3", 36163)];
const WORKERS: [(&str, u16); 4] = [("w1", 36181), ("w2", 36182), ("w3", 36183), ("w4", 36184)];
/// How long a request may take. The first one waits for an election.
const TIMEOUT: Duration = Duration::from_secs(15);
const CACHE_BYTES: u64 = 64 << 20;

pub(crate) struct Nodes {
    env: Env,
    host: &'static str,
    network: Network,
    running: Vec<Running>,
}

struct Running {
    handler: Arc<NodeHandler>,
    home: LogHome,
    directory: Directory,
}

impl Nodes {
    /// Starts all nodes that have a directory, at `time`.
    pub(crate) async fn start(cluster: &Path, time: Timestamp) -> Nodes {
        random::seed_thread(1);
        let env = Env::simulated(1, SimDisk::volatile());
        let wait = Duration::from_millis(time.0 - env.now().0);
        tokio::time::advance(wait).await;
        Nodes::start_in(env, cluster, "127.0.0.1").await
    }

    /// Starts another cluster with the same clock. Its nodes had their addresses on `host`.
    pub(crate) async fn start_beside(&self, cluster: &Path, host: &'static str) -> Nodes {
        Nodes::start_in(self.env.clone(), cluster, host).await
    }

    async fn start_in(env: Env, cluster: &Path, host: &'static str) -> Nodes {
        let network = Network::new(env.clone());
        let mut nodes = Nodes { env, host, network, running: Vec::new() };

        for (name, _) in MASTERS.into_iter().chain(WORKERS) {
            if cluster.join(name).exists() {
                nodes.start_one(cluster, name).await;
            }
        }
        nodes
    }

    /// Starts a node, with a new directory if it has none.
    pub(crate) async fn start_one(&mut self, cluster: &Path, name: &str) {
        let address = self.address(name);
        let path = cluster.join(name);
        let env = self.env.with_disk(Arc::new(RealDisk::new()));
        let directory = Directory::open(&env, &path, name).await.expect("opens");

        let cache = PageCache::for_process(&env, Some(CACHE_BYTES));
        let home = LogHome::open_with(&env, &path, WalOptions::default(), cache).await;
        let home = home.expect("opens the log");

        let transport = self.network.transport(address.clone());
        let mut handler = NodeHandler::default();
        let for_role = directory.clone();
        let log = home.clone();
        if MASTERS.iter().any(|(master, _)| *master == name) {
            let options = MasterOptions::new(name, self.masters());
            let master = Master::start(options, env, for_role, log, transport).await;
            handler.master = Some(master.expect("starts"));
        } else {
            let options =
                WorkerOptions::new(name, address.clone(), self.masters().into_values().collect());
            let worker = Worker::start(options, env, for_role, log, transport).await;
            handler.worker = Some(worker.expect("starts"));
        }

        let handler = Arc::new(handler);
        self.network.bind(address, handler.clone());
        self.running.push(Running { handler, home, directory });
    }

    pub(crate) fn client(&self) -> Client {
        let transport = self.network.transport(Address::from("client"));
        let masters = self.masters().into_values().collect();
        let client = Client::new(self.env.clone(), transport, masters, ClientOptions::default());
        client.with_timeout(TIMEOUT)
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.env.now()
    }

    /// Stops all nodes properly.
    pub(crate) async fn stop(self) {
        for Running { handler, home, directory } in self.running {
            handler.shutdown().await;
            home.close().await.expect("closes");
            directory.release();
        }
        self.network.unbind_all();
    }

    fn address(&self, name: &str) -> Address {
        let known = MASTERS.into_iter().chain(WORKERS).find(|(known, _)| *known == name);
        let (_, port) = known.expect("it has a port");
        Address::from(format!("{}:{port}", self.host))
    }

    fn masters(&self) -> BTreeMap<String, Address> {
        MASTERS.map(|(name, _)| (name.to_owned(), self.address(name))).into()
    }
}
