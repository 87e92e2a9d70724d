//! Many seeds of one workload, for `scripts/simulate` and `scripts/planted-bugs`. Finished seeds
//! are in a file, so a run goes on after a break.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::ops::RangeInclusive;

use psdb_core::World;
use psdb_core::env::Env;
use psdb_core::testing::simulation::{Report, SeedRun, each_seed};
use psdb_core::world::FaultClass;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use crate::feed::feed_workload;
use crate::health::health_workload;
use crate::losses::loss_workload;
use crate::migration::migration_workload;
use crate::mixed_workload;
use crate::resharding::{bank_workload, resharding_workload};
use crate::transactions::{embedded_workload, transaction_workload};

/// Reads the results of an earlier run: `SEED ok|failed CLASS=TIMES,...` on each line.
fn finished(text: &str) -> BTreeMap<u64, SeedRun> {
    let runs = text.lines().filter_map(|line| {
        // The last line may have been cut when the run was stopped.
        let (seed, rest) = line.strip_suffix(';')?.split_once(' ')?;
        let (result, fired) = rest.split_once(' ')?;
        let fired = fired.split(',').filter_map(|class| {
            let (class, times) = class.split_once('=')?;
            Some((FaultClass::from_name(class)?, times.parse().ok()?))
        });
        let seed = seed.parse().ok()?;
        let failure = (result == "failed").then(|| format!("seed {seed} failed before"));
        Some((seed, SeedRun { seed, failure, fired: fired.collect(), checksum: 0 }))
    });
    runs.collect()
}

fn line(run: &SeedRun) -> String {
    let fired: Vec<String> =
        run.fired.iter().map(|(class, times)| format!("{class}={times}")).collect();
    let result = if run.failure.is_none() { "ok" } else { "failed" };
    format!("{} {result} {};\n", run.seed, fired.join(","))
}

/// A result is the same after writing and reading, and a line that was cut is left out.
#[test]
fn results_are_kept_for_the_next_run() {
    let fired = [(FaultClass::NodeCrash, 3), (FaultClass::OneWayCut, 1)].into();
    let run = SeedRun { seed: 7, failure: None, fired, checksum: 0 };
    let text = line(&run) + "8 ok node cra";
    assert_eq!(finished(&text), BTreeMap::from([(7, run)]));
}

/// Reads seeds such as `1..2000`.
fn seeds(text: &str) -> RangeInclusive<u64> {
    let (first, last) = text.split_once("..").expect("seeds are FIRST..LAST");
    let [first, last] = [first, last].map(|seed| seed.parse().expect("a seed is a number"));
    first..=last
}

/// Begins each line of the log with the time of the trace.
struct SimulatedTime(Env, psdb_core::internal::env::Instant);

impl FormatTime for SimulatedTime {
    fn format_time(&self, line: &mut Writer<'_>) -> std::fmt::Result {
        write!(line, "{:.6}", self.0.instant().elapsed_since(self.1).as_secs_f64())
    }
}

/// One seed of the workload that `PSDB_WORKLOAD` names. The default is `mixed`. With `PSDB_LOG`, a
/// failure shows the log of the nodes.
async fn workload(world: World) {
    if let Ok(filter) = std::env::var("PSDB_LOG") {
        let time = SimulatedTime(world.env().clone(), world.env().instant());
        let log = tracing_subscriber::fmt().with_env_filter(filter).with_timer(time);
        log.with_ansi(false).with_writer(std::io::stderr).init();
    }
    match std::env::var("PSDB_WORKLOAD").as_deref() {
        Ok("mixed") | Err(_) => Box::pin(mixed_workload(world)).await,
        Ok("transactions") => Box::pin(transaction_workload(world)).await,
        Ok("embedded") => Box::pin(embedded_workload(world)).await,
        Ok("feed") => Box::pin(feed_workload(world)).await,
        Ok("health") => Box::pin(health_workload(world)).await,
        Ok("losses") => Box::pin(loss_workload(world)).await,
        Ok("bank") => Box::pin(bank_workload(world)).await,
        Ok("resharding") => Box::pin(resharding_workload(world)).await,
        Ok("migration") => Box::pin(migration_workload(world)).await,
        Ok(other) => panic!("there is no workload '{other}'"),
    }
}

/// Runs the seeds of `PSDB_SIMULATE` until one fails, and prints how many were necessary. It proves
/// that the workload finds a bug, and fails if it does not.
#[test]
#[ignore = "scripts/planted-bugs runs it"]
fn one_seed_fails() {
    let seeds = seeds(&std::env::var("PSDB_SIMULATE").expect("run scripts/planted-bugs instead"));
    let found = each_seed(seeds, workload).zip(1..).find(|(run, _)| run.failure.is_some());
    let (run, count) = found.expect("no seed fails");
    println!("\nfound by {count} seeds");
    println!("{}", run.failure.unwrap_or_default());
}

/// Runs the seeds of `PSDB_SIMULATE`, such as `1..2000`, except those in the file `PSDB_FINISHED`.
#[test]
#[ignore = "scripts/simulate runs it"]
fn many_seeds() {
    let (Ok(range), Ok(path)) = (std::env::var("PSDB_SIMULATE"), std::env::var("PSDB_FINISHED"))
    else {
        panic!("run scripts/simulate instead");
    };
    let seeds = seeds(&range);
    let count = seeds.clone().count();

    let finished = finished(&fs::read_to_string(&path).unwrap_or_default());
    let mut report = Report::default();
    let mut remaining = Vec::new();
    for seed in seeds {
        match finished.get(&seed) {
            Some(run) => report.add(run),
            None => remaining.push(seed),
        }
    }

    // The process of a single seed does not get beyond this line.
    let runs = each_seed(remaining, workload);
    let mut file = OpenOptions::new().create(true).append(true).open(&path).expect("it opens");
    // A line that was cut must not swallow the next one.
    writeln!(file).expect("it is written");
    for run in runs {
        report.add(&run);
        file.write_all(line(&run).as_bytes()).expect("it is written");
        if let Some(failure) = &run.failure {
            println!("{failure}\n");
        }
        if report.seeds % 50 == 0 {
            println!("{} of {count} seeds", report.seeds);
        }
    }

    println!("{report}");
    assert!(report.failed.is_empty(), "these seeds fail: {:?}", report.failed);
}
