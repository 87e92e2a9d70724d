//! Any message is decoded or refused. A database answers any request that a client may send.
//!
//! Nodes trust each other, so their messages are only decoded.
#![no_main]

use std::time::Duration;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use psdb_core::codec::frame;
use psdb_core::protocol::{
    MasterRequest, MasterResponse, Need, Reply, ShardNeed, ShardRequest, ShardResponse,
};
use psdb_core::transport::{Message, Service};
use psdb_core::{Cluster, GroupId, ShardId};
use psdb_fuzz::{DOCUMENT, run};

fn framed(payload: &[u8]) -> Bytes {
    let mut bytes = [&frame::encode(&())[..], payload].concat();
    bytes[..4].copy_from_slice(&(payload.len() as u32 + 1).to_le_bytes());
    bytes.into()
}

async fn send(service: Service, group: GroupId, payload: &[u8]) {
    let cluster = Cluster::memory().await.expect("a database");
    let notes = cluster.client().create_database("n").await.expect("creates");
    notes.insert_json(DOCUMENT).await.expect("inserts");

    // The same bytes are also a message of Raft, for a replica 0 that is not there.
    let for_raft = [&[0], payload].concat();
    for (service, payload) in [(service, payload), (Service::Raft, &for_raft)] {
        let timeout = Duration::from_secs(1);
        let message = Message { service, group, timeout, body: framed(payload) };
        drop(cluster.transport("client").call(&"node-1".into(), message).await);
    }
    cluster.client().list_databases().await.expect("it still serves");
    cluster.close().await.expect("it closes");
}

fuzz_target!(|input: &[u8]| {
    let body = framed(input);
    drop(frame::decode::<Reply<MasterResponse>>(&body));
    drop(frame::decode::<Reply<ShardResponse>>(&body));

    if frame::decode(&body).is_ok_and(|request: MasterRequest| request.need() != Need::Node) {
        run(send(Service::Master, GroupId::METADATA, input));
    }
    if frame::decode(&body).is_ok_and(|r: ShardRequest| !matches!(r.need(), ShardNeed::Node)) {
        run(send(Service::Shard, GroupId::of_shard(ShardId(0)), input));
    }
});
