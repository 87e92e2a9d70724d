//! Proves with an invented next level that a cluster can be upgraded node by node: it serves
//! meanwhile, and no group is raised before all nodes understand the level and no master holds the
//! upgrade.

use std::time::Duration;

use serde_json::json;

use super::Cluster;
use super::node::Node;
use crate::raft::{INVENTED_LEVEL, LogHome, NEWEST_LEVEL};
use crate::types::{Error, Result, ShardId};

const SHARDS: u32 = 2;
const NODES: [&str; 6] = ["master-1", "master-2", "master-3", "worker-1", "worker-2", "worker-3"];
/// In this virtual time the nodes elect leaders, report their levels, and raise their groups.
const SETTLES_WITHIN: Duration = Duration::from_secs(20);

/// The program with which a node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Present,
    /// It understands the invented level.
    Next,
    /// The same, with `--hold-upgrade`.
    NextWithHold,
}

impl Program {
    pub(super) async fn prepare(self, home: &LogHome) -> Result<()> {
        if self != Program::Present {
            home.permitted().understand_invented_level();
        }
        if self == Program::NextWithHold {
            home.hold_upgrade().await?;
        }
        Ok(())
    }
}

async fn start(seed: u64) -> Cluster {
    let cluster = Cluster::builder().shards(SHARDS).seed(seed).start().await.expect("starts");
    cluster.client().create_database("notes").shards(SHARDS).await.expect("creates");
    cluster.env().sleep(SETTLES_WITHIN).await;
    cluster
}

/// Starts a node again with `program`, and then writes a document.
async fn change_program(cluster: &Cluster, node: &str, program: Program) {
    cluster.crash(node).await.expect("it exists");
    cluster.0.nodes.lock().await.get_mut(node).expect("it exists").program = program;
    cluster.restart(node).await.expect("starts");
    cluster.env().sleep(SETTLES_WITHIN).await;

    let notes = cluster.client().database("notes");
    notes.insert_one(&json!({"after": node})).await.expect("the cluster serves");
}

/// Checks that all replicas of all groups have this level.
async fn check_level(cluster: &Cluster, level: u32, case: &str) {
    let mut levels = Vec::new();
    for handler in cluster.0.nodes.lock().await.values().filter_map(Node::handler) {
        if let Some(master) = &handler.master {
            levels.push(master.group().expect("it is admitted").level());
        }
        if let Some(worker) = &handler.worker {
            for shard in (0..SHARDS).map(ShardId) {
                levels.push(worker.replica(shard).expect("it runs").level());
            }
        }
    }
    assert_eq!(levels, [level; 9], "{case}");
}

#[tokio::test(start_paused = true)]
async fn the_last_node_of_a_rolling_upgrade_raises_all_groups() {
    for (seed, last) in (1..).zip(NODES) {
        let cluster = start(seed).await;
        for node in NODES.into_iter().filter(|node| *node != last) {
            change_program(&cluster, node, Program::Next).await;
        }
        check_level(&cluster, NEWEST_LEVEL, last).await;

        // A node that is down may return with its old program.
        cluster.crash(last).await.expect("it exists");
        cluster.env().sleep(SETTLES_WITHIN).await;
        change_program(&cluster, last, Program::Present).await;
        check_level(&cluster, NEWEST_LEVEL, last).await;

        change_program(&cluster, last, Program::Next).await;
        check_level(&cluster, INVENTED_LEVEL, last).await;
        let counted = cluster.client().database("notes").count_all().await.expect("counts");
        assert_eq!(counted.count, 7, "{last}");
        cluster.close().await.expect("closes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_held_upgrade_can_be_rolled_back_until_it_is_finished() {
    let cluster = start(7).await;
    let next = |node: &str| {
        if node.starts_with("master") { Program::NextWithHold } else { Program::Next }
    };
    for node in NODES {
        change_program(&cluster, node, next(node)).await;
    }
    check_level(&cluster, NEWEST_LEVEL, "held").await;

    // A refused attempt ends no hold, so the upgrade does not finish by itself later.
    change_program(&cluster, "worker-2", Program::Present).await;
    let refused = cluster.client().finish_upgrade().await;
    assert!(matches!(refused, Err(Error::NotReady { .. })), "{refused:?}");
    change_program(&cluster, "worker-2", Program::Next).await;
    check_level(&cluster, NEWEST_LEVEL, "refused").await;

    cluster.client().finish_upgrade().await.expect("all nodes understand the level");
    cluster.env().sleep(SETTLES_WITHIN).await;
    check_level(&cluster, INVENTED_LEVEL, "finished").await;

    change_program(&cluster, "master-1", Program::NextWithHold).await;
    check_level(&cluster, INVENTED_LEVEL, "held too late").await;
    cluster.close().await.expect("closes");
}

#[tokio::test]
async fn a_key_from_before_the_upgrade_is_refused_as_unknown() {
    let cluster = Cluster::memory().await.expect("starts");
    crate::client::check_keys_from_before_the_upgrade(cluster.client()).await;
}
