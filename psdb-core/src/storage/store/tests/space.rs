//! Free pages are used again: permanent work in a bounded set of keys needs a bounded file,
//! snapshots hold only the pages that they show, and compaction cuts the file.

use super::*;
use crate::env::Disk;
use crate::storage::page::PAGE_BYTES;

fn fill(store: &mut Store, count: u32, seed: u32) {
    for n in 0..count {
        let key = (n.wrapping_mul(0x9e37_79b9) % count).to_be_bytes();
        store
            .insert(b"t", &key, &vec![seed as u8; 100 + (n as usize + seed as usize) % 300])
            .unwrap();
    }
}

#[test]
fn pages_are_well_filled_in_every_order_of_keys() {
    const COUNT: u32 = 3_000;
    type Order = fn(u32) -> u32;
    let orders: [(&str, Order, usize); 5] = [
        ("ascending", |n| n, 70),
        ("three ascending runs", |n| n % 3 * COUNT + n, 70),
        ("descending", |n| COUNT - n, 45),
        ("descending behind a run", |n| if n < 100 { n } else { 2 * COUNT - n }, 45),
        ("random", |n| crc32fast::hash(n.to_string().as_bytes()), 55),
    ];

    for (name, key, least_percent) in orders {
        for bytes in [200, 1_100] {
            let (mut store, _) = open(&disk()).unwrap();
            store.insert(b"t", &[0xff; 5], b"behind all others").unwrap();
            for n in 0..COUNT {
                store.insert(b"t", &key(n).to_be_bytes(), &vec![1; bytes]).unwrap();
            }
            check(&store);

            let used = store.stats().pages - store.stats().available_pages;
            let percent = 100 * COUNT as usize * bytes / (used as usize * PAGE_BYTES);
            assert!(percent >= least_percent, "{name}, {bytes} bytes: {percent} %");
        }
    }
}

#[test]
fn overwriting_needs_a_bounded_file() {
    let (mut store, _) = open(&disk()).unwrap();
    let mut sizes = Vec::new();
    for round in 0..20 {
        fill(&mut store, 500, round);
        store.checkpoint(b"").unwrap();
        sizes.push(store.stats().pages);
    }
    check(&store);
    let settled = sizes[9];
    assert!(sizes[19] <= settled + settled / 10, "{sizes:?}");
}

#[test]
fn a_snapshot_holds_its_pages_until_it_is_dropped() {
    let (mut store, _) = open(&disk()).unwrap();
    fill(&mut store, 500, 0);
    store.checkpoint(b"").unwrap();

    let snapshot = store.snapshot();
    let before = contents(&snapshot);
    for round in 1..6 {
        fill(&mut store, 500, round);
        store.checkpoint(b"").unwrap();
    }
    assert_eq!(contents(&snapshot), before);

    let held = store.stats().waiting_pages;
    drop(snapshot);
    store.checkpoint(b"").unwrap();
    store.checkpoint(b"").unwrap();
    store.insert(b"t", b"k", b"v").unwrap();
    assert!(store.stats().waiting_pages < held / 2, "{held} pages were held");
    check(&store);
}

#[test]
fn deleting_everything_frees_all_pages() {
    let disk = disk();
    let (mut store, _) = open(&disk).unwrap();
    fill(&mut store, 1_000, 0);
    store.insert(b"t", b"long", &vec![1; 100_000]).unwrap();
    store.checkpoint(b"").unwrap();
    let full = store.stats();

    store.remove_tree(b"t").unwrap();
    store.checkpoint(b"").unwrap();
    store.checkpoint(b"").unwrap();
    store.insert(b"t", b"k", b"v").unwrap();
    assert!(store.stats().available_pages + 10 > full.pages, "{:?}", store.stats());

    fill(&mut store, 1_000, 1);
    assert!(store.stats().pages < full.pages + 10, "the places are used again");
    check(&store);
}

