//! Checks that all nodes understand field names in quotes, before an index on such a field is
//! created. The same holds for an index on a lambda.
//!
//! Nodes of the first release read a name in quotes ([`FieldPath`]) as another field. A replica on
//! such a node would build a different index than the others, and would keep it when its node is
//! upgraded. So such an index can be created only when every shard's group follows newer rules than
//! those of the first release. From then on a node of the first release cannot be a member of the
//! group.
//!
//! **See also:** `raft::state::level` for how a group changes its rules.

use crate::client::legacy;
use crate::client::route::router::RouterCore;
use crate::env::Instant;
use crate::protocol::{IndexDefinition, MasterRequest, MasterResponse, ShardInfo, is_mark};
use crate::types::{Error, Feature, FieldPath, GroupId, Result};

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
        for ShardInfo { shard, .. } in shards {
            if !self.supports(GroupId::of_shard(shard), Feature::QuotedNames, deadline).await?
                && !legacy::has_quoted_names(self, shard, deadline).await?
            {
                return Err(needs_upgrade(
                    Feature::QuotedNames,
                    &format!("a worker of shard {shard}"),
                ));
            }
        }
        Ok(())
    }
}

/// Makes an error of the masters clearer. Masters of the first release refuse names in quotes; the
/// result says that they need an upgrade. Fields are shown as users write them, not as stored.
pub(crate) fn clarify_error(error: Error) -> Error {
    match error {
        Error::InvalidName { name, .. } if is_mark(&name) => {
            needs_upgrade(Feature::Constraints, "the leading master")
        }
        Error::InvalidName { name, .. } if FieldPath::needs_new_nodes(&name) => {
            needs_upgrade(Feature::QuotedNames, "the leading master")
        }
        Error::IndexExists { name, fields } => {
            let fields = fields.iter().map(|field| FieldPath::shown(field)).collect();
            Error::IndexExists { name, fields }
        }
        error => error,
    }
}

pub(super) fn needs_upgrade(feature: Feature, node: &str) -> Error {
    Error::NotReady {
        what: feature.what().into(),
        reason: format!(
            "{node} is of an older release, which does not know them; upgrade it first"
        ),
    }
}
