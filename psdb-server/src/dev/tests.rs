//! Proves that a query stops on the shards when its caller has gone, both for gRPC clients and for
//! PSDB's own client over the network. The queries do real work on real threads.

use std::future::Future;
use std::time::{Duration, Instant};

use psdb::cluster::Cluster;
use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::*;

/// How long a query may still run after its caller has gone. A shard that is not told of it stops
/// the query only after 15 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a query may take to begin.
const START_TIMEOUT: Duration = Duration::from_mins(1);
/// More than two pages of each shard.
const DOCUMENTS: usize = 6_000;
/// A filter that takes minutes for [`DOCUMENTS`].
const SLOW: &str = "lambda d: sum(x * x for x in range(200000)) < d['n']";

/// A cluster with one worker and one database, and its address for clients.
struct Served {
    cluster: Cluster,
    address: String,
    _directory: tempfile::TempDir,
    _stop: watch::Sender<bool>,
    _serving: serve::Serving,
}

impl Served {
    async fn start() -> Served {
        let directory = tempfile::tempdir().expect("a directory");
        let cluster = Cluster::builder().masters(1).workers(1).shards(2).data_dir(directory.path());
        let cluster = cluster.start().await.expect("starts");
        let items = cluster.client().create_database("items").shards(2).await.expect("creates");
        let documents = (0..DOCUMENTS).map(|n| serde_json::json!({"n": n}));
        items.insert_many(documents).await.expect("inserted");

        let clients = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = serve::bound(&clients).expect("it is bound");
        let target = Arc::new(InnerNodes::new(&cluster, &Address::from(address.as_str())).await);
        let (stop, stopping) = watch::channel(false);
        let services = Services {
            sites: None,
            api: api::Api::new(
                cluster.env().clone(),
                cluster.client(),
                Access::open(cluster.client()),
                "dev",
                stopping.clone(),
            ),
            target,
            stopping,
            counts: Arc::default(),
            tls: None,
        };
        let serving = serve::start(&services, clients, None);
        Served { cluster, address, _directory: directory, _stop: stop, _serving: serving }
    }

    /// A client that only uses the gRPC protocol.
    async fn api(&self) -> DocumentServiceClient<Channel> {
        let endpoint = Channel::from_shared(format!("http://{}", self.address));
        let channel = endpoint.expect("it is an address").connect().await;
        DocumentServiceClient::new(channel.expect("the cluster listens there"))
    }

    /// Waits until the numbers of running queries and of waiting cursors are as wanted.
    async fn until(&self, limit: Duration, what: &str, wanted: impl Fn((usize, usize)) -> bool) {
        let begun = Instant::now();
        loop {
            let counts = self.cluster.queries("worker-1").await.expect("the worker");
            if wanted(counts) {
                return;
            }
            assert!(begun.elapsed() < limit, "{what}: {counts:?} after {limit:?}");
            tokio::task::yield_now().await;
        }
    }

    /// Asks twice, and stops waiting: the first time as soon as the query runs, the second time
    /// when the shards have also answered that the client has to ask again. The steps of an update
    /// are bounded, so it never gets that answer.
    async fn give_up<F>(&self, what: &str, ask: impl Fn() -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        for is_held in [false, what != "update"] {
            let asking = tokio::spawn(ask());
            let runs = |(running, held): (usize, usize)| running > 0 && (held > 0 || !is_held);
            self.until(START_TIMEOUT, what, runs).await;
            asking.abort();
            self.until(STOP_TIMEOUT, what, |counts| counts == (0, 0)).await;
        }
    }
}

