//! Proves that PSDB keeps its promises under random faults. Each seed is a cluster with several
//! kinds of clients, and a part of all classes of faults. Checkers judge what the clients saw.
//!
//! | part | promise |
//! |---|---|
//! | `registers` | reads and writes of one document are linearizable |
//! | `ledgers` | changes with `if_version` are serializable |
//! | `documents` | no acknowledged write is lost, and none is applied that was reported as not applied |
//! | `counter` | a change by a lambda is applied once, also when its application crashes |
//! | `races` | all answers are linearizable, errors too, while ids are deleted and inserted again |
//! | `claims` | a named claim takes one job, however often it is sent |
//! | `sweeps` | a named `update_many` or `delete_many` changes each document once, beside writers |
//! | `queries` | an index returns what a scan returns |
//! | `search` | so do text indexes and vector indexes, and scores are those of all shards |
//! | `lookups` | a find by index, or a read of a busy client, shows no old version |
//! | `holders` | a lock has one holder at a time, and its tokens grow, also with withdrawals and skips |
//! | `catalog` | databases exist from their creation to their deletion |
//! | `members` | all of that while workers, masters and replicas change; an old order changes nothing |
//! | `flips` | all of that with damaged pages and logs on a minority, and all replicas become whole |
//! | `encryption` | no plain text reaches the disk of an encrypted node, and rotations end |
//! | `terms` | a master remembers its votes |
//!
//! `transactions` is a simulation of its own kind, for transactions and constraints, `feed` is one
//! for the change feed, `health` one for `status`, `losses` one for lost workers, `resharding` one
//! for databases that change their shards, and `migration` one for those that change their cluster.
//!
//! `scripts/simulate` runs many seeds of each, and goes on after a break.

mod activity;
mod catalog;
mod claims;
mod compactions;
mod counter;
mod documents;
mod encryption;
mod feed;
mod flips;
mod health;
mod holders;
mod ledgers;
mod long_run;
mod lookups;
mod losses;
mod members;
mod migration;
mod queries;
mod races;
mod random_documents;
mod registers;
mod repeater;
mod resharding;
mod search;
mod slow_reader;
mod sweeps;
mod terms;
mod transactions;

use std::collections::BTreeMap;
use std::time::Duration;

use psdb_core::cluster::invariants::{Invariants, check_trees};
use psdb_core::internal::env::Instant;
use psdb_core::internal::protocol::{MasterRequest, MasterResponse};
use psdb_core::internal::raft::RaftConfig;
use psdb_core::internal::transport::Service;
use psdb_core::internal::transport::leader_caller::LeaderCaller;
use psdb_core::internal::types::GroupId;
use psdb_core::testing::simulation::each_seed;
use psdb_core::{
    Address, Client, Cluster, Code, Database, Document, DocumentId, Error, Value, World, simulate,
};
use serde_json::json;

/// How long the clients work, in virtual time.
const WORK: Duration = Duration::from_secs(25);
/// How long the cluster may take to work again after the last fault.
const RECOVERY: Duration = Duration::from_mins(3);
/// The size of a document that only fills the page cache.
const BALLAST_BYTES: usize = 16 << 10;

/// A cluster, and how long its clients work.
#[derive(Clone)]
pub(crate) struct Setting {
    pub(crate) world: World,
    pub(crate) cluster: Cluster,
    end: Instant,
}

impl Setting {
    pub(crate) fn is_over(&self) -> bool {
        self.world.env().instant() >= self.end
    }

    /// Whether `error` says that a worker has lost the results of a read that began at `since`, and
    /// that worker has had a fault meanwhile. The loss of a snapshot names no worker.
    pub(crate) fn explains_lost_cursor(&self, error: &Error, since: Instant) -> bool {
        let Error::CursorExpired { what } = error else { return false };
        let worker = what.split_once(" on ").map(|(_, worker)| worker);
        let affected = self.world.affected_since(since);
        affected.iter().any(|node| worker.map_or(node.starts_with("worker"), |it| it == node))
    }

