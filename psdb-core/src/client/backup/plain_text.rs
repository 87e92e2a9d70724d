//! Keeps a backup, a restore and a migration from turning encrypted documents into plain text.
//!
//! Each worker has its own key or none, so the workers with replicas are asked.
//!
//! Invariant: a worker that does not answer is never assumed to be harmless. A source is plain only
//! if each shard has a replica in plain text, and a target is encrypted only if all workers say so.

use std::time::Duration;

use crate::client::Client;
use crate::client::admin::privacy::WorkerEncryption;
use crate::protocol::ShardInfo;
use crate::types::{Address, Error, Outcome, Result};

/// The last cure in each refusal.
const OPTION: &str = "ask for plain text with --plain-text (in a program: plain_text)";
/// The pause before workers are asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// Refuses a backup without a key, unless its source is plain.
pub(super) async fn check_backup(source: &Client) -> Result<()> {
    let cure =
        "give the backup a key with --backup-key-file (in a program: key) and a new directory";
    if has_encrypted_documents(source, cure).await? {
        return Err(refusal("the database is encrypted, and its backup would not be", cure));
    }
    Ok(())
}

/// Refuses the restore of an encrypted backup, unless its target is encrypted.
pub(super) async fn check_restore(target: &Client) -> Result<()> {
    let cure = "--backup-key-file only opens the backup, so restore it into a new directory or \
                into workers with --encryption-key-file";
    if has_plain_worker(target).await? {
        return Err(refusal("the backup is encrypted, and the target is not", cure));
    }
    Ok(())
}

/// Refuses a migration, unless its source is plain or its target is encrypted.
pub(crate) async fn check_migration(source: &Client, target: &Client) -> Result<()> {
    let cure = "give each worker of the target a key with --encryption-key-file";
    if has_encrypted_documents(source, cure).await? && has_plain_worker(target).await? {
        return Err(refusal("the source is encrypted, and the target is not", cure));
    }
    Ok(())
}

async fn has_encrypted_documents(source: &Client, cure: &str) -> Result<bool> {
    let judge = |shards: &[ShardInfo], answers: &WorkerEncryption| {
        if answers.values().any(|answer| *answer == Some(true)) {
            return Some(true);
        }
        let is_plain = |at: &Address| answers.get(at) == Some(&Some(false));
        shards.iter().all(|shard| shard.replicas.iter().any(is_plain)).then_some(false)
    };
    ask_until_known(source, &judge, &format!("start them, or {cure}")).await
}

async fn has_plain_worker(target: &Client) -> Result<bool> {
    let judge = |_: &[ShardInfo], answers: &WorkerEncryption| {
        if answers.values().any(|answer| *answer == Some(false)) {
            return Some(true);
        }
        (!answers.is_empty() && answers.values().all(Option::is_some)).then_some(false)
    };
    ask_until_known(target, &judge, "start them, or remove a lost one with 'worker remove'").await
}

/// Asks the workers until their answers are enough for `judge`, or the timeout has passed.
async fn ask_until_known(
    client: &Client,
    judge: &(dyn Fn(&[ShardInfo], &WorkerEncryption) -> Option<bool> + Sync),
    cure: &str,
) -> Result<bool> {
    let router = &client.router;
    let deadline = router.deadline(client.timeout);
    loop {
        let shards = client.shards().await?;
        let answers = client.encryption_of_workers(&shards).await;
        if let Some(verdict) = judge(&shards, &answers) {
            return Ok(verdict);
        }
        if router.has_passed(deadline) {
            let silent = answers.iter().find(|(_, answer)| answer.is_none());
            return Err(Error::Unavailable {
                what: silent.map_or_else(|| "the cluster".into(), |(at, _)| format!("worker {at}")),
                reason: format!(
                    "it is not known whether the workers are encrypted; {cure}, or {OPTION}"
                ),
                outcome: Outcome::NotApplied,
            });
        }
        router.env().sleep(PAUSE).await;
    }
}

fn refusal(cause: &str, cure: &str) -> Error {
    Error::InvalidRequest { reason: format!("{cause}; {cure}, or {OPTION}") }
}
