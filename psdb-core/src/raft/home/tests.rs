//! Proves that only the log decides whether there is a replica and whether its files may be
//! removed. The state in memory does not matter.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::env::{Fault, OpenMode, SimDisk};
use crate::raft::{Group, GroupOptions, Position, RaftConfig, StateMachine};
use crate::storage::Snapshot;
use crate::transport::in_process::Network;
use crate::types::Address;

const DIR: &str = "/data";
const GROUP: GroupId = GroupId(3);
const NODE: NodeId = NodeId(1);
const TIMEOUT: Duration = Duration::from_secs(20);

/// Counts its commands.
struct Counter(u64);

impl StateMachine for Counter {
    type Command = ();
    type Response = u64;
    type View = u64;
    type Inspector = ();

    fn open(trees: &Snapshot) -> std::result::Result<Counter, StateError> {
        let stored = trees.get(b"count", b"count")?;
        let bytes = stored.map_or([0; 8], |bytes| bytes[..].try_into().expect("eight bytes"));
        Ok(Counter(u64::from_le_bytes(bytes)))
    }

    fn apply(
        &mut self,
        trees: &mut Store,
        _position: Position,
        (): (),
    ) -> std::result::Result<u64, StateError> {
        self.0 += 1;
        trees.insert(b"count", b"count", &self.0.to_le_bytes())?;
        Ok(self.0)
    }

    fn flush(&mut self, _trees: &mut Store) -> std::result::Result<(), StateError> {
        Ok(())
    }

    fn view(&self, _trees: &Store) -> u64 {
        self.0
    }
}

fn world() -> (SimDisk, Env) {
    let disk = SimDisk::new();
    (disk.clone(), Env::memory().with_disk(Arc::new(disk)))
}

async fn open(env: &Env) -> Result<LogHome> {
    LogHome::open(env, Path::new(DIR), WalOptions::default()).await
}

async fn start(env: &Env, home: &LogHome) -> Result<Group<Counter>> {
    let options =
        GroupOptions { env: env.clone(), group: GROUP, node: NODE, config: RaftConfig::default() };
    Group::start(options, home, Network::new(env.clone()).transport("alone".into())).await
}

/// Starts the only replica of its group, and proposes `times` commands.
async fn count(env: &Env, home: &LogHome, times: u64) -> Group<Counter> {
    let group = start(env, home).await.expect("starts");
    let members = BTreeMap::from([(NODE, Address::from("alone"))]);
    group.initialize(&members).await.expect("founds");
    let mut status = group.watch();
    let leads = status.until(|status| status.leader.is_some());
    env.timeout(TIMEOUT, leads).await.expect("elects itself").expect("runs");

    for _ in 0..times {
        group.propose(None, &(), TIMEOUT).await.expect("counts");
    }
    group
}

/// Makes a directory whose group has counted to five and was shut down.
async fn counted_to_five(env: &Env) {
    let home = open(env).await.expect("opens");
    count(env, &home, 5).await.shutdown().await;
    home.close().await.expect("closes");
}

fn page_file() -> PathBuf {
    Path::new(DIR).join("groups").join(snapshot_file::page_file(GROUP))
}

fn remove_log(disk: &SimDisk) {
    let wal = Path::new(DIR).join("wal");
    for name in disk.list(&wal).expect("lists") {
        disk.remove(&wal.join(name)).expect("removes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_that_failed_is_repeated_with_the_same_log() {
    let (disk, env) = world();
    let home = open(&env).await.expect("opens");
    drop(count(&env, &home, 5).await);
    drop(home);
    disk.power_loss(1);

    // The log has all entries, and the page file has none yet.
    let home = open(&env).await.expect("opens again");
    disk.fail_at(1, Fault::IoError);
    let refused = start(&env, &home).await.err().expect("the disk refused");
    assert!(matches!(refused, Error::Storage { .. }), "{refused}");
    assert!(home.can_start(GROUP));
    assert_eq!(count(&env, &home, 1).await.state(), 6, "it goes on from five");
}

#[tokio::test(start_paused = true)]
async fn a_replica_runs_once_in_an_opening() {
    let (_disk, env) = world();
    let home = open(&env).await.expect("opens");
    count(&env, &home, 1).await.shutdown().await;
    assert!(!home.can_start(GROUP));
    let again = start(&env, &home).await.err().expect("what it wrote since is not known here");
    assert!(matches!(again, Error::Internal { .. }), "{again}");
    home.close().await.expect("closes");
    let home = open(&env).await.expect("opens again");
    assert_eq!(count(&env, &home, 1).await.state(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_directory_without_its_log_is_refused_and_keeps_its_page_files() {
    let (disk, env) = world();
    counted_to_five(&env).await;
    remove_log(&disk);
    for _ in 0..3 {
        let refused = open(&env).await.expect_err("the log is missing");
        assert!(matches!(refused, Error::Corrupt { .. }), "{refused}");
        assert!(refused.to_string().contains("check --repair"), "{refused}");
        assert!(disk.exists(&page_file()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_page_file_that_the_log_does_not_know_is_no_room_for_another_replica() {
    let (disk, env) = world();
    counted_to_five(&env).await;
    remove_log(&disk);
    // Make another log, as if there had only been a replica of another group.
    let other = BTreeMap::from([(9, RecoveredStream::default())]);
    Wal::make(&env, &Path::new(DIR).join("wal"), &other).expect("makes a log");

    let home = open(&env).await.expect("opens");
    for refused in [home.claim(GROUP, None).await.err(), start(&env, &home).await.err()] {
        let refused = refused.expect("its replica has voted");
        assert!(matches!(refused, Error::Corrupt { .. }), "{refused}");
        assert!(disk.exists(&page_file()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_given_up_goes_even_after_a_crash() {
    let (disk, env) = world();
    for crash_at in 1..=8 {
        counted_to_five(&env).await;

        let home = open(&env).await.expect("opens");
        disk.fail_at(crash_at, Fault::PowerLoss);
        let forgotten = home.forget(GROUP).await;
        drop(home);
        disk.power_loss(crash_at);

        let home = open(&env).await.expect("opens again");
        let is_known = home.known_groups().contains_key(&GROUP);
        assert_eq!(is_known, disk.exists(&page_file()), "crash at {crash_at}: both or neither");
        assert!(!is_known || forgotten.is_err(), "crash at {crash_at}");
        if is_known {
            assert_eq!(count(&env, &home, 0).await.state(), 5, "crash at {crash_at}");
            home.forget(GROUP).await.expect("forgets");
        }
        home.claim(GROUP, None).await.expect("there is room for another");
        home.close().await.expect("closes");
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_touches_a_page_file_after_closing() {
    let (disk, env) = world();
    counted_to_five(&env).await;
    let home = open(&env).await.expect("opens");
    home.close().await.expect("closes");
    let late = home.forget(GROUP).await.expect_err("it is closed");
    assert!(matches!(late, Error::Storage { .. }), "{late}");
    let late = home.reached(GROUP).await.expect_err("it is closed");
    assert!(matches!(late, Error::Storage { .. }), "{late}");
    let file = disk.open(&page_file(), OpenMode::Read).expect("it is there");
    assert!(file.len().expect("it has a length") > 0);
}
