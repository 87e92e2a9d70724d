//! Proves that a new database is placed on the shards with the least data, and that its documents
//! are spread evenly over its shards. The databases of an embedded node share one shard.

use std::collections::BTreeSet;

use psdb_core::{Cluster, ShardId};
use serde_json::json;

use crate::{eventually, three_and_three};

/// Four databases are placed on four different shards. The fifth one is placed on the shard that
/// has no documents.
#[tokio::test(start_paused = true)]
async fn a_new_database_is_placed_on_the_least_loaded_shards() {
    let cluster = three_and_three(7).start().await.expect("starts");
    let client = cluster.client();
    let shards_of = |name: &'static str| {
        let client = client.clone();
        async move { client.get_database(name).await.expect("exists").shards }
    };

    // There are four databases and four shards. Each database gets a shard of its own.
    let mut taken = BTreeSet::new();
    for name in ["first", "second", "third", "fourth"] {
        client.create_database(name).shards(1).await.expect("creates");
        taken.extend(shards_of(name).await);
    }
    assert_eq!(taken, (0..4).map(ShardId).collect());

    // Fill all databases but the third. The next database is placed on the shard of the third.
    for name in ["first", "second", "fourth"] {
        let documents = (0..50).map(|n| json!({"n": n, "text": "some text to weigh something"}));
        client.database(name).insert_many(documents).await.expect("inserts");
    }
    eventually(&cluster, "the loads by heartbeat", || async {
        let shards = client.shards().await.expect("answers");
        shards.iter().filter(|shard| shard.documents == 50).count() == 3
    })
    .await;

    client.create_database("fifth").shards(1).await.expect("creates");
    assert_eq!(shards_of("fifth").await, shards_of("third").await);
}

/// In memory and in a directory, all databases get the first shard, however much it holds. A
/// database that asks for more shards gets them.
#[tokio::test]
async fn embedded_databases_share_the_first_shard() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    for cluster in [Cluster::memory().await, Cluster::open(folder.path()).await] {
        let cluster = cluster.expect("opens");
        let client = cluster.client();
        for name in ["first", "second"] {
            let database = client.create_database(name).await.expect("creates");
            database.insert_one(&json!({"n": 1})).await.expect("inserts");
            assert_eq!(client.get_database(name).await.expect("exists").shards, [ShardId(0)]);
        }

        let wide = client.create_database("wide").shards(4).await.expect("creates");
        let inserted = wide.insert_many((0..100).map(|n| json!({"n": n}))).await.expect("inserts");
        let used = inserted.into_iter().map(|inserted| inserted.shard);
        assert_eq!(used.collect::<BTreeSet<_>>(), (0..4).map(ShardId).collect());
        cluster.close().await.expect("closes");
    }
}

/// Each of four shards gets its part of the documents of a database.
#[tokio::test(start_paused = true)]
async fn documents_are_spread_over_all_shards_of_their_database() {
    let cluster = three_and_three(8).start().await.expect("starts");
    let wide = cluster.client().create_database("wide").shards(4).await.expect("creates");
    let documents = (0..400).map(|n| json!({"n": n}));
    let inserted = wide.insert_many(documents).await.expect("inserts");

    let mut per_shard = std::collections::BTreeMap::<ShardId, usize>::new();
    for inserted in inserted {
        *per_shard.entry(inserted.shard).or_default() += 1;
    }

    assert_eq!(per_shard.len(), 4);
    assert!(per_shard.values().all(|count| (40..=200).contains(count)), "{per_shard:?}");
    assert_eq!(wide.count_all().await.expect("counts").count, 400);
}
