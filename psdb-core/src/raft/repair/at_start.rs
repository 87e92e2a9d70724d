//! Gives a replica that cannot start the state of a peer: its page file is damaged, or a part of
//! its log that the page file lacks.
//!
//! ```text
//! fetch          copies the state of a peer into a new file. It is slow, and changes nothing
//! put_in_place   removes the entries that contradict the new state, and renames the file
//! ```
//! The owner of the replica knows its peers, and starts it afterwards as usual, with a probation.
//!
//! A damaged entry may have been acknowledged, so the copy has to reach it. The exception is an
//! entry beyond the log of a leader: no majority has it.
//!
//! A replica with a lost vote may have promised anything. So it asks *all* other members, and waits
//! until one of them leads in the highest term of all. Each candidate stores its term before it
//! asks for a vote, so this replica has voted in no later term. The copy has to reach the end of
//! that leader's log, so it has every entry whose acknowledgement still counts.
//!
//! Invariant: no vote is forgotten, and no entry that is committed or may still be.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;

use super::fetch::{Copy, Fetcher};
use super::health::examine;
use crate::codec::frame;
use crate::raft::config::GroupOptions;
use crate::raft::engine::{Entry, LogId, Vote};
use crate::raft::home::log_damage::{damaged_entries, has_lost_vote, last_members};
use crate::raft::home::{LogHome, begins_after, links};
use crate::raft::log::store::VOTE_SLOT;
use crate::raft::network::Links;
use crate::raft::network::message::StatusRequest;
use crate::raft::peers::peer_status::ask_statuses;
use crate::raft::state::machine::MachineKind;
use crate::raft::state::state_machine::StateMachine;
use crate::storage::RecoveredStream;
use crate::transport::{BoxFuture, Transport};
use crate::types::{Address, Error, GroupId, LogIndex, NodeId, Result};

/// How long another member may take to report its log.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after an attempt that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A new page file for a replica that does not run. Dropping this removes the file.
pub(crate) struct Replacement {
    group: GroupId,
    copy: Copy,
    /// The vote that replaces a lost one.
    vote: Option<Vote>,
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
        let log = home.needs_copy(group, error).filter(|_| !members.is_empty())?;
        let links = links(options, home, transport);
        let (home, error, kind) = (home.clone(), error.clone(), MachineKind::of::<S>());
        if home.repairs().finding(group).is_none() {
            home.repairs().damaged(&links.place, &error, None);
        }

        Some(Box::pin(async move {
            let attempt = async {
                let (at_least, vote) = goal(&home, (&links, node), &members, &log).await?;
                let peers = examine(&links, &members, true).await;
                let fetcher = Fetcher { kind, node, links: &links, wal: home.wal(), at_least };
                let copy = fetcher.copy(&peers, Vec::new(), members.len() + 1).await?;
                Ok::<_, String>(Replacement { group, copy, vote })
            };
            match attempt.await {
                Ok(replacement) => Some(replacement),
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
        let Replacement { group, mut copy, vote } = self;
        let mut log = home.take_log(group).await?;
        if let Some(from) = copy.state.applied().and_then(|last| first_contradicting(&log, last)) {
            log.truncate(from).await?;
        }
        let published = home.with_files(move |_| {
            let _file = copy.file;
            copy.state.publish()
        });
        published.await.map_err(|error| error.to_public())?;
        if let Some(vote) = vote {
            log.set_vote(vote).await?;
        }
        home.repairs().repaired(&home.place(group));
        Ok(())
    }
}

/// Returns the entry that a copy has to reach, and the vote that replaces a lost one. The error
/// says what the replica waits for.
async fn goal(
    home: &LogHome,
    (links, from): (&Links, NodeId),
    others: &BTreeMap<NodeId, Address>,
    log: &RecoveredStream,
) -> std::result::Result<(LogIndex, Option<Vote>), String> {
    let floor = begins_after(log);
    let damaged = damaged_entries(log).next_back();
    if damaged.is_none() && !has_lost_vote(log) {
        return Ok((floor, None));
    }

    let state = home.raft_state(links.place.group).await.unwrap_or_default();
    let request = StatusRequest { from, time: None, members: last_members(&state, log) };
    let answers: Vec<_> =
        ask_statuses(links, others.clone(), &request, STATUS_TIMEOUT).collect().await;
    let answered = || answers.iter().filter_map(|(node, status)| Some((*node, status.as_ref()?)));
    let own = log.slots.get(&VOTE_SLOT).and_then(|vote| frame::decode::<Vote>(vote).ok());
    let terms = answered().map(|(_, status)| status.term);
    let term = terms.chain(own.map(|vote| vote.leader_id.term)).max().unwrap_or(0);
    // A leader whose log has an entry of its term was elected, and has all committed entries.
    let leader = answered().find_map(|(node, status)| {
        let last = status.last.filter(|last| status.leads && last.leader_id.term == term)?;
        Some((node, last.index))
    });

    if !has_lost_vote(log) {
        let needed = damaged.into_iter().chain(leader.map(|(_, last)| last)).min();
        return Ok((floor.max(LogIndex(needed.unwrap_or(0))), None));
    }
    if let Some((silent, _)) = answers.iter().find(|(_, status)| status.is_none()) {
        return Err(format!(
            "it needs all other replicas, and the one at {} is stopped or damaged. If it cannot \
             come back, see 'A damaged log' in docs/recovery.md",
            others[silent]
        ));
    }
    let (leader, last) = leader.ok_or("it waits until the other replicas have a leader")?;
    Ok((floor.max(LogIndex(last)), Some(Vote::new(term, leader))))
}

/// Returns the first entry of the log that can never be committed, given that `committed` is, or
/// that is damaged and follows it.
fn first_contradicting(log: &RecoveredStream, committed: LogId) -> Option<u64> {
    let id = |bytes: &bytes::Bytes| frame::decode::<Entry>(bytes).ok().map(|entry| entry.log_id);
    let is_purged = log.floor.as_ref().is_some_and(|(floor, _)| *floor >= committed.index);
    let mut ids = log.entries.values().filter_map(id);
    let contradicting = match log.entries.get(&committed.index).map(id) {
        _ if is_purged => None,
        Some(Some(own)) if own == committed => None,
        // The entries after a damaged one may have been acknowledged. A leader replaces wrong ones.
        Some(None) => ids.find(|id| id.index > committed.index && *id < committed),
        _ => ids
            .find(|id| id.index >= committed.index || id.leader_id.term > committed.leader_id.term),
    };
    let damaged = damaged_entries(log).find(|index| *index > committed.index);
    contradicting.map(|id| id.index).into_iter().chain(damaged).min()
}
