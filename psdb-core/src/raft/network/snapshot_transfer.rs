//! Sends a snapshot to a follower as one ordered stream with a checksum.
//!
//! 1. The sender checks that the follower answers. The engine tries again and again to reach a
//!    follower that is down, and without this check each attempt would write a whole snapshot.
//! 2. It writes the trees of its last checkpoint into a temporary file. That needs memory for one
//!    frame, and delays no other work.
//! 3. It sends the file in chunks. Each chunk is acknowledged before the next one is sent, so a
//!    slow follower delays only its sender.
//! 4. The follower appends each chunk to its own file. A duplicate or late chunk changes nothing.
//!    If a chunk is missing, the follower answers with the offset that it needs.
//! 5. After the last chunk the follower verifies the checksum of the file, and the engine installs
//!    it.
//!
//! The engine's own receiver is not used: it writes at any offset, and in tests it left damaged
//! snapshots after duplicate and late chunks (decision 0001).
//!
//! Invariants:
//! 1. A follower has at most one transfer under way. A newer one replaces it, unless it is of a
//!    deposed leader (`admission`).
//! 2. The received file grows only at its end, and has bytes of only one transfer.
//! 3. A snapshot is installed only if its checksum is right.
//! 4. No file is written for a follower that does not answer.
//! 5. A replica that is known to be damaged sends no snapshot.
//!
//! **Not supported:** to continue a transfer after the sender was restarted. The next transfer
//! starts from the beginning.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::error::{Fatal, NetworkError, ReplicationClosed, StreamingError};
use openraft::raft::SnapshotResponse;
use tokio::sync::Mutex;

use super::Link;
use super::message::{Chunk, ChunkReply, RaftReply, RaftRequest};
use crate::env::File;
use crate::raft::engine::snapshot_file::{SnapshotBody, SnapshotFile, Temporary};
use crate::raft::engine::{Engine, Raft, Snapshot, SnapshotMeta, Vote, snapshot_file};
use crate::raft::state::replica::ReplicaPlace;
use crate::raft::state::tree_stream;
use crate::storage::fits_above_floor;
use crate::types::NodeId;

/// How long one chunk may take. The last one includes the installation.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// How often one chunk is sent before the transfer fails.
const CHUNK_ATTEMPTS: u32 = 5;

type SendError = StreamingError<Engine, Fatal<NodeId>>;

/// Sends `snapshot` over `link`. Ends when it is installed, when that fails, or when `cancel`
/// returns.
pub(crate) async fn send(
    link: &Link,
    vote: Vote,
    snapshot: Snapshot,
    chunk_bytes: usize,
    cancel: impl Future<Output = ReplicationClosed>,
) -> Result<SnapshotResponse<NodeId>, SendError> {
    let transfer = link.env().random_u64();
    let sent = async {
        if let Some(damage) = link.integrity().damage() {
            return Err(network_error(&damage.error));
        }
        check_reachable(link, vote, &snapshot.meta, transfer)
            .await
            .map_err(|e| network_error(&e))?;
        let outgoing =
            write_file(link.place(), &snapshot, transfer).await.map_err(|e| network_error(&e))?;
        send_chunks(link, vote, snapshot.meta, (transfer, &outgoing.file), chunk_bytes).await
    };
    tokio::select! {
        biased;
        closed = cancel => Err(StreamingError::Closed(closed)),
        sent = sent => sent,
    }
}

/// Checks that the follower answers. It gets an empty chunk from the middle of an unknown transfer,
/// which changes nothing there.
async fn check_reachable(
    link: &Link,
    vote: Vote,
    meta: &SnapshotMeta,
    transfer: u64,
) -> io::Result<()> {
    let chunk =
        Chunk { vote, meta: meta.clone(), transfer, offset: 1, total: 1, bytes: Bytes::new() };
    match link.request(RaftRequest::Chunk(chunk), CHUNK_TIMEOUT).await? {
        RaftReply::Chunk(ChunkReply::Failed(reason)) | RaftReply::Refused(reason) => {
            Err(io::Error::other(reason))
        }
        RaftReply::NoRoom => Err(io::ErrorKind::StorageFull.into()),
        _ => Ok(()),
    }
}

