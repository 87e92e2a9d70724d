//! Runs the Rust examples of the manual. Each block of a page is in this file, word for word.

use std::time::Duration;

use psdb_core::client::NamedRequest;
use psdb_core::{Cluster, Document, Error};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{blocks, pages_in, read};

/// Every Rust block of the manual is in this file, in `shop.rs` or in the documentation of the
/// crate, so it is compiled and run.
#[test]
fn every_rust_block_of_the_manual_is_compiled() {
    let sources = [
        include_str!("examples.rs"),
        include_str!("shop.rs"),
        include_str!("constraints.rs"),
        include_str!("feed.rs"),
        &read("src/lib.rs"),
        &read("crates/files/src/files/mod.rs"),
    ];
    let sources = sources.map(without_layout);
    let mut checked = 0;
    // The blocks of the README are tests of their own, in the package `psdb`.
    for page in ["docs", "docs/internals"].into_iter().flat_map(pages_in) {
        for block in blocks(&read(&page), "rust") {
            checked += 1;
            let text = without_layout(&block);
            let found = sources.iter().any(|source| source.contains(&text));
            assert!(found, "{page} has an example that is not compiled:\n{block}");
        }
    }
    assert!(checked > 10, "only {checked} examples were found");
}

/// The code without the layout that rustfmt may change, and without the marks of a doc comment.
fn without_layout(text: &str) -> String {
    let text: String = text.split_whitespace().filter(|word| *word != "//!").collect();
    text.replace(",)", ")").replace(",}", "}")
}

/// The program on the page about Rust runs.
#[tokio::test]
#[allow(clippy::items_after_statements, reason = "the manual imports where it explains")]
async fn a_program_of_the_page_on_rust_runs() -> Result<(), Error> {
    // The program opens a folder by a relative path.
    let folder = tempfile::tempdir().expect("a folder for the test");
    std::env::set_current_dir(folder.path()).expect("it exists");

    let cluster = Cluster::open("films-data").await?; // stored in a directory
    let client = cluster.client();

    let films = client.open_or_create("films").index("director").await?;

    // Any serde value that is an object is a document.
    let film = json!({"title": "Alien", "director": "Ridley Scott", "year": 1979});
    let alien = films.insert_one(&film).await?;
    films.update_one(&alien.id, &json!({"seen": true})).if_version(1).await?;

    let found: Vec<Document> = films
        .find("lambda d: d['director'] == 'Ridley Scott'")
        .sort("lambda d: d['year']")
        .limit(10)
        .await?
        .try_collect()
        .await?;
    assert_eq!(found[0].version(), 2);

    use psdb_core::query::expr::{field, get};

    let title = "Schindler's List";
    let query = field("year").gt(1990).and(get("title").equals(title));
    assert_eq!(
        query.to_string(),
        r#"lambda d: d['year'] > 1990 and d.get('title') == "Schindler's List""#
    );
    assert_eq!(films.count(query).await?.count, 0);

    let recent = films.stale_ok(Duration::from_secs(10));
    let found = recent.find("lambda d: d['director'] == 'Ridley Scott'").await?;
    println!("this was true {:?} ago", found.age());

    match films.get(&alien.id).await {
        Err(error) if error.is_unavailable() => println!("try again later: {error}"),
        found => println!("{:?}", found?),
    }

    client.backup_to("backups").await?; // while others read and write

    let verified = Cluster::verify_backup("backups").await?;
    println!("it can be restored in {:?}", verified.restored_in);

    client.delete_database("films").await?;
    client.restore_from("backups").databases(["films"]).await?;
    assert_eq!(films.count_all().await?.count, 1);

    cluster.close().await
}

/// The example without async runs, although the test has no runtime.
#[test]
fn a_program_without_async_runs() -> Result<(), Error> {
    use psdb_core::Wait;

    let cluster = Cluster::memory().wait()?;
    let films = cluster.client().create_database("films").wait()?;
    films.insert_one(&json!({"title": "Alien", "year": 1979})).wait()?;

    let mut found = films.find("lambda d: d['year'] < 1980").wait()?;
    while let Some(film) = found.next().wait() {
        println!("{}", film?);
    }
    cluster.close().wait()?;
    Ok(())
}

