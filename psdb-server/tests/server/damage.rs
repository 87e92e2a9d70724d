//! Proves that damaged pages cost no request: bytes flip in the page files of one worker after
//! another, while clients read, write and scan. `PSDB_FLIPS` sets how often.

#[path = "../../../psdb-core/tests/cluster/support/images.rs"]
mod images;

use std::fs::OpenOptions;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use psdb::{Database, Document};
use serde_json::json;

use super::support::deadline::eventually;
use super::support::processes::Processes;
use super::ways_back::healthy;

const DOCUMENTS: u64 = 2_000;
const WHOLE_AGAIN: &str = "a damaged replica is whole again";

/// Sends requests of one kind until it is stopped. Returns how many it has sent.
async fn load(kind: u64, notes: Database, is_over: Arc<AtomicBool>) -> u64 {
    let mut sent = 0;
    while !is_over.load(Ordering::Relaxed) {
        let id = format!("{:04}", sent * 37 % DOCUMENTS).into();
        match kind {
            0 => assert!(notes.get(&id).await.expect("reads").is_some()),
            1 => drop(notes.update_one(&id, &json!({"n": sent})).await.expect("updates")),
            2 => {
                let counted = notes.count("lambda d: 'mark' in d['text']").await.expect("counts");
                assert_eq!(counted.count, DOCUMENTS);
            }
            _ => {
                let found = notes.find_all().await.expect("finds");
                let found: Vec<Document> = found.try_collect().await.expect("reads on");
                assert_eq!(found.len() as u64, DOCUMENTS);
            }
        }
        sent += 1;
    }
    sent
}

/// Damages all pages of a file that have these texts. It is opened once: a repair may replace it
/// meanwhile, and the new file must stay whole.
fn damage(path: &Path, texts: &[String]) {
    let mut file = OpenOptions::new().read(true).write(true).open(path).expect("opens");
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).expect("reads");
    for at in texts.iter().flat_map(|text| images::images_with(&bytes, text)) {
        file.seek(SeekFrom::Start(at)).and_then(|_| file.write_all(b"XXXX")).expect("writes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flips_under_load_cost_no_request() {
    let flips: u64 = std::env::var("PSDB_FLIPS").map_or(3, |it| it.parse().expect("a number"));
    let workers = ["w1", "w2", "w3"];
    let mut cluster = Processes::describe(1, 3, 1);
    for worker in workers {
        cluster.node(worker).add_flags(&["--scrub-pause", "1s", "--cache-bytes", "1048576"]);
    }
    cluster.start_all().await;
    let client = cluster.serving(&["m1"], |client| client.create_database("first")).await;
    let mut databases = Vec::new();
    for name in ["busy", "still"] {
        let notes = client.create_database(name).await.expect("creates");
        let note =
            |n| json!({"_id": format!("{n:04}"), "text": format!("{name}-mark-{n:04}{:600}", "")});
        notes.insert_all((0..DOCUMENTS).map(note)).await.expect("inserts");
        databases.push(notes);
    }
    // A clean stop writes the pages, if the replica runs. An insert waits for two of them only.
    for worker in workers {
        healthy(&client).await;
        cluster.node(worker).stop("-TERM").await;
        cluster.node(worker).start().await;
    }

    // A cursor continues only if the results that it has returned stay as they are.
    let is_over = Arc::new(AtomicBool::new(false));
    let start =
        |kind| tokio::spawn(load(kind, databases[kind as usize / 3].clone(), is_over.clone()));
    let loads = [0, 1, 2, 3].map(start);
    for flip in 0..flips {
        let worker = workers[flip as usize % 3];
        let file = cluster.directory().join(worker).join("groups/g1.psdb");
        let node = &cluster.nodes[worker];
        let repairs = || node.errors().matches(WHOLE_AGAIN).count();
        let before = repairs();
        // Writes may replace the first page before anything reads it.
        let mark = |name| format!("{name}-mark-{:04}", flip * 613 % DOCUMENTS);
        damage(&file, &["busy", "still"].map(mark));
        eventually("a repair", Duration::from_mins(1), || async {
            if repairs() > before { Ok(()) } else { Err(node.errors()) }
        })
        .await;
        assert!(node.errors().contains("g1.psdb"), "the log names the file");
    }

    is_over.store(true, Ordering::Relaxed);
    for load in loads {
        let sent = load.await.expect("no request fails");
        println!("{sent} requests during {flips} flips");
        assert!(sent > 0);
    }
}
