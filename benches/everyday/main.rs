//! Measures what an application asks all day, with a new value in every call: an embedded database
//! beside SQLite. `docs/benchmarks/embedded.md` has the method and the options.
//!
//! The engines are `psdb` and `sqlite`. The last line is `goals met: N of M`. Only full runs write
//! their section of the page.

mod embedded;
mod engine;
mod rows;
mod sqlite;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use engine::{Engine, Kind};
use psdb_benches::{
    Measured, Options, People, Rate, Report, Round, cpu_time, rate_of_rounds, unless_stopped,
    with_commas, written_bytes_each,
};
use rows::{Goal, Row};

const JSON_BYTES: usize = 330;
const ROUND_TIME: Duration = Duration::from_millis(400);
/// An embedded database takes a checkpoint after this many entries of its log, at the latest.
const WRITES_PER_CHECKPOINT: u64 = 50_000;
const MOST_CHECKPOINTS: usize = 2;

const DISK: &str = "bytes on disk after a clean close";
/// The most bytes on disk that PSDB aims at, as a multiple of those of SQLite.
const DISK_GOAL: f64 = 0.75;

const COLUMNS: &str = "\
| one caller | PSDB | CPU-µs | SQLite | CPU-µs | PSDB ÷ SQLite |
|---|---:|---:|---:|---:|---:|";
const WRITE_COLUMNS: &str = "\
| one writer | engine | p50 µs | p99 µs | p99.9 µs | bytes written |
|---|---|---:|---:|---:|---:|";

/// What a run has measured.
#[derive(Default)]
struct Figures {
    rates: BTreeMap<Row, BTreeMap<Kind, Rate>>,
    long_runs: BTreeMap<(Row, Kind), Measured>,
    disk_bytes: BTreeMap<Kind, u64>,
}

#[tokio::main]
async fn main() {
    let names: Vec<&str> = Row::ALL.into_iter().map(Row::name).chain([DISK]).collect();
    let options = Options::from_arguments(&names, &Kind::ALL.map(Kind::name));
    let people = People { stored: options.documents, json_bytes: JSON_BYTES };

    let figures = unless_stopped(measure(&options, people)).await;

    let mut report = Report::default();
    let table = table(&figures, &mut report) + &table_of_writes(&figures);
    println!("\n{table}");
    report.rival(format!("SQLite {}", rusqlite::version()));
    report.print_goals();

    if options.is_full() {
        let name = format!("everyday, {}", with_commas(people.stored));
        report.write_section("embedded.md", &name, &table);
    }

    let (met, all) = report.met();
    println!("goals met: {met} of {all}");
}

async fn measure(options: &Options, people: People) -> Figures {
    let mut figures = Figures::default();

    let mut engines = Vec::new();
    for kind in Kind::ALL.into_iter().filter(|kind| options.has_engine(kind.name())) {
        let begun = Instant::now();
        let engine = Engine::load(kind, people).await;
        eprintln!("{}: loaded in {:.1?}", kind.name(), begun.elapsed());
        if options.has_row(DISK) {
            figures.disk_bytes.insert(kind, engine.disk_bytes());
        }
        engines.push(engine);
    }

    let mut durable_rows = Vec::new();
    for row in Row::ALL.into_iter().filter(|row| options.has_row(row.name())) {
        for engine in engines.iter_mut().filter(|engine| !row.opens() && !engine.is_open()) {
            engine.open().await;
        }
        compare_answers(&engines, row, people).await;
        let (rates, next_call) = take_turns(&engines, row, people, options).await;
        figures.rates.insert(row, rates);
        if row.is_durable() {
            durable_rows.push((row, next_call));
        }
    }

    // The bytes are those of the disk. PSDB comes last, because it also writes between calls.
    let count = WRITES_PER_CHECKPOINT * options.rounds().min(MOST_CHECKPOINTS) as u64;
    for engine in engines.iter().rev() {
        for &(row, first) in &durable_rows {
            let measured = long_run(engine, row, people, first..first + count).await;
            figures.long_runs.insert((row, engine.kind), measured);
        }
    }

    for engine in engines {
        engine.close().await;
    }
    figures
}

/// Makes the first calls of a row, and checks that all engines return and store the same.
async fn compare_answers(engines: &[Engine], row: Row, people: People) {
    for number in 0..row.compared_calls() {
        let call = row.call(people, number);
        let read_back = call.read_back();

        for call in [call].into_iter().chain(read_back) {
            let mut answers = Vec::new();
            for engine in engines {
                answers.push(engine.ask(&call).await);
            }
            assert!(answers.iter().all(|answer| *answer == answers[0]), "{call:?}: {answers:#?}");
        }
    }
}

