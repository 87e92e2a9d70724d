//! Proves what an import reports, and that its options for resuming store exactly the rest.

use std::io::{self, Cursor, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use psdb_core::client::ClientOptions;
use psdb_core::internal::protocol::{Framed as _, Reply};
use psdb_core::internal::transport::{BoxFuture, Message, Transport, TransportError};

use super::{Import, ImportEvent, ImportOptions, ImportSummary, OnConflict};
use crate::files::{ColumnType, FileError, FileFormat};
use crate::{Address, Client, Cluster, Error, Outcome};

mod several_files;

async fn cluster() -> (Cluster, Client) {
    let cluster = Cluster::memory().await.expect("a cluster");
    let client = cluster.client();
    client.create_database("d").await.expect("a database");
    (cluster, client)
}

fn of(text: &str) -> Import<'static> {
    Import::from_reader(Cursor::new(text.to_owned()))
}

/// Lines with the ids from 0 on.
fn numbered(count: usize) -> String {
    (0..count).map(|n| format!("{{\"_id\": \"{n}\"}}")).collect::<Vec<_>>().join("\n")
}

async fn count(client: &Client) -> u64 {
    client.database("d").stats().await.expect("statistics").documents
}

/// The summary of an import that has reached its end. It fails if and only if documents have.
fn at_end(ended: Result<ImportSummary, super::ImportError>) -> ImportSummary {
    match ended {
        Ok(summary) if summary.failed == 0 => summary,
        Err(error) if matches!(error.cause, FileError::Documents { .. }) => *error.summary,
        ended => panic!("{ended:?}"),
    }
}

fn counts(summary: &ImportSummary) -> [u64; 4] {
    [summary.inserted, summary.changed, summary.kept, summary.failed]
}

#[tokio::test]
async fn failed_documents_are_reported_in_order_and_the_import_goes_on() {
    let (_cluster, client) = cluster().await;
    let mut failed = Vec::new();
    let text = "oops\n{\"_id\": \"a\"}\n\nnot json\n{\"_id\": \"a\"}\n{\"_id\": \"d\"}\noops";
    let import = of(text).on_event(|event| {
        if let ImportEvent::Failed(it) = event {
            failed.push((it.line, matches!(it.error, Error::DocumentExists { .. }), it.is_fatal));
        }
    });
    let error = import.run(&client, Some("d")).await.expect_err("four are not stored");
    assert!(matches!(error.cause, FileError::Documents { failed: 4, line: 1, .. }), "{error}");
    assert!(error.to_string().ends_with("; documents stored: 2"), "{error}");
    assert_eq!((counts(&error.summary), count(&client).await), ([2, 0, 0, 4], 2));
    assert_eq!(failed, [(1, false, false), (4, false, false), (5, true, false), (7, false, false)]);
}

#[tokio::test]
async fn progress_counts_the_durable_documents() {
    let (_cluster, client) = cluster().await;
    let mut progress = Vec::new();
    let import = of(&numbered(12_500)).on_event(|event| {
        if let ImportEvent::Imported(count) = event {
            progress.push(count);
        }
    });
    // A program can run it in a task.
    let running: BoxFuture<'_, _> = Box::pin(import.run(&client, Some("d")));
    running.await.expect("it reaches the end");
    assert!(progress.into_iter().eq((1..=12).map(|n| n * 1_000).chain([12_500])));
}

#[tokio::test]
async fn the_last_document_with_an_id_wins() {
    let lines = (0..300).map(|n| format!("{{\"_id\": \"{}\", \"n\": {n}}}", n % 100));
    let text = lines.collect::<Vec<_>>().join("\n");
    for on_conflict in [OnConflict::Replace, OnConflict::Merge] {
        let (_cluster, client) = cluster().await;
        let import = of(&text).options(ImportOptions { on_conflict, ..ImportOptions::default() });
        let summary = import.run(&client, Some("d")).await.expect("it reaches the end");
        assert_eq!(counts(&summary), [100, 200, 0, 0]);
        let last = client.database("d").count("lambda d: d['n'] >= 200").await.expect("a count");
        assert_eq!(last.count, 100);
    }
}

