//! Causes the faults of a world, one after the other, and ends each of them.
//!
//! Everything that is random comes from the world, so a seed decides which faults happen, and when.
//! The state of the cluster is never asked in order to avoid a fault: a majority may crash. What
//! was acknowledged must survive that.

use std::sync::Arc;
use std::time::Duration;

use super::network::NetworkFault;
use super::{FaultClass, Faults, World};
use crate::cluster::Cluster;
use crate::env::{Disk as _, Fault, Instant, SimDisk, Stop};
use crate::types::Result;

/// The size of a disk that is full, or will be soon.
const SMALL_DISK_BYTES: u64 = 1 << 20;
/// The longest latency of a slow disk, and of a message that is late.
const LONGEST_LATENCY: Duration = Duration::from_millis(200);
/// How far a clock jumps at most.
const LONGEST_STEP: Duration = Duration::from_hours(1);
/// The client that [`Cluster::client`] returns, in the network.
const CLIENT: &str = "client";

/// A fault that is there now.
struct Active {
    class: FaultClass,
    /// Its cluster; `None` for a fault of the application.
    cluster: Option<Cluster>,
    ends: Instant,
    kind: Kind,
}

enum Kind {
    /// These nodes do not run.
    Crashed(Vec<String>),
    Network(NetworkFault),
    /// The disk of a node behaves differently.
    Disk(String, SimDisk),
    /// The clock of a node, or of the application, is ahead.
    Clock(Option<String>),
}

/// Causes faults until it is stopped.
pub(super) struct Disturbance {
    world: World,
    options: Faults,
    /// The classes that this seed has.
    classes: Vec<FaultClass>,
    stop: Arc<Stop>,
    active: Vec<Active>,
}

impl Disturbance {
    pub(super) fn new(world: World, options: Faults, stop: Arc<Stop>) -> Disturbance {
        let is_drawn = |_: &&FaultClass| world.random_below(2) == 0;
        let mut classes: Vec<FaultClass> =
            options.classes.iter().filter(is_drawn).copied().collect();
        if classes.is_empty() && !options.classes.is_empty() {
            classes
                .push(options.classes[world.random_below(options.classes.len() as u64) as usize]);
        }
        Disturbance { world, options, classes, stop, active: Vec::new() }
    }

    /// Causes faults and rests, in turn.
    pub(super) async fn run(mut self) {
        let stop = self.stop.clone();
        let mut is_stopped = self.classes.is_empty();
        while !is_stopped {
            let rest_at = self.world.env().instant() + self.options.busy;
            while !is_stopped && self.world.env().instant() < rest_at {
                if self.active.len() < self.options.at_once.max(1) {
                    self.begin_one().await;
                }
                let pause = self.up_to(self.options.longest / 4);
                is_stopped = stop.unless(self.world.sleep(pause)).await.is_none();
                self.end_due(self.world.env().instant()).await;
            }

            let last = self.active.iter().map(|fault| fault.ends).max();
            self.end_due(last.unwrap_or(rest_at)).await;
            if !is_stopped {
                // Without any rest, time would not go on if there are no faults either.
                let rest = self.options.rest.max(Duration::from_millis(1));
                is_stopped = stop.unless(self.world.sleep(rest)).await.is_none();
            }
        }
    }

    /// A random time up to `longest`, but not zero.
    fn up_to(&self, longest: Duration) -> Duration {
        Duration::from_millis(1 + self.world.random_below(longest.as_millis().max(1) as u64))
    }

    fn below(&self, n: usize) -> usize {
        self.world.random_below(n as u64) as usize
    }

    /// Causes a random fault, if the world has something that it can happen to.
    async fn begin_one(&mut self) {
        let class = self.classes[self.below(self.classes.len())];
        if class == FaultClass::ApplicationCrash {
            self.crash_application();
            return;
        }
        let clusters = self.world.0.clusters.clusters();
        if clusters.is_empty() {
            return;
        }
        let cluster = clusters[self.below(clusters.len())].clone();
        let Some(kind) = self.begin(class, &cluster).await else { return };

        // Faults that are planned for a later operation are counted when they end.
        if !matches!(class, FaultClass::FailedSync | FaultClass::DamagedRead) {
            self.count(class);
        }
        let ends = self.world.env().instant() + self.up_to(self.options.longest);
        self.world.env().trace(|| format!("fault begins: {class}"));
        let nodes = match &kind {
            Kind::Crashed(nodes) => nodes.clone(),
            Kind::Network(NetworkFault::Pause(node))
            | Kind::Disk(node, _)
            | Kind::Clock(Some(node)) => vec![node.clone()],
            Kind::Network(_) => cluster.nodes().await.into_iter().map(|node| node.name).collect(),
            Kind::Clock(None) => Vec::new(),
        };
        // It is ended at the first look after its time.
        for node in nodes {
            self.world.note_affected(node, ends + self.options.longest / 4);
        }
        self.active.push(Active { class, cluster: Some(cluster), ends, kind });
    }

