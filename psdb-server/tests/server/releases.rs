//! Proves that new nodes have all features of their release once they print that they are ready,
//! and that programs learn the release of each node.

use psdb::internal::protocol::{AccessChange, Hidden};
use psdb::internal::transport::VERSION;
use psdb::proto::v1;
use psdb::proto::v1::cluster_service_client::ClusterServiceClient;
use psdb::{Client, Error};

use super::support::processes::{Processes, channel};

async fn create_user(client: &Client) -> Result<(), Error> {
    let password = Hidden("a hash".to_owned());
    let rights = [psdb::internal::protocol::Right::parse("cluster")?].into();
    let user = AccessChange::CreateUser { name: "ada".into(), password, rights };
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

#[tokio::test(flavor = "multi_thread")]
async fn each_node_that_runs_shows_its_release() {
    let mut cluster = Processes::start(1, 2, 1).await;
    cluster.serving(&["w2"], |client| client.create_database("notes")).await;

    let mut service = ClusterServiceClient::new(channel(&cluster.clients["w2"]).await);
    let status = service.get_status(v1::GetStatusRequest {}).await.expect("answers").into_inner();
    assert_eq!(status.masters[0].release(), VERSION);
    let of_workers: Vec<_> = status.workers.iter().map(v1::Worker::release).collect();
    assert_eq!(of_workers, [VERSION, VERSION]);

    cluster.node("w1").kill();
    let masters = service.list_masters(v1::ListMastersRequest {}).await.expect("answers");
    assert_eq!(masters.into_inner().masters[0].release(), VERSION);
    let workers = service.list_workers(v1::ListWorkersRequest {}).await.expect("answers");
    let of_workers: Vec<_> = workers.into_inner().workers.into_iter().map(|w| w.release).collect();
    assert_eq!(of_workers, [None, Some(VERSION.to_owned())]);
}
