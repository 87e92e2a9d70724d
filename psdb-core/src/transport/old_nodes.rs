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
/// How often a new node warns that no master answers.
const SILENCE_WARNING: Duration = Duration::from_secs(10);
/// The pause before the masters are asked again.
const PAUSE: Duration = Duration::from_millis(25);
/// How long a new cluster may take to raise its level once it has a worker.
const FIRST_RAISE: Duration = Duration::from_secs(10);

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
        let mut is_turned_away = false;
        let mut quiet_since = env.instant();
        loop {
            // The node may have been given only followers.
            let leader = caller.known_leader(GroupId::METADATA).filter(|at| !masters.contains(at));
            let asked = masters.iter().chain(&leader);
            let checks = asked.map(|at| settles(env, &**transport, at, has_joined));
            if try_join_all(checks).await?.contains(&true) || is_turned_away {
                return Ok(());
            }

            // This finds the leader. If it turns this node away, other requests report that.
            let (group, request) = (GroupId::METADATA, &MasterRequest::GetLevel);
            let level: Result<MasterResponse> =
                caller.call("the masters", Service::Master, group, masters, request, TIMEOUT).await;
            is_turned_away = level.as_ref().is_err_and(|error| !error.is_retryable());
            // A new node does nothing else meanwhile, so nothing else would say why.
            if let Err(error) = level
                && !has_joined
                && env.instant().elapsed_since(quiet_since) >= SILENCE_WARNING
            {
                quiet_since = env.instant();
                tracing::warn!(%error, "this node waits for the masters");
            }
            env.sleep(PAUSE).await;
        }
    })
}

/// Whether the answers of a master end the check; a follower of 0.1.2 does not tell the level.
/// Fails if the master is too old, or leads a cluster that is.
async fn settles(
    env: &Env,
    transport: &dyn Transport,
    at: &Address,
    has_joined: bool,
) -> Result<bool> {
    let too_old = || Error::too_old("starting this node", &format!("the master at {at}"));
    match ask(transport, at, &MasterRequest::GetRelease).await {
        Some(Ok(MasterResponse::Release(release))) if !release.is_older() => return Ok(true),
        Some(Ok(_)) => {}
        // The question has no arguments, so it is invalid only where it is unknown.
        Some(Err(Error::InvalidRequest { .. })) => return Err(too_old()),
        Some(Err(error)) => return Ok(!error.is_retryable()),
        None => return Ok(false),
    }

    let began = env.instant();
    while let Some(Ok(MasterResponse::Level(level))) =
        ask(transport, at, &MasterRequest::GetLevel).await
    {
        if Feature::Base.exists_at(level) {
            return Ok(true);
        }
        if has_joined || env.instant().elapsed_since(began) > FIRST_RAISE {
            return Err(too_old());
        }
        // A new cluster has an old level too, until its first worker has reported.
        match ask(transport, at, &MasterRequest::ListWorkers).await {
            Some(Ok(MasterResponse::Workers(all))) if all.is_empty() => return Ok(true),
            _ => env.sleep(PAUSE).await,
        }
    }
    Ok(false)
}

async fn ask(
    transport: &dyn Transport,
    at: &Address,
    request: &MasterRequest,
) -> Option<Result<MasterResponse>> {
    let (service, group, body) = (Service::Master, GroupId::METADATA, request.to_frame());
    let reply = transport.call(at, Message { service, group, timeout: TIMEOUT, body }).await;
    match Reply::from_frame(&reply.ok()?).ok()? {
        Reply::Done(response) => Some(Ok(response)),
        Reply::Failed(error) => Some(Err(error)),
        Reply::NotLeader(_) | Reply::NotHere => None,
    }
}
