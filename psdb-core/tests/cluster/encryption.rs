//! Proves that only the right key opens a directory or a backup, that a refusal changes nothing,
//! that a rotation leaves no need for the old key, and that no crash loses a key.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use psdb_core::env::{Env, Fault, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode};
use psdb_core::internal::protocol::ProblemKind;
use psdb_core::internal::raft::Offline;
use psdb_core::internal::storage::{DataKeys, Store, read_note, write_note};
use psdb_core::{Cluster, Error, Result};
use serde_json::json;

use crate::support::keys::{NEEDED_KEYS, key};
use crate::support::noise::noise;
use crate::{eventually, three_and_three};

const DIR: &str = "/d";

fn env(disk: &SimDisk, secret: Option<&str>) -> Env {
    secret.map(key).into_iter().fold(Env::simulated(1, disk.clone()), Env::with_key)
}

async fn open(disk: &SimDisk, secret: &str) -> Result<Cluster> {
    Cluster::open_in(env(disk, Some(secret)), DIR).await
}

/// Adds notes. The longest ones fill pages that do not compress.
async fn write(cluster: &Cluster, count: usize) -> Result<()> {
    let _exists = cluster.client().create_database("notes").shards(1).await;
    let notes = (0..count).map(|n| json!({"text": noise(1 + n * 499 % 20_000)}));
    cluster.client().database("notes").insert_all(notes).await.map(drop)
}

async fn count(cluster: &Cluster) -> Result<u64> {
    Ok(cluster.client().database("notes").count("lambda d: d['text'].islower()").await?.count)
}

async fn closed_directory(secret: Option<&str>, notes: usize) -> Result<SimDisk> {
    let disk = SimDisk::new();
    let cluster = Cluster::open_in(env(&disk, secret), DIR).await?;
    write(&cluster, notes).await?;
    cluster.close().await.map(|()| disk)
}

fn rotate(disk: &SimDisk, dir: &str, from: &str, to: &str) -> Result<u32> {
    Ok(DataKeys::of(disk, Path::new(dir)).rotate(&key(from), Some(&key(to)))?)
}