/// Times a row. The first round of each engine warms its caches, and is not counted. Returns the
/// rates, and the first number of a call that no engine has made.
async fn take_turns(
    engines: &[Engine],
    row: Row,
    people: People,
    options: &Options,
) -> (BTreeMap<Kind, Rate>, u64) {
    let time = options.round_time(ROUND_TIME);
    let mut calls = vec![row.compared_calls(); engines.len()];
    let mut rounds = vec![Vec::new(); engines.len()];

    for _ in 0..=options.rounds() {
        for (n, engine) in engines.iter().enumerate() {
            rounds[n].push(round(engine, row, people, &mut calls[n], time).await);
            // SQLite never yields, and a signal is noticed only when this task does.
            tokio::task::yield_now().await;
        }
    }

    let mut rates = BTreeMap::new();
    for (n, engine) in engines.iter().enumerate() {
        eprintln!("{}: {}: {} calls", engine.kind.name(), row.name(), calls[n]);
        rates.insert(engine.kind, rate_of_rounds(&rounds[n][1..]));
    }
    (rates, calls.into_iter().max().unwrap_or_default())
}

/// Makes one call after the other for `time`. `calls` counts those of all rounds.
async fn round(engine: &Engine, row: Row, people: People, calls: &mut u64, time: Duration) -> Rate {
    let first = *calls;
    let cpu = cpu_time();
    let begun = Instant::now();

    while begun.elapsed() < time {
        let call = row.call(people, *calls);
        let answer = engine.ask(&call).await;
        assert!(call.is_answered_by(&answer), "{:?}, {call:?}: {answer:#?}", engine.kind);
        *calls += 1;
    }

    Rate::of(*calls - first, begun.elapsed(), cpu_time() - cpu)
}

/// Times each of these calls. The rounds of a rate are too short to have their share of
/// checkpoints, which cause many of the bytes and of the slowest calls.
async fn long_run(engine: &Engine, row: Row, people: People, numbers: Range<u64>) -> Measured {
    let round = Round::begin(Duration::ZERO);
    let mut latencies = Vec::new();
    for number in numbers {
        let call = row.call(people, number);
        let begun = Instant::now();
        engine.ask(&call).await;
        latencies.push(begun.elapsed());
    }
    let measured = round.end(Duration::ZERO, latencies);

    // As between rounds, this lets a signal be noticed.
    tokio::task::yield_now().await;
    measured
}

/// Returns the table as Markdown, and records the goals in `report`.
fn table(figures: &Figures, report: &mut Report) -> String {
    let mut lines = vec![COLUMNS.to_owned()];

    for (&row, rates) in &figures.rates {
        let shown = |rate: &Rate| if row.opens() { 1e3 / rate.per_second } else { rate.per_second };
        let cells = |rate: &Rate| {
            let figure = match shown(rate) {
                millis if row.opens() => format!("{millis:.2} ms"),
                few if few < 100.0 => format!("{few:.1}/s"),
                many => format!("{}/s", with_commas(many.round() as u64)),
            };
            format!("{figure} | {:.1}", rate.cpu_micros)
        };

        let ratio = ratio_of(rates, shown);
        lines.push(line(row.name(), rates, cells, ratio));
        match (ratio, row.goal()) {
            (Some(ratio), Some(Goal::RateAtLeast(goal))) => {
                report.at_least(row.name(), ratio, goal)
            }
            (Some(ratio), Some(Goal::TimeAtMost(goal))) => report.at_most(row.name(), ratio, goal),
            _ => {}
        }
        if let Some((ratio, goal)) = ratio_of(rates, |rate| rate.cpu_micros).zip(row.cpu_goal()) {
            report.at_most(&format!("{}: processor time", row.name()), ratio, goal);
        }
    }

    if !figures.disk_bytes.is_empty() {
        let cells = |bytes: &u64| format!("{:.1} MB |", *bytes as f64 / 1e6);
        let ratio = ratio_of(&figures.disk_bytes, |bytes| *bytes as f64);
        lines.push(line(DISK, &figures.disk_bytes, cells, ratio));
        if let Some(ratio) = ratio {
            report.at_most(DISK, ratio, DISK_GOAL);
        }
    }
    lines.join("\n") + "\n"
}

/// Returns the table of the long runs after an empty line, or nothing if there were none.
fn table_of_writes(figures: &Figures) -> String {
    let line = |(&(row, kind), run): (&(Row, Kind), &Measured)| {
        let times = [run.p50, run.p99, run.p999].map(|time| with_commas(time.as_micros() as u64));
        let bytes = written_bytes_each(&[*run]);
        format!("| {} | {} | {} | {bytes} |\n", row.name(), kind.title(), times.join(" | "))
    };
    let lines: String = figures.long_runs.iter().map(line).collect();
    if lines.is_empty() { lines } else { format!("\n{WRITE_COLUMNS}\n{lines}") }
}

/// The figure of PSDB divided by that of SQLite, if both were measured.
fn ratio_of<T>(measured: &BTreeMap<Kind, T>, figure: impl Fn(&T) -> f64) -> Option<f64> {
    Some(figure(measured.get(&Kind::Psdb)?) / figure(measured.get(&Kind::Sqlite)?))
}

/// One line of the table. `cells` returns the two cells of an engine.
fn line<T>(
    name: &str,
    measured: &BTreeMap<Kind, T>,
    cells: impl Fn(&T) -> String,
    ratio: Option<f64>,
) -> String {
    let [ours, theirs] = Kind::ALL.map(|kind| measured.get(&kind).map_or("|".to_owned(), &cells));
    let ratio = ratio.map(|ratio| format!("{ratio:.2}")).unwrap_or_default();
    format!("| {name} | {ours} | {theirs} | {ratio} |")
}
