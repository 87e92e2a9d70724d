//! Proves that a database that cannot be used returns the reason at once: when it is opened, and
//! when its only node has stopped.

use std::path::{Path, PathBuf};
use std::time::Duration;

use psdb_core::env::{Env, Fault, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode, random};
use psdb_core::{Cluster, Error};
use serde_json::json;

use crate::support::images::images_with;

const DIR: &str = "/d";
const PAGE_BYTES: usize = 8_192;

/// Creates a database with some documents and closes it properly.
async fn closed_database(seed: u64) -> (Env, SimDisk) {
    let disk = SimDisk::with_seed(seed);
    let env = Env::simulated(seed, disk.clone());
    random::seed_thread(seed);
    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    for n in 0..20 {
        notes.insert_one(&json!({"n": n})).await.expect("inserts");
    }
    cluster.close().await.expect("closes");
    (env, disk)
}

fn page_file(group: u32) -> PathBuf {
    Path::new(DIR).join(format!("groups/g{group}.psdb"))
}

/// Changes both superblocks of a page file.
fn change_superblocks(disk: &SimDisk, path: &Path, mut change: impl FnMut(&mut [u8])) {
    let file = disk.open(path, OpenMode::Write).expect("opens");
    for slot in 0..2 {
        let offset = slot * PAGE_BYTES as u64;
        let mut bytes = vec![0; PAGE_BYTES];
        file.read_exact_at(&mut bytes, offset).expect("reads");
        change(&mut bytes);
        file.write_at(&bytes, offset).expect("writes");
    }
    file.sync().expect("syncs");
}

/// Opens the database, which must fail within two seconds. Returns the error.
async fn refused(env: &Env) -> Error {
    let begun = env.instant();
    let refused = Cluster::open_in(env.clone(), DIR).await.err().expect("it cannot be served");
    let waited = env.instant().elapsed_since(begun);
    assert!(waited < Duration::from_secs(2), "{waited:?} for: {refused}");
    refused
}

/// A database with a damaged page file cannot be opened. The error names the file, and opening it
/// again returns the same error.
#[tokio::test(start_paused = true)]
async fn opening_a_database_with_a_damaged_page_file_returns_the_reason() {
    for group in 0..=1 {
        let (env, disk) = closed_database(1).await;
        change_superblocks(&disk, &page_file(group), |bytes| bytes[..512].fill(0xa5));
        let error = refused(&env).await;
        let Error::Corrupt { path, .. } = &error else { panic!("{error}") };
        assert!(Path::new(path) == page_file(group), "{error}");
        // The directory is no longer locked, so opening it again meets the damage, not the lock.
        assert_eq!(refused(&env).await, error);
    }
}

/// A restart applies log entries again and may then find damage that opening the file did not find.
#[tokio::test(start_paused = true)]
async fn opening_a_database_returns_damage_that_is_found_while_the_log_is_applied() {
    let (env, disk) = closed_database(2).await;
    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");

    let notes = cluster.client().database("notes");
    let text = "x".repeat(3_000);
    for n in 0..400 {
        let document = json!({"_id": format!("{n:04}"), "text": text});
        notes.insert_one(&document).await.expect("inserts");
    }
    cluster.close().await.expect("closes");

    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    for n in (0..400).step_by(10) {
        let id = format!("{n:04}").into();
        cluster.client().database("notes").delete_one(&id).await.expect("deletes");
    }
    disk.power_loss(2);
    drop(cluster);

    // Damage every page that has texts of documents.
    let file = disk.open(&page_file(1), OpenMode::Write).expect("opens");
    let mut bytes = vec![0; file.len().expect("has a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("reads");
    let places = images_with(&bytes, &text).into_iter();
    let damaged = places.map(|at| file.write_at(&[0xa5; 64], at).expect("writes")).count();
    file.sync().expect("syncs");
    assert!(damaged > 100, "{damaged} pages hold documents");

    let error = refused(&env).await;
    let Error::Corrupt { path, .. } = &error else { panic!("{error:?}") };
    assert!(path.contains("groups/g"), "{error}");
}

/// Sends requests of all kinds. Each of them has to fail soon with the reason `why`.
async fn nothing_is_answered(cluster: &Cluster, why: &str) {
    let client = cluster.client();
    let env = cluster.env().clone();
    let notes = client.database("notes");

    let begun = env.instant();
    let errors = [
        notes.insert_one(&json!({"n": 1})).await.expect_err("no node inserts"),
        notes.count_all().await.expect_err("no node counts"),
        notes.find("lambda d: d['n'] == 1").await.err().expect("no node finds"),
        client.create_database("others").await.expect_err("no node creates a database"),
        client.list_databases().await.expect_err("no node lists databases"),
        cluster.new_client().database("notes").count_all().await.expect_err("nor for others"),
    ];

    let waited = env.instant().elapsed_since(begun);
    assert!(waited < Duration::from_secs(4), "{waited:?}: {errors:?}");

    for error in errors {
        assert!(error.is_unavailable() && error.to_string().contains(why), "{error}");
    }
}

/// After a database was closed, all calls to it fail at once and say so.
#[tokio::test(start_paused = true)]
async fn calls_to_a_database_that_was_closed_end_at_once() {
    let (env, _disk) = closed_database(4).await;
    let cluster = Cluster::open_in(env, DIR).await.expect("opens");
    cluster.client().database("notes").count_all().await.expect("counts");
    cluster.close().await.expect("closes");
    nothing_is_answered(&cluster, "the database was closed; open it again").await;

    let cluster = Cluster::builder().masters(1).workers(2).shards(2).seed(4).start().await;
    let cluster = cluster.expect("starts");
    cluster.client().create_database("notes").await.expect("creates");
    cluster.close().await.expect("closes");
    nothing_is_answered(&cluster, "the database was closed; open it again").await;
}

/// After a disk error all calls to the only node fail at once with the reason. After a restart it
/// serves again.
#[tokio::test(start_paused = true)]
async fn calls_to_a_failed_node_end_at_once_until_it_is_restarted() {
    let (env, disk) = closed_database(5).await;
    let cluster = Cluster::open_in(env, DIR).await.expect("opens");
    let notes = cluster.client().database("notes");
    notes.count_all().await.expect("counts");

    disk.fail_at(1, Fault::SyncError);
    notes.insert_one(&json!({"n": 1})).await.expect_err("it is not durable");

    let failure = cluster.failed().await;
    assert!(matches!(failure, Error::Storage { .. }), "{failure:?}");
    nothing_is_answered(&cluster, "input/output error").await;

    cluster.restart("node-1").await.expect("starts");
    notes.insert_one(&json!({"n": 2})).await.expect("it serves again");
}
