//! Compressed files: what pages take, that moved images and both copies of the map stay right,
//! that a file of version 1 converts, and that a file never takes more room than it has asked for.

use std::sync::Arc;

use super::*;
use crate::env::{Env, Fault};
use crate::storage::FileRoom;
use crate::storage::headroom::Headroom;
use crate::storage::store::Compaction;

fn insert(store: &mut Store, n: u32, length: usize) {
    store.insert(b"t", &n.to_be_bytes(), &noise(n, length)).unwrap();
}

fn remove(store: &mut Store, numbers: impl Iterator<Item = u32>) {
    numbers.for_each(|n| assert!(store.remove(b"t", &n.to_be_bytes()).unwrap()));
}

fn finish(store: &mut Store, mut walk: Compaction) -> Result<(), StorageError> {
    while store.move_some(&mut walk, 8)? {}
    Ok(())
}

/// Compacts as a replica does. Returns the length of the file.
fn shrink(store: &mut Store) -> Result<u64, StorageError> {
    store.compact(b"state")?;
    finish(store, store.begin_rewriting().unwrap())?;
    store.compact(b"state")?;
    store.compact(b"state")?;
    Ok(store.snapshot().file_bytes())
}

fn check_both_checkpoints(disk: &SimDisk) {
    let report = Store::check_file(disk, path()).unwrap();
    assert!(report.is_sound(), "{:?}", report.damages);
}

#[test]
fn a_long_value_takes_little_more_than_its_bytes() {
    for length in [2_049, 2_500, 8_144, 8_145, 20_000] {
        let (mut store, _) = open(&disk()).unwrap();
        (0..200).for_each(|n| insert(&mut store, n, length));
        let each = shrink(&mut store).unwrap() as usize / 200;
        assert!((length..length + 900).contains(&each), "{length} bytes take {each}");
    }
}

#[test]
fn removed_entries_take_no_room_in_their_leaves() {
    let (mut store, _) = open(&disk()).unwrap();
    (0..4_000).for_each(|n| insert(&mut store, n, 500));
    remove(&mut store, (0..4_000).step_by(2));
    let bytes = shrink(&mut store).unwrap();
    assert!(bytes < 2_000 * 650, "{bytes} bytes");
}

/// No image that stays fits into the sectors of one that was removed.
#[test]
fn fragments_are_joined_also_under_a_reader() {
    let (mut store, _) = open(&disk()).unwrap();
    (0..600).for_each(|n| insert(&mut store, n, if n % 2 == 0 { 4_900 } else { 5_900 }));
    store.checkpoint(b"").unwrap();
    remove(&mut store, (0..600).step_by(2));
    let reader = store.snapshot();
    let expected = contents(&reader);

    let bytes = shrink(&mut store).unwrap();
    assert!(bytes < 300 * 6_700, "{bytes} bytes");
    assert!(contents(&reader) == expected);
    check(&store);
}

#[test]
fn the_older_checkpoint_keeps_the_sectors_of_moved_images() {
    for reopens in [false, true] {
        let disk = disk();
        let (mut store, _) = open(&disk).unwrap();
        (0..100).for_each(|n| insert(&mut store, n, 3_000));
        remove(&mut store, 0..50);
        store.checkpoint(b"").unwrap();
        let walk = store.begin_compaction().unwrap();
        finish(&mut store, walk).unwrap();
        assert!(store.changed_pages() > 20, "images have moved");
        store.checkpoint(b"").unwrap();
        if reopens {
            drop(store);
            store = open(&disk).unwrap().0;
        }

        // The cache is so small that these are written at once.
        (100..200).for_each(|n| insert(&mut store, n, 3_000));
        check_both_checkpoints(&disk);
    }
}

/// 83,000 pages need 65 chunks, and so two levels of the directory.
#[test]
fn changed_chunks_reach_both_copies_and_others_are_not_written() {
    let disk = disk();
    let (mut store, _) = open(&disk).unwrap();
    let unused: Vec<_> = (0..83_000).map(|_| store.allocate().unwrap()).collect();
    (0..10).for_each(|n| insert(&mut store, n, 3_000));
    for id in unused {
        store.freelist.free(id, super::super::Lifetime::default(), None, &store.era, &mut |_| ());
    }
    store.close(b"state").unwrap();

    let (mut store, _) = open(&disk).unwrap();
    (10..2_700).for_each(|n| insert(&mut store, n, 2_100));
    for round in 0..6 {
        let written = store.checkpoint(b"state").unwrap().pages;
        assert!(written < 20, "round {round}: {written} pages");
        check_both_checkpoints(&disk);
        if round == 2 {
            drop(store);
            store = open(&disk).unwrap().0;
        }
    }

    // After a mirror, each superblock gets a copy of its own again.
    store.mirror().unwrap().write().unwrap();
    assert!(store.checkpoint(b"state").unwrap().pages > 65);
    check(&store);
    check_both_checkpoints(&disk);
}

