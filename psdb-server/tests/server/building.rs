//! Proves that an index is completed when all processes are killed while it is built, and that it
//! has exactly the entries of its documents.

use std::ops::Range;
use std::time::Duration;

use psdb::Database;
use psdb::client::IndexInfo;
use psdb::internal::protocol::IndexState;

use super::support::deadline::eventually;
use super::support::processes::Processes;

/// Enough for many batches of every shard's builder.
const DOCUMENTS: u64 = 96_000;
/// How often a build is started. Each attempt adds [`DOCUMENTS`] documents.
const MAX_ATTEMPTS: u64 = 5;
/// How many documents one request has.
const DOCUMENTS_PER_REQUEST: u64 = 1_000;
/// How many different values the indexed field has.
const KINDS: u64 = 7;
/// How long a step of the build may take.
const BUILD_TIMEOUT: Duration = Duration::from_mins(2);

fn document(n: u64) -> serde_json::Value {
    serde_json::json!({"_id": format!("d{n:06}"), "k": n % KINDS, "n": n})
}

/// Inserts the documents with these numbers.
async fn fill(items: &Database, numbers: Range<u64>) {
    for first in numbers.step_by(DOCUMENTS_PER_REQUEST as usize) {
        items
            .insert_many((first..first + DOCUMENTS_PER_REQUEST).map(document))
            .await
            .expect("inserts");
    }
}

/// The state of the database's only index.
async fn only_index(items: &Database) -> Result<IndexInfo, String> {
    let indexes = items.list_indexes().await.map_err(|error| error.to_string())?;
    let [index] = &indexes[..] else { return Err(format!("{indexes:?}")) };
    Ok(index.clone())
}

/// Waits until more than `done` documents are in the index. Returns their number, or `None` if all
/// are in it already.
async fn under_way(items: &Database, done: u64) -> Option<u64> {
    let index = eventually("a part of the index is built", BUILD_TIMEOUT, || async {
        let index = only_index(items).await?;
        if index.documents_done > done { Ok(index) } else { Err(format!("{index:?}")) }
    })
    .await;
    if index.documents_done >= index.documents {
        return None;
    }
    assert_eq!(index.state, IndexState::Building, "{index:?}");
    Some(index.documents_done)
}

/// Starts to build an index, and kills all nodes twice meanwhile. Returns how many documents were
/// in the index at these moments, or `None` if the build was faster than the test.
async fn kill_twice_during_a_build(cluster: &mut Processes, items: &Database) -> Option<[u64; 2]> {
    items.create_index("k").background().await.expect("the build begins");
    let first = under_way(items, 0).await?;
    for node in cluster.nodes.values_mut() {
        node.kill();
    }

    cluster.start_all().await;
    // What was built is kept. Kill the nodes again, one by one, while the rest is built.
    let second = under_way(items, first).await?;
    for node in cluster.nodes.values_mut() {
        node.kill();
        node.start().await;
    }
    Some([first, second])
}

/// An index is completed although all processes are killed twice while it is built.
#[tokio::test(flavor = "multi_thread")]
async fn an_index_is_completed_after_all_nodes_were_killed_while_it_was_built() {
    let mut cluster = Processes::start(1, 3, 2).await;
    let nodes = ["m1", "w1", "w2", "w3"];
    let client = cluster.serving(&nodes, |client| client.create_database("items").shards(2)).await;
    let items = client.database("items");

    // If the test misses the middle of the build, it tries again with more documents.
    let mut documents = 0;
    let [first, second] = loop {
        fill(&items, documents..documents + DOCUMENTS).await;
        documents += DOCUMENTS;
        if let Some(moments) = kill_twice_during_a_build(&mut cluster, &items).await {
            break moments;
        }
        assert!(documents < MAX_ATTEMPTS * DOCUMENTS, "every build was too fast");
        items.drop_index("k").await.expect("it is dropped");
    };
    println!("killed at {first} and at {second} of {documents} documents");

    // Documents that are inserted meanwhile are in the index, too.
    let late = documents..documents + KINDS;
    for n in late.clone() {
        eventually("a document is inserted", BUILD_TIMEOUT, || async {
            match items.insert_one(&document(n)).await {
                Err(error) if error.is_conflict() => Ok(()),
                inserted => inserted.map(|_| ()),
            }
        })
        .await;
    }

    let ready = eventually("the index is completed", BUILD_TIMEOUT, || async {
        let index = only_index(&items).await?;
        if index.state == IndexState::Ready { Ok(index) } else { Err(format!("{index:?}")) }
    })
    .await;

    let all = late.end;
    assert_eq!((ready.entries, ready.documents_done, ready.documents), (all, all, all));

    // A query by index finds the same as a scan.
    let mut sum = 0;
    for k in 0..KINDS {
        let by_index = format!("lambda d: d['k'] == {k}");
        let by_scan = format!("lambda d: d['k'] + 0 == {k}");
        let plan = items.explain(&*by_index).await.expect("it is planned");
        assert!(plan.find("index").is_some() && plan.find("scan").is_none(), "{plan:?}");
        let plan = items.explain(&*by_scan).await.expect("it is planned");
        assert!(plan.find("index").is_none() && plan.find("scan").is_some(), "{plan:?}");
        let found = items.count(&*by_index).await.expect("it is counted").count;
        assert_eq!(found, items.count(&*by_scan).await.expect("it is counted").count, "k = {k}");
        sum += found;
    }
    assert_eq!(sum, all);
}
