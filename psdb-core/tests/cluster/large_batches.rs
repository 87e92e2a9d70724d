//! Proves that a short request for many documents leads to no long message.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use psdb_core::client::NamedRequest;
use psdb_core::internal::protocol::{Framed, ShardRequest};
use psdb_core::internal::transport::{BoxFuture, Message, Service, Transport, TransportError};
use psdb_core::{Address, Client, ClientOptions, Cluster};
use serde_json::json;

use crate::three_and_three;

/// A transport that measures requests and replies.
#[derive(Debug)]
struct Measuring {
    inner: Arc<dyn Transport>,
    longest_bytes: AtomicUsize,
    /// How many times a read of one document names its id.
    repetitions: usize,
}

impl Transport for Measuring {
    fn call(
        &self,
        to: &Address,
        mut message: Message,
    ) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        if message.service == Service::Shard
            && let Ok(ShardRequest::Get { database, ids, may_end_early: false }) =
                Framed::from_frame(&message.body)
            && let [id] = &ids[..]
        {
            let ids = vec![id.clone(); self.repetitions];
            message.body = ShardRequest::Get { database, ids, may_end_early: false }.to_frame();
        }

        let to = to.clone();
        Box::pin(async move {
            self.longest_bytes.fetch_max(message.body.len(), Ordering::Relaxed);
            let reply = self.inner.call(&to, message).await?;
            self.longest_bytes.fetch_max(reply.len(), Ordering::Relaxed);
            Ok(reply)
        })
    }
}

/// A client whose writes are full with 1 MiB, and its transport.
fn measured(cluster: &Cluster, repetitions: usize) -> (Client, Arc<Measuring>) {
    let inner = cluster.transport("measured");
    let transport = Arc::new(Measuring { inner, longest_bytes: AtomicUsize::new(0), repetitions });
    let masters = ["master-1", "master-2", "master-3"].map(Address::from).to_vec();
    let options = ClientOptions { batch_bytes: 1 << 20, ..ClientOptions::default() };
    (Client::new(cluster.env().clone(), transport.clone(), masters, options), transport)
}

/// Neither large documents nor large computed patches pass through the client. Each document
/// changes once, also when the call is sent again.
#[tokio::test(start_paused = true)]
async fn computed_changes_stay_on_the_shard() {
    let cluster = three_and_three(41).shards(1).start().await.expect("starts");
    let items = cluster.client().create_database("items").await.expect("creates");
    items.insert_all((0..40).map(|n| json!({"n": n}))).await.expect("inserts");
    let (client, transport) = measured(&cluster, 1);

    let grow = "lambda d: {'s': 'x' * 150000}";
    let shrink = "lambda d: {'s': 1 // d['n']}";
    for (name, patch, modified, skipped) in [("grow", grow, 40, 0), ("shrink", shrink, 39, 1)] {
        for retry in [false, true] {
            let named = client.named(NamedRequest::new(name, retry).expect("a name"));
            let done =
                named.database("items").skip_errors().update_many("lambda d: True", patch).await;
            let done = done.expect("updates");
            assert_eq!((done.matched, done.modified), (modified, modified), "{name}");
            assert_eq!(done.skipped.count, skipped, "{done:?}");
        }
        let longest = transport.longest_bytes.load(Ordering::Relaxed);
        assert!(longest < 100_000, "{name}: a message of {longest} bytes");
    }
    let twice_changed = items.count("lambda d: d['_version'] == 3").await.expect("counts");
    assert_eq!(twice_changed.count, 39);
}

/// Large results are written in several entries, and no document that waits for room is left out.
#[tokio::test(start_paused = true)]
async fn documents_that_wait_for_many_writes_are_changed() {
    let cluster = three_and_three(42).shards(1).start().await.expect("starts");
    let items = cluster.client().create_database("items").await.expect("creates");
    items.insert_all(vec![json!({}); 18]).await.expect("inserts");

    let items = measured(&cluster, 1).0.database("items");
    let before = items.insert_one(&json!({})).await.expect("inserts").index;
    let done = items.update_many("lambda d: True", "lambda d: {'s': 'x' * 2**20}").await;
    assert_eq!(done.map(|done| (done.matched, done.modified)), Ok((19, 19)));
    let after = items.insert_one(&json!({})).await.expect("inserts").index;
    assert!(after.0 - before.0 > 2, "19 MiB were written in one entry");
}

#[tokio::test(start_paused = true)]
async fn a_read_that_repeats_an_id_is_refused() {
    let cluster = three_and_three(43).shards(1).start().await.expect("starts");
    let items = cluster.client().create_database("items").await.expect("creates");
    let id = items.insert_one(&json!({"s": "x".repeat(1 << 20)})).await.expect("inserts").id;

    let (client, transport) = measured(&cluster, 70);
    let refused = client.database("items").get(&id).await.map(drop).expect_err("too much");
    assert!(refused.to_string().contains("limit of 67108864 bytes"), "{refused}");
    assert!(transport.longest_bytes.load(Ordering::Relaxed) < 1 << 20);
}