    /// A new client, which waits briefly or longer than most faults.
    pub(crate) fn new_client(&self) -> Client {
        let choices = [40, 150, 1_000, 6_000];
        let timeout = Duration::from_millis(choices[self.world.random_below(4) as usize]);
        // Partitions put `client` on one side. Others reach the old and the new leader.
        let name = ["client", "outside", "outside"][self.world.random_below(3) as usize];
        self.cluster.client_named(name).with_timeout(timeout)
    }

    /// Sends a request to the leader of the masters.
    pub(crate) async fn ask_masters(
        &self,
        request: &MasterRequest,
        timeout: Duration,
    ) -> Result<MasterResponse, Error> {
        let caller = LeaderCaller::new(self.world.env().clone(), self.cluster.transport("client"));
        let masters = ["master-1", "master-2", "master-3"].map(Address::from);
        let group = GroupId::METADATA;
        caller.call("the masters", Service::Master, group, &masters, request, timeout).await
    }

    /// Waits for a random time, so that clients do not work in step.
    pub(crate) async fn pause(&self, longest_millis: u64) {
        self.world.sleep(Duration::from_millis(self.world.random_below(longest_millis))).await;
    }
}

/// Waits until `condition` holds.
pub(crate) async fn eventually(setting: &Setting, what: &str, condition: impl AsyncFn() -> bool) {
    let waited = setting.world.timeout(RECOVERY, async {
        while !condition().await {
            setting.world.sleep(Duration::from_millis(20)).await;
        }
    });
    assert!(waited.await.is_ok(), "{what}: not reached within {RECOVERY:?}");
}

/// Fails on an error that no fault can cause. Otherwise a part whose requests are all refused would
/// pass, and prove nothing.
pub(crate) fn assert_no_mistake(error: &Error) {
    let is_mistake = error.code() == Code::InvalidArgument
        || matches!(
            error,
            Error::NotReady { .. } | Error::Moved { .. } | Error::Resharded | Error::Unclaimed
        );
    assert!(!is_mistake, "a valid request is refused: {error:?}");
}

/// Inserts documents and returns their ids. Returns `None` if a fault may have left some out.
pub(crate) async fn insert_documents(
    database: &Database,
    documents: Vec<serde_json::Value>,
) -> Option<Vec<DocumentId>> {
    let inserted = database.insert_all(documents).await.inspect_err(assert_no_mistake).ok()?;
    Some(inserted.into_iter().map(|inserted| inserted.id).collect())
}

/// Reads a whole database, after the faults have ended.
pub(crate) async fn all_documents(setting: &Setting, name: &str) -> BTreeMap<DocumentId, Document> {
    let cursor = setting.cluster.client().database(name).find_all().await.expect("finds");
    let documents: Vec<Document> = cursor.try_collect().await.expect("reads");
    documents.into_iter().map(|document| (document.id().clone(), document)).collect()
}

/// The number in a field of a document.
pub(crate) fn number(document: &Document, field: &str) -> u64 {
    let Some(Value::Int(number)) = document.get(field) else { panic!("no {field} in {document}") };
    number as u64
}

/// Makes the page cache drop pages. From then on replicas expect that reads wait for the disk, so a
/// leader plans changes before it proposes them, and other writes can come in between.
async fn fill_cache(cluster: &Cluster) {
    // The three replicas share the cache.
    let documents = cluster.cache_budget_bytes() / 2 / BALLAST_BYTES;
    let document = json!({"text": "x".repeat(BALLAST_BYTES)});
    let ballast = cluster.client().create_database("ballast").await.expect("creates");
    ballast.insert_all(vec![document; documents]).await.expect("inserts");
    cluster.settle(RECOVERY).await.expect("all replicas store it");

    // It would make every snapshot slow.
    cluster.client().delete_database("ballast").await.expect("deletes");
}

fn short_logs() -> RaftConfig {
    RaftConfig {
        snapshot_after: 40,
        keep_entries: 5,
        chunk_bytes: 4 << 10,
        ..RaftConfig::default()
    }
}

