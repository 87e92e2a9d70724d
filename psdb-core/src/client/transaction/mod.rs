//! Transactions: reads and writes of any documents that happen at one moment, or not at all.
//!
//! ```text
//! read, without locks ─► keep the writes here ─► every shard votes ─► conflict? again, with holds
//! ```
//! A first attempt takes no hold. A later one first queues for what the earlier ones have touched,
//! in the order of the shards. So the writers of a busy document take turns (`holds`).
//!
//! Invariants:
//! 1. The caller never gets an answer from a state that did not exist (`read`).
//! 2. Nothing is sent that changes a document before the commit, so an attempt can be dropped.
//! 3. The calls of an attempt take turns, and none begins after its end. A write that needs several
//!    requests keeps its turn for all of them.
//!
//! **See also:** `docs/internals/decisions/0036-votes-are-the-decision.md`.

mod attempt;
mod claims;
mod commit;
mod each;
pub(super) mod holds;
mod name;
mod own_values;
mod read;
mod state;
mod unread;
mod write;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::route::router::Router;
use super::scope::Scope;
use super::{Client, Database};
use crate::env::lock::{Mutex, rank};
use crate::env::{Instant, Wait as _};
use crate::protocol::{TransactionRequest, shard_calls};
use crate::types::{Error, Limits, Result, ShardId};
use holds::Took;
use state::{AttemptState, End};

pub use attempt::Attempt;
pub(crate) use each::Overwrite;
pub(crate) use name::Name;
pub use name::TransactionOutcome;
pub(crate) use write::Editing;

/// The reason of a conflict with a change of definitions.
const REDEFINED: &str = "the constraints of one of its databases have changed";

/// A transaction. Clones are the same one; dropping the last aborts it.
///
/// [`Client::transaction`] runs a closure with one, and [`Client::begin`] returns one.
#[derive(Clone)]
pub struct Transaction(Arc<AttemptCore>, Handle);

/// Who has a clone of a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Handle {
    /// The one who commits it.
    Owner,
    /// A closure. It ends the transaction by its result.
    Closure,
    /// A call that has the turn.
    Call,
}

/// The turn of a call; `None` inside a call that has it already.
type Turn<'a> = Option<tokio::sync::MutexGuard<'a, ()>>;

struct AttemptCore {
    /// Outside any scope, and without the idempotency key.
    client: Client,
    name: Option<Name>,
    /// How many attempts came before this one.
    attempt: u32,
    /// The timeout, and its deadline.
    limit: (Duration, Instant),
    took: Took,
    holder: u64,
    turn: tokio::sync::Mutex<()>,
    state: Mutex<AttemptState, rank::TransactionState>,
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transaction").field("is_open", &self.is_open()).finish_non_exhaustive()
    }
}

impl Client {
    /// Runs a closure as a transaction, and commits it if it returns `Ok`. All its reads and writes
    /// happen at one moment, over any databases and shards, or none of its writes does.
    ///
    /// After a conflict the closure runs again, so it should have no other effects. It never sees a
    /// state that did not exist. All runs together have the timeout of this client. To give the
    /// transaction an idempotency key, call [`Client::named`] first.
    ///
    /// On [`Transaction::client`] the closure runs once, as a part of that transaction. If it
    /// fails, the whole transaction does.
    ///
    /// # Errors
    ///
    /// That of the closure; nothing is written then. [`Error::UniqueViolation`],
    /// [`Error::RuleViolated`], [`Error::TransactionLimit`], [`Error::TransactionTimeout`],
    /// [`Error::TransactionApplied`]. After
    /// [`Error::Unavailable`], [`Error::outcome`] says whether it may be committed.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let client = Cluster::memory().await?.client();
    /// let stock = client.create_database("stock").await?;
    /// let orders = client.create_database("orders").await?;
    /// let lamp = stock.insert_one(&json!({"_id": "lamp", "left": 3})).await?.id;
    ///
    /// let order = client.transaction(async |tx| {
    ///     stock.within(&tx).update_one(&lamp, "lambda d: {'left': d['left'] - 1}").await?;
    ///     orders.within(&tx).insert_one(&json!({"item": "lamp"})).await
    /// });
    /// assert!(orders.get(&order.await?.id).await?.is_some());
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn transaction<T>(
        &self,
        run: impl AsyncFnOnce(Transaction) -> Result<T> + Clone,
    ) -> Result<T> {
        self.try_transaction(run).await
    }

