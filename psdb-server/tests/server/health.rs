//! Proves that a node reports its health: for each service by name, whether it can take writes, and
//! to clients that watch it, until it ends.

use std::time::Duration;

use tonic::{Code, Streaming};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::support::deadline::{eventually, in_time};
use super::support::processes::{Processes, channel};

/// How long a node may take to report a change.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(1);
/// The service that is healthy while the node can take writes.
const READY: &str = "ready";

/// The health of a service at a node.
async fn check(address: &str, service: &str) -> Result<ServingStatus, tonic::Status> {
    let mut health = HealthClient::new(channel(address).await);
    let answer = health.check(HealthCheckRequest { service: service.to_owned() }).await?;
    Ok(answer.into_inner().status())
}

/// Waits until the readiness of a node is `wanted`.
async fn until(address: &str, wanted: ServingStatus) {
    eventually("its readiness changes", CHANGE_TIMEOUT, || async {
        match check(address, READY).await {
            Ok(status) if status == wanted => Ok(()),
            other => Err(other),
        }
    })
    .await;
}

type Changes = Streaming<HealthCheckResponse>;

/// Watches a service at a node.
async fn watch(address: &str, service: &str) -> Changes {
    let mut health = HealthClient::new(channel(address).await);
    let watched = health.watch(HealthCheckRequest { service: service.to_owned() }).await;
    watched.expect("it can be watched").into_inner()
}

/// The next change that a watching client is told, or `None` at the end.
async fn next(changes: &mut Changes) -> Option<ServingStatus> {
    let change =
        tokio::time::timeout(CHANGE_TIMEOUT, changes.message()).await.expect("it says something");
    change.expect("the stream does not break").map(|answer| answer.status())
}

/// Waits until a watching client is told `wanted`.
async fn hear(changes: &mut Changes, wanted: ServingStatus) {
    while next(changes).await.expect("the stream continues") != wanted {}
}

/// A node is ready only while writes through it can succeed.
#[tokio::test]
async fn a_node_is_ready_while_it_can_take_writes() {
    let mut cluster = Processes::start(1, 1, 2).await;
    let master = cluster.clients["m1"].clone();
    let worker = cluster.clients["w1"].clone();
    until(&master, ServingStatus::Serving).await;
    until(&worker, ServingStatus::Serving).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    client.database("notes").insert_json("{}").await.expect("it takes writes");

    // A master is not ready without a worker.
    let mut changes = watch(&master, READY).await;
    hear(&mut changes, ServingStatus::Serving).await;
    cluster.node("w1").kill();
    hear(&mut changes, ServingStatus::NotServing).await;
    cluster.start_all().await;
    hear(&mut changes, ServingStatus::Serving).await;

    // A worker without its masters still answers, but it cannot take writes.
    cluster.node("m1").kill();
    until(&worker, ServingStatus::NotServing).await;
    assert_eq!(check(&worker, "").await.expect("it answers"), ServingStatus::Serving);
}

/// Clients that watch a node are told when it stops, and they do not delay its end.
#[tokio::test]
async fn watching_clients_are_told_of_a_nodes_end_and_do_not_delay_it() {
    // Running requests may take 4 s, but a watch is not such a request.
    in_time("a watched node ends", Duration::from_secs(4), stop_a_watched_node).await;
}

/// Stops a node whose health is watched, and returns how long it took to end.
async fn stop_a_watched_node() -> Duration {
    let mut cluster = Processes::start(1, 1, 2).await;
    let address = cluster.clients["m1"].clone();
    until(&address, ServingStatus::Serving).await;
    let mut watched = Vec::new();
    for service in ["", "psdb.v1.DocumentService", READY] {
        let mut changes = watch(&address, service).await;
        hear(&mut changes, ServingStatus::Serving).await;
        watched.push(changes);
    }

    let unknown = check(&address, "psdb.v1.Nonsense").await.expect_err("there is none");
    assert_eq!(unknown.code(), Code::NotFound);
    assert!(unknown.message().contains("psdb.v1.LockService"), "{unknown:?}");

    let begun = std::time::Instant::now();
    cluster.node("m1").signal("-TERM");
    for changes in &mut watched {
        hear(changes, ServingStatus::NotServing).await;
        assert_eq!(next(changes).await, None, "the stream ends");
    }
    assert_eq!(cluster.node("m1").end().await.code(), Some(0));
    begun.elapsed()
}

/// Nothing writes meanwhile, so only a test of the disk can notice it.
#[tokio::test]
async fn a_node_whose_log_has_vanished_is_not_ready() {
    let cluster = Processes::start(1, 1, 1).await;
    let worker = &cluster.clients["w1"];
    until(worker, ServingStatus::Serving).await;

    let health = HealthClient::new(channel(worker).await);
    std::fs::remove_dir_all(cluster.directory().join("w1/wal")).expect("removes");
    eventually("it is not ready, or has ended", CHANGE_TIMEOUT, || async {
        let answer = health.clone().check(HealthCheckRequest { service: READY.to_owned() }).await;
        let is_ready = answer.is_ok_and(|it| it.into_inner().status() == ServingStatus::Serving);
        if is_ready { Err("it is ready") } else { Ok(()) }
    })
    .await;
}

#[tokio::test]
async fn a_master_warns_of_settings_that_its_cluster_ignores() {
    let mut cluster = Processes::start(1, 1, 2).await;
    until(&cluster.clients["m1"], ServingStatus::Serving).await;
    cluster.node("m1").stop("-TERM").await;
    assert!(!cluster.nodes["m1"].errors().contains("has no effect"));

    cluster.node("m1").remove_arguments(&["--shards", "2"]);
    cluster.node("m1").add_flags(&["--shards", "5"]);
    cluster.node("m1").start().await;
    eventually("it warns", CHANGE_TIMEOUT, || async {
        let log = cluster.nodes["m1"].errors();
        let warning = "--shards 5 has no effect: this cluster began with --shards 2";
        if log.contains(warning) { Ok(()) } else { Err(log) }
    })
    .await;
}