/// A second database gets the same lines as single writes. Few ids and values meet in many ways.
#[tokio::test]
async fn with_a_unique_index_the_lines_are_stored_in_their_order() -> Result<(), Error> {
    let (_cluster, client) = cluster().await;
    let single = client.create_database("single").await?;
    let imported = client.database("d");
    for database in [&single, &imported] {
        database.create_index("x").then("y").unique().await?;
    }
    let mut state = 1_u64;
    let mut below = |n: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % n
    };

    let modes = [OnConflict::Error, OnConflict::Skip, OnConflict::Replace, OnConflict::Merge];
    for (round, on_conflict) in (0..60).zip(modes.into_iter().cycle()) {
        let mut lines = Vec::new();
        let mut expected = [0; 4];
        for n in 0..8 {
            let id = below(6).to_string();
            let x = ["", r#""x": null, "#, r#""x": 1, "#, r#""x": 2, "#, r#""x": 3, "#];
            let y = ["", r#""y": 1, "#, r#""y": 1, "#];
            let (x, y) = (x[below(5) as usize], y[below(3) as usize]);
            let fields = format!(r#"{x}{y}"n": {}"#, round * 10 + n);
            let line = format!(r#"{{"_id": "{id}", {fields}}}"#);

            let (id, fields) = (id.as_str().into(), format!("{{{fields}}}"));
            let done = match (single.insert_json(&line).await, on_conflict) {
                (Err(Error::DocumentExists { .. }), OnConflict::Skip) => Ok(2),
                (Err(Error::DocumentExists { .. }), OnConflict::Replace) => {
                    single.replace_one_json(&id, &fields).await.map(|_| 1)
                }
                (Err(Error::DocumentExists { .. }), OnConflict::Merge) => {
                    single.update_one_json(&id, &fields).await.map(|_| 1)
                }
                (inserted, _) => inserted.map(|_| 0),
            };
            expected[done.unwrap_or(3)] += 1;
            lines.push(line);
        }

        let text = lines.join("\n");
        let import = of(&text).options(ImportOptions { on_conflict, ..ImportOptions::default() });
        let summary = at_end(import.run(&client, Some("d")).await);
        assert_eq!(counts(&summary), expected, "{on_conflict:?}\n{text}");
        let mut contents = Vec::new();
        for database in [&single, &imported] {
            let all = database.find_all().select("lambda d: str([d['n'], d.get('x'), d.get('y')])");
            contents.push(all.typed::<String>().await?.try_collect::<Vec<_>>().await?);
            database.delete_many("lambda d: d['n'] % 2").await?;
        }
        assert_eq!(contents[0], contents[1], "{on_conflict:?}\n{text}");
    }
    Ok(())
}

#[tokio::test]
async fn the_next_import_begins_behind_the_last_stored_document() {
    // The first batch ends with 1099, and the second with 2099. Only these lines have ids.
    for (taken, skip, passed) in
        [(&[1_200, 1_300][..], 2_100, 2), (&[1_200, 2_098, 2_099], 2_098, 1), (&[2_099], 2_099, 0)]
    {
        let (_cluster, client) = cluster().await;
        client.database("d").insert_json(r#"{"_id": "k0"}"#).await.expect("is new");
        let text = lines(2_500, |n| taken.contains(&n).then_some(0));
        let options = ImportOptions { skip: 100, stop_on_error: true, ..ImportOptions::default() };
        let error = of(&text).options(options).run(&client, Some("d")).await.expect_err("it stops");
        let first = taken[0] as u64 + 1;
        assert!(
            matches!(error.cause, FileError::Document { line, .. } if line == first),
            "{error}"
        );
        assert_eq!((error.resume.skip, error.passed, error.uncertain), (skip, passed, 0));
        assert_eq!(error.resume.on_conflict, OnConflict::Error);

        let corrected = of(&lines(2_500, |_| None)).options(*error.resume);
        corrected.run(&client, Some("d")).await.expect("the rest");
        assert_eq!(count(&client).await, 1 + 2_400 - passed);
    }
}

#[tokio::test]
async fn the_refusal_of_a_whole_file_is_not_skipped() {
    let options =
        ImportOptions { skip: 1, format: Some(FileFormat::Csv), ..ImportOptions::default() };
    let summary = of("a,\"b\n1,2\n3,4\n").options(options).dry_run().await.expect("it ends");
    assert_eq!(summary.failed, 1);
}

/// Delivers all messages. While `is_broken` is set, each reply says that the outcome is unknown.
#[derive(Debug)]
struct Unsure {
    inner: Arc<dyn Transport>,
    is_broken: Arc<AtomicBool>,
}

impl Transport for Unsure {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        let reply = self.inner.call(to, message);
        Box::pin(async move {
            let reply = reply.await?;
            let error = Error::Internal { reason: "a test".into(), outcome: Outcome::Unknown };
            let failed = Reply::<()>::Failed(error).to_frame();
            Ok(if self.is_broken.load(Ordering::Relaxed) { failed } else { reply })
        })
    }
}

#[tokio::test]
async fn an_import_whose_answers_are_lost_says_what_may_be_stored() {
    for (given, resumed) in
        [(OnConflict::Error, OnConflict::Skip), (OnConflict::Replace, OnConflict::Replace)]
    {
        let (cluster, client) = cluster().await;
        let is_broken = Arc::new(AtomicBool::new(false));
        let transport = Unsure { inner: cluster.transport("test"), is_broken: is_broken.clone() };
        let nodes = cluster.nodes().await.into_iter().map(|it| it.name.as_str().into()).collect();
        let (env, options) = (cluster.env().clone(), ClientOptions::default());
        let unlucky = Client::new(env, Arc::new(transport), nodes, options);

        let text = numbered(2_500);
        let import = of(&text)
            .options(ImportOptions { on_conflict: given, ..ImportOptions::default() })
            .on_event(|_| is_broken.store(true, Ordering::Relaxed));
        let error = import.run(&unlucky, Some("d")).await.expect_err("it stops");
        let FileError::Document { line: 1_001, error: lost } = &error.cause else {
            panic!("{error}")
        };
        assert_eq!(lost.outcome(), Outcome::Unknown);
        assert_eq!((counts(&error.summary), error.uncertain), ([1_000, 0, 0, 1_000], 1_000));
        assert_eq!((error.resume.skip, error.resume.on_conflict), (1_000, resumed));
        assert!(
            error.to_string().contains("stored: 1000; resume with the options [--skip 1000"),
            "{error}"
        );
        assert_eq!(count(&client).await, 2_000, "the third batch is not sent");

        let rest =
            of(&text).options(*error.resume).run(&client, Some("d")).await.expect("the rest");
        assert_eq!((rest.inserted, rest.failed, count(&client).await), (500, 0, 2_500));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crashes_during_an_import_lose_no_documents() {
    let cluster = Cluster::builder().shards(4).start().await.expect("a cluster");
    let client = cluster.client();
    client.create_database("d").await.expect("a database");

    let (sender, mut progress) = tokio::sync::mpsc::unbounded_channel();
    let import = of(&numbered(6_000)).on_event(move |event| sender.send(event).expect("it waits"));
    let crashes = async {
        // The import goes on, so the faults happen while documents are written.
        while let Some(event) = progress.recv().await {
            match event {
                ImportEvent::Imported(1_000) => cluster.crash("worker-1").await,
                ImportEvent::Imported(2_000) => cluster.restart("worker-1").await,
                ImportEvent::Imported(3_000) => cluster.crash("master-1").await,
                ImportEvent::Imported(4_000) => cluster.crash("worker-2").await,
                _ => Ok(()),
            }
            .expect("the node exists");
        }
    };
    let (summary, ()) = tokio::join!(import.run(&client, Some("d")), crashes);

    // No insert may fail, also not because its own first attempt has stored the document.
    assert_eq!(counts(&summary.expect("it reaches the end")), [6_000, 0, 0, 0]);
    assert_eq!(client.database("d").count_all().await.expect("a count").count, 6_000);
}

#[tokio::test]
async fn a_stopped_import_stores_no_further_batch() {
    let (_cluster, client) = cluster().await;
    let stop = tokio::sync::Notify::new();
    let import = of(&numbered(2_500)).on_event(|_| stop.notify_one()).stop_when(stop.notified());
    let error = import.run(&client, Some("d")).await.expect_err("it stops");
    assert!(matches!(error.cause, FileError::Stopped), "{error}");
    assert_eq!((error.resume.skip, error.uncertain, count(&client).await), (1_000, 0, 1_000));
}

#[tokio::test]
async fn a_reader_that_fails_or_panics_is_not_the_end_of_the_source() {
    struct Broken {
        panics: bool,
    }
    impl Read for Broken {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            assert!(!self.panics, "a reader of the caller panics");
            Err(io::Error::other("broken"))
        }
    }
    let (_cluster, client) = cluster().await;
    for panics in [false, true] {
        let import = Import::from_reader(b"{\"a\": 1}\n{\"a\": 2}\n".chain(Broken { panics }));
        let error = import.run(&client, Some("d")).await.expect_err("it fails");
        assert!(matches!(error.cause, FileError::Read(_)), "{error}");
        assert_eq!((error.summary.inserted, error.resume.skip), (2, 2));
    }
}

#[tokio::test]
async fn an_import_that_cannot_begin_says_why() {
    let (_cluster, client) = cluster().await;
    let cause = async |import: Import<'static>, database| {
        import.run(&client, database).await.expect_err("it fails").cause
    };
    let missing = cause(of(""), Some("nowhere")).await;
    assert!(matches!(missing, FileError::Database(Error::DatabaseNotFound { .. })), "{missing}");
    assert!(matches!(cause(of("{}"), None).await, FileError::NoDatabase));
    assert!(matches!(cause(Import::from_path("no/file"), Some("d")).await, FileError::Open(_)));

    let mut wrong = [(); 3].map(|()| ImportOptions::default());
    (wrong[0].keep_metadata, wrong[0].on_conflict) = (true, OnConflict::Skip);
    wrong[1].encoding = Some("klingon".into());
    wrong[2].csv.types.push(("zip".into(), ColumnType::Text));
    for options in wrong {
        assert!(matches!(cause(of("{}").options(options), Some("d")).await, FileError::Options(_)));
    }
    assert_eq!(count(&client).await, 0);
}

/// Refuses the one large write that follows the first `works`, and delivers all else. It holds back
/// every other large write, so that later ones overtake it.
#[derive(Debug)]
struct Unordered {
    inner: Arc<dyn Transport>,
    writes: AtomicUsize,
    works: usize,
    /// How many large writes are under way, and the most that ever were.
    under_way: (AtomicUsize, AtomicUsize),
}

impl Transport for Unordered {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        let to = to.clone();
        Box::pin(async move {
            if message.body.len() < 10_000 {
                return self.inner.call(&to, message).await;
            }
            let number = self.writes.fetch_add(1, Ordering::Relaxed);
            if number == self.works {
                let error =
                    Error::Internal { reason: "a test".into(), outcome: Outcome::NotApplied };
                return Ok(Reply::<()>::Failed(error).to_frame());
            }
            let (now, most) = &self.under_way;
            most.fetch_max(now.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
            for _ in 0..number % 2 * 200 {
                tokio::task::yield_now().await;
            }
            let reply = self.inner.call(&to, message).await;
            now.fetch_sub(1, Ordering::Relaxed);
            reply
        })
    }
}

/// A database with one shard, and a client of it whose writes overtake each other.
async fn unordered(works: usize) -> (Cluster, Client, Arc<Unordered>) {
    let cluster = Cluster::memory().await.expect("a cluster");
    cluster.client().create_database("d").shards(1).await.expect("a database");
    let (inner, writes, under_way) = (cluster.transport("test"), 0.into(), Default::default());
    let transport = Arc::new(Unordered { inner, writes, works, under_way });
    let nodes = cluster.nodes().await.into_iter().map(|it| it.name.as_str().into()).collect();
    let client =
        Client::new(cluster.env().clone(), transport.clone(), nodes, ClientOptions::default());
    (cluster, client, transport)
}

/// Lines with a number `n` from 0 on, and with the id that `id_of` returns.
fn lines(count: usize, id_of: impl Fn(usize) -> Option<usize>) -> String {
    let line = |n| match id_of(n) {
        Some(id) => format!("{{\"_id\": \"k{id}\", \"n\": {n}}}\n"),
        None => format!("{{\"n\": {n}}}\n"),
    };
    (0..count).map(line).collect()
}

async fn numbers(client: &Client) -> Vec<usize> {
    let all = client.database("d").find_all().select("lambda d: d['n']").typed::<usize>();
    all.await.expect("a query").try_collect().await.expect("numbers")
}

#[tokio::test]
async fn batches_that_overlap_keep_the_order_of_the_source() {
    let (_cluster, client, transport) = unordered(usize::MAX).await;
    // One id ends a batch and begins the next, and one is in two writes of the same batch.
    let id_of = |n| match n {
        17_999 | 18_000 => Some(1),
        19_999 | 20_000 => Some(2),
        _ => None,
    };
    let summary = at_end(of(&lines(50_000, id_of)).run(&client, Some("d")).await);
    assert_eq!(counts(&summary), [49_998, 0, 0, 2]);
    let expected = (0..50_000).filter(|n| id_of(*n).is_none()).chain([17_999, 19_999]);
    assert!(numbers(&client).await.into_iter().eq(expected));
    assert!(transport.under_way.1.load(Ordering::Relaxed) > 1);
}

#[tokio::test]
async fn a_failure_among_overlapping_batches_counts_all_that_is_stored() {
    let (cluster, client, _) = unordered(20).await;
    let text = lines(50_000, Some);
    let error = of(&text).run(&client, Some("d")).await.expect_err("a write is refused");
    let stored = count(&client).await;
    assert_eq!((error.summary.inserted, error.summary.failed), (stored, 1_000));
    assert_eq!(error.resume.skip + error.uncertain, stored);

    let rest = of(&text).options(*error.resume).run(&cluster.client(), Some("d")).await;
    assert_eq!(counts(&rest.expect("the rest")), [50_000 - stored, 0, error.uncertain, 0]);
}

#[tokio::test]
async fn a_row_has_at_most_a_million_values() {
    for (commas, is_read) in [(999_999, true), (1_000_000, false), (30 << 20, false)] {
        let options = ImportOptions { format: Some(FileFormat::Csv), ..ImportOptions::default() };
        let text = format!("a,b\n{}{}\n", "1,2\n".repeat(20_000), ",".repeat(commas));
        let refusal = of(&text).options(options).dry_run().await.err();
        let names_limit = refusal.map(|error| error.to_string().contains("1000000 values"));
        assert_eq!(names_limit, (!is_read).then_some(true), "{commas}");
    }
}

#[tokio::test]
async fn a_reader_that_finds_no_document_ends_with_its_import() {
    /// Endless empty lines. The channel closes when they are dropped.
    struct Endless(tokio::sync::watch::Sender<()>);
    impl Read for Endless {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.send_replace(());
            io::repeat(b'\n').read(buffer)
        }
    }

    let (sender, mut reads) = tokio::sync::watch::channel(());
    let has_begun = async { reads.changed().await.expect("it reads") };
    Import::from_reader(Endless(sender)).stop_when(has_begun).dry_run().await.expect_err("stopped");
    let dropped =
        tokio::time::timeout(std::time::Duration::from_secs(30), reads.wait_for(|()| false));
    assert!(dropped.await.is_ok(), "the thread still reads");
}

#[tokio::test]
async fn a_merge_stores_any_name_as_an_insertion_does() {
    let (_cluster, client) = cluster().await;
    let text = "{\"_id\": \"a\", \"n\": 1, \"m\": 1}\n{\"_id\": \"a\", \"No.\": 7, \"n\": 2.0}";
    let options = ImportOptions { on_conflict: OnConflict::Merge, ..ImportOptions::default() };
    let summary = of(text).options(options).run(&client, Some("d")).await.expect("both are stored");
    assert_eq!(counts(&summary), [1, 1, 0, 0]);
    let stored = client.database("d").get(&"a".into()).await.expect("a read").expect("it exists");
    assert!(
        stored.to_json().contains(r#""n": 2.0, "m": 1, "No.": 7, "_version": 2"#),
        "{stored:?}"
    );
}

#[tokio::test]
async fn a_change_by_a_row_takes_no_path_and_no_operator_for_a_name() {
    let (_cluster, client) = cluster().await;
    let fields = r#""home": {"city": "X"}, "tags": [1], "n": 1"#;
    of(&format!(r#"{{"_id": "a", {fields}}}"#))
        .run(&client, Some("d"))
        .await
        .expect("it is stored");
    for (on_conflict, row) in [
        (OnConflict::Merge, r#"{"_id": "a", "No.": 1, "home.city": "Q"}"#),
        (OnConflict::Merge, r#"{"_id": "a", "tags.0": 2}"#),
        (OnConflict::Merge, r#"{"_id": "a", "$set": {"n": 2}}"#),
        (OnConflict::Replace, r#"{"_id": "a", "$set": {"n": 2}}"#),
    ] {
        let options = ImportOptions { on_conflict, ..ImportOptions::default() };
        of(row).options(options).run(&client, Some("d")).await.expect_err(row);
    }
    let stored = client.database("d").get(&"a".into()).await.expect("a read").expect("it exists");
    assert!(stored.to_json().contains(&format!(r#"{fields}, "_version": 1"#)), "{stored:?}");
}