#[test]
fn compaction_cuts_the_file_and_keeps_its_content() {
    let disk = disk();
    let (mut store, _) = open(&disk).unwrap();
    fill(&mut store, 2_000, 0);
    for n in 0..20_u32 {
        store.insert(b"long", &n.to_be_bytes(), &vec![n as u8; 20_000]).unwrap();
    }
    store.checkpoint(b"").unwrap();

    for n in 0..1_900_u32 {
        store.remove(b"t", &n.to_be_bytes()).unwrap();
    }
    for n in 0..15_u32 {
        store.remove(b"long", &n.to_be_bytes()).unwrap();
    }

    let expected = contents(&store.snapshot());
    let compacted = store.compact(b"compact").unwrap();
    check(&store);
    assert!(compacted.pages_after * 4 < compacted.pages_before, "{compacted:?}");

    let used = store.check().unwrap().used_pages;
    assert!(compacted.pages_after <= used + 12, "{compacted:?}, {used} used");
    let file = disk.open(path(), crate::env::OpenMode::Read).unwrap();
    assert_eq!(file.len().unwrap(), compacted.pages_after * PAGE_BYTES as u64);
    assert_eq!(contents(&store.snapshot()), expected);

    drop(store);
    assert!(Store::check_file(&disk, path()).unwrap().is_sound());
    let (store, opened) = open(&disk).unwrap();
    assert!(opened.damage.is_empty());
    assert_eq!(contents(&store.snapshot()), expected);
}

/// Power loss at every operation of a compaction.
#[test]
fn compaction_survives_power_loss_at_every_operation() {
    let mut n = 1;
    loop {
        let disk = disk_with_seed(n);
        let (mut store, _) = open(&disk).unwrap();
        fill(&mut store, 150, 0);
        store.insert(b"long", b"k", &vec![3; 30_000]).unwrap();
        store.checkpoint(b"").unwrap();
        for key in 0..140_u32 {
            store.remove(b"t", &key.to_be_bytes()).unwrap();
        }
        store.checkpoint(b"").unwrap();

        let expected = contents(&store.snapshot());
        disk.fail_at(n, crate::env::Fault::PowerLoss);

        let compacted = store.compact(b"");
        drop(store);

        disk.clear_faults();
        disk.power_on();
        let (store, _) = open(&disk).unwrap();
        assert_eq!(contents(&store.snapshot()), expected, "power loss at {n}");
        check(&store);

        if compacted.is_ok() {
            break;
        }
        n += 1;
    }
    assert!(n > 20, "a compaction has more than {n} operations");
}

/// An owner that changes the store between the steps of a compaction finds all its entries, and the
/// file is short in the end.
#[test]
fn a_compaction_works_beside_changes() {
    for step in [1, 7, 50] {
        let disk = disk();
        let (mut store, _) = open(&disk).unwrap();
        fill(&mut store, 1_500, 0);
        for n in 0..20_u32 {
            store.insert(b"long", &n.to_be_bytes(), &vec![n as u8; 20_000]).unwrap();
        }
        for n in 100..1_500_u32 {
            store.remove(b"t", &n.to_be_bytes()).unwrap();
        }
        for n in 0..15_u32 {
            store.remove(b"long", &n.to_be_bytes()).unwrap();
        }

        store.checkpoint(b"").unwrap();
        store.checkpoint(b"").unwrap();
        let pages = store.stats().pages;
        let mut expected = contents(&store.snapshot());

        let mut number = 0_u32;
        let mut work = |store: &mut Store| {
            number += 1;
            let key = (number.wrapping_mul(37) % 100).to_be_bytes().to_vec();
            let tree: &[u8] = if number.is_multiple_of(5) { b"long" } else { b"t" };
            let change = match number % 3 {
                0 => Change::Remove(key),
                _ => Change::Insert(key, vec![1; 10 * (number as usize % 300)]),
            };
            change.apply(store, &mut expected, tree);
            if number.is_multiple_of(11) {
                store.checkpoint(b"").unwrap();
                check(store);
            }
        };

        let mut walk = store.begin_compaction().unwrap();
        while store.move_some(&mut walk, step).unwrap() {
            work(&mut store);
        }
        for _ in 0..3 {
            store.checkpoint(b"").unwrap();
        }

        while store.cut_some(step).unwrap() {
            work(&mut store);
        }
        store.checkpoint(b"").unwrap();
        check(&store);
        assert!(store.stats().pages * 2 < pages, "{pages} pages before, {:?}", store.stats());
        assert_eq!(contents(&store.snapshot()), expected);

        drop(store);
        let (store, opened) = open(&disk).unwrap();
        assert!(opened.damage.is_empty());
        assert_eq!(contents(&store.snapshot()), expected);
    }
}
