//! Answers requests about locks, and ends leases when their time is over.
//!
//! ```text
//! Acquire ─► is its claim known? ─ no ─► propose it, with its request id
//!                │ yes                     │
//!                ▼                         ▼
//!           look up the claim ─► it holds the lock: Granted
//!                             ─► it is gone: an error
//!                             ─► it waits: look again when the metadata change;
//!                                          Queued, shortly before the client's timeout
//! ```
//!
//! While a claim waits, its client repeats the request with the same request id (a long poll). The
//! leader keeps only the open request. The place in the queue is in the metadata, so the claim
//! keeps it when the leader fails, and the client asks the next leader.
//!
//! The leader measures the time of leases with its monotonic clock, starting from the time in the
//! metadata. Dates such as `expires_at` are estimates for people.
//!
//! Invariants:
//! 1. Whatever a client is told about a claim was committed before.
//! 2. A claim is looked up before it is proposed, and proposed only with its own request id. So a
//!    late message cannot put it into the queue a second time.
//!
//! **See also:** `metadata/locks.rs`, the state of locks.

use std::sync::Arc;
use std::time::Duration;

use super::Core;
use super::retries::{ClientWrite, Sender};
use super::service::{Answer, incomplete};
use crate::env::Instant;
use crate::metadata::{
    ClaimState, Command, LockAnswer, LockCommand, Metadata, PRESENCE_MILLIS, Response,
};
use crate::protocol::{
    LockClaim, LockInfo, LockLease, LockRequest, LockResponse, TokenMark, clock_floor,
};
use crate::raft::{ProposeError, ScopedId};
use crate::types::{
    Error, Feature, Term, Timestamp, validate_lock_holder, validate_lock_name, validate_lock_ttl,
    validate_lock_wait,
};

/// How long a proposal may take that no client waits for.
const EXPIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// On the leader, proposes the end of leases and of waits when their time is over.
///
/// This may come late or twice: every command about a lock first ends what is over on that lock.
pub(super) async fn expire_when_due(core: Arc<Core>) {
    loop {
        let pause = if core.group.leads() { core.expire_due().await } else { core.options.tick };
        core.env.sleep(pause).await;
    }
}

impl Core {
    /// Ends the leases and waits that are over now. Returns how long to wait before the next call.
    async fn expire_due(&self) -> Duration {
        let tick = self.options.tick;
        let Some(due) = self.group.state().next_lock_due() else { return tick };
        let left = due.0.saturating_sub(self.lease_now().0);
        if left > 0 {
            return Duration::from_millis(left).min(tick);
        }

        match self.change_locks(None, LockCommand::Expire, EXPIRE_TIMEOUT).await {
            Ok(_done) => Duration::from_millis(1),
            Err(error) => {
                tracing::debug!(master = %self.options.name, %error, "leases were not ended");
                tick
            }
        }
    }

    /// Answers one request about locks. The caller has passed the read barrier.
    pub(super) async fn lock(
        &self,
        metadata: &Metadata,
        request: LockRequest,
        sender: Sender,
        timeout: Duration,
    ) -> Answer<LockResponse> {
        match request {
            LockRequest::Acquire { request, name, holder, ttl, wait } => {
                validate_lock_name(&name)?;
                validate_lock_holder(&holder)?;
                validate_lock_ttl(ttl)?;
                validate_lock_wait(wait)?;

                // The answer has to arrive before the client's timeout.
                let until = self.env.instant() + timeout / 3 * 2;
                let write = sender.write(request);
                let mut claim = Core::claim_of(metadata, &name, &write.id);
                let command = LockCommand::Acquire {
                    name: name.clone(),
                    claim,
                    holder,
                    ttl_millis: millis(ttl),
                    wait_millis: millis(wait),
                };
                let mut first_answer = None;
                if metadata.lock_claim(&name, claim).is_some() {
                    self.check_retry(write, &Command::Lock(command))?;
                } else {
                    first_answer = Some(self.change_locks(Some(write), command, timeout).await?);
                    // An earlier attempt may have come first.
                    claim = Core::claim_of(&self.group.state(), &name, &write.id);
                }
                self.keep_place(&name, claim, timeout).await.map_err(claim_error)?;
                self.await_claim(&name, claim, first_answer, until).await.map_err(claim_error)
            }
            LockRequest::Renew { request, name, token, ttl } => {
                validate_lock_name(&name)?;
                validate_lock_ttl(ttl)?;
                let command = LockCommand::Renew { name, token, ttl_millis: millis(ttl) };
                match self.change_locks(Some(sender.write(request)), command, timeout).await? {
                    LockAnswer::Granted(lease) => Ok(LockResponse::Granted(self.with_date(lease))),
                    _ => Err(Error::unexpected_response("the metadata").into()),
                }
            }
            LockRequest::Release { request, name, token } => {
                validate_lock_name(&name)?;
                let command = LockCommand::Release { name, token };
                self.change_locks(Some(sender.write(request)), command, timeout).await?;
                Ok(LockResponse::Released)
            }
            LockRequest::List => {
                let with_dates = |lock: LockInfo| LockInfo {
                    granted_at: self.date(lock.granted_at),
                    expires_at: self.date(lock.expires_at),
                    ..lock
                };
                Ok(LockResponse::Locks(metadata.locks().map(with_dates).collect()))
            }
        }
    }

