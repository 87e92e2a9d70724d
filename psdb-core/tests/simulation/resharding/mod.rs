//! Proves that the promises of transactions, constraints, feeds and idempotency keys hold while
//! databases are resharded and the cluster grows, at random times and under random faults.
//!
//! Each seed runs a workload of `transactions` or `feed`, or that of `retries`. Beside it, an
//! operator begins and aborts reshardings. No copy may differ from its source, and each resharding
//! has to end by itself after the faults.

mod retries;

use std::time::Duration;

use psdb_core::client::Resharding;
use psdb_core::testing::simulation::each_seed;
use psdb_core::{Client, Database, Error, World, simulate};

use crate::transactions::stage::{SHARDS, Stage};
use crate::{eventually, feed, transactions};

/// Up to how many shards the cluster grows.
const MOST_SHARDS: u32 = SHARDS + 2;

/// One seed: one workload, reshardings, and faults.
pub(crate) async fn resharding_workload(world: World) {
    let kind = world.random_below(12);
    let stage = Stage::start_resharding(world, Duration::from_secs(12)).await;
    stage.permit_echoes();
    match kind {
        0..3 => Box::pin(retries::run(&stage)).await,
        3..6 => Box::pin(feed::run_with_all_events(&stage)).await,
        6..8 => Box::pin(transactions::bank::run(&stage)).await,
        8..10 => Box::pin(transactions::unique::run(&stage)).await,
        10 => Box::pin(transactions::named::run(&stage)).await,
        _ => Box::pin(transactions::lists::run(&stage)).await,
    }
    stage.end().await;
}

/// One seed of the bank, with reshardings in every other one.
pub(crate) async fn bank_workload(world: World) {
    let work = Duration::from_secs(12);
    let stage = match world.random_below(2) {
        0 => Stage::start_for(world, work).await,
        _ => Stage::start_resharding(world, work).await,
    };
    Box::pin(transactions::bank::run(&stage)).await;
    stage.end().await;
}

/// Reshards these databases, until the clients have ended.
pub(crate) async fn operate(stage: &Stage, names: &[String]) {
    let mut shards = SHARDS;
    while !names.is_empty() && stage.next_turn().await {
        let client = stage.setting.new_client();
        let database = client.database(&names[stage.below(names.len() as u64) as usize]);
        stage.setting.pause(200).await;

        // A fault, or a resharding that is under way, may refuse each of these.
        match stage.below(10) {
            0 if !stage.is_embedded && shards < MOST_SHARDS => {
                shards += 1;
                drop(client.grow_cluster(shards).await);
            }
            1 => drop(client.move_leader(None, &format!("master-{}", 1 + stage.below(3))).await),
            choice => {
                drop(database.begin_resharding(1 + stage.below(shards.into()) as u32).await);
                if choice == 3 {
                    await_end_of_copy(stage, &database).await;
                }
                stage.setting.pause(60).await;
                if matches!(choice, 2 | 3) {
                    drop(database.abort_resharding().await);
                }
            }
        }
        stage.setting.pause(1_000).await;
        assert_exact(&database.resharding().await);
    }
}

/// After this, an abort races with the switch.
async fn await_end_of_copy(stage: &Stage, database: &Database) {
    while let Ok(Resharding::Copying { copied, documents, .. }) = database.resharding().await
        && copied < documents
        && !stage.setting.is_over()
    {
        stage.setting.pause(10).await;
    }
}

/// Waits until each resharding has ended, after the faults.
pub(crate) async fn judge(stage: &Stage, names: &[String]) {
    let client = stage.client();
    for name in names {
        let has_ended = async || {
            let state = client.database(name).resharding().await;
            assert_exact(&state);
            matches!(state, Ok(Resharding::Idle { .. } | Resharding::Aborted { .. }))
        };
        eventually(&stage.setting, "the resharding ends", has_ended).await;
    }
    let is_tidy = async || copies(&client).await.is_ok_and(|copies| copies == 0);
    eventually(&stage.setting, "the aborted copies are dropped", is_tidy).await;

    let own = client.own_databases().await.expect("lists");
    println!("resharding: {} have switched", own.len());
}

async fn copies(client: &Client) -> Result<usize, Error> {
    let own = client.own_databases().await?;
    Ok(own.iter().filter(|info| info.name.starts_with("$resharding")).count())
}

/// The comparison before a switch protects users, and must not hide a wrong copy from this test.
fn assert_exact(state: &Result<Resharding, Error>) {
    if let Ok(Resharding::Aborted { reason }) = state {
        assert!(!reason.contains("not exact"), "{reason}");
    }
}

/// A few seeds. `scripts/simulate` runs many.
#[test]
fn promises_hold_across_reshardings() {
    simulate(1..=8, resharding_workload);
}

/// Two runs of a seed are equal in every message.
#[test]
fn one_seed_has_one_run() {
    let runs: Vec<_> = each_seed([1, 1], resharding_workload).collect();
    assert_eq!(runs[0], runs[1]);
}
