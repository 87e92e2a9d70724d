//! Reads a tree around its damaged pages, and says which keys they had.
//!
//! The branch above a page has the bounds of its keys. So another replica can supply exactly the
//! entries that are missing here, although its own pages are different.
//!
//! **See also:** `salvage`, which reads a file that is not open.

use bytes::Bytes;

use super::Snapshot;
use crate::storage::StorageError;
use crate::storage::page::{Kind, Pointer, Value};

/// Keys of a tree that cannot be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyGap {
    /// The lowest key.
    pub from: Bytes,
    /// The first key after them; `None` at the end of the tree.
    pub until: Option<Bytes>,
}

/// Takes a key and its value.
type Take<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), StorageError>;

impl Snapshot {
    /// Calls `take` with each entry of `tree` that can be read from the file, in order. Returns the
    /// keys that cannot. This must be the snapshot of a durable checkpoint.
    ///
    /// # Errors
    ///
    /// Those of `take`.
    pub fn read_around_damage(
        &self,
        tree: &[u8],
        take: Take<'_>,
    ) -> Result<Vec<KeyGap>, StorageError> {
        let mut walk = Walk { snapshot: self, tree, take, gaps: Vec::new() };
        if let Some(root) = self.root(tree).page {
            walk.below(root, KeyGap::default())?;
        }
        Ok(walk.gaps)
    }
}

struct Walk<'a> {
    snapshot: &'a Snapshot,
    tree: &'a [u8],
    take: Take<'a>,
    gaps: Vec<KeyGap>,
}

impl Walk<'_> {
    /// Reads the subtree that has `keys`.
    fn below(&mut self, pointer: Pointer, keys: KeyGap) -> Result<(), StorageError> {
        let Ok(page) = self.snapshot.pager().read(pointer).map(Box::new) else {
            self.add_gap(keys);
            return Ok(());
        };
        let key = |at| Bytes::copy_from_slice(page.key(at));

        if page.kind() == Kind::Branch {
            for at in 0..page.children() {
                let from = if at == 0 { keys.from.clone() } else { key(at - 1) };
                let is_last = at + 1 == page.children();
                let until = if is_last { keys.until.clone() } else { Some(key(at)) };
                self.below(page.child(at), KeyGap { from, until })?;
            }
            return Ok(());
        }

        for at in 0..page.count() {
            match page.value(at) {
                Value::Inline(value) => (self.take)(page.key(at), value)?,
                Value::Chain { .. } => match self.snapshot.get(self.tree, page.key(at)) {
                    Ok(Some(value)) => (self.take)(page.key(at), &value)?,
                    Ok(None) | Err(_) => {
                        let next = [page.key(at), &[0]].concat();
                        self.add_gap(KeyGap { from: key(at), until: Some(next.into()) });
                    }
                },
            }
        }
        Ok(())
    }

    fn add_gap(&mut self, gap: KeyGap) {
        match self.gaps.last_mut() {
            Some(last) if last.until.as_ref() == Some(&gap.from) => last.until = gap.until,
            _ => self.gaps.push(gap),
        }
    }
}
