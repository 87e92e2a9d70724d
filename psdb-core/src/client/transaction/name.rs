//! The idempotency key of a transaction. One shard, its *home*, keeps the outcome for an hour.
//!
//! **See also:** `shard::transactions::receipts`.

use std::time::Duration;

use bytes::Bytes;

use crate::client::Client;
use crate::client::route::idempotency::NamedRequest;
use crate::client::route::router::RouterCore;
use crate::env::Instant;
use crate::protocol::shard_calls::{self, ShardCall as _};
use crate::transport::BoxFuture;
use crate::types::{Error, LogIndex, Result, ShardId};

/// For how long an outcome is certain to be known.
const KNOWN_FOR: Duration = Duration::from_hours(1);

/// What has become of a transaction with an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionOutcome {
    /// It was applied.
    Committed,
    /// It was not applied, and no transaction with this key ever will be.
    Aborted,
}

/// The idempotency key of a transaction.
#[derive(Clone, Copy)]
pub(crate) struct Name {
    pub(crate) key: NamedRequest,
}

impl Name {
    /// The shard that keeps the outcome. In an embedded database it is the one that databases
    /// share, so a key costs no second entry.
    pub(super) async fn home(self, router: &RouterCore, deadline: Instant) -> Result<ShardId> {
        if let Some(home) = self.key.home() {
            return Ok(home);
        }
        if router.finishes().is_some() {
            return Ok(ShardId(0));
        }
        let shards = router.first_shards(deadline).await.map_err(Error::not_applied)?;
        Ok(ShardId((self.key.hash() % u64::from(shards.max(1))) as u32))
    }

    /// The note of the transaction that is committed under this key, if there is one. With
    /// `settles`, there will be none later either.
    #[inline(never)]
    pub(crate) fn outcome(
        self,
        router: &RouterCore,
        settles: bool,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Option<Bytes>>> {
        Box::pin(async move {
            let home = self.home(router, deadline).await?;
            let call = shard_calls::Outcome { name: self.key.hash(), settles };
            let call = call.with(|options| options.owner = Some(self.key.owner()));
            match router.ask_shard(home, call, deadline).await? {
                None if self.key.sent_ago().is_some_and(|age| age > KNOWN_FOR) => {
                    Err(forgotten_by(home))
                }
                note => Ok(note),
            }
        })
    }

    /// Whether this is a retry whose first attempt may be too old to be known.
    pub(crate) fn may_be_late(self) -> bool {
        self.key.is_retry() && self.key.sent_ago().is_none_or(|age| age > KNOWN_FOR)
    }

    /// Refuses a retry of unknown age for which [`Name::outcome`] has found nothing, if the home
    /// may have forgotten the first attempt.
    pub(crate) async fn check_memory(self, router: &RouterCore, deadline: Instant) -> Result<()> {
        if !self.may_be_late() {
            return Ok(());
        }
        let home = self.home(router, deadline).await?;
        let has_forgotten = router.ask_shard(home, shard_calls::HasForgotten {}, deadline).await?;
        if has_forgotten { Err(forgotten_by(home)) } else { Ok(()) }
    }
}

fn forgotten_by(home: ShardId) -> Error {
    Error::SessionEvicted { what: format!("shard {home}"), horizon: LogIndex(0) }
}

impl Client {
    /// Finds out what has become of a transaction that had this idempotency key
    /// ([`Client::named`]), after an error with an unknown outcome. Any client of the same user can
    /// ask, for an hour.
    ///
    /// The answer is final: if the transaction is not committed now, it never will be.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`]: ask again. [`Error::SessionEvicted`] if no outcome is known and
    /// [`NamedRequest::first_sent_ago`] says that the hour is over.
    pub async fn transaction_outcome(&self, name: NamedRequest) -> Result<TransactionOutcome> {
        let name = Name { key: name.of_user(self.user) };
        let note = name.outcome(&self.router, true, self.router.deadline(self.timeout)).await;
        let note =
            note.map_err(|error| if error.is_retryable() { error.unsettled() } else { error })?;
        Ok(note.map_or(TransactionOutcome::Aborted, |_| TransactionOutcome::Committed))
    }
}
