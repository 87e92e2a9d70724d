//! Proves what can be done with a data directory that no node has open. An undamaged directory
//! passes the check, and damage is found wherever it is. Indexes and lists of used pages are built
//! again. Documents are read together with those that only the log has. A node that lost its log
//! continues from its page files.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use psdb_core::env::{Env, Fault, SimDisk};
use psdb_core::internal::codec::frame;
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::internal::metadata::{Command, Metadata};
use psdb_core::internal::raft::{LogRepair, Mended, Offline, RaftConfig};
use psdb_core::internal::shard::Shard;
use psdb_core::internal::storage::{PageCache, Store};
use psdb_core::internal::types::GroupId;
use psdb_core::{Cluster, Database, DocumentId, Error};
use serde_json::json;

use crate::support::images::images_with;
use crate::support::noise::noise;

const DIR: &str = "/d";
const PAGE_BYTES: u64 = 8_192;

/// A database of 400 documents. 40 of them were inserted after the last clean stop.
async fn directory(seed: u64) -> (Env, SimDisk) {
    let disk = SimDisk::with_seed(seed);
    let env = Env::simulated(seed, disk.clone());
    psdb_core::internal::env::random::seed_thread(seed);

    for (from, to) in [(0, 360), (360, 400)] {
        let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
        let notes = match cluster.client().create_database("notes").index("n").shards(1).await {
            Ok(notes) => notes,
            Err(_exists) => cluster.client().database("notes"),
        };

        for n in from..to {
            let document = json!({"_id": format!("{n:04}"), "n": n % 10, "text": noise(300)});
            notes.insert_one(&document).await.expect("inserts");
        }

        if to == 360 {
            cluster.close().await.expect("closes");
        } else {
            disk.power_loss(seed);
        }
    }
    (env, disk)
}

fn offline(env: &Env) -> Offline {
    Offline::open(env, Path::new(DIR)).expect("no node has it open")
}

/// The shard that has the documents.
fn shard_with_documents(offline: &Offline) -> GroupId {
    let groups = offline.groups().expect("lists").into_iter();
    let full = groups.filter(|group| *group != GroupId::METADATA).find(|group| {
        let findings = offline.check::<Shard>(*group).expect("can be read");
        findings.store.trees.iter().any(|tree| tree.name.starts_with(b"documents/"))
    });
    full.expect("one shard has them")
}

fn overwrite(disk: &SimDisk, path: &Path, offset: u64) {
    let file = disk.open(path, OpenMode::Write).expect("opens");
    file.write_at(&[0x5a; 64], offset).expect("writes");
    file.sync().expect("syncs");
}

fn read_file(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).expect("opens");
    let mut bytes = vec![0; file.len().expect("has a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("reads");
    bytes
}

fn documents(offline: &Offline, group: GroupId) -> u64 {
    let report = offline.check::<Shard>(group).expect("can be read").store;
    let trees = report.trees.iter().filter(|tree| tree.name.starts_with(b"documents/"));
    trees.map(|tree| tree.entries).sum()
}

/// A directory of the user's own files is refused, and its file `lock` stays as it is.
#[test]
fn another_directory_is_refused_and_left_alone() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let own = place.path().join("lock");
    std::fs::write(&own, "mine").expect("writable");

    let error = Offline::open(&Env::real(), place.path()).err().expect("no node has used it");
    assert!(error.to_string().contains("is not a data directory"), "{error}");
    assert_eq!(std::fs::read_to_string(&own).expect("readable"), "mine");
}