#[test]
fn a_file_of_version_1_converts_with_a_power_loss_at_every_operation() {
    for n in 1.. {
        let disk = disk_with_seed(n);
        let (mut store, _) = open_as(&disk, false).unwrap();
        (0..30).for_each(|n| insert(&mut store, n, 2_100));
        let expected = contents(&store.snapshot());
        store.close(b"state").unwrap();
        assert!(!Store::is_file_compressed(&disk, path()));

        let (mut store, _) = open(&disk).unwrap();
        disk.fail_at(n, Fault::PowerLoss);
        let shrunk = shrink(&mut store);
        drop(store);
        disk.clear_faults();
        disk.power_on();
        let (store, _) = open(&disk).unwrap();
        assert!(contents(&store.snapshot()) == expected, "power loss at {n}");
        check(&store);
        if let Ok(bytes) = shrunk {
            assert!(Store::is_file_compressed(&disk, path()));
            return assert!(bytes < 30 * 4_096, "{bytes} bytes");
        }
    }
}

/// A write that fails would poison the store, and the `unwrap`s notice that.
#[tokio::test(start_paused = true)]
async fn a_file_on_a_full_disk_takes_no_room_that_it_was_refused() {
    let mut refusals = 0;
    for seed in 0..12 {
        let disk = disk_with_seed(seed);
        let env = Env::simulated(seed, disk.clone());
        disk.set_capacity(Some(400_000 + 20_000 * seed));
        let room = Arc::new(FileRoom::new(&Arc::new(Headroom::new(&env, Path::new("/data")))));
        let (mut store, _) = open_as(&disk, true).unwrap();
        store.grow_into(&room);

        for _ in 0..60 {
            for _ in 0..4 {
                insert(&mut store, env.random_below(100) as u32, env.random_below(16_000) as usize);
            }
            let checkpoint = store.secure_room().then(|| store.begin_checkpoint(b"state").unwrap());
            for walk in [store.begin_compaction().unwrap(), store.begin_rewriting().unwrap()] {
                finish(&mut store, walk).unwrap();
            }
            store.cut_some(100).unwrap();
            refusals += u32::from(checkpoint.map(|it| it.write().unwrap()).is_none());
        }
        check(&store);
        check_both_checkpoints(&disk);
    }
    assert!((100..600).contains(&refusals), "{refusals} refusals");
}

#[tokio::test(start_paused = true)]
async fn room_that_compression_saves_is_free_for_other_files() {
    let disk = disk();
    disk.set_capacity(Some(1_000_000));
    let headroom = Arc::new(Headroom::new(&Env::simulated(1, disk.clone()), Path::new("/data")));
    let (own, other) = (Arc::new(FileRoom::new(&headroom)), FileRoom::new(&headroom));
    let (mut store, _) = Store::open(&disk, path(), PageCache::new(8 << 20)).unwrap();
    store.grow_into(&own);
    store.insert(b"t", b"k", &vec![7; 700_000]).unwrap();

    assert!(store.secure_room() && !other.secure(700_000));
    store.checkpoint(b"").unwrap();
    store.release_room();
    assert!(other.secure(700_000));
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_needs_only_the_room_of_its_images() {
    for (noise_bytes, fits) in [(10, true), (1_500, false)] {
        let disk = disk();
        disk.set_capacity(Some(500_000));
        let headroom = Arc::new(Headroom::new(&Env::simulated(1, disk.clone()), Path::new("/")));
        let room = Arc::new(FileRoom::new(&headroom));
        let (mut store, _) = Store::open(&disk, path(), PageCache::new(32 << 20)).unwrap();
        store.grow_into(&room);
        for n in 0..1_000_u32 {
            let mut value = noise(n, noise_bytes);
            value.resize(1_500, 0);
            store.insert(b"t", &n.to_be_bytes(), &value).unwrap();
        }
        assert_eq!(store.secure_room(), fits);
        assert_eq!(store.checkpoint(b"state").is_ok(), fits);
    }
}
