//! Readers and checkpoints on their own threads beside the writer: every snapshot shows one moment,
//! whatever is written, evicted, freed and reused at the same time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;

use parking_lot::Mutex;

use super::*;
use crate::storage::store::ahead::Surplus;

const KEYS: u32 = 600;

/// Checks that a snapshot shows the values of one round only. Every value contains the number of
/// its round.
fn verify(snapshot: &Snapshot) {
    let mut rounds = snapshot.iter(b"t").map(|entry| {
        let (key, value) = entry.unwrap();
        let round = u32::from_be_bytes(*value.first_chunk().unwrap());
        assert!(value[4..].iter().all(|byte| *byte == round as u8));
        assert_eq!(snapshot.get(b"t", &key).unwrap().unwrap(), value);
        round
    });
    let Some(first) = rounds.next() else { return };
    let mut count = 1;
    for round in rounds {
        assert_eq!(round, first, "two rounds in one snapshot");
        count += 1;
    }
    assert_eq!(count, KEYS);
}

#[test]
fn readers_and_checkpoints_run_beside_the_writer() {
    let disk = disk();
    let cache = PageCache::new(40 * 8192);
    let (mut store, _) = Store::open(&disk, path(), cache).unwrap();
    let latest = Mutex::new(store.snapshot());
    let is_done = AtomicBool::new(false);
    let (checkpoints, begun) = channel::<crate::storage::Checkpoint>();
    let (ends, ended) = channel();

    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                let mut seen = 0;
                while !is_done.load(Ordering::Relaxed) || seen == 0 {
                    let snapshot = latest.lock().clone();
                    verify(&snapshot);
                    seen += 1;
                }
            });
        }

        scope.spawn(move || begun.into_iter().for_each(|begun| ends.send(begun.write()).unwrap()));

        let mut written = Vec::new();
        let mut sent = 0;
        for round in 0..60_u32 {
            for n in 0..KEYS {
                let key = (n * 7 % KEYS).to_be_bytes();
                let length = 4 + if n % 50 == 0 { 9_000 } else { (n + round) as usize % 400 };
                let mut value = vec![round as u8; length];
                value[..4].copy_from_slice(&round.to_be_bytes());
                store.insert(b"t", &key, &value).unwrap();
            }

            *latest.lock() = store.snapshot();
            match store.begin_checkpoint(&round.to_be_bytes()) {
                Ok(checkpoint) => {
                    checkpoints.send(checkpoint).unwrap();
                    sent += 1;
                }
                Err(StorageError::Refused { .. }) => {}
                Err(error) => panic!("{error}"),
            }
            // Otherwise the system would decide how many checkpoints there are.
            if round % 10 == 9 {
                written.extend(ended.iter().take(sent - written.len()));
            }
        }

        drop(checkpoints);
        is_done.store(true, Ordering::Relaxed);
        assert!(written.len() >= 6 && written.iter().all(Result::is_ok), "{written:?}");
    });

    check(&store);
    drop((latest, store));
    let (store, _) = open(&disk).unwrap();
    verify(&store.snapshot());
    check(&store);
}

/// One thread writes pages ahead, the writer changes, frees and reuses them, and a third thread
/// writes checkpoints. In the end the file has what was inserted last.
#[test]
fn pages_are_written_ahead_beside_the_writer() {
    let disk = disk();
    let cache = PageCache::new(128 * 8192);
    let (mut store, _) = Store::open(&disk, path(), cache.clone()).unwrap();
    store.leave_surplus();

    let (surpluses, to_write) = channel::<Surplus>();
    let (written, to_let_go) = channel::<Surplus>();
    let (checkpoints, begun) = channel::<crate::storage::Checkpoint>();

    std::thread::scope(|scope| {
        scope.spawn(move || {
            for mut surplus in to_write {
                surplus.write().unwrap();
                written.send(surplus).unwrap();
            }
        });
        scope.spawn(move || begun.into_iter().for_each(|begun| assert!(begun.write().is_ok())));

        let mut times = 0;
        let mut is_writing = false;
        for round in 0..60_u32 {
            for n in 0..KEYS {
                let key = (n * 7 % KEYS).to_be_bytes();
                let length = 4 + if n % 50 == 0 { 9_000 } else { (n + round) as usize % 2_000 };
                let mut value = vec![round as u8; length];
                value[..4].copy_from_slice(&round.to_be_bytes());
                store.insert(b"t", &key, &value).unwrap();
                if let Ok(surplus) = to_let_go.try_recv() {
                    store.let_go(surplus);
                    times += 1;
                    is_writing = false;
                }
                if !is_writing && let Some(surplus) = store.surplus() {
                    surpluses.send(surplus).unwrap();
                    is_writing = true;
                }
            }

            match store.begin_checkpoint(b"") {
                Ok(checkpoint) => checkpoints.send(checkpoint).unwrap(),
                Err(StorageError::Refused { .. }) => {}
                Err(error) => panic!("{error}"),
            }
            assert!(cache.bytes() <= 160 * 8192, "{} bytes", cache.bytes());

            // Otherwise the system would decide how often the other thread writes.
            if std::mem::take(&mut is_writing) {
                store.let_go(to_let_go.recv().unwrap());
                times += 1;
            }
        }

        drop((surpluses, checkpoints));
        assert!(times >= 60, "written ahead {times} times");
    });

    store.checkpoint(b"last").unwrap();
    check(&store);
    drop((store, to_let_go));
    let report = Store::check_file(&disk, path()).unwrap();
    assert!(report.is_sound(), "{report:#?}");

    let (store, opened) = open(&disk).unwrap();
    assert_eq!(&opened.note[..], b"last");
    verify(&store.snapshot());
    assert_eq!(store.entries(b"t"), u64::from(KEYS));
}
