//! Proves what happens when the network is cut: the majority continues to work, a node that is cut
//! off serves no read, and a healed node can be used within two seconds.
//!
//! This process is the client and stays connected to all nodes. Without root, `ip` or `nft` the
//! tests are skipped and print that.

use std::time::{Duration, Instant};

use psdb::internal::protocol::{
    Framed, MasterRequest, MasterResponse, Reply, ShardRequest, ShardResponse,
};
use psdb::internal::types::GroupId;
use psdb::proto::internal as proto;
use psdb::proto::internal::transport_service_client::TransportServiceClient;
use psdb::proto::v1;
use psdb::proto::v1::database_service_client::DatabaseServiceClient;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::{Client, ShardId};

use super::support::deadline::{eventually, in_time};
use super::support::namespaces::{Cut, Namespaces};
use super::support::processes::{Processes, channel, names};

/// How soon after a cut another node must accept writes.
const TAKE_OVER: Duration = Duration::from_secs(15);
/// How soon after healing the node that was cut off must answer.
const USABLE_AGAIN: Duration = Duration::from_secs(2);

/// Six nodes in namespaces. Returns `None` after printing the reason if that is not possible.
async fn six(test: &str, number: u8) -> Option<(Namespaces, Processes)> {
    match Namespaces::new(number, names(3, 3)) {
        Ok(space) => {
            let cluster = Processes::start_at(space.places(), 2).await;
            Some((space, cluster))
        }
        Err(reason) => {
            println!("SKIPPED partition::{test}: {reason}");
            None
        }
    }
}

/// Sends a request to one node through its listener for clients, as our client does.
async fn ask(
    cluster: &Processes,
    node: &str,
    service: proto::Service,
    group: GroupId,
    body: bytes::Bytes,
) -> Option<bytes::Bytes> {
    let message = proto::Message {
        id: 0,
        service: service.into(),
        group: group.0,
        timeout_millis: 3_000,
        body,
        to: cluster.peers[node].clone(),
    };
    let mut client = TransportServiceClient::new(channel(&cluster.clients[node]).await);
    let call = client.call(proto::CallRequest { message: Some(message) });
    let answer = tokio::time::timeout(Duration::from_secs(6), call).await.ok()?;
    match answer.expect("it is reachable").into_inner().reply?.result? {
        proto::reply::Result::Body(body) => Some(body),
        proto::reply::Result::Refused(_) | proto::reply::Result::Failed(_) => None,
    }
}

/// The worker that leads the only shard of `database`.
async fn shard_leader(client: &Client, cluster: &Processes, database: &str) -> (ShardId, String) {
    let shard = client.get_database(database).await.expect("it is there").shards[0];
    let leader = eventually("a leader is reported", TAKE_OVER, || async {
        let shards = client.shards().await.map_err(|error| error.to_string())?;
        let info = shards.into_iter().find(|info| info.shard == shard);
        info.and_then(|info| info.leader).ok_or_else(|| "no leader".to_owned())
    });
    (shard, cluster.name_of(leader.await.as_str()))
}

/// Whether the node itself answers a read of the document, without another node.
async fn serves_read(
    cluster: &Processes,
    node: &str,
    request: &ShardRequest,
    shard: ShardId,
) -> bool {
    let service = proto::Service::Shard;
    let group = GroupId::of_shard(shard);
    let Some(body) = ask(cluster, node, service, group, request.to_frame()).await else {
        return false;
    };
    let reply: Reply<ShardResponse> = Framed::from_frame(&body).expect("it is a reply");
    matches!(reply, Reply::Done(_))
}

/// Reads a document through a node within `limit`.
async fn reads_through(
    cluster: &Processes,
    node: &str,
    id: &str,
    limit: Duration,
) -> Result<(), String> {
    let mut api = DocumentServiceClient::new(channel(&cluster.clients[node]).await);
    let get =
        v1::GetDocumentRequest { database: "notes".into(), id: id.into(), ..Default::default() };
    let mut request = tonic::Request::new(get);
    request.set_timeout(limit);
    let answer = tokio::time::timeout(limit, api.get_document(request)).await;
    match answer {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(elapsed) => Err(elapsed.to_string()),
    }
}

