//! Finds the receipts that release 0.1.2 has left, so that a retry works across the upgrade.
//!
//! That release makes the key of a receipt from the name of the database. Its clients still do so
//! after the upgrade. So before a write uses its own receipt, it settles the old key: an attempt of
//! that release is either committed already, or never will be.
//!
//! An old receipt does not say which database of that name it is from. It counts for a write that
//! is marked as a retry. For any other write, an inserted document must still be there.

use serde::de::DeserializeOwned;

use super::change::Changed;
use crate::client::database::Database;
use crate::client::route::idempotency::NamedRequest;
use crate::client::route::receipt::Inserted;
use crate::client::route::shard_write::WriteCall;
use crate::client::transaction::Name;
use crate::codec::frame;
use crate::protocol::Progress;
use crate::types::{DocumentId, Error, Result};

/// How many of the documents of an old receipt are looked for.
const SAMPLE: usize = 16;

/// The result of a write, which may name inserted documents.
pub(crate) trait Inserts {
    /// The ids of the first documents that the write has inserted, at most [`SAMPLE`].
    fn first_ids(&self) -> Vec<DocumentId> {
        Vec::new()
    }
}

impl Database {
    /// Settles the old key of transaction `number` of a call. `new_name` is its present one.
    /// Returns the result of an attempt that is committed under the old key.
    pub(super) async fn old_receipt<T: DeserializeOwned + Inserts>(
        &self,
        call: WriteCall,
        number: [u64; 2],
        new_name: NamedRequest,
    ) -> Result<Option<T>> {
        let Some(key) = call.idempotency_key else { return Ok(None) };
        let outcome = async |key, settles| {
            match (Name { key }).outcome(self.router(), settles, call.deadline).await {
                // The write's own receipt decides whether a late retry is safe.
                Err(Error::SessionEvicted { .. }) => Ok(None),
                note => note.map_err(|error| call.unsent(error.not_applied())),
            }
        };

        let Some(note) = outcome(key.part_by_name(self.name(), number), true).await? else {
            return Ok(None);
        };
        // Another content is no refusal here: the shards of this database know its keys.
        Ok(match frame::decode::<(Option<u64>, T)>(&note) {
            Ok((content, result))
                if content == call.content
                    && outcome(new_name, false).await?.is_none()
                    && self.has_old_result(key, &result).await? =>
            {
                Some(result)
            }
            _ => None,
        })
    }

    /// Whether the result in an old receipt counts as one of this database.
    pub(super) fn has_old_result(
        &self,
        key: NamedRequest,
        result: &dyn Inserts,
    ) -> impl Future<Output = Result<bool>> + use<'_> {
        let ids = result.first_ids();
        async move {
            if key.is_retry() || ids.is_empty() {
                return Ok(true);
            }
            Ok(self.get_many(&ids).await?.iter().any(Option::is_some))
        }
    }
}

impl Inserts for Inserted {
    fn first_ids(&self) -> Vec<DocumentId> {
        vec![self.id.clone()]
    }
}

impl Inserts for Vec<Inserted> {
    fn first_ids(&self) -> Vec<DocumentId> {
        self.iter().take(SAMPLE).map(|inserted| inserted.id.clone()).collect()
    }
}

impl Inserts for Vec<(usize, Result<Inserted>)> {
    fn first_ids(&self) -> Vec<DocumentId> {
        let inserted = self.iter().filter_map(|(_, result)| result.as_ref().ok());
        inserted.take(SAMPLE).map(|inserted| inserted.id.clone()).collect()
    }
}

impl Inserts for Option<Changed> {}

impl Inserts for Progress {}
