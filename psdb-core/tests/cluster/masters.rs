//! Proves that masters can be replaced while clients write, and that documents need no masters.

use std::time::Duration;

use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::internal::protocol::WorkerStatus;
use psdb_core::{Cluster, Error};
use serde_json::json;

use crate::support::writers::{DELAY, Writers};
use crate::{TIMEOUT, eventually, heal_and_check, leading_master, three_and_three};

/// All three masters are replaced one after the other while clients write. The cluster works as
/// before and no document is lost.
#[tokio::test(start_paused = true)]
async fn all_masters_are_replaced_one_after_the_other() {
    let cluster = three_and_three(41).start().await.expect("starts");
    let mut invariants = Invariants::default();
    let client = cluster.client();
    let notes = client.create_database("notes").await.expect("creates");

    cluster.delay(DELAY * 10);
    let writers = Writers::start(&cluster, "notes", 4);

    for (old, new) in [("master-1", "master-4"), ("master-2", "master-5"), ("master-3", "master-6")]
    {
        writers.progress(&cluster, 50).await;
        cluster.add_master(new).await.expect("joins");
        cluster.remove_master(old).await.expect("goes");

        invariants.check(&cluster).await.expect("holds");
        let masters = client.masters().await.expect("answers");
        assert_eq!(masters.len(), 3, "{masters:?}");
    }

    writers.progress(&cluster, 50).await;
    let leader = leading_master(&cluster).await;
    assert!(["master-4", "master-5", "master-6"].contains(&leader.as_str()), "{leader} leads");

    // Heartbeats, new databases and elections still work.
    eventually(&cluster, "the workers' heartbeats", || async {
        let workers = client.workers().await.expect("answers");
        workers.iter().all(|worker| worker.status == WorkerStatus::Alive)
    })
    .await;
    cluster.crash(&leader).await.expect("crashes");
    client.create_database("more").await.expect("two of three masters do it");
    cluster.restart(&leader).await.expect("restarts");

    let ledger = writers.stop().await;
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds");
    check_trees(&cluster).await.expect("sound");
    ledger.verify(&notes).await.expect("every acknowledged document is there");

    // The name of a removed master cannot be used again, because its old directory must not vote.
    let refused = client.add_master("master-1", "master-1".into()).await.expect_err("used up");
    assert!(refused.to_string().contains("used up"), "{refused}");
    let missing = client.remove_master("unknown").await.expect_err("it does not exist");
    assert!(missing.is_not_found(), "{missing}");
    client.remove_master("master-1").await.expect("removing it again changes nothing");
}

/// Without a majority of masters, clients can read and write documents, but not create databases.
#[tokio::test(start_paused = true)]
async fn documents_are_served_without_a_majority_of_masters() {
    let cluster = three_and_three(42).start().await.expect("starts");
    let mut invariants = Invariants::default();
    let client = cluster.client().with_timeout(Duration::from_secs(5));
    let notes = client.create_database("notes").await.expect("creates");
    let first = notes.insert_one(&json!({"n": 1})).await.expect("inserts");

    cluster.crash("master-1").await.expect("crashes");
    cluster.crash("master-2").await.expect("crashes");

    notes.insert_one(&json!({"n": 2})).await.expect("documents need no masters");
    notes.update_one(&first.id, &json!({"n": 3})).await.expect("updates");
    assert_eq!(notes.count_all().await.expect("counts").count, 2);
    let refused = client.create_database("more").await.expect_err("needs a majority of masters");
    assert!(refused.is_unavailable(), "{refused}");
    invariants.check(&cluster).await.expect("holds without a majority of masters");

    cluster.restart("master-1").await.expect("restarts");
    client.create_database("more").await.expect("a majority is back");
    heal_and_check(&cluster, &mut invariants).await;

    let read = notes.get(&first.id).await.expect("reads").expect("is there");
    assert_eq!((read.version(), notes.count_all().await.expect("counts").count), (2, 2));
}

