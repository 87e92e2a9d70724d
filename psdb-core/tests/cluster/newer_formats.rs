//! Proves that a directory which a newer build has used is refused with one clear sentence,
//! whichever of its files is newer. Neither opening nor repairing changes the directory.
//!
//! The tests make a newer file from a current one: they add one to its version and correct its
//! checksum.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::time::Duration;

use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::codec::frame;
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::internal::raft::{
    Group, GroupOptions, LogHome, Offline, Position, RaftConfig, StateError, StateMachine,
};
use psdb_core::internal::storage::{Record, Snapshot, Store, Wal, WalOptions};
use psdb_core::internal::transport::in_process::Network;
use psdb_core::internal::types::{GroupId, NodeId};
use psdb_core::{Address, Cluster, Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

const DIR: &str = "/d";
const TIMEOUT: Duration = Duration::from_secs(20);
const PAGE_BYTES: u64 = 8_192;

/// A directory that was closed properly.
async fn directory(seed: u64) -> (Env, SimDisk) {
    let disk = SimDisk::with_seed(seed);
    let env = Env::simulated(seed, disk.clone());
    psdb_core::internal::env::random::seed_thread(seed);
    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_json(r#"{"_id": "kept"}"#).await.expect("inserts");
    cluster.close().await.expect("closes");
    (env, disk)
}

fn read(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).expect("opens");
    let mut bytes = vec![0; file.len().expect("has a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("reads");
    bytes
}

fn write(disk: &SimDisk, path: &Path, bytes: &[u8], offset: u64) {
    let file = disk.open(path, OpenMode::Write).expect("opens");
    file.write_at(bytes, offset).expect("writes");
    file.sync().expect("syncs");
}

/// The content of every file of the directory, except for its locks, which are empty.
fn files(disk: &SimDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    let folders = ["", "wal", "groups"].map(|folder| Path::new(DIR).join(folder));
    let paths = folders.iter().flat_map(|folder| {
        let names = disk.list(folder).expect("lists");
        names.into_iter().map(|name| folder.join(name)).collect::<Vec<_>>()
    });
    let files = paths.filter(|path| !folders.contains(path));
    files.map(|path| (path.clone(), read(disk, &path))).collect()
}

/// The same frame with a version that no build has written yet.
fn newer_frame(frame: &[u8]) -> Vec<u8> {
    let mut frame = frame.to_vec();
    frame[8] = 4;
    let checksum = crc32(&frame[8..]);
    frame[4..8].copy_from_slice(&checksum.to_le_bytes());
    frame
}

/// CRC-32 as in gzip, computed bit by bit.
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0xedb8_8320 * (crc & 1)))
    })
}

/// Checks that opening fails with this sentence and changes nothing.
async fn check_refused(env: &Env, disk: &SimDisk, sentence: &str) {
    let before = files(disk);
    let error = Cluster::open_in(env.clone(), DIR).await.err().expect("it is not for this build");
    assert!(matches!(error, Error::NewerFormat { .. }), "{error:?}");
    assert_eq!(error.to_string(), sentence);
    assert!(files(disk) == before, "something was changed: {sentence}");
}

/// Checks that a repair, which opens the directory offline, fails with this sentence.
fn check_not_repaired(env: &Env, sentence: &str) {
    let error = Offline::open(env, Path::new(DIR)).err().expect("it is not for this build");
    assert_eq!(error.to_string(), sentence);
}

/// A page file is refused even if only one of its two superblocks is newer. A newer build may have
/// written only one since it began to use the file.
#[tokio::test(start_paused = true)]
async fn a_newer_page_file_is_refused_by_either_superblock() {
    for slot in 0..2 {
        for group in 0..=1 {
            let (env, disk) = directory(slot).await;
            let path = Path::new(DIR).join(format!("groups/g{group}.psdb"));
            let at = (slot * PAGE_BYTES) as usize;

            let mut page = read(&disk, &path)[at..at + PAGE_BYTES as usize].to_vec();
            page[12] += 1;
            let checksum = crc32(&page[12..]);
            page[8..12].copy_from_slice(&checksum.to_le_bytes());

            write(&disk, &path, &page, slot * PAGE_BYTES);

            let sentence = format!(
                "/d/groups/g{group}.psdb was written by a newer PSDB \
                 (page file format 3; this build reads up to 2): use that version"
            );

            check_refused(&env, &disk, &sentence).await;
            check_not_repaired(&env, &sentence);
        }
    }
}

/// A log segment with a newer header is refused.
#[tokio::test(start_paused = true)]
async fn a_newer_log_is_refused() {
    let (env, disk) = directory(2).await;
    let path = Path::new(DIR).join("wal/00000001.log");

    let mut header = read(&disk, &path)[..44].to_vec();
    header[8] += 1;
    let checksum = crc32(&header[..40]);
    header[40..].copy_from_slice(&checksum.to_le_bytes());
    write(&disk, &path, &header, 0);

    let sentence = "/d/wal/00000001.log was written by a newer PSDB \
                    (log format 2; this build reads up to 1): use that version";
    check_refused(&env, &disk, sentence).await;
    check_not_repaired(&env, sentence);
}

