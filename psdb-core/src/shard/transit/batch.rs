//! Reads the next documents that the target of a resharding lacks: first those that have changed,
//! and then the next ones in the order of their ids.

use super::{Phase, has_ended, unsent_tree};
use crate::protocol::{Scanned, Unsent};
use crate::query::id_of;
use crate::shard::ShardView;
use crate::types::{DatabaseId, DocumentId, LogIndex, Result};

/// The most changed documents in a batch, and the most scanned ones.
const BATCH_DOCUMENTS: usize = 2_000;
/// A batch ends after the document with which it has this many bytes.
const BATCH_BYTES: usize = 1 << 20;

impl ShardView {
    /// The next batch of a database that is leaving. This is the state after the entry `as_of`.
    pub(crate) fn unsent(&self, id: DatabaseId, as_of: LogIndex) -> Result<Unsent> {
        let view = self.database(id)?;
        let Phase::Leaving { scanned, is_fenced } = view.database().transit.phase.clone() else {
            return Err(has_ended());
        };
        let mut batch = Unsent {
            as_of,
            documents: Vec::new(),
            deleted: Vec::new(),
            changed: Vec::new(),
            scanned,
            has_backlog: false,
            is_fenced,
            totals: view.totals(),
        };

        let mut bytes = 0;
        for entry in self.trees().iter(&unsent_tree(id)) {
            if batch.changed.len() == BATCH_DOCUMENTS || bytes >= BATCH_BYTES {
                return Ok(Unsent { has_backlog: true, ..batch });
            }
            let id = DocumentId::from(&*String::from_utf8_lossy(&entry?.0));
            match view.get(&id)? {
                Some(document) => {
                    bytes += document.bytes().len();
                    batch.documents.push(document.into_bytes());
                }
                None => batch.deleted.push(id.clone()),
            }
            batch.changed.push(id);
        }

        let after = match &batch.scanned {
            Scanned::Nothing => None,
            Scanned::UpTo(last) => Some(last),
            Scanned::All => return Ok(batch),
        };
        for (before, document) in view.documents(after).enumerate() {
            let document = document?;
            bytes += document.bytes().len();
            batch.documents.push(document.bytes().clone());
            if before + 1 == BATCH_DOCUMENTS || bytes >= BATCH_BYTES {
                return Ok(Unsent { scanned: Scanned::UpTo(id_of(&document).into()), ..batch });
            }
        }
        Ok(Unsent { scanned: Scanned::All, ..batch })
    }
}