    /// As [`Client::transaction`], for a closure with an error type of your own.
    ///
    /// # Errors
    ///
    /// As [`Client::transaction`].
    pub async fn try_transaction<T, E: From<Error>>(
        &self,
        run: impl AsyncFnOnce(Transaction) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        let mut attempt = Attempt::first(self)?;
        loop {
            let transaction = attempt.transaction();
            let time = transaction.time_left();
            let ran = self.router.env().timeout(time, run.clone()(transaction)).await.ok();
            if attempt.conclude(ran.as_ref().map(Result::is_ok)).await?
                && let Some(result) = ran
            {
                return result;
            }
        }
    }

    /// As [`Client::transaction`], without `async`: the closure uses [`crate::Wait`].
    ///
    /// # Errors
    ///
    /// As [`Client::transaction`]. The timeout cannot interrupt the closure, but ends the
    /// transaction.
    ///
    /// # Panics
    ///
    /// Inside an async runtime, as [`crate::Wait::wait`] does.
    pub fn transaction_blocking<T>(
        &self,
        mut run: impl FnMut(Transaction) -> Result<T>,
    ) -> Result<T> {
        let mut attempt = Attempt::first(self)?;
        loop {
            let result = run(attempt.transaction());
            if attempt.conclude(Some(result.is_ok())).wait()? {
                return result;
            }
        }
    }

    /// Begins a transaction that you commit yourself; nothing is sent yet. It has
    /// [`Limits::TRANSACTION_TIME`].
    ///
    /// Prefer [`Client::transaction`], which also runs it again after a conflict. Inside another
    /// transaction or a snapshot, all calls of the new one fail.
    pub fn begin(&self) -> Transaction {
        let transaction = self.begin_within(Limits::TRANSACTION_TIME);
        if let Err(refusal) = self.scope.check_alone("`begin`") {
            transaction.fail(refusal);
        }
        transaction
    }

    fn begin_within(&self, limit: Duration) -> Transaction {
        let client = Client { idempotency_key: None, ..self.in_scope(Scope::Plain) };
        let name = self.idempotency_key.map(|key| Name { key });
        Transaction::new(
            client,
            name,
            (0, Took::default()),
            (limit, self.router.deadline(limit)),
            AttemptState::default(),
        )
    }
}

impl Attempt {
    /// The first attempt of [`Client::transaction`], for a front end that runs the closure itself.
    pub fn first(client: &Client) -> Result<Attempt> {
        match &client.scope {
            Scope::Transaction(outer) if client.idempotency_key.is_none() => {
                Ok(Attempt::inside(outer))
            }
            Scope::Transaction(_) => Err(Error::InvalidRequest {
                reason: "a transaction inside another one cannot have a name".into(),
            }),
            scope => {
                scope.check_alone("a transaction")?;
                Ok(Attempt::of(client.begin_within(client.timeout.min(Limits::TRANSACTION_TIME))))
            }
        }
    }
}

impl Transaction {
    pub(crate) fn is_same(&self, other: &Transaction) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn new(
        client: Client,
        name: Option<Name>,
        (attempt, took): (u32, Took),
        limit: (Duration, Instant),
        mut state: AttemptState,
    ) -> Transaction {
        state.began = Some(client.router.env().instant());
        let (holder, state) = (client.router.env().random_u64(), Mutex::new(state));
        let turn = tokio::sync::Mutex::default();
        let shared = AttemptCore { client, name, attempt, limit, took, holder, turn, state };
        Transaction(Arc::new(shared), Handle::Owner)
    }

