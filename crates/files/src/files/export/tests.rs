//! Proves that an export reports its progress, and that one that fails keeps the old file.

use std::fs;

use super::{Export, ExportProgress};
use crate::Cluster;
use crate::files::{FileError, Import};
use crate::operations::{Documents, QuerySpec};

/// A database with the numbers below `count`.
async fn numbers(count: usize) -> (Cluster, Documents) {
    let cluster = Cluster::memory().await.expect("a cluster");
    let numbers = cluster.client().create_database("numbers").await.expect("a database");
    let document = |n| serde_json::json!({"_id": format!("{n:04}"), "n": n});
    numbers.insert_all((0..count).map(document)).await.expect("all are new");
    let documents = Documents::new(&cluster.client(), "numbers");
    (cluster, documents)
}

#[tokio::test]
async fn csv_is_surveyed_and_written_and_comes_back() {
    let (_cluster, numbers) = numbers(1_200).await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("out.csv.zst");
    let mut progress = Vec::new();
    let export = Export::of(&numbers).on_progress(|step| progress.push(step));
    // A program can run it in a task.
    let running: psdb_core::internal::transport::BoxFuture<'_, _> = Box::pin(export.to_path(&path));
    assert_eq!(running.await.expect("is written").written, 1_200);
    assert_eq!(progress, [ExportProgress::Surveyed(1_000), ExportProgress::Written(1_000)]);

    let read = Import::from_path(&path).dry_run().await.expect("is read");
    assert_eq!(read.fields[1].types, [("integer", 1_200)]);
}

#[tokio::test]
async fn a_failed_export_keeps_the_old_file() {
    let (_cluster, numbers) = numbers(3).await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("out.ndjson");
    let select = Some("lambda d: 2 // (2 - d['n'])".into());
    let query = QuerySpec { select, ..QuerySpec::default() };

    let skipping = Export::of(&numbers.clone().skip_errors(true)).query(query.clone());
    let summary = skipping.to_path(&path).await.expect("written");
    assert_eq!((summary.written, summary.skipped.count), (2, 1));
    assert_eq!(fs::read_to_string(&path).expect("readable"), "1\n2\n");

    let failing = Export::of(&numbers).query(query);
    assert!(matches!(failing.to_path(&path).await, Err(FileError::Database(_))));
    assert_eq!(fs::read_to_string(&path).expect("readable"), "1\n2\n");
    assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), 1);

    let nowhere = Export::of(&numbers).to_path(directory.path().join("no/out")).await;
    assert!(matches!(nowhere, Err(FileError::Write(_))));
}
