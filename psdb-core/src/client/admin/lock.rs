//! Locks: leases that the masters grant in order, each with a fencing token.
//!
//! While a claim waits, the client sends it again and again under one request id. The masters hold
//! each request open until the lock is granted or the request's time is nearly over. The claim's
//! place in the queue is part of their metadata, so it survives a change of leader. The place is
//! good for 15 s, and a request in the second half of that time renews it.
//!
//! Invariant: however often a claim is sent, it is one claim, and it is granted at most once.
//!
//! **Not supported:** leases that renew themselves. A program that hangs should lose its locks.

use std::sync::Arc;
use std::time::Duration;

use crate::client::Client;
use crate::client::route::router::{RouterCore, attempts_before};
use crate::client::route::write_id::WriteId;
use crate::env::Instant;
use crate::metadata::PRESENCE_MILLIS;
use crate::protocol::calls::{self, Claim, MasterCall};
use crate::protocol::{LockInfo, LockLease, RequestOwner};
use crate::transport::BoxFuture;
use crate::types::{
    Error, Outcome, RequestId, Result, Timestamp, validate_lock_holder, validate_lock_name,
    validate_lock_ttl, validate_lock_wait,
};

/// How long a lease lasts by default.
const DEFAULT_TTL: Duration = Duration::from_secs(30);
/// The pause before a cancelled claim is withdrawn once more.
const SECOND_WITHDRAWAL_AFTER: Duration = Duration::from_secs(1);
/// The least silence that can cost a claim its place.
const RISKY_SILENCE: Duration = Duration::from_millis(PRESENCE_MILLIS / 2);

/// A lock by its name, and the options for acquiring it. Nothing is sent before the first request.
///
/// Locks are not reentrant: a client that holds a lock and acquires it again waits for itself.
#[derive(Clone, Debug)]
pub struct Lock {
    client: Client,
    name: String,
    holder: Option<String>,
    ttl: Duration,
    wait: Duration,
}

impl Client {
    /// The lock called `name`: 1 to 256 of `A-Z a-z 0-9 _ - / . :`. You do not create locks: any
    /// name is a lock that can be acquired.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    /// use psdb_core::Cluster;
    ///
    /// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let lock = cluster.client().lock("reports/nightly").ttl(Duration::from_secs(10));
    ///
    /// let mut guard = lock.acquire().await?;
    /// let busy = lock.acquire().await.expect_err("it is held, and would not wait");
    /// assert!(busy.is_conflict());
    ///
    /// // Send the token with each change of the resource, which refuses smaller ones than before.
    /// let first = guard.token();
    /// guard.renew().await?;
    /// assert_eq!(guard.token(), first);
    /// guard.release().await?;
    ///
    /// let next = lock.wait(Duration::from_secs(5)).acquire().await?;
    /// assert!(next.token() > first);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn lock(&self, name: &str) -> Lock {
        let client = self.clone();
        let name = name.to_owned();
        Lock { client, name, holder: None, ttl: DEFAULT_TTL, wait: Duration::ZERO }
    }

    /// Returns every lock that is held, sorted by name: its token, holder, lease and queue.
    ///
    /// The answer is linearizable. It may still have a lease that has just ended, until the masters
    /// record its end.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] when no master answers in time.
    ///
    /// # Examples
    ///
    /// ```
    /// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
    /// let cluster = psdb_core::Cluster::memory().await?;
    /// let guard = cluster.client().lock("jobs").holder("importer").acquire().await?;
    /// let locks = cluster.client().locks().await?;
    /// assert_eq!((locks.len(), locks[0].token), (1, guard.token()));
    /// assert_eq!(locks[0].holder, "importer");
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn locks(&self) -> Result<Vec<LockInfo>> {
        let deadline = self.router.deadline(self.timeout);
        self.router.ask_masters(calls::ListLocks {}, deadline).await
    }

    async fn change_lock<C: MasterCall>(
        &self,
        request: impl Fn(RequestId) -> C + Sync,
    ) -> Result<C::Response> {
        let deadline = self.router.deadline(self.timeout);
        self.router.command_masters_once(&request, deadline, self.idempotency_key).await
    }
}

impl Lock {
    /// Sets how long a lease lasts after it is granted or renewed: 100 ms to 24 h; 30 s by default.
    pub fn ttl(mut self, ttl: Duration) -> Lock {
        self.ttl = ttl;
        self
    }

    /// Sets how long to wait in the lock's queue, at most 24 h; by default it does not wait.
    pub fn wait(mut self, wait: Duration) -> Lock {
        self.wait = wait;
        self
    }

    /// Sets the name of the holder, which lists of locks show: 1 to 256 bytes; the client's number
    /// by default.
    pub fn holder(mut self, holder: impl Into<String>) -> Lock {
        self.holder = Some(holder.into());
        self
    }

