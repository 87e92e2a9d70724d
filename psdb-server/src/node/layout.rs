//! Warns of `--shards` and `--replicas` that an existing cluster ignores.

use std::sync::Arc;
use std::time::Duration;

use psdb::cluster::NodeHandler;

/// How often a master looks whether it knows its cluster.
const INTERVAL: Duration = Duration::from_millis(200);

/// Waits until the master of this node knows its cluster, and compares that with `given`.
pub(super) async fn warn_if_ignored(node: Arc<NodeHandler>, given: [Option<u32>; 2]) {
    let known = || {
        let state = node.master.as_ref()?.group()?.state();
        state.settings().map(|settings| [settings.shards, settings.replicas])
    };
    let actual = loop {
        match known() {
            Some(actual) => break actual,
            None => tokio::time::sleep(INTERVAL).await,
        }
    };
    for ((name, given), actual) in ["shards", "replicas"].into_iter().zip(given).zip(actual) {
        if let Some(given) = given.filter(|given| *given != actual) {
            tracing::warn!(
                "--{name} {given} has no effect: this cluster began with --{name} {actual}, and \
                 keeps that; to change it, restore a backup into a new cluster"
            );
        }
    }
}
