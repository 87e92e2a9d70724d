//! Receives and answers the core's own messages.
//!
//! A message that has to wait is answered in a task of its own. So the work continues if the sender
//! gives up, and a slow answer does not delay others. If the sender has given up before the work
//! begins, the message is refused.
//!
//! Invariants:
//! 1. The listener for clients accepts no messages of Raft.
//! 2. It passes a message on only if the user of the connection may send it.
//!
//! **See also:** `exchange` reads the stream that small messages share.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use psdb::internal::env::Instant;
use psdb::internal::protocol::{Framed as _, Need, Reply, need_of_lock};
use psdb::internal::transport::{BoxFuture, Message, PROTOCOL, Service, VERSION, check_protocol};
use psdb::internal::types::GroupId;
use psdb::internal::wire::{node_entry, status};
use psdb::proto::internal as proto;
use psdb::proto::internal::transport_service_server::TransportService;
use psdb::{Address, Error};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use super::exchange::{self, refused};
use super::target::MessageTarget;
use super::under_way::InFlightRequests;
use super::waiting_message::WaitingMessage;
use crate::access::{Access, Bearer, Checked, WaitingClaim, write_refusal};
use crate::metrics::NodeCounters;
use crate::tls::RemoteCaller;

/// The listener that received a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listener {
    Clients,
    Peers,
}

/// The transport service of one listener. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct NodeService {
    target: Arc<dyn MessageTarget>,
    listener: Listener,
    /// What clients may do; `None` on the listener for nodes.
    access: Option<Arc<Access>>,
    /// The user of the connection.
    bearer: Bearer,
    /// The address at the other end of the connection.
    from: Option<SocketAddr>,
    counts: Arc<NodeCounters>,
    under_way: InFlightRequests,
    stopping: watch::Receiver<bool>,
}

impl NodeService {
    pub(super) fn new(
        target: Arc<dyn MessageTarget>,
        listener: Listener,
        access: Option<Arc<Access>>,
        counts: Arc<NodeCounters>,
        under_way: InFlightRequests,
        stopping: watch::Receiver<bool>,
    ) -> NodeService {
        let bearer = Bearer::Unknown;
        NodeService { target, listener, access, bearer, from: None, counts, under_way, stopping }
    }

    /// This service for the user of a request.
    fn for_user<T>(&self, request: &Request<T>) -> NodeService {
        let bearer = request.extensions().get().cloned().unwrap_or(Bearer::Unknown);
        let from = request.extensions().get().and_then(|caller: &RemoteCaller| caller.address);
        NodeService { bearer, from, ..self.clone() }
    }

    /// Why the user of this connection is not accepted any more. The client then has to log in
    /// again.
    pub(super) async fn refusal(&self) -> Option<Error> {
        let access = self.access.as_ref()?;
        let refusal = access.check(&self.bearer, Need::User).await.err()?;
        write_refusal("Exchange", self.from, refusal.code().as_str());
        Some(refusal)
    }

    /// The requests for which a stopping node waits.
    pub(super) fn under_way(&self) -> &InFlightRequests {
        &self.under_way
    }

    /// Answers a message that arrived at `arrived`. If this waits, run it in a task of its own: the
    /// work must continue if the sender gives up.
    pub(super) async fn answer(
        &self,
        mut message: proto::Message,
        arrived: Instant,
    ) -> proto::Reply {
        let id = message.id;

        // The time in the queue counts too.
        let waited = Instant::now().elapsed_since(arrived).as_millis();
        let waited = u32::try_from(waited).unwrap_or(u32::MAX);
        if waited > 0 && waited >= message.timeout_millis {
            let reason = format!("its sender had given up after {} ms", message.timeout_millis);
            return proto::Reply { id, result: Some(refused(reason)) };
        }
        message.timeout_millis -= waited;

        let waiting = WaitingMessage::new(&message);
        let to = Address::from(message.to.as_str());
        let result = match self.begin(&to, message).await {
            Ok((answer, checked)) => {
                let answered = waiting.wait(answer, &self.stopping);
                let answered = match (&self.access, &checked.claim) {
                    (Some(access), Some(claim)) => {
                        Box::pin(self.unless_revoked(access, &to, claim, answered)).await
                    }
                    _ => answered.await,
                };
                self.finish(answered, &checked).await
            }
            Err(refusal) => refusal,
        };
        proto::Reply { id, result: Some(result) }
    }

