//! Proves that a new cluster has all features of its release as soon as it has started, that no
//! node is called older unless it is, and that the release of each node is known.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use psdb_core::codec::frame;
use psdb_core::env::{Env, SimDisk};
use psdb_core::protocol::{
    AccessChange, Hidden, MasterRequest, MasterResponse, Reply, Right, ShardRequest,
};
use psdb_core::transport::{BoxFuture, Message, Service, Transport, TransportError};
use psdb_core::{Address, Client, ClientOptions, Cluster, Document, Error};
use serde_json::json;

use crate::three_and_three;

const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Uses each feature that all nodes have to know, and tries none twice.
async fn use_every_feature(cluster: &Cluster) {
    let began = cluster.env().instant();
    let client = cluster.client();
    let password = Hidden("a hash".to_owned());
    let rights = [Right::parse("cluster").expect("a right")].into();
    let user = AccessChange::CreateUser { name: "ada".into(), password, rights };
    client.change_access(user).await.expect("all nodes know users");

    let old = client.create_database("old").shards(4).await.expect("creates");
    old.insert_many((0..20).map(|n| json!({"n": n}))).await.expect("inserts");
    let found = old.find_all().await.expect("finds");
    let documents: Vec<Document> = found.try_collect().await.expect("reads");
    let new = client.create_database("new").shards(4).await.expect("creates");
    new.restore_many(documents).await.expect("all nodes know restores");

    client.create_database("quoted").index("\"zip.code\"").await.expect("all nodes know quotes");
    let computed = new.create_index("lambda d: d['n'] + 1").background();
    computed.await.expect("all nodes know lambdas");
    let rounded = new.create_index("lambda d: math.floor(d['n'])").background();
    rounded.await.expect("all nodes know math");
    let taken = cluster.env().instant().elapsed_since(began);
    assert!(taken < Duration::from_millis(500), "a request has waited: {taken:?}");
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_has_all_features_at_once() {
    for seed in 1_020..1_024 {
        use_every_feature(&three_and_three(seed).start().await.expect("starts")).await;
    }
    let smallest = three_and_three(1_024).masters(1).workers(1).replicas(1);
    use_every_feature(&smallest.start().await.expect("starts")).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_embedded_database_has_all_features_at_once() {
    let env = Env::simulated(1_025, SimDisk::with_seed(1_025));
    use_every_feature(&Cluster::open_in(env, "/data").await.expect("opens")).await;
}

/// A network on which the nodes with the numbers 1 and 2 answer as releases 0.1.0 and 0.1.1 do.
#[derive(Debug)]
struct Mixed(Arc<dyn Transport>);

impl Transport for Mixed {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        let (role, number) = to.as_str().split_once('-').expect("the name of a node");
        let is_unknown = match message.service {
            Service::Master => match frame::decode(&message.body) {
                Ok(MasterRequest::GetRelease) => number != "3",
                Ok(MasterRequest::ListProblems) => number == "1",
                _ => false,
            },
            _ => {
                let request = frame::decode(&message.body);
                number == "1" && matches!(request, Ok(ShardRequest::IndexBefore { .. }))
            }
        };
        if !is_unknown {
            return self.0.call(to, message);
        }
        let reply = match (role, message.service) {
            ("worker", Service::Master) => Reply::<()>::NotLeader(None),
            _ => Reply::Failed(Error::InvalidRequest { reason: "it does not decode".into() }),
        };
        Box::pin(async move { Ok(frame::encode(&reply)) })
    }
}

/// The releases of the masters and then of the workers.
async fn releases(client: &Client) -> Vec<String> {
    let releases = client.releases().await.expect("a master leads").into_values();
    releases.map(|release| release.unwrap_or_else(|| "unknown".into())).collect()
}

#[tokio::test(start_paused = true)]
async fn each_node_has_its_true_release_or_none() {
    let cluster = three_and_three(1_026).start().await.expect("starts");
    assert_eq!(releases(&cluster.client()).await, [RELEASE; 6]);

    let mixed = client_through(&cluster, Arc::new(Mixed(cluster.transport("client-of-all"))));
    assert_eq!(releases(&mixed).await, ["0.1.0", "0.1.1", RELEASE, "0.1.0", "0.1.1", RELEASE]);

    // Another worker answers at the address of one that is down.
    cluster.crash("master-2").await.expect("crashes");
    cluster.crash("worker-2").await.expect("crashes");
    cluster.restart_at("worker-3", "worker-2").await.expect("starts");
    crate::eventually(&cluster, "the releases of those that run", || async {
        let expected = [RELEASE, "unknown", RELEASE, RELEASE, "unknown", RELEASE];
        releases(&cluster.client()).await == expected
    })
    .await;
}

/// A network on which the masters have not reached the base level.
#[derive(Debug)]
struct BelowBase(Arc<dyn Transport>);

impl Transport for BelowBase {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        if message.service == Service::Master
            && frame::decode(&message.body) == Ok(MasterRequest::GetLevel)
        {
            return Box::pin(async { Ok(frame::encode(&Reply::Done(MasterResponse::Level(5)))) });
        }
        self.0.call(to, message)
    }
}

fn client_through(cluster: &Cluster, transport: Arc<dyn Transport>) -> Client {
    let masters = ["master-1", "master-2", "master-3"].map(Address::from).into();
    Client::new(cluster.env().clone(), transport, masters, ClientOptions::default())
}

/// The rules of an earlier level would let some writes through. An operator still sees the cluster.
#[tokio::test(start_paused = true)]
async fn no_document_is_read_or_written_before_the_masters_have_the_base_level() {
    let cluster = three_and_three(1_027).start().await.expect("starts");
    cluster.client().create_database("events").await.expect("creates");
    let client = client_through(&cluster, Arc::new(BelowBase(cluster.transport("early"))));

    let events = client.database("events");
    for result in [
        events.count("lambda d: True").await.map(drop),
        events.stale_ok(Duration::from_mins(1)).count(Some("lambda d: True")).await.map(drop),
        events.insert_json("{}").await.map(drop),
    ] {
        let Err(Error::NotReady { reason, .. }) = result else { panic!("{result:?}") };
        assert!(reason.contains("stop all nodes"), "{reason}");
    }
    assert_eq!(releases(&client).await, [RELEASE; 6]);
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_needs_no_leader_to_tell_a_level() {
    const MINUTE: Duration = Duration::from_mins(1);
    let cluster = three_and_three(1_028).start().await.expect("starts");
    let events = cluster.client().create_database("events").shards(1).await.expect("creates");
    events.insert_one(&json!({"_id": "e1", "at": "2024-03-03"})).await.expect("inserts");
    cluster.settle(MINUTE).await.expect("settles");

    let events = client_through(&cluster, cluster.transport("late")).database("events");
    for _ in 0..20 {
        events.stale_ok(MINUTE).get(&"e1".into()).await.expect("reads");
    }
    cluster.env().sleep(Duration::from_secs(1)).await;
    cluster.crash("worker-1").await.expect("crashes");
    cluster.crash("worker-2").await.expect("crashes");
    let lambda = "lambda d: datetime.fromisoformat(d.at).replace(hour=0).day == 3";
    assert_eq!(events.stale_ok(MINUTE).count(Some(lambda)).await.expect("counts").value.count, 1);
}
