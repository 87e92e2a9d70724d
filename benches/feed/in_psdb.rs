//! PSDB's feed through the Rust client.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use psdb::Database;
use psdb::client::Retention;
use psdb_benches::Servers;

use crate::item::{DATABASE, Item};
use crate::source::{Caller, Events, FeedCluster};

/// The default of `psdb-server`.
pub const SHARDS: u32 = 16;

pub struct InPsdb {
    pub servers: Servers,
}

impl InPsdb {
    pub async fn start(server: &Path) -> InPsdb {
        let servers = Servers::start(server, SHARDS).await;
        let items = servers.client.create_database(DATABASE).await.expect("a database");
        items.enable_feed(Retention::default()).await.expect("a feed");
        InPsdb { servers }
    }
}

impl FeedCluster for InPsdb {
    fn position(&self) -> BoxFuture<'_, String> {
        Box::pin(async {
            let feed = self.servers.client.database(DATABASE).watch().await.expect("a reader");
            feed.token().expect("a token")
        })
    }

    fn connect(&self, _: usize) -> BoxFuture<'_, Arc<dyn Caller>> {
        Box::pin(async {
            Arc::new(RustClient(self.servers.new_client().await.database(DATABASE))) as _
        })
    }

    fn cpu_time(&self) -> Duration {
        self.servers.cpu_time()
    }
}

struct RustClient(Database);

impl Caller for RustClient {
    fn insert(&self, item: Item) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.0.insert_one(&item).await.expect("an insert");
        })
    }

    fn watch(&self, after: Option<String>) -> BoxFuture<'_, Events> {
        Box::pin(async move {
            let watch = match after {
                Some(token) => self.0.watch().after(token),
                None => self.0.watch(),
            };
            let feed = watch.await.expect("a reader");
            feed.flat_map(|batch| stream::iter(batch.expect("a batch").events))
                .map(|event| event.after.expect("a document").deserialize().expect("an item"))
                .boxed()
        })
    }
}
