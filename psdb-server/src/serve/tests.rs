//! Proves that the two halves of the transport work together: a message reaches the right node, an
//! error says whether the message was sent, and large messages do not delay heartbeats.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use psdb::cluster::{Cluster, NodeRole};
use psdb::env::Env;
use psdb::internal::protocol::{
    FeedRequest, Framed as _, Reply, ShardRequest, ShardResponse, Stamp, Wanted,
};
use psdb::internal::transport::{
    Acquaintance, BoxFuture, Dialer, Hello, Lanes, Message, NodeEntry, Service, Transport as _,
    TransportError,
};
use psdb::internal::types::{DatabaseId, GroupId};
use psdb::proto::internal as proto;
use psdb::{Address, Error};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::transport_service::{Listener, NodeService};
use super::{InFlightRequests, MessageRefusal, MessageTarget, Services, Serving, bound};
use crate::access::Access;
use crate::api::Api;

/// A node that returns each message; `b"panic"` makes it panic, `b"never"` gets no answer.
#[derive(Debug)]
struct Echo {
    entry: NodeEntry,
    handled: AtomicUsize,
}

impl MessageTarget for Echo {
    fn hello(&self) -> Hello {
        Hello { node: self.entry.clone(), cluster: Some(7), masters: Vec::new() }
    }

    fn nodes(&self) -> Vec<NodeEntry> {
        vec![self.entry.clone()]
    }

    fn answering(&self) -> Vec<Address> {
        vec![self.entry.peer.clone()]
    }

    fn introduced(&self, _node: NodeEntry) {}

    fn handle(
        self: Arc<Self>,
        _to: &Address,
        message: Message,
    ) -> Result<BoxFuture<'static, Result<Bytes, String>>, MessageRefusal> {
        self.handled.fetch_add(1, Ordering::Relaxed);
        Ok(Box::pin(async move {
            assert_ne!(&message.body[..], b"panic", "this panic is part of the test");
            if &message.body[..] == b"never" {
                std::future::pending::<()>().await;
            }
            Ok(message.body)
        }))
    }
}

/// A node that connects to the echo.
#[derive(Debug)]
struct Caller {
    cluster: u64,
}

impl Acquaintance for Caller {
    fn node(&self) -> Option<NodeEntry> {
        Some(entry("caller", "127.0.0.1:1"))
    }

    fn cluster(&self) -> Option<u64> {
        Some(self.cluster)
    }

    fn met(&self, hello: &Hello) {
        assert_eq!(hello.node.name, "echo");
    }
}

fn entry(name: &str, address: &str) -> NodeEntry {
    NodeEntry {
        name: name.into(),
        role: NodeRole::Worker,
        peer: address.into(),
        client: address.into(),
        incarnation: 1,
    }
}

fn dialer(cluster: u64, lanes: Lanes) -> Dialer {
    Dialer::new(Env::real(), Arc::new(Caller { cluster }), lanes)
}

fn message(service: Service, body: impl Into<Bytes>) -> Message {
    Message { service, group: GroupId(1), timeout: Duration::from_secs(20), body: body.into() }
}

/// An echo behind real listeners.
struct Served {
    address: Address,
    target: Arc<Echo>,
    _stop: watch::Sender<bool>,
    _serving: Serving,
}

/// Serves an echo that says that its address is `peer`, or else the one of its listener.
async fn serve(listen: &str, peer: Option<&str>) -> Served {
    let cluster = Cluster::memory().await.expect("an embedded database");
    let peers = TcpListener::bind(listen).await.expect("the port is free");
    let clients = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = bound(&peers).expect("it is bound");
    let target = Arc::new(Echo {
        entry: entry("echo", peer.unwrap_or(&address)),
        handled: AtomicUsize::new(0),
    });

    let (stop, stopping) = watch::channel(false);
    let services = Services {
        sites: None,
        api: Api::new(
            cluster.env().clone(),
            cluster.client(),
            Access::open(cluster.client()),
            "echo",
            stopping.clone(),
        ),
        target: target.clone(),
        counts: Arc::default(),
        stopping,
        tls: None,
    };
    let serving = super::start(&services, clients, Some(peers));
    Served { address: Address::from(address), target, _stop: stop, _serving: serving }
}