/// The sentence about a newer frame in this file.
fn of_frame(path: &str) -> String {
    format!(
        "{path} was written by a newer PSDB \
         (frame format 4; this build reads up to 3): use that version"
    )
}

/// An identity file with a newer frame is refused.
#[tokio::test(start_paused = true)]
async fn a_newer_identity_is_refused() {
    let (env, disk) = directory(3).await;
    let path = Path::new(DIR).join("identity");
    write(&disk, &path, &newer_frame(&read(&disk, &path)), 0);
    check_refused(&env, &disk, &of_frame("/d/identity")).await;
    check_not_repaired(&env, &of_frame("/d/identity"));
}

/// The small files that a node keeps beside its log are refused if they have a newer frame.
#[tokio::test(start_paused = true)]
async fn newer_notes_are_refused() {
    for name in ["discarded", "masters"] {
        let (env, disk) = directory(4).await;
        let path = Path::new(DIR).join(name);
        drop(disk.open(&path, OpenMode::Create).expect("opens"));
        write(&disk, &path, &newer_frame(&frame::encode(&"note")), 0);
        check_refused(&env, &disk, &of_frame(&format!("/d/{name}"))).await;
        check_not_repaired(&env, &of_frame(&format!("/d/{name}")));
    }
}

/// A log with the right header but a newer entry is refused.
#[tokio::test(start_paused = true)]
async fn a_log_with_newer_frames_is_refused() {
    let (env, _disk) = directory(5).await;
    let wal = Path::new(DIR).join("wal");

    let (log, recovered) = Wal::open(&env, &wal, WalOptions::default()).await.expect("opens");
    let (stream, held) = recovered.first_key_value().expect("there is a group");
    let last = held.entries.last_key_value().map(|(last, _)| *last);
    let last = last.max(held.floor.as_ref().map(|(floor, _)| *floor)).expect("it has a log");

    let payload = newer_frame(&frame::encode(&7)).into();
    let entry = Record::Append { stream: *stream, index: last + 1, payload };
    log.write(vec![entry]).await.expect("writes");
    log.close().await.expect("closes");

    let error = Cluster::open_in(env.clone(), DIR).await.err().expect("it is not for this build");
    assert_eq!(error.to_string(), of_frame("/d/wal"));
}

/// A state machine. The test gives it different commands in the older and in the newer build.
struct Machine<C>(PhantomData<C>);

impl<C: Serialize + DeserializeOwned + Send + Sync + 'static> StateMachine for Machine<C> {
    type Command = C;
    type Response = ();
    type View = ();
    type Inspector = ();

    fn open(_: &Snapshot) -> Result<Self, StateError> {
        Ok(Machine(PhantomData))
    }

    fn apply(&mut self, _: &mut Store, _: Position, _: C) -> Result<(), StateError> {
        Ok(())
    }

    fn flush(&mut self, _: &mut Store) -> Result<(), StateError> {
        Ok(())
    }

    fn view(&self, _: &Store) {}
}

async fn start<C>(env: &Env) -> Group<Machine<C>>
where
    Machine<C>: StateMachine<Command = C>,
{
    let group = GroupId::METADATA;
    let node = NodeId(1);
    let config = RaftConfig::default();

    let home = LogHome::open(env, Path::new(DIR), WalOptions::default()).await.expect("opens");

    let options = GroupOptions { env: env.clone(), group, node, config };
    let transport = Network::new(env.clone()).transport("alone".into());
    let group = Group::start(options, &home, transport).await.expect("starts");

    let members = BTreeMap::from([(node, Address::from("alone"))]);
    if !group.is_initialized() {
        group.initialize(&members).await.expect("founds");
    }
    group
}

/// A version does not tell that a newer build has a new kind of command. An older build finds it
/// only when it applies the log, and must not report it as damage.
#[tokio::test(start_paused = true)]
async fn a_command_that_only_newer_builds_know_is_no_damage() {
    let disk = SimDisk::with_seed(6);
    let env = Env::simulated(6, disk.clone());
    psdb_core::internal::env::random::seed_thread(6);

    let group = start::<Result<u8, String>>(&env).await;
    let mut status = group.watch();
    status.until(|status| status.leader.is_some()).await.expect("it elects itself");

    let command = Err("only in newer builds".to_owned());
    group.propose(None, &command, TIMEOUT).await.expect("works");
    drop(group);
    disk.power_loss(6);

    let group = start::<Result<u8, ()>>(&env).await;
    let error = env.timeout(TIMEOUT, group.failed()).await.expect("it is noticed");
    let sentence = "/d was written by a newer PSDB \
                    (an entry of the log is of a kind that this build does not know): \
                    use that version";
    assert_eq!(error.to_string(), sentence);
}
