//! The commands that cause and end faults in the cluster of `psdb dev`.
//!
//! Every command refuses a name that no node has. Otherwise a user could take a typing mistake for
//! a cluster that tolerates the fault.
//!
//! **See also:** [`psdb::Cluster`], which documents each fault.

use psdb::{Cluster, Error};

use super::{Done, Runner};
use crate::command::Fault;
use crate::failure::Failure;
use crate::output::Json;

impl Runner {
    pub(super) async fn fault(&mut self, fault: Fault) -> Done {
        let command = fault.name();
        let Some(cluster) = self.connection.dev_cluster() else {
            return Err(Failure::usage(format!("'{command}' is a command of 'psdb dev' only")));
        };
        let (text, fields) = match fault {
            Fault::Kill(node) => {
                cluster.crash(&node).await?;
                (format!("Killed {node}"), node_fields(&node))
            }
            Fault::Restart(node) => {
                cluster.restart(&node).await?;
                (format!("Restarted {node}"), node_fields(&node))
            }
            Fault::Pause(node) => {
                cluster.pause(&node).await?;
                (format!("Paused {node}; 'heal' resumes it"), node_fields(&node))
            }
            Fault::Partition(left, right) => {
                partition(cluster, &as_strs(&left), &as_strs(&right)).await?;
                let text = format!("Partitioned {} from {}", left.join(","), right.join(","));
                (text, vec![("left", texts(&left)), ("right", texts(&right))])
            }
            Fault::Heal => {
                cluster.heal();
                ("Healed".to_string(), Vec::new())
            }
            Fault::Drop(percent) => {
                cluster.drop_percent(percent);
                let fields = vec![("percent", u64::from(percent).into())];
                (format!("Dropping {percent} % of messages"), fields)
            }
        };
        self.output.answer(command, &text, fields)
    }
}

async fn partition(cluster: &Cluster, left: &[&str], right: &[&str]) -> psdb::Result<()> {
    let nodes = cluster.nodes().await;
    for name in left.iter().chain(right) {
        if !nodes.iter().any(|node| node.name == *name) {
            return Err(Error::NodeNotFound { name: (*name).to_owned() });
        }
        if left.contains(name) && right.contains(name) {
            let reason = format!("node '{name}' is on both sides of the partition");
            return Err(Error::InvalidRequest { reason });
        }
    }
    cluster.partition(left, right);
    Ok(())
}

fn node_fields(node: &str) -> Vec<(&'static str, Json)> {
    vec![("node", Json::text(node))]
}

fn as_strs(names: &[String]) -> Vec<&str> {
    names.iter().map(String::as_str).collect()
}

fn texts(names: &[String]) -> Json {
    Json::List(names.iter().map(Json::text).collect())
}