/// When the leader of a shard is cut off, the others accept writes, and it serves no stale read.
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_of_a_shard_is_cut_off() {
    let Some((space, cluster)) = six("the_leader_of_a_shard_is_cut_off", 1).await else { return };
    let client = cluster.client(&["m1", "w1"]).await.with_timeout(TAKE_OVER);
    eventually("the cluster serves", Duration::from_secs(30), || async {
        client.create_database("notes").shards(1).await
    })
    .await;
    let notes = client.database("notes");

    // Returns how soon the node answers after the cut is healed.
    let mut rounds = 0;
    let mut cut_and_heal = async |cut: Cut| {
        rounds += 1;

        // Find the leader, and cut it off.
        let id = format!("before-{rounds}");
        notes.insert_json(&format!(r#"{{"_id":"{id}"}}"#)).await.expect("it is inserted");
        let (shard, leader) = shard_leader(&client, &cluster, "notes").await;
        let database = client.get_database("notes").await.expect("it is there").id;
        let request =
            ShardRequest::Get { database, ids: vec![id.as_str().into()], may_end_early: false };
        assert!(serves_read(&cluster, &leader, &request, shard).await, "{leader} leads");
        space.cut(&leader, cut);

        let begin = Instant::now();
        let id = format!("during-{rounds}");
        let inserted = notes.insert_json(&format!(r#"{{"_id":"{id}"}}"#)).await;
        inserted.expect("the majority takes writes");
        let took_over = begin.elapsed();
        assert!(!serves_read(&cluster, &leader, &request, shard).await, "{leader} served a read");

        let read = reads_through(&cluster, &leader, &id, Duration::from_secs(2)).await;
        assert!(read.is_err(), "{leader} is cut off {cut:?} and answered");

        space.heal(&leader);
        let begin = Instant::now();
        let what = format!("{leader}, healed of {cut:?}, answers");
        eventually(&what, TAKE_OVER, || reads_through(&cluster, &leader, &id, USABLE_AGAIN)).await;
        let took = begin.elapsed();
        println!("{cut:?}: {leader} replaced in {took_over:?}, usable {took:?} after healing");
        took
    };
    for cut in [Cut::Incoming, Cut::Outgoing, Cut::BothWays] {
        in_time("a healed node answers", USABLE_AGAIN, async || cut_and_heal(cut).await).await;
    }
    assert_eq!(notes.count_all().await.expect("it counts").count, 2 * rounds);
}

/// When the leading master is cut off, the others accept changes, and it answers no request.
#[tokio::test(flavor = "multi_thread")]
async fn the_leading_master_is_cut_off() {
    let Some((space, cluster)) = six("the_leading_master_is_cut_off", 2).await else { return };
    let client = cluster.client(&["m1", "w1"]).await.with_timeout(TAKE_OVER);
    eventually("the cluster serves", Duration::from_secs(30), || async {
        client.create_database("first").await
    })
    .await;

    // Returns how soon the node answers after the cut is healed.
    let mut rounds = 0;
    let mut cut_and_heal = async |cut: Cut| {
        rounds += 1;

        // Find the leading master, and cut it off.
        let masters = client.masters().await.expect("the masters answer");
        let leader = masters.iter().find(|master| master.leads).expect("one leads");
        let leader = cluster.name_of(leader.address.as_str());
        space.cut(&leader, cut);

        let begin = Instant::now();
        let name = format!("during-{rounds}");
        client.create_database(&name).await.expect("the majority takes changes");
        let took_over = begin.elapsed();
        let documents = client.database(&name);
        documents.insert_json("{}").await.expect("documents are written, too");

        let list = MasterRequest::ListDatabases.to_frame();
        let answer = ask(&cluster, &leader, proto::Service::Master, GroupId::METADATA, list).await;
        if let Some(body) = answer {
            let reply: Reply<MasterResponse> = Framed::from_frame(&body).expect("it is a reply");
            assert!(!matches!(reply, Reply::Done(_)), "{leader} is cut off and answered");
        }

        space.heal(&leader);
        let begin = Instant::now();
        let what = format!("{leader}, healed of {cut:?}, answers");
        let listed = eventually(&what, TAKE_OVER, || async {
            let mut api = DatabaseServiceClient::new(channel(&cluster.clients[&leader]).await);
            let mut request = tonic::Request::new(v1::GetDatabaseRequest { name: name.clone() });
            request.set_timeout(USABLE_AGAIN);
            api.get_database(request).await.map_err(|status| status.message().to_owned())
        })
        .await;
        assert_eq!(listed.into_inner().database.map(|database| database.documents), Some(1));
        let took = begin.elapsed();
        println!("{cut:?}: {leader} replaced in {took_over:?}, usable {took:?} after healing");
        took
    };
    for cut in [Cut::Incoming, Cut::Outgoing, Cut::BothWays] {
        in_time("a healed node answers", USABLE_AGAIN, async || cut_and_heal(cut).await).await;
    }
}
