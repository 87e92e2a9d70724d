//! Proves that the cure for a full disk works. PSDB itself fills its disks, and then gets random
//! deletions, restarts and more documents. No node ever ends, each start succeeds, the documents
//! are those of a model, and in the end writes are accepted again.
//!
//! `PSDB_DISK_SEEDS=1..200` runs other seeds.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::client::{Expiry, InsertManyError, Retention};
use psdb_core::cluster::invariants::check_trees;
use psdb_core::env::{Env, SimDisk};
use psdb_core::internal::env::{Disk, OpenMode, random};
use psdb_core::{Cluster, Database, DocumentId, Error, Outcome, Timestamp};
use serde_json::{Value, json};

use crate::disk_full::limit_disk;
use crate::eventually;
use crate::support::keys::key;
use crate::support::noise::noise;

/// The size of each disk. Its reserve is 1.5 MiB.
const CAPACITY: u64 = 24 << 20;
const SEEDS: Range<u64> = 0..4;
const STEPS: usize = 10;
/// The sizes of batches of inserts. After each refusal the next one is used.
const BATCHES: [u64; 5] = [100, 100, 50, 20, 5];
/// When every fifth document expires, counted from the start.
const LIFETIME: Duration = Duration::from_secs(150);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Embedded,
    Workers(u32),
}

struct Run {
    /// Names the run and its steps in failures.
    story: String,
    shape: Shape,
    cluster: Cluster,
    disks: Vec<(String, SimDisk)>,
    /// Decides the steps. The cluster has its own randomness.
    dice: Env,
    cache_bytes: u64,
    has_feed: bool,
    has_index: bool,
    /// When documents expire, until they have.
    ends: Option<Timestamp>,
    /// The numbers of the documents that exist.
    model: BTreeSet<u64>,
    next: u64,
}

fn id(n: u64) -> DocumentId {
    format!("{n:07}").into()
}

fn kib_in(disk: &SimDisk, folder: &Path) -> u64 {
    let length =
        |name: String| disk.open(&folder.join(name), OpenMode::Read).and_then(|it| it.len());
    disk.list(folder).expect("it is there").into_iter().flat_map(length).sum::<u64>() >> 10
}

fn is_full(error: &Error) -> bool {
    match error {
        Error::PartlyDone { cause, .. } => is_full(cause),
        // A leader whose disk has just filled votes no, and hands over.
        Error::Unavailable { outcome, .. } => *outcome == Outcome::NotApplied,
        error => matches!(error, Error::DiskFull { .. }),
    }
}

impl Run {
    /// The lowest bits of the seed choose a unique index or expiry, a feed, and encryption.
    async fn start(shape: Shape, seed: u64) -> Run {
        let dice = Env::simulated(seed ^ 0x51, SimDisk::new());
        let cache_bytes = [4 << 20, 256 << 20][dice.random_below(2) as usize];
        let mut disks = Vec::new();
        let key = (seed % 8 == 3 || seed % 8 > 4).then(|| key("full")).into_iter();
        let cluster = match shape {
            Shape::Embedded => {
                random::seed_thread(seed);
                let disk = SimDisk::with_seed(seed);
                disk.set_capacity(Some(CAPACITY));
                disks.push(("node-1".to_owned(), disk.clone()));
                let env = key.fold(Env::simulated(seed, disk), Env::with_key);
                Cluster::open_with_cache(env, "/d", cache_bytes).await.expect("opens")
            }
            Shape::Workers(count) => {
                let builder = Cluster::builder().masters(1).workers(count).shards(2).seed(seed);
                let builder = key.fold(builder, psdb_core::ClusterBuilder::key);
                let cluster = builder.cache_bytes(cache_bytes).start().await.expect("starts");
                for name in (1..=count).map(|n| format!("worker-{n}")) {
                    let disk = limit_disk(&cluster, &name, CAPACITY).await;
                    disks.push((name, disk));
                }
                cluster
            }
        };

        let (has_unique, has_feed) = (seed % 2 == 1, seed % 4 == 2);
        let create = cluster.client().create_database("notes").shards(2).index("tags");
        let notes = if has_unique { create.unique("key") } else { create }.await.expect("creates");
        let ends = Timestamp(cluster.env().now().0 + LIFETIME.as_millis() as u64);
        let ends = (!has_unique).then_some(ends);
        if ends.is_some() {
            notes.set_expiry(Expiry::at("ends")).await.expect("sets");
        }
        if has_feed {
            notes.enable_feed(Retention::default()).await.expect("switches on");
        }

        let story = format!("{shape:?}, PSDB_DISK_SEEDS={seed}..{}", seed + 1);
        let (has_index, model, next) = (true, BTreeSet::new(), 0);
        Run {
            story,
            shape,
            cluster,
            disks,
            dice,
            cache_bytes,
            has_feed,
            has_index,
            ends,
            model,
            next,
        }
    }

