//! Proves that claims of a lock are granted in the order of their arrival, once each, and that
//! leases end on time.
//!
//! **See also:** `tests/simulation/holders.rs`, for one holder at a time under random faults.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use psdb_core::client::NamedRequest;
use psdb_core::cluster::invariants::Invariants;
use psdb_core::internal::raft::RaftConfig;
use psdb_core::internal::types::LogIndex;
use psdb_core::{Client, Cluster, Code, Error, LockGuard, Outcome};

use crate::support::writers::DELAY;
use crate::{TIMEOUT, eventually, leading_master};

const MASTERS: [&str; 3] = ["master-1", "master-2", "master-3"];
const SECOND: Duration = Duration::from_secs(1);

/// Three masters and the smallest possible rest of a cluster.
async fn three_masters(seed: u64, raft: RaftConfig) -> Cluster {
    let cluster = Cluster::builder().masters(3).workers(1).replicas(1).shards(1).seed(seed);
    cluster.raft(raft).start().await.expect("starts")
}

/// How many claims wait for a lock that is held.
async fn waiting(client: &Client, name: &str) -> Option<u64> {
    let locks = client.locks().await.ok()?;
    locks.into_iter().find(|lock| lock.name == name).map(|lock| lock.waiting)
}

/// Waiting clients get the lock in the order of their claims, even if the leading master crashes in
/// between.
#[tokio::test(start_paused = true)]
async fn claims_are_granted_in_the_order_they_came_also_by_the_next_leader() {
    let cluster = three_masters(30, RaftConfig::default()).await;
    let client = cluster.client();
    let first = client.lock("jobs").acquire().await.expect("is free");

    let order = Arc::new(Mutex::new(Vec::new()));
    let mut tasks = Vec::new();
    for place in 0..6_u64 {
        let lock = cluster.new_client().lock("jobs").wait(TIMEOUT);
        let order = order.clone();
        tasks.push(cluster.env().spawn(async move {
            let guard = lock.acquire().await.expect("is granted within a minute");
            order.lock().push(place);
            guard.release().await.expect("is held");
        }));

        let client = &client;
        eventually(&cluster, "a place in the queue", || async move {
            waiting(client, "jobs").await == Some(place + 1)
        })
        .await;

        if place == 2 {
            let leader = leading_master(&cluster).await;
            cluster.crash(&leader).await.expect("crashes");
        }
    }

    first.release().await.expect("is held");
    for task in tasks {
        task.await.expect("is granted");
    }
    assert_eq!(*order.lock(), (0..6).collect::<Vec<_>>());
    assert!(client.locks().await.expect("answers").is_empty(), "all were released");
}

/// A renewed lease goes on, and other clients are refused. Without renewal it ends on time, and its
/// holder learns that it has lost the lock.
#[tokio::test(start_paused = true)]
async fn a_lease_ends_on_time_unless_it_is_renewed() {
    let cluster = three_masters(31, RaftConfig::default()).await;
    let env = cluster.env().clone();
    let lock = cluster.client().lock("jobs").ttl(2 * SECOND).holder("the first");
    let mut guard = lock.acquire().await.expect("is free");

    for _ in 0..3 {
        env.sleep(Duration::from_millis(1_500)).await;
        guard.renew().await.expect("is in force");
    }

    let renewed = env.instant();
    let busy = cluster.new_client().lock("jobs").acquire().await.expect_err("is held");
    assert!(busy.is_conflict() && busy.outcome() == Outcome::NotApplied);
    let said = format!("{busy}");
    assert!(said.contains("is held by 'the first' with token 1"), "{said}");

    let short = cluster.new_client().lock("jobs").wait(SECOND);
    let late = short.acquire().await.expect_err("its wait is shorter than the lease");
    assert!(matches!(late, Error::LockHeld { .. }), "{late}");
    let waited = env.instant().elapsed_since(renewed);
    assert!((SECOND..SECOND * 3 / 2).contains(&waited), "it waited {waited:?}");

    let next = cluster.new_client().lock("jobs").wait(10 * SECOND);
    let next = next.acquire().await.expect("the lease ends");
    let took = env.instant().elapsed_since(renewed);
    assert!((2 * SECOND..Duration::from_millis(2_300)).contains(&took), "it took {took:?}");
    assert!(next.token() > guard.token());

    let lost = guard.renew().await.expect_err("the lease is over");
    assert_eq!(lost.code(), Code::FailedPrecondition);
    let said = format!("{lost}");
    assert!(said.contains("has held the lock with token 2 for"), "{said}");
    let lost = guard.release().await.expect_err("the lease is over");
    assert!(matches!(lost, Error::LockNotHeld { token: Some(1), .. }), "{lost}");
    next.release().await.expect("is held");
}

