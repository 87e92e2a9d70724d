//! Proves that pruning removes exactly the chosen backups, and that every backup that is left can
//! be restored: after a crash at any step, and beside a backup or a restore.

use std::collections::BTreeMap;
use std::future::IntoFuture;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use psdb_core::cluster::PruneBackups;
use psdb_core::env::{Fault, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::{Cluster, Error};
use serde_json::json;
use tokio::sync::watch;

use super::{Content, DIRECTORY, backup, content, restore};
use crate::support::writers::DELAY;
use crate::three_and_three;

const BETWEEN: Duration = Duration::from_secs(10);

fn prune(cluster: &Cluster, disk: &SimDisk) -> PruneBackups {
    Cluster::prune_backups(DIRECTORY).within(cluster.env().clone(), Arc::new(disk.clone()))
}

/// The size of each file, by its name.
fn files(disk: &SimDisk) -> BTreeMap<String, u64> {
    let directory = Path::new(DIRECTORY);
    let with_size = |name: String| {
        let file = disk.open(&directory.join(&name), OpenMode::Read).expect("opens");
        (name, file.len().expect("has a size"))
    };
    disk.list(directory).expect("lists").into_iter().map(with_size).collect()
}

/// Four backups with their contents. All use a file of the first, and each has a file of its own.
async fn four_backups() -> (Cluster, SimDisk, Vec<BTreeMap<String, Content>>) {
    let cluster = three_and_three(960).shards(1).start().await.expect("starts");
    let client = cluster.client();
    let fixed = client.create_database("fixed").await.expect("creates");
    fixed.insert_one(&json!({})).await.expect("inserts");
    let changing = client.create_database("changing").await.expect("creates");
    let note = changing.insert_one(&json!({})).await.expect("inserts");

    let disk = SimDisk::new();
    let mut contents = Vec::new();
    for n in 0..4 {
        changing.update_one(&note.id, &json!({"n": n})).await.expect("updates");
        backup(&cluster, &disk).await.expect("writes");
        contents.push(content(&cluster).await);
        cluster.env().sleep(BETWEEN).await;
    }
    (cluster, disk, contents)
}

#[tokio::test(start_paused = true)]
async fn a_backup_stays_if_its_number_or_its_age_keeps_it() {
    let (cluster, all, _) = four_backups().await;
    for (keep, seconds, kept) in [
        (Some(9), None, &[1, 2, 3, 4][..]),
        (Some(2), None, &[3, 4]),
        (None, Some(35), &[2, 3, 4]),
        (None, Some(0), &[4]),
        (Some(1), Some(25), &[3, 4]),
        (Some(3), Some(0), &[2, 3, 4]),
    ] {
        let disk = all.backup();
        let pruning = keep.into_iter().fold(prune(&cluster, &disk), PruneBackups::keep);
        let pruning =
            seconds.map(Duration::from_secs).into_iter().fold(pruning, PruneBackups::older_than);
        let pruned = pruning.await.expect("prunes");
        assert_eq!(pruned.kept, kept, "{keep:?} {seconds:?}");
        let bytes = |disk| files(disk).values().sum::<u64>();
        assert_eq!(pruned.freed_bytes, bytes(&all) - bytes(&disk));
    }
    for wrong in [prune(&cluster, &all), prune(&cluster, &all).keep(0)] {
        assert!(matches!(wrong.await, Err(Error::InvalidRequest { .. })));
    }
}

#[tokio::test(start_paused = true)]
async fn every_backup_that_is_left_after_a_power_loss_can_be_restored() {
    let (cluster, all, contents) = four_backups().await;
    let left = ["backup-000004.psdb", "documents-000001-00000.psdb", "documents-000004-00000.psdb"];
    let mut losses = 0;
    for (step, seed) in (1..=9).flat_map(|step| (0..4).map(move |seed| (step, seed))) {
        let disk = all.backup();
        disk.power_loss(seed);
        disk.fail_at(step, Fault::PowerLoss);
        losses += u32::from(prune(&cluster, &disk).keep(1).await.is_err());
        disk.power_on();
        disk.clear_faults();

        for (number, expected) in (1..).zip(&contents) {
            if number == 4 || files(&disk).contains_key(&format!("backup-00000{number}.psdb")) {
                let restored = Cluster::memory().await.expect("opens");
                restore(&restored, &disk).number(number).await.expect("restores");
                assert_eq!(content(&restored).await, *expected, "step {step}, seed {seed}");
            }
        }
        prune(&cluster, &disk).keep(1).await.expect("the next call frees the rest");
        assert_eq!(files(&disk).into_keys().collect::<Vec<_>>(), left);
    }
    assert_eq!(losses, 8 * 4, "five removals and three syncs, and the last step is behind them");
}

#[tokio::test(start_paused = true)]
async fn nothing_is_removed_if_the_newest_backup_is_damaged() {
    let (cluster, disk, _) = four_backups().await;
    disk.remove(&Path::new(DIRECTORY).join("documents-000004-00000.psdb")).expect("removes");
    let before = files(&disk);
    assert!(matches!(prune(&cluster, &disk).keep(1).await, Err(Error::Corrupt { .. })));
    assert_eq!(files(&disk), before);
}

#[tokio::test(start_paused = true)]
async fn pruning_does_not_disturb_a_restore_or_a_backup() {
    let (cluster, disk, contents) = four_backups().await;
    let other = three_and_three(961).shards(1).start().await.expect("starts");
    other.delay(DELAY);
    let pruning = async {
        while other.client().list_databases().await.expect("lists").is_empty() {}
        prune(&cluster, &disk).keep(1).await.expect("prunes")
    };
    let (restored, pruned) = join(restore(&other, &disk).number(2).into_future(), pruning).await;
    restored.expect("restores");
    assert_eq!((pruned.removed, pruned.in_use), (vec![1, 3], vec![2]));
    assert_eq!(content(&other).await, contents[1]);

    cluster.delay(DELAY);
    let (begin, mut begun) = watch::channel(false);
    let writing = backup(&cluster, &disk).on_progress(move |_| {
        begin.send_replace(true);
    });
    let pruning = async {
        begun.wait_for(|begun| *begun).await.expect("the backup begins");
        prune(&cluster, &disk).keep(1).await
    };
    let (written, refused) = join(writing.into_future(), pruning).await;
    written.expect("writes");
    assert!(matches!(refused, Err(Error::DirectoryInUse { .. })), "{refused:?}");
    assert_eq!(prune(&cluster, &disk).keep(1).await.expect("prunes").removed, [2, 4]);
}

/// One small block does not keep a large file.
#[tokio::test(start_paused = true)]
async fn a_file_that_is_mostly_unused_is_freed() {
    let (cluster, _, _) = four_backups().await;
    let disk = SimDisk::new();
    let large = cluster.client().create_database("large").await.expect("creates");
    for _ in 0..4 {
        large.insert_one(&json!({"text": "x".repeat(500_000)})).await.expect("inserts");
    }
    backup(&cluster, &disk).await.expect("writes");
    cluster.client().delete_database("large").await.expect("deletes");
    for _ in 0..2 {
        backup(&cluster, &disk).await.expect("writes");
    }

    assert!(prune(&cluster, &disk).keep(1).await.expect("prunes").freed_bytes > 2_000_000);
    let restored = Cluster::memory().await.expect("opens");
    restore(&restored, &disk).await.expect("restores");
    assert_eq!(content(&restored).await, content(&cluster).await);
}

/// A name alone does not show that a backup has written a file.
#[tokio::test(start_paused = true)]
async fn files_of_other_programs_are_neither_removed_nor_overwritten() {
    const THEIRS: &[u8] = b"the notes of somebody else";
    let (cluster, disk, contents) = four_backups().await;
    let put = |name: &str| {
        let file = disk.open(&Path::new(DIRECTORY).join(name), OpenMode::Create).expect("opens");
        file.write_at(THEIRS, 0).expect("writes");
    };
    let names = [
        "documents-000002-00007.psdb",
        "documents-000005-00000.psdb",
        "backup-000006.part",
        "backup-last-empty.psdb",
        "backup-000000.psdb",
    ];
    names.into_iter().for_each(put);

    assert_eq!(backup(&cluster, &disk).await.expect("saves").number, 7);
    let refused = prune(&cluster, &disk).keep(1).await.expect_err("it may be a manifest");
    assert!(refused.to_string().contains(names[4]), "{refused}");
    disk.remove(&Path::new(DIRECTORY).join(names[4])).expect("it is still there");
    assert_eq!(prune(&cluster, &disk).keep(1).await.expect("prunes").removed, [1, 2, 3, 4]);

    for name in &names[..4] {
        let file = disk.open(&Path::new(DIRECTORY).join(name), OpenMode::Read).expect(name);
        let mut bytes = vec![0; file.len().expect("has a size") as usize];
        file.read_exact_at(&mut bytes, 0).expect("reads");
        assert_eq!(bytes, THEIRS, "{name}");
    }
    let restored = Cluster::memory().await.expect("opens");
    restore(&restored, &disk).await.expect("restores");
    assert_eq!(content(&restored).await, contents[3]);
}
