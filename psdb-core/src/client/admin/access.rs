//! Requests about users.
//!
//! **See also:** the package `psdb`, which hashes passwords and makes tokens.

use std::time::Duration;

use crate::client::Client;
use crate::client::route::router::attempts_before;
use crate::protocol::calls;
use crate::protocol::{AccessChange, AccessRules, NodeProblem, Right};
use crate::types::{DatabaseId, Error, Outcome, Result};

impl Client {
    /// Returns all users, permissions and tokens, without their secrets.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] when no master answers in time.
    pub async fn access(&self) -> Result<AccessRules> {
        self.ask(calls::GetAccess {}).await
    }

    /// Changes users, permissions or tokens. A change that takes access away succeeds only if all
    /// nodes enforce it.
    ///
    /// # Errors
    ///
    /// [`Error::UserNotFound`], [`Error::UserExists`], [`Error::InvalidRequest`];
    /// [`Error::Unavailable`], also if the change is stored and a node has not confirmed it.
    pub async fn change_access(&self, change: AccessChange) -> Result<()> {
        let takes_away = change.takes_access_away();
        let unconfirmed = self.store_access_change(change).await?;
        if unconfirmed.is_empty() || !takes_away {
            return Ok(());
        }

        let nodes = if unconfirmed.len() == 1 { "node" } else { "each of the nodes" };
        Err(Error::Unavailable {
            what: format!("{nodes} '{}'", unconfirmed.join("', '")),
            reason: "the change is stored, and all other nodes enforce it. A node that is down \
                     gets it when it starts. One that runs without contact to the masters still \
                     allows the former access, so stop it or repair its network"
                .into(),
            outcome: Outcome::Unknown,
        })
    }

    /// Returns the permissions that name a database, each with its user. They remain when the
    /// database is deleted, and apply to a new one of this name.
    ///
    /// A user without the permission `cluster` gets only its own.
    ///
    /// # Errors
    ///
    /// [`Error::PermissionDenied`] without a permission for the database, [`Error::Unavailable`].
    pub async fn rights_on(&self, database: &str) -> Result<Vec<(String, Right)>> {
        self.ask(calls::RightsOn { database: database.into() }).await
    }

    /// What nodes warn of.
    pub(crate) async fn warnings(&self) -> Result<Vec<NodeProblem>> {
        self.ask(calls::ListWarnings {}).await
    }
}

#[doc(hidden)]
impl Client {
    /// As [`Client::change_access`], but returns the nodes that have not confirmed the change.
    ///
    /// # Errors
    ///
    /// As [`Client::change_access`], if the change may not be stored.
    pub async fn store_access_change(&self, change: AccessChange) -> Result<Vec<String>> {
        let request = |request| calls::ChangeAccess { request, change: change.clone() };
        self.scope.check_alone("changing users")?;
        let deadline = self.router.deadline(self.timeout);
        self.router.command_masters_once(&request, deadline, self.idempotency_key).await
    }

    /// Returns the salt for a new password of `user`, if this client has an idempotency key.
    ///
    /// All attempts of the key get the same salt, so the masters can compare their hashes. It
    /// differs between keys, users and clusters.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] when no master answers in time.
    pub async fn password_salt(&self, user: &str) -> Result<Option<[u8; 16]>> {
        let Some(key) = self.idempotency_key else { return Ok(None) };
        let secret = self.router.page_key(self.router.deadline(self.timeout)).await;
        let secret = secret.map_err(|error| attempts_before(self.idempotency_key).unsent(error))?;
        Ok(Some(secret.tag(&[b"salt/", &key.hash().to_le_bytes()[..], user.as_bytes()].concat())))
    }

    /// Returns the rules to the node called `node`, if they are not those of version `known`. Waits
    /// at most `wait` for a change. Only nodes may ask. `warnings` are those of the node, for
    /// [`Client::status`].
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] when no master answers in time.
    pub async fn follow_access(
        &self,
        node: &str,
        known: u64,
        wait: Duration,
        warnings: Vec<String>,
    ) -> Result<Option<AccessRules>> {
        self.ask(calls::FollowAccess { node: node.to_owned(), known, wait, warnings }).await
    }

    /// Returns the user of this client with its permissions; `None` without a user.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] when no master answers in time.
    pub async fn session(&self) -> Result<Option<(String, Vec<Right>)>> {
        self.ask(calls::GetSession {}).await
    }

    /// Returns the ids and names of all databases.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] when no master answers in time.
    pub async fn database_names(&self) -> Result<Vec<(DatabaseId, String)>> {
        let found = self.ask(calls::ListDatabases {}).await?;
        Ok(found.into_iter().map(|info| (info.id, info.name)).collect())
    }
}
