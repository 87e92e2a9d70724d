//! Clients take a lock in turns, and some of them do not release it. Some withdraw their claim
//! while they wait, and some make the tokens skip, as a restore does.
//!
//! A lease lasts its time from the moment at which it was granted, which is after the call. So a
//! client that counts from its call never relies on a lease that has ended, whatever the clocks
//! show.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use psdb_core::env::Task;
use psdb_core::internal::env::Instant;
use psdb_core::internal::protocol::MasterRequest;
use psdb_core::{Error, Lock, LockGuard};

use crate::{Setting, assert_no_mistake};

const CLIENTS: usize = 4;
const LEASE: Duration = Duration::from_secs(2);

/// What the lock protects. It records the holders that are inside, and the last token.
#[derive(Default)]
struct Protected {
    /// Each holder's token, and until when it relies on its lease.
    inside: Vec<(u64, Instant)>,
    last_token: u64,
    /// The highest floor for tokens that the masters have acknowledged.
    floor: u64,
}

impl Protected {
    fn enter(&mut self, now: Instant, token: u64, until: Instant) {
        let others: Vec<_> = self.inside.iter().filter(|(_, until)| *until > now).collect();
        assert!(others.is_empty(), "token {token} enters beside {others:?}");
        assert!(token > self.last_token, "token {token} after {}", self.last_token);
        self.last_token = token;
        self.inside.push((token, until));
    }

    fn leave(&mut self, token: u64) {
        self.inside.retain(|(inside, _)| *inside != token);
    }
}

/// The clients.
pub(crate) struct Holders(Vec<Task<()>>);

impl Holders {
    pub(crate) fn start(setting: &Setting) -> Holders {
        let protected = Arc::new(Mutex::new(Protected::default()));
        let clients = (0..CLIENTS).map(|_| {
            let setting = setting.clone();
            let protected = protected.clone();
            setting.world.clone().spawn(async move {
                let client = setting.new_client();
                while !setting.is_over() {
                    hold(&setting, client.lock("the/lock").ttl(LEASE), &protected).await;
                    if setting.world.random_below(10) == 0 {
                        skip_tokens(&setting, &protected).await;
                    }
                    setting.pause(200).await;
                }
            })
        });
        Holders(clients.collect())
    }

    pub(crate) async fn judge(self) {
        for task in self.0 {
            task.await.expect("no holder meets another");
        }
    }
}

async fn skip_tokens(setting: &Setting, protected: &Mutex<Protected>) {
    // This may be below the last token, which must not go back.
    let floor = (protected.lock().last_token + setting.world.random_below(100)).saturating_sub(10);
    let request = MasterRequest::SkipTokens { floor, database: None };
    if setting.ask_masters(&request, LEASE).await.inspect_err(assert_no_mistake).is_ok() {
        let mut protected = protected.lock();
        protected.floor = protected.floor.max(floor);
    }
}

/// Takes the lock if it is free, or waits for it and perhaps gives up.
async fn acquire(setting: &Setting, lock: Lock) -> Result<LockGuard, Error> {
    if setting.world.random_below(3) > 0 {
        return lock.acquire().await;
    }
    if setting.world.random_below(2) == 0 {
        let (waiting, patience) = (lock.wait(LEASE), setting.world.random_below(600));
        let acquired =
            setting.world.timeout(Duration::from_millis(patience), waiting.acquire()).await;
        return acquired
            .unwrap_or_else(|_| Err(Error::InvalidRequest { reason: "dropped".into() }));
    }
    let refusal = async {
        setting.pause(600).await;
        Error::PermissionDenied { user: "holder".into(), action: "acquire a lock".into() }
    };
    lock.wait(LEASE).acquire_unless(Box::pin(refusal)).await
}

/// Tries once to take the lock, and works for a while.
async fn hold(setting: &Setting, lock: Lock, protected: &Mutex<Protected>) {
    let env = setting.world.env();
    let until = env.instant() + LEASE;
    let floor = protected.lock().floor;
    let Ok(guard) = acquire(setting, lock).await else { return };
    assert!(guard.token() > floor, "token {} after a skip to {floor}", guard.token());
    let now = env.instant();
    if now >= until {
        return;
    }

    let token = guard.token();
    protected.lock().enter(now, token, until);
    // Some work takes longer than the lease.
    let longest = if setting.world.random_below(6) == 0 { 5_000 } else { 300 };
    setting.pause(longest).await;
    if setting.world.random_below(5) > 0 {
        protected.lock().leave(token);
        let _may_be_over = guard.release().await;
    }
}
