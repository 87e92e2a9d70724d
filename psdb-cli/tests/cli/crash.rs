//! Proves that `kill -9` of `psdb --data-dir` loses no acknowledged write, and that two processes
//! never use one directory at the same time.

use std::collections::BTreeSet;

use crate::support::films::{COUNT, films};
use crate::support::{Conversation, run};

/// A data directory that does not exist yet, below one that is removed at the end.
fn place() -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("data").to_str().expect("UTF-8").to_owned();
    (directory, path)
}

/// The ids of all documents of database `c`.
fn ids(path: &str) -> BTreeSet<String> {
    let ran = run(&["--data-dir", path, "-d", "c", "-o", "json", "readall"], "");
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    let objects = ran.objects();
    let documents = objects[0]["documents"].as_array().expect("documents");
    let id = |document: &serde_json::Value| document["_id"].as_str().expect("an id").to_owned();
    documents.iter().map(id).collect()
}

/// Every insert that was acknowledged before a kill is there afterwards.
#[test]
fn kill_9_while_inserting_through_a_pipe() {
    let (_directory, path) = place();
    let mut acknowledged = BTreeSet::new();

    // Several rounds, so that a recovered directory is killed and recovered again.
    for round in 0..4 {
        let arguments = ["--data-dir", path.as_str(), "-o", "json", "--keep-going"];
        let mut shell = Conversation::start(&arguments);
        shell.ask("create c");
        shell.done("use c");

        for n in 0..30 {
            let answer = shell.done(&format!("insert {{\"round\": {round}, \"n\": {n}}}"));
            acknowledged.insert(answer["id"].as_str().expect("an id").to_owned());
        }

        // One more insert is running when the process is killed. It may be there afterwards or not.
        shell.send(&format!("insert {{\"_id\": \"under way {round}\"}}"));
        let (answers, _) = shell.kill();
        if answers.iter().any(|answer| answer.contains("\"ok\":true")) {
            acknowledged.insert(format!("under way {round}"));
        }

        let found = ids(&path);
        let lost: Vec<_> = acknowledged.difference(&found).collect();
        assert!(lost.is_empty(), "round {round}: lost {lost:?}");

        let unexpected: Vec<_> = found
            .iter()
            .filter(|id| !acknowledged.contains(*id) && !id.starts_with("under way"))
            .collect();
        assert!(unexpected.is_empty(), "round {round}: {unexpected:?}");
    }
}

/// Every batch of an import that was acknowledged before a kill is there afterwards.
#[test]
fn kill_9_while_importing() {
    // `-v` says after each batch how many documents of the file are durable: a prefix of it.
    for acknowledged_batches in [1, 2, 3] {
        let (_directory, path) = place();
        let films = films();
        let start = ["--data-dir", path.as_str(), "-d", "c", "-o", "json"];
        assert_eq!(run(&[&start[..], &["create", "c"]].concat(), "").code, 0);

        let import = [&start[..], &["-v", "import", films.path.as_str()]].concat();
        let running = Conversation::start(&import);
        for _ in 0..acknowledged_batches {
            running.error_line();
        }

        // More batches may have been acknowledged before the process ended.
        let (_, reported) = running.kill();
        let mut acknowledged = 1_000 * acknowledged_batches;
        for line in reported {
            let count = line.strip_prefix("imported ").and_then(|count| count.parse().ok());
            acknowledged = count.unwrap_or(acknowledged);
        }

        let counted = run(&[&start[..], &["count"]].concat(), "");
        let count = counted.objects()[0]["count"].as_u64().expect("a count") as usize;
        assert!(count >= acknowledged, "{count} of {acknowledged} acknowledged documents");
        assert!(count <= COUNT, "{count}");
    }
}

/// The shell gets a clear error for a directory that a program does not share, and that program
/// continues to work.
#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_not_shared_is_refused_and_its_process_is_not_disturbed() {
    let (_directory, path) = place();
    let first = psdb::Cluster::open(&path).await.expect("it opens");
    let database = first.client().create_database("c").await.expect("created");
    database.insert_json(r#"{"_id": "a"}"#).await.expect("inserted");

    let second = run(&["--data-dir", &path, "-d", "c", "count"], "");
    assert_eq!((second.code, second.out.as_str()), (1, ""), "{}", second.err);
    assert!(second.err.contains(&path) && second.err.contains("another process"), "{}", second.err);
    let holder = format!("process {}, which does not share it", std::process::id());
    assert!(second.err.contains(&holder), "{}", second.err);
    assert_eq!(second.err.lines().count(), 1, "{}", second.err);

    let json = run(&["--data-dir", &path, "-o", "json", "-d", "c", "count"], "");
    let error = &json.objects()[0]["error"];
    assert_eq!(
        (&error["code"], &error["outcome"]),
        (&"FAILED_PRECONDITION".into(), &"not_applied".into())
    );

    database.insert_json(r#"{"_id": "b"}"#).await.expect("inserted");
    first.close().await.expect("closed");
    assert_eq!(ids(&path).len(), 2);
}
