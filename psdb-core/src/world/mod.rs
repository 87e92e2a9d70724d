//! What an application needs from outside: clock, ids, randomness and timers, and a cluster.
//!
//! An application takes a [`World`] once, when it starts. In production this is [`World::real`]. In
//! a test it is the world that [`simulate`](crate::simulate) passes on: there a seed decides
//! everything, and time jumps to the next event.
//!
//! | instead of | write |
//! |---|---|
//! | `SystemTime::now()` | `world.now()` |
//! | `Utc::now()` of `chrono` | `DateTime::<Utc>::from(world.now())` |
//! | `Uuid::now_v7()` of `uuid` | `Uuid::from_u128(world.uuid_v7())` |
//! | `Uuid::new_v4()` | `Uuid::from_u128(world.uuid_v7())`, too |
//! | `rand::random()` | `world.random_u64()`, `world.random_below(n)` |
//! | `tokio::time::sleep(...)` | `world.sleep(...)` |
//! | `Cluster::builder()` in a test | `world.cluster()` |
//!
//! In a test, [`World::faults`] begins to disturb the world, and [`World::settle`] ends that.
//!
//! **Not supported:** threads, sockets and files. What an application does with them does not
//! repeat with the seed.

mod disturbance;
mod fault_class;
mod faults;
mod network;

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

pub use fault_class::FaultClass;
pub use faults::Faults;

use crate::cluster::{Cluster, ClusterBuilder, Roster};
use crate::env::lock::{Mutex, rank};
use crate::env::{Elapsed, Env, Instant, Stop, Task, random};
use crate::types::Result;

/// How long a message takes at most in a simulated network without faults.
const LATENCY: Duration = Duration::from_millis(2);
/// How long an application is down after a crash, at most.
const LONGEST_DOWNTIME: Duration = Duration::from_secs(2);

/// Clock, ids, randomness and timers of an application. Clones are the same world.
///
/// # Examples
///
/// ```
/// use psdb_core::World;
/// use std::time::{Duration, SystemTime};
///
/// struct Session {
///     id: u128,
///     ends: SystemTime,
/// }
///
/// fn begin_session(world: &World) -> Session {
///     Session { id: world.uuid_v7(), ends: world.now() + Duration::from_mins(30) }
/// }
///
/// let world = World::real();
/// let session = begin_session(&world);
/// assert!(session.ends > SystemTime::now());
/// assert_ne!(session.id, begin_session(&world).id);
/// ```
#[derive(Clone)]
pub struct World(Arc<Inner>);

/// A task that causes faults, with the signal that ends it.
type Disturbance = (Arc<Stop>, Task<()>);

struct Inner {
    seed: Option<u64>,
    env: Env,
    clusters: Roster,
    /// Crashes an application when its value changes.
    applications: Mutex<Vec<watch::Sender<()>>, rank::Applications>,
    /// How often each fault has happened.
    fired: Mutex<BTreeMap<FaultClass, u64>, rank::FaultCounts>,
    /// When each node that has had a fault was last affected by one.
    affected: Mutex<BTreeMap<String, Instant>, rank::FaultCounts>,
    disturbances: Mutex<Vec<Disturbance>, rank::Disturbances>,
}

impl World {
    /// The real world: the clock and the randomness of the system.
    pub fn real() -> World {
        // Clusters for tests keep their files in memory.
        World::assemble(None, Env::memory())
    }

    /// A world in which the same `seed` always causes the same run. Call this inside a runtime with
    /// virtual time.
    pub(crate) fn simulated(seed: u64) -> World {
        random::seed_thread(seed);
        World::assemble(Some(seed), Env::simulated_world(seed))
    }

    fn assemble(seed: Option<u64>, env: Env) -> World {
        World(Arc::new(Inner {
            seed,
            env,
            clusters: Roster::default(),
            applications: Mutex::default(),
            fired: Mutex::default(),
            affected: Mutex::default(),
            disturbances: Mutex::default(),
        }))
    }

    /// The seed; `None` in the real world.
    pub fn seed(&self) -> Option<u64> {
        self.0.seed
    }

    /// The time of the wall clock. In a simulation it begins at 2026-01-01T00:00:00Z, and faults
    /// may move it.
    // tidy-allow(environment): it is only the type of the result
    pub fn now(&self) -> std::time::SystemTime {
        self.0.env.system_time()
    }

    /// The 128 bits of a new UUIDv7. It is greater than every earlier one of this world.
    pub fn uuid_v7(&self) -> u128 {
        self.0.env.uuid_v7()
    }

    /// A random number. All values are equally likely.
    pub fn random_u64(&self) -> u64 {
        self.0.env.random_u64()
    }