/// A master that does not run cannot be added. The cluster keeps its three masters.
#[tokio::test(start_paused = true)]
async fn a_master_that_does_not_run_is_not_added() {
    let cluster = three_and_three(43).start().await.expect("starts");
    let client = cluster.client().with_timeout(Duration::from_secs(5));

    let refused = client.add_master("ghost", "".into()).await.expect_err("it has no address");
    assert!(refused.to_string().contains("needs an address"), "{refused}");

    let refused = client.add_master("ghost", "nowhere".into()).await.expect_err("does not run");
    assert!(refused.is_unavailable(), "{refused}");

    eventually(&cluster, "three masters as before", || async {
        cluster.client().masters().await.is_ok_and(|masters| masters.len() == 3)
    })
    .await;

    client.create_database("notes").await.expect("the masters still work");
}

/// Each master is removed while some are dead. That is refused exactly if the living ones would be
/// no majority of the rest. A refusal names the dead masters, and changes nothing.
#[tokio::test(start_paused = true)]
async fn no_removal_leaves_the_masters_without_a_living_majority() {
    let name = |number: u32| format!("master-{number}");
    for (masters, living) in [(2, 2), (3, 2), (4, 3), (5, 4), (5, 3)] {
        // The leader, a living follower, and a dead one.
        for removed in [1, 2, masters] {
            let builder = three_and_three(44).masters(masters).workers(1).replicas(1).shards(1);
            let cluster = builder.start().await.expect("starts");
            let client = cluster.client();
            cluster.settle(TIMEOUT).await.expect("settles");
            client.move_leader(None, "master-1").await.expect("moves");
            client.masters().await.expect("finds the new leader");
            for dead in living + 1..=masters {
                cluster.pause(&name(dead)).await.expect("pauses");
            }

            let result = client.remove_master(&name(removed)).await;
            let case = format!("master {removed} of {masters}, {living} living: {result:?}");
            let is_safe = 2 * (living - u32::from(removed <= living)) > masters - 1;
            assert_eq!(result.is_ok(), is_safe, "{case}");
            let left = client.masters().await.expect("answers").len();
            assert_eq!(left, masters as usize - usize::from(is_safe), "{case}");
            client.create_database("notes").await.expect("the masters still work");

            let Err(refusal) = result else { continue };
            let Error::NotReady { reason, .. } = refusal else { panic!("{case}") };
            for master in 1..=masters {
                assert_eq!(reason.contains(&name(master)), master > living, "{case}");
            }
            assert_eq!(leading_master(&cluster).await, "master-1", "{case}");
            let again = client.add_master(&name(removed), name(removed).as_str().into()).await;
            again.expect("its name is not used up");
        }
    }
}

/// A second master that dies before it has got its vote would take the majority with it.
#[tokio::test(start_paused = true)]
async fn a_master_that_has_caught_up_and_died_gets_no_vote() {
    let builder = three_and_three(45).masters(1).workers(1).replicas(1).shards(1);
    let cluster = builder.start().await.expect("starts");
    let adding = cluster.clone();
    let adding = cluster.env().spawn(async move { adding.add_master("master-2").await });

    let has_caught_up = async |cluster: &Cluster| {
        let leader = &cluster.master_status().await["master-1"];
        leader.matched.values().filter(|matched| matched.0 > 0).count() == 2
    };
    while !has_caught_up(&cluster).await {
        assert!(!adding.is_finished(), "it has not caught up");
        cluster.env().sleep(Duration::from_millis(1)).await;
    }
    cluster.crash("master-2").await.expect("crashes");

    let refused = adding.await.expect("runs").expect_err("it is dead");
    assert!(refused.to_string().contains("master-2"), "{refused}");
    cluster.client().create_database("notes").await.expect("the master still works");
    eventually(&cluster, "no learner", || async {
        cluster.master_status().await["master-1"].matched.len() == 1
    })
    .await;
}

