//! Keeps a backup, a restore and a migration from turning encrypted documents into plain text.
//!
//! Each worker has its own key or none, so the workers with replicas are asked.
//!
//! Invariant: a worker that does not answer is never assumed to be harmless. A source is plain only
//! if each shard has a replica in plain text, and a target is encrypted only if all workers say so.

use std::time::Duration;

use futures_util::future::join_all;

use crate::client::Client;
use crate::codec::frame;
use crate::protocol::{MasterRequest, MasterResponse, NodeCheck, Reply, ShardInfo};
use crate::sorted::{SortedMap, SortedSet};
use crate::transport::Service;
use crate::types::{Address, Error, GroupId, Outcome, Result};

/// The last cure in each refusal.
const OPTION: &str = "ask for plain text with --plain-text (in a program: plain_text)";
/// The pause before workers are asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// Whether each worker with a replica is encrypted; `None` if it does not answer.
type Answers = SortedMap<Address, Option<bool>>;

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
    let judge = |shards: &[ShardInfo], answers: &Answers| {
        if answers.values().any(|answer| *answer == Some(true)) {
            return Some(true);
        }
        let is_plain = |at: &Address| answers.get(at) == Some(&Some(false));
        shards.iter().all(|shard| shard.replicas.iter().any(is_plain)).then_some(false)
    };
    ask_until_known(source, &judge, &format!("start them, or {cure}")).await
}

async fn has_plain_worker(target: &Client) -> Result<bool> {
    let judge = |_: &[ShardInfo], answers: &Answers| {
        if answers.values().any(|answer| *answer == Some(false)) {
            return Some(true);
        }
        (!answers.is_empty() && answers.values().all(Option::is_some)).then_some(false)
    };
    ask_until_known(target, &judge, "start them").await
}

/// Asks the workers until their answers are enough for `judge`, or the timeout has passed.
async fn ask_until_known(
    client: &Client,
    judge: &(dyn Fn(&[ShardInfo], &Answers) -> Option<bool> + Sync),
    cure: &str,
) -> Result<bool> {
    let router = &client.router;
    let deadline = router.deadline(client.timeout);
    loop {
        let shards = client.shards().await?;
        let answers = ask_workers(client, &shards).await;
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

async fn ask_workers(client: &Client, shards: &[ShardInfo]) -> Answers {
    let mut workers = SortedSet::new();
    for shard in shards {
        workers
            .extend(shard.replicas.iter().chain(shard.moving.as_ref().map(|(_, to)| to)).cloned());
    }

    let (router, body) = (&client.router, &frame::encode(&MasterRequest::IsEncrypted));
    let ask = |at: Address| async move {
        let reply =
            router.ask_node(&at, Service::Master, GroupId::METADATA, body, NodeCheck::TIMEOUT);
        match reply.await {
            Some(Reply::Done(MasterResponse::IsEncrypted(is_encrypted))) => {
                (at, Some(is_encrypted))
            }
            _ => (at, None),
        }
    };
    let asked: Vec<_> = workers.into_iter().map(ask).collect();
    join_all(asked).await.into_iter().collect()
}

fn refusal(cause: &str, cure: &str) -> Error {
    Error::InvalidRequest { reason: format!("{cause}; {cure}, or {OPTION}") }
}