/// A directory without damage passes the check, and a repair changes nothing.
#[tokio::test(start_paused = true)]
async fn a_sound_directory_is_found_sound() {
    let (env, _disk) = directory(1).await;
    let offline = offline(&env);
    assert!(Offline::open(&env, Path::new(DIR)).is_err(), "it is locked");

    let groups = offline.groups().expect("lists");
    assert_eq!(groups.len(), 2, "the masters and the shard in use");

    let (log, streams) = offline.log().expect("whole");
    assert!(log.segments > 0 && !log.is_sealed && !streams.is_empty());

    for group in groups {
        let findings = if group == GroupId::METADATA {
            offline.check::<Metadata>(group)
        } else {
            offline.check::<Shard>(group)
        };
        let findings = findings.expect("can be read");
        assert!(findings.store.is_sound() && findings.content.is_empty(), "{findings:?}");
        assert_eq!(offline.repair::<Shard>(group).expect("can be read"), Mended::Sound);
    }
}

/// Documents that only the log has are read together with those of the page file.
#[tokio::test(start_paused = true)]
async fn documents_are_read_with_what_only_the_log_has() {
    let (env, _disk) = directory(2).await;
    let offline = offline(&env);
    let group = shard_with_documents(&offline);

    let log = offline.log().expect("whole").1.remove(&group).expect("the shard has a log");
    let salvaged = offline.salvage::<Shard>(group, &log).expect("can be read");
    let Ok(view) = salvaged.state else { panic!("the shard is whole") };

    let ids: Vec<_> = view.databases().collect();
    let notes = view.database(ids[0]).expect("it is open");
    assert_eq!(notes.stats().documents, 400);
    let last = notes.get(&DocumentId::from("0399")).expect("can be read");
    assert!(last.expect("it is only in the log").get("text").is_some());
}

/// Reading and repairing leave no temporary file, also when the disk is full at any write.
#[tokio::test(start_paused = true)]
async fn no_temporary_file_is_left_when_the_disk_is_full() {
    let (env, disk) = directory(3).await;
    let offline = offline(&env);
    let group = shard_with_documents(&offline);
    let path = offline.path(group);
    let log = offline.log().expect("whole").1.remove(&group).unwrap_or_default();

    // Find damage for which a repair makes a new file.
    let bytes = read_file(&disk, &path);
    let damage = |page: u64| {
        let file = disk.open(&path, OpenMode::Create).expect("opens");
        file.write_at(&bytes, 0).expect("writes");
        overwrite(&disk, &path, page);
    };
    let page = images_with(&bytes, "").into_iter().find(|page| {
        damage(*page);
        matches!(offline.repair::<Shard>(group), Ok(Mended::Anew(_)))
    });
    let page = page.expect("a page of the index");

    for is_repair in [false, true] {
        for write in 1.. {
            damage(page);
            disk.fail_at(write, Fault::NoSpace);
            let is_done = if is_repair {
                offline.repair::<Shard>(group).is_ok()
            } else {
                offline.salvage::<Shard>(group, &log).is_ok()
            };
            let had_room = disk.has_planned_faults();
            disk.clear_faults();

            let names = disk.list(&Path::new(DIR).join("groups")).expect("lists");
            let is_left = names.iter().any(|name| name.contains(".part"));
            assert!(!is_left, "repair: {is_repair}, write {write}: {names:?}");
            if had_room {
                assert!(is_done && write > 1, "repair: {is_repair}, write {write}");
                break;
            }
        }
    }
}

