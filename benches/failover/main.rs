//! Measures how long writes stop when a leader dies, beside etcd: the distribution over many kills,
//! with default timers, in real time. `docs/benchmarks/operation.md` has the method.
//!
//! Several lanes run at the same time, because each of them mostly waits. A lane has a PSDB in this
//! process, a PSDB of several processes, and an etcd, which take turns. One client writes without a
//! pause, and the leader gets SIGKILL, SIGSTOP or SIGTERM. The gap is the longest time between two
//! acknowledged writes. Then the node is started again, and the lane waits until the cluster has
//! settled. In every other round PSDB's leading master is killed too, while a client creates
//! databases.
//!
//! `--rounds N` sets the number of rounds of each lane; 20 without it. `--quick` has two, and does
//! not write the page. `--check` exits with 1 when a goal is missed. The last line is
//! `goals met: N of M`. `PSDB_SERVER` names the program of the processes. Without it, the program
//! is built.

mod gaps;
mod in_process;
mod processes;

use std::path::Path;

use futures_util::future::join_all;
use gaps::Gaps;
use in_process::InProcess;
use psdb_benches::{Etcd, Report, psdb_server, unless_stopped};

/// How many clusters of each kind run at the same time.
const LANES: usize = 5;

const IN_PROCESS: &str = "writes to PSDB in one process";
/// The signal of each kind of failure, and the names of the gaps of PSDB and of etcd.
const FAILURES: [(&str, &str, &str); 3] = [
    ("KILL", "writes to PSDB after SIGKILL", "writes to etcd after SIGKILL"),
    ("STOP", "writes to PSDB after SIGSTOP", "writes to etcd after SIGSTOP"),
    ("TERM", "writes to PSDB after SIGTERM", "writes to etcd after SIGTERM"),
];
const DATABASES_IN_PROCESS: &str = "new databases of PSDB in one process";
const DATABASES: &str = "new databases of PSDB";

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    let rounds = arguments.iter().skip_while(|argument| *argument != "--rounds").nth(1);
    let rounds = rounds.map(|rounds| rounds.parse().expect("--rounds takes a number"));
    let turns = rounds.unwrap_or(if has("--quick") { 2 } else { 20 });

    let program = psdb_server();
    let etcd = Etcd::version();

    let lanes = (0..LANES).map(|_| lane(turns, &program, etcd.is_some()));
    let mut gaps = Gaps::default();
    for lane in unless_stopped(join_all(lanes)).await {
        gaps.merge(lane);
    }

    let mut report = Report::default();
    if let Some(version) = etcd {
        report.rival(version);
    }
    gaps.report(&mut report);
    compare(&mut report, &gaps);
    report.print_goals();

    if !has("--quick") {
        report.write_section("operation.md", "failover", "");
    }

    let (met, all) = report.met();
    println!("goals met: {met} of {all}");
    if has("--check") && met < all {
        std::process::exit(1);
    }
}

/// Lets one cluster of each kind take turns, and returns their gaps.
async fn lane(turns: usize, program: &Path, with_etcd: bool) -> Gaps {
    let in_process = InProcess::start().await;
    let mut servers = processes::start(program).await;
    let mut etcd = if with_etcd { Some(Etcd::start().await) } else { None };
    let mut gaps = Gaps::default();

    for turn in 0..turns {
        gaps.add(IN_PROCESS, in_process.writes().await);
        for (signal, ours, theirs) in FAILURES {
            gaps.add(ours, processes::writes(&mut servers, signal).await);
            if let Some(etcd) = &mut etcd {
                gaps.add(theirs, processes::puts(etcd, signal).await);
            }
        }

        if turn % 2 == 0 {
            let name = format!("database-{turn}");
            gaps.add(DATABASES_IN_PROCESS, in_process.databases(&name).await);
            gaps.add(DATABASES, processes::databases(&mut servers, &name).await);
        }
    }
    gaps
}

fn compare(report: &mut Report, gaps: &Gaps) {
    let [killed, frozen, stopped] = FAILURES;
    for whose in [IN_PROCESS, killed.1, frozen.1, DATABASES_IN_PROCESS, DATABASES] {
        let p99 = gaps.quantile(whose, 0.99).expect("there were kills");
        report.at_most(&format!("p99 of the gap of {whose}, seconds"), p99, 3.0);
    }

    let median = |whose| gaps.quantile(whose, 0.5);
    for ((_, whose, rival), goal) in [(killed, 0.4), (frozen, 1.0)] {
        let what = format!("median gap of {whose}, times etcd's");
        match (median(whose), median(rival)) {
            (Some(ours), Some(theirs)) => report.ratio_at_most(&what, ours / theirs, goal),
            _ => report.figure(what, "etcd is not installed, so there is no rival in this run"),
        }
    }
    let gap = median(stopped.1).expect("there were stops");
    report.at_most(&format!("median gap of {}, seconds", stopped.1), gap, 0.1);
}
