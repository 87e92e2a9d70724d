//! Measures durable transfers between two accounts, each in a transaction: an embedded database
//! beside SQLite, and a cluster of processes beside MongoDB and PostgreSQL.
//! `docs/benchmarks/embedded.md` and `docs/benchmarks/cluster.md` have the method.
//!
//! The engines are `psdb`, `sqlite`, `mongodb` and `postgres`. The last two have to be installed.
//! The last line is `goals met: N of M`. Only full runs write their sections of the pages.

mod engine;
mod in_mongo;
mod in_postgres;
mod in_psdb;
mod in_sqlite;
mod ledger;
mod rows;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use engine::Engine;
use psdb_benches::{
    Measured, Mongo, Options, Postgres, Rate, Report, rate_of_rounds, unless_stopped, with_commas,
    written_bytes_each,
};
use rows::{Kind, Part, Row};

const EMBEDDED_COLUMNS: &str = "\
| transfers | engine | per second | CPU-µs | p99, ms | p99.9, ms | bytes written | PSDB ÷ this engine |
|---|---|---:|---:|---:|---:|---:|---:|";
const SERVERS_COLUMNS: &str = "\
| transfers | engine | per second | CPU-µs, all processes | p99, ms | p99.9, ms | PSDB ÷ this engine |
|---|---|---:|---:|---:|---:|---:|";

/// The rounds of each engine for one row.
type Rounds = BTreeMap<Kind, Vec<Measured>>;

#[tokio::main]
async fn main() {
    let names: Vec<String> = Row::all().into_iter().map(Row::name).collect();
    let options = Options::from_arguments(&names, &Kind::ALL.map(Kind::name));

    let parts = [Part::Embedded, Part::Servers];
    let mut reports = parts.map(|part| report_with_rivals(&options, part));
    let measured = unless_stopped(async {
        [measure(&options, Part::Embedded).await, measure(&options, Part::Servers).await]
    })
    .await;

    for ((part, report), measured) in parts.into_iter().zip(&mut reports).zip(measured) {
        if measured.is_empty() {
            continue;
        }
        let table = table(part, &measured, report);
        println!("\n{table}");
        report.print_goals();

        if options.is_full() {
            let name = format!("transfers, {}", with_commas(options.documents));
            report.write_section(part.page(), &name, &table);
        }
    }

    let [embedded, servers] = reports.map(|report| report.met());
    println!("goals met: {} of {}", embedded.0 + servers.0, embedded.1 + servers.1);
}

/// Fails before anything is measured if a rival is not installed.
fn report_with_rivals(options: &Options, part: Part) -> Report {
    let mut report = Report::default();
    for kind in kinds(options, part) {
        report.rival(match kind {
            Kind::Psdb => continue,
            Kind::Sqlite => format!("SQLite {}", rusqlite::version()),
            Kind::Mongo => Mongo::version().expect("mongod is on the PATH"),
            Kind::Postgres => Postgres::version().expect("postgres is on the PATH"),
        });
    }
    report
}

/// The rows of a part that the options choose.
fn rows(options: &Options, part: Part) -> Vec<Row> {
    Row::all().into_iter().filter(|row| row.part == part && options.has_row(&row.name())).collect()
}

/// The engines that these rows need.
fn kinds(options: &Options, part: Part) -> Vec<Kind> {
    let has_rows = !rows(options, part).is_empty();
    let all = part.engines().iter().copied();
    all.filter(|kind| has_rows && options.has_engine(kind.name())).collect()
}

async fn measure(options: &Options, part: Part) -> Vec<(Row, Rounds)> {
    let mut engines = Vec::new();
    for kind in kinds(options, part) {
        let begun = Instant::now();
        engines.push(Engine::start(kind, part, options.documents).await);
        eprintln!("{}: started and loaded in {:.1?}", kind.name(), begun.elapsed());
    }

    let mut measured = Vec::new();
    for row in rows(options, part) {
        measured.push((row, take_turns(&engines, row, options).await));
    }

    for engine in engines {
        engine.check_and_stop().await;
    }
    measured
}

/// Times a row. The first round of each engine warms its caches, and is not counted.
async fn take_turns(engines: &[Engine], row: Row, options: &Options) -> Rounds {
    let time = options.round_time(row.part.round_time());
    let accounts = row.accounts(options.documents);

    let mut rounds = Rounds::new();
    for turn in 0..=options.rounds() {
        for engine in engines {
            let round = engine.round(row.clients, accounts, time).await;
            eprintln!("{}: {}: {:.0}/s", engine.kind.name(), row.name(), round.per_second);
            if turn > 0 {
                rounds.entry(engine.kind).or_default().push(round);
            }
            // SQLite never yields, and a signal is noticed only when this task does.
            tokio::task::yield_now().await;
        }
    }
    rounds
}

/// Returns the table as Markdown, and records the goals in `report`.
fn table(part: Part, measured: &[(Row, Rounds)], report: &mut Report) -> String {
    let columns = if part == Part::Embedded { EMBEDDED_COLUMNS } else { SERVERS_COLUMNS };
    let mut lines = vec![columns.to_owned()];

    for (row, rounds) in measured {
        let name = row.name();
        let ours = rounds.get(&Kind::Psdb).map(|rounds| rate(rounds).per_second);

        for (&kind, rounds) in rounds {
            let Rate { per_second, cpu_micros } = rate(rounds);
            let ratio = ours.filter(|_| kind != Kind::Psdb).map(|ours| ours / per_second);

            let title = kind.title();
            let mut cells = vec![
                with_commas(per_second.round() as u64),
                format!("{cpu_micros:.1}"),
                format!("{:.1}", median_millis(rounds, |round| round.p99)),
                format!("{:.1}", median_millis(rounds, |round| round.p999)),
            ];
            if part == Part::Embedded {
                cells.push(written_bytes_each(rounds));
            }
            cells.push(ratio.map(|ratio| format!("{ratio:.2}")).unwrap_or_default());
            lines.push(format!("| {name} | {title} | {} |", cells.join(" | ")));

            if let (Some(ratio), Some(goal)) = (ratio, row.goal(kind)) {
                report.at_least(&format!("{name}: beside {title}"), ratio, goal);
            }
        }
    }
    lines.join("\n") + "\n"
}

/// The rate of all rounds, with the processor time of servers and clients together.
fn rate(rounds: &[Measured]) -> Rate {
    let rate = |round: &Measured| Rate {
        per_second: round.per_second,
        cpu_micros: round.servers_micros + round.clients_micros,
    };
    rate_of_rounds(&rounds.iter().map(rate).collect::<Vec<_>>())
}

fn median_millis(rounds: &[Measured], percentile: fn(&Measured) -> Duration) -> f64 {
    let mut all: Vec<_> = rounds.iter().map(percentile).collect();
    all.sort_unstable();
    all[all.len() / 2].as_secs_f64() * 1e3
}
