//! Sets the passwords that `psdb-server reset-password` has left in the directory of this master.
//!
//! It is an ordinary change of users, sent with the node's own permissions. So all masters apply
//! it, and no request exists with which a client could do the same.
//!
//! Invariants:
//! 1. The file is removed before the change is sent. So no later start undoes a later password.
//! 2. The audit log has a line before the change is sent, and one with its result.

use std::time::Duration;

use psdb::internal::master::PasswordReset;
use psdb::internal::protocol::AccessChange;
use psdb::internal::storage::Directory;
use psdb::{Client, Error};

use super::AuditMode;
use super::audit::{self, AuditRecord};

/// The pause between two attempts to reach the masters.
const PAUSE: Duration = Duration::from_millis(200);

/// Sets the passwords that wait in `directory`.
pub(crate) async fn apply_password_reset(directory: Directory, client: Client) {
    if let Err(error) = apply(&directory, &client).await {
        tracing::error!(%error, "the password may not be reset; repeat reset-password");
    }
}

async fn apply(directory: &Directory, client: &Client) -> Result<(), Error> {
    let waiting = PasswordReset::waiting_in(directory).await?;
    if waiting.is_empty() {
        return Ok(());
    }
    while client.masters().await.is_err() {
        tokio::time::sleep(PAUSE).await;
    }
    PasswordReset::remove_from(directory).await?;

    let mut result = Ok(());
    for reset in waiting {
        result = result.and(set(reset, &directory.identity().node, client).await);
    }
    result
}

async fn set(reset: PasswordReset, master: &str, client: &Client) -> Result<(), Error> {
    let PasswordReset { user, password, replaces } = reset;
    if client.access().await?.users.get(&user).is_some_and(|known| known.since > replaces) {
        return Err(Error::NotReady {
            what: format!("resetting the password of '{user}'"),
            reason: "it was set again while this master was down".into(),
        });
    }

    let action = format!("ResetPassword of user '{user}' from the disk of master '{master}'");
    let record = AuditRecord { mode: AuditMode::Admin, action, ..AuditRecord::default() };
    audit::write(AuditMode::Admin, &record, None, "BEGUN");
    // The other nodes may still be starting.
    let change = AccessChange::SetPassword { name: user, password };
    let changed = client.store_access_change(change).await.map(drop);
    let result = changed.as_ref().map_or_else(|error| error.code().as_str(), |()| "OK");
    audit::write(AuditMode::Admin, &record, None, result);
    changed
}
