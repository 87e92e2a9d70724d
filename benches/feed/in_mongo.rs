//! MongoDB's change streams through the official driver.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use mongodb::change_stream::event::ResumeToken;
use mongodb::{Client, Collection};
use psdb_benches::Mongo;
use serde::Deserialize;

use crate::item::{DATABASE, Item};
use crate::source::{Caller, Events, FeedCluster};

/// A stream occupies a connection while it waits, so the default pool of ten would stall readers.
const CONNECTIONS: usize = 200;

pub struct InMongo(Mongo);

impl InMongo {
    pub async fn start() -> InMongo {
        let mongo = Mongo::start(CONNECTIONS).await;
        mongo.client.database(DATABASE).create_collection(DATABASE).await.expect("a collection");
        InMongo(mongo)
    }
}

impl FeedCluster for InMongo {
    fn position(&self) -> BoxFuture<'_, String> {
        Box::pin(async {
            let changes = items(&self.0.client).watch().await.expect("a reader");
            serde_json::to_string(&changes.resume_token().expect("a token")).expect("JSON")
        })
    }

    fn connect(&self, _: usize) -> BoxFuture<'_, Arc<dyn Caller>> {
        Box::pin(async { Arc::new(Driver(items(&self.0.new_client().await))) as _ })
    }

    fn cpu_time(&self) -> Duration {
        self.0.cpu_time()
    }
}

struct Driver(Collection<Item>);

impl Caller for Driver {
    fn insert(&self, item: Item) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.0.insert_one(item).await.expect("an insert");
        })
    }

    fn watch(&self, after: Option<String>) -> BoxFuture<'_, Events> {
        let token = after.map(|text| serde_json::from_str::<ResumeToken>(&text).expect("a token"));
        Box::pin(async move {
            let changes = self.0.watch().resume_after(token).await.expect("a reader");
            changes.with_type::<Change>().map(|change| change.expect("an event").document).boxed()
        })
    }
}

/// The only part of an event that a reader needs to decode.
#[derive(Deserialize)]
struct Change {
    #[serde(rename = "fullDocument")]
    document: Item,
}

fn items(client: &Client) -> Collection<Item> {
    client.database(DATABASE).collection(DATABASE)
}