fn content(disk: &SimDisk, path: &str) -> Vec<u8> {
    let file = disk.open(Path::new(path), OpenMode::Read).expect("opens");
    let mut bytes = vec![0; file.len().expect("has a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("reads");
    bytes
}

fn put(disk: &SimDisk, path: &str, bytes: &[u8]) {
    disk.open(Path::new(path), OpenMode::Create)
        .and_then(|it| it.write_at(bytes, 0))
        .expect("writes");
}

async fn assert_refused(disk: &SimDisk, secret: Option<&str>, words: &str) {
    let before = disk.stats();
    let offline = Offline::open(&env(disk, secret), Path::new(DIR)).err().map(Error::from);
    for error in [offline, Cluster::open_in(env(disk, secret), DIR).await.err()] {
        let is_right =
            matches!(&error, Some(Error::WrongKey { reason, .. }) if reason.contains(words));
        assert!(is_right, "{words}: {error:?}");
    }
    assert_eq!(disk.stats(), before, "{words}");
}

/// Reads both checkpoints of each file and the log. Returns how many keys that needs.
fn needed_keys(disk: &SimDisk, dir: &str) -> Result<usize> {
    let offline = Offline::open(&env(&disk.backup(), Some("one")), Path::new(dir))?;
    NEEDED_KEYS.take();
    let (_, streams) = offline.log()?;
    assert!(streams.values().flat_map(|it| it.entries.values()).all(|entry| !entry.is_empty()));
    for group in offline.groups()? {
        let report = Store::check_file(&**offline.env().disk(), &offline.path(group))?;
        assert!(report.is_sound(), "{report:?}");
    }
    Ok(NEEDED_KEYS.take().len())
}

#[tokio::test(start_paused = true)]
async fn each_refusal_has_its_reason_and_changes_nothing() -> Result<()> {
    assert_refused(&closed_directory(None, 1).await?, Some("one"), "not encrypted").await;
    let disk = closed_directory(Some("one"), 50).await?;
    assert_refused(&disk, None, "no key").await;
    assert_refused(&disk, Some("two"), "wrong").await;

    let old = content(&disk, "/d/data-keys");
    rotate(&disk, DIR, "one", "one")?;
    let cluster = open(&disk, "one").await?;
    cluster.client().compact().await?;
    let mut own = content(&disk, "/d/data-keys");
    let other = closed_directory(Some("one"), 1).await?;
    rotate(&other, DIR, "one", "one")?;
    let foreign = content(&other, "/d/data-keys");
    for (file, is_lost) in [(&old, true), (&own, false), (&foreign, true), (&Vec::new(), true)] {
        put(&disk, "/d/data-keys", file);
        if file.is_empty() {
            disk.remove(Path::new("/d/data-keys")).expect("removes");
        }
        let problems = cluster.client().status().await?.problems;
        assert_eq!(problems.iter().any(|it| it.kind() == ProblemKind::KeysLost), is_lost);
    }
    cluster.close().await?;
    assert_refused(&disk, Some("one"), "missing").await;

    for other in [old, foreign] {
        put(&disk, "/d/data-keys", &other);
        assert_refused(&disk, Some("one"), "old copy").await;
    }
    for name in ["/d/data-keys", "/d/data-keys.used"] {
        disk.remove(Path::new(name)).expect("removes");
    }
    assert_refused(&disk, None, "missing").await;

    // The second copy alone is enough.
    own[..4_096].fill(0xff);
    put(&disk, "/d/data-keys", &own);
    assert_eq!(count(&open(&disk, "one").await?).await?, 50);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_damaged_copy_of_the_keys_is_found_and_repaired() -> Result<()> {
    let disk = closed_directory(Some("one"), 1).await?;
    let intact = content(&disk, "/d/data-keys");
    let cluster = open(&disk, "one").await?;
    for at in [0, 20, 4_096, intact.len() - 1] {
        let mut damaged = intact.clone();
        damaged[at] ^= 1;
        put(&disk, "/d/data-keys", &damaged);
        let found = DataKeys::of(&disk, Path::new(DIR)).check().map_err(Error::from);
        assert!(matches!(found, Err(Error::Corrupt { offset, .. }) if offset == at as u64));
        eventually(&cluster, "a repair", || async { content(&disk, "/d/data-keys") == intact })
            .await;
    }
    Ok(())
}

/// Otherwise a note could reset a password without the key.
#[tokio::test(start_paused = true)]
async fn a_plain_note_does_not_count() -> Result<()> {
    let (disk, dir) = (closed_directory(Some("one"), 1).await?, Path::new(DIR));
    let offline = Offline::open(&env(&disk, Some("one")), dir)?;
    write_note(offline.env(), dir, "note", &7)?;
    assert_eq!(read_note(offline.env(), dir, "note")?, Some(7));
    write_note(&env(&disk, None), dir, "note", &8)?;
    assert!(matches!(read_note::<i32>(offline.env(), dir, "note"), Err(Error::Corrupt { .. })));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn after_a_rotation_no_node_needs_its_old_key() -> Result<()> {
    let cluster = three_and_three(87).shards(2).key(key("one")).start().await?;
    write(&cluster, 300).await?;
    cluster.client().compact().await?;
    write(&cluster, 10).await?;

    for node in ["master-2", "worker-1"] {
        let (disk, dir) = (cluster.fail_disk(node).await?, format!("/psdb/{node}"));
        assert_eq!(rotate(&disk, &dir, "one", "one")?, 2);
        eventually(&cluster, "the end of the rotation", || async {
            write(&cluster, 1).await.expect("writes go on");
            cluster.client().status().await.expect("answers").disks.iter().all(|it| !it.is_rotating)
        })
        .await;
        // This has the new key in any case.
        cluster.client().create_database(node).await?;
        write(&cluster, 1).await?;
        assert_eq!(needed_keys(&disk, &dir)?, 1, "{node}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_owner_without_the_new_key_goes_on_and_says_so() -> Result<()> {
    let disk = closed_directory(Some("one"), 20).await?;
    let cluster = open(&disk, "one").await?;
    rotate(&disk, DIR, "one", "two")?;
    write(&cluster, 20).await?;
    let note = cluster.client().compact().await?.remove(0).note;
    assert!(note.is_some_and(|note| note.contains("new key")));
    assert!(cluster.client().status().await?.disks[0].is_rotating);
    cluster.close().await?;

    assert_refused(&disk, Some("one"), "wrong").await;
    let cluster = open(&disk, "two").await?;
    assert_eq!(cluster.client().compact().await?[0].note, None);
    assert!(!cluster.client().status().await?.disks[0].is_rotating);
    assert_eq!(count(&cluster).await?, 40);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn power_may_fail_at_each_step_of_a_creation_or_a_rotation() -> Result<()> {
    for step in 1..30 {
        let disk = SimDisk::with_seed(step);
        disk.fail_at(step, Fault::PowerLoss);
        if let Ok(cluster) = open(&disk, "one").await {
            drop(cluster.close().await);
        }
        disk.power_loss(step);
        write(&open(&disk, "one").await?, 1).await?;
    }

    let original = closed_directory(Some("one"), 10).await?;
    for step in 1.. {
        let disk = original.backup();
        let cluster = open(&disk, "one").await?;
        write(&cluster, 5).await?;
        disk.fail_at(step, Fault::PowerLoss);
        drop(rotate(&disk, DIR, "one", "one"));
        cluster.env().sleep(Duration::from_secs(5)).await;
        let is_last = disk.has_planned_faults();
        disk.power_loss(step);
        drop(cluster.close().await);

        let cluster = open(&disk, "one").await?;
        assert_eq!(count(&cluster).await?, 15, "step {step}");
        assert_eq!(cluster.client().compact().await?[0].note, None, "step {step}");
        cluster.close().await?;
        assert_eq!(needed_keys(&disk, DIR)?, 1, "step {step}");
        if is_last {
            assert!(step > 30, "a rotation has only {step} steps");
            break;
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_backup_has_its_own_key_unless_plain_text_is_asked_for() -> Result<()> {
    let source = open(&closed_directory(Some("one"), 60).await?, "one").await?;
    let disk = SimDisk::new();
    let save = |to: &str| source.client().backup_to(to).on_disk(Arc::new(disk.clone()));
    assert_needs_option(save("/plain").await);
    assert!(!disk.exists(Path::new("/plain")));
    assert!(!save("/plain").plain_text().await?.is_encrypted);
    assert!(save("/b").key(key("two")).await?.is_encrypted);

    // The keys of a directory are not replaced, even if it has nothing else.
    disk.create_dir_all(Path::new("/keys")).expect("creates");
    put(&disk, "/keys/data-keys", &content(&disk, "/b/data-keys"));
    for refused in [
        save("/b").plain_text(),
        save("/b").key(key("one")),
        save("/plain").key(key("two")),
        save("/keys").key(key("one")),
    ] {
        assert!(matches!(refused.await, Err(Error::WrongKey { .. })));
    }

    // The second one has the blocks of the first, with their data key.
    rotate(&disk, "/b", "two", "three")?;
    assert_eq!(save("/b").key(key("three")).await?.written_bytes, 0);
    let pruning = Cluster::prune_backups("/b").within(source.env().clone(), Arc::new(disk.clone()));
    assert_eq!(pruning.keep(1).key(key("three")).await?.removed, [1]);

    let target = Cluster::memory().await?;
    let restore = || target.client().restore_from("/b").on_disk(Arc::new(disk.clone()));
    for refused in [restore(), restore().key(key("two"))] {
        assert!(matches!(refused.await, Err(Error::WrongKey { .. })));
    }
    assert_needs_option(restore().key(key("three")).await);
    assert_eq!(target.client().database_names().await?, []);
    assert_eq!(target.client().abandon_restore().await?, None);
    restore().key(key("three")).plain_text().await?;
    assert_eq!(count(&target).await?, 60);

    let encrypted = open(&SimDisk::new(), "four").await?;
    encrypted.client().restore_from("/b").on_disk(Arc::new(disk)).key(key("three")).await?;
    assert_eq!(count(&encrypted).await?, 60);
    Ok(())
}

#[track_caller]
fn assert_needs_option(result: Result<impl std::fmt::Debug>) {
    let Err(Error::InvalidRequest { reason }) = result else { panic!("{result:?}") };
    assert!(reason.contains("--plain-text") && reason.contains("-key-file"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_migration_to_plain_text_has_to_be_asked_for() -> Result<()> {
    let source = open(&closed_directory(Some("one"), 3).await?, "one").await?;
    let to = |target: &Cluster| source.client().migration_to(&target.client(), "psdb://db1:1");
    let plain = three_and_three(1).start().await?;
    assert_needs_option(to(&plain).copy().await);
    assert_eq!(plain.client().database_names().await?, []);
    assert_eq!(source.client().migrations().await?, []);
    assert_eq!(to(&plain).plain_text().copy().await?.documents, 3);
    assert_needs_option(to(&plain).switch().await);
    to(&plain).undo().await?;

    // A worker that does not answer may be plain.
    let encrypted = three_and_three(2).key(key("two")).start().await?;
    encrypted.crash("worker-1").await?;
    let unknown = to(&encrypted).copy().await;
    assert!(matches!(unknown, Err(Error::Unavailable { .. })), "{unknown:?}");
    encrypted.restart("worker-1").await?;
    assert_eq!(to(&encrypted).copy().await?.documents, 3);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_source_is_plain_only_if_a_replica_of_each_shard_says_so() -> Result<()> {
    let cluster = three_and_three(3).start().await?;
    write(&cluster, 3).await?;
    let disk = SimDisk::new();
    let save = |to: &str| cluster.client().backup_to(to).on_disk(Arc::new(disk.clone()));
    cluster.crash("worker-1").await?;
    assert_eq!(save("/first").await?.documents, 3);

    cluster.crash("worker-2").await?;
    cluster.crash("worker-3").await?;
    let unknown = save("/second").await.expect_err("no worker answers");
    assert!(unknown.is_retryable() && unknown.to_string().contains("--plain-text"), "{unknown}");
    assert!(!disk.exists(Path::new("/second")));
    Ok(())
}
