//! Limits how many requests of clients a node serves at the same time. Further ones are refused.
//!
//! Lock claims, queries and feeds may take long, so each kind has its own limit. Otherwise
//! thousands of clients that wait for a lock or a large query would block writes that take a
//! millisecond. Each operation names its [`LimitClass`]. The begin of a transaction counts as a
//! query, so a node with too many queries begins no transactions, but still commits open ones.
//!
//! Health checks have no limit. If the node refused one, its service manager would think that the
//! node is broken, and would restart it under the highest load.

use std::sync::Arc;

use psdb::internal::protocol::{LimitClass, Operation};
use psdb::internal::wire::methods::operation_of;
use psdb::{Error, Limits};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limit for queries, for feeds, and for all other requests except claims.
const MAX_REQUESTS_PER_KIND: usize = 4_096;
/// How many requests of all kinds a node serves at the same time.
pub(crate) const MAX_REQUESTS: usize = 3 * MAX_REQUESTS_PER_KIND + Limits::LOCK_CLAIMS;

/// How the methods of health checks begin.
const HEALTH_PREFIX: &str = "/grpc.health.v1.Health/";

/// The limit for one kind of requests.
#[derive(Clone)]
struct Limit {
    /// The kind, for the error.
    what: &'static str,
    count: usize,
    free: Arc<Semaphore>,
}

/// The limits for all kinds of requests. Clones share them.
#[derive(Clone)]
pub(super) struct RequestLimits {
    others: Limit,
    queries: Limit,
    claims: Limit,
    feeds: Limit,
}

impl Limit {
    fn new(what: &'static str, count: usize) -> Limit {
        Limit { what, count, free: Arc::new(Semaphore::new(count)) }
    }
}

impl RequestLimits {
    pub(super) fn new() -> RequestLimits {
        RequestLimits::of(MAX_REQUESTS_PER_KIND, Limits::LOCK_CLAIMS)
    }

    pub(super) fn of(per_kind: usize, claims: usize) -> RequestLimits {
        RequestLimits {
            others: Limit::new("this node", per_kind),
            queries: Limit::new("this node (queries)", per_kind),
            claims: Limit::new("this node (lock requests)", claims),
            feeds: Limit::new("this node (feeds)", per_kind),
        }
    }

    /// Admits a request to `path`. The request ends when the permit is dropped. Health checks need
    /// no permit.
    ///
    /// # Errors
    ///
    /// [`Error::Overloaded`] when the limit is reached.
    pub(super) fn admit(&self, path: &str) -> Result<Option<OwnedSemaphorePermit>, Error> {
        if path.starts_with(HEALTH_PREFIX) {
            return Ok(None);
        }

        let Limit { what, count, free } = self.limit(path);
        let permit = free.clone().try_acquire_owned().map_err(|_full| Error::Overloaded {
            what: (*what).to_owned(),
            waiting: *count as u64,
            limit: *count as u64,
        });
        permit.map(Some)
    }

    /// The limit that counts for a method.
    fn limit(&self, path: &str) -> &Limit {
        match operation_of(path).map(Operation::limit_class) {
            Some(LimitClass::Claim) => &self.claims,
            Some(LimitClass::Query) => &self.queries,
            Some(LimitClass::Feed) => &self.feeds,
            _ => &self.others,
        }
    }
}
