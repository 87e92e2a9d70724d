//! Two transactions each read the document that the other one writes. The leader dies when the
//! first is in the logs of its followers, but not yet applied. The second reaches the new leader,
//! which may not have applied the first either. At most one of them commits.

use std::time::Duration;

use psdb_core::{DocumentId, Transaction};
use serde_json::json;

use super::stage::{Stage, WORKERS};
use crate::{RECOVERY, assert_no_mistake};

const DATABASE: &str = "pair";

pub(super) async fn run(stage: &Stage) {
    if stage.is_embedded {
        return;
    }
    let (world, cluster) = (&stage.setting.world, &stage.setting.cluster);
    let database = stage.client().create_database(DATABASE).shards(1).await.expect("creates");

    // One of the workers is the leader.
    for worker in WORKERS {
        let pair = database.insert_all(vec![json!({"n": 0}); 2]).await.expect("inserts");
        let first = begin(stage, "first", &pair[0].id, &pair[1].id).await;
        let second = begin(stage, "second", &pair[1].id, &pair[0].id).await;

        cluster.cut(&WORKERS, &[worker]);
        let _unanswered = world.timeout(Duration::from_millis(30), first.commit()).await;
        cluster.cut(&["first"], &WORKERS);
        cluster.crash(worker).await.expect("it exists");
        cluster.delay(Duration::from_millis(60));
        second.commit().await.unwrap_or_else(|error| assert_no_mistake(&error));

        cluster.heal();
        cluster.restart(worker).await.expect("starts");
        cluster.settle(RECOVERY).await.expect("settles");
        let changed = database.count("lambda d: d['n'] == 1").await.expect("counts");
        assert!(changed.count < 2, "write skew across a change of the leader");
        database.delete_many("lambda d: True").await.expect("deletes");
    }
}

async fn begin(stage: &Stage, name: &str, read: &DocumentId, write: &DocumentId) -> Transaction {
    let tx = stage.setting.cluster.client_named(name).begin();
    let database = tx.database(DATABASE);
    database.get(read).await.expect("reads");
    database.update_one(write, &json!({"n": 1})).await.expect("writes");
    tx
}