/// A follower learns in this way that its leader is gone, without sending a message.
#[tokio::test]
async fn the_end_of_a_connection_is_noticed() {
    let served = serve("127.0.0.1:0", None).await;
    let dialer = dialer(7, Lanes::Two);
    let mut closed = dialer.until_closed(&served.address);
    tokio::select! {
        biased;
        () = &mut closed => panic!("the connection is open"),
        echo = dialer.call(&served.address, message(Service::Raft, "ping")) => {
            assert_eq!(echo.expect("it answers"), "ping");
        }
    }

    drop(served);
    tokio::time::timeout(Duration::from_secs(20), closed).await.expect("it is noticed");
}

#[tokio::test]
async fn small_and_large_messages_come_back_as_they_were() {
    let echo = serve("127.0.0.1:0", None).await;
    let dialer = Arc::new(dialer(7, Lanes::Two));

    let calls = (0..200_usize).map(|n| {
        let dialer = dialer.clone();
        let to = echo.address.clone();
        tokio::spawn(async move {
            let body = vec![n as u8; if n % 20 == 0 { 300_000 } else { n }];
            let service = if n % 2 == 0 { Service::Raft } else { Service::Shard };
            let reply = dialer.call(&to, message(service, body.clone())).await;
            assert_eq!(reply.expect("it is answered"), body);
        })
    });
    for call in calls.collect::<Vec<_>>() {
        call.await.expect("it does not panic");
    }
    assert_eq!(echo.target.handled.load(Ordering::Relaxed), 200);
}

/// Sends messages that get no answer, and waits until all of them have arrived.
async fn send_unanswered(echo: &Served, dialer: &Arc<Dialer>, count: usize) -> JoinSet<()> {
    let mut senders = JoinSet::new();
    for _ in 0..count {
        let dialer = dialer.clone();
        let to = echo.address.clone();
        senders.spawn(async move {
            let mut patient = message(Service::Shard, "never");
            patient.timeout = Duration::from_mins(10);
            let answered = dialer.call(&to, patient).await;
            panic!("it got an answer: {answered:?}");
        });
    }

    let begin = Instant::now();
    while echo.target.handled.load(Ordering::Relaxed) < count {
        assert!(begin.elapsed() < Duration::from_secs(30), "not all have arrived");
        tokio::task::yield_now().await;
    }
    senders
}

#[tokio::test]
async fn slow_messages_do_not_delay_others_and_too_many_are_refused() {
    let echo = serve("127.0.0.1:0", None).await;
    let dialer = Arc::new(dialer(7, Lanes::One));

    let some = send_unanswered(&echo, &dialer, 5_000).await;
    let mut short = message(Service::Shard, "short");
    short.timeout = Duration::from_secs(5);
    let reply = dialer.call(&echo.address, short.clone()).await;
    assert_eq!(reply.expect("it is answered"), "short");

    // At the limit of the connection further messages are refused at once.
    echo.target.handled.store(0, Ordering::Relaxed);
    let rest = send_unanswered(&echo, &dialer, 16_384 - 5_000).await;
    let reply = dialer.call(&echo.address, short.clone()).await.expect("it is answered");
    let reply = Reply::<ShardResponse>::from_frame(&reply).expect("a reply of the core");
    let Reply::Failed(Error::Overloaded { waiting, .. }) = reply else { panic!("{reply:?}") };
    assert_eq!(waiting, 16_384);

    // Polls of feeds have their own limit, and so has another connection.
    let poll = ShardRequest::Feed(Box::new(FeedRequest {
        skips_errors: false,
        database: DatabaseId(1),
        feed: 0,
        stamp: Stamp::default(),
        wanted: Wanted::All,
        wait: Duration::from_secs(1),
    }))
    .to_frame();
    let reply = dialer.call(&echo.address, message(Service::Shard, poll.clone())).await;
    assert_eq!(reply.expect("it is answered"), poll);
    let another = self::dialer(7, Lanes::One).call(&echo.address, short).await;
    assert_eq!(another.expect("it is answered"), "short");
    drop((some, rest));
}

