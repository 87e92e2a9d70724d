//! The rows that show what the feed costs writers: on beside off, and off beside another server.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use psdb::client::Retention;
use psdb::{Cluster, Database};
use psdb_benches::{Options, Report, Servers, in_tasks, scratch, with_commas};
use serde_json::json;
use tempfile::TempDir;

use crate::in_psdb::SHARDS;
use crate::item::{DATABASE, Item, id, new_numbers};
use crate::turns::{Cost, Rounds, take_turns};

const BASELINE_VARIABLE: &str = "PSDB_BASELINE_SERVER";
const ROUND_TIME: Duration = Duration::from_millis(500);
const BULK_DOCUMENTS: u64 = 1_000;

/// Each has its number of writers. Updates come first, while all databases have the same size.
const ROWS: [(Operation, usize); 5] = [
    (Operation::Update, 1),
    (Operation::Update, 64),
    (Operation::Insert, 1),
    (Operation::Insert, 64),
    (Operation::BulkInsert, 1),
];
const PLACES: [Place; 2] = [Place::Servers, Place::Embedded];

const COLUMNS: &str = "\
| documents written | feed | per second | range of rounds | CPU-µs | ÷ feed off |
|---|---|---:|---:|---:|---:|";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Update,
    Insert,
    BulkInsert,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Servers,
    Embedded,
}

/// What is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Setting {
    On,
    Off,
    /// Another build of the server, without a feed.
    Baseline,
}

impl Setting {
    pub const ALL: [Setting; 3] = [Setting::On, Setting::Off, Setting::Baseline];

    pub fn name(self) -> &'static str {
        match self {
            Setting::On => "on",
            Setting::Off => "off",
            Setting::Baseline => "baseline",
        }
    }
}

pub fn row_names() -> Vec<String> {
    PLACES.into_iter().flat_map(|place| ROWS.map(|row| name(place, row))).collect()
}

/// Measures the rows that the options choose, and returns the lines of their table.
pub async fn table(server: &Path, options: &Options, report: &mut Report) -> Vec<String> {
    let time = options.round_time(ROUND_TIME);
    let mut lines = vec![COLUMNS.to_owned()];

    for place in PLACES {
        let rows: Vec<_> =
            ROWS.into_iter().filter(|row| options.has_row(&name(place, *row))).collect();
        if rows.is_empty() {
            continue;
        }

        let engines = start_all(place, server, options).await;
        if engines.is_empty() {
            continue;
        }

        for row in rows {
            let begun = Instant::now();
            let round = async |engine: &Engine| engine.round(row, time).await;
            let results = take_turns(&engines, options.rounds(), round).await;
            eprintln!("{}: measured in {:.1?}", name(place, row), begun.elapsed());

            let settings = engines.iter().map(|engine| engine.setting);
            let all: Vec<_> = settings.zip(results.into_iter().map(Rounds)).collect();
            lines.extend(compare(&name(place, row), &all, report));
        }

        for engine in engines {
            engine.check_and_stop().await;
        }
    }

    if lines.len() > 1 {
        report.figure("documents stored for updates", with_commas(options.documents));
    }
    lines
}

/// A database in a cluster of its own.
struct Engine {
    setting: Setting,
    items: Database,
    /// The numbers of the documents that updates change.
    stored: Range<u64>,
    host: Host,
}

enum Host {
    Servers(Servers),
    Embedded(Cluster, TempDir),
}

impl Engine {
    async fn start(place: Place, setting: Setting, server: &Path, stored: Range<u64>) -> Engine {
        let (client, host) = match place {
            Place::Servers => {
                let servers = Servers::start(server, SHARDS).await;
                (servers.client.clone(), Host::Servers(servers))
            }
            Place::Embedded => {
                let directory = scratch();
                let cluster = Cluster::open(directory.path()).await.expect("a database");
                (cluster.client(), Host::Embedded(cluster, directory))
            }
        };

        let items = client.create_database(DATABASE).await.expect("a database");
        for first in stored.clone().step_by(BULK_DOCUMENTS as usize) {
            insert_all(&items, first..stored.end.min(first + BULK_DOCUMENTS)).await;
        }
        if setting == Setting::On {
            items.enable_feed(Retention::default()).await.expect("a feed");
        }
        Engine { setting, items, stored, host }
    }

