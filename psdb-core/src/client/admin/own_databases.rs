//! Creates, opens and deletes the databases that PSDB keeps for itself.
//!
//! Invariant: only the methods here reach them. The public methods refuse their names, or answer
//! that there is no such database.
//!
//! **See also:** `types::own_database`, which names them.

use crate::client::{Client, Database};
use crate::protocol::calls;
use crate::types::{Error, OwnDatabase, Result};

impl Client {
    /// One of PSDB's own databases, which need not exist yet; nothing is sent.
    pub(crate) fn own_database(&self, own: OwnDatabase<'_>) -> Database {
        self.database(&own.name()).into_own()
    }

    /// Creates one of PSDB's own databases, unless it exists.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`].
    pub(crate) async fn create_own_database(
        &self,
        own: OwnDatabase<'_>,
        shards: u32,
    ) -> Result<()> {
        let request = |request| calls::CreateDatabase {
            request,
            name: own.name(),
            indexes: Vec::new(),
            shards: Some(shards),
            deny_full_scan: false,
        };
        let deadline = self.router.deadline(self.timeout);
        match self.router.command_masters_once(&request, deadline, None).await {
            Ok(info) => self.router.learn_new(info),
            Err(Error::DatabaseExists { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Deletes one of PSDB's own databases, if it exists.
    pub(crate) async fn delete_own_database(&self, own: OwnDatabase<'_>) -> Result<()> {
        match self.delete_any_database(&own.name()).await {
            Err(error) if error.is_not_found() => Ok(()),
            deleted => deleted,
        }
    }
}

/// Answers for one of PSDB's own databases as for a database that does not exist.
pub(crate) fn hide_own(name: &str) -> Result<()> {
    if OwnDatabase::is_reserved(name) {
        return Err(Error::DatabaseNotFound { name: name.to_owned() });
    }
    Ok(())
}
