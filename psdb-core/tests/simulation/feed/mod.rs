//! Proves that the change feed keeps its promises under random faults, on the stage of the
//! transactions. Most seeds keep all events, and one reader that receives them all is the model for
//! the others.
//!
//! | part | promise |
//! |---|---|
//! | `writers` | the feed has each acknowledged write, no refused one, and whole transactions |
//! | `readers` | a token continues exactly, on any client and with any filter; snapshots and live queries end equal to the database |
//! | `past` | `since`, `history`, and copies and undo by time and by token agree with the events |
//! | `gaps` | with a tiny retention, or a feed that is switched off, a reader gets everything or an error |
//! | `checker` | the checker finds each kind of violation |

mod checker;
mod gaps;
mod past;
mod readers;
mod writers;

use std::time::Duration;

use futures_util::future::{OptionFuture, join, join_all, join3, join5};
use psdb_core::client::{Expiry, Retention};
use psdb_core::testing::feed::{Reading, Violation, check};
use psdb_core::testing::simulation::each_seed;
use psdb_core::world::FaultClass;
use psdb_core::{Document, DocumentId, ShardId, World, simulate};

use crate::all_documents;
use crate::transactions::stage::{SHARDS, Stage, WORKERS};
use past::Past;
use readers::Readers;
use writers::Writers;

/// How long the clients work, in virtual time.
const WORK: Duration = Duration::from_secs(10);
const ITEMS: &str = "items";
/// Only transactions write this database.
const OTHERS: &str = "others";
const DATABASES: [&str; 2] = [ITEMS, OTHERS];
const COLOURS: u64 = 3;

type Received = Reading<DocumentId, Document>;

/// The clients of one seed.
struct Clients<'a> {
    stage: &'a Stage,
    writers: Writers<'a>,
    readers: Readers<'a>,
    /// The token of the items before their first write.
    start: String,
    start_of_others: String,
}

/// One seed: writers, readers and faults.
pub(crate) async fn feed_workload(world: World) {
    let stage = Stage::start_for(world, WORK).await;
    let clients = Clients::create(&stage).await;
    if stage.one_in(4) {
        Box::pin(gaps::run(&clients)).await;
    } else {
        Box::pin(clients.keep_all_events()).await;
    }
    stage.end().await;
}

/// Writers and readers of feeds that keep all events.
pub(crate) async fn run_with_all_events(stage: &Stage) {
    Box::pin(Clients::create(stage).await.keep_all_events()).await;
}

/// Creates a database with a feed, and returns its first token.
async fn create(stage: &Stage, name: &str, shards: u32) -> String {
    let database = stage.client().create_database(name).shards(shards).await.expect("creates");
    database.enable_feed(Retention::default()).await.expect("switches it on");
    database.watch().await.expect("watches").token().expect("it has no snapshot")
}

/// Sets the clock of each worker ahead by less than this.
async fn skew_clocks(stage: &Stage, limit_millis: u64) {
    for worker in WORKERS.into_iter().filter(|_| !stage.is_embedded) {
        let ahead = Duration::from_millis(stage.below(limit_millis));
        stage.setting.cluster.set_clock_ahead(worker, ahead).await.expect("it exists");
    }
}

#[track_caller]
fn assert_holds(reader: &str, checked: Result<(), Violation>) {
    checked.unwrap_or_else(|violation| panic!("{reader}: {violation}"));
}

impl<'a> Clients<'a> {
    async fn create(stage: &'a Stage) -> Self {
        Clients {
            stage,
            writers: Writers::new(stage),
            readers: Readers::new(stage),
            start: create(stage, ITEMS, SHARDS - u32::from(stage.one_in(4))).await,
            start_of_others: create(stage, OTHERS, SHARDS).await,
        }
    }

