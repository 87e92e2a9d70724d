//! What a query in a transaction adds to the answers of the shards.

use crate::query::PendingDocuments;

/// The documents of one database that a transaction has written.
pub(crate) struct OwnWrites {
    /// As the shards have them.
    pub(crate) before: PendingDocuments,
    /// As the transaction shows them.
    pub(crate) after: PendingDocuments,
}
