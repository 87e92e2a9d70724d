//! A trim leaves little more than the live entries, and loses none of them in a power loss.

use super::*;
use crate::env::Fault;

const OPTIONS: WalOptions = WalOptions { segment_bytes: 256 << 10, ..SMALL };
const SLACK_BYTES: u64 = 64 << 10;
const ENTRIES: u64 = 100;

fn log_bytes(disk: &SimDisk) -> u64 {
    let bytes = |name: &String| disk.open(&dir().join(name), OpenMode::Read)?.len();
    disk.list(dir()).unwrap().iter().filter_map(|name| bytes(name).ok()).sum()
}

/// A log of 900 KB. Stream 2 has its first entry, and stream 1 all others.
async fn long_log(disk: &SimDisk) -> Wal {
    let (wal, _) = open(disk, OPTIONS).await.unwrap();
    wal.write(vec![append(2, 1, "old"), slot(2, 0, "vote")]).await.unwrap();
    for index in 1..=ENTRIES {
        wal.write(vec![append(1, index, &"x".repeat(9_000))]).await.unwrap();
    }
    wal
}

#[test]
fn only_a_log_of_mostly_purged_entries_is_trimmed() {
    run(async {
        let disk = SimDisk::new();
        let wal = long_log(&disk).await;
        let is_left_alone = async || {
            let before = wal.stats().syncs;
            wal.trim(SLACK_BYTES).await.unwrap();
            wal.stats().syncs == before
        };
        assert!(is_left_alone().await && log_bytes(&disk) > 1_000_000);

        wal.submit_lazy(vec![purge(1, ENTRIES - 1, "")]).unwrap();
        assert!(!is_left_alone().await);
        assert!(log_bytes(&disk) < 100_000, "{} bytes", log_bytes(&disk));
        assert!(is_left_alone().await);
        assert_eq!(wal.read(2, 1..2, 100).await.unwrap(), [(1, bytes("old"))]);
    });
}

#[test]
fn a_trim_survives_power_loss_at_every_operation() {
    run(async {
        for n in 1.. {
            let disk = SimDisk::with_seed(n);
            let wal = long_log(&disk).await;
            wal.write(vec![purge(1, ENTRIES - 1, "")]).await.unwrap();
            disk.fail_at(n, Fault::PowerLoss);
            let trimmed = wal.trim(SLACK_BYTES).await;
            drop(wal);

            disk.clear_faults();
            disk.power_on();
            let streams = contents(&disk).await;
            assert_eq!(streams[&1].entries[&ENTRIES], "x".repeat(9_000), "power loss at {n}");
            assert!(streams[&2].entries[&1] == "old" && streams[&2].slots[&0] == "vote");
            if trimmed.is_ok() {
                return assert!(n > 15, "a trim has more than {n} operations");
            }
        }
    });
}
