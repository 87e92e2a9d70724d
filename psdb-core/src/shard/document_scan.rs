//! Reads all documents of a tree in the order of their ids, in batches and without copying them.
//!
//! Several leaves are loaded at once, so that a scan rarely waits for memory. Only the caller knows
//! which fields it reads, so it has to preload those itself.

use std::ops::ControlFlow;

use crate::codec::document::{is_packed, root_of};
use crate::codec::{EncodedDocument, ObjectRef};
use crate::storage::store::{Leaf, LeafValue};
use crate::storage::{Snapshot, StorageError};

/// How many leaves are loaded at once.
const LEAVES_PER_BATCH: usize = 8;

/// Calls `look` with batches of the documents behind the id `after`, until it returns `Break`. With
/// `last`, which is the last id of a leaf, they end there.
///
/// # Errors
///
/// [`StorageError`] when a page cannot be read, and whatever `look` fails with.
pub(super) fn visit_documents<E: From<StorageError>>(
    trees: &Snapshot,
    tree: &[u8],
    (after, last): (Option<&[u8]>, Option<&[u8]>),
    mut look: impl FnMut(&[ObjectRef<'_>]) -> Result<ControlFlow<()>, E>,
) -> Result<ControlFlow<()>, E> {
    let mut leaves = trees.leaves(tree, after);
    loop {
        let mut leaf_batch = leaves.next_leaves(LEAVES_PER_BATCH)?;
        while leaf_batch.last().zip(last).is_some_and(|(leaf, last)| leaf.ends_after(last)) {
            leaf_batch.pop();
        }
        if leaf_batch.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }
        leaf_batch.iter().for_each(Leaf::touch);

        let mut documents =
            Vec::with_capacity(leaf_batch.iter().map(|leaf| leaf.values().len()).sum());
        for leaf in &leaf_batch {
            for value in leaf.values() {
                if let LeafValue::Here(document) = value
                    && !is_packed(document)
                {
                    documents.push(root_of(document));
                    continue;
                }

                // This document needs a copy and may be large. So it is read only if `look`
                // continues after the documents before it.
                if look(&documents)?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                documents.clear();
                let document = match value {
                    LeafValue::Here(packed) => EncodedDocument::from_verified_packed(packed),
                    LeafValue::Elsewhere(chain) => {
                        EncodedDocument::from_verified_stored(leaves.read(chain)?)
                    }
                };
                if look(&[document.root()])?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        if look(&documents)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
}