/// A claim that is sent several times is granted once. Every grant takes one token, so tokens count
/// the grants.
#[tokio::test(start_paused = true)]
async fn a_retried_claim_is_granted_once() {
    let cluster = three_masters(32, RaftConfig::default()).await;
    cluster.delay(DELAY);
    cluster.drop_percent(25);
    cluster.duplicate_percent(50);

    let client = cluster.new_client();
    let mut granted = 0;
    let mut uncertain = 0;
    let mut guards: Vec<LockGuard> = Vec::new();

    for number in 0..60 {
        match client.lock(&format!("lock-{number}")).ttl(TIMEOUT * 60).acquire().await {
            Ok(guard) => {
                granted += 1;
                guards.push(guard);
            }
            Err(error) => {
                assert_eq!(error.outcome(), Outcome::Unknown, "lock-{number}: {error}");
                uncertain += 1;
            }
        }
    }

    cluster.heal();
    let held = client.locks().await.expect("answers");
    for guard in &guards {
        let lock = held.iter().find(|lock| lock.name == guard.name()).expect("is held");
        assert_eq!((lock.token, lock.waiting), (guard.token(), 0), "{}", guard.name());
    }

    let last = client.lock("last").acquire().await.expect("is free").token();
    assert!((granted + 1..=granted + uncertain + 1).contains(&last), "{last} tokens for {granted}");
    assert!(granted >= 50, "only {granted} of 60 claims were granted");

    cluster.drop_percent(25);
    cluster.duplicate_percent(50);
    for guard in guards {
        if let Err(error) = guard.release().await {
            assert_eq!(error.outcome(), Outcome::Unknown, "a release was applied twice");
        }
    }
}

/// Leases, waiting claims and the last token are still there after the log was purged, after a
/// follower installed a snapshot, and after all masters restarted.
#[tokio::test(start_paused = true)]
async fn leases_queues_and_tokens_survive_a_purge_and_a_restart_of_all_masters() {
    let small_logs = RaftConfig { snapshot_after: 20, keep_entries: 5, ..RaftConfig::default() };
    let cluster = three_masters(33, small_logs).await;
    let mut invariants = Invariants::default();
    let client = cluster.client();

    let held = client.lock("held").ttl(TIMEOUT * 60).acquire().await.expect("is free");
    let waiter = cluster.new_client().lock("held").wait(TIMEOUT * 10);
    let waiter = cluster.env().spawn(async move { waiter.acquire().await });

    eventually(&cluster, "a place in the queue", || async {
        waiting(&client, "held").await == Some(1)
    })
    .await;

    cluster.settle(TIMEOUT).await.expect("settles");

    // Grow the log until the entries that master-3 lacks are purged.
    let reached = cluster.master_status().await["master-3"].last_log;
    cluster.crash("master-3").await.expect("crashes");
    let mut last = held.token();
    for _ in 0..60 {
        let guard = client.lock("other").acquire().await.expect("is free");
        assert!(guard.token() > last, "{} after {last}", guard.token());
        last = guard.token();
        guard.release().await.expect("is held");
    }
    eventually(&cluster, "a purge of what master-3 lacks", || async {
        let statuses = cluster.master_status().await;
        statuses.values().all(|status| status.purged > LogIndex(reached.0 + 1))
    })
    .await;

    cluster.restart("master-3").await.expect("restarts");
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("the follower installed the locks as well");

    for master in MASTERS {
        cluster.crash(master).await.expect("crashes");
    }
    for master in MASTERS {
        cluster.restart(master).await.expect("restarts");
    }
    cluster.settle(TIMEOUT).await.expect("settles");
    invariants.check(&cluster).await.expect("holds after the restart");

    let locks = client.locks().await.expect("answers");
    assert_eq!(locks.len(), 1, "{locks:?}");
    assert_eq!((locks[0].token, locks[0].waiting), (held.token(), 1));

    held.release().await.expect("is held still");
    let granted = waiter.await.expect("runs").expect("kept its place");
    assert!(granted.token() > last, "{} after {last}", granted.token());
}

