//! The cluster of one seed, its clients, and the faults that are aimed at commits.
//!
//! Clients work in bursts. So they meet often, and a seed still costs little. Besides the faults of
//! the world, a seed may have these two, which happen only during a burst:
//!
//! - A client is cut off from some workers in the middle of a call. Either it is dropped, or its
//!   messages arrive after the leaders have decided without it.
//! - A worker crashes or is paused, or an embedded database loses its power.
//!
//! All clients run in the task of the test, so they share their records without locks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all, join5};
use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::env::SimDisk;
use psdb_core::internal::raft::RaftConfig;
use psdb_core::testing::serializability::End;
use psdb_core::world::FaultClass;
use psdb_core::{Address, Client, Cluster, Error, Outcome, Result, World};

use crate::{RECOVERY, Setting, assert_no_mistake, eventually, resharding, short_logs};

/// How long the clients work, in virtual time.
const WORK: Duration = Duration::from_secs(30);
/// A burst begins each second, and lasts this long.
const BURST_MILLIS: u64 = 300;
pub(crate) const CLIENTS: u64 = 5;
pub(crate) const SHARDS: u32 = 3;
pub(crate) const WORKERS: [&str; 3] = ["worker-1", "worker-2", "worker-3"];

pub(crate) struct Stage {
    pub(crate) setting: Setting,
    pub(crate) is_embedded: bool,
    pub(crate) reshards: bool,
    /// How many shards a database gets. With one, an embedded transaction needs no message.
    pub(crate) shards: u32,
    /// The disk of the embedded database.
    disk: SimDisk,
    interrupts_clients: bool,
    /// How many of a hundred requests arrive again, after later ones.
    echo_percent: Cell<u8>,
    /// The classes of faults that the world may have.
    classes: RefCell<Vec<FaultClass>>,
    invariants: RefCell<Invariants>,
    /// How many numbers `next_number` has returned.
    numbers: Cell<u64>,
    /// How the calls of the clients have ended.
    outcomes: RefCell<BTreeMap<&'static str, u64>>,
}

/// Opens an embedded database. If its disk takes no time, a lone write syncs on its own thread.
pub(crate) async fn embedded(world: &World, disk: &SimDisk) -> Cluster {
    let env = world.env().with_disk(Arc::new(disk.clone()));
    let env = crate::encryption::key(world).into_iter().fold(env, psdb_core::env::Env::with_key);
    let cluster = Cluster::open_in(env, "/embedded").await.expect("opens");
    disk.set_latency(Duration::from_millis(2 * world.random_below(2)));
    cluster
}

/// What a result says about its write.
pub(crate) fn end_of<T>(result: &Result<T>) -> End {
    match result.as_ref().map_err(Error::outcome) {
        Ok(_) => End::Committed,
        Err(Outcome::NotApplied) => End::Aborted,
        Err(Outcome::Unknown) => End::Unknown,
    }
}

impl Stage {
    pub(crate) async fn start(world: World) -> Stage {
        Stage::start_for(world, WORK).await
    }

    /// A stage whose clients work for this time.
    pub(crate) async fn start_for(world: World, work: Duration) -> Stage {
        let is_embedded = world.random_below(10) == 0;
        Stage::start_as(world, work, (is_embedded, false)).await
    }

    pub(crate) async fn start_embedded(world: World) -> Stage {
        Stage::start_as(world, WORK, (true, false)).await
    }

    /// As [`Stage::start_for`], with an operator who reshards the databases during the faults.
    pub(crate) async fn start_resharding(world: World, work: Duration) -> Stage {
        let is_embedded = world.random_below(10) == 0;
        Stage::start_as(world, work, (is_embedded, true)).await
    }