    /// The lock's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Acquires the lock: at once if it is free, else when its turn comes in the queue, at most
    /// after the time of [`Lock::wait`].
    ///
    /// It costs one entry in the masters' log, and one more for each 7.5 s of waiting. The client's
    /// timeout applies to the masters' answers and not to the wait. Dropping the future withdraws
    /// the claim, also if it was granted in the meantime. Under an idempotency key it stays for a
    /// retry: its place for 5 to 15 s, and a lease until that ends.
    ///
    /// # Errors
    ///
    /// [`Error::LockHeld`] when the wait is over, [`Error::LockLimit`] when too many locks are held
    /// or too many claims wait, [`Error::LockNotHeld`] when the lease or the place in the queue was
    /// lost before the answer came, [`Error::InvalidName`] and [`Error::InvalidRequest`] for names
    /// and durations beyond their limits, [`Error::Unavailable`] when no master answers in time. If
    /// the outcome of an error is unknown, the lock may be held until the lease ends.
    pub async fn acquire(&self) -> Result<LockGuard> {
        self.acquire_unless(Box::pin(std::future::pending())).await
    }

    async fn claim_in_session(&self, id: &mut WriteId<'_>) -> Result<LockGuard> {
        match self.claim(id).await {
            // The masters do not know this client's session (any more). They look for the claim
            // first, so no claim of an earlier attempt exists, and a new id is safe.
            Err(Error::SessionEvicted { horizon, .. }) => {
                id.renew(horizon);
                self.claim(id).await
            }
            answer => answer,
        }
    }

    async fn claim(&self, id: &WriteId<'_>) -> Result<LockGuard> {
        let router = &self.client.router;
        let request = id.request;
        let client = request.client;
        let acquire = || calls::AcquireLock {
            request,
            name: self.name.clone(),
            holder: self.holder.clone().unwrap_or_else(|| format!("client-{:016x}", client.0)),
            ttl: self.ttl,
            wait: self.wait,
        };
        let last_deadline = router.deadline(self.wait + self.client.timeout);
        let mut attempts = attempts_before(self.client.idempotency_key);
        let begun = router.env().instant();
        let mut heard = begun;

        loop {
            // Each answer shows that there is a leader, so the next request has the full timeout.
            let deadline = router.deadline(self.client.timeout);
            let sent = router.env().instant();
            let answer = router.command_masters(acquire(), id.owner, deadline, &mut attempts).await;
            match answer.map_err(|error| self.name_loss(error, begun, heard))? {
                Claim::Granted(lease) => {
                    // An idempotency key is that of the claim, and not of a renewal or the release.
                    let lock = Lock { client: self.client.without_key(), ..self.clone() };
                    return Ok(LockGuard { lock, lease });
                }
                Claim::Queued { ahead } => {
                    heard = sent;
                    // From now on the lock may be granted, even if the answer does not arrive.
                    attempts.uncertain = true;
                    if router.has_passed(last_deadline) {
                        return Err(Error::DeadlineExceeded {
                            what: format!(
                                "lock '{}' (requests that come before: {ahead})",
                                self.name
                            ),
                            after: self.wait + self.client.timeout,
                            outcome: Outcome::Unknown,
                        });
                    }
                }
            }
        }
    }

    /// Tells a lost claim from the end of its wait. The masters keep nothing of a claim that has
    /// ended, and answer both alike. `heard` is when the last answered request was sent.
    fn name_loss(&self, error: Error, begun: Instant, heard: Instant) -> Error {
        let now = self.client.router.env().instant();
        let (waited, silence) = (now.elapsed_since(begun), now.elapsed_since(heard));
        // The masters count whole milliseconds, and their clocks may run a little faster.
        let is_early = waited + waited / 1_000 + Duration::from_millis(10) < self.wait;
        // Under a key, an earlier call may have begun the wait.
        let is_lost =
            is_early && (self.client.idempotency_key.is_none() || silence >= RISKY_SILENCE);
        match error {
            Error::LockHeld { name, holder, .. } if is_lost => {
                let reason = format!(
                    "the masters did not hear from this client or its node for up to {} ms, so it \
                     lost its place in the queue or missed its turn; '{holder}' holds the lock \
                     now; acquire it with a new request",
                    silence.as_millis()
                );
                Error::LockNotHeld { name, token: None, reason }
            }
            error => error,
        }
    }

    /// Renews the lease with this token: it ends one ttl from now, which may be sooner than before.
    ///
    /// Use it where you have the token and not the guard: in another process, or after a restart.
    ///
    /// # Errors
    ///
    /// [`Error::LockNotHeld`] when the lease is over or has another token,
    /// [`Error::Unavailable`] when no master answers in time.
    pub async fn renew(&self, token: u64) -> Result<LockLease> {
        validate_lock_name(&self.name)?;
        validate_lock_ttl(self.ttl)?;
        let name = || self.name.clone();
        let request = |request| calls::RenewLock { request, name: name(), token, ttl: self.ttl };
        self.client.change_lock(request).await
    }