    async fn keep_all_events(&self) {
        let Clients { stage, writers, readers, start, start_of_others } = self;
        let has_close_clocks = stage.one_in(2);
        if has_close_clocks {
            stage.forbid(FaultClass::ClockStep);
            skew_clocks(stage, [1, 20, 1_000][stage.below(3) as usize]).await;
        }

        let ((), whole, hops, copies, histories) = join5(
            self.write(async {}),
            readers.rest(ITEMS, start),
            readers.hop(start),
            readers.copy_without_gaps(),
            past::ask_for_histories(self),
        )
        .await;
        let items = all_documents(&stage.setting, ITEMS).await;
        assert_holds(ITEMS, check(&whole.received(), &items));
        writers.judge(ITEMS, &whole.received());
        readers::judge_parts("a reader that resumes", &whole, &hops);
        copies.judge(&items);

        let past = Past::new(self, &whole, has_close_clocks);
        let others = readers.rest(OTHERS, start_of_others);
        // Times, history and undo end at a resharding.
        let since = OptionFuture::from((!stage.reshards).then(|| past.judge_since(3)));
        let (others, (), _) = join3(others, readers.resume_late(&whole), since).await;
        assert_holds(
            OTHERS,
            check(&others.received(), &all_documents(&stage.setting, OTHERS).await),
        );
        writers.judge(OTHERS, &others.received());

        if !stage.reshards {
            past.judge_histories(&histories);
            past.judge_copy().await;
            past.judge_undo().await;
        }
        println!("feed: {} batches, {} resumptions", whole.batches.len(), hops.len());
    }

    /// Writes under faults, and runs `beside` once. Then tells the readers that no event follows.
    async fn write(&self, beside: impl Future<Output = ()>) {
        let Clients { stage, writers, readers, .. } = self;
        let items = stage.client().database(ITEMS);
        let has_expiry = stage.one_in(2);
        if has_expiry {
            items.set_expiry(Expiry::at("expires")).await.expect("sets it");
        }

        let beside = async {
            let clears = OptionFuture::from(stage.one_in(3).then(|| writers.clear_sometimes()));
            join3(clears, self.move_replicas(), beside).await;
        };
        let work = async |_, client| writers.write_once(&client).await;
        Box::pin(stage.under_faults(work, beside)).await;

        if has_expiry {
            items.drop_expiry().await.expect("drops it");
        }
        readers.finish();
    }

    /// In some seeds, moves replicas and leaders to a new worker. A fault may prevent each step.
    async fn move_replicas(&self) {
        let stage = self.stage;
        if stage.is_embedded || !stage.one_in(5) {
            return;
        }
        stage.setting.pause(3_000).await;
        drop(stage.setting.cluster.add_worker("worker-4").await);
        while stage.next_turn().await {
            let shard = ShardId(stage.below(SHARDS.into()) as u32);
            let client = stage.setting.new_client();
            drop(client.move_shard(shard, WORKERS[stage.below(3) as usize], "worker-4").await);
            stage.setting.pause(2_000).await;
            drop(client.move_leader(Some(shard), "worker-4").await);
        }
    }
}

/// A few seeds. `scripts/simulate` runs many. In 34 and 44 a worker loses the moment with which a
/// reader begins. In 580 only a removed leader has the entry that removes it, and others restart.
#[test]
fn feeds_hold_under_random_faults() {
    simulate([1, 2, 3, 4, 34, 44, 580], feed_workload);
}

/// Clocks differ and messages are late, so the times of a shard are not in the order of its
/// records, and a clear has a different time on each shard. A time still names one place.
#[test]
fn a_time_cuts_no_transaction_and_no_clear() {
    simulate(1..=4, |world| async {
        let stage = Stage::start_for(world, Duration::from_secs(2)).await;
        let clients = Clients::create(&stage).await;
        skew_clocks(&stage, 200).await;
        stage.setting.cluster.delay(Duration::from_millis(5));
        let write = async |_| {
            while !stage.setting.is_over() {
                clients.writers.write_once(&stage.client()).await.expect("writes");
                stage.setting.pause(40).await;
            }
        };
        join(join_all((0..8).map(write)), clients.writers.clear_sometimes()).await;
        clients.readers.finish();

        let whole = clients.readers.rest(ITEMS, &clients.start).await;
        let past = Past::new(&clients, &whole, true);
        past.judge_since(40).await;
        for _ in 0..6 {
            past.judge_copy().await;
        }
        past.judge_undo().await;
    });
}

/// Two runs of a seed are equal in every message.
#[test]
fn one_seed_has_one_run() {
    let runs: Vec<_> = each_seed([1, 1], feed_workload).collect();
    assert_eq!(runs[0], runs[1]);
}
