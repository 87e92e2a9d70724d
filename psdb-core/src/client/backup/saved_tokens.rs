//! The fencing tokens of backups: reads the last one, and lets another cluster continue above it.
//!
//! Documents keep the highest token that they have seen, and so may anything else that a lock
//! protects. A cluster that started at 1 again would be refused by them, and old holders would not.
//!
//! **See also:** `protocol/token_floor.rs`, which computes where tokens continue.

use super::restore::action_of;
use super::save::cluster_number;
use super::unfinished_restore::denied_as;
use crate::backup::SavedBackup;
use crate::client::Client;
use crate::protocol::calls::{self};
use crate::protocol::{TokenMark, clock_floor};
use crate::types::Result;

/// Reads the mark for a backup; `None` if the cluster still counts from 1.
pub(super) async fn read(client: &Client) -> Result<Option<TokenMark>> {
    Ok(Some(last(client).await?).filter(|mark| mark.token >= TokenMark::BEYOND_COUNTED))
}

/// Lets the cluster continue above all tokens of the cluster of a backup.
///
/// `single` is the restored database, if the caller has named just one.
pub(super) async fn continue_above(
    client: &Client,
    backup: &SavedBackup,
    single: Option<&str>,
) -> Result<()> {
    let router = &client.router;
    let key = router.page_key(router.deadline(client.timeout)).await?;
    let present = last(client).await?;
    let has_gone_back = backup.tokens.is_some_and(|old| present.token < old.token);
    if cluster_number(&key) == backup.manifest.cluster && !has_gone_back {
        return Ok(());
    }

    let counted = TokenMark { token: TokenMark::BEYOND_COUNTED, time: backup.manifest.began_at };
    let floor = backup.tokens.unwrap_or(counted).floor(present.time);
    if floor <= present.token {
        return Ok(());
    }

    let is_ahead = floor > clock_floor(present.time);
    let database = single.filter(|_| !is_ahead).map(str::to_owned);
    match client.ask(calls::SkipTokens { floor, database }).await {
        Ok(()) => Ok(()),
        Err(error) if is_ahead => {
            let action = "restore a backup whose fencing tokens are ahead of the masters' clock: \
                          that needs the permission 'admin' for all databases";
            Err(denied_as(action, error))
        }
        Err(error) => Err(denied_as(&action_of(single), error)),
    }
}

/// Lets the cluster `next` continue above the tokens of `former`, from which it gets `database`.
pub(crate) async fn take_over(former: &Client, next: &Client, database: &str) -> Result<()> {
    let (old, present) = (last(former).await?, last(next).await?);
    if old.token <= present.token {
        return Ok(());
    }
    let floor = old.floor(present.time);
    let database = (floor <= clock_floor(present.time)).then(|| database.to_owned());
    next.ask(calls::SkipTokens { floor, database }).await
}

/// The last token of the cluster.
async fn last(client: &Client) -> Result<TokenMark> {
    client.ask(calls::GetTokenMark {}).await
}
