//! Sends the engine's messages through a [`Transport`].
//!
//! A new link costs no I/O, because the engine makes one for each linearizable read. After a failed
//! call the engine tries again at once. So a link waits a short time before it reports a failure,
//! and a dead follower costs only a few messages each second.
//!
//! If the shard map has another address for a member than the log (`addresses`), a request goes to
//! both. Either may be the newer one, and only the member itself answers.
//!
//! Invariant: a failed call is reported as a network error, and never as *unreachable*. After
//! *unreachable* the engine waits for a random time, and no seed determines it.
//!
//! **See also:** the engine, which repeats calls; the transport, which keeps connections.

pub(super) mod addresses;
mod append_size;
mod commit_notice;
pub(super) mod disk_space;
mod log_search;
pub(super) mod message;
pub(super) mod snapshot_transfer;

use std::future::Future;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, select};
use openraft::error::{
    Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetwork, RaftNetworkFactory};
use tokio::sync::watch;

use crate::codec::wire;
use crate::env::Env;
use crate::raft::engine::{Engine, Member, Membership, Snapshot, Vote};
use crate::raft::log::retention::Retention;
use crate::raft::state::integrity::Integrity;
use crate::raft::state::replica::ReplicaPlace;
use crate::transport::{BoxFuture, Message, Service, Transport};
use crate::types::{Address, LogIndex, NodeId, PlantedBug, is_planted};
use addresses::Addresses;
use append_size::Sender;
use commit_notice::CommitNotices;
use disk_space::PeerDiskSpace;
use log_search::LogSearch;
use message::{RaftMessage, RaftReply, RaftRequest};

/// Makes links from this replica to the others.
#[derive(Clone)]
pub(crate) struct Links {
    pub(crate) env: Env,
    pub(crate) place: ReplicaPlace,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) addresses: Addresses,
    pub(crate) chunk_bytes: usize,
    pub(crate) pause: Duration,
    /// How long a request for a vote may take.
    pub(crate) vote_timeout: Duration,
    pub(crate) retention: Arc<Retention>,
    pub(crate) integrity: Arc<Integrity>,
    /// The last entry that a follower needs, and that cannot be read.
    pub(crate) damaged_entry: watch::Sender<Option<u64>>,
    pub(crate) room: Arc<PeerDiskSpace>,
}

/// A link to one other replica.
pub(crate) struct Link {
    links: Links,
    to: NodeId,
    /// Its address in the log.
    address: Address,
}

/// The link through which a leader sends its log to one follower.
pub(crate) struct FollowerLink {
    link: Link,
    pieces: Sender,
    notices: CommitNotices,
    search: LogSearch,
}

impl RaftNetworkFactory<Engine> for Links {
    type Network = FollowerLink;

    async fn new_client(&mut self, target: NodeId, member: &Member) -> FollowerLink {
        FollowerLink {
            link: self.link(target, member.address()),
            pieces: Sender::default(),
            notices: CommitNotices::default(),
            search: LogSearch::default(),
        }
    }
}

impl Links {
    /// Returns a link to the replica `to`, which has this `address` in the log.
    pub(crate) fn link(&self, to: NodeId, address: Address) -> Link {
        Link { links: self.clone(), to, address }
    }

    /// Returns a link to the replica `to`, if it is one of `members`.
    pub(crate) fn to_member(&self, members: &Membership, to: NodeId) -> Option<Link> {
        Some(self.link(to, members.membership().get_node(&to)?.address()))
    }
}

type CallError = RPCError<NodeId, Member, RaftError<NodeId>>;

impl Link {
    pub(crate) fn env(&self) -> &Env {
        &self.links.env
    }

    pub(crate) fn integrity(&self) -> &Integrity {
        &self.links.integrity
    }

    /// Returns where this replica's files are.
    pub(crate) fn place(&self) -> &ReplicaPlace {
        &self.links.place
    }

    /// Waits before a failed call is repeated: a random time between half the pause and all of it.
    pub(crate) async fn pause(&self) {
        let pause = self.links.pause.mul_f64(0.5 + self.links.env.random_unit() / 2.0);
        self.links.env.sleep(pause).await;
    }

    /// Waits until a connection to the replica's node ends.
    pub(crate) async fn until_closed(&self) {
        let moved = self.links.addresses.moved(self.links.place.group, self.to, &self.address);
        self.links.transport.until_closed(moved.as_ref().unwrap_or(&self.address)).await;
    }

    /// Sends one request and reads its reply.
    pub(crate) async fn request(
        &self,
        request: RaftRequest,
        timeout: Duration,
    ) -> io::Result<RaftReply> {
        let body = wire::encode(&RaftMessage { to: self.to, request });
        self.links.room.asking(self.to, self.env().instant());
        let reply = match self.links.addresses.moved(self.links.place.group, self.to, &self.address)
        {
            None => self.send(&self.address, body, timeout).await,
            Some(moved) => Box::pin(self.send_to_both(&moved, body, timeout)).await,
        }?;
        self.links.room.answered(self.to, &reply, self.env().instant());
        Ok(reply)
    }

