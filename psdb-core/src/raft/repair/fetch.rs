//! A damaged replica fetches a snapshot from a healthy one.
//!
//! The engine sends a snapshot only to a follower that lacks entries, and only from the leader. A
//! damaged replica lacks no entries, and its group may have no leader. So it requests the file
//! itself, chunk by chunk, from any healthy replica. The source takes a checkpoint for it first.
//!
//! Invariants:
//! 1. A replica that is known to be damaged sends nothing.
//! 2. A source has at most one such file, and removes it when its chunks are not requested.
//! 3. Neither side uses the reserve of its disk.
//!
//! **See also:** `engine::snapshot_file` for the file and its checksum.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, Notify, watch};

use super::health::{Peer, sources};
use crate::env::Task;
use crate::raft::engine::Snapshot;
use crate::raft::engine::snapshot_file::{SnapshotBody, SnapshotFile, Temporary};
use crate::raft::network::message::{Fetch, Fetched, RaftReply, RaftRequest};
use crate::raft::network::snapshot_transfer::{Outgoing, write_file};
use crate::raft::network::{Link, Links};
use crate::raft::state::applier::Applier;
use crate::raft::state::machine::MachineKind;
use crate::raft::state::replica::{Digests, ReplicaState};
use crate::storage::Wal;
use crate::types::{LogIndex, NodeId};

/// How long one request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a request is sent before the transfer fails.
const REQUEST_ATTEMPTS: u32 = 5;
/// How long a request waits for the file.
const PREPARE_WAIT: Duration = Duration::from_secs(1);
/// How long a source keeps a file without a request.
const OFFER_TIMEOUT: Duration = Duration::from_secs(20);

/// Why a replica was not rebuilt, in words.
pub(super) type Attempt<T> = Result<T, String>;

/// The sending half, one for each replica.
#[derive(Default)]
pub(super) struct RepairSender(Mutex<Option<Offer>>);

/// The file of one transfer. Its task removes it.
struct Offer {
    first: Fetch,
    file: watch::Receiver<Option<Attempt<SnapshotFile>>>,
    used: Arc<Notify>,
    task: Task<()>,
}

impl RepairSender {
    /// Answers a request of a damaged replica.
    pub(super) async fn serve(
        &self,
        fetch: Fetch,
        applier: &Applier,
        chunk_bytes: usize,
    ) -> Attempt<Fetched> {
        let env = &applier.place().env;
        let mut file = {
            let mut slot = self.0.lock().await;
            slot.take_if(|offer| offer.task.is_finished());
            match &*slot {
                _ if applier.integrity().damage().is_some() => {
                    *slot = None;
                    return Err("it is damaged, too".into());
                }
                Some(offer) if offer.first.transfer == fetch.transfer => {}
                Some(offer) if offer.first.from != fetch.from => {
                    return Err("it is busy with another replica".into());
                }
                _ if fetch.offset > 0 => return Err("it has ended the transfer".into()),
                _ => *slot = None,
            }
            if fetch.offset == u64::MAX {
                *slot = None;
                return Err("it has ended the transfer".into());
            }
            let offer = slot.get_or_insert_with(|| Offer::start(fetch, applier.clone()));
            offer.used.notify_one();
            offer.file.clone()
        };

        let ready = async { file.wait_for(Option::is_some).await.ok().and_then(|it| it.clone()) };
        let Ok(ready) = env.timeout(PREPARE_WAIT, ready).await else {
            return Ok(Fetched::Preparing);
        };
        let file = ready.ok_or("it has ended the transfer")??;
        let total = file.length;
        let bytes = env.blocking(move || file.chunk(fetch.offset, chunk_bytes)).await;
        Ok(Fetched::Chunk { total, bytes: bytes.map_err(text)? })
    }
}

impl Offer {
    fn start(first: Fetch, applier: Applier) -> Offer {
        let (ready, file) = watch::channel(None);
        let used = Arc::new(Notify::new());
        let requested = used.clone();
        let env = applier.place().env.clone();
        let task = env.clone().spawn(async move {
            let outgoing = prepare(first, &applier).await;
            let file = outgoing.as_ref().map(|it| it.file.clone()).map_err(Clone::clone);
            ready.send_replace(Some(file));
            while outgoing.is_ok() && env.timeout(OFFER_TIMEOUT, requested.notified()).await.is_ok()
            {
            }
        });
        Offer { first, file, used, task }
    }
}

