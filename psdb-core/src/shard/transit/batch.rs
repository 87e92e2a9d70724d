//! Reads the next documents that the target of a resharding lacks: first all in the order of their
//! ids, and then those that have changed behind that scan.
//!
//! The changes wait for the end of the scan, and are then swept again and again in the order of
//! their ids. So a document that changes often is not copied each time, and a batch of changes
//! falls on few pages of the target.

use std::ops::Bound;

use super::{Phase, has_ended, unsent_tree};
use crate::protocol::{Scanned, Unsent};
use crate::query::id_of;
use crate::shard::{DatabaseView, ShardView};
use crate::storage::Direction;
use crate::types::{DatabaseId, DocumentId, LogIndex, Result};

/// A batch ends after the document with which it has this many bytes.
const BATCH_BYTES: usize = 1 << 20;

impl ShardView {
    /// The next batch of a database that is leaving, with at most `most` documents and as many
    /// deletions. This is the state after the entry `as_of`.
    pub(crate) fn unsent(
        &self,
        id: DatabaseId,
        as_of: LogIndex,
        after: Option<&DocumentId>,
        most: usize,
    ) -> Result<Unsent> {
        let view = self.database(id)?;
        let Phase::Leaving { scanned, is_fenced } = &view.database().transit.phase else {
            return Err(has_ended());
        };
        let mut batch = Unsent {
            as_of,
            documents: Vec::new(),
            deleted: Vec::new(),
            changed: Vec::new(),
            scanned: Scanned::All,
            backlog: 0,
            is_fenced: *is_fenced,
            totals: view.totals(),
        };
        if *scanned != Scanned::All {
            scan(&view, last_of(scanned), most, &mut batch)?;
        }

        // A batch of the scan has the changes in its own range already.
        let is_of_scan = !batch.documents.is_empty();
        let (tree, mut bytes) = (unsent_tree(id), 0);
        let between = |low: Option<&DocumentId>, high: Option<&DocumentId>| {
            let low = low.map(key_of).map_or(Bound::Unbounded, Bound::Excluded);
            let high = high.map(key_of).map_or(Bound::Unbounded, Bound::Included);
            self.trees().range(&tree, low, high, Direction::Ascending)
        };
        let (first, next_sweep) = if is_of_scan {
            (between(last_of(scanned), last_of(&batch.scanned)), None)
        } else {
            (between(after, None), after.map(|after| between(None, Some(after))))
        };
        for entry in first.chain(next_sweep.into_iter().flatten()).take(most) {
            let id = DocumentId::from(&*String::from_utf8_lossy(&entry?.0));
            match view.get(&id)? {
                Some(_) if is_of_scan => {}
                Some(document) => {
                    bytes += document.bytes().len();
                    batch.documents.push(document.into_bytes());
                }
                None => batch.deleted.push(id.clone()),
            }
            batch.changed.push(id);
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        batch.backlog = self.trees().entries(&tree).saturating_sub(batch.changed.len() as u64);
        Ok(batch)
    }
}

/// Puts the next documents into a batch, and notes where it stops before the end.
fn scan(
    view: &DatabaseView,
    after: Option<&DocumentId>,
    most: usize,
    batch: &mut Unsent,
) -> Result<()> {
    let mut bytes = 0;
    for document in view.documents(after) {
        let document = document?;
        bytes += document.bytes().len();
        batch.documents.push(document.bytes().clone());
        if batch.documents.len() >= most || bytes >= BATCH_BYTES {
            batch.scanned = Scanned::UpTo(id_of(&document).into());
            break;
        }
    }
    Ok(())
}

fn last_of(scanned: &Scanned) -> Option<&DocumentId> {
    match scanned {
        Scanned::UpTo(last) => Some(last),
        Scanned::Nothing | Scanned::All => None,
    }
}

fn key_of(id: &DocumentId) -> &[u8] {
    id.as_str().as_bytes()
}
