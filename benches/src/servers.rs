//! PSDB as users run it: three masters and three workers, each a process of `psdb-server`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use psdb::internal::protocol::{WorkerInfo, WorkerStatus};
use psdb::{Address, Client, ConnectOptions};

use crate::process::{Process, own_host};
use crate::scratch;
use crate::until::{TIMEOUT, until};

const CLIENT_PORT: u16 = 5005;
const PEER_PORT: u16 = 5006;
const METRICS_PORT: u16 = 5007;

/// Returns the program that `PSDB_SERVER` names. Without the variable, builds it from the sources.
pub fn psdb_server() -> PathBuf {
    if let Some(program) = std::env::var_os("PSDB_SERVER") {
        return program.into();
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut build = Command::new("cargo");
    build.args(["build", "--release", "--package", "psdb-server", "--target-dir", "target"]);
    let built = build.current_dir(&root).status().expect("cargo runs");
    assert!(built.success(), "psdb-server is built");
    root.join("target/release/psdb-server")
}

/// A cluster of processes.
pub struct Servers {
    /// Every node by its peer address.
    nodes: BTreeMap<Address, Process>,
    pub client: Client,
    /// Where the workers serve gRPC.
    pub worker_urls: Vec<String>,
    hosts: Vec<String>,
    shards: u64,
    _directory: tempfile::TempDir,
}

impl Servers {
    /// Starts a new cluster with `shards` shards, each with three replicas.
    pub async fn start(program: &Path, shards: u32) -> Servers {
        let directory = scratch();
        let hosts: Vec<String> = (0..6).map(|_| own_host()).collect();
        let (masters, workers) = hosts.split_at(3);

        let mut nodes = BTreeMap::new();

        let mut start = |name: String, host: &str, role: &str, flags: &[(&str, String)]| {
            let mut command = Command::new(program);
            command.args([role, "--node-id", &name]).arg("--data-dir");
            command.arg(directory.path().join(name));
            command.args(["--listen", &format!("{host}:{CLIENT_PORT}")]);
            command.args(["--peer-listen", &format!("{host}:{PEER_PORT}")]);
            command.args(["--metrics-listen", &format!("{host}:{METRICS_PORT}")]);
            command.args(flags.iter().flat_map(|(flag, value)| [*flag, value.as_str()]));
            let address = Address::from(format!("{host}:{PEER_PORT}"));
            nodes.insert(address, Process::start(command));
        };

        let named = (1..).zip(masters).map(|(n, host)| format!("m{n}={host}:{PEER_PORT}"));
        let peers = [
            ("--peers", named.collect::<Vec<_>>().join(",")),
            ("--shards", shards.to_string()),
            ("--replicas", "3".to_owned()),
        ];
        let reached: Vec<_> = masters.iter().map(|host| format!("{host}:{PEER_PORT}")).collect();
        for (n, (master, worker)) in (1..).zip(masters.iter().zip(workers)) {
            start(format!("m{n}"), master, "master", &peers);
            start(format!("w{n}"), worker, "worker", &[("--masters", reached.join(","))]);
        }

        let client = connect(&hosts).await;
        let worker_urls =
            workers.iter().map(|host| format!("http://{host}:{CLIENT_PORT}")).collect();
        let shards = shards.into();
        let servers = Servers { nodes, client, worker_urls, hosts, shards, _directory: directory };
        servers.settle().await;
        servers
    }

    /// Waits until every node runs and has everything that its leaders have.
    pub async fn settle(&self) {
        until("all masters have the same log", || async {
            let masters = self.client.masters().await.unwrap_or_default();
            let newest = masters.iter().map(|master| master.matched).max();
            masters.len() == 3 && masters.iter().all(|master| Some(master.matched) == newest)
        })
        .await;

        let databases = self.client.list_databases().await.expect("the shards answer");
        let documents: u64 = databases.iter().map(|database| database.documents).sum();

        // Every worker has every shard. Its last report may be from before a crash or before the
        // last write. So its shards and documents are compared.
        until("all workers have all documents", || async {
            let workers = self.client.workers().await.unwrap_or_default();
            let leaders: u64 = workers.iter().map(|worker| worker.leaders).sum();
            let level = |worker: &WorkerInfo| {
                let held = (worker.status, worker.shards, worker.documents);
                held == (WorkerStatus::Alive, self.shards, documents)
            };
            workers.len() == 3 && leaders == self.shards && workers.iter().all(level)
        })
        .await;
    }

    /// Returns a client with connections of its own.
    pub async fn new_client(&self) -> Client {
        connect(&self.hosts).await
    }

    /// The sum of the terms of all groups, from the metrics. It grows with each election.
    pub async fn terms(&self) -> u64 {
        let http = reqwest::Client::builder().no_proxy().build().expect("a client");
        let mut terms = BTreeMap::new();
        for host in &self.hosts {
            let answer = http.get(format!("http://{host}:{METRICS_PORT}/metrics")).send().await;
            let page = answer.expect("the node answers").text().await.expect("a page");
            for sample in page.lines().filter_map(|line| line.strip_prefix("psdb_raft_term{")) {
                let (labels, term) = sample.split_once("} ").expect("labels and a value");
                let shard = labels.split(',').find(|label| label.starts_with("shard="));
                let known: &mut u64 = terms.entry(shard.map(str::to_owned)).or_default();
                *known = term.parse::<u64>().expect("a term").max(*known);
            }
        }
        assert_eq!(terms.len() as u64, self.shards + 1, "each shard and the masters have a term");
        terms.values().sum()
    }

    /// The master that leads the others.
    pub async fn leading_master(&self) -> Address {
        let masters = self.client.masters().await.expect("the masters answer");
        masters.into_iter().find(|master| master.leads).expect("one leads").address
    }

    /// The worker that leads the first shard.
    pub async fn leading_worker(&self) -> Address {
        let shards = self.client.shards().await.expect("the masters answer");
        shards[0].leader.clone().expect("one leads")
    }

    /// The process of a node.
    pub fn node(&mut self, address: &Address) -> &mut Process {
        self.nodes.get_mut(address).expect("the cluster has this node")
    }

    /// The processor time that all nodes have used so far.
    pub fn cpu_time(&self) -> Duration {
        self.nodes.values().map(Process::cpu_time).sum()
    }
}

async fn connect(hosts: &[String]) -> Client {
    let seeds: Vec<_> = hosts.iter().map(|host| format!("{host}:{CLIENT_PORT}")).collect();
    let options = ConnectOptions { connect_timeout: TIMEOUT, ..ConnectOptions::default() };
    let url = format!("psdb://{}", seeds.join(","));
    psdb::Connector::new(&url).options(options).connect().await.expect("a node answers")
}