    fn notes(&self) -> Database {
        self.cluster.client().database("notes")
    }

    fn note(&mut self, step: &str) {
        let sizes = |(node, disk): &(String, SimDisk)| {
            let dir = if self.shape == Shape::Embedded {
                "/d".into()
            } else {
                Path::new("/psdb").join(node)
            };
            let [log, pages] = ["wal", "groups"].map(|folder| kib_in(disk, &dir.join(folder)));
            [log, pages, disk.space(Path::new("/")).expect("has a size").free_bytes >> 10]
        };
        let sizes: Vec<_> = self.disks.iter().map(sizes).collect();
        let count = self.model.len();
        let line = format!("\n{step}: {count} documents; KiB of log, pages and room: {sizes:?}");
        self.story.push_str(&line);
    }

    /// The result of a call that has to succeed.
    async fn must<T>(&self, result: Result<T, Error>) -> T {
        self.check_nodes().await;
        result.unwrap_or_else(|error| panic!("{}\n{error}", self.story))
    }

    async fn check_nodes(&self) {
        for (node, _) in &self.disks {
            let failure = self.cluster.failure(node).await.expect("exists");
            assert_eq!(failure, None, "{}\n{node} has ended", self.story);
        }
    }

    fn document(&self, n: u64) -> Value {
        let tags = [(); 2].map(|()| self.dice.random_below(1 << 30));
        // Pages compress to any size from a half to the whole.
        let length = if n % 97 == 1 { 20_000 } else { 1_500 };
        let text = format!("{:length$}", noise(length - length * (n as usize / 7 % 5) / 8));
        let ends = self.ends.filter(|_| n.is_multiple_of(5)).map(|ends| ends.to_string());
        json!({"_id": id(n).as_str(), "n": n, "key": n, "tags": tags, "ends": ends, "text": text})
    }

    /// Inserts documents until they are refused, also after pauses in which the nodes tidy up.
    async fn fill(&mut self, pause: Duration) {
        self.note("fill");
        let mut refusals = 0;
        loop {
            let numbers = self.next..self.next + BATCHES[refusals];
            self.next = numbers.end;
            let documents: Vec<Value> = numbers.clone().map(|n| self.document(n)).collect();
            let results = InsertManyError::results_of(self.notes().insert_many(documents).await);
            let results = results.unwrap_or_else(|error| vec![Err(error)]);
            let mut is_refused = false;
            for (n, result) in numbers.clone().zip(results) {
                match result {
                    Ok(_) => drop(self.model.insert(n)),
                    Err(error) if is_full(&error) => is_refused = true,
                    failed => drop(self.must(failed).await),
                }
            }

            if is_refused {
                self.learn(numbers).await;
                refusals += 1;
                if refusals == BATCHES.len() {
                    return;
                }
                self.cluster.env().sleep(pause).await;
            }
        }
    }

    /// Finds out which of these documents exist, after a call that was refused in part.
    async fn learn(&mut self, numbers: Range<u64>) {
        let filter = format!("lambda d: {} <= d['n'] < {}", numbers.start, numbers.end);
        self.model.retain(|n| !numbers.contains(n));
        let found = self.read(&filter).await;
        self.model.extend(found);
    }

