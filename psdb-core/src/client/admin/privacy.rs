//! Says whether values of the databases may be left in plain files, such as a history.

use std::time::Duration;

use futures_util::future::join_all;

use crate::client::Client;
use crate::codec::frame;
use crate::protocol::{MasterRequest, MasterResponse, NodeCheck, Reply};
use crate::sorted::SortedSet;
use crate::transport::Service;
use crate::types::GroupId;

/// How long the masters may take to name the workers.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Client {
    /// Returns false only if workers say that they are not encrypted, and none says that it is.
    #[doc(hidden)]
    pub async fn may_be_encrypted(&self) -> bool {
        let Ok(shards) = self.with_timeout(TIMEOUT).shards().await else { return true };
        let workers: SortedSet<_> = shards.iter().flat_map(|shard| &shard.replicas).collect();
        let body = frame::encode(&MasterRequest::IsEncrypted);
        let ask = |at| {
            self.router.ask_node(at, Service::Master, GroupId::METADATA, &body, NodeCheck::TIMEOUT)
        };
        let replies = join_all(workers.into_iter().map(ask).collect::<Vec<_>>()).await;
        let has = |answer| {
            replies.iter().flatten().any(|it| {
                matches!(it, Reply::Done(MasterResponse::IsEncrypted(said)) if *said == answer)
            })
        };
        has(true) || !has(false)
    }
}
