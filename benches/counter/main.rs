//! Measures how fast many clients count up one document, and checks the result.
//! `docs/benchmarks/embedded.md` has the method.

use std::sync::Mutex;

use psdb_benches::{Rate, Report, rate, scratch};
use psdb_core::{Cluster, Database, Error, Value};
use serde_json::json;

const CLIENTS: u64 = 32;
const COUNTS: u64 = 100_000;
const COUNTS_BY_HAND: u64 = 3_200;
const ID: &str = "visits";

fn main() {
    let ours = psdb(COUNTS, with_lambda);
    let rates = [("PSDB", ours), ("SQLite", sqlite()), ("by hand", psdb(COUNTS_BY_HAND, by_hand))];

    let mut report = Report::default();
    report.rival(format!("SQLite {}", rusqlite::version()));
    report.rates("increment", rates.into());
    report.at_least("increments per second", ours.per_second, 5_000.0);
    report.print_goals();
    report.write_section("embedded.md", "counter", "");
}

fn psdb<F: Future<Output = ()> + Send + 'static>(counts: u64, count: fn(Database) -> F) -> Rate {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let folder = scratch();
    let cluster = runtime.block_on(Cluster::open(folder.path())).expect("a database");
    let counters = runtime.block_on(async {
        let counters = cluster.client().create_database("counters").await.expect("a database");
        counters.insert_one(&json!({"_id": ID, "n": 0})).await.expect("an insert");
        counters
    });

    let client = |_| {
        let counters = counters.clone();
        runtime.spawn(async move {
            for _ in 0..counts / CLIENTS {
                count(counters.clone()).await;
            }
        })
    };
    let measured = rate(|| {
        let clients = futures_util::future::try_join_all((0..CLIENTS).map(client));
        runtime.block_on(clients).expect("no count fails");
        counts
    });

    assert_eq!(runtime.block_on(read(&counters)).0, counts);
    runtime.block_on(cluster.close()).expect("a close");
    measured
}

/// The count, and the version of its document.
async fn read(counters: &Database) -> (u64, u64) {
    let counter = counters.get(&ID.into()).await.expect("a get").expect("it was inserted");
    let Some(Value::Int(count)) = counter.get("n") else { panic!("{counter} has no count") };
    (count as u64, counter.version())
}

async fn with_lambda(counters: Database) {
    counters.update_one(&ID.into(), "lambda d: {'n': d['n'] + 1}").await.expect("an update");
}

async fn by_hand(counters: Database) {
    loop {
        let (count, version) = read(&counters).await;
        match counters.update_one(&ID.into(), &json!({"n": count + 1})).if_version(version).await {
            Ok(_) => return,
            Err(Error::VersionConflict { .. }) => {}
            Err(error) => panic!("{error}"),
        }
    }
}

fn sqlite() -> Rate {
    let folder = scratch();
    let connection = rusqlite::Connection::open(folder.path().join("sqlite")).expect("a database");
    let create = r#"PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
        CREATE TABLE counters (doc TEXT); INSERT INTO counters VALUES ('{"n": 0}')"#;
    connection.execute_batch(create).expect("a table");

    let connection = Mutex::new(connection);
    let client = || {
        let update = "UPDATE counters SET doc = json_set(doc, '$.n', (doc ->> 'n') + 1)";
        for _ in 0..COUNTS / CLIENTS {
            let connection = connection.lock().expect("a lock");
            connection.prepare_cached(update).expect("a statement").execute([]).expect("an update");
        }
    };
    let measured = rate(|| {
        std::thread::scope(|scope| (0..CLIENTS).for_each(|_| drop(scope.spawn(client))));
        COUNTS
    });

    let connection = connection.into_inner().expect("no client panics");
    let counted = connection.query_row("SELECT doc ->> 'n' FROM counters", [], |row| row.get(0));
    assert_eq!(counted, Ok(COUNTS));
    measured
}
