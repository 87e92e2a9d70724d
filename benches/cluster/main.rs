//! Measures single inserts, updates and reads: a cluster of processes beside etcd, and an embedded
//! database beside SQLite. `etcd` has to be installed.
//!
//! In each round every engine starts with new files, and runs alone.
//!
//! `--quick` measures one round. With `--long` each row takes 10 s, not 2 s. `--check` exits with 1
//! when a goal is missed. The last line is `goals met: N of M`. Other arguments select the rows
//! that contain one of them, for a profile: `'insert | 256 | PSDB |'`. Only full runs write
//! their section of `docs/benchmarks/cluster.md`.

mod engines;
mod load;
mod picture;

use std::path::Path;
use std::time::Duration;

use engines::{Engine, Kind};
use load::Operation::{self, Get, Insert, Update};
use psdb_benches::{
    Etcd, Measured, Report, benchmark_page, psdb_server, unless_stopped, written_bytes_each,
};

const COLUMNS: &str = "\
| operation | clients | engine | per second | p50 µs | p99 µs | p99.9 µs | CPU-µs, servers | CPU-µs, clients | bytes written |
|---|---:|---|---:|---:|---:|---:|---:|---:|---:|";

const CLUSTERS: [Kind; 3] = [Kind::Psdb, Kind::Gateway, Kind::Etcd];
const LIBRARIES: [Kind; 2] = [Kind::Embedded, Kind::Sqlite];

/// The least rate of PSDB, as a multiple of the rate of its rival.
const GOALS: [(Operation, usize, Kind, Kind, f64); 10] = [
    (Insert, 1, Kind::Psdb, Kind::Etcd, 1.5),
    (Insert, 64, Kind::Psdb, Kind::Etcd, 2.5),
    (Insert, 256, Kind::Psdb, Kind::Etcd, 3.0),
    (Update, 256, Kind::Psdb, Kind::Etcd, 4.0),
    (Get, 256, Kind::Psdb, Kind::Etcd, 10.0),
    (Insert, 64, Kind::Gateway, Kind::Etcd, 1.5),
    (Update, 64, Kind::Gateway, Kind::Etcd, 1.5),
    (Insert, 1, Kind::Embedded, Kind::Sqlite, 1.2),
    (Insert, 16, Kind::Embedded, Kind::Sqlite, 6.0),
    (Get, 1, Kind::Embedded, Kind::Sqlite, 1.5),
];

/// One line of the table.
struct Row {
    operation: Operation,
    clients: usize,
    kind: Kind,
    rounds: Vec<Measured>,
}

impl Row {
    fn name(&self) -> String {
        format!("| {} | {} | {} |", self.operation.name(), self.clients, self.kind.name())
    }

    fn median(&self) -> Measured {
        let mut rounds = self.rounds.clone();
        rounds.sort_unstable_by(|a, b| a.per_second.total_cmp(&b.per_second));
        rounds[rounds.len() / 2]
    }

    fn line(&self) -> String {
        let Measured { per_second, p50, p99, p999, servers_micros, clients_micros, .. } =
            self.median();
        let times = [p50, p99, p999].map(|time| format!("{:.0}", time.as_secs_f64() * 1e6));
        let times = times.join(" | ");

        let servers = CLUSTERS.contains(&self.kind).then(|| format!("{servers_micros:.1}"));
        let cpu = format!("{} | {clients_micros:.1}", servers.unwrap_or_default());
        let writes = self.operation != Get && self.kind != Kind::Echo;
        let written = writes.then(|| written_bytes_each(&self.rounds));
        let written = written.unwrap_or_default();

        format!("{} {per_second:.0} | {times} | {cpu} | {written} |", self.name())
    }
}