    /// The last fencing token, and the date.
    pub(super) fn token_mark(&self) -> TokenMark {
        TokenMark { token: self.group.state().last_lock_token(), time: self.env.now() }
    }

    /// Makes all later tokens larger than `floor`. For the restore of one database, it must not be
    /// ahead of the clock.
    pub(super) async fn skip_tokens(
        &self,
        floor: u64,
        is_for_one: bool,
        timeout: Duration,
    ) -> Answer<()> {
        check_floor(floor, is_for_one.then(|| self.env.now()))?;
        self.require(Feature::Base, timeout).await?;
        self.propose(&Command::SkipTokens { floor }, timeout).await?;
        Ok(())
    }

    /// Ends the claim of `request` to the lock `name`.
    pub(super) async fn withdraw_claim(
        &self,
        request: ScopedId,
        name: String,
        timeout: Duration,
    ) -> Answer<()> {
        validate_lock_name(&name)?;
        let claim = Core::claim_of(&self.group.state(), &name, &request);
        let time = self.measured_lease_time();
        self.propose(&Command::WithdrawClaim { time, name, claim }, timeout).await?;
        Ok(())
    }

    /// The claim that a request makes to the lock `name`. It belongs to the request's user, unless
    /// it was made before request ids had scopes.
    fn claim_of(metadata: &Metadata, name: &str, request: &ScopedId) -> LockClaim {
        let earlier = LockClaim::from(&request.id);
        if metadata.lock_claim(name, earlier).is_some() {
            return earlier;
        }
        LockClaim::from(&request.in_scope())
    }

    /// Waits until a proposed claim is granted or gone, but at most until `until`.
    ///
    /// `first_answer` is the answer to the proposal, if this request has made it.
    async fn await_claim(
        &self,
        name: &str,
        claim: LockClaim,
        first_answer: Option<LockAnswer>,
        until: Instant,
    ) -> Answer<LockResponse> {
        // Watch before the first look, so that no change between the two is missed.
        let mut changes = self.group.watch();
        loop {
            if !self.group.leads() {
                let leader = self.group.status().leader.map(|(_, address)| address);
                return Err(ProposeError::NotLeader(leader));
            }

            let metadata = self.group.state();
            let ahead = match metadata.lock_claim(name, claim) {
                Some(ClaimState::Held(lease)) => {
                    return Ok(LockResponse::Granted(self.with_date(lease)));
                }
                Some(ClaimState::Waiting { ahead, .. }) => ahead,
                None => return Err(self.lost_claim(&metadata, name, first_answer.as_ref()).into()),
            };

            let left = until.elapsed_since(self.env.instant());
            match self.env.timeout(left, changes.changed()).await {
                Ok(Some(_status)) => {}
                Ok(None) | Err(_) => return Ok(LockResponse::Queued { ahead }),
            }
        }
    }

    /// Notes in the metadata that the claim's client still asks, unless that was noted recently.
    /// Otherwise the claim would lose its place.
    async fn keep_place(&self, name: &str, claim: LockClaim, timeout: Duration) -> Answer<()> {
        let known = self.group.state().lock_claim(name, claim);
        let Some(ClaimState::Waiting { keep_by, .. }) = known else { return Ok(()) };
        if keep_by.0.saturating_sub(self.lease_now().0) < PRESENCE_MILLIS / 2 {
            let command = LockCommand::KeepPlace { name: name.into(), claim };
            self.change_locks(None, command, timeout).await?;
        }
        Ok(())
    }