    /// Sends a request to `moved` and to the address in the log. Returns the first answer of the
    /// member, or else the result from `moved`.
    async fn send_to_both(
        &self,
        moved: &Address,
        body: Bytes,
        timeout: Duration,
    ) -> io::Result<RaftReply> {
        let at_moved = pin!(self.send(moved, body.clone(), timeout));
        let at_logged = pin!(self.send(&self.address, body, timeout));
        match select(at_moved, at_logged).await {
            Either::Left((reply, _)) | Either::Right((reply, _)) if is_answer(&reply) => reply,
            Either::Left((failed, at_logged)) => {
                let reply = at_logged.await;
                if is_answer(&reply) { reply } else { failed }
            }
            Either::Right((_failed, at_moved)) => at_moved.await,
        }
    }

    #[inline(never)]
    fn send<'a>(
        &'a self,
        to: &'a Address,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'a, io::Result<RaftReply>> {
        Box::pin(async move {
            let group = self.links.place.group;
            let message = Message { service: Service::Raft, group, timeout, body };
            let reply = self.links.transport.call(to, message).await;
            let reply = reply.map_err(io::Error::other)?;
            wire::decode(&reply).map_err(io::Error::other)
        })
    }

    async fn call(&self, request: RaftRequest, timeout: Duration) -> Result<RaftReply, CallError> {
        let failed = match self.request(request, timeout).await {
            Ok(RaftReply::Refused(reason)) => io::Error::other(reason),
            Ok(reply) => return Ok(reply),
            Err(error) => error,
        };
        Err(self.failed(&failed).await)
    }

    /// Waits, then returns the engine's error for a failed call.
    async fn failed(&self, error: &io::Error) -> CallError {
        self.pause().await;
        RPCError::Network(NetworkError::new(error))
    }
}

/// Returns whether a reply certainly comes from the member. Any other node refuses the request.
fn is_answer(reply: &io::Result<RaftReply>) -> bool {
    !matches!(reply, Err(_) | Ok(RaftReply::Refused(_)))
}

fn unexpected(what: &'static str) -> CallError {
    RPCError::Network(NetworkError::new(&io::Error::other(what)))
}

impl RaftNetwork<Engine> for FollowerLink {
    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<Engine>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, CallError> {
        let heartbeat = option.hard_ttl();
        let next = request.prev_log_id.map_or(0, |prev| prev.index + 1);
        let needs_damaged =
            request.entries.is_empty() && Some(next) <= *self.link.links.damaged_entry.borrow();
        if !needs_damaged
            && self.notices.may_leave_out(&request, self.link.env().instant(), heartbeat)
        {
            return Ok(AppendEntriesResponse::Success);
        }

        // The follower gets a heartbeat, and the engine a failure, so that it may purge entries.
        if needs_damaged
            || !request.entries.is_empty()
                && self.link.links.room.has_just_refused(self.link.to, self.link.env().instant())
        {
            let request = AppendEntriesRequest { entries: Vec::new(), ..request };
            return match self.pieces.append(&self.link, request, heartbeat).await {
                Ok(AppendEntriesResponse::Success) | Err(_) => {
                    Err(self.link.failed(&io::ErrorKind::StorageFull.into()).await)
                }
                Ok(response) => Ok(response),
            };
        }

        let last = request.entries.last().map(|entry| (request.vote, entry.log_id));
        let sent = match self.search.leave_out_known(&self.link, &mut request, heartbeat).await {
            Ok(()) => self.pieces.append(&self.link, request, heartbeat).await,
            Err(answer) => answer,
        };
        match sent {
            Ok(AppendEntriesResponse::Conflict) => {
                self.search.forget_known();
                Ok(AppendEntriesResponse::Conflict)
            }
            Ok(AppendEntriesResponse::Success) if let Some(last) = last => {
                self.notices.acknowledged(last, self.link.env().instant(), heartbeat);
                Ok(AppendEntriesResponse::Success)
            }
            Ok(response) => Ok(response),
            Err(_) if is_planted(PlantedBug::NoMajority) => Ok(AppendEntriesResponse::Success),
            Err(error) => Err(self.link.failed(&error).await),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        _option: RPCOption,
    ) -> Result<VoteResponse<NodeId>, CallError> {
        match self.link.call(RaftRequest::Vote(request), self.link.links.vote_timeout).await? {
            RaftReply::Vote(response) => Ok(response),
            _ => Err(unexpected("the reply is not to a vote request")),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<NodeId>, StreamingError<Engine, Fatal<NodeId>>> {
        let link = &self.link;
        let chunk_bytes = link.links.chunk_bytes;
        let reached = LogIndex(snapshot.meta.last_log_id.map_or(0, |id| id.index));
        let _sending = link.links.retention.sending(link.to, reached);
        let sent = snapshot_transfer::send(link, vote, snapshot, chunk_bytes, cancel).await;
        link.links.room.snapshot_ended(link.to, sent.is_ok(), link.env().instant());
        if sent.is_err() {
            link.pause().await;
        }
        sent
    }
}
