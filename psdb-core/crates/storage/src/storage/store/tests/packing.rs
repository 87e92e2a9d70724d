//! A packed tree has about as few pages as a fresh load of its entries, also after a power loss,
//! and its estimate is near the truth. Damage ends a walk, but not the store.

use super::*;
use crate::env::{Disk, Fault, OpenMode};
use crate::storage::page::PAGE_BYTES;

/// Keys differ only in their last bytes, so separators are as long as keys.
fn long_key(n: u32, bytes: usize) -> Vec<u8> {
    [&vec![b'k'; bytes - 4][..], &n.to_be_bytes()].concat()
}

fn load(disk: &SimDisk, numbers: impl Iterator<Item = u32>, key_bytes: usize) -> Store {
    let (mut store, _) = Store::open_with(disk, path(), &PageCache::new(1 << 20), false).unwrap();
    for n in numbers {
        store.insert(b"t", &long_key(n, key_bytes), &[n as u8; 300]).unwrap();
    }
    store.checkpoint(b"").unwrap();
    store
}

/// A store that had `count` entries, and has those that `stays` chooses.
fn thinned(disk: &SimDisk, count: u32, key_bytes: usize, stays: fn(&u32) -> bool) -> Store {
    let mut store = load(disk, 0..count, key_bytes);
    for n in (0..count).filter(|n| !stays(n)) {
        store.remove(b"t", &long_key(n, key_bytes)).unwrap();
    }
    store.checkpoint(b"").unwrap();
    store
}

fn pack(store: &mut Store) -> Result<(), StorageError> {
    let mut walk = Store::begin_packing(4);
    while store.move_some(&mut walk, 1)? {}
    Ok(())
}

fn used_pages(store: &Store) -> u64 {
    check(store);
    store.freelist.used().len() as u64
}

#[test]
fn packed_trees_are_about_as_small_as_fresh_ones() {
    const COUNT: u32 = 10_000;
    let patterns: [fn(&u32) -> bool; 4] = [
        |n| n % 10 == 0,
        |n| n % 2 == 0,
        |n| crc32fast::hash(&n.to_le_bytes()).is_multiple_of(5),
        |n| *n < COUNT / 2 || n % 10 == 0,
    ];
    for (pattern, stays) in patterns.into_iter().enumerate() {
        for key_bytes in [8, 200] {
            let mut store = thinned(&disk(), COUNT, key_bytes, stays);
            let reader = store.snapshot();
            let (before, estimate) = (used_pages(&store), reader.packable_pages(4).unwrap());
            pack(&mut store).unwrap();

            let fresh = load(&disk(), (0..COUNT).filter(stays), key_bytes);
            let (after, least) = (used_pages(&store), used_pages(&fresh));
            let case = format!("{pattern}, {key_bytes}: {before} to {after} pages, {least} fresh");
            assert!(after <= least + least / 4, "{case}");
            assert!(estimate.abs_diff(before - after) <= before / 8, "{case}: {estimate}");
            assert_eq!(store.snapshot().packable_pages(3).unwrap() / 8, 0, "{case}");
            for trees in [reader, store.snapshot()] {
                assert!(contents(&trees) == contents(&fresh.snapshot()), "{case}");
            }
        }
    }
}

#[test]
fn full_leaves_are_left_alone() {
    let mut store = load(&disk(), 0..2_000, 8);
    pack(&mut store).unwrap();
    assert_eq!((store.changed_pages(), store.snapshot().packable_pages(16).unwrap()), (0, 0));
}

/// Each old leaf has keys with another first byte. A packed one ends between two of those keys.
#[test]
fn a_window_stays_if_its_parent_has_no_room_for_longer_separators() {
    let (mut store, _) = open(&disk()).unwrap();
    let key = |n: u8| [vec![n / 4], long_key(n.into(), 1_900)].concat();
    for n in 0..64 {
        store.insert(b"t", &key(n), b"").unwrap();
    }
    for n in (0..64).step_by(4) {
        store.remove(b"t", &key(n)).unwrap();
    }
    store.checkpoint(b"").unwrap();
    pack(&mut store).unwrap();
    check(&store);
    assert_eq!((store.changed_pages(), store.snapshot().packable_pages(4).unwrap()), (0, 0));
}

#[test]
fn packing_survives_power_loss_at_every_operation() {
    for n in 1.. {
        let disk = disk_with_seed(n);
        let expected = contents(&thinned(&disk, 600, 8, |n| n % 3 == 0).snapshot());
        let (mut store, _) = open(&disk).unwrap();
        disk.fail_at(n, Fault::PowerLoss);
        let done = pack(&mut store).and_then(|()| store.compact(b""));
        drop(store);

        disk.clear_faults();
        disk.power_on();
        let (store, _) = open(&disk).unwrap();
        assert!(contents(&store.snapshot()) == expected, "power loss at {n}");
        check(&store);
        if done.is_ok() {
            return assert!(n > 20 && used_pages(&store) < 14, "{n} operations");
        }
    }
}

#[test]
fn a_damaged_leaf_ends_a_walk_and_the_store_goes_on() {
    let disk = disk();
    drop(load(&disk, 0..1_000, 8));
    let file = disk.open(path(), OpenMode::Write).unwrap();
    file.write_at(b"damage", 20 * PAGE_BYTES as u64 + 100).unwrap();

    let (mut store, _) = open_as(&disk, false).unwrap();
    for walk in [Some(Store::begin_packing(4)), store.begin_compaction().ok(), None] {
        let mut walk = walk.unwrap_or_else(|| {
            store.compress().unwrap();
            store.begin_rewriting().unwrap()
        });
        let error = (0..100).find_map(|_| store.move_some(&mut walk, 8).err()).unwrap();
        assert!(matches!(error, StorageError::Corrupt { .. }), "{error}");
        store.insert(b"t", b"z", b"still works").unwrap();
        store.checkpoint(b"").unwrap();
    }
}