/// The only master is replaced. Its successor needs it no more as soon as the removal has returned.
#[tokio::test(start_paused = true)]
async fn the_only_master_is_replaced() {
    let builder = three_and_three(46).masters(1).workers(1).replicas(1).shards(1);
    let cluster = builder.start().await.expect("starts");
    let client = cluster.client();
    client.create_database("notes").await.expect("creates");
    cluster.add_master("master-2").await.expect("joins");
    cluster.settle(TIMEOUT).await.expect("settles");
    cluster.remove_master("master-1").await.expect("goes");

    cluster.crash("master-2").await.expect("crashes");
    cluster.restart("master-2").await.expect("restarts");
    assert_eq!(leading_master(&cluster).await, "master-2");
    client.get_database("notes").await.expect("is there");
}

#[tokio::test(start_paused = true)]
async fn workers_know_the_new_master_when_the_only_one_is_gone() {
    let cluster = three_and_three(48).masters(1).shards(1).start().await.expect("starts");
    cluster.add_master("master-2").await.expect("joins");
    cluster.remove_master("master-1").await.expect("goes");

    cluster.env().sleep(Duration::from_secs(15)).await;
    let workers = cluster.client().workers().await.expect("answers");
    assert!(workers.iter().all(|worker| worker.status == WorkerStatus::Alive), "{workers:?}");
}

/// The removal begins at each moment of the addition in turn.
#[tokio::test(start_paused = true)]
async fn an_addition_and_a_removal_at_the_same_time_both_hold() {
    for millis in (0..400).step_by(25) {
        let builder = three_and_three(49).workers(1).replicas(1).shards(1);
        let cluster = builder.start().await.expect("starts");
        cluster.settle(TIMEOUT).await.expect("settles");
        let leader = leading_master(&cluster).await;
        let leaving = if leader == "master-1" { "master-2" } else { "master-1" };

        cluster.delay(Duration::from_millis(5));
        let remove = async {
            cluster.env().sleep(Duration::from_millis(millis)).await;
            cluster.client().remove_master(leaving).await
        };
        assert_eq!(tokio::join!(cluster.add_master("master-4"), remove), (Ok(()), Ok(())));
        let masters = cluster.client().masters().await.expect("answers");
        let has = |name: &str| masters.iter().any(|master| master.address.as_str() == name);
        assert!(has("master-4") && !has(leaving), "after {millis} ms: {masters:?}");
    }
}

/// A master was down while one of four was removed. With one other, it is a majority of the three.
#[tokio::test(start_paused = true)]
async fn a_master_that_has_missed_a_removal_is_admitted_by_the_smaller_majority() {
    let builder = three_and_three(47).masters(4).workers(1).replicas(1).shards(1);
    let cluster = builder.start().await.expect("starts");
    cluster.settle(TIMEOUT).await.expect("settles");
    cluster.crash("master-3").await.expect("crashes");
    cluster.remove_master("master-1").await.expect("goes");
    cluster.crash("master-4").await.expect("crashes");

    cluster.restart("master-3").await.expect("restarts");
    cluster.client().create_database("notes").await.expect("two of three masters do it");
}

/// The worker sends its heartbeats to a master that is gone, and no node there can name the others.
#[tokio::test(start_paused = true)]
async fn a_worker_that_has_missed_all_new_masters_is_told_where_they_are() {
    let cluster = three_and_three(42).masters(1).start().await.expect("starts");
    cluster.partition(&["worker-1"], &["master-1", "master-2", "master-3"]);
    for master in ["master-2", "master-3"] {
        cluster.add_master(master).await.expect("joins");
    }
    let client = cluster.client();
    let has_status = async |status| {
        let workers = client.workers().await.unwrap_or_default();
        workers.iter().any(|worker| worker.name == "worker-1" && worker.status == status)
    };
    cluster.crash("master-1").await.expect("crashes");
    eventually(&cluster, "it is missed", || has_status(WorkerStatus::Dead)).await;
    cluster.heal();
    eventually(&cluster, "it sends heartbeats", || has_status(WorkerStatus::Alive)).await;
}