/// Takes a checkpoint, and writes it into a snapshot file.
async fn prepare(fetch: Fetch, applier: &Applier) -> Attempt<Outgoing> {
    if applier.applied() < fetch.at_least {
        return Err("it is too far behind".into());
    }
    if applier.is_disk_full() {
        return Err("its disk is nearly full".into());
    }
    if let Err(error) = applier.checkpoint_again(1).await {
        applier.note_error(&error);
        return Err(text(error));
    }
    let last = applier.last_checkpoint();
    let last =
        last.filter(|(meta, _)| meta.last_log_id.is_some_and(|id| id.index >= fetch.at_least.0));
    let (meta, trees) = last.ok_or("it has no such checkpoint")?;
    let snapshot = Snapshot { meta, snapshot: Box::new(SnapshotBody::Kept(trees)) };
    write_file(applier.place(), &snapshot, fetch.transfer).await.map_err(text)
}

/// The state of another replica, in a page file that does not have its name yet.
pub(super) struct Copy {
    pub(super) state: ReplicaState,
    /// Removes the file, unless it has got its name.
    pub(super) file: Temporary,
}

/// The receiving half.
pub(super) struct Fetcher<'a> {
    pub(super) kind: MachineKind,
    pub(super) node: NodeId,
    pub(super) links: &'a Links,
    pub(super) wal: &'a Wal,
    pub(super) at_least: LogIndex,
}

impl Fetcher<'_> {
    /// Copies the state of the first of these peers that can be a source.
    pub(super) async fn copy(&self, peers: &[Peer], own: Digests, voters: usize) -> Attempt<Copy> {
        self.check_room()?;
        let mut obstacle = "no healthy replica of this release answers".to_owned();
        for peer in sources(peers, own, voters) {
            let link = self.links.link(peer.node, peer.address.clone());
            match self.copy_from(&link).await {
                Ok(copy) => return Ok(copy),
                Err(reason) => obstacle = format!("copying from {} failed: {reason}", peer.address),
            }
        }
        Err(obstacle)
    }

    fn check_room(&self) -> Attempt<()> {
        self.wal.check_room().map_err(|_| "this disk has no room for the copy".into())
    }

    async fn copy_from(&self, link: &Link) -> Attempt<Copy> {
        let (kind, place) = (self.kind, self.links.place.clone());
        let env = &self.links.env;
        let transfer = env.random_u64();
        let first = Fetch { from: self.node, transfer, at_least: self.at_least, offset: 0 };
        let temporary =
            |ending: &str| Temporary { disk: env.disk().clone(), path: place.part(ending) };

        let received = temporary(&format!("{transfer:016x}"));
        let file = self.receive(link, first, &received).await;
        let last = RaftRequest::Fetch(Fetch { offset: u64::MAX, ..first });
        // Without this request the source removes its file later.
        let _ended = link.request(last, self.links.pause).await;
        let file = file?;

        let ending = format!("{transfer:016x}.rebuilding");
        let new = temporary(&ending);
        let load = move || {
            let _received = received;
            let meta = file.verified_meta().map_err(text)?;
            let state = ReplicaState::load(kind, (&place, &ending), &meta, &file).map_err(text)?;
            Ok(Copy { state, file: new })
        };
        env.blocking(load).await
    }

    async fn receive(&self, link: &Link, first: Fetch, to: &Temporary) -> Attempt<SnapshotFile> {
        let env = &self.links.env;
        let (own, path) = (env.clone(), to.path.clone());
        let file = env.blocking(move || own.create_private_file(&path)).await.map_err(text)?;
        let claim = self.wal.claim_room();
        let (mut offset, mut failures) = (0, 0);
        loop {
            let request = RaftRequest::Fetch(Fetch { offset, ..first });
            let (total, bytes) = match link.request(request, REQUEST_TIMEOUT).await {
                Ok(RaftReply::Fetched(Fetched::Preparing)) => continue,
                Ok(RaftReply::Fetched(Fetched::Chunk { total, bytes })) if !bytes.is_empty() => {
                    (total, bytes)
                }
                Ok(RaftReply::Refused(reason)) => return Err(reason),
                Ok(_) => return Err("the reply has no chunk".into()),
                Err(error) if failures == REQUEST_ATTEMPTS => return Err(text(error)),
                Err(_) => {
                    failures += 1;
                    link.pause().await;
                    continue;
                }
            };

            // The rest of this file needs disk space, and the new page file about as much as all of
            // it.
            claim.set(total.saturating_mul(2).saturating_sub(offset));
            self.check_room()?;

            let (target, at) = (file.clone(), offset);
            (offset, failures) = (offset + bytes.len() as u64, 0);
            env.blocking(move || target.write_at(&bytes, at)).await.map_err(text)?;
            if offset >= total {
                return Ok(SnapshotFile { path: to.path.clone(), file, length: offset });
            }
        }
    }
}

#[allow(clippy::needless_pass_by_value)] // for `map_err`
pub(super) fn text(error: impl ToString) -> String {
    error.to_string()
}
