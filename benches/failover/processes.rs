//! PSDB and etcd as processes. A failure is a signal.

use std::cell::Cell;
use std::path::Path;
use std::time::{Duration, Instant};

use psdb_benches::{Etcd, Servers};
use psdb_core::Address;

/// The name of the database that the client writes to.
const NOTES: &str = "notes";
/// For how long after a signal the client writes at least. A node may answer for a moment.
const WRITE_ON: Duration = Duration::from_millis(500);

/// Starts a PSDB with one shard and an empty database.
pub async fn start(program: &Path) -> Servers {
    let servers = Servers::start(program, 1).await;
    servers.client.create_database(NOTES).await.expect("a database");
    servers
}

/// Sends `signal` to the leader of PSDB's shard. Returns the longest gap between two writes.
pub async fn writes(servers: &mut Servers, signal: &str) -> Duration {
    let notes = servers.client.database(NOTES);
    let victim = servers.leading_worker().await;
    let write = async || drop(notes.insert_json("{}").await.expect("an insert"));
    let gap = longest_gap(servers.node(&victim).signal(signal), write).await;
    revive(servers, &victim).await;
    gap
}

/// Writes without a pause before, during and after `failure`. Returns the longest time between two
/// acknowledgements.
async fn longest_gap(failure: impl Future<Output = ()>, write: impl AsyncFn()) -> Duration {
    write().await;
    let failed_at = Cell::new(None::<Instant>);
    let writing = async {
        let mut longest = Duration::ZERO;
        while failed_at.get().is_none_or(|at| at.elapsed() < WRITE_ON) {
            let began = Instant::now();
            write().await;
            longest = longest.max(began.elapsed());
        }
        longest
    };
    let failing = async {
        failure.await;
        failed_at.set(Some(Instant::now()));
    };
    tokio::join!(writing, failing).0
}

/// Kills PSDB's leading master. Returns the time until the database `name` is created.
pub async fn databases(servers: &mut Servers, name: &str) -> Duration {
    let victim = servers.leading_master().await;

    let killed = Instant::now();
    servers.node(&victim).kill();
    servers.client.create_database(name).await.expect("a database");
    let gap = killed.elapsed();

    revive(servers, &victim).await;
    gap
}

async fn revive(servers: &mut Servers, victim: &Address) {
    servers.node(victim).restart();
    servers.settle().await;
}

/// Sends `signal` to etcd's leader. Returns the longest gap between two writes.
pub async fn puts(etcd: &mut Etcd, signal: &str) -> Duration {
    let victim = etcd.leader().await;
    let failure = etcd.process(victim).signal(signal);
    let gap = longest_gap(failure, async || etcd.put_without(victim).await).await;

    etcd.process(victim).restart();
    etcd.settle().await;
    gap
}