/// Damages one page after the other. Damaged indexes are built again from the documents. If pages
/// of documents are damaged, no repair and no reading returns a wrong number of documents.
#[tokio::test(start_paused = true)]
async fn indexes_are_built_again_and_documents_are_never_invented() {
    let (env, disk) = directory(3).await;
    let offline = offline(&env);
    let group = shard_with_documents(&offline);
    let path = offline.path(group);
    let bytes = read_file(&disk, &path);
    let mut rebuilt = None;
    let mut unreadable = 0;

    for page in images_with(&bytes, "") {
        overwrite(&disk, &path, page);

        let is_sound = offline.check::<Shard>(group).expect("can be read").store.is_sound();
        match offline.repair::<Shard>(group).expect("can be read") {
            Mended::Anew(_) => {
                let findings = offline.check::<Shard>(group).expect("can be read");
                assert!(findings.store.is_sound() && findings.content.is_empty(), "page at {page}");
                assert_eq!(documents(&offline, group), 360, "page at {page}");
                rebuilt = Some(read_file(&disk, &path));
            }
            Mended::Impossible(_) => {
                let log = offline.log().expect("whole").1.remove(&group).unwrap_or_default();
                let salvaged = offline.salvage::<Shard>(group, &log).expect("can be read");
                assert!(!is_sound, "page at {page}");
                // Perhaps only sessions are lost. Either all documents are there, or no state.

                if let Ok(view) = salvaged.state {
                    let id = view.databases().next().expect("the database is open");
                    let notes = view.database(id).expect("the database is open");
                    assert_eq!(notes.documents(None).flatten().count(), 400, "page at {page}");
                } else {
                    unreadable += 1;
                }
            }
            Mended::Sound | Mended::UsedPages => {}
        }

        let file = disk.open(&path, OpenMode::Create).expect("opens");
        file.write_at(&bytes, 0).expect("writes");
    }
    assert!(unreadable > 5, "{unreadable} pages of documents");

    // A node starts from a file whose index was built again.
    let file = disk.open(&path, OpenMode::Create).expect("opens");
    file.write_at(&rebuilt.expect("the index has pages"), 0).expect("writes");
    drop(offline);
    let cluster = Cluster::open_in(env, DIR).await.expect("opens again");
    let notes = cluster.client().database("notes");
    assert_eq!(notes.count("lambda d: d['n'] == 3").await.expect("counts").count, 40);
    assert_eq!(notes.count_all().await.expect("counts").count, 400);
}

/// Replaces an entry of an index by one that belongs to no document.
fn falsify_an_index(disk: &SimDisk, path: &Path) {
    let (mut store, opened) = Store::open(disk, path, PageCache::new(1 << 20)).expect("opens");
    let trees = store.snapshot();
    let index = trees.trees().find(|name| name.starts_with(b"index/")).expect("there is one");
    let (key, value) = trees.iter(index).next().expect("it has entries").expect("reads");

    store.remove(index, &key).expect("removes");
    store.insert(index, &[&key[..], b"?"].concat(), &value).expect("inserts");
    store.checkpoint(&opened.note).expect("is durable");
}

/// The offset of the older one of the two superblocks.
fn older_superblock(disk: &SimDisk, path: &Path) -> u64 {
    let bytes = read_file(disk, path);
    let generation = |slot: usize| {
        let at = slot * PAGE_BYTES as usize + 24;
        u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
    };
    if generation(0) < generation(1) { 0 } else { PAGE_BYTES }
}

/// A wrong index is found and built again even if a superblock is damaged as well.
#[tokio::test(start_paused = true)]
async fn a_damaged_superblock_does_not_hide_a_wrong_index() {
    let (env, disk) = directory(4).await;
    let offline = offline(&env);
    let group = shard_with_documents(&offline);
    let path = offline.path(group);

    falsify_an_index(&disk, &path);
    overwrite(&disk, &path, older_superblock(&disk, &path) + 1_000);

    let found = offline.check::<Shard>(group).expect("can be read");
    assert!(!found.store.is_sound() && !found.content.is_empty(), "{found:?}");

    let mended = offline.repair::<Shard>(group).expect("can be read");
    assert!(matches!(mended, Mended::Anew(_)), "{mended:?}");
    let found = offline.check::<Shard>(group).expect("can be read");
    assert!(found.store.is_sound() && found.content.is_empty(), "{found:?}");
    assert_eq!(documents(&offline, group), 360);

    // Opening the file repairs a damaged superblock from the other one.
    overwrite(&disk, &path, older_superblock(&disk, &path) + 1_000);
    assert_eq!(offline.repair::<Shard>(group).expect("can be read"), Mended::Sound);
}

fn remove_log(disk: &SimDisk) {
    let wal = Path::new(DIR).join("wal");
    for name in disk.list(&wal).expect("lists") {
        disk.remove(&wal.join(name)).expect("removes");
    }
}

