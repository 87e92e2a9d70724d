//! `lock acquire`, `lock renew`, `lock release` and `lock list`.
//!
//! A lease goes on after the command has ended. The user keeps the token, and any process can renew
//! or release the lock with it. A resource that the lock protects must check the token.

use std::time::Duration;

use psdb::internal::protocol::{LockInfo, LockLease};

use super::{Done, Runner};
use crate::command::Lock;
use crate::failure::Failure;
use crate::output::Json;
use crate::output::simple::table;
use crate::termination::GracefulStop;

impl Runner {
    pub(super) async fn lock(&mut self, lock: &Lock) -> Done {
        let client = self.client();
        let named = |name: &str, ttl: Option<Duration>| {
            ttl.into_iter().fold(client.lock(name), psdb::Lock::ttl)
        };
        match lock {
            Lock::Acquire { name, ttl, wait } => {
                let lock =
                    named(name, *ttl).holder(format!("psdb, process {}", std::process::id()));
                // A signal ends the process only after the claim is withdrawn.
                let (stop, mut is_stopped) = (GracefulStop::begin(), false);
                let stopped = Box::pin(async {
                    stop.asked().await;
                    is_stopped = true;
                    psdb::Error::Cancelled
                });
                let guard = lock.wait(wait.unwrap_or_default()).acquire_unless(stopped).await;
                if is_stopped {
                    return Err(Failure::Interrupted);
                }
                let guard = guard?;
                let lease = LockLease { token: guard.token(), expires_at: guard.expires_at() };
                self.lease_answer(name, "acquired", lease)
            }
            Lock::Renew { name, token, ttl } => {
                let lease = named(name, *ttl).renew(*token).await?;
                self.lease_answer(name, "renewed", lease)
            }
            Lock::Release { name, token } => {
                client.lock(name).release(*token).await?;
                let text = format!("Lock '{name}' released");
                self.output.answer("lock", &text, vec![("lock", Json::text(name))])
            }
            Lock::List => {
                let locks = client.locks().await?;
                let rows: Vec<_> = locks.iter().map(row).collect();
                let text = table(&["lock", "token", "holder", "expires_at", "waiting"], &rows);
                let objects = locks.iter().map(object).collect();
                self.output.answer("lock", &text, vec![("locks", Json::List(objects))])
            }
        }
    }

    /// Answers `acquire` and `renew`. `action` is the participle, such as `acquired`.
    fn lease_answer(&mut self, name: &str, action: &str, lease: LockLease) -> Done {
        let text = format!("Lock '{name}' {action}, token {}", lease.token);
        let fields = vec![
            ("lock", Json::text(name)),
            ("token", lease.token.into()),
            ("expires_at", Json::text(lease.expires_at.to_string())),
        ];
        self.output.answer("lock", &text, fields)
    }
}

fn row(lock: &LockInfo) -> Vec<String> {
    vec![
        lock.name.clone(),
        lock.token.to_string(),
        lock.holder.clone(),
        lock.expires_at.to_string(),
        lock.waiting.to_string(),
    ]
}

fn object(lock: &LockInfo) -> Json {
    Json::Object(vec![
        ("name", Json::text(&lock.name)),
        ("token", lock.token.into()),
        ("holder", Json::text(&lock.holder)),
        ("granted_at", Json::text(lock.granted_at.to_string())),
        ("expires_at", Json::text(lock.expires_at.to_string())),
        ("waiting", lock.waiting.into()),
    ])
}
