//! What a shard does when it continues from a replica that may lack the end of the log.
//!
//! The masters know which databases were deleted or cleared in the lost entries. A transaction that
//! is only prepared here was decided before that, so it does not hold these steps up: its writes to
//! such a database are dropped, and its other writes are decided as usual.
//!
//! **See also:** `worker::upkeep::survivor`, which puts the command into the log.

use super::{Command, Response, Shard};
use crate::raft::{Position, StateError, StateMachine as _};
use crate::storage::Store;
use crate::types::DatabaseId;

impl Shard {
    /// Applies [`Command::LogWasLost`].
    pub(super) fn continue_after_loss(
        &mut self,
        trees: &mut Store,
        at: Position,
        (existing, last): (&[DatabaseId], DatabaseId),
        cleared: Vec<(DatabaseId, u64)>,
    ) -> Result<Response, StateError> {
        let is_deleted = |id: &DatabaseId| *id <= last && existing.binary_search(id).is_err();
        for database in self.databases().filter(is_deleted).collect::<Vec<_>>() {
            self.transactions.release(database);
            self.transactions.release(database.hidden());
            self.apply(trees, at, Command::Close { database })?;
        }
        for (database, token) in cleared {
            let open = self.databases.get(&database);
            if open.is_some_and(|open| open.cleared.is_none_or(|last| last.token < token)) {
                self.transactions.release(database);
                self.apply(trees, at, Command::Clear { database, token })?;
            }
        }
        self.transactions.raise_floor(at.index);
        self.break_feeds(trees, at)
    }
}
