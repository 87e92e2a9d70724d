//! Reads the values of the metrics from a node, or from a whole cluster in this process.
//!
//! **See also:** `page` turns them into metrics.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use psdb::Cluster;
use psdb::env::Env;
use psdb::internal::cluster::{NodeHandler, NodeReport};
use psdb::internal::env::{DiskStats, Space};
use psdb::internal::raft::RepairFigures;
use psdb::internal::storage::PageCache;
use psdb::internal::worker::{ExpiryFigures, FeedFigures, TransactionFigures, Worker};

/// What the metrics describe.
pub(crate) enum MetricsSource {
    /// The node that this process is.
    Node { name: String, handler: Arc<NodeHandler>, env: Env, cache: PageCache, data_dir: PathBuf },
    /// All nodes of a `dev` cluster; `data_dir` is `None` if it is in memory.
    Cluster { cluster: Cluster, data_dir: Option<PathBuf> },
}

/// The state at the moment of a scrape.
#[derive(Debug, Default)]
pub(super) struct MetricsSample {
    pub(super) nodes: BTreeMap<String, NodeReport>,
    /// On a worker: its name, and how many of its replicas could not be started.
    pub(super) unusable: Option<(String, usize)>,
    /// By how many milliseconds the clock of each node is ahead of most others.
    pub(super) clocks_ahead: BTreeMap<String, i64>,
    /// When the newest backup began, as each master knows; 0 before the first.
    pub(super) last_backups: BTreeMap<String, psdb::Timestamp>,
    pub(super) workers: BTreeMap<String, WorkerFigures>,
    pub(super) repairs: BTreeMap<String, RepairFigures>,
    /// How many transactions of gRPC clients are open, and their memory in bytes.
    pub(super) open_transactions: (usize, usize),
    pub(super) disk: DiskStats,
    /// The size and free space of the disk with the data; `None` if this is not known.
    pub(super) space: Option<Space>,
    pub(super) cache_bytes: usize,
    pub(super) cache_budget_bytes: usize,
    /// When the first certificate expires, and when the first should be renewed, in seconds since
    /// 1970; `None` without TLS.
    pub(super) certificate_expiry: Option<(u64, u64)>,
    /// Whether files of certificates have changed and cannot be used.
    pub(super) has_refused_certificate: bool,
}

/// What happens on the shards that a worker leads.
#[derive(Debug)]
pub(super) struct WorkerFigures {
    pub(super) transactions: TransactionFigures,
    pub(super) expiry: ExpiryFigures,
    pub(super) feeds: Vec<FeedFigures>,
}

impl WorkerFigures {
    fn of(worker: &Worker) -> WorkerFigures {
        WorkerFigures {
            transactions: TransactionFigures::of(worker),
            expiry: ExpiryFigures::of(worker),
            feeds: FeedFigures::of(worker),
        }
    }
}

impl MetricsSource {
    /// Reads the present state.
    pub(super) async fn sample(&self) -> MetricsSample {
        let unusable = match self {
            MetricsSource::Node { name, handler, .. } => {
                let worker = handler.worker.as_ref();
                worker.map(|worker| (name.clone(), worker.unusable().len()))
            }
            MetricsSource::Cluster { .. } => None,
        };

        let (env, data_dir, nodes, cache) = match self {
            MetricsSource::Node { name, handler, env, cache, data_dir } => {
                let nodes = BTreeMap::from([(name.clone(), handler.report())]);
                (env, Some(data_dir), nodes, (cache.bytes(), cache.budget_bytes()))
            }
            MetricsSource::Cluster { cluster, data_dir } => {
                let cache = (cluster.cached_bytes(), cluster.cache_budget_bytes());
                (cluster.env(), data_dir.as_ref(), cluster.reports().await, cache)
            }
        };

        let mut clocks_ahead = BTreeMap::new();
        for name in nodes.keys() {
            let ahead = match self {
                MetricsSource::Node { env, .. } => Ok(env.clock_ahead_millis()),
                MetricsSource::Cluster { cluster, .. } => cluster.clock_ahead_millis(name).await,
            };
            clocks_ahead.extend(ahead.ok().map(|ahead| (name.clone(), ahead)));
        }

        let workers = match self {
            MetricsSource::Node { name, handler, .. } => handler
                .worker
                .iter()
                .map(|worker| (name.clone(), WorkerFigures::of(worker)))
                .collect(),
            MetricsSource::Cluster { cluster, .. } => cluster.ask_workers(WorkerFigures::of).await,
        };

        let last_backup = |master: &psdb::Master| {
            master.group().and_then(|group| group.state().last_backup()).unwrap_or_default()
        };
        let last_backups = match self {
            MetricsSource::Node { name, handler, .. } => {
                handler.master.iter().map(|master| (name.clone(), last_backup(master))).collect()
            }
            MetricsSource::Cluster { cluster, .. } => cluster.ask_masters(last_backup).await,
        };

        let repairs = match self {
            MetricsSource::Node { name, handler, .. } => [(name.clone(), handler.repairs())].into(),
            MetricsSource::Cluster { cluster, .. } => cluster.repairs().await,
        };

        let space = match data_dir.cloned() {
            Some(path) => {
                let disk = env.disk().clone();
                env.blocking(move || disk.space(&path).ok()).await
            }
            None => None,
        };

        let (cache_bytes, cache_budget_bytes) = cache;
        let disk = env.disk().stats();
        MetricsSample {
            nodes,
            unusable,
            clocks_ahead,
            last_backups,
            workers,
            repairs,
            open_transactions: (0, 0),
            disk,
            space,
            cache_bytes,
            cache_budget_bytes,
            certificate_expiry: None,
            has_refused_certificate: false,
        }
    }
}
