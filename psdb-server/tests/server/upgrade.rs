//! Proves that a node of an earlier release is refused with the steps of an upgrade, and that
//! `status` names it until it runs the new program.
//!
//! **See also:** the core's test `released`, which opens the directories of each release;
//! `scripts/check-upgrade`, which runs the programs of an earlier release.

use psdb::Client;
use psdb::client::Problem;
use psdb::internal::protocol::ProblemKind;
use psdb::internal::transport::PROTOCOL;
use psdb::proto::internal::transport_service_client::TransportServiceClient;
use psdb::proto::internal::{HandshakeRequest, Node, Role};

use super::support::deadline::eventually;
use super::support::processes::{Processes, READY_TIMEOUT, channel};

/// The texts of the problems that are about an earlier release.
async fn older_nodes(client: &Client) -> Vec<String> {
    let problems = client.status().await.expect("answers").problems;
    let older = problems.iter().filter(|problem| problem.kind() == ProblemKind::OldRelease);
    older.map(Problem::to_string).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_an_earlier_release_is_refused_and_named() {
    let mut cluster = Processes::start(1, 2, 1).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    eventually("both workers have joined", READY_TIMEOUT, || async {
        let workers = client.workers().await.expect("answers");
        if workers.len() == 2 { Ok(()) } else { Err(workers) }
    })
    .await;
    cluster.node("w2").kill();

    let mut master = TransportServiceClient::new(channel(&cluster.peers["m1"]).await);
    for name in ["w2", "stranger"] {
        let node = Node { name: name.into(), role: Role::Worker.into(), ..Node::default() };
        let request = HandshakeRequest {
            protocol: PROTOCOL - 1,
            version: "0.1.3".into(),
            node: Some(node),
            ..HandshakeRequest::default()
        };
        let refused = master.handshake(request).await.expect_err("it is older");
        assert!(refused.message().contains("stop all nodes"), "{refused}");
    }
    let older = older_nodes(&client).await;
    assert!(older.len() == 1 && older[0].contains("w2"), "{older:?}");

    cluster.node("w2").start().await;
    eventually("it is not named any more", READY_TIMEOUT, || async {
        let older = older_nodes(&client).await;
        if older.is_empty() { Ok(()) } else { Err(older) }
    })
    .await;
}