    async fn read(&self, filter: &str) -> BTreeSet<u64> {
        let mut cursor = self.must(self.notes().find(filter).await).await;
        let mut found = BTreeSet::new();
        while let Some(document) = cursor.next().await {
            let document = document.unwrap_or_else(|error| panic!("{}\n{error}", self.story));
            found.insert(document.id().as_str().parse().expect("is a number"));
        }
        found
    }

    fn some(&self, count: usize) -> Vec<DocumentId> {
        let pick = |_| self.model.range(self.dice.random_below(self.next)..).next().copied();
        (0..count).filter_map(pick).collect::<BTreeSet<u64>>().into_iter().map(id).collect()
    }

    fn forget(&mut self, ids: &[DocumentId]) {
        for id in ids {
            self.model.remove(&id.as_str().parse().expect("is a number"));
        }
    }

    /// A feed may refuse deletions. Then each of the cures has to work.
    async fn cure_feed(&mut self) {
        let ids = self.some(1);
        let Some(id) = ids.first() else { return };
        match self.notes().delete_one(id).await {
            Err(error @ Error::DiskFull { .. }) => {
                assert!(error.to_string().contains("feed"), "{}\n{error}", self.story);
            }
            deleted => {
                self.must(deleted).await;
                self.forget(&ids);
            }
        }
        self.restart().await;

        self.note("lower the retention");
        let retention = Retention { bytes: 1 << 20, ..Retention::default() };
        self.must(self.notes().enable_feed(retention).await).await;
        self.takes_writes().await;

        self.fill(Duration::from_secs(2)).await;
        self.note("switch the feed off");
        self.must(self.notes().disable_feed().await).await;
        self.has_feed = false;
    }

    async fn step(&mut self) {
        let notes = self.notes();
        match self.dice.random_below(10) {
            0 | 1 => self.delete_scattered().await,
            2 => {
                self.note("delete a range");
                let from = self.dice.random_below(self.next);
                let filter = format!("lambda d: {from} <= d['n'] < {from} + 700");
                self.must(notes.delete_many(&filter).await).await;
                self.model.retain(|n| !(from..from + 700).contains(n));
            }
            3 => {
                self.note("delete one after the other");
                let ids = self.some(300);
                for id in &ids {
                    self.must(notes.delete_one(id).await).await;
                }
                self.forget(&ids);
            }
            4 => {
                self.note("delete from many clients at once");
                let ids = self.some(200);
                let delete = async |id| {
                    self.cluster.new_client().database("notes").delete_one(id).await.map(drop)
                };
                for deleted in join_all(ids.iter().map(delete)).await {
                    self.must(deleted).await;
                }
                self.forget(&ids);
            }
            5 => self.delete_in_transactions().await,
            6 if self.has_index => {
                self.note("drop an index");
                self.must(notes.drop_index("tags").await).await;
                self.has_index = false;
            }
            7 => self.fill(Duration::from_secs(2)).await,
            _ => self.restart().await,
        }
    }

    async fn delete_scattered(&mut self) {
        let one_in = 4 + self.dice.random_below(8);
        let rest = self.dice.random_below(one_in);
        self.note(&format!("delete one in {one_in}"));
        let filter = format!("lambda d: d['n'] % {one_in} == {rest}");
        self.must(self.notes().delete_many(&filter).await).await;
        self.model.retain(|n| n % one_in != rest);
    }

    /// A transaction cannot be divided, so a large one may be refused.
    async fn delete_in_transactions(&mut self) {
        self.note("delete in transactions");
        let notes = self.notes();
        for count in [4, 4, 4, 600, 4, 4, 4] {
            let ids = self.some(count);
            let client = self.cluster.client();
            let deleted = client.transaction(async |tx| {
                for id in &ids {
                    notes.within(&tx).delete_one(id).await?;
                }
                Ok(())
            });
            match deleted.await {
                Err(Error::DiskFull { .. }) if count > 4 => {}
                deleted => {
                    self.must(deleted).await;
                    self.forget(&ids);
                }
            }
        }
    }

