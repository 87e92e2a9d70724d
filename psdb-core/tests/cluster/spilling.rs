//! Proves that sorts and groups which outgrow their memory return the same results from disk, that
//! a full disk and the limit are errors which name the step, and that no file is left behind.

use std::time::Duration;

use psdb_core::client::{Group, Pipeline};
use psdb_core::env::SpillLimits;
use psdb_core::internal::env::Disk as _;
use psdb_core::query::Aggregate;
use psdb_core::query::pipeline::{SortKey, Summary};
use psdb_core::{Cluster, Database, Document, Value};

use crate::disk_full::limit_disk;
use crate::eventually;
use crate::pipelines::{numbers, results};

const SMALL: SpillLimits = SpillLimits { memory_bytes: 16 << 10, disk_bytes: 1 << 30 };
const N: &str = "lambda d: d['n']";

fn backwards(numbers: &Database) -> Pipeline {
    numbers.pipeline().sort([SortKey::descending(N)]).select(N)
}

#[tokio::test]
async fn queries_and_groups_return_the_same_from_disk() {
    let cluster = Cluster::memory().await.expect("starts");
    cluster.env().set_spill_limits(SMALL);
    let numbers = numbers(&cluster.client(), "numbers", 4_000, 1_000).await;

    let mut found = numbers.find_all().sort(N).descending().skip(5).await.expect("starts");
    for n in (0..3_995).rev() {
        let document: Document = found.next().await.expect("there is one").expect("reads");
        assert_eq!(document.get("n"), Some(n.into()));
    }
    assert!(found.next().await.is_none());

    let paged = || numbers.find_all().sort("lambda d: d['k']").select(N).page_size(1_500);
    let first = paged().await.expect("reads");
    let second = paged().after(first.next_token).await.expect("reads");
    let expected = (0..3).flat_map(|k| (k..4_000).step_by(3)).map(Value::from).skip(1_500);
    assert_eq!(second.results, expected.take(1_500).collect::<Vec<_>>());

    let groups = numbers.group("lambda d: d['n'] % 2000", Aggregate::sum(N)).await.expect("starts");
    let expected = (0..2_000).map(|n| Group { key: n.into(), value: (2 * n + 2_000).into() });
    assert_eq!(groups.try_collect::<Vec<_>>().await, Ok(expected.collect()));
}

#[tokio::test]
async fn a_sort_of_few_large_results_spills_too() {
    let cluster = Cluster::memory().await.expect("starts");
    let database = cluster.client().create_database("large").shards(1).await.expect("creates");
    let documents = (0..70).map(|n| serde_json::json!({"n": n}));
    database.insert_many(documents.collect::<Vec<_>>()).await.expect("inserts");

    let sorted = database.find_all().sort("lambda d: [-d['n'], 'x' * 2 ** 20]").limit(69).select(N);
    let found: Vec<Value> = sorted.await.expect("starts").try_collect().await.expect("reads");
    assert_eq!(found, (1..70).rev().map(Value::from).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_fails_only_large_queries_and_leaves_nothing() {
    let builder = Cluster::builder().masters(1).workers(1).shards(2).seed(34).spill_limits(SMALL);
    let cluster = builder.start().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 2_000, 500).await;
    let analyzed = backwards(&numbers).analyze().await.expect("runs");
    assert!(
        analyzed.get("spilled_bytes").is_some_and(|it| it.total_cmp(&1_000_000.into()).is_gt())
    );

    let disk = limit_disk(&cluster, "worker-1", 1 << 20).await;
    let files = || disk.list("/psdb/worker-1".as_ref()).expect("lists");
    let before = files();
    let error = results(backwards(&numbers)).await.expect_err("the disk is full").to_string();
    assert!(error.contains("step 1 (sort): cannot spill into /psdb/worker-1: its disk"), "{error}");
    assert_eq!(files(), before);

    // This is more than the memory of a sort, but not much more.
    let few = numbers.pipeline().filter("lambda d: d['n'] < 100").sort([SortKey::descending(N)]);
    assert_eq!(results(few.select(N).limit(1)).await.as_deref(), Ok("[99]"));
}

#[tokio::test(start_paused = true)]
async fn the_limit_holds_and_a_dropped_cursor_frees_its_files() {
    let builder = Cluster::builder().masters(1).workers(1).shards(2).seed(35).spill_limits(SMALL);
    let cluster = builder.start().await.expect("starts");
    let numbers = numbers(&cluster.client(), "numbers", 6_000, 1_000).await;

    // Both sorts spill: the first on the shards, the second in the client.
    let mut cursor =
        numbers.pipeline().sort([SortKey::descending(N)]).sample(6_000, None).await.unwrap();
    assert!(cursor.next().await.is_some_and(|first| first.is_ok()));
    assert!(cluster.env().spilled_bytes() > 6_000_000);
    drop(cursor);
    assert_eq!(cluster.env().spilled_bytes(), 0);

    // A sort needs two copies while it merges. If files were left, later ones would have no room.
    cluster.env().set_spill_limits(SpillLimits { disk_bytes: 20 << 20, ..SMALL });
    for _ in 0..4 {
        drop(backwards(&numbers).await.expect("there is room"));
        cluster.client().queries_stopped().await;
        assert_eq!(cluster.queries("worker-1").await.expect("runs").1, 0);
    }

    cluster.env().set_spill_limits(SpillLimits { disk_bytes: 1 << 20, ..SMALL });
    let groups = numbers.pipeline().group(Summary::by("d", "lambda d: d"));
    let error = results(groups).await.expect_err("it is too large").to_string();
    assert!(error.contains("step 1 (group): the queries that spill to disk would take"), "{error}");
}

#[tokio::test]
async fn a_timeout_stops_the_steps_in_the_client_and_no_file_is_seen() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let cluster = Cluster::open(folder.path()).await.expect("opens");
    cluster.env().set_spill_limits(SMALL);
    numbers(&cluster.client(), "numbers", 2_000, 0).await;
    let files = || std::fs::read_dir(folder.path()).expect("lists").count();
    let before = files();

    // This would take minutes.
    let hasty = cluster.client().with_timeout(Duration::from_secs(1)).database("numbers");
    let slow =
        hasty.pipeline().skip(0).set("x", "lambda d: 'x' * 20_000 + str(sum(range(d['n'] * 999)))");
    let error = results(slow.sort([SortKey::descending(N)])).await.expect_err("it takes too long");
    assert!(matches!(error, psdb_core::Error::DeadlineExceeded { .. }), "{error}");

    let nothing = hasty.pipeline().skip(0).filter("lambda d: sum(range(d['n'] * 999)) < 0");
    let error = results(nothing).await.expect_err("it takes too long");
    assert!(matches!(error, psdb_core::Error::DeadlineExceeded { .. }), "{error}");

    eventually(&cluster, "the end of the sort", || async { cluster.env().spilled_bytes() == 0 })
        .await;
    assert_eq!(files(), before);
}