    /// A database inside this transaction. It has the methods of any database, and shows the
    /// transaction's own writes. [`Database::within`] does the same and keeps the type of
    /// documents.
    ///
    /// A write that is refused, for example with [`Error::DocumentExists`], does not end the
    /// transaction. Indexes and rules cannot be changed in it.
    pub fn database(&self, name: &str) -> Database {
        self.0.client.database(name).within(self)
    }

    /// A client whose [`Client::database`] returns databases inside this transaction, and whose
    /// transactions are parts of it. It refuses changes that a transaction cannot take back, such
    /// as deleting a database.
    pub fn client(&self) -> Client {
        self.0.client.in_scope(Scope::Transaction(self.clone()))
    }

    /// Commits the transaction. A second call returns the same result.
    ///
    /// # Errors
    ///
    /// [`Error::TransactionConflict`]: run it again, with [`Transaction::again`].
    /// [`Error::TransactionEnded`] after [`Transaction::abort`]. [`Error::InvalidRequest`] in a
    /// closure, which commits by returning `Ok`. Otherwise as [`Client::transaction`].
    pub async fn commit(&self) -> Result<()> {
        if self.1 != Handle::Owner {
            self.check_open()?;
            let reason = "a closure commits its transaction by returning Ok".into();
            return Err(Error::InvalidRequest { reason });
        }
        self.commit_noting(Bytes::new()).await
    }

    /// Ends the transaction without a change. Does nothing after its commit has begun.
    pub fn abort(&self) {
        self.end(End::Aborted);
    }

    /// Begins the next attempt after [`Error::TransactionConflict`]. Other writers of the documents
    /// that this one has touched wait for it, for up to two seconds. So it is likely to succeed.
    #[must_use]
    pub fn again(&self) -> Transaction {
        self.abort();
        let limit = Limits::TRANSACTION_TIME;
        self.next_attempt((limit, self.router().deadline(limit)))
    }

    /// Whether it can still be used.
    pub fn is_open(&self) -> bool {
        self.0.state.lock().end.is_none() && !self.time_left().is_zero()
    }

    /// About how many bytes of memory it takes now.
    pub fn size_bytes(&self) -> usize {
        self.0.state.lock().size_bytes()
    }

    fn next_attempt(&self, limit: (Duration, Instant)) -> Transaction {
        let AttemptCore { client, name, attempt, state, .. } = &*self.0;
        let mut next = AttemptState::default();
        let now = client.router.env().instant();
        let took = {
            let state = state.lock();
            next.touched = state.touched.clone();
            self.0.took.then(now.elapsed_since(state.began.unwrap_or(now)))
        };
        Transaction::new(client.clone(), *name, (attempt.saturating_add(1), took), limit, next)
    }

    fn router(&self) -> &Arc<Router> {
        &self.0.client.router
    }

    fn time_left(&self) -> Duration {
        self.router().time_left(self.0.limit.1)
    }

    /// The deadline of a request that begins now.
    fn next_deadline(&self) -> Instant {
        self.router().deadline(self.0.client.timeout).min(self.0.limit.1)
    }

    fn too_long(&self) -> Error {
        Error::TransactionTimeout { limit: self.0.limit.0, conflicts: self.0.attempt }
    }