    /// Ends the lease with this token; the next in the queue gets the lock at once.
    ///
    /// # Errors
    ///
    /// [`Error::LockNotHeld`] when the lease is over or has another token,
    /// [`Error::Unavailable`] when no master answers in time.
    pub async fn release(&self, token: u64) -> Result<()> {
        validate_lock_name(&self.name)?;
        let request = |request| calls::ReleaseLock { request, name: self.name.clone(), token };
        self.client.change_lock(request).await
    }
}

impl Lock {
    /// As [`Lock::acquire`], for a node whose user can lose its permission while it waits.
    ///
    /// # Errors
    ///
    /// Also the error of `refusal`, if that comes first. The claim is then withdrawn.
    pub async fn acquire_unless(&self, refusal: BoxFuture<'_, Error>) -> Result<LockGuard> {
        self.client.scope.check_alone("acquiring a lock")?;
        validate_lock_name(&self.name)?;
        self.holder.as_deref().map_or(Ok(()), validate_lock_holder)?;
        validate_lock_ttl(self.ttl)?;
        validate_lock_wait(self.wait)?;

        let id = self.client.router.masters_write_id(self.client.idempotency_key);
        let mut waiting =
            WaitingClaim { lock: self, id, is_open: self.client.idempotency_key.is_none() };
        let ended = tokio::select! {
            biased;
            refusal = refusal => Err(refusal),
            answer = self.claim_in_session(&mut waiting.id) => Ok(answer),
        };
        if ended.is_err() {
            waiting.withdrawal().send().await;
        }
        waiting.is_open = false;
        ended.flatten()
    }
}

/// A claim whose caller waits. It is withdrawn if the caller drops it.
struct WaitingClaim<'a> {
    lock: &'a Lock,
    id: WriteId<'a>,
    is_open: bool,
}

/// Ends a claim, whether it waits or holds its lock.
struct Withdrawal {
    router: Arc<RouterCore>,
    name: String,
    request: RequestId,
    owner: Option<RequestOwner>,
    timeout: Duration,
}

impl WaitingClaim<'_> {
    fn withdrawal(&self) -> Withdrawal {
        let Lock { client, name, .. } = self.lock;
        let (request, owner, timeout) = (self.id.request, self.id.owner, client.timeout);
        Withdrawal { router: client.router.core(), name: name.clone(), request, owner, timeout }
    }
}

impl Drop for WaitingClaim<'_> {
    fn drop(&mut self) {
        if !self.is_open {
            return;
        }
        let (withdrawal, router) = (self.withdrawal(), &self.lock.client.router);
        let under_way = router.stopping.subscribe();
        let withdraw = async move {
            withdrawal.send().await;
            drop(under_way);
            // The first one may have overtaken the claim.
            withdrawal.router.env().sleep(SECOND_WITHDRAWAL_AFTER).await;
            withdrawal.send().await;
        };
        if let Some(task) = router.env().try_spawn(withdraw) {
            task.detach();
        }
    }
}

impl Withdrawal {
    async fn send(&self) {
        let Withdrawal { router, name, request, owner, timeout } = self;
        let withdraw = calls::WithdrawClaim { request: *request, name: name.clone() };
        let (deadline, mut attempts) = (router.deadline(*timeout), attempts_before(None));
        if let Err(error) = router.command_masters(withdraw, *owner, deadline, &mut attempts).await
        {
            tracing::warn!(lock = name, %error, "a lock request was not withdrawn");
        }
    }
}

/// A lock that was acquired.
///
/// The guard alone does not protect anything. The lease ends at [`LockGuard::expires_at`] by the
/// masters' clocks, also while this process is paused, has no network or has a wrong clock. Then
/// the next holder gets a larger token. The [`LockGuard::token`] makes a lock safe: send it with
/// every change of the protected resource, and let the resource refuse a token below the highest it
/// has seen.
///
/// Dropping a guard does *not* release the lock, since a drop can neither wait nor fail; the lease
/// then ends by itself. Call [`LockGuard::release`].
#[must_use = "a lock is held until it is released or its lease is over"]
#[derive(Debug)]
pub struct LockGuard {
    lock: Lock,
    lease: LockLease,
}

impl LockGuard {
    /// The lock's name.
    pub fn name(&self) -> &str {
        &self.lock.name
    }

    /// The fencing token: larger than every earlier token of any lock.
    pub fn token(&self) -> u64 {
        self.lease.token
    }

    /// When the lease ends by the masters' time, as far as this guard knows.
    pub fn expires_at(&self) -> Timestamp {
        self.lease.expires_at
    }

    /// Renews the lease: it ends one ttl from now. The token stays the same.
    ///
    /// # Errors
    ///
    /// As [`Lock::renew`]. After [`Error::LockNotHeld`] another client may hold the lock.
    pub async fn renew(&mut self) -> Result<()> {
        self.lease = self.lock.renew(self.lease.token).await?;
        Ok(())
    }

    /// Ends the lease; the next in the queue gets the lock at once.
    ///
    /// # Errors
    ///
    /// As [`Lock::release`].
    pub async fn release(self) -> Result<()> {
        self.lock.release(self.lease.token).await
    }
}
