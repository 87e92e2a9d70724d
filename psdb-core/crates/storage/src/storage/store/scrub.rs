//! Finds damage in a page file that is in use, in short steps.
//!
//! A step reads pages from the file, never from the cache, and adds none to the cache. Between two
//! steps only a position is kept. So each step may use a later checkpoint, and a slow scrub keeps
//! no old pages from being used again.
//!
//! **See also:** `check`, which verifies the whole structure at once.

use bytes::Bytes;

use super::open::{load_map, read_superblock};
use super::{Snapshot, Store};
use crate::storage::StorageError;
use crate::storage::page::{Kind, Page, Pointer, Value};
use crate::storage::page_map::PageMap;
use crate::storage::pager::{Alarm, Pager};

/// Where a scrub continues: a tree, and the first key that was not read.
#[derive(Clone, Debug, Default)]
pub struct ScrubPosition {
    tree: Bytes,
    key: Vec<u8>,
}

impl Store {
    /// Sets what is called when any reader or the writer finds a damaged page. It must not block.
    pub fn on_damage(&self, alarm: impl Fn(&StorageError) + Send + Sync + 'static) {
        self.shared.pager.on_damage(Alarm(Box::new(alarm)));
    }
}

impl Snapshot {
    /// Reads about `pages` pages from `from` on. Returns how many it has read, and where to
    /// continue; `None` behind the last tree. This must be the snapshot of a durable checkpoint.
    pub fn scrub(
        &self,
        from: &ScrubPosition,
        pages: u64,
    ) -> Result<(u64, Option<ScrubPosition>), StorageError> {
        let mut walk = Walk { pager: self.pager(), read: 0, limit: pages };
        for tree in self.trees().filter(|tree| **tree >= from.tree) {
            let Some(root) = self.root(tree).page else { continue };
            let first = if *tree == from.tree { &from.key[..] } else { &[] };
            let rest = if walk.is_done() { Some(Vec::new()) } else { walk.below(root, first)? };
            if let Some(key) = rest {
                return Ok((walk.read, Some(ScrubPosition { tree: tree.clone(), key })));
            }
        }
        Ok((walk.read, None))
    }

    /// Reads both superblocks of the file, and their lists. No checkpoint may be written meanwhile.
    /// Damage here sounds no alarm, because two checkpoints replace all these pages.
    pub fn scrub_header(&self) -> Result<(), StorageError> {
        let pager = self.pager();
        let newest = self.shared().progress.lock().newest.clone();
        for slot in 0..2 {
            let found = read_superblock(pager, slot).or_else(|_| read_superblock(pager, slot))?;
            if slot == newest.slot && found != newest {
                return Err(StorageError::corrupt(pager.path(), 0, "a superblock is outdated"));
            }
            load_map(pager, &found).or_else(|_| load_map(pager, &found)).inspect_err(|_| {
                pager.change_map(PageMap::renew_copies);
            })?;
            for list in [found.catalog, found.used_pages] {
                let mut next = Some(list.head);
                while let Some(pointer) = next {
                    next = next_in_chain(&pager.read_quietly(pointer)?);
                }
            }
        }
        Ok(())
    }
}

/// One step of a scrub.
struct Walk<'a> {
    pager: &'a Pager,
    read: u64,
    limit: u64,
}

impl Walk<'_> {
    fn is_done(&self) -> bool {
        self.read >= self.limit
    }

    fn read(&mut self, pointer: Pointer) -> Result<Box<Page>, StorageError> {
        self.read += 1;
        self.pager.read(pointer).map(Box::new)
    }

    /// Reads the pages of the keys from `first` on. Returns the next key, if the step ends early.
    fn below(&mut self, pointer: Pointer, first: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        let page = self.read(pointer)?;
        if page.kind() == Kind::Branch {
            let start = page.child_for(first);
            for at in start..page.children() {
                if at > start && self.is_done() {
                    return Ok(Some(page.key(at - 1).to_vec()));
                }
                if let Some(rest) = self.below(page.child(at), first)? {
                    return Ok(Some(rest));
                }
            }
            return Ok(None);
        }

        for at in (0..page.count()).filter(|at| page.key(*at) >= first) {
            let Value::Chain { head, .. } = page.value(at) else { continue };
            if page.key(at) > first && self.is_done() {
                return Ok(Some(page.key(at).to_vec()));
            }
            let mut next = Some(head);
            while let Some(pointer) = next {
                next = next_in_chain(&*self.read(pointer)?);
            }
        }
        Ok(None)
    }
}

fn next_in_chain(page: &Page) -> Option<Pointer> {
    if page.kind() == Kind::Overflow { page.next() } else { None }
}

#[cfg(test)]
mod tests {
    //! Proves that a scrub in steps finds damage in each used page, also if the cache has the page.

    use std::path::Path;

    use super::*;
    use crate::env::{Disk, OpenMode, SimDisk};
    use crate::storage::PageCache;
    use crate::storage::page::image::SECTOR_BYTES;

    fn is_whole(trees: &Snapshot) -> bool {
        let mut next = Some(ScrubPosition::default());
        while let Some(from) = next {
            let Ok((_, rest)) = trees.scrub(&from, 3) else { return false };
            next = rest;
        }
        trees.scrub_header().is_ok()
    }

    #[test]
    fn damage_is_found_exactly_where_an_offline_check_finds_it() {
        let (disk, path) = (SimDisk::volatile(), Path::new("/store"));
        let (mut store, _) = Store::open(&disk, path, PageCache::new(8 << 20)).unwrap();
        for n in 0..200_u32 {
            let value = vec![7; if n % 40 < 2 { 20_000 } else { 900 }];
            store.insert(&[b'a' + (n % 3) as u8], &n.to_be_bytes(), &value).unwrap();
        }
        store.checkpoint(b"1").unwrap();
        store.checkpoint(b"1").unwrap();
        let trees = store.snapshot();
        assert!(is_whole(&trees));

        let file = disk.open(path, OpenMode::Write).unwrap();
        let mut found = 0;
        for offset in (4..file.len().unwrap()).step_by(SECTOR_BYTES) {
            let mut byte = [0];
            file.read_exact_at(&mut byte, offset).unwrap();
            file.write_at(&[!byte[0]], offset).unwrap();
            let is_sound = Store::check_file(&disk, path).unwrap().is_sound();
            assert_eq!(is_whole(&trees), is_sound, "offset {offset}");
            found += u32::from(!is_sound);
            file.write_at(&byte, offset).unwrap();
        }
        assert!(found > 50, "{found}");
    }
}
