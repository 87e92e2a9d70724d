//! Clients find documents by an index, and read many by id at once, while others update them. No
//! read shows a version that is older than one which any client knew before the read began.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;
use psdb_core::env::Task;
use psdb_core::{Database, Document, DocumentId, Result};
use serde_json::json;

use crate::{Setting, assert_no_mistake, number};

const NAME: &str = "lookups";
/// Enough that a client is busy when it reads all of them.
const DOCUMENTS: usize = 6;
/// How many readers keep their client, and how many renew it.
const READERS: usize = 3;
/// With fewer leaders, a client would never ask a majority in their place.
pub(crate) const SHARDS: u32 = 3;

/// The newest version of each document that a client has seen.
#[derive(Default)]
struct Known([AtomicU64; DOCUMENTS]);

impl Known {
    fn now(&self) -> [u64; DOCUMENTS] {
        self.0.each_ref().map(|version| version.load(Ordering::Relaxed))
    }

    fn note(&self, document: usize, version: u64) {
        self.0[document].fetch_max(version, Ordering::Relaxed);
    }
}

fn id(document: usize) -> DocumentId {
    format!("item-{document}").into()
}

/// Creates the database, and starts the clients.
pub(crate) async fn start(setting: &Setting) -> Vec<Task<()>> {
    let database =
        setting.cluster.client().create_database(NAME).index("kind").shards(SHARDS).await;
    let documents = (0..DOCUMENTS).map(|n| json!({"_id": id(n).as_str(), "n": n, "kind": "item"}));
    database.expect("creates").insert_all(documents).await.expect("inserts");

    let known = Arc::new(Known::default());
    let mut tasks = vec![setting.world.spawn(write(setting.clone(), known.clone()))];
    for renews in [false, true].repeat(READERS) {
        tasks.push(setting.world.spawn(read(setting.clone(), known.clone(), renews)));
    }
    tasks
}

async fn write(setting: Setting, known: Arc<Known>) {
    while !setting.is_over() {
        // A new client finds a new leader, while the readers still know the old one.
        let database = setting.new_client().database(NAME);
        let document = setting.world.random_below(DOCUMENTS as u64) as usize;
        match database.update_one(&id(document), &json!({"kind": "item"})).await {
            Ok(updated) => known.note(document, updated.version),
            Err(error) => assert_no_mistake(&error),
        }
        setting.pause(300).await;
    }
}

async fn read(setting: Setting, known: Arc<Known>, renews: bool) {
    let mut database = setting.new_client().database(NAME);
    while !setting.is_over() {
        // After a miss a client asks the leaders for a long time. A new one asks a majority again.
        if renews && setting.world.random_below(6) == 0 {
            database = setting.new_client().database(NAME);
        }
        let before = known.now();
        let by_index = setting.world.random_below(3) > 0;
        let found = if by_index { find_all(&database).await } else { get_all(&database).await };

        if let Ok(found) = found.inspect_err(assert_no_mistake) {
            assert_eq!(found.len(), DOCUMENTS, "documents are missing");
            for document in found {
                let n = number(&document, "n") as usize;
                assert!(document.version() >= before[n], "{document} is older than {}", before[n]);
                known.note(n, document.version());
            }
        }
        setting.pause(800).await;
    }
}

async fn find_all(database: &Database) -> Result<Vec<Document>> {
    database.find("lambda d: d['kind'] == 'item'").await?.try_collect().await
}

async fn get_all(database: &Database) -> Result<Vec<Document>> {
    let found = join_all((0..DOCUMENTS).map(async |n| database.get(&id(n)).await)).await;
    found.into_iter().filter_map(Result::transpose).collect()
}
