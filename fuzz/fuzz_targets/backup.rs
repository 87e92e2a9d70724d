//! A backup with any content is restored or refused.
#![no_main]

use std::sync::{Arc, LazyLock};

use libfuzzer_sys::fuzz_target;
use psdb_core::Cluster;
use psdb_core::env::SimDisk;
use psdb_fuzz::{DOCUMENT, run, with_changed_file};

const FOLDER: &str = "/backup";

async fn valid_backup() -> SimDisk {
    let cluster = Cluster::memory().await.expect("a database");
    let notes = cluster.client().create_database("notes").index("l").await.expect("creates");
    notes.insert_json(DOCUMENT).await.expect("inserts");

    let disk = SimDisk::volatile();
    cluster.backup_to(FOLDER).on_disk(Arc::new(disk.clone())).await.expect("a backup");
    disk
}

fuzz_target!(|input: &[u8]| {
    static VALID: LazyLock<SimDisk> = LazyLock::new(|| run(valid_backup()));
    let disk = Arc::new(with_changed_file(&VALID, FOLDER, input));
    drop(run(async { Cluster::verify_backup(FOLDER).on_disk(disk).await }));
});
