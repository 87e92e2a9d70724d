//! Without faults, all transactions on the same documents commit, and a snapshot of them is taken,
//! although a plain writer changes them without a pause.

use std::cell::Cell;

use futures_util::future::{join, join_all};
use psdb_core::{DocumentId, Transaction};
use serde_json::json;

use super::stage::{CLIENTS, Stage};
use crate::{all_documents, number};

const DATABASE: &str = "hot";
const COUNT_UP: &str = "lambda d: {'n': d['n'] + 1}";

pub(super) async fn run(stage: &Stage) {
    let client = stage.client();
    let database = client.create_database(DATABASE).shards(stage.shards).await.expect("creates");
    let counters = database.insert_all(vec![json!({"n": 0}); 3]).await.expect("inserts");
    let ids: Vec<DocumentId> = counters.into_iter().map(|counter| counter.id).collect();

    let count_up = async |tx: Transaction| {
        let first = stage.below(3) as usize;
        for id in ids[first..].iter().chain(&ids[..first]) {
            tx.database(DATABASE).update_one(id, COUNT_UP).await?;
        }
        Ok(())
    };
    let is_done = Cell::new(false);
    let transactions = async {
        let writers = join_all((0..CLIENTS).map(|_| client.transaction(&count_up)));
        let (results, snapshot) = join(writers, client.snapshot([DATABASE])).await;
        is_done.set(true);
        snapshot.expect("a snapshot gets through");
        for result in results {
            result.expect("every writer gets through");
        }
    };
    let plain = async {
        let mut writes = 0;
        while !is_done.get() {
            database.update_one(&ids[writes % 3], COUNT_UP).await.expect("it gets through");
            writes += 1;
        }
        writes as u64
    };
    let ((), writes) = join(transactions, plain).await;

    let counters = all_documents(&stage.setting, DATABASE).await;
    let total: u64 = counters.values().map(|counter| number(counter, "n")).sum();
    assert_eq!(total, 3 * CLIENTS + writes);
}
