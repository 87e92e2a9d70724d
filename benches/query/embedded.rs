//! An embedded database in a folder. Queries go through its client, as in an application.

use psdb_core::query::Aggregate;
use psdb_core::{Cluster, Database, Document};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// How many documents are inserted together.
const BATCH: usize = 1_000;

pub struct Embedded {
    runtime: Runtime,
    people: Database,
    _cluster: Cluster,
    _folder: TempDir,
}

impl Embedded {
    /// Creates a database with these documents.
    pub fn new(texts: &[String]) -> Embedded {
        let runtime = Runtime::new().expect("a runtime");
        let folder = TempDir::new().expect("a folder");
        let (cluster, people) = runtime.block_on(async {
            let cluster = Cluster::open(folder.path()).await.expect("an embedded database");
            let people = cluster.client().create_database("people").await.expect("a database");

            for batch in texts.chunks(BATCH) {
                let documents: Vec<serde_json::Value> =
                    batch.iter().map(|text| serde_json::from_str(text).expect("JSON")).collect();
                people.insert_many(&documents).await.expect("inserts");
            }

            // Reopen the database. Otherwise the first question would also measure the writes that
            // are still waiting after the inserts.
            cluster.close().await.expect("a close");
            let cluster = Cluster::open(folder.path()).await.expect("the same database");
            let people = cluster.client().database("people");
            (cluster, people)
        });

        Embedded { runtime, people, _cluster: cluster, _folder: folder }
    }

    /// Creates an index on each of these fields.
    pub fn index(&self, fields: &[&str]) {
        for field in fields {
            let built = async { self.people.create_index(*field).await };
            self.runtime.block_on(built).expect("an index");
        }
    }

    /// Runs a query, fetches all documents, and returns their number.
    pub fn find(&self, lambda: &str, order: Option<&str>, limit: Option<u64>) -> u64 {
        let mut find = self.people.find(lambda);
        if let Some(order) = order {
            find = find.sort(order);
        }
        if let Some(limit) = limit {
            find = find.limit(limit);
        }
        let found = async { find.await?.try_collect::<Vec<Document>>().await };
        self.runtime.block_on(found).expect("documents").len() as u64
    }

    pub fn count(&self, lambda: &str) -> u64 {
        self.runtime.block_on(self.people.count(lambda)).expect("a count").count
    }

    /// Runs a group query, fetches all groups, and returns their number.
    pub fn groups(&self, key: &str, aggregate: &Aggregate) -> u64 {
        let groups = self.people.group(key, aggregate.clone());
        let groups = self.runtime.block_on(async { groups.await?.try_collect::<Vec<_>>().await });
        groups.expect("groups").len() as u64
    }
}
