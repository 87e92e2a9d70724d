//! Proves that a slow disk delays only what has to be written. While a write or a sync of a page
//! file is running, readers, the state machine and the other tasks of the runtime answer, and
//! memory stays within its limit. A replica is closed only when nothing uses its page file.
//!
//! The disk does not just work slowly, it stops: each operation waits until the test lets it pass.
//! So the test detects a caller that waits for the disk, however fast the machine is.

use std::collections::BTreeMap;
use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::raft::{
    Group, GroupOptions, LogHome, Position, RaftConfig, StateError, StateMachine,
};
use psdb_core::internal::storage::{PageCache, Snapshot, Store, WalOptions};
use psdb_core::internal::transport::in_process::Network;
use psdb_core::internal::types::{GroupId, LogIndex, NodeId};
use psdb_core::{Address, ShardId};
use tokio::runtime::Runtime;

use crate::support::gate::{Gate, GatedDisk};

const TIMEOUT: Duration = Duration::from_mins(1);
const DIR: &str = "/data";
const TREE: &[u8] = b"t";
const SMALL_CACHE_BYTES: usize = 2 << 20;

/// A state machine with one tree. Every command adds entries of 1,000 bytes.
struct Entries;

impl StateMachine for Entries {
    type Command = Vec<u64>;
    type Response = ();
    type View = Snapshot;
    type Inspector = ();

    fn open(_trees: &Snapshot) -> Result<Entries, StateError> {
        Ok(Entries)
    }

    fn apply(
        &mut self,
        trees: &mut Store,
        _position: Position,
        keys: Vec<u64>,
    ) -> Result<(), StateError> {
        for key in keys {
            trees.insert(TREE, &key.to_be_bytes(), &[7; 1_000])?;
        }
        Ok(())
    }

    fn flush(&mut self, _trees: &mut Store) -> Result<(), StateError> {
        Ok(())
    }

    fn view(&self, trees: &Store) -> Snapshot {
        trees.snapshot()
    }
}

