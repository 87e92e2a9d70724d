//! Rebuilds a replica from its own intact pages and those of peers that are damaged too.
//!
//! ```text
//! own checkpoint   |■■■■■■|      |■■■■■■■■■■■|     the keys of the gap come from a peer,
//! peer             |■■■|    |■■■■■■■■|■■■■■■■|     whose damage is elsewhere
//! ```
//! The peer answers from its last checkpoint, which may be at another log index. Its entries are
//! right if no write in between has changed them, and that is likely for a page that was damaged
//! unnoticed. It has to be proved, though: by equal indexes, or by the digests that the state
//! machine keeps of that tree. The own log then brings the new state up to date, as after a fetch.
//!
//! Invariant: a patched state has exactly the entries of this replica's checkpoint.
//!
//! **Not supported:** keys that were changed between the checkpoints of all replicas that can read
//! them; and a replica whose page file does not open.

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;

use super::Repairer;
use super::fetch::{Attempt, Copy, text};
use super::health::Peer;
use crate::raft::engine::SnapshotMeta;
use crate::raft::engine::snapshot_file::Temporary;
use crate::raft::network::message::{KeysReply, KeysRequest, RaftReply, RaftRequest};
use crate::raft::state::integrity::Grade;
use crate::raft::state::replica::ReplicaState;
use crate::storage::store::KeyGap;
use crate::storage::{Direction, Draft, Snapshot, StorageError, Store};
use crate::types::LogIndex;

/// How long one request may take. The peer may write a checkpoint first.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// What tells the new page file from others that are incomplete.
const ENDING: &str = "patching";

/// The gaps of a checkpoint, each with its tree.
type Gaps = Vec<(Bytes, KeyGap)>;

impl Repairer {
    /// Answers a damaged replica, from the pages that can be read here.
    pub(super) async fn serve_keys(&self, request: KeysRequest) -> Attempt<KeysReply> {
        if self.is_outvoted() {
            return Err("it differs from the majority".into());
        }
        let last = || self.applier.last_checkpoint().ok_or("it has no checkpoint");
        let is_older = !last().is_ok_and(|(meta, _)| index_of(&meta) >= request.checkpoint);
        if is_older && self.applier.integrity().grade() != Grade::Halted {
            self.include_new_pages().await;
        }
        let (meta, trees) = last()?;
        let limit_bytes = self.links.chunk_bytes;
        let read = move || first_entries(&trees, &request, index_of(&meta), limit_bytes);
        self.env.blocking(read).await.map_err(|_| "it is damaged there, too".into())
    }

    /// Makes a copy of the last checkpoint, with the entries of `peers` in its gaps.
    pub(super) async fn patch(&self, peers: &[Peer]) -> Attempt<Copy> {
        if self.applier.integrity().grade() != Grade::Halted {
            // Replicas that are at the same entry then have the same checkpoint.
            self.include_new_pages().await;
        }
        let (meta, own) = self.applier.last_checkpoint().ok_or("it has no checkpoint")?;
        if !self.wal.fits(own.file_bytes()) {
            return Err("this disk has no room for the copy".into());
        }
        let trees = own.clone();
        let gaps = self.env.blocking(move || gaps_of(&trees)).await.map_err(text)?;

        // Peers may have other entries for the same keys, so each of them is the first choice once.
        let mut peers = peers.to_vec();
        let mut obstacle = String::new();
        for _ in 0..peers.len() {
            let copy = self.draft(&gaps, &peers, index_of(&meta)).await?;
            let (kind, place, own) = (self.kind, self.applier.place().clone(), own.clone());
            let complete = move || {
                let (mut trees, draft, file) = copy;
                add_intact(&own, &mut trees)?;
                let state = ReplicaState::inspect(kind, &place, (trees, draft)).map_err(text)?;
                Ok(Copy { state, file })
            };
            match self.env.blocking(complete).await {
                Ok(copy) => return Ok(copy),
                Err(reason) => obstacle = reason,
            }
            peers.rotate_left(1);
        }
        Err(format!("the intact pages of the others do not fit: {obstacle}"))
    }

