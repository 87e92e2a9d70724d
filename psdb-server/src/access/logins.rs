//! Checks passwords, and slows down those who guess them.
//!
//! After [`MAX_WRONG`] wrong passwords for one user from one address, further ones are refused
//! unseen for [`PAUSE`]. The address counts too, so that a stranger cannot lock out a user.
//!
//! Invariant: a login takes the same time for a user that does not exist.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use psdb::access::{hash_password, hash_password_with, is_password};
use psdb::internal::env::Instant;
use psdb::internal::env::lock::{Mutex, rank};
use psdb::internal::protocol::Hidden;
use psdb::{Error, Outcome, Timestamp};
use tokio::sync::Semaphore;

use super::bearer::sign_login;
use super::{Access, now};

/// How long a login is valid.
const LIFETIME: Duration = Duration::from_hours(12);
/// How many wrong passwords are allowed one after another.
const MAX_WRONG: u32 = 5;
/// How long further ones are refused.
const PAUSE: Duration = Duration::from_secs(30);
/// How many passwords are checked or hashed at the same time. Each needs 19 MiB and a processor.
const MAX_CHECKS: usize = 2;
/// How many users and addresses with wrong passwords are remembered.
const MAX_REMEMBERED: usize = 10_000;

/// The name in a login, and where the login came from.
type Guesser = (String, Option<IpAddr>);

/// The wrong passwords of a guesser: how many, and when the last one came.
type Wrong = (u32, Instant);

pub(super) struct Logins {
    wrong: Mutex<BTreeMap<Guesser, Wrong>, rank::Guesses>,
    checks: Arc<Semaphore>,
}

impl Default for Logins {
    fn default() -> Logins {
        Logins { wrong: Mutex::default(), checks: Arc::new(Semaphore::new(MAX_CHECKS)) }
    }
}

impl Logins {
    fn refusal(&self, guesser: &Guesser) -> Option<Error> {
        let (count, last) = *self.wrong.lock().get(guesser)?;
        let is_refused = count >= MAX_WRONG && Instant::now().elapsed_since(last) < PAUSE;
        is_refused.then(|| Error::Unauthenticated {
            reason: format!(
                "too many wrong passwords for user '{}': try again in {} s",
                guesser.0,
                PAUSE.as_secs()
            ),
        })
    }

    fn note_wrong(&self, guesser: Guesser) {
        let now = Instant::now();
        let mut wrong = self.wrong.lock();
        if wrong.len() >= MAX_REMEMBERED {
            wrong.retain(|_, (_, last)| now.elapsed_since(*last) < PAUSE);
        }
        // With that many guessers, the oldest are as good as any.
        if wrong.len() >= MAX_REMEMBERED {
            wrong.pop_first();
        }
        let (count, last) = wrong.entry(guesser).or_insert((0, now));
        *count = if now.elapsed_since(*last) < PAUSE { *count + 1 } else { 1 };
        *last = now;
    }
}

impl Access {
    /// Hashes a new password. This needs as much as a check, so it counts as one.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`] when the password is too short or too long.
    pub(crate) async fn hash(
        &self,
        password: &str,
        salt: Option<[u8; 16]>,
    ) -> Result<Hidden<String>, Error> {
        let password = password.to_owned();
        let permit = self.logins.checks.clone().acquire_owned().await;
        let hashed = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            hash_password_with(&password, salt)
        });
        hashed.await.unwrap_or_else(|stopped| {
            Err(Error::Internal { reason: stopped.to_string(), outcome: Outcome::NotApplied })
        })
    }

    /// Checks a password. Returns the token of the login, and how long it is valid.
    ///
    /// # Errors
    ///
    /// [`Error::Unauthenticated`] when the user or the password is wrong, or after too many wrong
    /// ones.
    pub(crate) async fn log_in(
        &self,
        user: &str,
        password: String,
        from: Option<IpAddr>,
    ) -> Result<(String, Duration), Error> {
        // A name that no user can have is not worth remembering.
        let name =
            if psdb::internal::types::validate_database_name(user).is_ok() { user } else { "" };
        let guesser = (name.to_owned(), from);
        if let Some(refusal) = self.logins.refusal(&guesser) {
            return Err(refusal);
        }

        let rules = self.rules().await?;
        let hash = rules.users.get(name).map(|record| record.password.0.clone());
        let permit = self.logins.checks.clone().acquire_owned().await;
        // Others may have guessed meanwhile.
        if let Some(refusal) = self.logins.refusal(&guesser) {
            return Err(refusal);
        }
        let checked = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            match hash {
                Some(hash) => is_password(&password, &hash),
                // This takes as long as a check.
                None => hash_password("no such user").is_err(),
            }
        });

        let expires_at = Timestamp(now().0 + LIFETIME.as_millis() as u64);
        let token = sign_login(&rules, name, expires_at);
        let is_correct = matches!(checked.await, Ok(true));
        match token.filter(|_| is_correct) {
            Some(token) => {
                self.logins.wrong.lock().remove(&guesser);
                Ok((token, LIFETIME))
            }
            None => {
                self.logins.note_wrong(guesser);
                Err(Error::Unauthenticated { reason: "the user or the password is wrong".into() })
            }
        }
    }
}