/// The file of a snapshot that is being sent. A temporary file is removed when this is dropped.
pub(crate) struct Outgoing {
    pub(crate) file: SnapshotFile,
    _temporary: Option<Temporary>,
}

/// Writes a snapshot into a temporary file, unless there is a file already.
pub(crate) async fn write_file(
    place: &ReplicaPlace,
    snapshot: &Snapshot,
    transfer: u64,
) -> io::Result<Outgoing> {
    let trees = match &*snapshot.snapshot {
        SnapshotBody::Received(file) => {
            return Ok(Outgoing { file: file.clone(), _temporary: None });
        }
        SnapshotBody::Kept(trees) => trees.clone(),
    };
    let meta = snapshot.meta.clone();
    let path = place.part(&format!("{transfer:016x}.sending"));
    let temporary = Temporary { disk: place.env.disk().clone(), path };
    let (env, dir) = (place.env.clone(), place.dir.clone());
    let work = move || {
        let (_, stored_bytes) = trees.page_bytes();
        // A page file that is not at least half used is compacted.
        if !fits_above_floor(&*temporary.disk, &dir, stored_bytes / 2) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let body =
            |sink: &mut dyn io::Write| tree_stream::save(&trees, sink).map_err(io::Error::other);
        let file = snapshot_file::write(&env, &temporary.path, &meta, body)?;
        Ok(Outgoing { file, _temporary: Some(temporary) })
    };
    place.env.blocking(work).await
}

/// Sends the file chunk by chunk, from the offsets that the follower requests.
async fn send_chunks(
    link: &Link,
    vote: Vote,
    meta: SnapshotMeta,
    (transfer, file): (u64, &SnapshotFile),
    chunk_bytes: usize,
) -> Result<SnapshotResponse<NodeId>, SendError> {
    let mut offset = 0;
    let mut failures = 0;

    loop {
        let source = file.clone();
        let bytes = link.env().blocking(move || source.chunk(offset, chunk_bytes)).await;
        let bytes = bytes.map_err(|e| network_error(&e))?;
        let total = file.length;
        let chunk = Chunk { vote, meta: meta.clone(), transfer, offset, total, bytes };

        match link.request(RaftRequest::Chunk(chunk), CHUNK_TIMEOUT).await {
            Ok(RaftReply::Chunk(ChunkReply::Wants(next))) if next <= file.length => {
                failures = if next > offset { 0 } else { failures + 1 };
                offset = next;
            }
            Ok(RaftReply::Chunk(ChunkReply::Installed(vote))) => {
                return Ok(SnapshotResponse::new(vote));
            }
            Ok(RaftReply::Chunk(ChunkReply::Failed(reason)) | RaftReply::Refused(reason)) => {
                return Err(network_error(&io::Error::other(reason)));
            }
            Ok(RaftReply::NoRoom) => {
                return Err(network_error(&io::Error::from(io::ErrorKind::StorageFull)));
            }
            Ok(_) => return Err(network_error(&io::Error::other("the reply is not to a chunk"))),
            Err(error) => {
                failures += 1;
                if failures >= CHUNK_ATTEMPTS {
                    return Err(network_error(&error));
                }
                link.pause().await;
            }
        }

        // The follower may answer, but request the same chunk again and again.
        if failures >= CHUNK_ATTEMPTS {
            return Err(network_error(&io::Error::other(
                "the follower asks for the same chunk again",
            )));
        }
    }
}