fn query(filter: &str) -> v1::QueryDocumentsRequest {
    let filter = Some(filter.to_owned());
    v1::QueryDocumentsRequest { database: "items".into(), filter, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grpc_call_that_is_dropped_stops_its_query() {
    let served = Served::start().await;
    let api = served.api().await;
    let ask = |what: &'static str| {
        let api = api.clone();
        move || {
            let mut api = api.clone();
            async move {
                match what {
                    "query" => drop(api.query_documents(query(SLOW)).await),
                    "explain" => {
                        let query = Some(query(SLOW));
                        drop(
                            api.explain_query(v1::ExplainQueryRequest { query, analyze: true })
                                .await,
                        );
                    }
                    _ => {
                        let database = "items".into();
                        let key = SLOW.into();
                        let request =
                            v1::GroupDocumentsRequest { database, key, ..Default::default() };
                        drop(api.group_documents(request).await);
                    }
                }
                panic!("{what}: there is an answer");
            }
        }
    };
    for what in ["query", "explain", "group"] {
        served.give_up(what, ask(what)).await;
    }
    served.cluster.close().await.expect("closes");
}

/// The first page arrives at once, the second one takes minutes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grpc_stream_that_is_dropped_half_read_stops_its_query() {
    let served = Served::start().await;
    let mut api = served.api().await;
    let half = format!("lambda d: d['n'] < {} or {}", DOCUMENTS / 2, &SLOW["lambda d: ".len()..]);
    let mut results = api.query_documents(query(&half)).await.expect("answers").into_inner();
    let first = results.message().await.expect("answers").expect("there are some");
    assert!(!first.documents.is_empty());

    let reading = tokio::spawn(async move { while let Ok(Some(_)) = results.message().await {} });
    served.until(START_TIMEOUT, "the second page", |(running, _)| running > 0).await;
    reading.abort();
    served.until(STOP_TIMEOUT, "the second page", |counts| counts == (0, 0)).await;
    served.cluster.close().await.expect("closes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_remote_client_that_stops_waiting_stops_its_query() {
    let served = Served::start().await;
    let client = psdb::connect(&format!("psdb://{}", served.address)).await.expect("connects");
    let items = client.database("items");
    for what in ["count", "find", "group", "update"] {
        let ask = || {
            let items = items.clone();
            async move {
                let answer = match what {
                    "count" => items.count(SLOW).await.map(drop),
                    "find" => items.find(SLOW).await.map(drop),
                    "group" => items.distinct(SLOW).await.map(drop),
                    _ => items.update_many(SLOW, &serde_json::json!({"a": 1})).await.map(drop),
                };
                panic!("{what}: there is an answer: {answer:?}");
            }
        };
        served.give_up(what, ask).await;
    }
    served.cluster.close().await.expect("closes");
}

/// All requests share one connection, as they do in a program with many tasks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousands_of_long_queries_delay_no_write() {
    const QUERIES: usize = 3_000;
    let served = Served::start().await;
    let client = psdb::connect(&format!("psdb://{}", served.address)).await.expect("connects");
    let client = client.with_timeout(Duration::from_mins(5));
    let few = client.create_database("few").shards(1).await.expect("creates");
    few.insert_json("{}").await.expect("inserted");

    served.cluster.hold_up_queries("worker-1", Duration::from_mins(5)).await.expect("exists");
    let mut waiting = JoinSet::new();
    for _ in 0..QUERIES {
        let few = few.clone();
        waiting.spawn(async move { few.count("lambda d: True").await });
    }
    served.until(START_TIMEOUT, "all run", |(running, _)| running == QUERIES).await;

    // The clients of all queries ask again every second, so 5 s include several rounds. A busy
    // machine can delay a write, too. So the test waits for 5 s in which no write is slow.
    let begun = Instant::now();
    let mut fast_since = begun;
    while fast_since.elapsed() < Duration::from_secs(5) {
        let asked = Instant::now();
        few.insert_json("{}").await.expect("inserted");
        let took = asked.elapsed();
        if took >= Duration::from_secs(2) {
            assert!(begun.elapsed() < Duration::from_mins(1), "a write took {took:?}");
            fast_since = Instant::now();
        }
    }
    assert!(waiting.try_join_next().is_none(), "all queries continue");
}
