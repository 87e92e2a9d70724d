//! Notices a panic inside a state machine.
//!
//! The Raft library runs the state machine in a task of its own. If that task panics, the library
//! does not notice it: it waits for an answer that never comes, and the replica hangs without an
//! error. So every call of the state machine holds a [`Guard`]. When a panic drops the guard,
//! [`PanicGuard::panicked`] returns.
//!
//! **Not supported:** to continue after a panic. The state may have changed in part. The next start
//! reads it from disk again.

use tokio::sync::watch;

use crate::env::task;

/// Knows whether a panic has dropped one of its guards.
pub(crate) struct PanicGuard(watch::Sender<bool>);

/// Held during one call of the state machine.
pub(crate) struct Guard<'a>(&'a PanicGuard);

impl Default for PanicGuard {
    fn default() -> Self {
        PanicGuard(watch::channel(false).0)
    }
}

impl PanicGuard {
    pub(crate) fn guard(&self) -> Guard<'_> {
        Guard(self)
    }

    /// Waits for a panic.
    pub(crate) async fn panicked(&self) {
        let mut seen = self.0.subscribe();
        // The sender lives in `self`, so this ends in no other way.
        let _seen = seen.wait_for(|panicked| *panicked).await;
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        if task::is_panicking() {
            self.0.0.send_replace(true);
        }
    }
}
