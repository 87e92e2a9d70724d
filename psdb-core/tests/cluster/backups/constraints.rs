//! Proves that a restore brings constraints back, and that nothing expires before its end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use psdb_core::client::Expiry;
use psdb_core::env::SimDisk;
use psdb_core::internal::protocol::{Envelope, Framed as _, MasterRequest, MasterResponse, Reply};
use psdb_core::internal::transport::{BoxFuture, Message, Service, Transport, TransportError};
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

/// Several unique indexes on one field come back. One that was interrupted still checks writes.
#[tokio::test(start_paused = true)]
async fn an_interrupted_index_is_named_by_the_status_and_by_a_restore() {
    let source = start(3_222).await;
    let client = source.client();
    let users = client.create_database("users").await.expect("creates");
    let among = |name: &str| {
        users.create_index("k").name(name).unique().only_if(format!("lambda d: d['{name}']"))
    };
    among("a").await.expect("creates");
    among("b").await.expect("its condition is another");
    assert!(matches!(among("b").name("twice").await, Err(Error::IndexExists { .. })));
    users.insert_one(&json!({"k": 2, "c": true})).await.expect("inserts");

    source.delay(Duration::from_millis(30));
    let is_pending = || async { users.constraints().await.expect("answers").unique.len() == 3 };
    tokio::select! {
        biased;
        created = among("c") => panic!("it was not seen pending: {created:?}"),
        () = crate::eventually(&source, "a pending index", is_pending) => {}
    }
    let named = "the unique index 'c' of database 'users'";
    let status = client.status().await.expect("answers");
    assert!(status.is_healthy() && status.warnings[0].to_string().contains(named), "{status:?}");
    let refused = users.get_by("c", &1).await.expect_err("it is not ready");
    assert!(refused.to_string().contains("create it again"), "{refused}");

    let (disk, target) = (SimDisk::new(), start(3_223).await);
    backup(&source, &disk).await.expect("writes");
    assert_eq!(restore(&target, &disk).await.expect("restores").constraints_left_out, [named]);
    let restored = target.client().database("users");
    assert_eq!(restored.constraints().await, users.constraints().await);
    let refused = restored.insert_one(&json!({"k": 2, "c": true})).await;
    assert!(matches!(refused, Err(Error::UniqueViolation { .. })), "{refused:?}");
    assert_eq!(target.client().status().await.expect("answers").warnings.len(), 1);
    let all = ["a", "b", "a", "b"].map(|kind| json!({"k": 1, kind: true}));
    let results = restored.insert_many(all).await.expect_err("two are refused").results;
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false, false]);

    among("c").await.expect("completes it");
    assert_eq!(client.status().await.expect("answers").warnings, []);
}

/// A transport that refuses the last step of a restore once: the deletion of its note.
#[derive(Debug)]
struct LastStepFails(Arc<dyn Transport>, AtomicBool);

impl Transport for LastStepFails {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        if message.service == Service::Master
            && let Ok(envelope) = Envelope::from_frame(&message.body)
            && let MasterRequest::DeleteDatabase { .. } = envelope.request
            && !self.1.swap(true, Ordering::Relaxed)
        {
            let error = Error::InvalidDocument { reason: "interrupted".into() };
            let reply = Reply::<MasterResponse>::Failed(error).to_frame();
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
