//! Wakes the readers of one part of a state, so that they need not look at every entry.
//!
//! Invariant: a state machine only announces. It learns nothing back, so replicas cannot differ.

use tokio::sync::watch;

use crate::types::LogIndex;

/// The last entry that has changed a part of a state. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Notifier(watch::Sender<LogIndex>);

impl Notifier {
    /// Says that the entry which is being applied has changed the part.
    pub(crate) fn announce(&self, entry: LogIndex) {
        self.0.send_replace(entry);
    }

    /// Waits until a later entry than `seen` is announced, or the part no longer exists.
    pub(crate) fn after(&self, seen: LogIndex) -> impl Future<Output = ()> + use<> {
        let mut notifier = self.0.subscribe();
        async move { drop(notifier.wait_for(|entry| *entry > seen).await) }
    }
}
