//! Proves that a restore brings constraints back, and that nothing expires before its end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use psdb_core::client::Expiry;
use psdb_core::codec::frame;
use psdb_core::env::SimDisk;
use psdb_core::protocol::{MasterRequest, MasterResponse, Ownable as _, Reply};
use psdb_core::transport::{BoxFuture, Message, Service, Transport, TransportError};
use psdb_core::{Address, Client, ClientOptions, Cluster, Error};
use serde_json::json;

use super::{DIRECTORY, backup, restore};

async fn start(seed: u64) -> Cluster {
    let builder = Cluster::builder().masters(1).workers(1).replicas(1).shards(2);
    builder.seed(seed).start().await.expect("starts")
}

/// A backup with all kinds of constraints. One of its two documents expires after an hour.
async fn saved() -> (Cluster, SimDisk) {
    let source = start(3_220).await;
    let users = source.client().create_database("users").shards(2).await.expect("creates");
    users.create_index("email").unique().only_if("lambda d: d['age'] > 0").await.expect("creates");
    users.set_rule("age", "lambda d: d['age'] >= 0").await.expect("sets");
    users.set_expiry(Expiry::after("since", Duration::from_hours(1))).await.expect("sets");
    let guest = json!({"email": "guest", "age": 1, "since": source.env().now()});
    users.insert_all([guest, json!({"email": "ada", "age": 36})]).await.expect("inserts");

    let disk = SimDisk::new();
    backup(&source, &disk).await.expect("writes");
    (source, disk)
}

async fn two_hours_later() -> Cluster {
    let cluster = start(3_221).await;
    for node in cluster.nodes().await {
        cluster.set_clock_ahead(&node.name, Duration::from_hours(2)).await.expect("exists");
    }
    cluster
}

async fn assert_restored(source: &Cluster, target: &Cluster) {
    let users = target.client().database("users");
    assert_eq!(users.constraints().await, source.client().database("users").constraints().await);
    assert_eq!(users.count_all().await.expect("counts").count, 1);
    let refused = users.insert_one(&json!({"age": -1})).await;
    assert!(matches!(refused, Err(Error::RuleViolated { .. })), "{refused:?}");
    let refused = users.insert_one(&json!({"email": "ada", "age": 1})).await;
    assert!(matches!(refused, Err(Error::UniqueViolation { .. })), "{refused:?}");
    users.insert_one(&json!({"email": "guest", "age": 1})).await.expect("its value is free");
}

#[tokio::test(start_paused = true)]
async fn constraints_come_back_and_documents_expire_afterwards() {
    let (source, disk) = saved().await;
    let target = two_hours_later().await;
    assert_eq!(restore(&target, &disk).await.expect("restores").documents, 2);
    assert_restored(&source, &target).await;

    // This runs by the real clock, long after the simulated one.
    let verify = Cluster::verify_backup(DIRECTORY).on_disk(Arc::new(disk));
    let verified = verify.check("users", "lambda d: d['age'] > 18").await.expect("verifies");
    assert_eq!(verified.failed_checks[0].documents, 1, "the guest has not expired there");
}

/// A transport that refuses the last step of a restore once: the deletion of its note.
#[derive(Debug)]
struct LastStepFails(Arc<dyn Transport>, AtomicBool);

impl Transport for LastStepFails {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        if message.service == Service::Master
            && let Ok(request) = frame::decode::<MasterRequest>(&message.body)
            && let MasterRequest::DeleteDatabase { .. } = request.split_owner().1
            && !self.1.swap(true, Ordering::Relaxed)
        {
            let error = Error::InvalidDocument { reason: "interrupted".into() };
            let reply = frame::encode(&Reply::<MasterResponse>::Failed(error));
            return Box::pin(std::future::ready(Ok(reply)));
        }
        self.0.call(to, message)
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_continues_after_documents_have_expired() {
    let (source, disk) = saved().await;
    let target = two_hours_later().await;
    let transport = Arc::new(LastStepFails(target.transport("unlucky"), AtomicBool::new(false)));
    let masters = vec![Address::from("master-1")];
    let client = Client::new(target.env().clone(), transport, masters, ClientOptions::default());
    let interrupted = client.restore_from(DIRECTORY).on_disk(Arc::new(disk.clone())).await;
    assert!(interrupted.is_err_and(|error| error.to_string().contains("interrupted")));
    assert_eq!(client.database("users").count_all().await.expect("counts").count, 1);

    restore(&target, &disk).await.expect("continues");
    assert_restored(&source, &target).await;
}
