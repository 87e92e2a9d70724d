//! Clients move money between a few accounts. Every reader sees the same total,
//! and so does each backup, also if a worker fails while it is written.

use std::future::poll_fn;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use futures_util::FutureExt as _;
use futures_util::future::{join, maybe_done};
use psdb_core::Client;
use psdb_core::client::{Backup, Restore};
use psdb_core::env::SimDisk;
use psdb_core::internal::env::Disk as _;
use psdb_core::testing::bank_workload::Bank;

use super::stage::{Stage, embedded};
use crate::assert_no_mistake;
use crate::encryption::key;

const DATABASE: &str = "bank";
const DIRECTORY: &str = "/backup";

pub(crate) async fn run(stage: &Stage) {
    let world = &stage.setting.world;
    let database =
        stage.client().create_database(DATABASE).shards(stage.shards).await.expect("creates");
    let bank = Bank::create(world, &database, 0, 4 + stage.below(5)).await.expect("inserts");

    let work = async |_, client: Client| {
        let result = bank.use_once(&client).await;
        bank.violation().inspect(|violation| panic!("{violation}"));
        result
    };
    let mut backups = Vec::new();
    let save = async {
        while stage.next_turn().await {
            stage.setting.pause(100).await;
            let disk = Arc::new(SimDisk::new());
            let backup = stage.client().backup_to(DIRECTORY).on_disk(disk.clone());
            let backup = key(world).into_iter().fold(backup, Backup::key);
            let mut backup = maybe_done(backup.into_future());
            let is_aimed = !stage.is_embedded && stage.one_in(2);
            if is_aimed {
                // A random moment rarely falls between the snapshots and their few documents.
                poll_fn(|context| match backup.poll_unpin(context) {
                    Poll::Pending if !has_begun_to_copy(&disk) => Poll::Pending,
                    _ => Poll::Ready(()),
                })
                .await;
            }
            let strike = async {
                if is_aimed {
                    stage.strike_worker().await;
                } else if stage.one_in(2) {
                    stage.setting.pause(40).await;
                    stage.strike_worker().await;
                }
            };
            join(&mut backup, strike).await;
            let saved = Pin::new(&mut backup).take_output().expect("it has ended");
            backups.extend(saved.inspect_err(assert_no_mistake).ok().map(|_| disk));
            stage.setting.pause(6_000).await;
        }
    };
    stage.under_faults(work, save).await;

    let restored = embedded(world, &SimDisk::new()).await;
    for disk in backups {
        let client = restored.client();
        let restore = client.restore_from(DIRECTORY).databases([DATABASE]).on_disk(disk);
        key(world).into_iter().fold(restore, Restore::key).await.expect("restores");
        bank.audit("a backup", &client.database(DATABASE)).await.expect("finds");
        client.delete_database(DATABASE).await.expect("deletes");
    }
    restored.close().await.expect("closes");

    let judged = bank.judge(&stage.client()).await.expect("finds");
    judged.violation.as_ref().inspect(|violation| panic!("{violation}"));
    println!("bank: {judged:?}");
}

/// Whether a backup has its snapshots, and has opened the file of a shard.
fn has_begun_to_copy(disk: &SimDisk) -> bool {
    let names = disk.list(Path::new(DIRECTORY)).unwrap_or_default();
    names.iter().any(|name| name.starts_with("documents-"))
}
