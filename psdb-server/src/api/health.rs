//! `grpc.health.v1`: whether this node serves requests, and whether it can accept writes.
//!
//! | name in the request | SERVING |
//! |---|---|
//! | none, or a service of `psdb.v1` | from the ready line until the node is asked to stop |
//! | `ready` | while its certificates are valid, its disk works, and [`accepts_writes`] holds |
//!
//! Invariant: the node answers the first row without other nodes, so the answer is right under any
//! load.
//!
//! **See also:** `metrics`, for the state of single shards.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::unfold;
use psdb::internal::env::Instant;
use psdb::internal::protocol::{ShardInfo, WorkerStatus};
use psdb::internal::raft::{LogHome, check_storage};
use psdb::{Address, Client};
use tokio::sync::Mutex;
use tonic::server::NamedService;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::{
    AccessServiceServer, Api, ClusterServiceServer, ConsoleServiceServer, DatabaseServiceServer,
    DocumentServiceServer, FeedServiceServer, FileServiceServer, LockServiceServer,
    PipelineServiceServer, TransactionServiceServer,
};
use crate::limiter::time_left;
use crate::signals::stopped;
use crate::tls::Tls;

/// The name that asks whether the node can accept writes.
const READY: &str = "ready";
/// The services that are available as long as the node serves requests.
const SERVICES: [&str; 10] = [
    AccessServiceServer::<Api>::NAME,
    DatabaseServiceServer::<Api>::NAME,
    DocumentServiceServer::<Api>::NAME,
    PipelineServiceServer::<Api>::NAME,
    FeedServiceServer::<Api>::NAME,
    TransactionServiceServer::<Api>::NAME,
    ClusterServiceServer::<Api>::NAME,
    LockServiceServer::<Api>::NAME,
    FileServiceServer::<Api>::NAME,
    ConsoleServiceServer::<Api>::NAME,
];
/// How long the masters may take to report the state of the cluster, if the caller does not set a
/// shorter deadline.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the last result is used again, so that many health checks cost no more than one.
const READINESS_MAX_AGE: Duration = Duration::from_millis(500);
/// How often a `Watch` request checks for changes.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// What a node knows about its readiness.
#[derive(Clone, Default)]
pub(super) struct Readiness {
    /// The time of the last check, and whether writes were possible.
    last_check: Arc<Mutex<Option<(Instant, bool)>>>,
    tls: Option<Arc<Tls>>,
    home: Option<LogHome>,
}

impl std::fmt::Debug for Readiness {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Readiness").field("last_check", &self.last_check).finish_non_exhaustive()
    }
}

/// What a request asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HealthSubject {
    Serving,
    Ready,
}

impl HealthSubject {
    /// Finds the subject by the name in the request.
    fn named(name: &str) -> Result<HealthSubject, Status> {
        match name {
            READY => Ok(HealthSubject::Ready),
            name if name.is_empty() || SERVICES.contains(&name) => Ok(HealthSubject::Serving),
            _ => Err(Status::not_found(format!(
                "there is no service '{name}'; ask for none, '{READY}', or one of {}",
                SERVICES.join(", ")
            ))),
        }
    }
}

#[tonic::async_trait]
impl Health for Api {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let subject = HealthSubject::named(&request.get_ref().service)?;
        // A part of the deadline is left for the answer: "not serving" is better than no answer.
        let timeout = time_left(request.metadata().as_ref())
            .map_or(STATUS_TIMEOUT, |left| STATUS_TIMEOUT.min(left * 9 / 10));
        Ok(Response::new(answer(self.health_of(subject, timeout).await)))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    /// Sends every change. When the node stops, "not serving" is the last message.
    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let subject = HealthSubject::named(&request.get_ref().service)?;
        let begin = (self.clone(), None);
        let changes = unfold(begin, move |(api, last): (Api, Option<ServingStatus>)| async move {
            if last.is_some() && api.is_stopping() {
                return None;
            }
            let now = api.next_health(subject, last).await;
            Some((Ok(answer(now)), (api, Some(now))))
        });
        Ok(Response::new(Box::pin(changes)))
    }
}

impl Api {
    /// Makes readiness depend on these certificates.
    pub(crate) fn with_tls(mut self, tls: Option<Arc<Tls>>) -> Api {
        self.readiness.tls = tls;
        self
    }