    /// The error of a claim that was proposed but neither waits nor holds the lock.
    fn lost_claim(
        &self,
        metadata: &Metadata,
        name: &str,
        first_answer: Option<&LockAnswer>,
    ) -> Error {
        if let Some(LockAnswer::Granted(LockLease { token, expires_at })) = first_answer {
            let expires_at = self.date(*expires_at);
            let reason = format!(
                "it was granted, but its lease ended at {expires_at}, before the answer could be \
                 fetched; acquire it again, with a longer ttl"
            );
            return Error::LockNotHeld { name: name.into(), token: Some(*token), reason };
        }

        match metadata.lock(name) {
            Some(lock) => Error::LockHeld {
                name: lock.name,
                holder: lock.holder,
                token: lock.token,
                left_millis: lock.expires_at.0.saturating_sub(self.lease_now().0),
            },
            None => Error::LockNotHeld {
                name: name.into(),
                token: None,
                reason: format!(
                    "its wait ended, its lease did, or its client was not heard for \
                     {PRESENCE_MILLIS} ms; no client holds the lock now, so acquire it again"
                ),
            },
        }
    }

    /// Proposes a change of locks, with the current lease time.
    async fn change_locks(
        &self,
        write: Option<ClientWrite>,
        command: LockCommand,
        timeout: Duration,
    ) -> Answer<LockAnswer> {
        let command = match self.measured_lease_time() {
            Some(time) => Command::LockAt { time, command },
            None => Command::Lock(command),
        };
        let response = match write {
            Some(write) => self.propose_once(write, &command, timeout).await?,
            None => self.propose(&command, timeout).await?,
        };
        match response {
            Response::Lock(LockAnswer::Failed(error)) => Err(error.into()),
            Response::Lock(answer) => Ok(answer),
            _ => Err(Error::unexpected_response("the metadata").into()),
        }
    }
}

/// The clock for the time of leases, which the leader starts in each of its terms.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseClock {
    /// The term it leads in.
    term: Term,
    /// The lease time when it was started.
    from: Timestamp,
    /// The moment when it was started.
    since: Instant,
}

impl Core {
    /// The lease time now, as this master measures it; `None` while leases are judged by clocks.
    ///
    /// It starts from the time in the metadata. So a lease that began under an earlier leader may
    /// last up to its whole length again.
    fn measured_lease_time(&self) -> Option<Timestamp> {
        let replicated = self.group.state().lease_time()?;
        let term = self.group.status().term;
        let now = self.env.instant();
        let mut clock = self.lease_clock.lock();
        let clock = match &mut *clock {
            Some(clock) if clock.term == term => clock,
            other => other.insert(LeaseClock { term, from: replicated, since: now }),
        };
        Some(Timestamp(clock.from.0.saturating_add(millis(now.elapsed_since(clock.since)))))
    }

    /// The time that leases are judged by now.
    fn lease_now(&self) -> Timestamp {
        self.measured_lease_time().unwrap_or_else(|| self.env.now())
    }

    /// Converts lease time to a date, by the current clock.
    fn date(&self, time: Timestamp) -> Timestamp {
        let now = self.env.now().0;
        let lease_now = self.lease_now().0;
        Timestamp(if time.0 >= lease_now {
            now.saturating_add(time.0 - lease_now)
        } else {
            now.saturating_sub(lease_now - time.0)
        })
    }

    fn with_date(&self, lease: LockLease) -> LockLease {
        LockLease { expires_at: self.date(lease.expires_at), ..lease }
    }
}

/// Checks a floor for tokens. It must not be ahead of the clock, if one is given.
fn check_floor(floor: u64, clock: Option<Timestamp>) -> Result<(), Error> {
    let highest = clock.map_or(TokenMark::HIGHEST_FLOOR, clock_floor);
    if floor <= highest {
        return Ok(());
    }
    let reason = format!("fencing tokens cannot skip to {floor}; the limit is {highest}");
    Err(Error::InvalidRequest { reason })
}

/// The error of a request whose claim was proposed.
///
/// The claim is in effect. The name of another leader alone would mean that nothing was done, so
/// this case becomes an error with an unknown outcome.
fn claim_error(error: ProposeError) -> ProposeError {
    match error {
        ProposeError::NotLeader(_) => incomplete(error),
        failed => failed,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
