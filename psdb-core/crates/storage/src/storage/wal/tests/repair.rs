//! A damaged log loses exactly what it has to, and says so: when it is opened, when it is salvaged,
//! and when it is scrubbed while it runs.

use super::*;
use crate::codec::frame;
use crate::env::Fault;
use crate::storage::wal::{DamagedSegment, LogPosition};

fn entry(stream: u64, index: u64) -> Record {
    let payload = frame::encode(&format!("entry {index} of stream {stream}"));
    Record::Append { stream, index, payload }
}

/// Writes two streams with votes into several segments. Returns the log and its content.
async fn write_sample(disk: &SimDisk) -> (Wal, Streams) {
    let (wal, _) = open(disk, SMALL).await.unwrap();
    for index in 1..=10 {
        let vote = slot(1, 0, &format!("vote {index}"));
        wal.write(vec![entry(1, index), vote, entry(2, index)]).await.unwrap();
    }
    wal.probe().await.unwrap();
    assert!(wal.stats().segments >= 3);
    (wal, Wal::read_only(disk, dir()).unwrap().1)
}

/// All used bytes of the sample, as segment and offset.
async fn places() -> Vec<(u64, u64)> {
    let disk = SimDisk::new();
    let segments = write_sample(&disk).await.0.stats().segments;
    let offsets = |number| (0..used_bytes(&disk, number)).map(move |offset| (number, offset));
    (1..=segments).flat_map(offsets).collect()
}

fn flip(disk: &SimDisk, (number, offset): (u64, u64)) {
    let file = disk.open(&dir().join(file_name(number)), OpenMode::Write).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_at(&[byte[0] ^ 0x41], offset).unwrap();
    file.sync().unwrap();
}

/// Checks that `found` is `expected`, except for damaged entries. Returns their number.
fn count_damaged(found: &Streams, expected: &Streams, place: (u64, u64)) -> usize {
    let mut whole = found.clone();
    let mut damaged = 0;
    for (stream, held) in &mut whole {
        for (index, payload) in held.entries.iter_mut().filter(|(_, it)| !frame::is_intact(it)) {
            payload.clone_from(&expected[stream].entries[index]);
            damaged += 1;
        }
    }
    assert_eq!(whole, *expected, "{place:?}");
    damaged
}

async fn scrub(wal: &Wal) -> Option<DamagedSegment> {
    let mut next = Some(LogPosition::default());
    while let Some(from) = next {
        match wal.scrub(from, 200).await {
            Ok((_, rest)) => next = rest,
            Err(damaged) => return Some(damaged),
        }
    }
    None
}

#[test]
fn a_wrong_byte_in_a_payload_costs_only_that_entry_and_any_other_one_is_salvaged() {
    run(async {
        let places = places().await;
        let last_segment = places.last().unwrap().0;
        let mut confined = 0;
        let mut payload_bytes = 0;
        for place in places {
            let disk = SimDisk::new();
            let (wal, expected) = write_sample(&disk).await;
            wal.close().await.unwrap();
            payload_bytes =
                expected.values().flat_map(|it| it.entries.values()).map(Bytes::len).sum();
            flip(&disk, place);

            if let Ok((_, found)) = open(&disk, SMALL).await {
                assert_eq!(count_damaged(&found, &expected, place), 1, "{place:?}");
                confined += 1;
                continue;
            }
            let log = Wal::salvage(&disk, dir()).unwrap();
            assert_eq!(log.is_complete, place.0 < last_segment, "{place:?}");
            if log.is_complete {
                count_damaged(&log.streams, &expected, place);
            }
            for (stream, held) in log.streams.iter().chain(&log.before) {
                let mut intact = held.entries.iter().filter(|(_, it)| frame::is_intact(it));
                assert!(
                    intact.all(|(index, it)| expected[stream].entries[index] == it),
                    "{place:?}"
                );
            }
            Wal::replace(&env_on(&disk), dir(), &log).unwrap();
            assert_eq!(contents(&disk).await, log.streams, "{place:?}");
        }
        assert_eq!(confined, payload_bytes);
    });
}

#[test]
fn a_power_loss_while_a_log_is_replaced_changes_nothing_that_was_salvaged() {
    run(async {
        for operation in 1.. {
            let disk = SimDisk::with_seed(operation);
            write_sample(&disk).await.0.close().await.unwrap();
            flip(&disk, (2, HEADER_BYTES as u64));
            let log = Wal::salvage(&disk, dir()).unwrap();

            disk.fail_at(operation, Fault::PowerLoss);
            if Wal::replace(&env_on(&disk), dir(), &log).is_ok() {
                assert!(operation > 4, "{operation}");
                return;
            }
            disk.power_on();
            assert_eq!(Wal::salvage(&disk, dir()).unwrap().streams, log.streams, "{operation}");
        }
    });
}

#[test]
fn the_scrub_finds_every_wrong_byte_and_an_evacuation_keeps_every_vote() {
    run(async {
        for place in places().await {
            let disk = SimDisk::new();
            let (wal, expected) = write_sample(&disk).await;
            assert!(scrub(&wal).await.is_none());
            flip(&disk, place);

            let damaged = scrub(&wal).await.unwrap_or_else(|| panic!("{place:?} is not found"));
            while !wal.evacuate(&damaged).await.unwrap() {}
            assert!(scrub(&wal).await.is_none(), "{place:?}");
            wal.close().await.unwrap();

            // Without its header, no batch of a segment can be read.
            let lost = count_damaged(&contents(&disk).await, &expected, place);
            assert!(lost <= 2 || place.1 < HEADER_BYTES as u64, "{place:?} costs {lost}");
        }
    });
}

#[test]
fn a_probe_finds_a_disk_that_fails() {
    run(async {
        let disk = SimDisk::new();
        let (wal, _) = write_sample(&disk).await;
        disk.fail_at(1, Fault::SyncError);
        let error = wal.probe().await.unwrap_err();
        assert_eq!(wal.failed().await.to_string(), error.to_string());
    });
}
