//! Tells the masters of a complete backup, and asks them for its age.
//!
//! Only ages cross the network, so the clock of the machine that makes backups does not matter.

use std::time::Duration;

use crate::client::Client;
use crate::protocol::calls;
use crate::types::Result;

/// How long a complete backup waits for the masters.
const NOTE_TIMEOUT: Duration = Duration::from_secs(5);

impl Client {
    /// Notes a backup that began `age` ago. The backup is good also if this fails.
    pub(crate) async fn note_backup(&self, age: Duration) {
        let client = self.with_timeout(self.timeout.min(NOTE_TIMEOUT));
        if let Err(error) = client.order(calls::NoteBackup { age }).await {
            tracing::warn!(%error, "the backup is complete, but `status` does not show it");
        }
    }

    /// How long ago the newest complete backup began.
    pub(super) async fn backup_age(&self) -> Result<Option<Duration>> {
        self.ask(calls::GetBackupAge {}).await
    }
}