    async fn start_as(
        world: World,
        work: Duration,
        (is_embedded, reshards): (bool, bool),
    ) -> Stage {
        let shards = if is_embedded && world.random_below(2) == 0 { 1 } else { SHARDS };
        let disk = SimDisk::new();
        let cluster = if is_embedded {
            embedded(&world, &disk).await
        } else {
            // The next leader of the masters has to continue a resharding.
            let masters = if reshards && world.random_below(2) == 0 { 3 } else { 1 };
            let builder = crate::encryption::cluster(&world).masters(masters);
            let builder = builder.workers(3).replicas(3).shards(SHARDS);
            // Then many checkpoints and snapshots have undecided transactions.
            let has_short_logs = world.random_below(2) == 0;
            let raft = RaftConfig { snapshot_after: 20, ..short_logs() };
            let builder = if has_short_logs { builder.raft(raft).cache_bytes(1) } else { builder };
            builder.start().await.expect("starts without faults")
        };

        let interrupts_clients = world.random_below(2) == 0;
        let end = world.env().instant() + work;
        Stage {
            setting: Setting { world, cluster, end },
            is_embedded,
            reshards,
            shards,
            disk,
            interrupts_clients,
            echo_percent: Cell::default(),
            classes: RefCell::new(FaultClass::ALL.to_vec()),
            invariants: RefCell::default(),
            numbers: Cell::default(),
            outcomes: RefCell::default(),
        }
    }

    /// The client for the time before and after the faults.
    pub(crate) fn client(&self) -> Client {
        self.setting.cluster.client()
    }

    /// Keeps a class of faults out of this seed.
    pub(crate) fn forbid(&self, class: FaultClass) {
        self.classes.borrow_mut().retain(|other| *other != class);
    }

    /// In every other seed, lets requests arrive again after later ones.
    pub(crate) fn permit_echoes(&self) {
        self.echo_percent.set(if self.one_in(2) { 30 } else { 0 });
    }

    pub(crate) fn below(&self, n: u64) -> u64 {
        self.setting.world.random_below(n)
    }

