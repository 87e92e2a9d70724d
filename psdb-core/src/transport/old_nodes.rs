//! Refuses a cluster that is older than release 0.1.2, when a node starts in it.
//!
//! The node ends before it has changed anything that the old program could not read. The masters
//! may start later than the node, so it asks until they have answered.
//!
//! **See also:** `raft::state::level` for the base level, below which no group takes writes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;

use super::leader_caller::LeaderCaller;
use super::{BoxFuture, Message, Service, Transport};
use crate::env::Env;
use crate::protocol::{Framed as _, MasterRequest, MasterResponse, Reply};
use crate::types::{Address, Error, Feature, GroupId, Result};

/// How long a master may take for one answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a search for the leader that has failed.
const PAUSE: Duration = Duration::from_millis(25);

/// Asks the `masters` until one is known to be new, or their leader has been asked. `has_joined`
/// says whether this node belongs to their cluster already.
///
/// # Errors
///
/// [`Error::NotReady`], which says what to do.
pub(crate) fn check_masters<'a>(
    env: &'a Env,
    transport: &'a Arc<dyn Transport>,
    masters: &'a [Address],
    has_joined: bool,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        // The nodes of one process have one release.
        if masters.is_empty() || transport.is_within_process() {
            return Ok(());
        }

        let caller = LeaderCaller::new(env.clone(), transport.clone());
        let mut have_leader = false;
        loop {
            // The node may have been given only followers.
            let leader = caller.known_leader(GroupId::METADATA).filter(|at| !masters.contains(at));
            let asked = masters.iter().chain(&leader);
            let checks = asked.map(|at| is_new(&**transport, at, has_joined));
            if try_join_all(checks).await?.contains(&true) || have_leader {
                return Ok(());
            }

            // Only a leader tells the level.
            let (group, request) = (GroupId::METADATA, &MasterRequest::GetLevel);
            let level: Result<MasterResponse> =
                caller.call("the masters", Service::Master, group, masters, request, TIMEOUT).await;
            have_leader = !level.is_err_and(|error| error.is_retryable());
            if !have_leader {
                env.sleep(PAUSE).await;
            }
        }
    })
}

/// Whether a master says that it has at least this release. Fails if it is too old, or leads a
/// cluster that is.
async fn is_new(transport: &dyn Transport, at: &Address, has_joined: bool) -> Result<bool> {
    let is_too_old = match ask(transport, at, &MasterRequest::GetRelease).await {
        Some(Reply::Done(MasterResponse::Release(it))) if !it.is_older() => return Ok(true),
        Some(Reply::Done(MasterResponse::Release(_))) => {
            let level = ask(transport, at, &MasterRequest::GetLevel).await;
            // A new cluster has level 0 until its first worker is there.
            matches!(level, Some(Reply::Done(MasterResponse::Level(level)))
                if !Feature::Base.exists_at(level) && (has_joined || level > 0))
        }
        // The question has no arguments, so it is invalid only where it is unknown.
        Some(Reply::Failed(Error::InvalidRequest { .. })) => true,
        _ => false,
    };
    if is_too_old {
        return Err(Error::too_old("starting this node", &format!("the master at {at}")));
    }
    Ok(false)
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
