//! The tree of a search index, as queries read it.

use std::ops::Bound::{Excluded, Included};
use std::ops::ControlFlow;

use bytes::Bytes;

use super::search_changes::damaged;
use crate::query::Direction;
use crate::query::search::{LookAtSome, LookAtStored, StoredEntries};
use crate::storage::store::{Leaf, LeafValue};
use crate::storage::{self, Tree};
use crate::types::{Error, Result};

/// How many leaves are loaded at once.
const LEAVES_PER_BATCH: usize = 8;

/// The entries of a search index in a snapshot.
pub(super) struct SearchEntries(pub(super) Tree);

impl StoredEntries for SearchEntries {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.0.get_shared(key)?)
    }

    fn visit(
        &self,
        (low, high): (&[u8], &[u8]),
        direction: Direction,
        look: &mut LookAtStored<'_>,
    ) -> Result<()> {
        let direction = match direction {
            Direction::Ascending => storage::Direction::Ascending,
            Direction::Descending => storage::Direction::Descending,
        };
        let mut range = self.0.range(Included(low), Excluded(high), direction);
        while let Some(ControlFlow::Continue(())) = range.next_with(&mut *look)?.transpose()? {}
        Ok(())
    }

    fn visit_all(&self, (low, high): (&[u8], &[u8]), look: &mut LookAtSome<'_>) -> Result<()> {
        let mut leaves = self.0.leaves(low);
        loop {
            let batch = leaves.next_leaves(LEAVES_PER_BATCH)?;
            if batch.is_empty() {
                return Ok(());
            }
            batch.iter().for_each(Leaf::touch_all);

            let mut entries = Vec::new();
            for leaf in &batch {
                let mut has_chains = false;
                entries.clear();
                entries.extend(leaf.entries().map(|(key, value)| match value {
                    LeafValue::Here(value) => (key, value),
                    LeafValue::Elsewhere(_) => {
                        has_chains = true;
                        (key, &[][..])
                    }
                }));
                let within = entries.partition_point(|(key, _)| *key < high);

                if has_chains {
                    for (key, value) in leaf.entries().take(within) {
                        match value {
                            LeafValue::Here(value) => look(&[(key, value)])?,
                            LeafValue::Elsewhere(chain) => look(&[(key, &leaves.read(chain)?)])?,
                        }
                    }
                } else {
                    look(&entries[..within])?;
                }
                if within < entries.len() {
                    return Ok(());
                }
            }
        }
    }

    fn divide(&self, parts: usize) -> Result<Vec<Vec<u8>>> {
        Ok(self.0.divide(&[], self.0.entries(), parts)?.0)
    }

    fn damaged(&self, key: &[u8]) -> Error {
        damaged(key).into()
    }
}
