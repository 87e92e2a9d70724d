//! A caller writes a brief batch on its own thread, in the order of the queue.

use std::time::Duration;

use super::*;
use crate::env::Fault;

/// A log whose disk counts as fast. Stream 1 has the entries below 8.
async fn warm(disk: &SimDisk) -> Wal {
    let (wal, _) = open(disk, WalOptions::default()).await.unwrap();
    for index in 0..8 {
        wal.write(vec![append(1, index, "warm")]).await.unwrap();
    }
    wal
}

fn at_once(wal: &Wal, records: Vec<Record>) -> Option<Result<(), StorageError>> {
    wal.write_at_once(records, &mut || {})
}

#[test]
fn the_caller_works_between_the_write_and_its_sync_unless_the_disk_is_memory() {
    run(async {
        for (disk, takes_time) in [(SimDisk::new(), true), (SimDisk::volatile(), false)] {
            let wal = warm(&disk).await;
            let (before, mut seen) = (disk.stats(), Vec::new());
            let work = &mut || seen.push((disk.stats().writes, disk.stats().syncs));
            wal.write_at_once(vec![append(1, 8, "own")], work).unwrap().unwrap();
            assert_eq!(
                seen,
                Vec::from_iter(takes_time.then_some((before.writes + 1, before.syncs)))
            );
            assert_eq!(disk.stats().syncs, before.syncs + 1);
        }
    });
}

#[test]
fn a_brief_batch_takes_what_waits_along_and_is_durable() {
    run(async {
        let disk = SimDisk::new();
        let wal = warm(&disk).await;
        let (done, mut answered) = tokio::sync::oneshot::channel();
        wal.submit_lazy(vec![append(1, 8, "lazy")]).unwrap();
        wal.submit(vec![append(1, 9, "awaited")], |result| drop(done.send(result)));

        let syncs = disk.stats().syncs;
        at_once(&wal, vec![append(1, 10, "own")]).unwrap().unwrap();
        assert_eq!(disk.stats().syncs, syncs + 1);
        answered.try_recv().unwrap().unwrap();

        disk.power_loss(1);
        drop(wal);
        assert_eq!(contents(&disk).await[&1].entries.len(), 11);
    });
}

#[test]
fn other_batches_are_declined_and_leave_no_trace() {
    run(async {
        let disk = SimDisk::new();
        let wal = warm(&disk).await;
        assert!(at_once(&wal, vec![append(1, 8, &"x".repeat(17_000))]).is_none());
        assert!(at_once(&wal, vec![append(1, 8, "fits"), append(1, 10, "gap")]).is_none());
        disk.set_latency(Duration::from_micros(1));
        assert!(at_once(&wal, vec![append(1, 8, "slow")]).is_none());
        disk.set_latency(Duration::ZERO);

        wal.write(vec![append(1, 8, "queued")]).await.unwrap();
        wal.close().await.unwrap();
        assert!(at_once(&wal, vec![append(1, 9, "closed")]).is_none());
        assert_eq!(contents(&disk).await[&1].entries[&8], "queued");
    });
}

#[test]
fn the_task_maintains_the_files_in_between() {
    run(async {
        let disk = SimDisk::new();
        let wal = warm(&disk).await;
        let (payload, mut declined) = ("x".repeat(1_000), 0);
        for index in 8..1_000 {
            let records = vec![append(1, index, &payload)];
            if at_once(&wal, records.clone()).transpose().unwrap().is_none() {
                declined += 1;
                wal.write(records).await.unwrap();
            }
        }
        assert!(wal.stats().segments > 3 && (1..50).contains(&declined), "{declined}");
        wal.close().await.unwrap();
        assert_eq!(contents(&disk).await[&1].entries.len(), 1_000);
    });
}

#[test]
fn a_failure_ends_the_log_and_releases_its_directory() {
    run(async {
        let disk = SimDisk::new();
        let wal = warm(&disk).await;
        disk.fail_at(1, Fault::SyncError);
        at_once(&wal, vec![append(1, 8, "fails")]).unwrap().unwrap_err();
        assert!(matches!(wal.failed().await, StorageError::Io { .. }));
        assert!(at_once(&wal, vec![append(1, 9, "later")]).is_none());
        let later = wal.write(vec![append(1, 9, "later")]).await;
        assert!(matches!(later, Err(StorageError::Poisoned)), "{later:?}");
        assert!(contents(&disk).await[&1].entries.len() >= 8);
    });
}
