//! Opens logs with any content. This must return streams or report damage. The second opening must
//! return the same streams, and a check must agree.
#![no_main]

use std::path::Path;
use std::sync::{Arc, LazyLock};

use libfuzzer_sys::fuzz_target;
use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::storage::wal::{Wal, WalOptions};
use psdb_core::internal::storage::{Record, StorageError};
use psdb_fuzz::{run, with_changed_file};

async fn open(disk: &SimDisk) -> Result<(Wal, impl PartialEq + std::fmt::Debug), StorageError> {
    let env = Env::memory().with_disk(Arc::new(disk.clone()));
    let options = WalOptions { segment_bytes: 4_096, ..WalOptions::default() };
    Wal::open(&env, Path::new("/wal"), options).await
}

/// A log of several segments with records of each kind.
async fn valid_log() -> SimDisk {
    let disk = SimDisk::volatile();
    let (wal, _) = open(&disk).await.expect("a new log");
    let append = |n: u64| Record::Append { stream: n % 3, index: n / 3, payload: "entry".into() };
    let others = [
        Record::Slot { stream: 0, slot: 0, payload: "vote".into() },
        Record::Truncate { stream: 0, from: 20 },
        Record::Purge { stream: 1, through: 5, note: "note".into() },
        Record::Forget { stream: 2 },
    ];
    for record in (0..120).map(append).chain(others) {
        wal.write(vec![record]).await.expect("a write");
    }
    disk.clone()
}

fuzz_target!(|input: &[u8]| {
    static VALID: LazyLock<SimDisk> = LazyLock::new(|| run(valid_log()));
    let disk = with_changed_file(&VALID, "/wal", input);
    let checked = Wal::check(&disk, Path::new("/wal"));
    let streams = match run(open(&disk)) {
        Ok((_, streams)) => streams,
        Err(error) => {
            let is_known =
                matches!(error, StorageError::Corrupt { .. } | StorageError::NewerFormat { .. });
            assert!(is_known, "{error}");
            assert!(checked.is_err(), "a check sees what opening sees");
            return;
        }
    };
    assert!(checked.is_ok(), "a check sees what opening sees");
    let (wal, again) = run(open(&disk)).expect("it opened before");
    assert_eq!(again, streams);
    drop(wal);
});