#[tokio::main]
async fn main() {
    let (flags, selected): (Vec<String>, Vec<String>) =
        std::env::args().skip(1).partition(|argument| argument.starts_with("--"));
    let has = |wanted: &str| flags.iter().any(|flag| flag == wanted);
    let rounds = if has("--quick") { 1 } else { 3 };
    let time = Duration::from_secs(if has("--long") { 10 } else { 2 });

    let etcd = Etcd::version().expect("etcd is installed; Debian has it as etcd-server");
    let server = psdb_server();
    let mut rows = all_rows();
    rows.retain(|row| selected.is_empty() || selected.iter().any(|part| row.name().contains(part)));
    unless_stopped(measure(&mut rows, rounds, time, &server)).await;

    let lines: Vec<String> = rows.iter().map(Row::line).collect();
    let table = format!("{COLUMNS}\n{}\n", lines.join("\n"));
    println!("{table}");
    let mut report = goals(&rows);
    report.rival(etcd);
    report.rival(format!("SQLite {}", rusqlite::version()));
    report.print_goals();

    if !has("--quick") && !has("--long") && selected.is_empty() {
        report.write_section("cluster.md", "cluster", &table);
        std::fs::write(benchmark_page("cluster.svg"), picture_of(&rows)).expect("a picture");
    }

    let (met, all) = report.met();
    println!("goals met: {met} of {all}");
    if has("--check") && met < all {
        std::process::exit(1);
    }
}

fn all_rows() -> Vec<Row> {
    let mut rows = Vec::new();
    let mut add = |operations: &[Operation], clients: &[usize], kinds: &[Kind]| {
        for &operation in operations {
            for &clients in clients {
                let row = |&kind| Row { operation, clients, kind, rounds: Vec::new() };
                rows.extend(kinds.iter().map(row));
            }
        }
    };
    // Inserts come last, so that all engines have equally many documents for the others.
    add(&[Get, Update, Insert], &[1, 64, 256], &CLUSTERS);
    add(&[Get, Update, Insert], &[1, 16], &LIBRARIES);
    add(&[Insert], &[1], &[Kind::Sync]);
    add(&[Insert], &[1, 64, 256], &[Kind::Echo]);
    rows
}

async fn measure(rows: &mut [Row], rounds: usize, time: Duration, server: &Path) {
    let kinds: std::collections::BTreeSet<Kind> = rows.iter().map(|row| row.kind).collect();
    for _ in 0..rounds {
        for &kind in &kinds {
            let engine = Engine::start(kind, server).await;
            for row in rows.iter_mut().filter(|row| row.kind == kind) {
                row.rounds.push(engine.measure(row.operation, row.clients, time).await);
            }
            engine.stop().await;
        }
    }
}

fn find(rows: &[Row], operation: Operation, clients: usize, kind: Kind) -> Option<Measured> {
    let is_wanted =
        |row: &&Row| (row.operation, row.clients, row.kind) == (operation, clients, kind);
    rows.iter().find(is_wanted).map(Row::median)
}

fn goals(rows: &[Row]) -> Report {
    let mut report = Report::default();
    for (operation, clients, ours, rival, goal) in GOALS {
        let found = [ours, rival].map(|kind| find(rows, operation, clients, kind));
        let [Some(our), Some(their)] = found else { continue };
        let engines = format!("{}, times {}", ours.name(), rival.name());
        let what = format!("{}, {clients} at once: {engines}", operation.name());
        report.ratio_at_least(&what, our.per_second / their.per_second, goal);
    }

    if let [Some(our), Some(their)] = [Kind::Psdb, Kind::Etcd].map(|k| find(rows, Insert, 256, k)) {
        let what = "processor time of the servers for an insert, 256 at once: PSDB, times etcd";
        report.ratio_at_most(what, our.servers_micros / their.servers_micros, 0.4);
    }
    report
}

fn picture_of(rows: &[Row]) -> String {
    let shown = GOALS.iter().filter(|goal| goal.2 == Kind::Psdb);
    let groups = shown.map(|&(operation, clients, ..)| {
        let rate =
            |kind: Kind| Some((kind.name(), find(rows, operation, clients, kind)?.per_second));
        let title = format!("{}, {clients} at once", operation.name());
        (title, CLUSTERS.into_iter().filter_map(rate).collect())
    });
    picture::bars(&groups.collect::<Vec<_>>())
}