/// The example with a type of the program runs.
#[tokio::test]
#[allow(clippy::items_after_statements, reason = "the manual shows the type where it is used")]
async fn documents_are_read_as_a_type_of_the_program() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let films = cluster.client().create_database("films").await?;
    films.insert_one(&json!({"title": "Alien", "year": 1979})).await?;

    #[derive(Serialize, Deserialize)]
    struct Film {
        title: String,
        year: u32,
    }

    let typed = films.typed::<Film>();
    typed.insert(&Film { title: "Ran".into(), year: 1985 }).await?;
    let old = typed.find_one("lambda d: d['year'] < 1980").await?;
    assert_eq!(old.map(|film| film.title).as_deref(), Some("Alien"));
    Ok(())
}

/// The examples that change documents run.
#[tokio::test]
#[allow(clippy::items_after_statements, reason = "the example begins with its import")]
async fn changes_say_what_they_mean() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let pages = cluster.client().create_database("pages").await?;

    use psdb_core::lambda;

    let page =
        pages.insert_one(&json!({"title": "Home", "tags": [], "by": {"name": "Ada"}})).await?.id;

    pages.update_one(&page, &json!({"title": "Start"})).await?; // set
    pages.update_one(&page, &lambda("lambda d: {'n': d.get('n', 0) + 1}")).await?; // count up
    let push = lambda("lambda d: {'tags': [*d['tags'], tag]}").bind("tag", "new");
    pages.update_one(&page, &push).await?; // push
    pages.update_one(&page, &lambda("lambda d: {'by': {**d['by'], 'age': 36}}")).await?; // set inside
    pages.update_one(&page, &json!({})).unset("by.name").await?; // remove

    let page = pages.get(&page).await?.expect("it was inserted").to_json();
    assert!(
        page.contains(r#""title": "Start", "tags": ["new"], "by": {"age": 36}, "n": 1"#),
        "{page}"
    );

    let jobs = cluster.client().create_database("jobs").await?;
    jobs.insert_all([json!({"at": 2, "state": "new"}), json!({"at": 1, "state": "new"})]).await?;

    let claim = jobs
        .find_one_and_update("lambda d: d['state'] == 'new'", &json!({"state": "taken"}))
        .sort("lambda d: d['at']");
    if let Some(job) = claim.await? {
        println!("working on {job}");
    }

    assert_eq!(jobs.count("lambda d: d['at'] == 2 and d['state'] == 'new'").await?.count, 1);
    Ok(())
}

/// The examples with values from outside, own types and streams run.
#[tokio::test]
#[allow(clippy::items_after_statements, reason = "the manual imports where it explains")]
async fn values_from_outside_stay_values() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let films = cluster.client().create_database("films").await?;
    films.insert_one(&json!({"title": "Schindler's List", "year": 1993})).await?;

    let title = "Schindler's List"; // from a form, for example
    let found = films.find("lambda d: d['title'] == title").bind("title", title).await?;
    let found: Vec<Document> = found.try_collect().await?;

    use psdb_core::lambda;

    let same = lambda("lambda d: d['title'] == title").bind("title", title);
    assert_eq!(films.count(same).await?.count, 1);

    assert_eq!(found.len(), 1);
    Ok(())
}

/// The example with an idempotency key inserts one document, although it sends the insert twice.
#[tokio::test]
async fn a_write_that_is_sent_again_is_applied_once() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let client = cluster.client();
    client.create_database("orders").await?;

    let order = json!({"_id": "4711", "state": "new"});
    let request = NamedRequest::new("order-4711", false)?;
    let first = client.named(request).database("orders").insert_one(&order).await?;

    // The answer was lost. Send the same write again, and say how long ago it was sent first.
    let again = request.first_sent_ago(Duration::from_secs(5));
    let second = client.named(again).database("orders").insert_one(&order).await?;
    assert_eq!(first.id, second.id);
    Ok(())
}

/// The example that protects a report by a lock runs.
#[tokio::test]
async fn what_a_lock_protects_checks_its_token() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let client = cluster.client();
    let reports = client.create_database("reports").await?;
    reports.insert_one(&json!({"_id": "nightly", "token": 0})).await?;

    let lock = client.lock("reports/nightly").ttl(Duration::from_mins(2));
    let guard = lock.wait(Duration::from_secs(10)).acquire().await?;

    let token = guard.token();
    let mine = format!("lambda d: d['_id'] == 'nightly' and d['token'] <= {token}");
    let report = json!({"token": token, "text": "all is well"});
    let written = reports.update_many(mine, &report).await?;
    assert_eq!(written.modified, 1, "somebody else holds the lock now");

    guard.release().await?;
    Ok(())
}

