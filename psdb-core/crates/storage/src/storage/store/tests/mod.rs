//! Proves what the store promises. Each kind of test has its own file:
//!
//! - `basics`: long values, limits, ranges, refusals, sharing a cache.
//! - `model`: random operations, snapshots, checkpoints and reopening agree with a plain map.
//! - `crash`: power loss at every operation of a workload.
//! - `failure`: I/O errors and a full disk at every operation.
//! - `damage`: flipped bytes, misplaced pages, lost writes.
//! - `salvage`: reading and repairing damaged files.
//! - `space`: free pages are used again, and the file shrinks.
//! - `packing`: sparse leaves become few, and the estimate of that is right.
//! - `compression`: the sizes of images, their moves, the page map, and the change of version.
//! - `threads`: readers and checkpoints beside the writer.
//! - `format`: the dumps in `docs/internals/format.md`.
//! - `golden`: readable scripts of splits, merges, free pages and recovery.
//!
//! Power loss is simulated. The simulated disk loses more than any real one.

mod basics;
mod compression;
mod crash;
mod damage;
mod failure;
mod format;
mod golden;
mod model;
mod packing;
mod salvage;
mod space;
mod threads;

use std::collections::BTreeMap;
use std::path::Path;

use proptest::prelude::*;

use super::{Leaf, LeafValue, Opened, Snapshot, Store};
use crate::env::SimDisk;
use crate::storage::StorageError;
use crate::storage::pager::PageCache;

/// The expected content of a store: trees of entries.
type Trees = BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>;

/// The size of a cache so small that pages are written ahead and read back all the time.
const TINY_CACHE_BYTES: usize = 8 * 8192;

fn path() -> &'static Path {
    Path::new("/data/pages")
}

fn disk() -> SimDisk {
    disk_with_seed(0)
}

fn disk_with_seed(seed: u64) -> SimDisk {
    let disk = SimDisk::with_seed(seed);
    crate::env::Disk::create_dir_all(&disk, Path::new("/data")).unwrap();
    disk
}

fn open(disk: &SimDisk) -> Result<(Store, Opened), StorageError> {
    open_as(disk, true)
}

/// Opens a store. Unless it `compresses`, a file of version 1 stays one.
fn open_as(disk: &SimDisk, compresses: bool) -> Result<(Store, Opened), StorageError> {
    let cache = PageCache::new(TINY_CACHE_BYTES);
    if compresses {
        Store::open(disk, path(), cache)
    } else {
        Store::open_with(disk, path(), &cache, false)
    }
}

/// Bytes that cannot be compressed.
fn noise(seed: u32, length: usize) -> Vec<u8> {
    let next = |state: &u64| Some(state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1));
    let states = std::iter::successors(Some(u64::from(seed) + 2), next);
    states.skip(2).map(|state| (state >> 56) as u8).take(length).collect()
}

/// Opens a store whose owner writes ahead. Its cache is a little larger, so that the store does not
/// write ahead itself. The file keeps its version.
fn open_with_owner_writing_ahead(disk: &SimDisk) -> Result<(Store, Opened), StorageError> {
    let (mut store, opened) =
        Store::open_with(disk, path(), &PageCache::new(5 * TINY_CACHE_BYTES), false)?;
    store.leave_surplus();
    Ok((store, opened))
}

/// Reads the values of a tree behind a key, leaf by leaf.
fn values(snapshot: &Snapshot, tree: &[u8], after: Option<&[u8]>) -> Vec<Vec<u8>> {
    let mut leaves = snapshot.leaves(tree, after);
    let mut values = Vec::new();
    loop {
        let some = leaves.next_leaves(3).unwrap();
        if some.is_empty() {
            return values;
        }
        assert!(some.len() <= 3);
        some.iter().for_each(Leaf::touch);
        values.extend(some.iter().flat_map(Leaf::values).map(|value| match value {
            LeafValue::Here(value) => value.to_vec(),
            LeafValue::Elsewhere(chain) => leaves.read(chain).unwrap().to_vec(),
        }));
    }
}

/// Reads everything that a snapshot shows, by ranges. Trees without entries are not included.
fn contents(snapshot: &Snapshot) -> Trees {
    let mut trees = Trees::new();
    for name in snapshot.trees() {
        let entries = snapshot.iter(name).map(|entry| {
            let (key, value) = entry.unwrap();
            (key.to_vec(), value.to_vec())
        });
        let entries: BTreeMap<_, _> = entries.collect();
        assert_eq!(entries.len() as u64, snapshot.entries(name));

        let middle = entries.keys().nth(entries.len() / 2);
        for after in [None, middle] {
            let rest = entries.iter().filter(|(key, _)| after.is_none_or(|after| *key > after));
            let found = values(snapshot, name, after.map(Vec::as_slice));
            assert!(found.iter().eq(rest.map(|(_, value)| value)), "leaves show the same");
        }

        if !entries.is_empty() {
            trees.insert(name.to_vec(), entries);
        }
    }
    trees
}

fn check(store: &Store) {
    let report = store.check().unwrap();
    assert!(report.is_sound(), "{report:#?}");
}

/// A change of one tree.
#[derive(Clone, Debug)]
enum Change {
    Insert(Vec<u8>, Vec<u8>),
    Remove(Vec<u8>),
}

impl Change {
    fn apply(&self, store: &mut Store, trees: &mut Trees, tree: &[u8]) {
        self.try_apply(store, tree).unwrap();
        self.apply_to_model(trees, tree);
    }

    fn try_apply(&self, store: &mut Store, tree: &[u8]) -> Result<bool, StorageError> {
        match self {
            Change::Insert(key, value) => store.insert(tree, key, value),
            Change::Remove(key) => store.remove(tree, key),
        }
    }

    fn apply_to_model(&self, trees: &mut Trees, tree: &[u8]) {
        let entries = trees.entry(tree.to_vec()).or_default();
        match self {
            Change::Insert(key, value) => drop(entries.insert(key.clone(), value.clone())),
            Change::Remove(key) => drop(entries.remove(key)),
        }
        if entries.is_empty() {
            trees.remove(tree);
        }
    }
}

/// One of few keys, short or long. Most of them have a common prefix.
fn key() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        6 => (0..200_u32).prop_map(|n| format!("key-{n:05}").into_bytes()),
        2 => (0..60_u8, 0..900_usize)
            .prop_map(|(n, length)| [vec![b'k'; length], vec![n]].concat()),
        1 => (0..8_u8).prop_map(|n| [vec![n; 1900], vec![n]].concat()),
        1 => Just(Vec::new()),
    ]
}

/// A value of any kind: empty, short, as long as a leaf allows, or in a chain.
fn value() -> impl Strategy<Value = Vec<u8>> {
    let length = prop_oneof![
        4 => 0..200_usize,
        4 => 900..2_048_usize,
        1 => 2_048..2_060_usize,
        1 => 8_000..30_000_usize,
    ];
    (length, any::<u8>()).prop_map(|(length, byte)| {
        if byte < 100 { vec![byte; length] } else { noise(byte.into(), length) }
    })
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        3 => (key(), value()).prop_map(|(key, value)| Change::Insert(key, value)),
        2 => key().prop_map(Change::Remove),
    ]
}

fn tree() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![3 => Just(b"documents".to_vec()), 1 => Just(b"index".to_vec())]
}
