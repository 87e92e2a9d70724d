//! A link to one address: it connects when a caller needs it, and again after the connection is
//! lost.
//!
//! ```text
//!          wanted            connected
//!  Idle ───────────► Dialing ─────────► Open
//!   ▲                  │ failed           │ lost
//!   │   after a pause  ▼                  │
//!   ├─────────────── Failed               │
//!   └─────────────────────────────────────┘
//! ```
//! Callers wait while the link connects. After a failure there is a pause, in which callers fail at
//! once, so that they can try another node. One task connects for all callers, so a caller that
//! gives up does not stop it.
//!
//! **See also:** `dialer` keeps the links.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use psdb_core::Address;
use psdb_core::env::{Env, Task};
use psdb_core::internal::transport::{Message, TransportError};
use tokio::sync::{Notify, watch};

use super::connection::{self, Connection};
use super::handshake::Acquaintance;
use super::protection::{DialFailure, Protection};

/// The pause after the first failed attempt; it doubles from there.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
/// The longest pause between two attempts.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone)]
enum LinkPhase {
    Idle,
    Dialing,
    Open(Connection),
    Failed(DialFailure),
}

/// A link to one address.
pub(super) struct Link {
    env: Env,
    wanted: Arc<Notify>,
    state: watch::Receiver<LinkPhase>,
    _driver: Task<()>,
}

/// The task that connects.
struct Driver {
    env: Env,
    own: Arc<dyn Acquaintance>,
    protection: Protection,
    address: Address,
    /// The peer address of the node that must answer; empty for any node.
    expected: String,
    wanted: Arc<Notify>,
    state: watch::Sender<LinkPhase>,
}

impl Link {
    /// A link to `address` that is not connected yet.
    pub(super) fn new(
        env: &Env,
        own: &Arc<dyn Acquaintance>,
        protection: &Protection,
        address: &Address,
        expected: &str,
    ) -> Link {
        let wanted = Arc::new(Notify::new());
        let (sender, state) = watch::channel(LinkPhase::Idle);
        let driver = Driver {
            env: env.clone(),
            own: own.clone(),
            protection: protection.clone(),
            address: address.clone(),
            expected: expected.to_owned(),
            wanted: wanted.clone(),
            state: sender,
        };
        Link { env: env.clone(), wanted, state, _driver: env.spawn(driver.run()) }
    }

    /// Sends `message` for the node at `to`.
    pub(super) async fn call(
        &self,
        to: &Address,
        message: Message,
    ) -> Result<Bytes, TransportError> {
        // A link that is in use connects again as soon as it has lost its connection.
        self.wanted.notify_one();
        let state = self.state.borrow().clone();
        if let LinkPhase::Open(connection) = state {
            return connection.call(to, message).await;
        }
        Box::pin(self.connect_and_call(to, message)).await
    }

    async fn connect_and_call(
        &self,
        to: &Address,
        mut message: Message,
    ) -> Result<Bytes, TransportError> {
        let begin = self.env.instant();
        let reason = match self.env.timeout(message.timeout, self.connection()).await {
            Ok(Ok(connection)) => {
                let passed = self.env.instant().elapsed_since(begin);
                message.timeout = message.timeout.saturating_sub(passed);
                return connection.call(to, message).await;
            }
            Ok(Err(failure)) => match failure.answer(&message) {
                Some(refusal) => return Ok(refusal),
                None => failure.to_string(),
            },
            Err(_elapsed) => {
                format!("no connection within {} ms", message.timeout.as_millis())
            }
        };
        Err(TransportError::NotSent { to: to.clone(), reason })
    }

    /// Connects, and waits until that connection has ended.
    pub(super) async fn until_closed(&self) {
        let mut state = self.state.clone();
        while !matches!(*state.borrow_and_update(), LinkPhase::Open(_)) {
            self.wanted.notify_one();
            if state.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
        // An open link changes only when it has lost its connection.
        let _stopping = state.changed().await;
    }

    /// Waits until the link is connected, and returns the connection.
    pub(super) async fn connection(&self) -> Result<Connection, DialFailure> {
        let mut state = self.state.clone();
        self.wanted.notify_one();
        loop {
            match &*state.borrow_and_update() {
                LinkPhase::Open(connection) => return Ok(connection.clone()),
                LinkPhase::Failed(reason) => return Err(reason.clone()),
                // This caller may have missed the result of an attempt.
                LinkPhase::Idle => self.wanted.notify_one(),
                LinkPhase::Dialing => {}
            }
            if state.changed().await.is_err() {
                return Err(DialFailure::from("the process is stopping".to_owned()));
            }
        }
    }
}

impl Driver {
    async fn run(self) {
        let mut failures = 0_u32;
        loop {
            self.wanted.notified().await;
            self.state.send_replace(LinkPhase::Dialing);
            let dialled = connection::dial(
                &self.env,
                &*self.own,
                &self.protection,
                &self.address,
                &self.expected,
            );
            match dialled.await {
                Ok((connection, hello, reader)) => {
                    failures = 0;
                    self.own.met(&hello);
                    self.state.send_replace(LinkPhase::Open(connection));
                    let why = reader.await.unwrap_or_else(|stopped| stopped.to_string());
                    tracing::debug!(address = %self.address, why, "a connection has ended");
                    self.state.send_replace(LinkPhase::Idle);
                    self.env.sleep(FIRST_PAUSE).await;
                }
                Err(mut failure) => {
                    // A node has no user. It tries again, since its certificate may be renewed.
                    if self.own.node().is_some() {
                        failure.refusal = None;
                    }
                    tracing::debug!(address = %self.address, %failure, "could not connect");
                    self.state.send_replace(LinkPhase::Failed(failure));
                    let pause = (FIRST_PAUSE * 2_u32.pow(failures.min(10))).min(LONGEST_PAUSE);
                    failures = failures.saturating_add(1);
                    self.env.sleep(pause.mul_f64(0.5 + self.env.random_unit() / 2.0)).await;
                    // The next caller may come much later, when the node runs again.
                    self.state.send_replace(LinkPhase::Idle);
                }
            }
        }
    }
}