/// The example with a crash in a cluster runs.
#[tokio::test]
async fn an_order_survives_a_crash() -> Result<(), Error> {
    let cluster = Cluster::builder().masters(3).workers(3).shards(4).start().await?;
    let orders = cluster.client().create_database("orders").await?;
    let order = orders.insert_one(&json!({"item": "lamp", "state": "new"})).await?;

    cluster.crash("worker-1").await?;
    orders.update_one(&order.id, &json!({"state": "paid"})).await?;

    cluster.restart("worker-1").await?;
    cluster.crash("worker-2").await?;
    let order = orders.get(&order.id).await?.expect("it was acknowledged");
    assert_eq!(order.version(), 2);
    Ok(())
}

/// The example with a partition in a cluster runs.
#[tokio::test(start_paused = true)]
async fn a_cut_network_heals() -> Result<(), Error> {
    let cluster = Cluster::builder().seed(7).start().await?;
    let notes = cluster.client().create_database("notes").await?;

    cluster.partition(&["worker-1"], &["worker-2", "worker-3"]);
    notes.insert_one(&json!({"text": "written during the cut"})).await?;
    cluster.heal();

    assert_eq!(notes.count_all().await?.count, 1);
    Ok(())
}

/// The examples of the page on transactions run.
#[tokio::test]
async fn an_order_and_its_stock_change_together() -> Result<(), Error> {
    use psdb_core::Outcome;
    use psdb_core::client::TransactionOutcome;

    let client = Cluster::memory().await?.client();
    let stock = client.create_database("stock").await?;
    let orders = client.create_database("orders").await?;
    stock.insert_one(&json!({"name": "lamp", "left": 3})).await?;

    let order = client.transaction(async |tx| {
        let stock = stock.within(&tx);
        let Some(lamp) = stock.find_one("lambda d: d['name'] == 'lamp' and d['left'] > 0").await?
        else {
            return Ok(None);
        };
        stock.update_one(lamp.id(), "lambda d: {'left': d['left'] - 1}").await?;
        Ok(Some(orders.within(&tx).insert_one(&json!({"item": lamp.id()})).await?.id))
    });
    assert!(order.await?.is_some());

    let snapshot = client.snapshot(["stock", "orders"]).await?;
    let sold = snapshot.database("orders").count_all().await?.count;
    let left = snapshot.database("stock").count("lambda d: d['left'] > 0").await?.count;
    assert_eq!((sold, left), (1, 1));

    let name = NamedRequest::new("order-1017", false)?;
    let named = client.named(name);
    let done =
        named.transaction(async |tx| tx.database("orders").insert_one(&json!({})).await).await;
    if done.is_err_and(|error| error.outcome() == Outcome::Unknown) {
        println!("{:?}", client.transaction_outcome(name).await?); // Committed or Aborted
    }
    assert_eq!(client.transaction_outcome(name).await?, TransactionOutcome::Committed);
    Ok(())
}

/// The example of the page on pipelines returns what the shell prints above it.
#[tokio::test]
#[allow(clippy::items_after_statements, reason = "the manual imports where it explains")]
async fn the_pipeline_of_its_page_runs() -> Result<(), Error> {
    let cluster = Cluster::memory().await?;
    let films = cluster.client().create_database("films").await?;
    for film in read("examples/films.ndjson").lines() {
        films.insert_json(film).await?;
    }

    use psdb_core::Value;
    use psdb_core::query::pipeline::{SortKey, Summary};

    let by_director = Summary::by("director", "lambda d: d['director']")
        .count("count")
        .min("first", "lambda d: d['year']");
    let most = [SortKey::descending("lambda d: d['count']")];
    let results = films.pipeline().group(by_director).sort(most).limit(2).await?;
    let results: Vec<Value> = results.try_collect().await?;

    let lines: Vec<_> = results.iter().map(Value::to_json).collect();
    assert!(read("docs/pipelines.md").contains(&format!("limit 2\n{}\n```", lines.join("\n"))));
    Ok(())
}
