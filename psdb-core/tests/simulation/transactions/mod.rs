//! Proves that transactions and constraints keep their promises under random faults. Each seed has
//! one workload, on a few documents that all clients want.
//!
//! | workload | promise |
//! |---|---|
//! | `lists` | transactions, snapshots and plain reads and writes are strictly serializable together |
//! | `bank` | every attempt, query, export, snapshot and backup has the total |
//! | `duty` | no write skew, by ids, by a filter or by a count, nor across a `new_leader` |
//! | `named` | a named transaction is applied at most once, and its outcome is true and final |
//! | `unique` | a unique value has one owner, also while its index is created, and `get_by` finds it |
//! | `expiry` | an expired document never comes back, and one wrong clock deletes nothing early |
//! | `bulk` | large inserts, whose entries overlap, lose nothing and overwrite no transaction |
//!
//! After the faults of each seed, `hot` proves that all writers of the same documents get through,
//! and `stage` that no transaction stays undecided.

pub(crate) mod bank;
mod bulk;
mod duty;
mod expiry;
mod hot;
pub(crate) mod lists;
pub(crate) mod named;
mod new_leader;
pub(crate) mod stage;
pub(crate) mod unique;

use psdb_core::testing::simulation::each_seed;
use psdb_core::{World, simulate};

use stage::Stage;

/// The sum of the weights of the workloads.
const WORKLOADS: u64 = 14;

/// One seed: one workload, and faults.
pub(crate) async fn transaction_workload(world: World) {
    let workload = world.random_below(WORKLOADS);
    run(Stage::start(world).await, workload).await;
}

/// As [`transaction_workload`], always in an embedded database.
pub(crate) async fn embedded_workload(world: World) {
    let workload = world.random_below(WORKLOADS);
    run(Stage::start_embedded(world).await, workload).await;
}

async fn run(stage: Stage, workload: u64) {
    let _compactions = crate::compactions::start(&stage.setting);
    match workload {
        0..5 => Box::pin(lists::run(&stage)).await,
        5..7 => Box::pin(bank::run(&stage)).await,
        7..9 => {
            Box::pin(duty::run(&stage)).await;
            Box::pin(new_leader::run(&stage)).await;
        }
        9 => Box::pin(named::run(&stage)).await,
        10 => Box::pin(expiry::run(&stage)).await,
        13 => Box::pin(bulk::run(&stage)).await,
        _ => Box::pin(unique::run(&stage)).await,
    }
    Box::pin(hot::run(&stage)).await;
    stage.end().await;
}

/// A few seeds. `scripts/simulate` runs many.
#[test]
fn transactions_hold_under_random_faults() {
    simulate(1..=12, transaction_workload);
}

#[test]
fn embedded_transactions_hold_under_random_faults() {
    simulate(1..=12, embedded_workload);
}

#[test]
fn bulk_inserts_hold_under_random_faults() {
    simulate(1..=4, |world| async {
        let stage = Stage::start(world).await;
        Box::pin(bulk::run(&stage)).await;
        stage.end().await;
    });
}

/// Two runs of a seed are equal in every message.
#[test]
fn one_seed_has_one_run() {
    let runs: Vec<_> = each_seed([1, 1, 2, 2], transaction_workload).collect();
    assert!(runs.chunks(2).all(|pair| pair[0] == pair[1]), "equal seeds differ: {runs:?}");
}
