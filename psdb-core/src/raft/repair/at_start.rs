//! Replaces a page file from which its replica cannot start.
//!
//! ```text
//! fetch          copies the state of a peer into a new file. It is slow, and changes nothing
//! put_in_place   removes the entries that contradict the new state, and renames the file
//! ```
//! The owner of the replica knows its peers, and starts it afterwards as usual, with a probation.
//!
//! Invariant: the vote stays, and so does each entry that is committed or may still be.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::fetch::{Copy, Fetcher};
use super::health::examine;
use crate::codec::frame;
use crate::raft::config::GroupOptions;
use crate::raft::engine::{Entry, LogId};
use crate::raft::home::{LogHome, links};
use crate::raft::state::machine::MachineKind;
use crate::raft::state::state_machine::StateMachine;
use crate::storage::RecoveredStream;
use crate::transport::{BoxFuture, Transport};
use crate::types::{Address, Error, GroupId, NodeId, Result};

/// The pause after an attempt that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A new page file for a replica that does not run. Dropping this removes the file.
pub(crate) struct Replacement {
    group: GroupId,
    copy: Copy,
}

impl Replacement {
    /// Returns one attempt to copy the state of one of `members`, for a replica whose start has
    /// failed with `error`; `None` if that cannot help. An attempt that fails ends after a pause.
    pub(crate) fn fetch<S: StateMachine>(
        options: &GroupOptions,
        (home, transport): (&LogHome, Arc<dyn Transport>),
        mut members: BTreeMap<NodeId, Address>,
        error: &Error,
    ) -> Option<BoxFuture<'static, Option<Replacement>>> {
        let GroupOptions { group, node, .. } = *options;
        members.remove(&node);
        let at_least = home.needs_page_file(group, error).filter(|_| !members.is_empty())?;
        let links = links(options, home, transport);
        let (home, error, kind) = (home.clone(), error.clone(), MachineKind::of::<S>());
        if home.repairs().finding(group).is_none() {
            home.repairs().damaged(&links.place, &error, None);
        }

        Some(Box::pin(async move {
            let peers = examine(&links, &members, true).await;
            let fetcher = Fetcher { kind, node, links: &links, wal: home.wal(), at_least };
            match fetcher.copy(&peers, Vec::new(), members.len() + 1).await {
                Ok(copy) => Some(Replacement { group, copy }),
                Err(obstacle) => {
                    home.repairs().damaged(&links.place, &error, Some(&obstacle));
                    links.env.sleep(RETRY_PAUSE).await;
                    None
                }
            }
        }))
    }

    /// Replaces the damaged page file, in one step.
    pub(crate) async fn put_in_place(self, home: &LogHome) -> Result<()> {
        let Replacement { group, mut copy } = self;
        let mut log = home.take_log(group).await?;
        if let Some(from) = copy.state.applied().and_then(|last| first_contradicting(&log, last)) {
            log.truncate(from).await?;
        }
        let published = home.with_files(move |_| {
            let _file = copy.file;
            copy.state.publish()
        });
        published.await.map_err(|error| error.to_public())?;
        home.repairs().repaired(&home.place(group));
        Ok(())
    }
}

/// Returns the first entry of the log that can never be committed, given that `committed` is.
fn first_contradicting(log: &RecoveredStream, committed: LogId) -> Option<u64> {
    let id = |bytes: &bytes::Bytes| frame::decode::<Entry>(bytes).ok().map(|entry| entry.log_id);
    let is_purged = log.floor.as_ref().is_some_and(|(floor, _)| *floor >= committed.index);
    if is_purged || log.entries.get(&committed.index).and_then(id) == Some(committed) {
        return None;
    }
    let contradicts =
        |id: &LogId| id.index >= committed.index || id.leader_id.term > committed.leader_id.term;
    log.entries.values().filter_map(id).find(contradicts).map(|id| id.index)
}
