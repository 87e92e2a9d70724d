//! Proves that a write waits only for what conflicts with it, and not for readers that start, for a
//! slow transaction, or for callers that are gone. And that a slow reader keeps its cursor.

use std::time::Duration;

use futures_util::future::{join, join_all, try_join_all};
use psdb_core::client::Retention;
use psdb_core::internal::worker::QueryBounds;
use psdb_core::{Client, Cluster, Database, Error, Result};
use serde_json::json;

use crate::{TIMEOUT, eventually, three_and_three};

/// The longest delay of a message. A calm write takes a few times as long.
const DELAY: Duration = Duration::from_millis(4);
const SHORT: Duration = Duration::from_millis(250);

async fn orders(seed: u64) -> Result<(Cluster, Database)> {
    let cluster = three_and_three(seed).start().await?;
    let orders = cluster.client().create_database("orders").shards(4).await?;
    orders.insert_one(&json!({"_id": "open", "customer": "ada", "n": 0})).await?;
    cluster.delay(DELAY);
    Ok((cluster, orders))
}

/// Runs `work`, and returns the longest time of the insertions for `customer` meanwhile.
async fn slowest_insertion<T>(
    cluster: &Cluster,
    customer: &str,
    work: impl Future<Output = T>,
) -> (T, Duration) {
    let (env, mut slowest) = (cluster.env(), Duration::ZERO);
    let orders = cluster.new_client().database("orders");
    let mut work = Box::pin(work);
    let mut result = None;
    while result.is_none() {
        let began = env.instant();
        let mut insert = Box::pin(async {
            orders.insert_one(&json!({"customer": customer})).await.expect("inserts");
            slowest = slowest.max(env.instant().elapsed_since(began));
            env.sleep(DELAY).await;
        });
        tokio::select! {
            biased;
            done = &mut work => {
                result = Some(done);
                insert.await;
            }
            () = &mut insert => {}
        }
    }
    (result.expect("the loop has ended"), slowest)
}

