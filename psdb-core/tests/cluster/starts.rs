//! Proves that no acknowledged write is lost if a start is interrupted or fails at any of its
//! steps.

use std::time::Duration;

use psdb_core::cluster::invariants::{Invariants, Ledger};
use psdb_core::env::{Env, Fault, SimDisk};
use psdb_core::internal::env::task::yield_now;
use psdb_core::internal::env::{Disk, random};
use psdb_core::internal::raft::RaftConfig;
use psdb_core::{Cluster, Database, DocumentId};
use serde_json::json;

use crate::{TIMEOUT, heal_and_check, three_and_three};

const DIR: &str = "/data";
const DOCUMENTS: u32 = 40;

async fn insert(notes: &Database, ledger: &mut Ledger, from: u32, to: u32) {
    for n in from..to {
        let id = DocumentId::from(format!("{n:04}"));
        let inserted = notes.insert_one(&json!({"_id": id.as_str(), "n": n})).await;
        ledger.acknowledged(&id, inserted.expect("inserts").version);
    }
}

/// Creates an embedded database whose log no longer has its first entries.
async fn embedded(seed: u64) -> (SimDisk, Env) {
    let disk = SimDisk::with_seed(seed);
    let env = Env::simulated(seed, disk.clone());
    random::seed_thread(seed);
    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    insert(&notes, &mut Ledger::default(), 0, DOCUMENTS).await;
    cluster.close().await.expect("closes");
    (disk, env)
}

fn page_files(disk: &SimDisk) -> Vec<String> {
    let names = disk.list(&std::path::Path::new(DIR).join("groups")).expect("lists");
    names.into_iter().filter(|name| name.strip_suffix(".psdb").is_some()).collect()
}

async fn check(disk: &SimDisk, env: &Env, files: &[String], context: &str) {
    assert_eq!(page_files(disk), files, "{context}");
    let cluster = Cluster::open_in(env.clone(), DIR).await;
    let cluster = cluster.unwrap_or_else(|error| panic!("{context}: {error}"));
    let counted = cluster.client().database("notes").count_all().await.expect("counts").count;
    assert_eq!(counted, u64::from(DOCUMENTS), "{context}");
    cluster.close().await.expect("closes");
}

/// Deletes a document, inserts it again, and cuts the power while only the log has these writes.
async fn write_and_crash(disk: &SimDisk, env: &Env, seed: u64) {
    let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
    let notes = cluster.client().database("notes");
    notes.delete_one(&"0000".into()).await.expect("deletes");
    insert(&notes, &mut Ledger::default(), 0, 1).await;
    disk.power_loss(seed);
    cluster.close().await.expect_err("it has no power");
}

/// Lets all tasks that are ready run once, `count` times.
async fn turns(count: u32) {
    for _ in 0..count {
        yield_now().await;
    }
}

/// Each round interrupts the start of a database at a later step, and all documents are still there
/// afterwards. First the opening is dropped after some turns of all tasks. Then it meets a disk
/// error. At last the database is closed some milliseconds after it was opened.
#[tokio::test(start_paused = true)]
async fn an_embedded_database_may_be_stopped_at_every_step_of_its_start() {
    let (disk, env) = embedded(1).await;
    let files = page_files(&disk);
    assert_eq!(files.len(), 2, "the masters and the shard in use");

    for steps in 0.. {
        let opened = tokio::select! {
            biased;
            opened = Cluster::open_in(env.clone(), DIR) => Some(opened.expect("opens")),
            () = turns(steps) => None,
        };
        let is_open = opened.is_some();
        drop(opened);

        check(&disk, &env, &files, &format!("dropped after {steps} turns")).await;
        if is_open {
            break;
        }
    }

    // A clean opening writes nothing. After a crash it repairs the end of the log, and applies it.
    for (has_crashed, expected) in [(false, 0..=0), (true, 4..=40)] {
        let mut refused = 0;
        for step in 1..=40 {
            if has_crashed {
                write_and_crash(&disk, &env, step).await;
            }
            disk.fail_at(step, Fault::IoError);
            match Cluster::open_in(env.clone(), DIR).await {
                // A shard may have got the error, or no operation has met it yet.
                Ok(cluster) => drop(cluster.close().await),
                Err(_refused) => refused += 1,
            }
            disk.clear_faults();
            check(&disk, &env, &files, &format!("an error at operation {step}")).await;
        }
        assert!(expected.contains(&refused), "{refused} openings met the error");
    }

    for millis in 0..80 {
        let cluster = Cluster::open_in(env.clone(), DIR).await.expect("opens");
        env.sleep(Duration::from_millis(millis)).await;
        cluster.close().await.expect("closes");
        check(&disk, &env, &files, &format!("closed after {millis} ms")).await;
    }
}

/// One worker is down while the two others acknowledge documents. Then all start again, and one of
/// the two gets a disk error, each time at another operation of its start. If it came back with
/// less than it had acknowledged, it could elect the worker that was down.
#[tokio::test(start_paused = true)]
async fn an_error_at_any_step_of_a_start_loses_nothing() {
    // The last checkpoint has half of the acknowledged documents. Only the log has the others.
    let raft = RaftConfig { snapshot_after: 40, keep_entries: 2, ..RaftConfig::default() };
    for step in 1..=30 {
        let cluster = three_and_three(step).raft(raft.clone()).start().await.expect("starts");
        let mut invariants = Invariants::default();
        let mut ledger = Ledger::default();

        let notes = cluster.client().create_database("notes").shards(1).await.expect("creates");
        insert(&notes, &mut ledger, 0, 30).await;
        cluster.settle(TIMEOUT).await.expect("settles");
        cluster.crash("worker-3").await.expect("crashes");
        insert(&notes, &mut ledger, 30, 75).await;

        cluster.crash("worker-1").await.expect("crashes");
        cluster.crash("worker-2").await.expect("crashes");
        cluster.restart("worker-3").await.expect("starts");
        cluster
            .fail_disk("worker-1")
            .await
            .expect("a simulated disk")
            .fail_at(step, Fault::IoError);

        // The error may prevent writing the identity or the log.
        let started = cluster.restart("worker-1").await;
        cluster.env().sleep(Duration::from_secs(5)).await;

        // If only a replica could not start, it starts later, and the worker goes on.
        let failure = cluster.failure("worker-1").await.expect("exists");
        assert!(started.is_err() || failure.is_none(), "error at operation {step}: {failure:?}");

        cluster.restart("worker-2").await.expect("starts");
        cluster.env().sleep(Duration::from_secs(5)).await;

        heal_and_check(&cluster, &mut invariants).await;
        let kept = ledger.verify(&notes).await;
        kept.unwrap_or_else(|error| panic!("error at operation {step}: {error:?}"));
    }
}