    pub(crate) fn one_in(&self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// A number above 0 that is greater than every earlier one.
    pub(crate) fn next_number(&self) -> u64 {
        self.numbers.set(self.numbers.get() + 1);
        self.numbers.get()
    }

    /// Waits inside a transaction: mostly for a moment, and rarely for longer than an election.
    pub(crate) async fn linger(&self) {
        self.setting.pause(if self.one_in(100) { 2_000 } else { 4 }).await;
    }

    /// Lets each client repeat `work` with its number while faults happen, and runs `beside` once.
    /// Returns when the faults have ended and every transaction is decided.
    ///
    /// The future of `work` may be dropped at any moment. It returns only errors of faults.
    pub(crate) async fn under_faults(
        &self,
        work: impl AsyncFn(u64, Client) -> Result<()>,
        beside: impl Future<Output = ()>,
    ) {
        let Setting { world, cluster, .. } = &self.setting;
        let resharded = if self.reshards {
            self.client().database_names().await.expect("lists")
        } else {
            Vec::new()
        };
        let resharded: Vec<String> = resharded.into_iter().map(|(_, name)| name).collect();
        let longest = Duration::from_secs(1 << self.below(3));
        let faults = world.faults().only(&self.classes.take());
        let faults = faults.at_once(1 + self.below(3) as usize).longest(longest);
        // A cluster that is down for most of the time has few transactions to get wrong.
        faults.rest(Duration::from_secs(3), Duration::from_millis(3_300)).start();

        let watch = async {
            while !self.setting.is_over() {
                // The end of any fault ends the echoes too.
                cluster.echo_percent(self.echo_percent.get());
                self.check_invariants().await;
                world.sleep(Duration::from_millis(500)).await;
            }
            world.settle(RECOVERY).await.expect("works again after the faults");
        };
        let clients = join_all((0..CLIENTS).map(|number| self.repeat(number, &work)));
        let operator = Box::pin(resharding::operate(self, &resharded));
        join5(watch, clients, self.strike_workers(), beside, operator).await;

        // The commit of a client that was dropped may go on until its time limit.
        world.settle(RECOVERY).await.expect("settles");
        world.sleep(Duration::from_secs(if self.interrupts_clients { 6 } else { 2 })).await;
        cluster.settle(RECOVERY).await.expect("settles");
        self.wait_until_decided().await;
        if self.reshards {
            Box::pin(resharding::judge(self, &resharded)).await;
        }
    }

    async fn repeat(&self, number: u64, work: &impl AsyncFn(u64, Client) -> Result<()>) {
        let world = &self.setting.world;
        let (mut name, mut client) = self.new_client();
        while self.next_turn().await {
            let mut working = Box::pin(work(number, client.clone()));
            if !(self.interrupts_clients && self.one_in(12)) {
                self.count(working.await);
                continue;
            }

            let moment = Duration::from_millis(self.below(if self.is_embedded { 6 } else { 30 }));
            if let Ok(result) = world.timeout(moment, &mut working).await {
                self.count(result);
                continue;
            }
            self.cut_off(&name);
            if self.is_embedded || self.one_in(2) {
                *self.outcomes.borrow_mut().entry("dropped").or_default() += 1;
            } else {
                self.count(join(working, self.heal_later()).await.0);
            }
            (name, client) = self.new_client();
        }
    }

    /// A new client, and its name in the network if it may be interrupted.
    fn new_client(&self) -> (String, Client) {
        let name = format!("application-{}", self.next_number());
        let client = if self.is_embedded {
            self.client()
        } else if self.interrupts_clients {
            let timeout = Duration::from_secs(if self.one_in(4) { 1 } else { 5 });
            self.setting.cluster.client_named(&name).with_timeout(timeout)
        } else {
            self.setting.new_client()
        };
        (name, client)
    }

    /// Waits for a moment within a burst. Returns whether the clients still work.
    pub(crate) async fn next_turn(&self) -> bool {
        let Setting { world, end, .. } = &self.setting;
        let to_next_burst = end.elapsed_since(world.env().instant()).as_millis() as u64 % 1_000;
        if to_next_burst < 1_000 - BURST_MILLIS {
            world.sleep(Duration::from_millis(to_next_burst)).await;
        }
        world.sleep(Duration::from_millis(1 + self.below(20))).await;
        !self.setting.is_over()
    }

    /// Loses the requests of a client, or the answers, at a random part of the workers.
    fn cut_off(&self, client: &str) {
        for worker in WORKERS {
            match self.below(4) {
                0 | 1 => self.setting.cluster.cut(&[client], &[worker]),
                2 => self.setting.cluster.cut(&[worker], &[client]),
                _ => {}
            }
        }
    }

    async fn heal_later(&self) {
        self.setting.world.sleep(Duration::from_millis(800 + self.below(2_000))).await;
        self.setting.cluster.heal();
    }

    async fn strike_workers(&self) {
        if self.one_in(2) {
            return;
        }
        while self.next_turn().await {
            self.setting.pause(BURST_MILLIS).await;
            self.strike_worker().await;
            self.setting.pause(6_000).await;
        }
    }

    /// Crashes or pauses a worker for a short time, or cuts the power of the embedded database.
    pub(crate) async fn strike_worker(&self) {
        let cluster = &self.setting.cluster;
        let worker = WORKERS[self.below(3) as usize];
        if self.is_embedded {
            self.disk.power_loss(self.below(u64::MAX));
            cluster.crash(Address::EMBEDDED).await.expect("it exists");
            return cluster.restart(Address::EMBEDDED).await.expect("opens again");
        }
        if self.one_in(3) {
            cluster.pause(worker).await.expect("it exists");
            return self.heal_later().await;
        }

        cluster.crash(worker).await.expect("it exists");
        self.setting.pause(1_500).await;
        if cluster.nodes().await.iter().any(|node| node.name == worker && !node.running) {
            // With a fault of its disk, it starts when that ends.
            drop(cluster.restart(worker).await);
        }
    }

    /// Notes how a call has ended. Only a fault may have made it fail.
    pub(crate) fn count(&self, result: Result<()>) {
        let outcome = match result {
            Ok(()) => "done",
            Err(Error::TransactionTimeout { .. }) => "too long",
            Err(error) => {
                assert_no_mistake(&error);
                if error.outcome() == Outcome::Unknown { "unknown" } else { "not applied" }
            }
        };
        *self.outcomes.borrow_mut().entry(outcome).or_default() += 1;
    }

    async fn check_invariants(&self) {
        let mut invariants = self.invariants.take();
        invariants.check(&self.setting.cluster).await.expect("holds at every moment");
        self.invariants.replace(invariants);
    }

    async fn wait_until_decided(&self) {
        let is_decided = async || self.setting.cluster.transactions().await.prepared == 0;
        eventually(&self.setting, "every transaction is decided", is_decided).await;
    }

    /// Checks the replicas, and prints what was done.
    pub(crate) async fn end(self) {
        let cluster = &self.setting.cluster;
        self.wait_until_decided().await;
        cluster.settle(RECOVERY).await.expect("settles");
        self.check_invariants().await;
        check_trees(cluster).await.expect("every index has the entries of its documents");
        let figures = cluster.transactions().await;
        println!("calls: {:?}; {figures:?}", self.outcomes.take());
    }
}