#[tokio::test(start_paused = true)]
async fn starting_readers_delay_no_write() -> Result<()> {
    for (clients, readers) in [(1, 300), (40, 1)] {
        let (cluster, orders) = orders(1).await?;
        orders.enable_feed(Retention::default()).await?;
        let start = |client: Client| {
            join_all((0..readers).map(move |_| client.database("orders").watch().into_future()))
        };
        let all = join_all((0..clients).map(|_| start(cluster.new_client())));
        let (feeds, slowest) = slowest_insertion(&cluster, "bob", all).await;
        assert!(feeds.iter().flatten().all(Result::is_ok));
        assert!(slowest < SHORT, "{clients} clients: {slowest:?}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_shared_snapshot_has_every_write_before_the_call() -> Result<()> {
    let (cluster, orders) = orders(2).await?;
    let write_and_read = async |caller: u64| {
        cluster.env().sleep(Duration::from_millis(caller)).await;
        let id = orders.insert_one(&json!({})).await?.id;
        cluster.client().snapshot(["orders"]).await?.database("orders").get(&id).await
    };
    for found in join_all((0..200).map(write_and_read)).await {
        assert!(found?.is_some());
    }
    Ok(())
}

/// Counts the orders of Ada in a transaction that takes `time`, while one of them keeps changing.
async fn invoice(cluster: &Cluster, orders: &Database, time: Duration) -> Result<()> {
    let client = cluster.client().with_timeout(Duration::from_secs(20));
    let transaction = client.transaction(async |tx| {
        let count = orders.within(&tx).count("lambda d: d['customer'] == 'ada'").await?.count;
        cluster.env().sleep(time).await;
        orders.within(&tx).insert_one(&json!({"invoice": count})).await.map(drop)
    });
    let changes = async {
        loop {
            orders.update_one(&"open".into(), "lambda d: {'n': d['n'] + 1}").await?;
            cluster.env().sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        biased;
        ended = transaction => ended,
        failed = changes => failed,
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_holds_only_the_matches_of_its_filter() -> Result<()> {
    let (cluster, orders) = orders(3).await?;
    let second = Duration::from_secs(1);
    let (ended, slowest) =
        slowest_insertion(&cluster, "bob", invoice(&cluster, &orders, second)).await;
    ended?;
    assert!(slowest < SHORT, "{slowest:?}");

    // New matches wait, so it wins against them too.
    let (ended, slowest) =
        slowest_insertion(&cluster, "ada", invoice(&cluster, &orders, second)).await;
    ended?;
    assert!(slowest > SHORT, "{slowest:?}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_cannot_win_delays_no_other_documents() -> Result<()> {
    let (cluster, orders) = orders(4).await?;
    let slow = invoice(&cluster, &orders, Duration::from_secs(3));
    // These end many of its attempts early.
    let with_rivals = slowest_insertion(&cluster, "ada", slow);
    let ((ended, _), slowest) = slowest_insertion(&cluster, "bob", with_rivals).await;
    assert!(matches!(ended, Err(Error::TransactionTimeout { .. })), "{ended:?}");
    assert!(slowest < SHORT, "{slowest:?}");
    Ok(())
}

/// Each transaction takes 100 ms, for two of ten documents. So at most five can run at once. In the
/// order of their arrival it would be two.
#[tokio::test(start_paused = true)]
async fn transactions_with_free_documents_pass_others_and_none_starves() -> Result<()> {
    const WRITERS: u64 = 40;
    const ROUNDS: u64 = 5;
    const TIME: Duration = Duration::from_millis(100);
    let cluster = Cluster::memory().await?;
    let (env, client) = (cluster.env(), cluster.client());
    let accounts = client.create_database("accounts").await?;
    accounts.insert_all((0..10).map(|n| json!({"_id": n.to_string(), "n": 0}))).await?;

    let write = async |writer: u64| -> Result<Duration> {
        let mut slowest = Duration::ZERO;
        for round in 0..ROUNDS {
            let pair = (writer * ROUNDS + round) * 37 % 90;
            let ids = [pair / 9, (pair / 9 + 1 + pair % 9) % 10].map(|n| n.to_string().into());
            let began = env.instant();
            let counted = client.transaction(async |tx| {
                for id in &ids {
                    accounts.within(&tx).update_one(id, "lambda d: {'n': d['n'] + 1}").await?;
                }
                env.sleep(TIME).await;
                Ok(())
            });
            counted.await?;
            slowest = slowest.max(env.instant().elapsed_since(began));
        }
        Ok(slowest)
    };
    let began = env.instant();
    let slowest = try_join_all((0..WRITERS).map(write)).await?.into_iter().max();
    let took = env.instant().elapsed_since(began);

    assert!(took < TIME * (WRITERS * ROUNDS / 3) as u32, "{took:?}");
    assert!(slowest < Some(TIME * WRITERS as u32), "{slowest:?}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_places_of_a_dead_client_end_together() -> Result<()> {
    let (cluster, orders) = orders(5).await?;
    let env = cluster.env();
    let sell = async |client: &Client| {
        let sold = client.transaction(async |tx| {
            let (orders, id) = (tx.database("orders"), "open".into());
            orders.get(&id).await?;
            env.sleep(Duration::from_millis(10)).await;
            orders.update_one(&id, "lambda d: {'n': d['n'] + 1}").await.map(drop)
        });
        sold.await
    };
    let doomed = cluster.client_named("doomed");
    let threads = join_all((0..64).map(|_| async { while sell(&doomed).await.is_ok() {} }));

    let survivor = async {
        let is_busy =
            || async { orders.count("lambda d: d['n'] > 20").await.is_ok_and(|it| it.count > 0) };
        eventually(&cluster, "some sales", is_busy).await;
        cluster.partition(&["doomed"], &["worker-1", "worker-2", "worker-3"]);
        let began = env.instant();
        sell(&cluster.client()).await.map(|()| env.instant().elapsed_since(began))
    };
    let took = tokio::select! {
        biased;
        took = survivor => took?,
        _ = threads => panic!("the survivor waits for longer than the others try"),
    };
    assert!(took < Duration::from_millis(2_500), "{took:?}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_wait_for_a_lock_gives_up_its_place() -> Result<()> {
    let (cluster, _) = orders(6).await?;
    let (env, lock) = (cluster.env(), cluster.client().lock("report").ttl(TIMEOUT));
    // It is dropped before, while and after its request arrives.
    for millis in [1, 3, 6, 12, 500] {
        let held = lock.acquire().await?;
        let impatient = lock.clone().wait(TIMEOUT);
        env.timeout(Duration::from_millis(millis), impatient.acquire())
            .await
            .expect_err("it is held");

        let next = lock.clone().wait(Duration::from_secs(2));
        let (released, next) = join(held.release(), next.acquire()).await;
        released?;
        next?.release().await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_cursor_lives_while_its_owner_has_it_and_no_other_needs_its_place() -> Result<()> {
    let bounds = QueryBounds { cursors: 2, ..QueryBounds::default() };
    let cluster = three_and_three(7).shards(1).queries(bounds).start().await?;
    let films = cluster.client().create_database("films").await?;
    films.insert_all(vec![json!({}); 2_500]).await?;
    let long = Duration::from_mins(5);

    // One that its owner cannot renew expires.
    let lost = cluster.client_named("lost").database("films").find_all().await?;
    let kept = films.find_all().await?;
    cluster.partition(&["lost"], &["worker-1", "worker-2", "worker-3"]);
    cluster.env().sleep(long).await;
    cluster.heal();
    assert_eq!(kept.try_collect::<Vec<_>>().await?.len(), 2_500);
    let lost = lost.try_collect::<Vec<_>>().await;
    assert!(matches!(lost, Err(Error::CursorExpired { .. })), "{:?}", lost.err());

    // Forgotten ones do not keep new queries out.
    let forgotten = [films.find_all().await?, films.find_all().await?];
    assert!(matches!(films.find_all().await.err(), Some(Error::Overloaded { .. })));
    cluster.env().sleep(long).await;
    assert_eq!(films.find_all().await?.try_collect::<Vec<_>>().await?.len(), 2_500);
    drop(forgotten);
    Ok(())
}