#[tokio::test]
async fn a_message_whose_sender_has_given_up_is_not_looked_at() {
    let echo = serve("127.0.0.1:0", None).await;
    let under_way = InFlightRequests::default();
    let (_stop, stopping) = watch::channel(false);
    let service = || {
        let target = echo.target.clone();
        let counts = Arc::default();
        NodeService::new(target, Listener::Peers, None, counts, under_way.clone(), stopping.clone())
    };
    let message = |timeout_millis| proto::Message {
        service: proto::Service::Shard.into(),
        timeout_millis,
        ..proto::Message::default()
    };

    let arrived = psdb::internal::env::Instant::now();
    while psdb::internal::env::Instant::now().elapsed_since(arrived) < Duration::from_millis(5) {
        tokio::task::yield_now().await;
    }
    let late = service().answer(message(5), arrived).await.result;
    assert!(matches!(late, Some(proto::reply::Result::Refused(_))), "{late:?}");
    assert_eq!(echo.target.handled.load(Ordering::Relaxed), 0);

    let in_time = service().answer(message(60_000), arrived).await.result;
    assert!(matches!(in_time, Some(proto::reply::Result::Body(_))), "{in_time:?}");
}

#[tokio::test]
async fn not_sent_is_reported_only_when_it_is_certain() {
    let echo = serve("127.0.0.1:0", None).await;
    let dialer = dialer(7, Lanes::Two);

    // A port that no process listens on.
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let unused = Address::from(bound(&listener).expect("it is bound"));
    drop(listener);
    let refused = dialer.call(&unused, message(Service::Shard, "x")).await;
    assert!(matches!(refused, Err(TransportError::NotSent { .. })), "{refused:?}");

    let panicked = dialer.call(&echo.address, message(Service::Shard, "panic")).await;
    assert!(matches!(panicked, Err(TransportError::NoReply { .. })), "{panicked:?}");

    let mut short = message(Service::Shard, "never");
    short.timeout = Duration::from_millis(100);
    let late = dialer.call(&echo.address, short).await;
    assert!(matches!(late, Err(TransportError::NoReply { .. })), "{late:?}");

    let after = dialer.call(&echo.address, message(Service::Shard, "still there")).await;
    assert_eq!(after.expect("neither broke the stream"), "still there");
}

