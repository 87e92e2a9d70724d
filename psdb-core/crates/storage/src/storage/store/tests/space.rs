//! Free pages are used again: permanent work in a bounded set of keys needs a bounded file,
//! snapshots hold only the pages that they show, and compaction cuts the file.

use super::*;
use crate::env::Disk;
use crate::storage::page::PAGE_BYTES;

fn fill(store: &mut Store, count: u32, seed: u32) {
    for n in 0..count {
        let key = (n.wrapping_mul(0x9e37_79b9) % count).to_be_bytes();
        store.insert(b"t", &key, &noise(n + seed, 100 + (n + seed) as usize % 300)).unwrap();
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

/// The pages that stay free but not available, however many checkpoints follow.
fn held_pages(store: &mut Store) -> u64 {
    for _ in 0..3 {
        store.checkpoint(b"").unwrap();
    }
    store.take_back();
    check(store);
    // The lists of the older checkpoint wait as well.
    store.stats().waiting_pages - store.lists.len() as u64
}

/// The pages of all trees.
fn tree_pages(store: &Store) -> u64 {
    (store.freelist.used().len() - store.lists.len()) as u64
}

/// Every page is rewritten, so each snapshot holds as many pages as the trees had when it was
/// taken, and not one more. The cache is so small that pages are read back before they are freed.
#[test]
fn snapshots_hold_exactly_the_pages_that_they_see() {
    for rounds_per_checkpoint in [1, 2, 3, 100] {
        for order in [[0, 1, 2], [2, 1, 0], [1, 0, 2]] {
            let (mut store, _) = open(&disk()).unwrap();
            let mut snapshots = Vec::new();
            for round in 1..=12 {
                fill(&mut store, 200, round);
                if round % 4 == 1 {
                    let snapshot = store.snapshot();
                    snapshots.push(Some((contents(&snapshot), tree_pages(&store), snapshot)));
                }
                if round % rounds_per_checkpoint == 0 {
                    store.checkpoint(b"").unwrap();
                }
            }

            for dropped in order {
                let seen: u64 = snapshots.iter().flatten().map(|(_, pages, _)| pages).sum();
                assert_eq!(held_pages(&mut store), seen, "{rounds_per_checkpoint}, {order:?}");
                fill(&mut store, 200, 0);
                for (expected, _, snapshot) in snapshots.iter().flatten() {
                    assert_eq!(contents(snapshot), *expected);
                }
                snapshots[dropped] = None;
            }
            assert_eq!(held_pages(&mut store), 0);
        }
    }
}

#[test]
fn a_page_that_two_snapshots_see_waits_for_both() {
    for is_newer_dropped in [false, true] {
        let (mut store, _) = open(&disk()).unwrap();
        fill(&mut store, 200, 0);
        let pages = tree_pages(&store);
        let mut snapshots = vec![store.snapshot(), store.snapshot()];
        let expected = contents(&snapshots[0]);
        fill(&mut store, 200, 1);

        snapshots.remove(usize::from(is_newer_dropped));
        assert_eq!(held_pages(&mut store), pages);
        fill(&mut store, 200, 2);
        assert_eq!(contents(&snapshots[0]), expected);
    }
}

/// Short readers make the writer copy its pages, also between two checkpoints.
#[test]
fn a_long_reader_beside_many_rewrites_needs_a_bounded_file() {
    for rounds_per_checkpoint in [1, 3, 100] {
        let file_pages = |has_long_reader: bool| {
            let (mut store, _) = open(&disk()).unwrap();
            fill(&mut store, 300, 0);
            let seen = tree_pages(&store);
            let reader = has_long_reader.then(|| store.snapshot());
            let expected = reader.as_ref().map(contents);

            for round in 1..=30 {
                let short_reader = store.snapshot();
                fill(&mut store, 300, round);
                drop(short_reader);
                if round % rounds_per_checkpoint == 0 {
                    store.checkpoint(b"").unwrap();
                }
            }
            assert_eq!(reader.as_ref().map(contents), expected);
            check(&store);
            (store.stats().pages, seen)
        };

        let (without, seen) = file_pages(false);
        let (with, _) = file_pages(true);
        assert!(with <= without + seen, "{with} pages, {without} without a reader of {seen}");
    }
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
    for compresses in [false, true] {
        let disk = disk();
        let (mut store, _) = open_as(&disk, compresses).unwrap();
        fill(&mut store, 2_000, 0);
        for n in 0..20_u32 {
            store.insert(b"long", &n.to_be_bytes(), &noise(n, 20_000)).unwrap();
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
        assert_eq!(file.len().unwrap().div_ceil(PAGE_BYTES as u64), compacted.pages_after);
        assert_eq!(contents(&store.snapshot()), expected);

        drop(store);
        assert!(Store::check_file(&disk, path()).unwrap().is_sound());
        let (store, opened) = open_as(&disk, compresses).unwrap();
        assert!(opened.damage.is_empty());
        assert_eq!(contents(&store.snapshot()), expected);
    }
}

/// Power loss at every operation of a compaction.
#[test]
fn compaction_survives_power_loss_at_every_operation() {
    for compresses in [false, true] {
        let mut n = 1;
        loop {
            let disk = disk_with_seed(n);
            let (mut store, _) = open_as(&disk, compresses).unwrap();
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
            let (store, _) = open_as(&disk, compresses).unwrap();
            assert_eq!(contents(&store.snapshot()), expected, "power loss at {n}");
            check(&store);

            if compacted.is_ok() {
                break;
            }
            n += 1;
        }
        assert!(n > 20, "a compaction has more than {n} operations");
    }
}

/// An owner that changes the store between the steps of a compaction finds all its entries, and the
/// file is short in the end.
#[test]
fn a_compaction_works_beside_changes() {
    for compresses in [false, true] {
        for step in [1, 7, 50] {
            let disk = disk();
            let (mut store, _) = open_as(&disk, compresses).unwrap();
            fill(&mut store, 1_500, 0);
            for n in 0..20_u32 {
                store.insert(b"long", &n.to_be_bytes(), &noise(n, 20_000)).unwrap();
            }
            for n in 100..1_500_u32 {
                store.remove(b"t", &n.to_be_bytes()).unwrap();
            }
            for n in 0..15_u32 {
                store.remove(b"long", &n.to_be_bytes()).unwrap();
            }

            store.checkpoint(b"").unwrap();
            store.checkpoint(b"").unwrap();
            let pages = store.space_use().all;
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
            for _ in 0..super::super::CHECKPOINTS_BEFORE_CUT {
                store.checkpoint(b"").unwrap();
            }

            while store.cut_some(step).unwrap() {
                work(&mut store);
            }
            store.checkpoint(b"").unwrap();
            check(&store);
            assert!(store.space_use().all * 2 < pages, "{pages} pages before, {:?}", store.stats());
            assert_eq!(contents(&store.snapshot()), expected);

            drop(store);
            let (store, opened) = open_as(&disk, compresses).unwrap();
            assert!(opened.damage.is_empty());
            assert_eq!(contents(&store.snapshot()), expected);
        }
    }
}

/// A cut is finished without the owner's lock, so another one can begin before that.
#[test]
fn a_late_cut_keeps_the_pages_that_were_written_since() {
    for compresses in [false, true] {
        let disk = disk();
        let (mut store, _) = open_as(&disk, compresses).unwrap();
        fill(&mut store, 500, 0);
        store.remove_tree(b"t").unwrap();
        let late = store.begin_cut(1_000).unwrap();

        fill(&mut store, 500, 1);
        store.checkpoint(b"").unwrap();
        store.cut_some(1_000).unwrap();
        late.finish().unwrap();
        drop(store);
        assert!(Store::check_file(&disk, path()).unwrap().is_sound());
    }
}
