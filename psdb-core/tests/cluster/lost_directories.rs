//! Proves that an open database touches only the directory that it has locked, whatever happens to
//! its path, and that it acknowledges no write when that directory is gone.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use psdb_core::env::{Env, SpillLimits};
use psdb_core::internal::raft::Offline;
use psdb_core::{Cluster, Database, Document};
use serde_json::json;

/// What happens to the directory of an open database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Removed,
    /// The directory itself stays, so its descriptor leads to the next database.
    Emptied,
    Moved,
}

impl Fate {
    const ALL: [Fate; 3] = [Fate::Removed, Fate::Emptied, Fate::Moved];

    fn strike(self, path: &Path) {
        let remove = |path: &Path| fs::remove_file(path).or_else(|_| fs::remove_dir_all(path));
        let done = match self {
            Fate::Removed => remove(path),
            Fate::Emptied => entries(path).iter().try_for_each(|entry| remove(entry)),
            Fate::Moved => fs::rename(path, moved(path)),
        };
        done.expect("the test owns the directory");
    }
}

fn moved(path: &Path) -> PathBuf {
    path.with_file_name("moved")
}

fn entries(path: &Path) -> Vec<PathBuf> {
    fs::read_dir(path).expect("lists").map(|entry| entry.expect("lists").path()).collect()
}

/// The checksum of each file below `path`.
fn checksums(path: &Path) -> BTreeMap<PathBuf, u32> {
    if path.is_dir() {
        return entries(path).iter().flat_map(|entry| checksums(entry)).collect();
    }
    BTreeMap::from([(path.to_owned(), crc32fast::hash(&fs::read(path).expect("reads")))])
}

/// Opens a new database with documents that are enough for a checkpoint and a new segment at close.
async fn filled(path: &Path, documents: u64) -> (Cluster, Database) {
    let cluster = Cluster::open(path).await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    let note = |n| json!({"n": n, "text": "x".repeat(200)});
    notes.insert_many((0..documents).map(note)).await.expect("inserts");
    (cluster, notes)
}

async fn stored(path: &Path) -> u64 {
    let cluster = Cluster::open(path).await.expect("opens");
    let counted = cluster.client().database("notes").count_all().await.expect("counts");
    cluster.close().await.expect("closes");
    counted.count
}

#[tokio::test]
async fn an_old_database_changes_no_byte_of_the_one_that_has_got_its_path() {
    for (fate, writes) in Fate::ALL.into_iter().flat_map(|fate| [(fate, false), (fate, true)]) {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("data");
        let (old, notes) = filled(&path, 300).await;
        fate.strike(&path);
        filled(&path, 200).await.0.close().await.unwrap();
        let before = checksums(&path);

        if writes {
            let written = notes.insert_one(&json!({})).await;
            assert_eq!(written.is_ok(), fate == Fate::Moved, "{fate:?}: {written:?}");
        }
        let closed = old.close().await;

        assert_eq!(checksums(&path), before, "{fate:?}");
        assert_eq!(stored(&path).await, 200, "{fate:?}");
        if fate == Fate::Moved {
            closed.unwrap();
            assert_eq!(stored(&moved(&path)).await, 300 + u64::from(writes));
        }
    }
}

#[tokio::test]
async fn no_write_is_acknowledged_without_its_files_and_none_is_created_again() {
    for (fate, folder) in [(Fate::Removed, ""), (Fate::Emptied, ""), (Fate::Removed, "wal")] {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("data");
        let (cluster, notes) = filled(&path, 10).await;
        let lost = path.join(folder);
        fate.strike(&lost);

        notes.insert_one(&json!({})).await.unwrap_err();
        let failure = cluster.failed().await.to_string();
        assert!(failure.contains("removed or replaced"), "{failure}");
        let _has_lost_its_files = cluster.close().await;
        assert_eq!(
            fs::read_dir(&lost).ok().map(Iterator::count),
            (fate == Fate::Emptied).then_some(0)
        );
    }
}

#[tokio::test]
async fn page_files_are_written_again_when_their_directory_is_removed() {
    for (fate, is_asked) in [(Fate::Removed, true), (Fate::Removed, false), (Fate::Emptied, true)] {
        let place = tempfile::tempdir().unwrap();
        filled(place.path(), 10).await.0.close().await.unwrap();
        let cluster = Cluster::open(place.path()).await.unwrap();
        let notes = cluster.client().database("notes");
        notes.insert_one(&json!({})).await.unwrap();
        fate.strike(&place.path().join("groups"));

        if is_asked {
            let is_healthy = || async { cluster.client().status().await.unwrap().is_healthy() };
            crate::eventually(&cluster, "health", is_healthy).await;
            assert!(place.path().join("groups/g1.psdb").exists(), "{fate:?}");
        }
        notes.insert_one(&json!({})).await.unwrap();
        cluster.close().await.unwrap();
        assert_eq!(stored(place.path()).await, 12, "{fate:?}");
    }
}

/// Jobs that clean up, rotate or copy back files named `*.log` do this.
#[tokio::test]
async fn no_write_is_acknowledged_when_the_file_of_the_log_has_lost_its_name() {
    for (fate, is_replaced) in [(Fate::Removed, false), (Fate::Moved, false), (Fate::Moved, true)] {
        let place = tempfile::tempdir().unwrap();
        let (cluster, notes) = filled(place.path(), 10).await;
        let segment = place.path().join("wal/00000001.log");
        fate.strike(&segment);
        if is_replaced {
            fs::copy(moved(&segment), &segment).unwrap();
        }

        notes.insert_one(&json!({})).await.unwrap_err();
        let failure = cluster.failed().await.to_string();
        assert!(failure.contains("the file was removed or replaced"), "{fate:?}: {failure}");
        let _has_lost_its_log = cluster.close().await;
    }
}

#[tokio::test]
async fn a_moved_database_spills_and_creates_its_files_where_it_is() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("data");
    let (cluster, notes) = filled(&path, 1_000).await;
    cluster.env().set_spill_limits(SpillLimits { memory_bytes: 16 << 10, disk_bytes: 1 << 30 });
    Fate::Moved.strike(&path);

    let sorted = notes.find_all().sort("lambda d: -d['n']").await.unwrap();
    let sorted: Vec<Document> = sorted.try_collect().await.unwrap();
    assert_eq!(sorted.len(), 1_000);
    let wide = cluster.client().create_database("wide").shards(4).await.unwrap();
    wide.insert_many((0..50).map(|n| json!({"n": n}))).await.unwrap();
    cluster.close().await.unwrap();

    assert!(!path.exists());
    assert_eq!(stored(&moved(&path)).await, 1_000);
}

#[tokio::test]
async fn an_offline_tool_reads_the_directory_that_it_has_locked() {
    let place = tempfile::tempdir().unwrap();
    let path = place.path().join("data");
    filled(&path, 10).await.0.close().await.unwrap();
    let offline = Offline::open(&Env::real(), &path).unwrap();
    let groups = offline.groups().unwrap();

    Fate::Moved.strike(&path);
    assert!(!groups.is_empty() && offline.groups().unwrap() == groups);
    Fate::Emptied.strike(&moved(&path));
    offline.groups().unwrap_err();
}
