//! Clients send the same writes with idempotency keys, also long after the first attempt. Each
//! write leaves its number in some documents. In the end no number is there twice, and each write
//! that was answered is there once. Other documents expire meanwhile, and a client that knows only
//! the old shards reads what another one has written.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use psdb_core::client::{Expiry, NamedRequest};
use psdb_core::{Client, DocumentId, Result, Timestamp, lambda};
use serde::Deserialize;
use serde_json::json;

use crate::all_documents;
use crate::transactions::stage::Stage;

const DATABASE: &str = "books";
const BOOKS: u64 = 6;
/// How many documents an insertion of many has.
const MANY: u64 = 5;
const ADD: &str = "lambda d: {'writes': [*d['writes'], write]}";
const ADD_WITH_CODE: &str = "lambda d: {'writes': [*d['writes'], write], 'code': f'c{write}'}";

#[derive(Deserialize)]
struct Book {
    writes: Vec<u64>,
}

struct Writes<'a> {
    stage: &'a Stage,
    newest: Cell<u64>,
    answered: RefCell<BTreeSet<u64>>,
}

pub(super) async fn run(stage: &Stage) {
    let create = stage.client().create_database(DATABASE).shards(stage.shards);
    let database =
        if stage.one_in(2) { create.unique("code") } else { create }.await.expect("creates");
    database.set_expiry(Expiry::at("expires")).await.expect("sets it");
    let books = (0..BOOKS).map(|it| json!({"_id": it.to_string(), "writes": [], "is_book": true}));
    database.insert_all(books).await.expect("inserts");
    let writes = Writes { stage, newest: Cell::default(), answered: RefCell::default() };

    let reader = async {
        while stage.next_turn().await {
            stage.count(read_across_switch(stage).await);
        }
    };
    stage.under_faults(async |_, client| writes.use_once(&client).await, reader).await;
    for _ in 0..20 {
        let write = 1 + stage.below(writes.newest.get());
        writes.send(&stage.client(), write, true).await.expect("a late retry gets its answer");
    }

    let mut stored: BTreeMap<u64, u64> = BTreeMap::new();
    for book in all_documents(&stage.setting, DATABASE).await.values() {
        for write in book.deserialize::<Book>().expect("it is a book").writes {
            *stored.entry(write).or_default() += 1;
        }
    }
    for write in 1..=writes.newest.get() {
        let (found, whole) = (stored.get(&write).copied().unwrap_or(0), documents_of(write));
        let is_answered = writes.answered.borrow().contains(&write);
        let is_right = if is_answered { found == whole } else { found <= whole };
        assert!(
            is_right,
            "write {write} is in {found} of {whole} documents; answered: {is_answered}"
        );
    }
    println!("retries: {} of {} are answered", writes.answered.borrow().len(), writes.newest.get());
}

/// Writes to the new shards right after a switch, and reads with a client that knows the old ones.
/// The clients of the workload cannot do that, since they wait at the fence then.
async fn read_across_switch(stage: &Stage) -> Result<()> {
    let (stale, newcomer) = (stage.setting.new_client(), stage.setting.new_client());
    let before = stale.get_database(DATABASE).await?.id;
    stale.database(DATABASE).count_all().await?;
    while newcomer.get_database(DATABASE).await?.id == before && !stage.setting.is_over() {
        stage.setting.pause(10).await;
    }

    let id = newcomer.database(DATABASE).insert_one(&json!({"writes": []})).await?.id;
    let found = stale.database(DATABASE).get(&id).await?;
    assert!(found.is_some(), "{id} was inserted, and a later read lacks it");
    Ok(())
}

/// In how many documents a write leaves its number.
fn documents_of(write: u64) -> u64 {
    if write % 6 < 4 { 1 } else { MANY }
}

impl Writes<'_> {
    async fn use_once(&self, client: &Client) -> Result<()> {
        let (stage, newest) = (self.stage, self.newest.get());
        if stage.one_in(5) {
            let soon = stage.setting.world.env().now().as_millis() + stage.below(1_500);
            let expiring = json!({"writes": [], "expires": Timestamp(soon).to_string()});
            return client.database(DATABASE).insert_one(&expiring).await.map(drop);
        }
        if newest == 0 || stage.one_in(2) {
            self.newest.set(newest + 1);
            return self.send(client, newest + 1, false).await;
        }
        let back = stage.below(if stage.one_in(2) { newest.min(3) } else { newest });
        self.send(client, newest - back, true).await
    }

    async fn send(&self, client: &Client, write: u64, is_retry: bool) -> Result<()> {
        let key = NamedRequest::new(&format!("write-{write}"), is_retry).expect("it is valid");
        let key = if is_retry { key.first_sent_ago(Duration::from_mins(30)) } else { key };
        let database = client.named(key).database(DATABASE);
        let book = DocumentId::from((write % BOOKS).to_string());
        let add = |text| lambda(text).bind("write", &write);
        // Every other one of these needs a claim, if the database has the unique index.
        let new = |part: u64| {
            let code = part.is_multiple_of(2).then(|| format!("n{write}-{part}"));
            json!({"writes": [write], "code": code})
        };

        match write % 6 {
            0 => _ = database.update_one(&book, &add(ADD)).await?,
            1 => _ = database.update_one(&book, &add(ADD_WITH_CODE)).await?,
            2 => drop(database.insert_one(&new(write / 6)).await?),
            3 => drop(database.find_one_and_update("lambda d: 'is_book' in d", &add(ADD)).await?),
            4 => {
                database.insert_many((0..MANY).map(new)).await?;
            }
            _ => drop(database.insert_all((0..MANY).map(new)).await?),
        }
        self.answered.borrow_mut().insert(write);
        Ok(())
    }
}
