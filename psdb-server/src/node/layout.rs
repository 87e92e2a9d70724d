//! Warns of `--shards` and `--replicas` that an existing cluster ignores.

use std::sync::Weak;
use std::time::Duration;

use psdb::cluster::NodeHandler;

/// How often a master looks whether it knows its cluster.
const INTERVAL: Duration = Duration::from_millis(200);

/// Waits until the master of this node knows its cluster, and compares that with `given`.
pub(super) async fn warn_if_ignored(node: Weak<NodeHandler>, given: [Option<u32>; 2]) {
    let actual = loop {
        let Some(node) = node.upgrade() else { return };
        let state = node.master.as_ref().and_then(|master| Some(master.group()?.state()));
        if let Some(settings) = state.as_ref().and_then(|state| state.settings()) {
            break [settings.shards, settings.replicas];
        }
        drop(node);
        tokio::time::sleep(INTERVAL).await;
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