    async fn expire(&mut self) {
        let Some(ends) = self.ends.take() else { return };
        self.note("expire");
        let env = self.cluster.env();
        let left = ends.0.checked_sub(env.now().0).expect("the steps before take less time");
        env.sleep(Duration::from_millis(left)).await;
        self.model.retain(|n| !n.is_multiple_of(5));
        eventually(&self.cluster, &self.story, || async {
            let counted = self.notes().count("lambda d: d['n'] >= 0").await;
            self.must(counted).await.count == self.model.len() as u64
        })
        .await;
    }

    async fn restart(&mut self) {
        let is_clean = self.dice.random_below(2) == 0;
        self.note("restart");
        self.check_nodes().await;
        if self.shape == Shape::Embedded {
            let disk = &self.disks[0].1;
            if !is_clean {
                disk.power_loss(self.dice.random_u64());
            }
            let closed = self.cluster.close().await;
            assert!(closed.is_ok() || !is_clean, "{}\n{closed:?}", self.story);
            return self.reopen().await;
        }

        let one = self.dice.random_below(self.disks.len() as u64) as usize;
        let nodes = if is_clean { &self.disks[one..=one] } else { &self.disks[..] };
        for (node, _) in nodes {
            self.cluster.crash(node).await.expect("exists");
        }
        for (node, _) in nodes {
            let started = self.cluster.restart(node).await;
            started.unwrap_or_else(|error| panic!("{}\n{error}", self.story));
        }
        // A replica whose disk is fuller than those of the majority stays behind.
        let _may_be_behind = self.cluster.settle(Duration::from_secs(5)).await;
    }

    /// Opens the embedded database again.
    async fn reopen(&mut self) {
        self.note("open");
        let env = self.cluster.env().with_disk(Arc::new(self.disks[0].1.clone()));
        let opened = Cluster::open_with_cache(env, "/d", self.cache_bytes).await;
        self.cluster = opened.unwrap_or_else(|error| panic!("{}\n{error}", self.story));
    }

    /// Removes most documents. Then writes are accepted, and the data are sound.
    async fn recovers(&mut self, kept_one_in: u64) {
        self.empty(kept_one_in).await;
        self.takes_writes().await;
        self.restart().await;
        self.check_documents().await;
        let checked = check_trees(&self.cluster).await;
        checked.unwrap_or_else(|damage| panic!("{}\n{damage}", self.story));
        self.note("end");
        println!("{}", self.story);
    }

    /// Deleting keeps one document in `kept_one_in`.
    async fn empty(&mut self, kept_one_in: u64) {
        let client = self.cluster.client();
        match self.dice.random_below(3) {
            0 => {
                self.note("clear");
                self.must(client.clear_database("notes").await).await;
                self.model.clear();
            }
            1 => {
                self.note("delete the database");
                self.must(client.delete_database("notes").await).await;
                self.must(client.create_database("notes").shards(2).await).await;
                self.model.clear();
            }
            _ => {
                self.note("delete most documents");
                let filter = format!("lambda d: d['n'] % {kept_one_in} != 3");
                self.must(self.notes().delete_many(&filter).await).await;
                self.model.retain(|n| n % kept_one_in == 3);
            }
        }
    }

    /// Waits until documents of twice the reserve have been accepted.
    async fn takes_writes(&mut self) {
        self.note("write again");
        let document = json!({"n": -1, "text": "x".repeat(100_000)});
        for _ in 0..30 {
            eventually(&self.cluster, &self.story, || async {
                match self.notes().insert_one(&document).await {
                    Err(error) if is_full(&error) => false,
                    inserted => self.must(inserted).await.version == 1,
                }
            })
            .await;
        }
    }

    async fn check_documents(&self) {
        let found = self.read("lambda d: d['n'] >= 0").await;
        let wrong: Vec<_> = found.symmetric_difference(&self.model).take(10).collect();
        assert!(wrong.is_empty(), "{}\nwrong documents: {wrong:?}", self.story);
    }
}

