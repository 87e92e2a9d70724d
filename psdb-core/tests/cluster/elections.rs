//! Proves how soon a group has a new leader after each kind of failure, and that a working leader
//! stays.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use psdb_core::internal::codec::wire;
use psdb_core::internal::raft::Role;
use psdb_core::internal::transport::{BoxFuture, Message, Transport, TransportError};
use psdb_core::internal::types::Term;
use psdb_core::{Address, Client, ClientOptions, Cluster, Database, Error, ShardId};

use crate::support::writers::{DELAY, Writers};
use crate::{TIMEOUT, leading_master, three_and_three};

const SHARD: ShardId = ShardId(0);

/// A cluster with one shard on all its workers, and a database to which its client has written.
async fn start(seed: u64, workers: u32) -> (Cluster, Database) {
    let builder = three_and_three(seed).workers(workers).replicas(workers).shards(1);
    let cluster = builder.start().await.expect("starts");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    cluster.settle(TIMEOUT).await.expect("settles");
    notes.insert_json("{}").await.expect("inserts");
    (cluster, notes)
}

/// Returns the leader of the shard, its term, and a follower.
async fn roles(cluster: &Cluster) -> (String, Term, String) {
    let all = cluster.shard_status(SHARD).await;
    let find = |leads| all.iter().find(|(_, status)| (status.role == Role::Leader) == leads);
    let (leader, status) = find(true).expect("one leads");
    (leader.clone(), status.term, find(false).expect("one follows").0.clone())
}

async fn millis_of<T>(cluster: &Cluster, work: impl Future<Output = T>) -> u128 {
    let began = cluster.env().instant();
    work.await;
    cluster.env().instant().elapsed_since(began).as_millis()
}

