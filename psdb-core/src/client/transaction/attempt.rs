//! `Attempt`: what follows from one run of a closure.
//!
//! | the closure | its own transaction | a part of another one |
//! |---|---|---|
//! | returns `Ok` | is committed | goes on |
//! | fails, panics or is dropped | is aborted | fails as a whole |
//! | has met a conflict | runs again | runs again with the outer closure |
//!
//! Invariant: a closure's `Ok` reaches the caller only if its writes are committed, or will be with
//! the outer transaction.

use std::time::Duration;

use bytes::Bytes;

use super::state::End;
use super::{AttemptCore, Handle, Transaction};
use crate::transport::BoxFuture;
use crate::types::{Error, Result};

/// The longest pause between two attempts.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The present attempt of a closure. Dropping it ends the transaction, unless it has succeeded.
#[derive(Debug)]
pub struct Attempt {
    transaction: Transaction,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Own,
    Part,
    /// A part whose closure has returned `Ok`.
    DonePart,
}

impl Attempt {
    /// The first attempt of a new transaction.
    pub(super) fn of(transaction: Transaction) -> Attempt {
        Attempt { transaction, kind: Kind::Own }
    }

    /// The only attempt of a closure that is a part of `outer`.
    pub(super) fn inside(outer: &Transaction) -> Attempt {
        Attempt { transaction: outer.clone(), kind: Kind::Part }
    }

    /// The transaction for the closure.
    pub fn transaction(&self) -> Transaction {
        Transaction(self.transaction.0.clone(), Handle::Closure)
    }

    /// Commits or aborts after a run of the closure: `Some(true)` if it has succeeded, `None` if
    /// its time was over. Returns whether its result counts. If not, this is the next attempt.
    pub fn conclude(&mut self, is_ok: Option<bool>) -> BoxFuture<'_, Result<bool>> {
        self.conclude_noting(is_ok, Bytes::new())
    }

    /// As [`Attempt::conclude`], and keeps `note` with the idempotency key of the transaction.
    #[inline(never)]
    pub(crate) fn conclude_noting(
        &mut self,
        is_ok: Option<bool>,
        note: Bytes,
    ) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let transaction = &self.transaction;
            let end = transaction.0.state.lock().end.clone();
            let result = match (is_ok, end) {
                (None, _) => Err(transaction.fail(transaction.too_long())),
                (Some(false), _) if self.kind == Kind::Part => return Ok(true),
                (Some(true), _) if self.kind == Kind::Part => {
                    self.kind = Kind::DonePart;
                    return transaction.check_open().map(|()| true);
                }
                (_, Some(End::Failed(conflict @ Error::TransactionConflict { .. }))) => {
                    Err(conflict)
                }
                (Some(false), _) => transaction.check_name().await,
                (Some(true), _) => transaction.commit_noting(note).await,
            };
            match result {
                Err(Error::TransactionConflict { .. }) => {}
                result => return result.map(|()| true),
            }

            // Holds make most pauses needless.
            let AttemptCore { attempt, limit, client, .. } = &*transaction.0;
            if *attempt >= 3 {
                let env = client.router.env();
                let most = (Duration::from_millis(1) * 2_u32.pow((*attempt).min(8))).min(MAX_PAUSE);
                env.sleep(most.mul_f64(env.random_unit())).await;
            }
            if transaction.time_left().is_zero() {
                return Err(transaction.too_long());
            }
            self.transaction = transaction.next_attempt(*limit);
            Ok(false)
        })
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        match self.kind {
            Kind::Own => self.transaction.abort(),
            Kind::Part => {
                let reason = "a transaction inside it has not succeeded".into();
                self.transaction.fail(Error::TransactionEnded { reason });
            }
            Kind::DonePart => {}
        }
    }
}