/// One seed: clients of several kinds, and faults.
pub(crate) async fn mixed_workload(world: World) {
    let builder = encryption::cluster(&world).masters(3).workers(3).replicas(3);
    // With short logs, replicas that were down get snapshots. With a small cache, pages are read
    // from the disks.
    let has_short_logs = world.random_below(2) == 0;
    let has_full_cache = world.random_below(3) == 0;
    let builder = if has_short_logs { builder.raft(short_logs()) } else { builder };
    let builder = if has_short_logs || has_full_cache { builder.cache_bytes(1) } else { builder };

    // Only with short logs are there page files during the work. A scrub or a request is first.
    let has_flips = has_short_logs && world.random_below(4) > 0;
    let scrub_pause = Duration::from_secs(1 << world.random_below(6));
    // Each scrub takes a checkpoint, and long logs should stay long.
    let builder = builder.scrub_pause(if has_short_logs { scrub_pause } else { 8 * scrub_pause });
    let has_lookups = world.random_below(3) == 0;
    let builder = builder.shards(if has_lookups { lookups::SHARDS } else { 2 });

    // This waits until all groups have the newest level, whose promises the parts check.
    let cluster = builder.start().await.expect("starts without faults");
    if has_full_cache {
        fill_cache(&cluster).await;
    }
    let end = world.env().instant() + WORK;
    let setting = Setting { world: world.clone(), cluster: cluster.clone(), end };

    // Each seed has about half of the parts. So a part may also have the cluster for itself.
    let [has_registers, has_ledgers, has_documents, has_queries, has_holders, has_catalog, changes] =
        [(); 7].map(|()| world.random_below(2) == 0);
    let has_races = world.random_below(2) == 0;
    let [has_claims, has_sweeps] = [(); 2].map(|()| world.random_below(3) == 0);
    let others = [has_ledgers, has_documents, has_races, has_queries, has_holders, has_catalog];
    let nothing_else = !others.contains(&true);

    let registers = if has_registers || nothing_else {
        Some(registers::Registers::start(&setting).await)
    } else {
        None
    };
    let ledgers = if has_ledgers { Some(ledgers::Ledgers::start(&setting).await) } else { None };
    let documents =
        if has_documents { Some(documents::Documents::start(&setting).await) } else { None };
    let races = if has_races { Some(races::Races::start(&setting).await) } else { None };
    let claims = if has_claims { Some(claims::Claims::start(&setting).await) } else { None };
    let sweeps = if has_sweeps { Some(sweeps::Sweeps::start(&setting).await) } else { None };
    let queries = if has_queries { queries::start(&setting).await } else { Vec::new() };
    let has_searches = has_queries && world.random_below(2) == 0;
    let mut searches =
        if has_searches { Some(search::Searches::start(&setting).await) } else { None };
    let lookups = if has_lookups { lookups::start(&setting).await } else { Vec::new() };
    let holders = has_holders.then(|| holders::Holders::start(&setting));
    let catalog = has_catalog.then(|| catalog::Catalog::start(&setting));
    let counter = counter::Counter::start(&setting).await;
    let terms = terms::start(&setting);
    let activity = activity::start(&setting);
    let flips = has_flips.then(|| flips::start(&setting));
    let first_map = members::map(&setting).await;
    // A move or a repair of a replica would end its cursor too.
    let has_slow_reader = !changes && !has_flips && world.random_below(4) == 0;
    let slow_reader = if has_slow_reader { Some(slow_reader::start(&setting).await) } else { None };
    let members = changes.then(|| members::start(&setting));
    let compactions = compactions::start(&setting);
    let secrets = encryption::start(&setting);

    // Some faults last much longer than an election.
    let longest = Duration::from_secs(4 << world.random_below(2));
    world.faults().at_once(1 + world.random_below(3) as usize).longest(longest).start();
    let mut invariants = Invariants::default();
    while !setting.is_over() {
        invariants.check(&cluster).await.expect("holds at every moment");
        world.sleep(Duration::from_millis(500)).await;
    }

    // Clients that wait for an answer get one after the faults.
    let mut settled = world.settle(RECOVERY).await;
    // A flip in a replica that knows no other yet ends its worker, perhaps only after the faults.
    if settled.is_err() && has_flips && cluster.nodes().await.iter().any(|node| !node.running) {
        settled = world.settle(RECOVERY).await;
    }
    if let Err(error) = settled {
        let problems = cluster.client().status().await.map(|status| status.problems);
        panic!("it does not work again after the faults: {error}: {problems:?}");
    }
    for task in queries
        .into_iter()
        .chain(searches.iter_mut().flat_map(|searches| std::mem::take(&mut searches.clients)))
        .chain(lookups)
        .chain(members)
        .chain(compactions)
        .chain(secrets)
        .chain(slow_reader)
        .chain([terms, activity])
    {
        task.await.expect("no client panics");
    }
    // A write that its client gave up may be applied until now.
    world.sleep(Duration::from_secs(2)).await;
    cluster.settle(RECOVERY).await.expect("settles");

    if let Some(flips) = flips {
        flips::judge(&setting, flips, scrub_pause).await;
    }
    encryption::judge(&setting).await;
    counter.judge(&setting).await;
    if let Some(registers) = registers {
        registers.judge(&setting).await;
    }
    if let Some(ledgers) = ledgers {
        ledgers.judge(&setting).await;
    }
    if let Some(documents) = documents {
        documents.judge(&setting).await;
    }
    if let Some(races) = races {
        races.judge(&setting).await;
    }
    if let Some(claims) = claims {
        claims.judge(&setting).await;
    }
    if let Some(sweeps) = sweeps {
        sweeps.judge(&setting).await;
    }
    if let Some(holders) = holders {
        holders.judge().await;
    }
    if let Some(catalog) = catalog {
        catalog.judge(&setting).await;
    }
    if has_queries {
        queries::judge(&setting).await;
    }
    if let Some(searches) = searches {
        searches.judge(&setting).await;
    }
    if changes {
        members::judge(&setting, &first_map).await;
    }

    cluster.settle(RECOVERY).await.expect("settles");
    invariants.check(&cluster).await.expect("holds afterwards");
    check_trees(&cluster).await.expect("every index has the entries of its documents");
}

