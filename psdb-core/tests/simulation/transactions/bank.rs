//! Clients move money between a few accounts. Every reader that is promised one moment sees the
//! same total, and so does each backup, also if a worker fails while it is written.

use std::sync::Arc;

use futures_util::future::join;
use psdb_core::Client;
use psdb_core::env::SimDisk;
use psdb_core::testing::bank_workload::Bank;

use super::stage::{Stage, embedded};
use crate::assert_no_mistake;

const DATABASE: &str = "bank";
const DIRECTORY: &str = "/backup";

pub(super) async fn run(stage: &Stage) {
    let world = &stage.setting.world;
    let database =
        stage.client().create_database(DATABASE).shards(stage.shards).await.expect("creates");
    let bank = Bank::create(world, &database, 0, 4 + stage.below(5)).await.expect("inserts");

    let work = async |_, client: Client| {
        let result = if stage.is_embedded && stage.one_in(3) {
            bank.audit("a plain query of an embedded database", &database).await
        } else {
            bank.use_once(&client).await
        };
        bank.violation().inspect(|violation| panic!("{violation}"));
        result
    };
    let mut backups = Vec::new();
    let save = async {
        while stage.next_turn().await {
            stage.setting.pause(100).await;
            let disk = Arc::new(SimDisk::new());
            let backup = stage.client().backup_to(DIRECTORY).on_disk(disk.clone());
            let strike = async {
                if stage.one_in(2) {
                    stage.setting.pause(40).await;
                    stage.strike_worker().await;
                }
            };
            let (saved, ()) = join(backup.into_future(), strike).await;
            backups.extend(saved.inspect_err(assert_no_mistake).ok().map(|_| disk));
            stage.setting.pause(6_000).await;
        }
    };
    stage.under_faults(work, save).await;

    let restored = embedded(world, &SimDisk::new()).await;
    for disk in backups {
        let client = restored.client();
        client.restore_from(DIRECTORY).on_disk(disk).await.expect("restores");
        bank.audit("a backup", &client.database(DATABASE)).await.expect("finds");
        client.delete_database(DATABASE).await.expect("deletes");
    }
    restored.close().await.expect("closes");

    let judged = bank.judge(&stage.client()).await.expect("finds");
    judged.violation.as_ref().inspect(|violation| panic!("{violation}"));
    println!("bank: {judged:?}");
}
