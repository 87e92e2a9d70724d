//! Bulk inserts, whose batches and log entries overlap, keep the promises of small writes.
//!
//! Each load has more documents than two batches. Meanwhile transactions insert some of its ids if
//! they are absent, and a lambda counts up. Both need the state after all earlier entries. In
//! half of the seeds there is a unique index, so the loads are overlapping transactions.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use psdb_core::client::InsertManyError;
use psdb_core::{Client, DocumentId, Error, Result, Transaction};
use serde_json::json;

use super::stage::Stage;
use crate::{all_documents, number};

const DATABASE: &str = "bulk";
const LOADS: u64 = 5;
const DOCUMENTS: u64 = 2_200;
/// Transactions compete for each id whose number is a multiple of this.
const CONTESTED: u64 = 200;

/// What the clients were told.
#[derive(Default)]
struct Records {
    loads: Cell<u64>,
    /// The field `by` of each acknowledged insert, by its id.
    inserted: RefCell<BTreeMap<String, u64>>,
    /// How often the counter has certainly grown, and how often it may have.
    counted: Cell<(u64, u64)>,
}

impl Records {
    fn acknowledge(&self, id: &str, by: u64) {
        let earlier = self.inserted.borrow_mut().insert(id.to_owned(), by);
        assert_eq!(earlier, None, "'{id}' was inserted twice");
    }
}

pub(super) async fn run(stage: &Stage) {
    let create = stage.client().create_database(DATABASE);
    let create = match stage.below(4) {
        0 => create.shards(1).unique("by"),
        1 => create.shards(2).unique("by"),
        _ => create.shards(1),
    };
    let database = create.await.expect("creates");
    database.insert_one(&json!({"_id": "counter", "n": 0})).await.expect("inserts");

    let records = Records::default();
    let work = async |number, client| match number {
        0 | 1 if records.loads.get() < LOADS && stage.one_in(40) => {
            load(stage, &client, &records).await
        }
        0..4 => compete(stage, &client, &records).await,
        _ => count_up(&client, &records).await,
    };
    stage.under_faults(work, async {}).await;

    let stored = all_documents(&stage.setting, DATABASE).await;
    for (id, by) in records.inserted.take() {
        assert_eq!(stored.get(&id.as_str().into()).map(|it| number(it, "by")), Some(by), "'{id}'");
    }
    let (least, most) = records.counted.get();
    let counter = number(&stored[&"counter".into()], "n");
    assert!((least..=most).contains(&counter), "{least} <= {counter} <= {most}");
}

fn id_of(load: u64, document: u64) -> String {
    format!("{load}-{document:04}")
}

async fn load(stage: &Stage, client: &Client, records: &Records) -> Result<()> {
    let load = records.loads.replace(records.loads.get() + 1);
    let mut ids: Vec<String> = (0..DOCUMENTS).map(|document| id_of(load, document)).collect();
    if stage.one_in(3) {
        ids.push(id_of(load, 1));
    }

    let by: Vec<u64> = ids.iter().map(|_| stage.next_number()).collect();
    let document = |(id, by)| json!({"_id": id, "by": by, "text": "x".repeat(60)});
    let results = client.database(DATABASE).insert_many(ids.iter().zip(&by).map(document)).await;
    let results = InsertManyError::results_of(results)?;
    for ((id, by), _) in ids.iter().zip(by).zip(&results).filter(|(_, result)| result.is_ok()) {
        records.acknowledge(id, by);
    }

    // Only the load itself writes this id, and of its two documents the first one wins.
    let is_refused = matches!(results[1], Err(Error::DocumentExists { .. }));
    assert!(!is_refused, "the later document with the same id came first");
    Ok(())
}

/// Inserts a document of the latest load or of the next, unless it exists.
async fn compete(stage: &Stage, client: &Client, records: &Records) -> Result<()> {
    let load = (records.loads.get() + stage.below(2)).saturating_sub(1);
    let id = id_of(load, stage.below(DOCUMENTS / CONTESTED) * CONTESTED);
    let by = stage.next_number();
    let insert = async |tx: Transaction| {
        let database = tx.database(DATABASE);
        if database.get(&id.as_str().into()).await?.is_some() {
            return Ok(false);
        }
        stage.linger().await;
        database.insert_one(&json!({"_id": id, "by": by})).await.map(|_| true)
    };
    if client.transaction(&insert).await? {
        records.acknowledge(&id, by);
    }
    Ok(())
}

async fn count_up(client: &Client, records: &Records) -> Result<()> {
    let add = |least, most| records.counted.update(|(a, b)| (a + least, b + most));
    add(0, 1);
    let id = DocumentId::from("counter");
    client.database(DATABASE).update_one(&id, "lambda d: {'n': d['n'] + 1}").await?;
    add(1, 0);
    Ok(())
}
