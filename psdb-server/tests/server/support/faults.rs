//! Causes faults of real nodes: kills them, pauses them, fills their disks, and cuts them off.

use std::collections::BTreeMap;
use std::time::Duration;

use super::namespaces::{Cut, Namespaces};
use super::processes::Processes;
use super::small_disks::SmallDisks;

/// Waits while a fault lasts. The length of a fault is a part of the test, not a guess.
pub(crate) async fn pass(length: Duration) {
    // tidy-allow(sleep): no condition ends a fault
    tokio::time::sleep(length).await;
}

/// How many faults of each kind there were.
pub(crate) type Faults = BTreeMap<&'static str, u64>;

/// Causes a fault at one node after the other until `is_over`.
pub(crate) async fn disturb(
    cluster: &mut Processes,
    network: Option<&Namespaces>,
    disks: Option<&SmallDisks>,
    is_over: impl Fn(&Faults) -> bool,
) -> Faults {
    let all: Vec<String> = cluster.nodes.keys().cloned().collect();
    let mut done = BTreeMap::new();
    for turn in 0.. {
        if is_over(&done) {
            break;
        }
        // Every node meets every fault, and faults of different lengths.
        let node = &all[turn % all.len()];
        let length = Duration::from_millis(100 + 400 * (turn as u64 % 5));
        let fault = match (turn / all.len() + turn) % 4 {
            0 => {
                cluster.node(node).kill();
                pass(length).await;
                cluster.node(node).start().await;
                "killed"
            }
            1 => {
                cluster.node(node).signal("-STOP");
                pass(length).await;
                cluster.node(node).signal("-CONT");
                "paused"
            }
            2 => {
                let Some(disks) = disks else { continue };
                disks.fill(node);
                pass(length).await;
                disks.free(node);
                // A node ends when a write has failed, and may need some seconds for that.
                let ended = cluster.node(node).stop("-TERM").await;
                assert!(matches!(ended.code(), Some(0 | 74)), "{}", cluster.node(node).errors());
                cluster.node(node).start().await;
                "full disk"
            }
            _ => {
                let Some(network) = network else { continue };
                network.cut(node, [Cut::BothWays, Cut::Incoming, Cut::Outgoing][turn / 4 % 3]);
                pass(length).await;
                network.heal(node);
                "cut off"
            }
        };
        *done.entry(fault).or_default() += 1;
        pass(Duration::from_millis(300)).await;
    }
    done
}
