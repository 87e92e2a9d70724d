//! Collects changes of one index's entries, and applies them together in the order of the entries.
//!
//! The index entries of successive documents belong to leaves all over the tree. When they are
//! inserted one by one, each needs a search from the root. When they are sorted, all entries of one
//! leaf are inserted at once ([`Store::insert_all`]).
//!
//! ```text
//! keys      │ 31 ada │ 45 bob │ 31 cyn │      entries, one behind the other
//! changes     add      add      add           applied in order: 31 ada, 31 cyn, 45 bob
//! ```
//!
//! Invariant: the tree becomes the same as if each change had been applied separately. Of several
//! changes of one entry the last one counts.

use super::runs;
use super::search_changes::SearchChanges;
use crate::codec::entry::id_length;
use crate::codec::key::head;
use crate::storage::{StorageError, Store};

/// With this many bytes of keys, changes should be applied: 4 MiB.
const MAX_PENDING_BYTES: usize = 4 << 20;

/// Changes of the entries of one index that are not applied yet.
#[derive(Debug, Default)]
pub(super) struct EntryChanges {
    /// The keys of all changed entries, one behind the other.
    keys: Vec<u8>,
    changes: Vec<Change>,
    /// What each key has before its entry.
    prefix: Vec<u8>,
    /// A buffer in which callers build an entry, so that they need not allocate one each time.
    pub(super) entry: Vec<u8>,
    /// A search index has its changes here instead.
    pub(super) search: SearchChanges,
}

#[derive(Debug)]
struct Change {
    /// The first bytes of the entry as a number, which is enough for most comparisons.
    head: u64,
    /// Where the key is in `keys`.
    begin: usize,
    end: usize,
    /// The length of the document's id, which is at the end of the key.
    id_length: [u8; 2],
    /// Whether the entry is added or removed.
    adds: bool,
}

/// How many entries were added and removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryCounts {
    pub(super) added: u64,
    pub(super) removed: u64,
}

impl EntryChanges {
    /// Changes for one run in the tree of the runs.
    pub(super) fn of_run(run: u32) -> EntryChanges {
        EntryChanges { prefix: runs::key(run, b""), ..EntryChanges::default() }
    }

    /// Notes that an entry should be added.
    pub(super) fn add(&mut self, entry: &[u8], id: &str) {
        self.push(entry, id, true);
    }

    /// Notes that an entry should be removed.
    pub(super) fn remove(&mut self, entry: &[u8], id: &str) {
        self.push(entry, id, false);
    }

    /// Whether the changes should be applied before more are noted.
    pub(super) fn is_full(&self) -> bool {
        self.keys.len() >= MAX_PENDING_BYTES || self.search.is_full()
    }

    fn push(&mut self, entry: &[u8], id: &str, adds: bool) {
        let begin = self.keys.len();
        self.keys.extend_from_slice(&self.prefix);
        self.keys.extend_from_slice(entry);
        let end = self.keys.len();
        let id_length = id_length(id.as_bytes());
        self.changes.push(Change { head: head(entry), begin, end, id_length, adds });
    }

    /// Applies all changes to the tree. Returns how many entries were added and removed.
    pub(super) fn apply(
        &mut self,
        trees: &mut Store,
        tree: &[u8],
    ) -> Result<EntryCounts, StorageError> {
        self.sort();
        let EntryChanges { keys, changes, .. } = self;
        let key = |change: &Change| &keys[change.begin..change.end];
        let same = changes.chunk_by(|a, b| a.head == b.head && key(a) == key(b));
        let last = same.filter_map(<[Change]>::last);

        let mut counts = EntryCounts { added: 0, removed: 0 };
        let mut added = Vec::with_capacity(changes.len());
        for change in last {
            if change.adds {
                added.push((key(change), &change.id_length[..]));
            } else {
                counts.removed += u64::from(trees.remove(tree, key(change))?);
            }
        }
        counts.added = trees.insert_all(tree, &added)?;

        keys.clear();
        changes.clear();
        Ok(counts)
    }

    /// As [`EntryChanges::apply`], while some entries of the index wait in `runs_tree`.
    pub(super) fn apply_beside_runs(
        &mut self,
        trees: &mut Store,
        tree: &[u8],
        runs_tree: &[u8],
    ) -> Result<EntryCounts, StorageError> {
        // No change can be left out here: an entry that is removed and added again leaves its run.
        self.sort();
        let mut counts = EntryCounts { added: 0, removed: 0 };
        for Change { begin, end, id_length, adds, .. } in self.changes.drain(..) {
            let entry = &self.keys[begin..end];
            if adds {
                counts.added += u64::from(trees.insert(tree, entry, &id_length)?);
            } else if trees.remove(tree, entry)? {
                counts.removed += 1;
            } else {
                trees.insert(runs_tree, &runs::key(runs::REMOVED, entry), &id_length)?;
            }
        }
        self.keys.clear();
        Ok(counts)
    }

    /// Sorts by entries. The changes of one entry keep their order.
    fn sort(&mut self) {
        let key = |change: &Change| &self.keys[change.begin..change.end];
        self.changes.sort_by(|a, b| a.head.cmp(&b.head).then_with(|| key(a).cmp(key(b))));
    }
}

#[cfg(test)]
mod tests {
    //! Proves that changes that are applied together have the same result as one by one.

    use std::collections::BTreeMap;
    use std::path::Path;

    use proptest::prelude::*;

    use super::{EntryChanges, EntryCounts, id_length};
    use crate::env::SimDisk;
    use crate::storage::{PageCache, Store};

    proptest! {
        #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

        #[test]
        fn a_batch_has_the_same_result_as_single_changes(
            lists in prop::collection::vec(
                prop::collection::vec((0..4_usize, 0..12_u8, any::<bool>()), 0..60),
                1..8,
            ),
        ) {
            let disk = SimDisk::new();
            let (mut store, _) =
                Store::open(&disk, Path::new("/index"), PageCache::new(1 << 20)).unwrap();
            let mut model = BTreeMap::new();
            let mut changes = EntryChanges::default();
            for list in lists {
                let before = model.clone();
                for (length, n, adds) in list {
                    // Short entries, and long ones that begin with the same bytes.
                    let mut entry = vec![7; length * 4];
                    let id = n.to_string();
                    entry.extend_from_slice(id.as_bytes());
                    if adds {
                        changes.add(&entry, &id);
                        model.insert(entry, id_length(id.as_bytes()).to_vec());
                    } else {
                        changes.remove(&entry, &id);
                        model.remove(&entry);
                    }
                }
                let removed = before.keys().filter(|key| !model.contains_key(*key)).count() as u64;
                let added = model.keys().filter(|key| !before.contains_key(*key)).count() as u64;
                let counts = changes.apply(&mut store, b"index").unwrap();
                prop_assert_eq!(counts, EntryCounts { added, removed });
                let found: BTreeMap<_, _> = store
                    .snapshot()
                    .iter(b"index")
                    .map(|entry| entry.map(|(key, value)| (key.to_vec(), value.to_vec())))
                    .collect::<Result<_, _>>()
                    .unwrap();
                prop_assert_eq!(&found, &model);
            }
            prop_assert!(store.check().unwrap().is_sound());
        }
    }
}
