//! Refuses a cluster that is older than release 0.1.2, when a node starts in it.
//!
//! The node ends before it has changed anything that the old program could not read. If no master
//! answers, the node runs, and each request that meets an old node is refused instead.
//!
//! **See also:** `raft::state::level` for the base level, below which no group takes writes.

use std::time::Duration;

use futures_util::future::try_join_all;

use super::{BoxFuture, Message, Service, Transport};
use crate::protocol::{Framed as _, MasterRequest, MasterResponse, Reply};
use crate::types::{Address, Error, Feature, GroupId, Result};

/// How long a master may take for one answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Asks each of the `masters` once. `has_joined` says whether this node belongs to their cluster
/// already: a new cluster has a low level until its first worker is there.
///
/// # Errors
///
/// [`Error::NotReady`], which says what to do.
pub(crate) fn check_masters<'a>(
    transport: &'a dyn Transport,
    masters: &'a [Address],
    has_joined: bool,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let check = |at| async move {
            let is_too_old = match ask(transport, at, &MasterRequest::GetRelease).await {
                // The question has no arguments, so it is invalid only where it is unknown.
                Some(Reply::Failed(Error::InvalidRequest { .. })) => true,
                Some(Reply::Done(MasterResponse::Release(it))) if it.is_older() && has_joined => {
                    let level = ask(transport, at, &MasterRequest::GetLevel).await;
                    matches!(level, Some(Reply::Done(MasterResponse::Level(level)))
                        if !Feature::Base.exists_at(level))
                }
                _ => false,
            };
            if is_too_old {
                return Err(Error::too_old("starting this node", &format!("the master at {at}")));
            }
            Ok(())
        };

        // The nodes of one process have one release.
        let others = masters.iter().filter(|_| !transport.is_within_process());
        try_join_all(others.map(check)).await.map(drop)
    })
}

async fn ask(
    transport: &dyn Transport,
    at: &Address,
    request: &MasterRequest,
) -> Option<Reply<MasterResponse>> {
    let (service, group, body) = (Service::Master, GroupId::METADATA, request.to_frame());
    let reply = transport.call(at, Message { service, group, timeout: TIMEOUT, body }).await;
    Reply::from_frame(&reply.ok()?).ok()
}
