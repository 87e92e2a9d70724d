//! A client updates a group of documents with `update_many`, and deletes some of them with
//! `delete_many`. Both have a name and are sent several times, while a busy client writes to the
//! same documents. Each sweep must change every document once, and count all of them.

use std::time::Duration;

use futures_util::future::{join, join_all};
use psdb_core::env::Task;
use psdb_core::{Database, DocumentId, Outcome, Result, lambda};
use serde_json::json;

use crate::repeater::Repeater;
use crate::{Setting, all_documents, assert_no_mistake, insert_documents, number};

const DATABASE: &str = "sweeps";
/// The size of a group. A client combines this number of writes if they overlap.
const DOCUMENTS: u64 = 12;
/// The documents at the beginning of a group that are deleted.
const DELETED: u64 = 4;
/// The time limit of the writer. A client does not combine calls that have less than 250 ms.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// What the answers say about one document.
#[derive(Debug)]
struct Expected {
    id: DocumentId,
    is_swept: bool,
    is_deleted: bool,
    /// The least and the most updates of the writer that may have been applied.
    least_writes: u64,
    most_writes: u64,
}

impl Expected {
    fn new(id: DocumentId) -> Expected {
        Expected { id, is_swept: false, is_deleted: false, least_writes: 0, most_writes: 0 }
    }

    async fn write(&mut self, setting: &Setting, writer: &Database) {
        setting.pause(4).await;
        let written = writer.update_one(&self.id, &json!({"touched": true})).await;
        match written.inspect_err(assert_no_mistake).map_err(|error| error.outcome()) {
            Ok(_) => {
                self.least_writes += 1;
                self.most_writes += 1;
            }
            Err(Outcome::Unknown) => self.most_writes += 1,
            Err(Outcome::NotApplied) => {}
        }
    }
}

/// The client that sweeps. It returns what must be left of each document.
pub(crate) struct Sweeps(Task<Vec<Expected>>);

impl Sweeps {
    pub(crate) async fn start(setting: &Setting) -> Sweeps {
        let client = setting.cluster.client();
        client.create_database(DATABASE).index("group").shards(2).await.expect("creates");
        Sweeps(setting.world.spawn(sweep(setting.clone())))
    }

    /// No update is lost or applied twice, and only an update raises a version.
    pub(crate) async fn judge(self, setting: &Setting) {
        let documents = self.0.await.expect("the client does not panic");
        let last = all_documents(setting, DATABASE).await;
        for expected in documents {
            let found = last.get(&expected.id);
            assert_eq!(found.is_none(), expected.is_deleted, "{found:?} is not {expected:?}");
            let Some(found) = found else { continue };

            let sweeps = u64::from(expected.is_swept);
            assert_eq!(number(found, "sweeps"), sweeps, "{found} is not {expected:?}");
            let versions = 1 + sweeps + expected.least_writes..=1 + sweeps + expected.most_writes;
            assert!(versions.contains(&found.version()), "{found} is not {expected:?}");
        }
    }
}

async fn sweep(setting: Setting) -> Vec<Expected> {
    let writer = setting.new_client().with_timeout(WRITE_TIMEOUT).database(DATABASE);
    let repeater = Repeater::new(&setting, DATABASE);
    let mut all = Vec::new();
    for group in 0_u64.. {
        setting.pause(3_000).await;
        if setting.is_over() {
            break;
        }

        let documents = (0..DOCUMENTS).map(|n| json!({"group": group, "n": n, "sweeps": 0}));
        let Some(ids) = insert_documents(&writer, documents.collect()).await else { continue };
        let mut documents: Vec<Expected> = ids.into_iter().map(Expected::new).collect();

        let name = format!("update-{group}");
        let updating = repeater.send(&name, |database| update(database, group));
        let (counts, ()) = join(updating, write_to(&setting, &writer, &mut documents)).await;
        assert!(counts.is_none_or(|counts| counts == [DOCUMENTS; 2]), "{name} counts {counts:?}");
        for document in &mut documents {
            document.is_swept = counts.is_some();
        }

        let name = format!("delete-{group}");
        let doomed = &mut documents[..DELETED as usize];
        let deleting = repeater.send(&name, |database| delete(database, group));
        let (counts, ()) = join(deleting, write_to(&setting, &writer, doomed)).await;
        assert!(counts.is_none_or(|counts| counts == [DELETED; 2]), "{name} counts {counts:?}");
        for document in doomed {
            document.is_deleted = counts.is_some();
        }
        all.extend(documents);
    }
    all
}

/// Returns how many documents matched, and how many were updated.
async fn update(database: Database, group: u64) -> Result<[u64; 2]> {
    let filter = format!("lambda d: d['group'] == {group}");
    let patch = lambda("lambda d: {'sweeps': d['sweeps'] + 1}");
    let done = database.update_many(filter, &patch).await?;
    Ok([done.matched, done.modified])
}

/// Returns how many documents matched, and how many were deleted.
async fn delete(database: Database, group: u64) -> Result<[u64; 2]> {
    let filter = format!("lambda d: d['group'] == {group} and d['n'] < {DELETED}");
    let done = database.delete_many(filter).await?;
    Ok([done.matched, done.deleted])
}

/// Updates all of these documents at almost the same moment.
async fn write_to(setting: &Setting, writer: &Database, documents: &mut [Expected]) {
    let mut writes = Vec::new();
    for document in documents {
        writes.push(document.write(setting, writer));
    }
    join_all(writes).await;
}
