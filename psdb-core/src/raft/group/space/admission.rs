//! Decides which entries and snapshots a follower takes when its disk is short of space.
//!
//! | free space | entries that free space, or need little | entries that grow the state |
//! |---|---|---|
//! | more than the reserve | taken | taken |
//! | nearly full: the reserve | taken | a few at a time |
//! | half of the reserve | taken | only while needed |
//! | the floor: a quarter of the reserve | only while needed | only while needed to commit them |
//!
//! Equal disks do not fill at the same entry. The first half of the reserve lets the follower that
//! fills first keep up until the leader refuses growth, so that it sees the deletions too.
//!
//! A follower is *needed* while its leader says that no majority has disk space (`group::space`).
//! The leader then proposes nothing that grows, so the reserve is used only to reach the deletions
//! in the log. A snapshot is taken only if its file and the new page file fit above the floor. On a
//! small disk one entry can exceed the reserve. If it does not fit above the floor, the last row
//! applies. No entry is taken for which the log itself has no space.
//!
//! Invariant: a refused message still counts as a heartbeat, so the follower starts no election.

use std::time::Duration;

use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};

use super::large_write::{LARGE_BYTES, room_for};
use crate::env::Instant;
use crate::env::lock::{Mutex, rank};
use crate::raft::engine::{Engine, EntrySize};
use crate::raft::group::Parts;
use crate::raft::network::message::{Chunk, ChunkReply, RaftReply};
use crate::storage::Claim;

/// How long a follower is needed after its leader has said so.
const NEEDED_FOR: Duration = Duration::from_secs(2);
/// How many growing entries of one message may use the reserve. Their pages are counted only when
/// they are applied.
const GROWING_AT_ONCE: usize = 8;
/// How long the size of a snapshot counts after its last chunk. The next one may be smaller.
const SNAPSHOT_MEMORY: Duration = Duration::from_mins(1);

type Append = AppendEntriesRequest<Engine>;

/// What a follower remembers in order to decide.
pub(in crate::raft) struct AdmissionControl {
    /// Whether an encoded command makes the state grow.
    grows: fn(&[u8]) -> bool,
    known: Mutex<Known, rank::Intake>,
}

struct Known {
    /// When the leader has last needed this replica, and where its log ended.
    needed: Option<(Instant, u64)>,
    /// When the last chunk of an unfinished snapshot arrived, and the length of its file.
    snapshot: Option<(Instant, u64)>,
    /// The disk space that the snapshot in progress still needs.
    claim: Claim,
    claimed_bytes: u64,
}

impl AdmissionControl {
    pub(in crate::raft) fn new(grows: fn(&[u8]) -> bool, claim: Claim) -> AdmissionControl {
        let known = Known { needed: None, snapshot: None, claim, claimed_bytes: 0 };
        AdmissionControl { grows, known: Mutex::new(known) }
    }

    fn claim(&self, bytes: u64) {
        let mut known = self.known.lock();
        known.claimed_bytes = bytes;
        known.claim.set(bytes);
    }
}

impl Parts {
    /// Notes that the leader, whose log ends at `last`, needs this replica for a majority.
    pub(in crate::raft) fn use_reserve(&self, last: u64) {
        self.admission.known.lock().needed = Some((self.options.env.instant(), last));
    }

    /// Gives the engine those entries of a message for which the disk has space.
    pub(in crate::raft) async fn append(&self, mut request: Append) -> RaftReply {
        let taken = self.count_taken(&request);
        let is_part = taken < request.entries.len();
        request.entries.truncate(taken);
        let last = request.entries.last().map(|entry| entry.log_id);
        match self.raft.append_entries(request).await {
            Ok(AppendEntriesResponse::Success) if is_part && last.is_none() => RaftReply::NoRoom,
            Ok(AppendEntriesResponse::Success) if is_part => {
                RaftReply::Append(AppendEntriesResponse::PartialSuccess(last))
            }
            Ok(response) => RaftReply::Append(response),
            Err(error) => RaftReply::Refused(error.to_string()),
        }
    }

