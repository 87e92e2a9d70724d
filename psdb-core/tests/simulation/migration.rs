//! Proves that a migration loses no acknowledged write, whatever is interrupted or repeated.
//!
//! One side is the cluster of the stage, with its faults. The other is an embedded database, which
//! loses its power now and then. Two operators copy, switch and undo at random times, and are
//! dropped at random moments. Clients write to any side that accepts it, so a moment in which both
//! do so loses a write.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join3;
use psdb_core::client::{Migration, MigrationPhase};
use psdb_core::cluster::invariants::check_trees;
use psdb_core::env::SimDisk;
use psdb_core::testing::serializability::End;
use psdb_core::testing::simulation::each_seed;
use psdb_core::{
    Address, Client, Cluster, Document, DocumentId, Error, Result, Transaction, Value, World,
    simulate,
};
use serde_json::json;

use crate::eventually;
use crate::transactions::stage::{Stage, embedded, end_of};

const ADDRESS: &str = "psdb://target:1";
const NAMES: [&str; 2] = ["accounts", "orders"];
const ACCOUNTS: u64 = 8;
/// The values of the unique field.
const SEATS: u64 = 12;

struct Workload<'a> {
    stage: &'a Stage,
    other: Cluster,
    disk: SimDisk,
    /// Whether the cluster of the stage is the source.
    leaves_stage: bool,
    names_databases: bool,
    /// For each order, whether it has to exist in the end; `None` if that is not known.
    orders: RefCell<BTreeMap<String, Option<bool>>>,
}

/// One seed: a migration in one direction, clients, and faults.
pub(crate) async fn migration_workload(world: World) {
    let stage = Stage::start_for(world.clone(), Duration::from_secs(12)).await;
    stage.permit_echoes();
    let disk = SimDisk::new();
    let workload = Workload {
        other: embedded(&world, &disk).await,
        disk,
        leaves_stage: stage.one_in(2),
        names_databases: stage.one_in(2),
        orders: RefCell::default(),
        stage: &stage,
    };
    workload.prepare().await;

    let work = async |_, client| Box::pin(workload.work(client)).await;
    let beside = join3(workload.operate(), workload.operate(), workload.cut_power());
    stage.under_faults(work, Box::pin(beside.map(drop))).await;
    Box::pin(workload.complete()).await;
    Box::pin(workload.judge()).await;
    drop(workload);
    stage.end().await;
}