    /// Makes readiness depend on the disk of this log.
    pub(crate) fn with_storage(mut self, home: LogHome) -> Api {
        self.readiness.home = Some(home);
        self
    }

    fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// The same answer for a probe over HTTP.
    pub(crate) async fn passes_probe(&self, subject: HealthSubject) -> bool {
        self.health_of(subject, STATUS_TIMEOUT).await == ServingStatus::Serving
    }

    async fn health_of(&self, subject: HealthSubject, timeout: Duration) -> ServingStatus {
        let is_serving = !self.is_stopping()
            && (subject == HealthSubject::Serving || self.is_ready(timeout).await);
        if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing }
    }

    /// Waits until the health differs from `last`, and returns it.
    async fn next_health(
        &self,
        subject: HealthSubject,
        last: Option<ServingStatus>,
    ) -> ServingStatus {
        loop {
            let now = self.health_of(subject, STATUS_TIMEOUT).await;
            if last != Some(now) {
                return now;
            }
            tokio::select! {
                () = stopped(self.stopping.clone()) => return ServingStatus::NotServing,
                () = tokio::time::sleep(WATCH_INTERVAL), if subject == HealthSubject::Ready => {}
            }
        }
    }

    /// Whether this node can accept writes. The result may be [`READINESS_MAX_AGE`] old.
    async fn is_ready(&self, timeout: Duration) -> bool {
        // Open connections outlive a certificate, so the masters may still answer.
        if self.readiness.tls.as_deref().is_some_and(Tls::has_expired) {
            return false;
        }

        let mut last_check = self.readiness.last_check.lock().await;
        if let Some((at, ready)) = *last_check
            && Instant::now().elapsed_since(at) < READINESS_MAX_AGE
        {
            return ready;
        }

        let client = self.client.with_timeout(timeout);
        let storage = async { check_storage(self.readiness.home.as_ref()?, timeout).await };
        let (is_writable, problem) = tokio::join!(accepts_writes(&client), storage);
        let ready = is_writable && problem.is_none();
        *last_check = Some((Instant::now(), ready));
        ready
    }
}

fn answer(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

/// Whether a write through this client can succeed: the masters answer, and at least one shard has
/// a leader and a majority.
///
/// One shard is enough. A shard without a majority is unavailable through every node, so all nodes
/// would report "not ready", and clients could not reach the other shards.
async fn accepts_writes(client: &Client) -> bool {
    let Ok((workers, shards)) = tokio::try_join!(client.workers(), client.shards()) else {
        return false;
    };

    let alive = workers.into_iter().filter(|worker| worker.status == WorkerStatus::Alive);
    let alive: BTreeSet<Address> = alive.map(|worker| worker.address).collect();
    shards.iter().any(|shard| is_writable(shard, &alive))
}

/// Whether a shard has a leader and a majority among the workers that are alive.
fn is_writable(shard: &ShardInfo, alive: &BTreeSet<Address>) -> bool {
    let replicas = shard.replicas.iter().filter(|replica| alive.contains(replica)).count();
    // The masters report the last known leader, which may be dead.
    let is_led = shard.leader.as_ref().is_some_and(|leader| alive.contains(leader));
    is_led && 2 * replicas > shard.replicas.len()
}

#[cfg(test)]
mod tests {
    //! Proves that a shard accepts writes only if both its leader and a majority are alive.

    use psdb::ShardId;
    use psdb::internal::types::{LogIndex, Term};

    use super::*;

    #[test]
    fn a_shard_needs_its_leader_and_a_majority() {
        for (leader, alive, writable) in [
            (Some("a"), "abc", true),
            (Some("a"), "ab", true),
            (Some("a"), "a", false),
            (Some("a"), "bc", false),
            (None, "abc", false),
        ] {
            let address = |name: char| Address::from(name.to_string());
            let shard = ShardInfo {
                shard: ShardId(0),
                leader: leader.map(Address::from),
                replicas: "abc".chars().map(address).collect(),
                moving: None,
                behind: None,
                term: Term(1),
                applied: LogIndex(1),
                hash: 0,
                databases: 0,
                documents: 0,
                bytes: 0,
            };
            let living = alive.chars().map(address).collect();
            assert_eq!(is_writable(&shard, &living), writable, "{leader:?} of {alive}");
        }
    }
}