/// A client that waits for a lock and disappears loses its place, so the next client gets the lock
/// at once.
#[tokio::test(start_paused = true)]
async fn a_client_that_went_away_does_not_hold_the_queue() {
    let cluster = three_masters(34, RaftConfig::default()).await;
    let client = cluster.client();
    let env = cluster.env().clone();
    let holder = client.lock("jobs").ttl(TIMEOUT).acquire().await.expect("is free");

    let queued = async |place| {
        let client = &client;
        eventually(&cluster, "a place in the queue", || async move {
            waiting(client, "jobs").await == Some(place)
        })
        .await;
    };

    let leaving = cluster.new_client().lock("jobs").ttl(TIMEOUT * 60).wait(TIMEOUT * 60);
    let leaving = env.spawn(async move { leaving.acquire().await.map(|_guard| ()) });
    queued(1).await;
    let next = cluster.new_client().lock("jobs").wait(TIMEOUT * 10);
    let next = env.spawn(async move { next.acquire().await });
    queued(2).await;

    drop(leaving);
    queued(1).await;

    let released = env.instant();
    holder.release().await.expect("is held");
    let granted = next.await.expect("runs").expect("is granted");
    let took = env.instant().elapsed_since(released);
    assert!(took < SECOND, "it took {took:?}");
    granted.release().await.expect("is held");
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_was_cut_off_learns_that_it_has_lost_its_place() {
    let cluster = three_masters(36, RaftConfig::default()).await;
    let _held = cluster.client().lock("jobs").ttl(60 * TIMEOUT).acquire().await.expect("is free");
    let client = cluster.client_named("waiter").with_timeout(TIMEOUT);
    let keyed = client.named(NamedRequest::new("claim", false).expect("a name"));

    for client in [client, keyed] {
        let lock = client.lock("jobs").wait(10 * TIMEOUT);
        let waiter = cluster.env().spawn(async move { lock.acquire().await });
        cluster.env().sleep(SECOND).await;
        cluster.partition(&["waiter"], &MASTERS);
        cluster.env().sleep(20 * SECOND).await;
        cluster.heal();

        let lost = waiter.await.expect("runs").expect_err("is held");
        assert!(matches!(lost, Error::LockNotHeld { token: None, .. }), "{lost}");
        assert!(lost.to_string().contains("lost its place"), "{lost}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_under_a_key_ends_with_the_first_wait() {
    let cluster = three_masters(37, RaftConfig::default()).await;
    let _held = cluster.client().lock("jobs").ttl(60 * TIMEOUT).acquire().await.expect("is free");
    let acquire = async |is_retry| {
        let key = NamedRequest::new("claim", is_retry).expect("a name");
        cluster.client().named(key).lock("jobs").wait(TIMEOUT).acquire().await
    };

    cluster.env().timeout(TIMEOUT / 2, acquire(false)).await.expect_err("it waits");
    let ended = cluster.env().timeout(TIMEOUT / 2 + SECOND, acquire(true)).await;
    let late = ended.expect("half of the wait is left").expect_err("is held");
    assert!(matches!(late, Error::LockHeld { .. }), "{late}");
}

/// A leading master without a majority grants no lock, while the majority grants it to another
/// client.
#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_grants_nothing() {
    let cluster = three_masters(35, RaftConfig::default()).await;
    let leader = leading_master(&cluster).await;
    let others: Vec<_> = MASTERS.into_iter().filter(|name| *name != leader).collect();

    cluster.partition(&[&leader], &others);
    cluster.partition(&["client"], &others);

    let lonely = cluster.client().with_timeout(5 * SECOND).lock("jobs").ttl(SECOND);
    let refused = lonely.acquire().await.expect_err("the cut-off leader must not grant");
    assert!(refused.is_unavailable(), "{refused}");

    let majority = cluster.client_named("elsewhere").lock("jobs").ttl(TIMEOUT);
    let guard = majority.wait(10 * SECOND).acquire().await.expect("the majority grants");

    cluster.heal();
    cluster.settle(TIMEOUT).await.expect("settles");
    let held = lonely.acquire().await.expect_err("is held by the other");
    assert!(matches!(held, Error::LockHeld { token, .. } if token == guard.token()), "{held}");
    Invariants::default().check(&cluster).await.expect("holds");
}

/// A wrong name, lease time, waiting time or holder is refused with a text that says what is
/// allowed.
#[tokio::test(start_paused = true)]
async fn a_mistake_is_told_before_anything_is_sent() {
    let cluster = Cluster::builder().masters(1).workers(1).shards(1).seed(36);
    let cluster = cluster.start().await.expect("starts");
    let client = cluster.client();
    let long = "x".repeat(257);

    for (lock, said) in [
        (client.lock(""), "invalid lock name \"\": it is empty"),
        (
            client.lock("a b"),
            "invalid lock name \"a b\": ' ' is not allowed; \
             use A-Z, a-z, 0-9, '_', '-', '/', '.' and ':'",
        ),
        (client.lock(&long), "it has 257 bytes, the limit is 256"),
        (
            client.lock("a").ttl(Duration::ZERO),
            "invalid request: a lock's ttl of 0 ms; 100 ms to 86400000 ms are allowed",
        ),
        (
            client.lock("a").wait(TIMEOUT * 10_000),
            "invalid request: a wait of 600000000 ms for a lock; at most 86400000 ms are allowed",
        ),
        (client.lock("a").holder(&*long), "it has 257 bytes; 1 to 256 are allowed"),
        (client.lock("a").holder("two\nlines"), "'\\n' is not allowed"),
    ] {
        let error = lock.acquire().await.expect_err(said);
        assert_eq!(error.code(), Code::InvalidArgument);
        assert!(error.to_string().ends_with(said), "{error}");
    }

    let error = client.lock("a").release(7).await.expect_err("no such token");
    assert!(error.to_string().contains("no such token was given yet"), "{error}");
}
