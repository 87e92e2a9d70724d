//! Clients race for a few email addresses, with plain calls and in transactions, while users are
//! deleted and the database is cleared. In half of the seeds the unique index is created meanwhile.
//! Once it is ready, no moment has two users with one address, and a copy can take it along.

use std::cell::Cell;
use std::collections::BTreeMap;

use psdb_core::client::{FeedPlace, Retention};
use psdb_core::{
    Client, Database, Document, DocumentId, Error, Result, Transaction, Value, lambda,
};
use serde_json::json;

use super::stage::Stage;
use crate::assert_no_mistake;

const DATABASE: &str = "users";
const INDEX: &str = "email";
const USERS: u64 = 6;
const ADDRESSES: u64 = 5;
const COPIES: u64 = 4;

struct Users<'a> {
    stage: &'a Stage,
    /// Whether a client was told that the index is ready.
    is_ready: Cell<bool>,
    refused: Cell<u64>,
}

pub(crate) async fn run(stage: &Stage) {
    let is_ready = stage.one_in(2);
    let create = stage.client().create_database(DATABASE).shards(stage.shards);
    let database = if is_ready { create.unique(INDEX) } else { create }.await.expect("creates");
    let users = Users { stage, is_ready: Cell::new(is_ready), refused: Cell::default() };
    let has_feed = stage.one_in(3);
    if has_feed {
        database.enable_feed(Retention::default()).await.expect("switches");
    }

    let mut copies = Vec::new();
    let beside = async {
        while !users.is_ready.get() && stage.next_turn().await {
            drop(users.create_index(&database).await.inspect_err(assert_no_mistake));
        }
        for name in (0..COPIES).map(|number| format!("copy-{number}")) {
            if has_feed && stage.next_turn().await && copy(stage, &database, &name).await.is_ok() {
                copies.push(name);
            }
        }
    };
    stage.under_faults(async |_, client| users.use_once(&client).await, beside).await;
    for name in &copies {
        judge(&stage.client().database(name)).await;
    }

    // Each attempt may only delete some of the duplicates.
    for _ in 0..USERS {
        if !users.is_ready.get() {
            users.create_index(&database).await.expect("creates it, or lists duplicates");
        }
    }
    assert!(users.is_ready.get(), "the index cannot be created");
    judge(&database).await;
    println!("unique: {} writes were refused, {} copies", users.refused.get(), copies.len());
}

/// Copies the users of a moment ago with their unique index.
async fn copy(stage: &Stage, database: &Database, name: &str) -> Result<u64> {
    let place = FeedPlace::token(database.feed_token().await?);
    stage.setting.pause(2_000).await;
    let copied = database.copy_with_constraints(place, name).await;
    assert!(!matches!(copied, Err(Error::Duplicates { .. })), "{copied:?}");
    copied
}

fn address(number: u64) -> String {
    format!("{number}@example.org")
}

fn address_of(user: &Document) -> Option<String> {
    match user.get(INDEX)? {
        Value::String(address) => Some(address),
        other => panic!("{other:?} is no address"),
    }
}

/// The owner of each address. Fails if there are two.
async fn owners(database: &Database) -> Result<BTreeMap<String, DocumentId>> {
    let users: Vec<Document> = database.find_all().await?.try_collect().await?;
    let mut owners = BTreeMap::new();
    for user in &users {
        let other = address_of(user).and_then(|address| owners.insert(address, user.id().clone()));
        assert_eq!(other, None, "two users have one address: {users:?}");
    }
    Ok(owners)
}

/// Each address is found at its owner and refused to others, or it is free.
async fn judge(database: &Database) {
    let owners = owners(database).await.expect("finds");
    for address in (0..ADDRESSES).map(address) {
        let found = database.get_by(INDEX, &address).await.expect("reads");
        assert_eq!(found.as_ref().map(Document::id), owners.get(&address), "{address}");

        match (database.insert_one(&json!({INDEX: address})).await, owners.get(&address)) {
            (Ok(_), None) => {}
            (Err(Error::UniqueViolation { owner, .. }), Some(right)) if owner == *right => {}
            (result, owner) => panic!("{address} of {owner:?} is inserted with {result:?}"),
        }
    }
}

impl Users<'_> {
    fn any_user(&self) -> DocumentId {
        format!("user-{}", self.stage.below(USERS)).into()
    }

    /// Creates the index, or removes what prevents that: duplicates, or an unfinished index.
    async fn create_index(&self, database: &Database) -> Result<()> {
        match database.create_index(INDEX).unique().await {
            Ok(_) => self.is_ready.set(true),
            Err(Error::Duplicates { examples, .. }) => {
                for id in examples.iter().flat_map(|(_, ids)| ids) {
                    allow_missing(database.delete_one(id).await.map(drop))?;
                }
            }
            Err(Error::IndexExists { .. }) => allow_missing(database.drop_index(INDEX).await)?,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn use_once(&self, client: &Client) -> Result<()> {
        let database = client.database(DATABASE);
        let is_ready = self.is_ready.get();
        let id = self.any_user();
        let address = address(self.stage.below(ADDRESSES));
        let user = json!({INDEX: address});

        let result = match self.stage.below(12) {
            _ if self.stage.one_in(80) => client.clear_database(DATABASE).await.map(drop),
            0 | 1 => {
                let user = json!({"_id": id.to_string(), INDEX: address});
                database.insert_one(&user).await.map(drop)
            }
            2 => database.update_one(&id, &user).await.map(drop),
            3 => database.replace_one(&id, &user).await.map(drop),
            4 => {
                let set = lambda("lambda d: {'email': address}").bind("address", &address);
                database.update_one(&id, &set).upsert().await.map(drop)
            }
            5 => database.update_one(&id, &json!({})).unset(INDEX).await.map(drop),
            6 => database.delete_one(&id).await.map(drop),
            7 => {
                let has_it =
                    lambda("lambda d: d.get('email') == address").bind("address", &address);
                database.delete_many(has_it).await.map(drop)
            }
            8 if is_ready => database.upsert_by(INDEX, &user).await.map(drop),
            9 if is_ready => database.get_by(INDEX, &address).await.map(|found| {
                assert!(found.is_none_or(|found| address_of(&found) == Some(address)));
            }),
            _ => {
                client
                    .transaction(async |tx: Transaction| self.hand_over(&tx, &address).await)
                    .await
            }
        };
        match result {
            Err(Error::UniqueViolation { .. }) => self.refused.set(self.refused.get() + 1),
            Err(Error::DocumentExists { .. }) => {}
            other => allow_missing(other)?,
        }

        if is_ready && self.stage.one_in(2) {
            owners(&database.at_one_moment()).await?;
        }
        Ok(())
    }

    /// One user takes the address of another one, who gets `address`.
    async fn hand_over(&self, tx: &Transaction, address: &str) -> Result<()> {
        let database = tx.database(DATABASE);
        let [from, to] = [self.any_user(), self.any_user()];
        let old = database.get(&from).await?.as_ref().and_then(address_of);
        self.stage.linger().await;
        if let Some(old) = old {
            database.update_one(&to, &json!({INDEX: old})).upsert().await?;
        }
        database.update_one(&from, &json!({INDEX: address})).upsert().await.map(drop)
    }
}

fn allow_missing(result: Result<()>) -> Result<()> {
    result.or_else(|error| if error.is_not_found() { Ok(()) } else { Err(error) })
}