fn network_error(error: &(impl std::error::Error + 'static)) -> SendError {
    StreamingError::Network(NetworkError::new(error))
}

/// The receiving half, one for each replica.
pub(crate) struct Receiver {
    place: ReplicaPlace,
    incoming: Mutex<Option<Incoming>>,
}

/// A snapshot that is being received.
struct Incoming {
    transfer: u64,
    total: u64,
    received: u64,
    file: Arc<dyn File>,
    path: std::path::PathBuf,
    /// The follower's vote after the snapshot was installed; `None` before.
    installed: Option<Vote>,
}

impl Receiver {
    pub(crate) fn new(place: ReplicaPlace) -> Receiver {
        Receiver { place, incoming: Mutex::new(None) }
    }

    /// Takes one chunk. After the last one, the snapshot is installed.
    pub(crate) async fn take(&self, chunk: Chunk, raft: &Raft) -> ChunkReply {
        // Held until the end, so that the chunks are taken one after another.
        let mut incoming = self.incoming.lock().await;
        match self.take_chunk(&mut incoming, chunk, raft).await {
            Ok(reply) => reply,
            Err(error) => {
                self.discard(incoming.take()).await;
                ChunkReply::Failed(error.to_string())
            }
        }
    }

    async fn take_chunk(
        &self,
        slot: &mut Option<Incoming>,
        chunk: Chunk,
        raft: &Raft,
    ) -> io::Result<ChunkReply> {
        // The first chunk of a new transfer replaces any earlier transfer.
        let known = slot.as_ref().is_some_and(|incoming| incoming.transfer == chunk.transfer);
        if !known {
            if chunk.offset != 0 {
                return Ok(ChunkReply::Wants(0));
            }
            self.discard(slot.take()).await;
            *slot = Some(self.begin_transfer(&chunk).await?);
        }
        let Some(incoming) = slot else { return Ok(ChunkReply::Wants(0)) };
        if let Some(vote) = incoming.installed {
            return Ok(ChunkReply::Installed(vote));
        }

        // Append the bytes to the file, unless they are a duplicate or too early.
        let end = chunk.offset.saturating_add(chunk.bytes.len() as u64);
        if chunk.total != incoming.total || end > incoming.total {
            return Err(io::Error::other("chunks of one transfer disagree about its length"));
        }
        if chunk.offset == incoming.received {
            let file = incoming.file.clone();
            let write = move || file.write_at(&chunk.bytes, chunk.offset);
            self.place.env.blocking(write).await?;
            incoming.received = end;
        }
        if incoming.received < incoming.total {
            return Ok(ChunkReply::Wants(incoming.received));
        }

        let file = SnapshotFile {
            path: incoming.path.clone(),
            file: incoming.file.clone(),
            length: incoming.total,
        };
        let vote = install(&self.place, raft, chunk.vote, file).await?;
        incoming.installed = Some(vote);
        Ok(ChunkReply::Installed(vote))
    }

    /// Ends the transfer in progress, if there is one.
    pub(crate) async fn abandon(&self) {
        let mut incoming = self.incoming.lock().await;
        self.discard(incoming.take()).await;
    }

    /// Removes the file of a transfer that will not be finished.
    async fn discard(&self, incoming: Option<Incoming>) {
        let Some(incoming) = incoming.filter(|incoming| incoming.installed.is_none()) else {
            return;
        };
        let disk = self.place.env.disk().clone();
        let removed = self.place.env.blocking(move || disk.remove(&incoming.path)).await;
        if let Err(error) = removed {
            tracing::warn!(%error, "could not remove a part of a snapshot; a restart will");
        }
    }

    async fn begin_transfer(&self, chunk: &Chunk) -> io::Result<Incoming> {
        let name = format!("g{}-{:016x}.part", self.place.group.0, chunk.transfer);
        let path = self.place.dir.join(name);
        let env = self.place.env.clone();
        let path_to_open = path.clone();
        let opened = self.place.env.blocking(move || env.create_private_file(&path_to_open));
        Ok(Incoming {
            transfer: chunk.transfer,
            total: chunk.total,
            received: 0,
            file: opened.await?,
            path,
            installed: None,
        })
    }
}

/// Verifies the complete file, and makes the engine install it.
async fn install(
    place: &ReplicaPlace,
    raft: &Raft,
    vote: Vote,
    file: SnapshotFile,
) -> io::Result<Vote> {
    let to_verify = file.clone();
    let meta = place.env.blocking(move || to_verify.verified_meta()).await?;
    let snapshot = Snapshot { meta, snapshot: Box::new(SnapshotBody::Received(file)) };
    let library = raft.library().ok_or_else(|| io::Error::other("it has no other members"))?;
    let response = library.install_full_snapshot(vote, snapshot).await;
    let response = response.map_err(|fatal| io::Error::other(fatal.to_string()))?;
    Ok(response.vote)
}
