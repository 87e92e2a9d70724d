//! Proves that an embedded database survives a power loss at any moment of a small import. It opens
//! again every time, has every document whose insert was acknowledged, and no document that was
//! never inserted. The tests cut the power at each sync and at each write, one after the other.
//!
//! The disk is simulated. A seed decides which of the writes that were not synced are lost, kept or
//! torn.

use std::sync::Arc;
use std::time::Duration;

use psdb_core::env::{Env, Fault, SimDisk};
use psdb_core::internal::env::{Disk, DiskStats};
use psdb_core::{Cluster, Database, DocumentId, Error, Outcome};
use serde_json::json;

const DOCUMENTS: u32 = 12;
const PATH: &str = "/data";

fn id(n: u32) -> DocumentId {
    DocumentId::from(format!("film-{n:02}"))
}

/// What the import knows when the power is lost.
#[derive(Default)]
struct Outcomes {
    acknowledged: Vec<u32>,
    uncertain: Vec<u32>,
}

/// Opens the database and inserts documents until an operation fails.
async fn import(env: Env) -> Outcomes {
    let mut outcomes = Outcomes::default();
    let Ok(cluster) = Cluster::open_in(env, PATH).await else { return outcomes };
    let client = cluster.client().with_timeout(Duration::from_secs(3));
    let films = match client.create_database("films").index("n").await {
        Ok(films) => films,
        Err(Error::DatabaseExists { .. }) => client.database("films"),
        Err(_) => return outcomes,
    };

    for n in 0..DOCUMENTS {
        let document = json!({"_id": id(n).as_str(), "n": n, "title": "x".repeat(300)});
        match films.insert_one(&document).await {
            Ok(_) => outcomes.acknowledged.push(n),
            Err(error) if error.outcome() == Outcome::Unknown => {
                outcomes.uncertain.push(n);
                return outcomes;
            }
            Err(_not_applied) => return outcomes,
        }
    }

    let _power_may_be_lost_here = cluster.close().await;
    outcomes
}

async fn verify(films: &Database, outcomes: &Outcomes, context: &str) {
    let mut found = Vec::new();
    let mut cursor = films.find_all().await.expect("finds");
    while let Some(document) = cursor.next().await {
        let document = document.unwrap_or_else(|error| panic!("{context}: {error}"));
        let value = document.get("n").expect("has its field").to_json();
        let n: u32 = value.parse().expect("is a number");
        assert_eq!(document.id(), &id(n), "{context}");
        found.push(n);
    }

    for n in &outcomes.acknowledged {
        assert!(found.contains(n), "{context}: film {n} was acknowledged and is lost");
        let by_index = films.count(&format!("lambda d: d['n'] == {n}")).await.expect("counts");
        assert_eq!(by_index.count, 1, "{context}: film {n} by the index");
    }

    for n in &found {
        let known = outcomes.acknowledged.contains(n) || outcomes.uncertain.contains(n);
        assert!(known, "{context}: film {n} is there, but was never inserted");
    }
}

/// How many operations the disk did in a run without faults.
struct Operations {
    syncs: u64,
    changes: u64,
}

/// Runs one import on a new disk, with or without a power loss, and checks what is left.
async fn run(seed: u64, cut: Option<(u64, Fault)>) -> Option<Operations> {
    let disk = SimDisk::with_seed(seed);
    let env = Env::simulated(seed, disk.clone());
    psdb_core::internal::env::random::seed_thread(seed);
    if let Some((n, fault)) = cut {
        disk.fail_at(n, fault);
    }

    let outcomes = import(env.clone()).await;
    let Some((n, fault)) = cut else {
        assert_eq!(outcomes.acknowledged.len(), DOCUMENTS as usize, "a run without faults");
        let DiskStats { writes, syncs, .. } = disk.stats();
        return Some(Operations { syncs, changes: writes + syncs });
    };

    let context = format!("seed {seed}, {fault:?} {n}");

    disk.power_loss(seed ^ n);
    let cluster = Cluster::open_in(env.with_disk(Arc::new(disk.clone())), PATH).await;
    let cluster = cluster.unwrap_or_else(|error| panic!("{context}: {error}"));
    let films = cluster.client().database("films");

    match films.count_all().await {
        Ok(_) => verify(&films, &outcomes, &context).await,
        Err(error) => {
            assert!(error.is_not_found(), "{context}: {error}");
            assert!(outcomes.acknowledged.is_empty(), "{context}: the whole database is lost");
        }
    }

    // The database accepts writes again.
    if outcomes.acknowledged.len() > 2 {
        films.insert_one(&json!({"after": true})).await.expect("accepts a new document");
    }
    None
}

/// The power is lost at each sync of an import, with four seeds.
#[tokio::test(start_paused = true)]
async fn a_power_loss_at_any_sync_loses_nothing_acknowledged() {
    let Operations { syncs, .. } = run(1, None).await.expect("counts");
    assert!(syncs >= u64::from(DOCUMENTS), "{syncs} syncs for {DOCUMENTS} single inserts");

    for seed in 1..=4 {
        for n in 1..=syncs {
            run(seed, Some((n, Fault::PowerLossAtSync))).await;
        }
    }
}

/// The power is lost at each write of an import, synced or not.
#[tokio::test(start_paused = true)]
async fn a_power_loss_at_any_write_loses_nothing_acknowledged() {
    let Operations { changes, .. } = run(1, None).await.expect("counts");

    for n in 1..=changes {
        run(n, Some((n, Fault::PowerLoss))).await;
    }
}