    /// Waits for the answer to a claim. Withdraws the claim if its user loses the permission first.
    async fn unless_revoked(
        &self,
        access: &Access,
        to: &Address,
        claim: &WaitingClaim,
        answered: impl Future<Output = proto::reply::Result>,
    ) -> proto::reply::Result {
        let refusal = tokio::select! {
            biased;
            refusal = access.revoked(&self.bearer, need_of_lock(&claim.lock)) => refusal,
            answered = answered => return answered,
        };
        if self.bearer.is_expired_login(crate::access::now()) {
            // The client logs in again and repeats its claim, which keeps its place.
            return proto::reply::Result::Failed(refusal.to_string());
        }
        // If this fails, the claim loses its place because its client does not ask any more.
        if let Ok(withdrawn) = self.target.clone().handle(to, claim.withdrawal.clone()) {
            let _answer = withdrawn.await;
        }
        failed(refusal)
    }

    /// Counts a message, checks whether the user may send it, and passes it to the core.
    async fn begin(
        &self,
        to: &Address,
        message: proto::Message,
    ) -> Result<(BoxFuture<'static, Result<Bytes, String>>, Checked), proto::reply::Result> {
        let service = match message.service() {
            proto::Service::Raft if self.listener == Listener::Peers => Service::Raft,
            proto::Service::Raft => return Err(refused("Raft's messages are for nodes only")),
            proto::Service::Master => Service::Master,
            proto::Service::Shard => Service::Shard,
            proto::Service::Unspecified => {
                return Err(refused(format!("this release knows no service {}", message.service)));
            }
        };
        self.counts.traffic.count(service, message.body.len());

        let mut message = Message {
            service,
            group: GroupId(message.group),
            timeout: Duration::from_millis(message.timeout_millis.into()),
            body: message.body,
        };
        let checked = match &self.access {
            Some(access) => {
                let timeout = message.timeout;
                let checked = access.check_message(&self.bearer, self.from, &mut message);
                match tokio::time::timeout(timeout, checked).await {
                    Ok(Ok(checked)) => checked,
                    Ok(Err(refusal)) => return Err(failed(refusal)),
                    Err(_elapsed) => return Err(refused("this node does not know the users yet")),
                }
            }
            None => Checked::default(),
        };
        let answer = self.target.clone().handle(to, message).map_err(refused)?;
        Ok((answer, checked))
    }

    /// Leaves out of an answer what the user may not see, and writes it into the audit log.
    async fn finish(
        &self,
        answered: proto::reply::Result,
        checked: &Checked,
    ) -> proto::reply::Result {
        let (proto::reply::Result::Body(body), Some(access)) = (&answered, &self.access) else {
            return answered;
        };
        if let Err(refusal) = access.check_answer(&self.bearer, checked, body).await {
            // The client asks again. Then it gets the usual refusal, or logs in again.
            return refused(refusal.to_string());
        }
        access.note_answer(checked, self.from, body);
        if checked.is_filtered {
            return proto::reply::Result::Body(access.filter(&self.bearer, body.clone()).await);
        }
        answered
    }

