//! Proves that a write, a transaction and a lookup take no more steps than their ceilings.
//!
//! One caller makes its calls in virtual time, on one thread with all nodes. So the counts do not
//! depend on the machine or its load. They include the simulated network, disk and trace. When a
//! change saves steps, lower the ceiling.

use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::codec::frame;
use psdb_core::internal::env::{random, wake_order};
use psdb_core::{Client, Cluster, DocumentId, Result, lambda};
use serde_json::{Value, json};
use tokio::runtime::Builder;

const DATABASE: &str = "people";
const DOCUMENTS: u64 = 500;
/// How many calls are counted, after as many that fill the caches.
const CALLS: u64 = 100;
const COLUMNS: [&str; 8] = [
    "allocations",
    "KiB allocated",
    "encodings",
    "decodings",
    "wake-ups",
    "messages",
    "disk writes",
    "syncs",
];

#[derive(Clone, Copy, Debug)]
enum Call {
    Insert,
    CountUp,
    Transfer,
    FindOne,
}

#[test]
fn calls_of_an_embedded_database_stay_below_their_ceilings() {
    let open = async || {
        random::seed_thread(1);
        wake_order::begin();
        Cluster::open_in(Env::simulated(1, SimDisk::volatile()), "/embedded").await
    };
    check(
        open,
        &[
            (Call::Insert, [94.0, 12.0, 2.0, 0.0, 0.2, 0.0, 2.1, 1.1]),
            (Call::CountUp, [67.0, 12.5, 2.1, 0.0, 0.2, 0.1, 2.1, 1.1]),
            (Call::Transfer, [137.0, 19.5, 2.1, 0.0, 0.2, 0.1, 2.1, 1.1]),
            (Call::FindOne, [22.0, 1.6, 0.0, 0.0, 0.1, 0.0, 0.0, 0.0]),
        ],
    );
}

#[test]
fn calls_of_three_replicas_stay_below_their_ceilings() {
    check(
        async || Cluster::builder().masters(1).seed(1).start().await,
        &[
            (Call::Insert, [405.0, 86.0, 16.5, 8.5, 42.0, 3.0, 6.1, 3.1]),
            (Call::CountUp, [375.0, 81.5, 16.5, 8.5, 44.0, 3.0, 6.1, 3.1]),
            (Call::Transfer, [1755.0, 435.0, 80.0, 58.0, 243.0, 22.0, 18.0, 9.0]),
            (Call::FindOne, [196.0, 39.5, 5.8, 9.6, 3.5, 2.4, 0.0, 0.0]),
        ],
    );
}

/// Compares the mean counts of each kind of call with its ceilings, in the order of [`COLUMNS`].
fn check(start: impl AsyncFnOnce() -> Result<Cluster>, ceilings: &[(Call, [f64; 8])]) {
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build();
    let runtime = runtime.expect("a runtime");
    let cluster = runtime.block_on(start()).expect("starts");
    runtime.block_on(load(&cluster.client())).expect("loads");

    let mut exceeded = Vec::new();
    for &(call, ceilings) in ceilings {
        let run = |first: u64| {
            let calls = repeat(cluster.client(), call, first);
            let done = runtime.block_on(async { cluster.env().spawn(calls).await });
            done.expect("no panic").expect("no fault");
        };
        run(0);

        cluster.env().take_trace();
        let (disks, turns) = (runtime.block_on(disk_counts(&cluster)), wake_order::turns());
        let passes = frame::passes();
        let memory = allocation_counter::measure(|| run(CALLS));
        let [encodings, decodings] = [0, 1].map(|kind| frame::passes()[kind] - passes[kind]);
        let turns = wake_order::turns() - turns;
        let messages = cluster.env().take_trace().len() as u64;
        let [writes, syncs] = runtime.block_on(disk_counts(&cluster));

        let (writes, syncs) = (writes - disks[0], syncs - disks[1]);
        let (allocations, kib) = (memory.count_total, memory.bytes_total >> 10);
        let counts = [allocations, kib, encodings, decodings, turns, messages, writes, syncs];
        for ((column, count), ceiling) in COLUMNS.iter().zip(counts).zip(ceilings) {
            let mean = count as f64 / CALLS as f64;
            let line = format!("{call:?}: {mean:.2} {column}, at most {ceiling}");
            println!("{line}");
            exceeded.extend((mean > ceiling).then_some(line));
        }
    }
    assert!(exceeded.is_empty(), "{exceeded:#?}");
}

/// The writes and the syncs of all nodes so far.
async fn disk_counts(cluster: &Cluster) -> [u64; 2] {
    let [mut writes, mut syncs] = [0, 0];
    for node in cluster.nodes().await {
        let stats = cluster.disk_stats(&node.name).await.expect("it exists");
        writes += stats.writes;
        syncs += stats.syncs;
    }
    [writes, syncs]
}

fn id(n: u64) -> DocumentId {
    format!("p{n:06}").into()
}

fn email(n: u64) -> String {
    format!("{n}@example.org")
}

fn person(n: u64) -> Value {
    json!({"_id": id(n).as_str(), "email": email(n), "team": n % 20, "visits": 0, "tags": ["new"]})
}

async fn load(client: &Client) -> Result<()> {
    let people = client.create_database(DATABASE).index("email").index("team").await?;
    people.insert_all(&(0..DOCUMENTS).map(person).collect::<Vec<_>>()).await?;
    Ok(())
}

/// Makes [`CALLS`] calls, each with a new number.
async fn repeat(client: Client, call: Call, first: u64) -> Result<()> {
    let people = client.database(DATABASE);
    for n in first..first + CALLS {
        match call {
            Call::Insert => drop(people.insert_one(&person(DOCUMENTS + n)).await?),
            Call::CountUp => {
                people.update_one(&id(n), "lambda d: {'visits': d['visits'] + 1}").await?;
            }
            Call::Transfer => {
                let ids = [id(2 * n), id(2 * n + 1)];
                let transfer = client.transaction(async move |transaction| -> Result<()> {
                    let people = transaction.database(DATABASE);
                    assert!(people.get_many(&ids).await?.iter().all(Option::is_some));
                    for id in &ids {
                        people.update_one(id, &json!({"visits": n})).await?;
                    }
                    Ok(())
                });
                transfer.await?;
            }
            Call::FindOne => {
                let filter = lambda("lambda d: d['email'] == email").bind("email", &email(n));
                assert!(people.find_one(filter).await?.is_some());
            }
        }
    }
    Ok(())
}
