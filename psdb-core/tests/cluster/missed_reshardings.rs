//! Proves that no documents and no names are lost when a cluster continues from a master or a
//! worker that has missed a resharding.

use std::time::Duration;

use psdb_core::client::{Resharding, Retention};
use psdb_core::internal::protocol::ProblemKind;
use psdb_core::{Client, Cluster, Database, Result, ShardId};
use serde_json::json;

use crate::eventually;
use crate::lost_workers::{continue_from, with_problems};
use crate::recovery::{check_filled, crash, led_by, recover, restart, with_notes};

const LOST: [&str; 2] = ["worker-2", "worker-3"];

async fn names(client: &Client) -> Result<Vec<String>> {
    Ok(client.list_databases().await?.into_iter().map(|it| it.info.name).collect())
}

/// Waits until all shards together have this many documents, so no copy is left.
async fn until_stored(cluster: &Cluster, client: &Client, documents: u64) {
    eventually(cluster, &format!("the shards have {documents} documents"), || async {
        let shards = client.shards().await.expect("answers");
        shards.iter().map(|shard| shard.documents).sum::<u64>() == documents
    })
    .await;
}

/// Adds documents up to 4,000, and begins a resharding. Returns when some of them are copied.
async fn copy_a_part(cluster: &Cluster, notes: &Database, lagging: &[&str]) -> Result<()> {
    notes.insert_many((20..4_000).map(|n| json!({"n": n}))).await?;
    cluster.env().sleep(Duration::from_secs(1)).await;
    crash(cluster, lagging).await;
    cluster.delay(Duration::from_millis(50));
    notes.begin_resharding(4).await?;
    while matches!(notes.resharding().await?, Resharding::Copying { copied: 0, .. }) {}
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_has_missed_the_switch_keeps_its_documents() -> Result<()> {
    for are_masters_lost in [false, true] {
        let cluster = with_notes(91).await;
        let notes = cluster.client().database("notes");
        notes.enable_feed(Retention::default()).await?;
        notes.create_index("n").unique().await?;
        with_problems(&cluster, &[]).await;
        crash(&cluster, &["worker-1"]).await;
        notes.reshard(4).await?;
        notes.reshard(2).await?;
        cluster.env().sleep(Duration::from_secs(1)).await;

        crash(&cluster, &LOST).await;
        if are_masters_lost {
            crash(&cluster, &["master-1", "master-2", "master-3"]).await;
            recover(&cluster, "master-1", 0).await?;
            restart(&cluster, &["master-1"]).await;
        }
        continue_from(&cluster, "worker-1", &LOST).await;
        let client = with_problems(&cluster, &[ProblemKind::TooFewReplicas]).await;
        check_filled(&client, "notes").await;
        assert_eq!(names(&client).await?, ["notes"]);
        assert_eq!(notes.count_all().await?.count, 20, "a running client follows");

        notes.create_index("n").unique().await?;
        notes.insert_one(&json!({"n": 1})).await.expect_err("it is unique");
        notes.watch().await?;
        notes.reshard(4).await?;
        check_filled(&client, "notes").await;
        until_stored(&cluster, &client, 20).await;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_worker_with_a_part_of_the_copy_keeps_all_documents() -> Result<()> {
    let cluster = with_notes(92).await;
    let notes = cluster.client().database("notes");
    copy_a_part(&cluster, &notes, &[]).await?;
    crash(&cluster, &["worker-1"]).await;
    cluster.heal();
    notes.await_resharding(4, &mut |_| ()).await?;

    crash(&cluster, &LOST).await;
    continue_from(&cluster, "worker-1", &LOST).await;
    let client = with_problems(&cluster, &[ProblemKind::TooFewReplicas]).await;
    assert_eq!(client.database("notes").resharding().await?, Resharding::Idle { shards: 3 });
    assert_eq!(client.database("notes").count_all().await?.count, 4_000);
    until_stored(&cluster, &client, 4_000).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn old_documents_are_kept_aside_if_a_new_shard_has_survived() -> Result<()> {
    let cluster = with_notes(93).await;
    let client = cluster.client();
    let old = client.get_database("notes").await?;
    let unused = (0..4).map(ShardId).find(|it| !old.shards.contains(it)).expect("it has three");

    // Only the shard that the database lacks so far will keep its majority.
    cluster.add_worker("worker-4").await?;
    eventually(&cluster, "its move begins", || async {
        client.move_shard(unused, "worker-2", "worker-4").await.is_ok()
    })
    .await;
    eventually(&cluster, "its move ends", || async {
        let shard = client.shards().await.expect("answers").swap_remove(unused.0 as usize);
        shard.moving.is_none() && shard.replicas.contains(&"worker-4".into())
    })
    .await;

    crash(&cluster, &["worker-1"]).await;
    client.database("notes").reshard(4).await?;
    crash(&cluster, &LOST).await;
    continue_from(&cluster, "worker-1", &LOST).await;

    let (aside, client) = (format!("recovered-{}", old.id), cluster.new_client());
    eventually(&cluster, "the old documents are kept", || async {
        client.get_database(&aside).await.is_ok()
    })
    .await;
    check_filled(&client, &aside).await;
    assert_eq!(client.get_database("notes").await?.shards.len(), 4);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_master_that_has_missed_reshardings_keeps_the_name() -> Result<()> {
    let cluster = with_notes(94).await;
    let notes = cluster.client().database("notes");
    crash(&cluster, &["master-1"]).await;
    notes.reshard(4).await?;
    notes.reshard(2).await?;

    crash(&cluster, &["master-2", "master-3"]).await;
    recover(&cluster, "master-1", 0).await?;
    restart(&cluster, &["master-1"]).await;
    let client = led_by(&cluster, "master-1").await;
    assert_eq!(names(&client).await?, ["notes"]);
    assert_eq!(client.get_database("notes").await?.shards.len(), 2);
    check_filled(&client, "notes").await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_surviving_master_drops_a_part_of_a_copy() -> Result<()> {
    for lagging in [&["master-1"][..], &[]] {
        let cluster = with_notes(95).await;
        copy_a_part(&cluster, &cluster.client().database("notes"), lagging).await?;
        crash(&cluster, &["master-1", "master-2", "master-3"]).await;
        cluster.heal();
        recover(&cluster, "master-1", 0).await?;
        restart(&cluster, &["master-1"]).await;

        let client = led_by(&cluster, "master-1").await;
        until_stored(&cluster, &client, 4_000).await;
        assert_eq!(names(&client).await?, ["notes"]);
        let aborted = Resharding::Aborted { reason: "the masters were recovered".into() };
        let state = if lagging.is_empty() { aborted } else { Resharding::Idle { shards: 3 } };
        assert_eq!(client.database("notes").resharding().await?, state);
        client.database("notes").insert_one(&json!({})).await?;
    }
    Ok(())
}
