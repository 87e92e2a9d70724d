//! Checks that all nodes understand field names in quotes, before an index on such a field is
//! created. The same holds for an index on a lambda.
//!
//! Nodes of the first release read a name in quotes ([`FieldPath`]) as another field. A replica on
//! such a node would build a different index than the others, and would keep it when its node is
//! upgraded. So such an index can be created only when every shard's group follows newer rules than
//! those of the first release. From then on a node of the first release cannot be a member of the
//! group. The check sends each leader a request that exists only with the newer rules, and a node
//! of the first release refuses it.
//!
//! **See also:** `raft::state::level` for how a group changes its rules.

use std::time::Duration;

use crate::client::route::router::RouterCore;
use crate::env::Instant;
use crate::protocol::{IndexDefinition, MasterRequest, MasterResponse, ShardInfo, ShardRequest};
use crate::types::{Error, FieldPath, Result, ShardId};

/// How old the answer may be: any age will do, since only its existence matters.
const ANY_AGE: Duration = Duration::from_hours(24);
/// How long a group whose members are all new may take to change its rules.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before a shard is checked again.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl RouterCore {
    /// Returns an error for indexes on names in quotes if a node does not understand them.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] with the shard of such a node, [`Error::Unavailable`] with a shard that
    /// does not answer.
    pub(crate) async fn check_quoted_names(
        &self,
        indexes: &[IndexDefinition],
        deadline: Instant,
    ) -> Result<()> {
        if !indexes.iter().any(IndexDefinition::needs_new_nodes) {
            return Ok(());
        }
        let answer = self.ask_masters(&MasterRequest::ListShards, deadline).await?;
        let MasterResponse::Shards(shards) = answer else {
            return Err(Error::unexpected_response("the masters"));
        };
        let upgrade_deadline = deadline.min(self.deadline(UPGRADE_TIMEOUT));
        for ShardInfo { shard, .. } in shards {
            self.check_rules(shard, upgrade_deadline, deadline).await?;
        }
        Ok(())
    }

    async fn check_rules(
        &self,
        shard: ShardId,
        upgrade_deadline: Instant,
        deadline: Instant,
    ) -> Result<()> {
        let request = Box::new(ShardRequest::ReadIndex);
        let question = ShardRequest::Stale { max_age: ANY_AGE, request };
        loop {
            match self.ask_leader(shard, &question, deadline).await {
                Ok(_) => return Ok(()),
                Err(Error::InvalidRequest { .. }) => {
                    return Err(needs_upgrade(&format!("a worker of shard {shard}")));
                }
                Err(Error::NotReady { .. }) if !self.has_passed(upgrade_deadline) => {
                    self.env().sleep(CHECK_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Makes an error of the masters clearer. Masters of the first release refuse names in quotes; the
/// result says that they need an upgrade. Fields are shown as users write them, not as stored.
pub(crate) fn clarify_error(error: Error) -> Error {
    match error {
        Error::InvalidName { name, .. } if FieldPath::needs_new_nodes(&name) => {
            needs_upgrade("the leading master")
        }
        Error::IndexExists { name, fields } => {
            let fields = fields.iter().map(|field| FieldPath::shown(field)).collect();
            Error::IndexExists { name, fields }
        }
        error => error,
    }
}

fn needs_upgrade(node: &str) -> Error {
    Error::NotReady {
        what: "an index on a lambda or on a field whose name needs quotes".into(),
        reason: format!(
            "{node} is of an older release, which does not know them; upgrade it first"
        ),
    }
}
