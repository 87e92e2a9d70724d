//! Proves that a write of an embedded database that needs no message has the result of its message,
//! is durable, and gives way to transactions.

use std::time::Duration;

use psdb_core::client::Retention;
use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::env::random;
use psdb_core::{Cluster, Database, Document, DocumentId, Error, Result};
use serde_json::{Value, json};

const DIR: &str = "/d";
const DATABASE: &str = "items";

/// On a disk with latency, every write is a message. Small reads still need none.
async fn open(seed: u64, latency: Duration) -> (Cluster, Database, SimDisk) {
    let disk = SimDisk::with_seed(seed);
    random::seed_thread(seed);
    let cluster = Cluster::open_in(Env::simulated(seed, disk.clone()), DIR).await.expect("opens");
    let create = cluster.client().create_database(DATABASE).index("n");
    let items = if seed % 2 == 1 { create.unique("key") } else { create }.await.expect("creates");
    items.enable_feed(Retention::default()).await.expect("switches on");
    disk.set_latency(latency);
    (cluster, items, disk)
}

/// A document without its times.
fn shown(document: &Document) -> String {
    let fields = ["_id", "n", "key", "text"].map(|name| document.get(name));
    format!("{fields:?} {}", document.version())
}

/// Makes one random write, and describes its result.
async fn write(cluster: &Cluster, items: &Database, dice: &Env) -> Result<String> {
    let id = DocumentId::from(dice.random_below(6).to_string());
    let (n, key) = (dice.random_below(4), dice.random_below(8));
    // Some results are too large to be kept in the log, and some writes are not small.
    let text = "x".repeat([0, 0, 0, 9_000, 20_000][dice.random_below(5) as usize]);
    let fields = json!({"n": n, "key": key, "text": text});
    let divide = "lambda d: {'n': 6 // d['n']}";
    let version = match dice.random_below(9) {
        0 => items.insert_one(&json!({"_id": id.as_str(), "n": n, "key": key})).await?.version,
        1 => items.update_one(&id, &fields).await?.version,
        2 => items.replace_one(&id, &fields).if_version(1 + n).await?.version,
        3 => items.delete_one(&id).await?.version,
        4 => items.update_one(&id, divide).await?.version,
        5 => items.update_one(&id, &fields).upsert().unset("key").await?.version,
        6 => return Ok(shown(&items.update_one(&id, divide).returning_new().await?)),
        7 => {
            let old = items.delete_one(&id).returning_old().await?;
            return Ok(format!("{:?}", old.as_ref().map(shown)));
        }
        _ => {
            let client = cluster.client();
            let update = async |tx| items.within(&tx).update_one(&id, &fields).upsert().await;
            client.transaction(update).await?.version
        }
    };
    Ok(version.to_string())
}

async fn all(items: &Database) -> Vec<String> {
    let found: Result<Vec<Document>> = items.find_all().await.expect("finds").try_collect().await;
    found.expect("reads").iter().map(shown).collect()
}

#[tokio::test(start_paused = true)]
async fn results_are_those_of_messages_and_survive_a_power_loss() {
    const WRITES: usize = 400;
    for seed in 0..4 {
        let mut runs = Vec::new();
        for latency in [Duration::ZERO, Duration::from_micros(100)] {
            let (cluster, items, disk) = open(seed, latency).await;
            let dice = Env::simulated(seed, SimDisk::new());
            let (mut results, mut without_message) = (Vec::new(), 0);
            for _ in 0..WRITES {
                cluster.env().take_trace();
                results.push(write(&cluster, &items, &dice).await.map_err(|it| it.to_string()));
                without_message += usize::from(cluster.env().take_trace().is_empty());
            }
            let documents = all(&items).await;

            disk.power_loss(seed);
            drop(cluster.close().await);
            let cluster = Cluster::open_in(cluster.env().clone(), DIR).await.expect("opens");
            assert_eq!(all(&cluster.client().database(DATABASE)).await, documents);
            runs.push((results, documents, without_message));
        }

        let [at_once, messages] = &runs[..] else { unreachable!("there are two") };
        assert_eq!((&at_once.0, &at_once.1), (&messages.0, &messages.1), "seed {seed}");
        assert!(at_once.2 > messages.2 + WRITES / 4, "{} and {}", at_once.2, messages.2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_notices_a_write_before_its_next_read_and_before_its_commit() {
    let (cluster, items, _disk) = open(0, Duration::ZERO).await;
    let [a, b] = ["a", "b"].map(DocumentId::from);
    for n in 0..20 {
        items.update_one(&a, &json!({"n": n})).upsert().await.expect("writes");
    }

    for reads_again in [true, false] {
        let transaction = cluster.client().begin();
        let inside = items.within(&transaction);
        inside.update_one(&a, "lambda d: {'n': -1}").await.expect("plans");
        items.update_one(&a, "lambda d: {'n': d['n'] + 1}").await.expect("updates");
        let next =
            if reads_again { inside.get(&b).await.map(drop) } else { transaction.commit().await };
        assert!(matches!(next, Err(Error::TransactionConflict { .. })), "{next:?}");
    }
    let found = items.typed::<Value>().get(&a).await.expect("reads").expect("it exists");
    assert_eq!(found["n"], 21);
}

#[tokio::test(start_paused = true)]
async fn a_write_reaches_the_database_that_has_its_name_now() {
    let (cluster, items, _disk) = open(0, Duration::ZERO).await;
    for _ in 0..20 {
        items.insert_one(&json!({})).await.expect("inserts");
    }

    // The first client keeps its route.
    let other = cluster.new_client();
    other.delete_database(DATABASE).await.expect("deletes");
    let new = other.create_database(DATABASE).await.expect("creates");
    items.insert_one(&json!({})).await.expect("inserts");
    assert_eq!(new.count_all().await.expect("counts").count, 1);
}
