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
use std::time::{Duration, Instant};

use engine::{Engine, Kind};
use psdb_benches::{
    Options, People, Rate, Report, cpu_time, rate_of_rounds, unless_stopped, with_commas,
};
use rows::{Goal, Row};

const JSON_BYTES: usize = 330;
const ROUND_TIME: Duration = Duration::from_millis(400);

const DISK: &str = "bytes on disk after a clean close";
/// The most bytes on disk that PSDB aims at, as a multiple of those of SQLite.
const DISK_GOAL: f64 = 1.5;

const COLUMNS: &str = "\
| one caller | PSDB | CPU-µs | SQLite | CPU-µs | PSDB ÷ SQLite |
|---|---:|---:|---:|---:|---:|";

/// What a run has measured.
#[derive(Default)]
struct Figures {
    rates: BTreeMap<Row, BTreeMap<Kind, Rate>>,
    disk_bytes: BTreeMap<Kind, u64>,
}

#[tokio::main]
async fn main() {
    let names: Vec<&str> = Row::ALL.into_iter().map(Row::name).chain([DISK]).collect();
    let options = Options::from_arguments(&names, &Kind::ALL.map(Kind::name));
    let people = People { stored: options.documents, json_bytes: JSON_BYTES };

    let figures = unless_stopped(measure(&options, people)).await;

    let mut report = Report::default();
    let table = table(&figures, &mut report);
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

    for row in Row::ALL.into_iter().filter(|row| options.has_row(row.name())) {
        for engine in engines.iter_mut().filter(|engine| !row.opens() && !engine.is_open()) {
            engine.open().await;
        }
        compare_answers(&engines, row, people).await;
        figures.rates.insert(row, take_turns(&engines, row, people, options).await);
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

/// Times a row. The first round of each engine warms its caches, and is not counted.
async fn take_turns(
    engines: &[Engine],
    row: Row,
    people: People,
    options: &Options,
) -> BTreeMap<Kind, Rate> {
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
    rates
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