    /// Refuses a caller with another protocol, one that looks for another node, and one of another
    /// cluster.
    fn check(&self, request: &proto::HandshakeRequest) -> Result<(), String> {
        let who = match &request.node {
            Some(node) => format!("node '{}' at {}", node.name, node.peer_address),
            None => "the client".to_owned(),
        };
        check_protocol(&who, request.protocol, &request.version)?;

        let hello = self.target.hello();
        let sought = Address::from(request.wanted.as_str());
        if !request.wanted.is_empty() && !self.target.answering().contains(&sought) {
            let name = hello.node.name;
            let peer = hello.node.peer;
            return Err(format!("{who} looks for {sought}, but this is node '{name}' at {peer}"));
        }

        match (request.cluster, hello.cluster) {
            (Some(theirs), Some(ours)) if theirs != ours => Err(format!(
                "{who} belongs to cluster {theirs:016x}, node '{}' to cluster {ours:016x}",
                hello.node.name
            )),
            _ => Ok(()),
        }
    }
}

/// The answer of the core's own kind, for a message that it does not see.
fn failed(error: Error) -> proto::reply::Result {
    proto::reply::Result::Body(Reply::<()>::Failed(error).to_frame())
}

#[tonic::async_trait]
impl TransportService for NodeService {
    async fn handshake(
        &self,
        request: Request<proto::HandshakeRequest>,
    ) -> Result<Response<proto::HandshakeResponse>, Status> {
        let certified = request.extensions().get().and_then(RemoteCaller::node).map(str::to_owned);
        let request = request.into_inner();
        if let (Some(node), Some(certified)) = (&request.node, certified)
            && node.name != certified
        {
            let reason = format!("node '{}' has the certificate of '{certified}'", node.name);
            tracing::warn!(reason, "a connection was refused");
            return Err(status::from_error(&Error::Unauthenticated { reason }));
        }
        if let Err(reason) = self.check(&request) {
            tracing::warn!(reason, "a connection was refused");
            if let (Some(node), Listener::Peers) = (&request.node, self.listener)
                && request.protocol < PROTOCOL
            {
                self.target.refused_as_older(&node.name);
            }
            return Err(Status::failed_precondition(reason));
        }
        if let (Some(node), Listener::Peers) = (request.node, self.listener) {
            let node = node_entry::from_proto(node).map_err(Status::invalid_argument)?;
            self.target.introduced(node);
        }

        let hello = self.target.hello();
        Ok(Response::new(proto::HandshakeResponse {
            protocol: PROTOCOL,
            version: VERSION.to_owned(),
            node: Some(node_entry::to_proto(&hello.node)),
            cluster: hello.cluster,
            masters: hello.masters.iter().map(|master| master.as_str().to_owned()).collect(),
        }))
    }

    type ExchangeStream =
        Pin<Box<dyn Stream<Item = Result<proto::ExchangeResponse, Status>> + Send>>;

    async fn exchange(
        &self,
        request: Request<Streaming<proto::ExchangeRequest>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        let service = self.for_user(&request);
        let replies = exchange::start(service, request.into_inner(), self.stopping.clone());
        Ok(Response::new(Box::pin(replies)))
    }

    async fn call(
        &self,
        request: Request<proto::CallRequest>,
    ) -> Result<Response<proto::CallResponse>, Status> {
        let service = self.for_user(&request);
        let message = request.into_inner().message;
        let message = message.ok_or_else(|| Status::invalid_argument("there is no message"))?;
        let reply = tokio::spawn(async move { service.answer(message, Instant::now()).await });
        let reply = reply.await.map_err(|stopped| Status::internal(stopped.to_string()))?;
        Ok(Response::new(proto::CallResponse { reply: Some(reply) }))
    }

    async fn list_nodes(
        &self,
        _request: Request<proto::ListNodesRequest>,
    ) -> Result<Response<proto::ListNodesResponse>, Status> {
        let text = |address: Address| address.as_str().to_owned();
        let nodes = self.target.nodes();
        Ok(Response::new(proto::ListNodesResponse {
            nodes: nodes.iter().map(node_entry::to_proto).collect(),
            masters: self.target.hello().masters.into_iter().map(text).collect(),
            answering: self.target.answering().into_iter().map(text).collect(),
        }))
    }
}
