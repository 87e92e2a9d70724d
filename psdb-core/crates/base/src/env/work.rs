//! Counts the blocking work that is in progress.
//!
//! Blocking work cannot be stopped: it continues after the task that started it has ended. So a
//! node that stops must wait for it. Otherwise an old write could change the files after the next
//! start.

use std::sync::Arc;

use tokio::sync::watch;

/// The blocking work of one node. Clones share it.
#[derive(Clone)]
pub(super) struct Work(Arc<watch::Sender<usize>>);

/// A guard that one piece of work holds until it has ended.
pub(super) struct InProgress(Work);

impl Default for Work {
    fn default() -> Self {
        Work(Arc::new(watch::channel(0).0))
    }
}

impl Work {
    /// Counts one more piece of work.
    pub(super) fn begin(&self) -> InProgress {
        self.0.send_modify(|count| *count += 1);
        InProgress(self.clone())
    }

    /// Waits until no work is in progress.
    pub(super) async fn ended(&self) {
        let mut count = self.0.subscribe();
        // This cannot fail, because the sender in `self` exists until the end of the call.
        let _none = count.wait_for(|count| *count == 0).await;
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}
