//! The rows that compare readers of PSDB, etcd and MongoDB, with their tables and goals.

use std::path::Path;
use std::time::Instant;

use psdb_benches::{Etcd, Mongo, Options, Report};

use crate::reading::{Delay, Load, Reading, Row};
use crate::source::Kind;
use crate::turns::{Cost, Rounds, take_turns};

const ROWS: [Row; 7] = [
    Row { load: Load::Quiet, readers: 1, clients: 1, writes: 350 },
    Row { load: Load::Live, readers: 1, clients: 1, writes: 3_200 },
    Row { load: Load::Live, readers: 100, clients: 1, writes: 640 },
    Row { load: Load::Live, readers: 100, clients: 100, writes: 640 },
    Row { load: Load::Backlog, readers: 1, clients: 1, writes: 10_000 },
    Row { load: Load::Backlog, readers: 100, clients: 1, writes: 1_000 },
    Row { load: Load::Backlog, readers: 100, clients: 100, writes: 1_000 },
];
const MAX_ROUNDS: usize = 3;
/// This percentile has no goal, because one or two events of a quiet reader decide it.
const RAREST: &str = "p99.9";

const DELAY_COLUMNS: &str = "\
| delay, ms | engine | from acknowledgement, median | p99 | p99.9 | from start of write, median | p99 | p99.9 | CPU-µs |
|---|---|---:|---:|---:|---:|---:|---:|---:|";
const RATE_COLUMNS: &str = "\
| events | engine | per second | range of rounds | CPU-µs |
|---|---|---:|---:|---:|";

/// The figures of one engine in one row.
struct Figures {
    kind: Kind,
    rounds: Rounds,
    /// In milliseconds, each with its name, in the order of the columns. Empty for a backlog.
    delays: Vec<(String, f64)>,
}

pub fn row_names() -> Vec<String> {
    ROWS.map(name).to_vec()
}

/// Measures the rows that the options choose. Returns the lines of two tables: delays and rates.
pub async fn tables(server: &Path, options: &Options, report: &mut Report) -> Vec<Vec<String>> {
    let rows: Vec<Row> = ROWS.into_iter().filter(|row| options.has_row(&name(*row))).collect();
    let is_needed = |kind: &Kind| !rows.is_empty() && options.has_engine(kind.name());
    let kinds: Vec<Kind> = Kind::ALL.into_iter().filter(is_needed).collect();

    let mut sources = Vec::new();
    for kind in &kinds {
        match kind {
            Kind::Etcd => report.rival(Etcd::version().expect("etcd is on the PATH")),
            Kind::Mongo => report.rival(Mongo::version().expect("mongod is on the PATH")),
            Kind::Psdb | Kind::Grpc => {}
        }
        sources.push(kind.start(server).await);
    }

    let mut delays = vec![DELAY_COLUMNS.to_owned()];
    let mut rates = vec![RATE_COLUMNS.to_owned()];
    for row in rows {
        let row = Row { writes: options.round_size(row.writes), ..row };
        let begun = Instant::now();
        let mut readings = Vec::new();
        for source in &sources {
            readings.push(Reading::prepare(source.as_ref(), row).await);
        }
        let results = take_turns(&readings, options.rounds().min(MAX_ROUNDS), Reading::round).await;
        eprintln!("{}: measured in {:.1?}", name(row), begun.elapsed());

        let all: Vec<Figures> = kinds
            .iter()
            .zip(results)
            .map(|(kind, rounds)| Figures::of(*kind, row, &rounds))
            .collect();
        if row.load != Load::Backlog {
            delays.extend(all.iter().map(|figures| figures.line(row, &figures.delay_cells())));
        }
        if row.load != Load::Quiet {
            rates.extend(all.iter().map(|figures| figures.line(row, &figures.rounds.cells())));
        }
        record_goals(row, &all, report);
    }
    vec![delays, rates]
}

impl Figures {
    fn of(kind: Kind, row: Row, rounds: &[(Cost, Vec<Delay>)]) -> Figures {
        let all = rounds.iter().flat_map(|(_, delays)| delays);
        let from_acknowledgement = all.clone().map(|delay| delay.from_acknowledgement_millis);
        let mut delays = percentiles("acknowledgement", from_acknowledgement.collect());
        delays.extend(percentiles("start", all.map(|delay| delay.from_start_millis).collect()));

        let events = row.writes * row.readers as u64;
        let rounds = Rounds(rounds.iter().map(|(cost, _)| (*cost, events)).collect());
        Figures { kind, rounds, delays }
    }

    fn delay_cells(&self) -> String {
        let cells: Vec<String> =
            self.delays.iter().map(|(_, millis)| format!("{millis:.2}")).collect();
        format!("{} | {:.1}", cells.join(" | "), self.rounds.rate().cpu_micros)
    }

    fn line(&self, row: Row, cells: &str) -> String {
        format!("| {} | {} | {cells} |", name(row), self.kind.title())
    }
}

fn name(row: Row) -> String {
    let load = match row.load {
        Load::Quiet => "quiet",
        Load::Live => "live",
        Load::Backlog => "backlog",
    };
    match (row.readers, row.clients) {
        (1, _) => format!("{load}, 1 reader"),
        (readers, 1) => format!("{load}, {readers} readers, shared client"),
        (readers, _) => format!("{load}, {readers} readers, own clients"),
    }
}

fn percentiles(from: &str, mut millis: Vec<f64>) -> Vec<(String, f64)> {
    millis.sort_unstable_by(f64::total_cmp);
    let at = |(name, thousandths): (&str, usize)| {
        Some((format!("{name} from {from}"), *millis.get(millis.len() * thousandths / 1_000)?))
    };
    [("p50", 500), ("p99", 990), (RAREST, 999)].into_iter().filter_map(at).collect()
}

/// The least rate of PSDB, as a multiple of the rate of `rival`.
fn rate_goal(row: Row, ours: Kind, rival: Kind) -> f64 {
    match (row.load, ours, rival) {
        (Load::Live, Kind::Psdb, Kind::Etcd) if row.clients > 1 => 1.2,
        _ => 1.0,
    }
}

/// Delays are compared by their difference, because they can be negative.
fn record_goals(row: Row, all: &[Figures], report: &mut Report) {
    for ours in all.iter().filter(|figures| !figures.kind.is_rival()) {
        for rival in all.iter().filter(|figures| figures.kind.is_rival()) {
            let pair =
                format!("{}: {} beside {}", name(row), ours.kind.title(), rival.kind.title());
            if row.load == Load::Quiet {
                let both = ours.delays.iter().zip(&rival.delays);
                for ((what, millis), (_, theirs)) in
                    both.filter(|(it, _)| !it.0.starts_with(RAREST))
                {
                    report.at_most(&format!("{pair}: {what}, ms more"), millis - theirs, 0.0);
                }
            } else {
                let ratio = ours.rounds.rate().per_second / rival.rounds.rate().per_second;
                report.at_least(&pair, ratio, rate_goal(row, ours.kind, rival.kind));
            }
        }
    }
}