    /// A random number from 0 to `n - 1`. All of them are equally likely.
    ///
    /// # Panics
    ///
    /// When `n` is 0, since there is no such number.
    pub fn random_below(&self, n: u64) -> u64 {
        self.0.env.random_below(n)
    }

    /// Waits for `duration`.
    pub async fn sleep(&self, duration: Duration) {
        self.0.env.sleep(duration).await;
    }

    /// Waits for `future`, but no longer than `duration`.
    ///
    /// # Errors
    ///
    /// [`Elapsed`] after `duration`; the future is dropped then.
    pub async fn timeout<F: Future>(
        &self,
        duration: Duration,
        future: F,
    ) -> std::result::Result<F::Output, Elapsed> {
        self.0.env.timeout(duration, future).await
    }

    /// Starts a task. It ends when the returned [`Task`] is dropped, unless it is detached.
    pub fn spawn<F>(&self, future: F) -> Task<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.0.env.spawn(future)
    }

    /// The environment of this world. [`Cluster::open_in`] opens an embedded database in it.
    pub fn env(&self) -> &Env {
        &self.0.env
    }

    /// Returns a builder for a cluster in this world. The faults of [`World::faults`] reach it.
    pub fn cluster(&self) -> ClusterBuilder {
        let latency = self.0.seed.map_or(Duration::ZERO, |_| LATENCY);
        Cluster::builder().within(self.0.env.clone(), self.0.clusters.clone(), latency)
    }

    /// Runs a part of the application that may crash at any `await`, and then starts again.
    ///
    /// `start` is called for the first start and after each crash. What it returns is dropped when
    /// it crashes, with all tasks of [`World::spawn`] that it holds. The returned task ends when
    /// the application has ended by itself.
    pub fn application<F>(&self, start: impl Fn(World) -> F + Send + 'static) -> Task<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (crash, mut crashes) = watch::channel(());
        self.0.applications.lock().push(crash);
        let world = self.clone();
        self.spawn(async move {
            loop {
                let running = start(world.clone());
                tokio::select! {
                    biased;
                    // The sender is in the world, which this task holds.
                    _crashed = crashes.changed() => {}
                    ended = running => return ended,
                }
                let longest = LONGEST_DOWNTIME.as_millis() as u64;
                world.sleep(Duration::from_millis(1 + world.random_below(longest))).await;
            }
        })
    }

    /// Returns the faults that can happen to the clusters and the applications of this world. Add
    /// options, and begin with [`Faults::start`].
    pub fn faults(&self) -> Faults {
        Faults::new(self.clone())
    }

    /// How often each class of faults has happened.
    pub fn fired(&self) -> BTreeMap<FaultClass, u64> {
        self.0.fired.lock().clone()
    }

    /// Ends all faults, starts every node that does not run, and requires that all clusters of this
    /// world work again within a time: every replica is up to date, and the masters and all shards
    /// answer a client.
    ///
    /// # Errors
    ///
    /// The error of a node that does not start, or [`Error::DeadlineExceeded`], which says what
    /// does not work.
    ///
    /// [`Error::DeadlineExceeded`]: crate::Error::DeadlineExceeded
    pub async fn settle(&self, within: Duration) -> Result<()> {
        let disturbances = std::mem::take(&mut *self.0.disturbances.lock());
        for (stop, task) in disturbances {
            stop.end(vec![task], within).await;
        }
        self.0.env.set_clock_ahead(Duration::ZERO);

        for cluster in self.0.clusters.clusters() {
            disturbance::end_all(&cluster).await?;
            let deadline = self.0.env.instant() + within;
            cluster.settle(within).await?;

            let client = cluster.new_client();
            let left = deadline.elapsed_since(self.0.env.instant());
            let client = client.with_timeout(left.max(Duration::from_millis(1)));
            for database in client.list_databases().await? {
                let counted = client.database(&database.info.name).count_all().await;
                // The application may delete or move databases at any time.
                match counted {
                    Err(error) if !error.is_not_found() && error.new_address().is_none() => {
                        return Err(error);
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

#[doc(hidden)]
impl World {
    /// Records that a fault may affect `node` until this time.
    pub fn note_affected(&self, node: String, until: Instant) {
        let mut affected = self.0.affected.lock();
        let last = affected.entry(node).or_insert(until);
        *last = until.max(*last);
    }

    /// The nodes that a fault may have affected at `since` or later.
    pub fn affected_since(&self, since: Instant) -> Vec<String> {
        let affected = self.0.affected.lock();
        affected.iter().filter(|(_, last)| **last >= since).map(|(node, _)| node.clone()).collect()
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").field("seed", &self.0.seed).finish_non_exhaustive()
    }
}
