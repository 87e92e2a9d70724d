//! Proves that new nodes have all features of their release once they print that they are ready,
//! that no node is called older unless it is, and that programs learn the release of each node.

use std::time::Duration;

use psdb::proto::v1;
use psdb::proto::v1::cluster_service_client::ClusterServiceClient;
use psdb::protocol::{AccessChange, Hidden};
use psdb::transport::VERSION;
use psdb::{Client, Error};

use super::support::deadline::eventually;
use super::support::processes::{BINARY, Processes, channel};
use super::support::released::{PREVIOUS, Released};

const STEP_TIMEOUT: Duration = Duration::from_secs(30);

async fn create_user(client: &Client) -> Result<(), Error> {
    let password = Hidden("a hash".to_owned());
    let user = AccessChange::CreateUser { name: "ada".into(), password, rights: [].into() };
    client.change_access(user).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_is_created_as_soon_as_all_nodes_are_ready() {
    let cluster = Processes::start(3, 2, 2).await;
    create_user(&cluster.client(&["m1"]).await).await.expect("all nodes know users");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_is_created_before_the_first_worker_starts() {
    let mut cluster = Processes::describe(1, 1, 1);
    cluster.node("m1").start().await;
    create_user(&cluster.client(&["m1"]).await).await.expect("the master knows users");
}

/// A master and a worker of the last release, and a worker of this one.
#[tokio::test(flavor = "multi_thread")]
async fn a_mixed_cluster_shows_the_release_of_each_node() {
    let released = match Released::unpack(PREVIOUS) {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED releases: {reason}"),
    };
    let mut cluster = Processes::describe(1, 2, 1);
    cluster.node("m1").replace_program(&released.server);
    cluster.node("w1").replace_program(&released.server);
    cluster.start_all().await;
    cluster.serving(&["w2"], |client| client.create_database("notes")).await;

    let mut service = ClusterServiceClient::new(channel(&cluster.clients["w2"]).await);
    let status = service.get_status(v1::GetStatusRequest {}).await.expect("answers").into_inner();
    assert_eq!(status.masters[0].release(), "0.1.2");
    let of_workers: Vec<_> = status.workers.iter().map(v1::Worker::release).collect();
    assert_eq!(of_workers, ["0.1.2", VERSION]);

    cluster.node("w1").kill();
    let masters = service.list_masters(v1::ListMastersRequest {}).await.expect("answers");
    assert_eq!(masters.into_inner().masters[0].release(), "0.1.2");
    let workers = service.list_workers(v1::ListWorkersRequest {}).await.expect("answers");
    let of_workers: Vec<_> = workers.into_inner().workers.into_iter().map(|w| w.release).collect();
    assert_eq!(of_workers, [None, Some(VERSION.to_owned())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_names_the_worker_that_is_too_old() {
    let released = match Released::unpack("16d7c18") {
        Ok(released) => released,
        Err(reason) => return println!("SKIPPED releases: {reason}"),
    };
    let mut cluster = Processes::describe(1, 1, 1);
    cluster.node("w1").replace_program(&released.server);
    cluster.start_all().await;
    let client = cluster.client(&["m1"]).await;
    eventually("the worker is there", STEP_TIMEOUT, || async {
        let workers = client.workers().await;
        if workers.as_ref().is_ok_and(|all| all.len() == 1) { Ok(()) } else { Err(workers) }
    })
    .await;

    let refusal = create_user(&client).await.expect_err("the worker is too old");
    assert!(matches!(refusal, Error::NotReady { .. }), "{refusal}");
    assert!(refusal.to_string().contains("worker 'w1' is of an older release than"), "{refusal}");

    cluster.node("w1").kill();
    cluster.node("w1").replace_program(BINARY);
    cluster.node("w1").start().await;
    eventually("all nodes know users", STEP_TIMEOUT, || create_user(&client)).await;
}