impl Workload<'_> {
    /// The source and the target, with this client for the cluster of the stage.
    fn sides(&self, of_stage: Client) -> [Client; 2] {
        let other = self.other.client();
        if self.leaves_stage { [of_stage, other] } else { [other, of_stage] }
    }

    fn migration(&self, of_stage: Client) -> Migration {
        let [source, target] = self.sides(of_stage);
        let names = if self.names_databases { &NAMES[..] } else { &[] };
        source.migration_to(&target, ADDRESS).databases(names.iter().copied())
    }

    async fn prepare(&self) {
        let [source, _] = self.sides(self.stage.client());
        let shards = 1 + self.stage.below(3) as u32;
        let create = source.create_database("accounts").shards(shards).unique("seat");
        let all = (0..ACCOUNTS).map(|n| json!({"_id": n.to_string(), "seat": n, "balance": 0}));
        create.await.expect("creates").insert_all(all).await.expect("inserts");
        source.create_database("orders").shards(2).await.expect("creates");
    }

    async fn work(&self, client: Client) -> Result<()> {
        let mut sides = self.sides(client);
        sides.rotate_left(self.stage.below(2) as usize);
        for side in sides {
            match self.write(&side).await {
                Err(
                    Error::NotReady { .. }
                    | Error::Moved { .. }
                    | Error::Resharded
                    | Error::DatabaseNotFound { .. },
                ) => {}
                Err(Error::Unsettled { cause }) if !cause.is_retryable() => {}
                Err(Error::UniqueViolation { .. } | Error::DocumentNotFound { .. }) => {
                    return Ok(());
                }
                ended => return ended,
            }
        }
        Ok(())
    }

    async fn write(&self, side: &Client) -> Result<()> {
        let stage = self.stage;
        let account = || DocumentId::from(stage.below(ACCOUNTS).to_string());
        let (from, to, order) = (account(), account(), stage.next_number().to_string());
        let existing =
            self.orders.borrow().iter().find(|it| *it.1 == Some(true)).map(|it| it.0.clone());
        match (stage.below(6), existing) {
            (0 | 1, _) => {
                let seat = json!({"seat": stage.below(SEATS)});
                side.database("accounts").update_one(&from, &seat).await.map(drop)
            }
            (2, Some(order)) => {
                let (orders, id) = (side.database("orders"), order.as_str().into());
                self.noting((&order, false), async { orders.delete_one(&id).await.map(drop) }).await
            }
            (3, _) => {
                let (orders, new) = (side.database("orders"), json!({"_id": order}));
                self.noting((&order, true), async { orders.insert_one(&new).await.map(drop) }).await
            }
            _ => {
                let pay = |tx: Transaction| {
                    let (from, to, new) = (from.clone(), to.clone(), json!({"_id": order}));
                    async move {
                        let accounts = tx.database("accounts");
                        accounts
                            .update_one(&from, "lambda d: {'balance': d['balance'] - 1}")
                            .await?;
                        accounts.update_one(&to, "lambda d: {'balance': d['balance'] + 1}").await?;
                        tx.database("orders").insert_one(&new).await.map(drop)
                    }
                };
                self.noting((&order, true), side.transaction(pay)).await
            }
        }
    }

    /// Notes what is known after a write that makes an order exist, or not.
    async fn noting(
        &self,
        (order, exists): (&str, bool),
        write: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        self.orders.borrow_mut().insert(order.to_owned(), None);
        let written = write.await;
        let known = match end_of(&written) {
            End::Committed => Some(exists),
            End::Aborted => Some(!exists),
            End::Unknown => None,
        };
        self.orders.borrow_mut().insert(order.to_owned(), known);
        written
    }

    async fn operate(&self) {
        let stage = self.stage;
        while stage.next_turn().await {
            let migration = self.migration(stage.setting.new_client());
            let step = async {
                match stage.below(8) {
                    0 | 1 => migration.switch().await.map(drop),
                    2 => migration.undo().await.map(drop),
                    _ => migration.copy().await.map(drop),
                }
            };
            let patience = if stage.one_in(3) { stage.below(400) } else { 20_000 };
            let ended = stage.setting.world.timeout(Duration::from_millis(patience), step).await;
            if let Ok(result) = ended {
                assert_exact(&result);
            }
            stage.setting.pause(1_500).await;
        }
    }

    async fn cut_power(&self) {
        while self.stage.one_in(2) && self.stage.next_turn().await {
            self.stage.setting.pause(5_000).await;
            self.disk.power_loss(self.stage.below(u64::MAX));
            self.other.crash(Address::EMBEDDED).await.expect("it exists");
            self.other.restart(Address::EMBEDDED).await.expect("opens again");
        }
    }

    /// Ends the migration after the faults, as the errors advise.
    async fn complete(&self) {
        let [source, _] = self.sides(self.stage.client());
        let has_moved = async || {
            let all = source.migrations().await.unwrap_or_default();
            all.iter().map(|it| it.phase).eq([MigrationPhase::Moved; 2])
        };
        let has_ended = async || {
            let migration = self.migration(self.stage.client());
            assert_exact(&migration.copy().await);
            assert_exact(&migration.switch().await);
            if has_moved().await {
                return true;
            }
            for name in NAMES {
                drop(self.migration(self.stage.client()).databases([name]).undo().await);
            }
            false
        };
        eventually(&self.stage.setting, "the migration ends", has_ended).await;
    }

    async fn judge(&self) {
        let [source, target] = self.sides(self.stage.client());
        let refused =
            source.database("orders").insert_one(&json!({})).await.expect_err("has moved");
        assert_eq!(refused.new_address(), Some(ADDRESS), "{refused}");

        // The last switch may have ended before all shards knew that it is complete.
        let refuses_reads = async || {
            let counted = source.database("orders").count_all().await;
            counted.is_err_and(|error| error.new_address() == Some(ADDRESS))
        };
        eventually(&self.stage.setting, "the source refuses reads", refuses_reads).await;

        let orders = documents(&target, "orders").await;
        for (order, exists) in self.orders.take() {
            let is_there = orders.iter().any(|it| it.id().as_str() == order);
            assert!(exists.is_none_or(|exists| exists == is_there), "order {order}: {is_there}");
        }

        let accounts = documents(&target, "accounts").await;
        let number = |account: &Document, field| match account.get(field) {
            Some(Value::Int(number)) => i64::try_from(number).expect("it is small"),
            other => panic!("{field} is {other:?}"),
        };
        assert_eq!(accounts.len() as u64, ACCOUNTS);
        assert_eq!(accounts.iter().map(|it| number(it, "balance")).sum::<i64>(), 0);
        for account in &accounts {
            let owner = target.database("accounts").get_by("seat", &number(account, "seat")).await;
            assert_eq!(owner.expect("reads").as_ref(), Some(account), "each seat has one owner");
        }
        check_trees(&self.other).await.expect("every index has the entries of its documents");
    }
}

async fn documents(client: &Client, name: &str) -> Vec<Document> {
    client.database(name).find_all().await.expect("finds").try_collect().await.expect("reads")
}

/// The comparison of digests protects users, and must not hide a wrong copy from this test.
fn assert_exact<T>(result: &Result<T>) {
    if let Err(error) = result {
        assert!(!error.to_string().contains("not exact"), "{error}");
    }
}

/// A few seeds. `scripts/simulate` runs many.
#[test]
fn no_write_is_lost_in_a_migration() {
    simulate(1..=6, migration_workload);
}

/// Two runs of a seed are equal in every message.
#[test]
fn one_seed_has_one_run() {
    let runs: Vec<_> = each_seed([1, 1], migration_workload).collect();
    assert_eq!(runs[0], runs[1]);
}