/// The first command that the masters apply after their log was lost.
fn first_command() -> BTreeMap<GroupId, Bytes> {
    BTreeMap::from([(GroupId::METADATA, frame::encode(&Command::LogWasLost))])
}

async fn insert(notes: &Database, count: u32) {
    for n in 0..count {
        notes.insert_one(&json!({"n": n})).await.expect("inserts");
    }
}

/// A node that lost its log gets a new one and continues from its page files, even if the masters'
/// file is older than those of the shards.
#[tokio::test(start_paused = true)]
async fn a_node_without_its_log_goes_on_from_its_page_files() {
    let disk = SimDisk::with_seed(5);
    let env = Env::simulated(5, disk.clone());
    psdb_core::internal::env::random::seed_thread(5);
    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    let client = cluster.client();
    insert(&client.create_database("kept").index("n").await.expect("creates"), 50).await;
    cluster.close().await.expect("closes");

    let masters = offline(&env).path(GroupId::METADATA);
    let older = read_file(&disk, &masters);

    // Create a database and an index that the masters' old file does not know. The shards know
    // both.
    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    let client = cluster.client();
    insert(&client.create_database("forgotten").await.expect("creates"), 30).await;
    client.database("kept").create_index("m").await.expect("creates an index");
    cluster.close().await.expect("closes");

    let file = disk.open(&masters, OpenMode::Create).expect("opens");
    file.write_at(&older, 0).expect("writes");
    file.sync().expect("syncs");
    remove_log(&disk);

    // Without its log the node is refused until it gets a new one.
    let refused = Cluster::open_in(env.clone(), DIR).await.err().expect("the log is missing");
    assert!(matches!(refused, Error::Corrupt { .. }), "{refused}");
    let node = offline(&env);
    assert!(node.is_log_missing().expect("looks"));
    node.plan_new_log(&first_command()).and_then(LogRepair::apply).expect("makes a log");
    assert!(!node.is_log_missing().expect("looks"));
    let log = node.log().expect("whole").1;
    assert!(node.unmatched(&log).expect("looks").is_empty());
    drop(node);

    let cluster = Cluster::open_in(env, DIR).await.expect("opens");
    let client = cluster.client();
    let kept = client.database("kept");
    assert_eq!(kept.count_all().await.expect("counts").count, 50);
    assert_eq!(kept.count("lambda d: d['n'] == 7").await.expect("counts").count, 1);
    kept.create_index("m").await.expect("creates it again");

    // The database's number must be new. With a number that a shard already knows, the database
    // would contain documents of another one.
    let new = client.create_database("forgotten").await.expect("the name is free");
    assert_eq!(new.count_all().await.expect("counts").count, 0);
    insert(&new, 5).await;
    assert_eq!(new.count_all().await.expect("counts").count, 5);
}

/// The old shards of a resharding drop documents that were in their checkpoints. So the new shards
/// and the masters must have checkpoints of it by then.
#[tokio::test(start_paused = true)]
async fn a_resharded_database_outlasts_the_loss_of_the_log() {
    let disk = SimDisk::with_seed(7);
    let env = Env::simulated(7, disk.clone());
    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    insert(&cluster.client().create_database("kept").await.expect("creates"), 50).await;
    cluster.close().await.expect("closes");

    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    cluster.client().database("kept").reshard(4).await.expect("reshards");
    cluster.crash(psdb_core::Address::EMBEDDED).await.expect("it exists");
    drop(cluster);
    remove_log(&disk);
    offline(&env).plan_new_log(&first_command()).and_then(LogRepair::apply).expect("makes a log");

    let client = Cluster::open_in(env, DIR).await.expect("opens").client();
    assert_eq!(client.database("kept").count_all().await.expect("counts").count, 50);
    assert_eq!(client.get_database("kept").await.expect("it has its name").shards.len(), 4);
}