/// Keys in no order, so that each entry goes to another leaf.
fn key(n: u64) -> u64 {
    n.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Starts a group with one replica, and waits until that leads.
async fn found(env: &Env, home: &LogHome, group: GroupId) -> Group<Entries> {
    let (node, config) = (NodeId(1), RaftConfig::default());
    let options = GroupOptions { env: env.clone(), group, node, config };
    let transport = Network::new(env.clone()).transport("alone".into());
    let group = Group::<Entries>::start(options, home, transport).await.expect("starts");

    let members = BTreeMap::from([(node, Address::from("alone"))]);
    group.initialize(&members).await.expect("founds");
    group.watch().until(|status| status.leader.is_some()).await.expect("elects itself");
    group
}

/// A group with one replica. Its runtime has one thread, so one blocked task would stop it.
struct Run {
    runtime: Runtime,
    env: Env,
    gate: Arc<Gate>,
    cache: PageCache,
    home: LogHome,
    group: Group<Entries>,
}

impl Run {
    fn new(cache_bytes: usize) -> Run {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().expect("starts");
        let gate = Arc::new(Gate::default());
        let cache = PageCache::new(cache_bytes);
        let disk = GatedDisk { disk: SimDisk::new(), gate: gate.clone(), behind: "/data/groups" };
        let env = Env::real().with_disk(Arc::new(disk));

        let (home, group) = runtime.block_on(async {
            let dir = Path::new(DIR);
            let options = WalOptions::default();
            let home = LogHome::open_with(&env, dir, options, cache.clone()).await.expect("opens");

            let group = found(&env, &home, GroupId::METADATA).await;
            (home, group)
        });

        Run { runtime, env, gate, cache, home, group }
    }

    /// Runs `future` on the runtime's only thread. Returns whether it ends in time.
    fn ends<F>(&self, future: F) -> bool
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (done, is_done) = channel();
        self.runtime.spawn(async move {
            future.await;
            // If the receiver is gone, the test has already failed.
            let _given_up = done.send(());
        });
        is_done.recv_timeout(TIMEOUT / 4).is_ok()
    }

    /// Adds entries in a task, a few with each command.
    fn insert(&self, numbers: std::ops::Range<u64>) -> tokio::task::JoinHandle<()> {
        let group = self.group.clone();
        self.runtime.spawn(async move {
            for from in numbers.step_by(8) {
                let keys = (from..from + 8).map(key).collect();
                group.propose(None, &keys, TIMEOUT).await.expect("is applied");
            }
        })
    }

    /// Returns whether callers that only read get an answer, and whether a timer ends.
    fn answers(&self) -> bool {
        let env = self.env.clone();
        let group = self.group.clone();
        self.ends(async move {
            let (reached, view) = group.state_at();
            assert!(group.applied() >= reached);

            let (at, ()) = group.look(|_machine| ());
            assert!(at >= reached);

            let entries = group.state().entries(TREE);
            let found = env.blocking(move || view.get(TREE, &key(0).to_be_bytes())).await;
            assert_eq!(found.expect("reads").is_some(), entries > 0);

            env.sleep(Duration::from_millis(1)).await;
        })
    }

    /// Stops each operation on the page file and checks that the group answers meanwhile. Ends when
    /// `is_over` is true or after 60 operations, and returns how many operations it stopped.
    fn check_at_each_operation(
        &self,
        is_over: impl Fn() -> bool,
        others: impl Fn(u64) -> bool,
    ) -> u64 {
        let mut seen = 0;
        while seen < 60 && self.gate.wait_for_operation(&is_over) {
            let is_fine = self.answers() && others(seen);
            if !is_fine {
                // With a shut gate, the failed test would never end.
                self.gate.open();
            }
            assert!(is_fine, "a caller waits for operation {seen}");

            self.gate.let_one_pass();
            seen += 1;
        }
        self.gate.open();
        seen
    }

    /// Starts a checkpoint and returns the last log index that it will contain.
    fn begin_checkpoint(&self) -> LogIndex {
        let reached = self.group.applied();
        self.runtime.block_on(self.group.snapshot()).expect("runs");
        reached
    }

    fn close(self) {
        self.runtime.block_on(async {
            self.group.shutdown().await;
            self.home.close().await.expect("closes");
        });
    }
}

/// While pages are written before a checkpoint to free memory, readers get answers and the cache
/// stays within its limit.
#[test]
fn readers_do_not_wait_while_pages_are_written_ahead() {
    let run = Run::new(SMALL_CACHE_BYTES);
    run.gate.shut();
    let inserts = run.insert(0..6_000);

    let is_within_bound = |_| {
        let bytes = run.cache.bytes();
        assert!(bytes <= SMALL_CACHE_BYTES * 5 / 4, "{bytes} bytes in memory");
        true
    };

    assert!(run.check_at_each_operation(|| inserts.is_finished(), is_within_bound) > 20);

    run.runtime.block_on(inserts).unwrap();
    assert_eq!(run.group.state().entries(TREE), 6_000);
    run.close();
}

/// While a checkpoint is written, readers get answers and new commands are applied.
#[test]
fn callers_do_not_wait_while_a_checkpoint_is_written() {
    let run = Run::new(64 << 20);
    // After some checkpoints there are pages that wait to become free. Every change checks them.
    for round in 0..3 {
        run.runtime.block_on(run.insert(round * 8..(round + 1) * 8)).unwrap();
        let reached = run.begin_checkpoint();
        let mut status = run.group.watch();
        let taken = status.until(|status| status.snapshot >= reached);
        run.runtime.block_on(taken).unwrap();
    }

    run.runtime.block_on(run.insert(24..32)).unwrap();
    run.gate.shut();
    let reached = run.begin_checkpoint();

    let is_over = || run.group.status().snapshot >= reached;
    let seen = run.check_at_each_operation(is_over, |n| {
        let group = run.group.clone();
        let keys = vec![key(1_000 + n)];
        run.ends(async move {
            group.propose(None, &keys, TIMEOUT).await.expect("is applied");
        })
    });
    assert!(seen > 5, "{seen} operations for a whole checkpoint");
    run.close();
}

