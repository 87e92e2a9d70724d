//! Proves that the snapshot of a deposed leader ends at its first chunk.

use bytes::Bytes;

use super::failures::single;
use crate::codec::wire;
use crate::env::SimDisk;
use crate::raft::engine::{SnapshotMeta, Vote};
use crate::raft::network::message::{Chunk, ChunkReply, RaftMessage, RaftReply, RaftRequest};
use crate::types::NodeId;

#[tokio::test(start_paused = true)]
async fn a_chunk_of_an_earlier_term_gets_the_later_vote() {
    let (_env, group) = single(&SimDisk::new()).await;
    let vote = Vote::new_committed(0, NodeId(2));
    let (meta, bytes) = (SnapshotMeta::default(), Bytes::from_static(b"first"));
    let chunk = Chunk { vote, meta, transfer: 1, offset: 0, total: 100, bytes };

    let message = RaftMessage { to: group.node(), request: RaftRequest::Chunk(chunk) };
    let reply = wire::decode(&group.handle(&wire::encode(&message)).await).expect("decodes");
    assert!(matches!(reply, RaftReply::Chunk(ChunkReply::Installed(later)) if later > vote));
}