/// An old shard that has lost its page file too does not hold up the next resharding.
#[tokio::test(start_paused = true)]
async fn a_resharding_ends_on_a_shard_that_has_lost_everything() {
    let disk = SimDisk::with_seed(8);
    let env = Env::simulated(8, disk.clone());
    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    let kept = cluster.client().create_database("kept").shards(2).await.expect("creates");
    kept.reshard(4).await.expect("reshards");
    cluster.close().await.expect("closes");
    let lost = offline(&env).path(GroupId::of_shard(psdb_core::ShardId(0)));
    disk.remove(&lost).expect("removes");
    remove_log(&disk);
    offline(&env).plan_new_log(&first_command()).and_then(LogRepair::apply).expect("makes a log");

    let client = Cluster::open_in(env, DIR).await.expect("opens").client();
    client.database("kept").reshard(3).await.expect("reshards again");
}

/// A replica that has other replicas gets no new log, because they may know more than its page
/// file. The user is told to add the node under a new name.
#[tokio::test(start_paused = true)]
async fn a_replica_with_others_gets_no_new_log() {
    let cluster = Cluster::builder().masters(1).workers(3).seed(6).start().await.expect("starts");
    insert(&cluster.client().create_database("notes").await.expect("creates"), 30).await;
    cluster.close().await.expect("closes");

    let disk = cluster.fail_disk("worker-1").await.expect("a simulated disk");
    let dir = Path::new("/psdb/worker-1");
    for name in disk.list(&dir.join("wal")).expect("lists") {
        disk.remove(&dir.join("wal").join(name)).expect("removes");
    }

    let env = cluster.env().with_disk(std::sync::Arc::new(disk));
    let node = Offline::open(&env, dir).expect("no node has it open");
    let refused = node.plan_new_log(&BTreeMap::new()).err().expect("the others may know more");
    assert!(matches!(refused, Error::NotReady { .. }), "{refused}");
    assert!(refused.to_string().contains("new name"), "{refused}");
    drop(node);

    let refused = cluster.restart("worker-1").await.expect_err("its log is missing");
    assert!(matches!(refused, Error::Corrupt { .. }), "{refused}");
}

/// A page file that is missing although the log needs it is reported, by the check and to clients.
#[tokio::test(start_paused = true)]
async fn a_missing_page_file_is_reported_when_the_log_needs_it() {
    let raft = RaftConfig { snapshot_after: 20, keep_entries: 2, ..RaftConfig::default() };
    let builder = Cluster::builder().masters(1).workers(1).shards(1).seed(7).raft(raft);
    let cluster = builder.start().await.expect("starts");
    insert(&cluster.client().create_database("notes").await.expect("creates"), 100).await;
    cluster.close().await.expect("closes");

    let disk = cluster.fail_disk("worker-1").await.expect("a simulated disk");
    let env = cluster.env().with_disk(std::sync::Arc::new(disk.clone()));
    let node = Offline::open(&env, Path::new("/psdb/worker-1")).expect("no node has it open");
    let log = node.log().expect("whole").1;
    assert!(node.unmatched(&log).expect("looks").is_empty());

    let (group, _) = log.first_key_value().expect("one shard");
    disk.remove(&node.path(*group)).expect("removes");
    let missing = node.unmatched(&log).expect("looks");
    assert_eq!(missing.len(), 1, "{missing:?}");
    assert!(missing[0].to_string().contains("the page file is missing"), "{missing:?}");
    drop(node);

    // The worker serves the rest of its data. Calls return the reason instead of waiting.
    cluster.restart("worker-1").await.expect("starts without it");
    cluster.restart("master-1").await.expect("starts");
    let notes = cluster.new_client().database("notes");
    let lost = notes.count_all().await.expect_err("its only replica is damaged");
    assert!(matches!(lost, Error::Corrupt { .. }), "{lost}");
    assert_eq!(cluster.failure("worker-1").await.expect("exists"), None);
}