    /// Returns the cost, and how many documents were written.
    async fn round(&self, (operation, writers): (Operation, usize), time: Duration) -> (Cost, u64) {
        let items = self.items.clone();
        let stored = self.stored.clone();
        let work =
            in_tasks(writers, time, move |_| write(items.clone(), operation, stored.clone()));

        let servers = || match &self.host {
            Host::Servers(servers) => servers.cpu_time(),
            Host::Embedded(..) => Duration::ZERO,
        };
        let (cost, calls) = Cost::of(servers, work).await;
        let each = if operation == Operation::BulkInsert { BULK_DOCUMENTS } else { 1 };
        (cost, calls.len() as u64 * each)
    }

    async fn check_and_stop(self) {
        if self.setting == Setting::On {
            let feed = self.items.feed_info().await.expect("an answer").expect("the feed is on");
            assert!(feed.changes > 0, "the feed has recorded writes");
        }
        if let Host::Embedded(cluster, _directory) = self.host {
            cluster.close().await.expect("a close");
        }
    }
}

async fn start_all(place: Place, server: &Path, options: &Options) -> Vec<Engine> {
    let baseline = std::env::var_os(BASELINE_VARIABLE).map(PathBuf::from);
    let stored = new_numbers(options.documents);

    let mut engines = Vec::new();
    for setting in Setting::ALL.into_iter().filter(|setting| options.has_engine(setting.name())) {
        let program = match (setting, place, &baseline) {
            (Setting::Baseline, Place::Servers, Some(program)) => program,
            (Setting::Baseline, ..) => continue,
            _ => server,
        };
        engines.push(Engine::start(place, setting, program, stored.clone()).await);
    }
    engines
}

async fn write(items: Database, operation: Operation, stored: Range<u64>) {
    match operation {
        Operation::Update => {
            // Updates that follow each other change documents that are far apart.
            let number = new_numbers(1).start;
            let target = id(stored.start + number * 7_919 % (stored.end - stored.start));
            items.update_one(&target.into(), &json!({"number": number})).await.expect("an update");
        }
        Operation::Insert => {
            items.insert_one(&Item::new(new_numbers(1).start)).await.expect("an insert");
        }
        Operation::BulkInsert => insert_all(&items, new_numbers(BULK_DOCUMENTS)).await,
    }
}

async fn insert_all(items: &Database, numbers: Range<u64>) {
    items.insert_all(numbers.map(Item::new)).await.expect("all are new");
}

/// Returns the lines of one row, and records its goals.
fn compare(name: &str, all: &[(Setting, Rounds)], report: &mut Report) -> Vec<String> {
    let off = all.iter().find(|(setting, _)| *setting == Setting::Off);
    let line = |(setting, rounds): &(Setting, Rounds)| {
        let ratio = off.map(|(_, off)| rounds.rate().per_second / off.rate().per_second);
        match (setting, ratio) {
            (Setting::On, Some(ratio)) => report.at_least(&format!("{name}: on ÷ off"), ratio, 0.8),
            (Setting::Baseline, Some(ratio)) => {
                report.at_least(&format!("{name}: off ÷ baseline"), ratio.recip(), 1.0);
            }
            _ => {}
        }

        let ratio = ratio.map(|ratio| format!("{ratio:.2}")).unwrap_or_default();
        format!("| {name} | {} | {} | {ratio} |", setting.name(), rounds.cells())
    };
    all.iter().map(line).collect()
}

fn name(place: Place, (operation, writers): (Operation, usize)) -> String {
    let place = if place == Place::Servers { "servers" } else { "embedded" };
    let operation = match operation {
        Operation::Update => "update",
        Operation::Insert => "insert",
        Operation::BulkInsert => "bulk insert",
    };
    format!("{place}, {operation}, {writers} writer{}", if writers == 1 { "" } else { "s" })
}