#[tokio::test]
async fn the_error_names_another_node_or_cluster_at_the_address() {
    let reason = |called| match called {
        Err(TransportError::NotSent { reason, .. }) => reason,
        other => panic!("{other:?}"),
    };

    let moved = serve("127.0.0.1:0", Some("127.0.0.1:9")).await;
    let called = dialer(7, Lanes::Two).call(&moved.address, message(Service::Raft, "x")).await;
    let said = reason(called);
    assert!(said.contains("but this is node 'echo' at 127.0.0.1:9"), "{said}");

    let echo = serve("127.0.0.1:0", None).await;
    let called = dialer(8, Lanes::Two).call(&echo.address, message(Service::Raft, "x")).await;
    let said = reason(called);
    assert!(said.contains("belongs to cluster 0000000000000008"), "{said}");
    assert_eq!(moved.target.handled.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_node_that_died_and_came_back_is_reached_again() {
    // The node has a runtime of its own. When the runtime ends, all its connections close.
    let mut process = tokio::runtime::Builder::new_multi_thread();
    let process = process.worker_threads(1).enable_all().build().expect("a runtime for the node");
    let first = process.spawn(serve("127.0.0.1:0", None)).await.expect("it serves");
    let dialer = Arc::new(dialer(7, Lanes::Two));
    let to = first.address.clone();
    dialer.call(&to, message(Service::Raft, "x")).await.expect("it is answered");

    // The node ends while a message waits for its answer.
    let waiting = tokio::spawn({
        let dialer = dialer.clone();
        let to = to.clone();
        async move { dialer.call(&to, message(Service::Raft, "never")).await }
    });
    while first.target.handled.load(Ordering::Relaxed) < 2 {
        tokio::task::yield_now().await;
    }
    // Its port is free only when the runtime has ended.
    tokio::task::spawn_blocking(move || drop(process)).await.expect("it ends");

    let second = serve(to.as_str(), None).await;
    let begin = Instant::now();
    while let Err(error) = dialer.call(&to, message(Service::Raft, "x")).await {
        assert!(begin.elapsed() < Duration::from_secs(30), "{error}");
        tokio::task::yield_now().await;
    }
    assert!(second.target.handled.load(Ordering::Relaxed) > 0);

    let lost = tokio::time::timeout(Duration::from_secs(5), waiting).await;
    let lost = lost.expect("the loss is noticed").expect("it does not panic");
    assert!(matches!(lost, Err(TransportError::NoReply { .. })), "{lost:?}");
}

/// The speed of the slow link, in bytes per tick of 10 ms.
const BYTES_PER_TICK: usize = 20_000;

/// Forwards one direction of a connection at the speed of the slow link.
async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let mut ticks = tokio::time::interval(Duration::from_millis(10));
    let mut buffer = vec![0; BYTES_PER_TICK];
    loop {
        ticks.tick().await;
        match from.read(&mut buffer).await {
            Ok(read) if read > 0 => {
                if to.write_all(&buffer[..read]).await.is_err() {
                    return;
                }
            }
            _ => return,
        }
    }
}

/// A link to `address` on which every connection has 2 MB a second.
async fn slow_link(listener: TcpListener, address: Address) {
    while let Ok((near, _)) = listener.accept().await {
        let far = TcpStream::connect(address.as_str()).await.expect("the echo listens");
        let (near_in, near_out) = near.into_split();
        let (far_in, far_out) = far.into_split();
        tokio::spawn(forward(near_in, far_out));
        tokio::spawn(forward(far_in, near_out));
    }
}

/// Returns the time of the slowest heartbeat while a snapshot is sent over the slow link.
async fn slowest_heartbeat(lanes: Lanes) -> Duration {
    let link = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = bound(&link).expect("it is bound");
    let echo = serve("127.0.0.1:0", Some(&address)).await;
    tokio::spawn(slow_link(link, echo.address.clone()));
    let dialer = Arc::new(dialer(7, lanes));
    let to = Address::from(address);
    dialer.call(&to, message(Service::Raft, "x")).await.expect("the link works");

    let chunks: Vec<_> = (0..16)
        .map(|_| {
            let dialer = dialer.clone();
            let to = to.clone();
            let chunk = message(Service::Raft, vec![1; 256 << 10]);
            tokio::spawn(async move { dialer.call(&to, chunk).await })
        })
        .collect();

    let mut slowest = Duration::ZERO;
    while !chunks.iter().all(tokio::task::JoinHandle::is_finished) {
        let begin = Instant::now();
        dialer.call(&to, message(Service::Raft, "heartbeat")).await.expect("it is answered");
        slowest = slowest.max(begin.elapsed());
    }

    for chunk in chunks {
        let reply = chunk.await.expect("it does not panic");
        assert_eq!(reply.expect("it arrives").len(), 256 << 10);
    }
    slowest
}

#[tokio::test]
async fn a_snapshot_on_a_slow_road_delays_no_heartbeat() {
    // A busy machine can delay a heartbeat in one attempt. A snapshot would delay it in all.
    let limit = Duration::from_millis(500);
    let mut alone = Duration::MAX;
    for _ in 0..10 {
        alone = slowest_heartbeat(Lanes::Two).await;
        if alone < limit {
            break;
        }
    }

    let shared = slowest_heartbeat(Lanes::One).await;
    println!("slowest heartbeat: {alone:?} on a lane of its own, {shared:?} on a shared one");
    assert!(alone < limit, "{alone:?}");
    assert!(shared > 2 * alone, "the link is not slow enough to prove anything: {shared:?}");
}
