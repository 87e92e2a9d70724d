//! Warns of `--shards` and `--replicas` that an existing cluster ignores.

use std::sync::Weak;
use std::time::Duration;

use psdb::internal::cluster::NodeHandler;

/// How often a master looks whether it knows its cluster.
const INTERVAL: Duration = Duration::from_millis(200);

/// Waits until the master of this node knows its cluster, and compares that with `given`.
pub(super) async fn warn_if_ignored(node: Weak<NodeHandler>, given: [Option<u32>; 2]) {
    let actual = loop {
        let Some(node) = node.upgrade() else { return };
        let state = node.master.as_ref().and_then(|master| Some(master.group()?.state()));
        if let Some(state) = &state
            && let Some(settings) = state.settings()
        {
            break [state.first_shards(), settings.replicas];
        }
        drop(node);
        tokio::time::sleep(INTERVAL).await;
    };
    let advice = [
        ("shards", "to add shards, use 'shard grow'"),
        ("replicas", "to change that, restore a backup into a new cluster"),
    ];
    for (((name, advice), given), actual) in advice.into_iter().zip(given).zip(actual) {
        if let Some(given) = given.filter(|given| *given != actual) {
            tracing::warn!(
                "--{name} {given} has no effect: this cluster began with --{name} {actual}; \
                 {advice}"
            );
        }
    }
}