#[tokio::test(start_paused = true)]
async fn writes_go_on_soon_after_each_kind_of_failure() {
    for (seed, workers) in [(1, 3), (2, 3), (3, 5)] {
        // The shortest election timeout is 500 ms, and an attempt of the client may take 3 s.
        for (failure, limit) in [("stop", 50), ("crash", 250), ("pause", 1_500)] {
            let (cluster, notes) = start(seed, workers).await;
            let (leader, term, _) = roles(&cluster).await;
            let gap = millis_of(&cluster, async {
                match failure {
                    "stop" => cluster.retire(&leader).await.expect("retires"),
                    "crash" => cluster.crash(&leader).await.expect("crashes"),
                    _ => cluster.pause(&leader).await.expect("pauses"),
                }
                notes.insert_json("{}").await.expect("inserts");
            });
            let gap = gap.await;
            assert!(gap < limit, "{gap} ms after a {failure} of one of {workers}");

            cluster.crash(&leader).await.expect("crashes");
            assert_eq!(roles(&cluster).await.1, Term(term.0 + 1), "one election after a {failure}");
            assert_eq!(notes.count_all().await.expect("counts").count, 2);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_masters_go_on_soon_after_each_kind_of_failure() {
    for (failure, limit) in [("stop", 100), ("crash", 250), ("pause", 1_500)] {
        let (cluster, _) = start(4, 3).await;
        let leader = leading_master(&cluster).await;
        let gap = millis_of(&cluster, async {
            match failure {
                "stop" => cluster.retire(&leader).await.expect("retires"),
                "crash" => cluster.crash(&leader).await.expect("crashes"),
                _ => cluster.pause(&leader).await.expect("pauses"),
            }
            cluster.client().masters().await.expect("the masters answer");
        });
        let gap = gap.await;
        assert!(gap < limit, "{gap} ms after a {failure}");
        assert!(failure != "stop" || leading_master(&cluster).await != leader);
    }
}

/// A follower is cut off from all others, or only from the leader. It has the whole log, so only
/// the pre-vote keeps it from winning.
#[tokio::test(start_paused = true)]
async fn a_follower_that_was_cut_off_does_not_depose_the_leader() {
    for is_alone in [true, false] {
        let (cluster, _) = start(5, 3).await;
        let (leader, term, follower) = roles(&cluster).await;
        let all = ["worker-1", "worker-2", "worker-3"];
        let others = all.iter().filter(|it| **it != follower && (is_alone || **it == leader));
        cluster.partition(&[&follower], &others.copied().collect::<Vec<_>>());
        cluster.env().sleep(Duration::from_secs(6)).await;
        assert_eq!(cluster.shard_status(SHARD).await[&follower].leader, None);

        cluster.heal();
        cluster.env().sleep(Duration::from_secs(3)).await;
        for status in cluster.shard_status(SHARD).await.values() {
            assert_eq!((status.term, status.leader.is_some()), (term, true));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_moves_on_request_and_no_write_is_lost() {
    let (cluster, notes) = start(6, 3).await;
    let client = cluster.client();
    client.clear_database("notes").await.expect("clears");
    cluster.delay(DELAY);
    let writers = Writers::start(&cluster, "notes", 4);
    for number in [1, 2, 2, 3, 1] {
        let (worker, master) = (format!("worker-{number}"), format!("master-{number}"));
        client.move_leader(Some(SHARD), &worker).await.expect("moves");
        assert_eq!(roles(&cluster).await.0, worker);
        client.move_leader(None, &master).await.expect("moves");
        assert_eq!(leading_master(&cluster).await, master);
        writers.progress(&cluster, 20).await;
    }
    writers.stop().await.verify(&notes).await.expect("every acknowledged document is there");
}

#[tokio::test(start_paused = true)]
async fn a_leader_stays_if_its_successor_cannot_lead() {
    let (cluster, _) = start(7, 3).await;
    let client = cluster.client();
    let (leader, term, follower) = roles(&cluster).await;

    for shard in [Some(SHARD), None] {
        let unknown = client.move_leader(shard, "missing").await;
        assert!(matches!(unknown, Err(Error::NodeNotFound { .. })), "{unknown:?}");
    }
    for (shard, to) in [(ShardId(9), follower.as_str()), (SHARD, "master-1")] {
        let refused = client.move_leader(Some(shard), to).await;
        assert!(matches!(refused, Err(Error::InvalidRequest { .. })), "{refused:?}");
    }

    cluster.retire(&follower).await.expect("retires");
    let stopping = client.move_leader(Some(SHARD), &follower).await;
    assert!(matches!(stopping, Err(Error::NotReady { .. })), "{stopping:?}");
    cluster.crash(&follower).await.expect("crashes");
    let dead = client.move_leader(Some(SHARD), &follower).await;
    assert!(matches!(dead, Err(Error::NotReady { .. })), "{dead:?}");

    let (still, same_term, _) = roles(&cluster).await;
    assert_eq!((still, same_term), (leader, term));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_abstains_leads_if_no_other_can() {
    let (cluster, notes) = start(8, 3).await;
    let (leader, ..) = roles(&cluster).await;
    for worker in ["worker-1", "worker-2", "worker-3"].into_iter().filter(|it| *it != leader) {
        cluster.retire(worker).await.expect("retires");
    }
    cluster.crash(&leader).await.expect("crashes");
    let gap = millis_of(&cluster, async { notes.insert_json("{}").await.expect("inserts") }).await;
    assert!((2_500..5_000).contains(&gap), "{gap} ms");
}

/// Replaces each request by one that no release knows.
#[derive(Debug)]
struct Unknown(Arc<dyn Transport>);

impl Transport for Unknown {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        self.0.call(to, Message { body: wire::encode(&u32::MAX), ..message })
    }
}

#[tokio::test(start_paused = true)]
async fn a_master_that_does_not_know_an_order_is_called_older() {
    let (cluster, _) = start(1, 3).await;
    let transport = Arc::new(Unknown(cluster.transport("newer")));
    let masters = vec![Address::from("master-1")];
    let client = Client::new(cluster.env().clone(), transport, masters, ClientOptions::default());

    for refused in [client.move_leader(None, "master-2").await, client.finish_upgrade().await] {
        let Err(Error::NotReady { reason, .. }) = refused else { panic!("{refused:?}") };
        assert!(reason.contains("earlier release"), "{reason}");
    }
}