/// Checkpoints that are due at the same moment end one after the other.
#[tokio::test(start_paused = true)]
async fn the_replicas_of_a_node_take_turns_with_their_checkpoints() {
    const LATENCY: Duration = Duration::from_millis(100);
    let disk = SimDisk::new();
    let env = Env::simulated(1, disk.clone());
    let (options, cache) = (WalOptions::default(), PageCache::new(SMALL_CACHE_BYTES));
    let home = LogHome::open_with(&env, Path::new(DIR), options, cache).await.unwrap();
    let mut groups = Vec::new();
    for shard in 0..4 {
        let group = found(&env, &home, GroupId::of_shard(ShardId(shard))).await;
        group.propose(None, &vec![1], TIMEOUT).await.unwrap();
        groups.push(group);
    }

    disk.set_latency(LATENCY);
    let begun = env.instant();
    let checkpoint = async |group: &Group<Entries>| {
        let reached = group.applied();
        group.snapshot().await.unwrap();
        group.watch().until(|status| status.snapshot >= reached).await.unwrap();
        env.instant().elapsed_since(begun)
    };
    let mut ends = join_all(groups.iter().map(checkpoint)).await;
    ends.sort();
    assert!(ends.is_sorted_by(|first, next| *first + LATENCY <= *next), "{ends:?}");
}

/// A reader that keeps a state for a long time keeps its pages in memory. It must not also keep the
/// pages of all later states that other readers see while entries are applied.
#[test]
fn memory_stays_within_its_bound_while_a_reader_keeps_a_state() {
    for others_read in [false, true] {
        let run = Run::new(SMALL_CACHE_BYTES);
        run.runtime.block_on(run.insert(0..2_000)).unwrap();
        let kept = run.group.state();

        for from in (2_000..8_000).step_by(40) {
            run.runtime.block_on(run.insert(from..from + 40)).unwrap();
            if others_read {
                assert_eq!(run.group.state().entries(TREE), from + 40);
            }
            let bytes = run.cache.bytes();
            assert!(bytes <= SMALL_CACHE_BYTES * 5 / 4, "{bytes} bytes after {from} entries");
        }

        assert_eq!(kept.entries(TREE), 2_000);
        drop(kept);
        run.close();
    }
}

/// Closing a log home waits for the write that is running. After that nothing is written.
#[test]
fn a_closed_home_has_nothing_left_to_write() {
    let run = Run::new(SMALL_CACHE_BYTES);
    run.gate.shut();
    let inserts = run.insert(0..6_000);
    assert!(run.gate.wait_for_operation(|| inserts.is_finished()));

    // The group ends, but the write that is running is finished.
    let group = run.group.clone();
    let home = run.home.clone();
    let (done, is_done) = channel();
    run.runtime.spawn(async move {
        group.abandon().await;
        home.close().await.unwrap();
        done.send(()).unwrap();
    });
    let closed_early = is_done.recv_timeout(Duration::from_millis(300)).is_ok();

    run.gate.open();
    assert!(!closed_early, "closed while a page was being written");
    is_done.recv_timeout(TIMEOUT).unwrap();

    let arrived = run.gate.arrived();
    inserts.abort();

    let reopened = run.runtime.block_on(async {
        let dir = Path::new(DIR);
        let options = WalOptions::default();
        LogHome::open_with(&run.env, dir, options, run.cache.clone()).await
    });
    reopened.unwrap();
    assert_eq!(run.gate.arrived(), arrived, "something was written after closing");
}
