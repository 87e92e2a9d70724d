//! Proves that a new cluster has all features of its release as soon as it has started, that no
//! node is called older unless it is, and that the release of each node is known.

use std::sync::Arc;
use std::time::Duration;

use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::protocol::{AccessChange, Hidden, Right};
use psdb_core::internal::transport::Transport;
use psdb_core::{Address, Client, ClientOptions, Cluster, Document};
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
    let stored = documents.iter().map(|it| (None, it.encoded().clone())).collect();
    let restored = new.restore_encoded(stored).await.expect("all nodes know restores");
    assert!(restored.iter().all(Result::is_ok), "{restored:?}");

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

/// The releases of the masters and then of the workers.
async fn releases(client: &Client) -> Vec<String> {
    let releases = client.releases().await.expect("a master leads").into_values();
    releases.map(|release| release.unwrap_or_else(|| "unknown".into())).collect()
}

#[tokio::test(start_paused = true)]
async fn each_node_has_its_true_release_or_none() {
    let cluster = three_and_three(1_026).start().await.expect("starts");
    assert_eq!(releases(&cluster.client()).await, [RELEASE; 6]);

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

fn client_through(cluster: &Cluster, transport: Arc<dyn Transport>) -> Client {
    let masters = ["master-1", "master-2", "master-3"].map(Address::from).into();
    Client::new(cluster.env().clone(), transport, masters, ClientOptions::default())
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