async fn run(shape: Shape, seed: u64) {
    let mut run = Run::start(shape, seed).await;
    run.fill(Duration::from_secs(12)).await;
    if run.has_feed {
        run.cure_feed().await;
    }

    run.expire().await;
    run.fill(Duration::from_secs(2)).await;
    run.delete_scattered().await;
    for _ in 0..STEPS {
        run.step().await;
    }
    run.restart().await;
    run.check_documents().await;
    run.recovers(10).await;
}

/// Each seed has its own runtime, so that it runs alone as it does among others.
fn run_seeds(shape: Shape) {
    let seeds = std::env::var("PSDB_DISK_SEEDS").map_or(SEEDS, |text| {
        let (from, to) = text.split_once("..").expect("PSDB_DISK_SEEDS is FROM..TO");
        from.parse().expect("is a number")..to.parse().expect("is a number")
    });
    for seed in seeds {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().start_paused(true).build().expect("builds").block_on(run(shape, seed));
    }
}

#[test]
fn an_embedded_database_recovers_from_its_full_disk() {
    run_seeds(Shape::Embedded);
}

#[test]
fn one_worker_recovers_from_its_full_disk() {
    run_seeds(Shape::Workers(1));
}

#[test]
fn three_replicas_recover_from_their_full_disks() {
    run_seeds(Shape::Workers(3));
}

/// The index entries of a few documents are far apart, and take several times the reserve.
#[tokio::test(start_paused = true)]
async fn documents_with_many_more_index_entries_than_the_others_are_deleted() {
    for expires in [false, true] {
        let mut run = Run::start(Shape::Embedded, 12).await;
        run.cluster.close().await.expect("closes");
        run.cache_bytes = 4 << 20;
        run.reopen().await;
        let (notes, ends) = (run.notes(), run.ends.map(|ends| ends.to_string()));
        for _ in 0..500 {
            let tag = |_| format!("{:0100}", run.dice.random_u64());
            let tags: Vec<String> = (0..40).map(tag).collect();
            run.must(notes.insert_one(&json!({"n": -2, "tags": tags, "ends": ends})).await).await;
        }
        run.fill(Duration::from_secs(2)).await;

        if expires {
            run.expire().await;
        } else {
            run.must(notes.delete_many("lambda d: d['n'] == -2").await).await;
        }
        assert_eq!(run.must(notes.count("lambda d: d['n'] == -2").await).await.count, 0);
        run.recovers(10).await;
    }
}

/// Release 0.1.2 ended in a checkpoint that had filled the disk to the last byte, with deletions in
/// its log that copy more pages than the disk can ever take.
#[tokio::test(start_paused = true)]
async fn a_directory_whose_checkpoint_cannot_fit_starts_reads_and_deletes() {
    for seed in [0, 4, 8] {
        let mut run = Run::start(Shape::Embedded, seed).await;
        run.must(run.notes().drop_expiry().await).await;
        run.fill(Duration::from_secs(2)).await;
        run.cluster.close().await.expect("closes");

        // The deletions are logged while the disk is larger.
        let disk = run.disks[0].1.clone();
        disk.set_capacity(None);
        run.cache_bytes = 256 << 20;
        run.reopen().await;
        run.delete_scattered().await;
        disk.power_loss(seed);
        let _has_no_power = run.cluster.close().await;

        disk.set_capacity(Some(CAPACITY));
        disk.remove(Path::new("/d/kept")).expect("it is there");
        let file = disk.open(Path::new("/d/groups/g1.psdb"), OpenMode::Write).expect("opens");
        let rest = vec![1; disk.space(Path::new("/")).expect("has a size").free_bytes as usize];
        file.write_at(&rest, file.len().expect("has a length")).expect("it fits");
        file.sync().expect("syncs");
        drop(file);

        for _ in 0..3 {
            run.reopen().await;
            run.check_documents().await;
            let ids = run.some(5);
            for id in &ids {
                run.must(run.notes().delete_one(id).await).await;
            }
            run.forget(&ids);
            run.cluster.close().await.expect("closes");
        }
        run.reopen().await;
        // What is left has to fit into the reserve.
        run.recovers(100).await;
    }
}
