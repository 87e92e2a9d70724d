//! Any message is decoded or refused. A database answers any request that a client may send.
//!
//! Nodes trust each other, so their messages are only decoded.
#![no_main]

use std::time::Duration;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use psdb_core::internal::codec::{frame, wire};
use psdb_core::internal::protocol::{Envelope, Framed as _, MasterRequest, MasterResponse, Need, Reply, RequestKind, RequestOptions, ShardEnvelope, ShardNeed, ShardResponse};
use psdb_core::internal::transport::{Message, Service};
use psdb_core::{Cluster, ShardId};
use psdb_core::internal::types::GroupId;
use psdb_fuzz::{DOCUMENT, run};

/// The payload as a whole message, and as the request in an envelope without options.
fn frames(payload: &[u8]) -> [Bytes; 2] {
    let mut fields = [&[u8::from(RequestKind::Other)], payload].concat();
    wire::append_bare(&RequestOptions::default(), &mut fields);
    [framed(payload), framed(&as_struct(3, &fields))]
}

fn as_struct(count: u8, fields: &[u8]) -> Vec<u8> {
    [&[count][..], &(fields.len() as u32).to_le_bytes(), fields].concat()
}

fn framed(payload: &[u8]) -> Bytes {
    let mut bytes = Vec::new();
    frame::write_with(frame::MESSAGE_VERSION, &mut bytes, |it| it.extend_from_slice(payload));
    bytes.into()
}

async fn send(service: Service, group: GroupId, body: Bytes, payload: &[u8]) {
    let cluster = Cluster::memory().await.expect("a database");
    let notes = cluster.client().create_database("n").await.expect("creates");
    notes.insert_json(DOCUMENT).await.expect("inserts");

    // The same bytes are also a message of Raft, for a replica 0 that is not there.
    let for_raft = framed(&as_struct(2, &[&[0], payload].concat()));
    for (service, body) in [(service, body), (Service::Raft, for_raft)] {
        let timeout = Duration::from_secs(1);
        let message = Message { service, group, timeout, body };
        drop(cluster.transport("client").call(&"node-1".into(), message).await);
    }
    cluster.client().list_databases().await.expect("it still serves");
    cluster.close().await.expect("it closes");
}

fuzz_target!(|input: &[u8]| {
    for body in frames(input) {
        drop(Reply::<MasterResponse>::from_frame(&body));
        drop(Reply::<ShardResponse>::from_frame(&body));

        let to_masters = Envelope::<MasterRequest>::from_frame(&body);
        if to_masters.is_ok_and(|it| it.request.need() != Need::Node) {
            run(send(Service::Master, GroupId::METADATA, body.clone(), input));
        }
        if ShardEnvelope::from_frame(&body).is_ok_and(|it| it.request.need() != ShardNeed::Node) {
            run(send(Service::Shard, GroupId::of_shard(ShardId(0)), body, input));
        }
    }
});