    /// Waits until no other call of the transaction is under way. The first takes the holds.
    async fn turn(&self) -> Result<Turn<'_>> {
        let turn = if self.1 == Handle::Call { None } else { Some(self.0.turn.lock().await) };
        self.check_open()?;
        let is_plain = self.0.attempt == 0 && self.0.name.is_none();
        if !is_plain && !self.0.state.lock().has_begun {
            Box::pin(self.prepare_attempt()).await?;
            let now = self.router().env().instant();
            let mut state = self.0.state.lock();
            (state.has_begun, state.began) = (true, Some(now));
        }
        Ok(turn)
    }

    /// As [`Transaction::turn`], for a call that is made of other calls. It makes them with the
    /// returned clone, so nothing comes between them.
    pub(crate) async fn long_turn(&self) -> Result<(Transaction, Turn<'_>)> {
        Ok((Transaction(self.0.clone(), Handle::Call), self.turn().await?))
    }

    async fn prepare_attempt(&self) -> Result<()> {
        let AttemptCore { name, attempt, holder, took, .. } = *self.0;
        let (router, deadline) = (self.router(), self.next_deadline());
        if name.is_some_and(|name| name.key.is_retry()) {
            self.check_name().await.map_err(|error| self.fail(error))?;
        }

        let (time, drains) = (holds::hold_time(attempt).max(2 * took.last), attempt > 1);
        let touched = self.0.state.lock().touched.clone();
        for (shard, reads) in touched {
            let wanted = reads.iter().map(|reads| holds::documents(reads, attempt, took));
            let documents: Vec<_> =
                wanted.filter(|it| it.is_wide() || !it.keys.is_empty()).collect();
            if documents.is_empty() {
                continue;
            }
            self.0.state.lock().held.push(shard);
            let queue = shard_calls::Queue { holder, documents, time, drains };
            router.await_turn(shard, queue, deadline).await.map_err(Error::not_applied)?;
        }
        Ok(())
    }

    /// Fails if a transaction with its idempotency key is committed. A closure that has been
    /// applied may fail when it runs again, and must not hide that.
    async fn check_name(&self) -> Result<()> {
        let Some(name) = self.0.name else { return Ok(()) };
        let deadline = self.router().deadline(self.0.client.timeout);
        match name.outcome(self.router(), false, deadline).await {
            Ok(Some(_)) => Err(Error::TransactionApplied),
            Err(error) if name.key.is_retry() => Err(error.unsettled()),
            Ok(None) | Err(_) => Ok(()),
        }
    }

    fn check_open(&self) -> Result<()> {
        let end = self.0.state.lock().end.clone();
        let reason = match end {
            None if self.time_left().is_zero() => return Err(self.fail(self.too_long())),
            None => return Ok(()),
            Some(End::Failed(error)) => return Err(error),
            Some(End::Aborted) => "it was aborted",
            Some(End::Committed(Ok(()))) => "it was committed",
            Some(End::Committing | End::Committed(Err(_))) => "its commit was called",
        };
        Err(Error::TransactionEnded { reason: reason.into() })
    }

    /// The conflict that an error of a shard means, if another attempt may not get it.
    fn as_conflict(&self, error: &Error) -> Option<Error> {
        match error {
            Error::TransactionConflict { .. } => Some(error.clone()),
            _ => {
                let reason = match error {
                    Error::DatabaseGone { database } if !database.is_hidden() => {
                        "one of its databases was deleted"
                    }
                    Error::DatabaseGone { .. } | Error::Unclaimed => REDEFINED,
                    Error::Resharded => "one of its databases was resharded",
                    _ => return None,
                };
                let names: Vec<String> = self.0.state.lock().routes.keys().cloned().collect();
                for name in &names {
                    self.router().forget(name);
                }
                Some(Error::conflict(reason))
            }
        }
    }

    /// Ends the attempt with an error, and returns that.
    fn fail(&self, error: Error) -> Error {
        self.end(End::Failed(error.clone()));
        error
    }

    fn end(&self, end: End) {
        let mut state = self.0.state.lock();
        if state.end.is_none() {
            let held = state.finish(end);
            drop(state);
            self.0.release(held);
        }
    }
}

impl AttemptCore {
    fn release(&self, held: Vec<ShardId>) {
        for shard in held {
            self.client.router.notify(
                shard,
                None,
                TransactionRequest::Release { holder: self.holder },
            );
        }
    }
}

impl Drop for AttemptCore {
    fn drop(&mut self) {
        let held = std::mem::take(&mut self.state.get_mut().held);
        self.release(held);
    }
}