/// A few seeds of the mixed workload. `scripts/simulate` runs many.
#[test]
fn promises_hold_under_random_faults() {
    let report = simulate(1..=8, mixed_workload);
    // With `PSDB_SEED`, only one seed runs.
    let is_varied = report.seeds == 1 || report.fired.len() > 4;
    assert!(is_varied, "only a few classes of faults have happened:\n{report}");
}

/// In 641 a log fails while nothing waits for it. In 837 all other replicas of a shard are replaced
/// while one is down. In 520 a page flips before its first checkpoint. In 951 the checkpoint of a
/// scrub fails in an idle group. In 981 a page flips at the place that a compaction has left.
#[test]
fn seeds_that_found_faults_pass() {
    simulate([225, 520, 641, 837, 951, 981], mixed_workload);
}

/// Two runs of a seed are equal in every message, and different seeds have different runs.
#[test]
fn one_seed_has_one_run() {
    let seeds = [1, 1, 2, 2, 3, 3];
    let sums: Vec<u32> = each_seed(seeds, mixed_workload)
        .map(|run| {
            assert_eq!(run.failure, None);
            run.checksum
        })
        .collect();
    assert!(sums.chunks(2).all(|pair| pair[0] == pair[1]), "equal seeds differ: {sums:?}");
    assert!(sums[0] != sums[2] && sums[2] != sums[4], "different seeds are equal: {sums:?}");
}

/// Clocks that jump right after the start of a cluster do not end a lease.
#[test]
fn the_first_lease_does_not_depend_on_clocks() {
    simulate([225], |world| async move {
        let cluster = world.cluster().start().await.expect("starts");
        let _held = cluster.client().lock("first").acquire().await.expect("it is free");
        for node in cluster.nodes().await {
            cluster.set_clock_ahead(&node.name, Duration::from_hours(1)).await.expect("exists");
        }
        assert!(cluster.new_client().lock("first").acquire().await.is_err(), "it has two holders");
    });
}
