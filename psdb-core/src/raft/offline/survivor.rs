//! Lets one replica continue its group alone, after the majority was lost permanently.
//!
//! ```text
//! its whole log │ members: only this replica │ raise to the level of recoveries
//!               └─ in the first term of a new generation, written together with the vote
//! ```
//! No entry is removed, since the survivor cannot know which of them were acknowledged. The new
//! members are an ordinary entry, so learners and joint configurations end with it, wherever they
//! are stored. The raise keeps releases that know no generations from running the group.
//!
//! Invariant: a replica refuses all requests from terms of an earlier generation, without naming
//! its own term. Otherwise lost members that come back would learn that term, win the next one, and
//! overwrite its log.
//!
//! **See also:** `master::recovery`.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::{CommittedLeaderId, EntryPayload};

use super::Offline;
use crate::codec::frame;
use crate::raft::engine::{Batch, Entry, LogId, Member, Request, Vote};
use crate::raft::log::store::{LogStore, VOTE_SLOT};
use crate::raft::network::message::RaftRequest;
use crate::raft::state::level::GroupCommand;
use crate::raft::state::raft_state::RaftState;
use crate::sorted::Gather as _;
use crate::storage::{Record, RecoveredStream, Store, Wal, WalOptions};
use crate::types::{Address, Error, Feature, Generation, GroupId, NodeId, Result, Timestamp};

/// What a stopped replica knows at the end of its log.
#[derive(Clone, Debug)]
pub(crate) struct LogEnd {
    /// The members, with or without a vote.
    pub(crate) members: BTreeMap<NodeId, Address>,
    /// The time of its last command.
    pub(crate) time: Timestamp,
    /// The generation of the newest term that it knows.
    pub(crate) generation: Generation,
    last: LogId,
    /// Whether the page file is ahead of the log, as after a crash while a snapshot was installed.
    is_log_behind: bool,
}

impl Offline {
    /// Reads the end of a group's log. `None` if the replica has no entry.
    pub(crate) fn log_end(&self, group: GroupId, log: &RecoveredStream) -> Result<Option<LogEnd>> {
        let (disk, path) = (self.env.disk(), self.path(group));
        let mut state = RaftState::default();
        if disk.exists(&path) {
            let trees = Store::view_file(&**disk, &path, self.cache.clone())?;
            state = RaftState::open(&trees).map_err(|error| error.to_public())?;
        }
        let damaged = |error: frame::FrameError| Error::Corrupt {
            path: self.dir.join("wal").display().to_string(),
            offset: 0,
            reason: error.to_string(),
        };

        let mut members = state.membership.membership().clone();
        let (mut last, mut time) = (state.applied, state.time);
        for (index, payload) in &log.entries {
            if state.applied.is_some_and(|applied| *index <= applied.index) {
                continue;
            }
            let entry: Entry = frame::decode(payload).map_err(damaged)?;
            last = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Membership(later) => members = later,
                EntryPayload::Normal(batch) => time = batch.time,
                EntryPayload::Blank => {}
            }
        }
        let Some(last) = last else { return Ok(None) };

        let vote = log.slots.get(&VOTE_SLOT).map(|bytes| frame::decode::<Vote>(bytes));
        let voted = vote.transpose().map_err(damaged)?.map_or(0, |vote| vote.leader_id.term);
        Ok(Some(LogEnd {
            members: members.nodes().map(|(node, member)| (*node, member.address())).gather(),
            time,
            generation: Generation::of(voted.max(last.leader_id.term)),
            last,
            is_log_behind: !log.entries.contains_key(&last.index),
        }))
    }

    /// Makes the member `node` the only one, in `generation`. After a crash the log has all of this
    /// or nothing.
    pub(crate) async fn continue_alone(
        &self,
        (group, end): (GroupId, &LogEnd),
        node: NodeId,
        generation: Generation,
    ) -> Result<()> {
        let own = end.members.iter().filter(|(member, _)| **member == node);
        let own: BTreeMap<_, _> = own.map(|(node, at)| (*node, Member::new(at))).gather();
        let members = openraft::Membership::new(vec![[node].into()], own);
        let raise = GroupCommand::<()>::Raise(Feature::Base.level());
        let raise = Request::new(None, raise.encode(0));
        let raise = Batch { time: self.env.now(), requests: Arc::new([raise]) };

        let (stream, term) = (group.0, generation.first());
        let mut records = Vec::new();
        if end.is_log_behind {
            let note = frame::encode(&end.last);
            records.push(Record::Purge { stream, through: end.last.index, note });
        }
        let payloads = [EntryPayload::Membership(members), EntryPayload::Normal(raise)];
        for (index, payload) in (end.last.index + 1..).zip(payloads) {
            let log_id = LogId::new(CommittedLeaderId::new(term, node), index);
            let payload = frame::encode(&Entry { log_id, payload });
            records.push(Record::Append { stream, index, payload });
        }
        let payload = frame::encode(&Vote::new(term, node));
        records.push(Record::Slot { stream, slot: VOTE_SLOT, payload });

        let (wal, _) = Wal::open(&self.env, &self.dir.join("wal"), WalOptions::default()).await?;
        wal.write(records).await?;
        Ok(wal.close().await?)
    }
}

/// Returns whether a request comes from an earlier generation than that of `log`.
pub(in crate::raft) fn is_outlived(request: &RaftRequest, log: &LogStore) -> bool {
    let term = match request {
        RaftRequest::Append(append) => append.vote.leader_id.term,
        RaftRequest::Vote(vote) => vote.vote.leader_id.term,
        RaftRequest::Chunk(chunk) => chunk.vote.leader_id.term,
        RaftRequest::Piece(piece) => piece.vote.leader_id.term,
        RaftRequest::Status(status_request) => {
            status_request.members.log_id().map_or(0, |id| id.leader_id.term)
        }
        // The others neither change the log nor the term.
        _ => return false,
    };
    Generation::of(term) < Generation::of(log.summary().term)
}