    /// Begins a page file with the entries that peers have in the gaps.
    async fn draft(
        &self,
        gaps: &Gaps,
        peers: &[Peer],
        checkpoint: LogIndex,
    ) -> Attempt<(Store, Draft, Temporary)> {
        let place = self.applier.place().clone();
        let file = Temporary { disk: self.env.disk().clone(), path: place.part(ENDING) };
        let (mut trees, draft) =
            self.env.blocking(move || place.draft(ENDING)).await.map_err(text)?;

        for (tree, KeyGap { from, until }) in gaps.iter().cloned() {
            let mut request = KeysRequest { tree, from, until, checkpoint };
            loop {
                let KeysReply { entries, is_last, .. } = self.ask_keys(&request, peers).await?;
                if let Some((last, _)) = entries.last() {
                    request.from = [last, &[0][..]].concat().into();
                }
                let tree = request.tree.clone();
                let insert = move || {
                    for (key, value) in entries {
                        trees.insert(&tree, &key, &value)?;
                    }
                    Ok::<_, StorageError>(trees)
                };
                trees = self.env.blocking(insert).await.map_err(text)?;
                if is_last {
                    break;
                }
            }
        }
        Ok((trees, draft, file))
    }

    /// Returns the answer of the first peer that has entries which can be proved right.
    async fn ask_keys(&self, request: &KeysRequest, peers: &[Peer]) -> Attempt<KeysReply> {
        let is_verified = (self.kind.verifies)(&request.tree);
        for peer in peers {
            let link = self.links.link(peer.node, peer.address.clone());
            let reply = link.request(RaftRequest::Keys(request.clone()), REQUEST_TIMEOUT).await;
            if let Ok(RaftReply::Keys(reply)) = reply
                && (is_verified || reply.checkpoint == request.checkpoint)
                && (reply.is_last || !reply.entries.is_empty())
            {
                return Ok(reply);
            }
        }
        Err("no healthy replica answers, and no other one has what is damaged here".into())
    }
}

fn index_of(meta: &SnapshotMeta) -> LogIndex {
    LogIndex(meta.last_log_id.map_or(0, |id| id.index))
}

fn gaps_of(trees: &Snapshot) -> Result<Gaps, StorageError> {
    let mut gaps = Gaps::new();
    for tree in trees.trees() {
        let found = trees.read_around_damage(tree, &mut |_, _| Ok(()))?;
        gaps.extend(found.into_iter().map(|gap| (tree.clone(), gap)));
    }
    Ok(gaps)
}

/// Adds the entries of `own` that can be read. Fails unless each tree is complete then.
fn add_intact(own: &Snapshot, trees: &mut Store) -> Attempt<()> {
    for tree in own.trees() {
        let mut insert = |key: &[u8], value: &[u8]| trees.insert(tree, key, value).map(drop);
        own.read_around_damage(tree, &mut insert).map_err(text)?;
        let (found, expected) = (trees.snapshot().entries(tree), own.entries(tree));
        if found != expected {
            return Err(format!("a tree has {found} entries, not {expected}"));
        }
    }
    Ok(())
}

/// Reads the first entries of a range, until they have `limit_bytes` or a damaged page follows.
fn first_entries(
    trees: &Snapshot,
    KeysRequest { tree, from, until, .. }: &KeysRequest,
    checkpoint: LogIndex,
    limit_bytes: usize,
) -> Result<KeysReply, StorageError> {
    let until = until.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    let mut reply = KeysReply { checkpoint, entries: Vec::new(), is_last: false };
    let mut bytes = 0;
    for entry in trees.range(tree, Bound::Included(from), until, Direction::Ascending) {
        let (key, value) = match entry {
            Err(_) if !reply.entries.is_empty() => return Ok(reply),
            entry => entry?,
        };
        bytes += key.len() + value.len();
        reply.entries.push((key, value));
        if bytes >= limit_bytes {
            return Ok(reply);
        }
    }
    Ok(KeysReply { is_last: true, ..reply })
}