    /// Causes a fault of a cluster.
    async fn begin(&self, class: FaultClass, cluster: &Cluster) -> Option<Kind> {
        let nodes = cluster.nodes().await;
        let running: Vec<String> =
            nodes.iter().filter(|node| node.running).map(|node| node.name.clone()).collect();
        if running.is_empty() {
            return None;
        }
        let node = running[self.below(running.len())].clone();

        let network = match class {
            FaultClass::NodeCrash => {
                cluster.crash(&node).await.ok()?;
                return Some(Kind::Crashed(vec![node]));
            }
            FaultClass::PowerCut => {
                cluster.crash_all().await;
                return Some(Kind::Crashed(running));
            }
            FaultClass::SlowDisk | FaultClass::FullDisk => {
                let disk = cluster.fail_disk(&node).await.ok()?;
                if class == FaultClass::SlowDisk {
                    disk.set_latency(self.up_to(LONGEST_LATENCY));
                } else if self.below(2) == 0 {
                    leave_only_reserve(&disk);
                } else {
                    disk.set_capacity(Some(SMALL_DISK_BYTES));
                }
                return Some(Kind::Disk(node, disk));
            }
            FaultClass::FailedSync | FaultClass::DamagedRead => {
                let disk = cluster.fail_disk(&node).await.ok()?;
                let operation = 1 + self.world.random_below(10);
                if class == FaultClass::FailedSync {
                    disk.fail_at(operation, Fault::SyncError);
                } else {
                    disk.damage_read(operation);
                }
                return Some(Kind::Disk(node, disk));
            }
            FaultClass::ClockStep => {
                let step = self.up_to(LONGEST_STEP);
                if self.below(4) == 0 {
                    self.world.env().set_clock_ahead(step);
                    return Some(Kind::Clock(None));
                }
                cluster.set_clock_ahead(&node, step).await.ok()?;
                return Some(Kind::Clock(Some(node)));
            }
            FaultClass::Pause => NetworkFault::Pause(node),
            FaultClass::Partition | FaultClass::OneWayCut => {
                let mut names: Vec<String> = nodes.into_iter().map(|node| node.name).collect();
                names.push(CLIENT.to_owned());
                let (from, to) = names.into_iter().partition(|_| self.below(2) == 0);
                NetworkFault::Cut { from, to, is_one_way: class == FaultClass::OneWayCut }
            }
            FaultClass::Delay => NetworkFault::Delay(self.up_to(LONGEST_LATENCY)),
            FaultClass::Loss => NetworkFault::LossPercent(1 + self.below(30) as u8),
            FaultClass::Duplication => NetworkFault::DuplicationPercent(1 + self.below(50) as u8),
            FaultClass::ApplicationCrash => return None,
        };
        network.begin(cluster).await;
        Some(Kind::Network(network))
    }

    fn crash_application(&self) {
        let applications = &self.world.0.applications;
        let running = {
            let mut all = applications.lock();
            all.retain(|application| application.receiver_count() > 0);
            all.len()
        };
        if running > 0 {
            let crashed = self.below(running);
            applications.lock()[crashed].send_replace(());
            self.count(FaultClass::ApplicationCrash);
        }
    }

    fn count(&self, class: FaultClass) {
        *self.world.0.fired.lock().entry(class).or_default() += 1;
    }

    /// Ends the faults that end at this time or earlier.
    async fn end_due(&mut self, at: Instant) {
        while let Some(due) = self.active.iter().position(|fault| fault.ends <= at) {
            let ended = self.active.remove(due);
            self.end(ended).await;
        }
    }

    async fn end(&self, ended: Active) {
        let Active { class, cluster, kind, .. } = ended;
        self.world.env().trace(|| format!("fault ends: {class}"));
        let Some(cluster) = cluster else { return };
        match kind {
            Kind::Crashed(nodes) => {
                for node in nodes {
                    self.restart(&cluster, &node).await;
                }
            }
            Kind::Network(_) => {
                cluster.heal();
                for other in &self.active {
                    if let (Kind::Network(fault), Some(other)) = (&other.kind, &other.cluster)
                        && other.is_same(&cluster)
                    {
                        fault.begin(&cluster).await;
                    }
                }
            }
            Kind::Disk(node, disk) => {
                let is_planned = matches!(class, FaultClass::FailedSync | FaultClass::DamagedRead);
                if is_planned && !disk.has_planned_faults() {
                    self.count(class);
                }
                make_whole(&disk);
                self.restart(&cluster, &node).await;
            }
            Kind::Clock(None) => self.world.env().set_clock_ahead(Duration::ZERO),
            Kind::Clock(Some(node)) => {
                // A node that was removed meanwhile has no clock.
                drop(cluster.set_clock_ahead(&node, Duration::ZERO).await);
            }
        }
    }

    /// Starts a node again. One that cannot start now, because another fault keeps it from that, is
    /// started when the world settles.
    async fn restart(&self, cluster: &Cluster, node: &str) {
        let nodes = cluster.nodes().await;
        if nodes.iter().any(|other| other.name == node && !other.running)
            && let Err(error) = cluster.restart(node).await
        {
            self.world.env().trace(|| format!("{node} does not start: {error}"));
        }
    }
}

/// Makes a disk nearly full: a twentieth is free, and the reserve is a sixteenth.
fn leave_only_reserve(disk: &SimDisk) {
    disk.set_capacity(Some(u64::MAX));
    if let Ok(space) = disk.space(std::path::Path::new("/")) {
        let used_bytes = space.total_bytes - space.free_bytes;
        disk.set_capacity(Some(used_bytes + used_bytes / 19));
    }
}

/// Ends all faults of a disk.
fn make_whole(disk: &SimDisk) {
    disk.clear_faults();
    disk.set_latency(Duration::ZERO);
    disk.set_capacity(None);
}

/// Ends all faults of a cluster, also those that the test caused itself, and starts every node that
/// does not run.
pub(super) async fn end_all(cluster: &Cluster) -> Result<()> {
    cluster.heal();
    for node in cluster.nodes().await {
        // Clusters on real files have no such disks.
        if let Ok(disk) = cluster.fail_disk(&node.name).await {
            make_whole(&disk);
        }
        cluster.set_clock_ahead(&node.name, Duration::ZERO).await?;
        let would_stop = node.running && cluster.has_failed_log(&node.name).await;
        if would_stop {
            cluster.crash(&node.name).await?;
        }
        if would_stop || !node.running {
            cluster.restart(&node.name).await?;
        }
    }
    Ok(())
}