    /// Stores a chunk of a snapshot, if the whole snapshot fits. The sender first asks with an
    /// empty chunk, and writes no file if that is refused.
    pub(in crate::raft) async fn take_chunk(&self, chunk: Chunk) -> RaftReply {
        // Each chunk is also a heartbeat. The engine of a deposed leader goes on sending until it
        // gets a higher vote, and its transfer would replace that of the leader again and again.
        let (vote, entries) = (chunk.vote, Vec::new());
        let heartbeat = Append { vote, prev_log_id: None, entries, leader_commit: None };
        if let Ok(AppendEntriesResponse::HigherVote(own)) =
            self.raft.append_entries(heartbeat).await
            && own > vote
        {
            return RaftReply::Chunk(ChunkReply::Installed(own));
        }

        let is_question = chunk.bytes.is_empty();
        let (remembered, claimed) = {
            let mut known = self.admission.known.lock();
            if !is_question {
                known.snapshot = Some((self.options.env.instant(), chunk.total));
            }
            (known.snapshot.map_or(0, |(_, total)| total), known.claimed_bytes)
        };
        let total = if is_question { remembered } else { chunk.total };
        let page_file = total.saturating_add(total / 2);
        let wanted = page_file.saturating_add(total.saturating_sub(chunk.offset));

        // The claim of a transfer may itself make the disk nearly full.
        let is_spared = claimed == 0 && self.log.is_disk_full() && self.needed_up_to().is_none();
        if is_spared || !self.wal.fits(wanted.saturating_sub(claimed)) {
            return self.refuse_snapshot().await;
        }

        if !is_question {
            self.admission.claim(wanted);
        }
        let reply = self.receiver.take(chunk, &self.raft).await;
        if !matches!(reply, ChunkReply::Wants(_)) {
            self.admission.claim(0);
            self.admission.known.lock().snapshot = None;
        }
        RaftReply::Chunk(reply)
    }

    /// Frees the disk space of a snapshot whose sender has given up.
    pub(in crate::raft) async fn forget_old_snapshot(&self) {
        let now = self.options.env.instant();
        let is_old = |(at, _): &mut (Instant, u64)| now.elapsed_since(*at) > SNAPSHOT_MEMORY;
        let old = self.admission.known.lock().snapshot.take_if(is_old);
        if old.is_some() {
            self.receiver.abandon().await;
            self.admission.claim(0);
        }
    }

    async fn refuse_snapshot(&self) -> RaftReply {
        self.receiver.abandon().await;
        self.admission.claim(0);
        RaftReply::NoRoom
    }

    /// Returns how many of the first entries of a message this replica takes.
    fn count_taken(&self, request: &Append) -> usize {
        if request.entries.is_empty() {
            return 0;
        }
        let is_full = self.log.is_disk_full();
        let all_bytes: usize = request.entries.iter().map(EntrySize::size_bytes).sum();
        if !is_full && (all_bytes < LARGE_BYTES || self.wal.fits(room_for(all_bytes))) {
            return request.entries.len();
        }

        let needed = self.needed_up_to();
        let known = self.log.last_index();
        let mut bytes = 0;
        let mut growing = 0;
        let taken = request.entries.iter().take_while(|entry| {
            let index = entry.log_id.index;
            // A new leader sends entries again that are here already.
            if Some(index) <= known {
                return true;
            }
            let requests = match &entry.payload {
                EntryPayload::Normal(batch) => &batch.requests[..],
                _ => &[],
            };
            bytes += requests.iter().map(|it| room_for(it.command.len())).sum::<u64>();
            if !requests.iter().any(|it| (self.admission.grows)(&it.command)) {
                return self.wal.fits(bytes)
                    || needed.is_some() && self.wal.promise_room(bytes).is_some();
            }

            if !is_full && self.wal.fits(bytes) {
                return true;
            }

            // An entry that was proposed before the leader knew would block all deletions.
            let is_blocking = |last| index <= last && Some(entry.log_id) > request.leader_commit;
            growing += 1;
            let is_above_half = || self.wal.fits(bytes + self.log.room().reserve_bytes / 4);
            growing <= GROWING_AT_ONCE
                && needed
                    .map_or_else(is_above_half, |last| is_blocking(last) || self.wal.fits(bytes))
                && self.space().is_none_or(|space| bytes < space.free_bytes)
        });
        taken.count()
    }

    /// The end of the leader's log, if the leader needs this replica now.
    fn needed_up_to(&self) -> Option<u64> {
        let (at, last) = self.admission.known.lock().needed?;
        (self.options.env.instant().elapsed_since(at) < NEEDED_FOR).then_some(last)
    }
}
