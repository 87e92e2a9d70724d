//! Measures how long writes stop when a leader dies, beside etcd: the distribution over many kills,
//! with default timers, in real time.
//!
//! Several lanes run at the same time, because each of them mostly waits. A lane has a PSDB in this
//! process, a PSDB of several processes, and an etcd, which take turns. One client writes without a
//! pause, and the leader is killed. The gap is the time from the kill to the next acknowledged
//! write. Then the node is started again, and the lane waits until the cluster has settled. In
//! every other turn PSDB's leading master is killed too, while a client creates databases.
//!
//! `--quick` kills less often. `--check` exits with 1 when a goal is missed. The last line is
//! `goals met: N of M`. Only full runs write the page. `PSDB_SERVER` names the program of the
//! processes. Without it, the program is built.

mod gaps;
mod in_process;
mod processes;

use std::path::Path;

use futures_util::future::join_all;
use gaps::Gaps;
use in_process::InProcess;
use psdb_benches::{Etcd, Report, load, machine, psdb_server, unless_stopped};

const HEAD: &str = "# Failover

`cargo bench --manifest-path benches/Cargo.toml --bench failover` writes this page, down to the last
heading.

PSDB is three masters and three workers, in one process or as processes of `psdb-server`; etcd is
three processes. All have default timers, and take turns in real time. A gap is the time from the kill
of a leader to the next acknowledged write of a client that writes without pause. For *new databases*,
the leading master is killed.
";

/// How many clusters of each kind run at the same time.
const LANES: usize = 5;

const IN_PROCESS: &str = "writes to PSDB in one process";
const PROCESSES: &str = "writes to PSDB";
const ETCD: &str = "writes to etcd";
const DATABASES_IN_PROCESS: &str = "new databases of PSDB in one process";
const DATABASES: &str = "new databases of PSDB";

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    let turns = if has("--quick") { 2 } else { 20 };

    let program = psdb_server();
    let etcd = Etcd::version();

    let load_before = load();
    let lanes = (0..LANES).map(|_| lane(turns, &program, etcd.is_some()));
    let mut gaps = Gaps::default();
    for lane in unless_stopped(join_all(lanes)).await {
        gaps.merge(lane);
    }

    let mut report = Report::default();
    gaps.report(&mut report);
    compare(&mut report, &gaps);
    report.print_goals();

    if !has("--quick") {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/benchmarks/failover.md");
        let mut machine = machine(&load_before);
        machine.push(("etcd".to_owned(), etcd.unwrap_or_else(|| "not installed".to_owned())));
        report.write(&page, HEAD, &machine);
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
        gaps.add(PROCESSES, processes::writes(&mut servers).await);
        if let Some(etcd) = &mut etcd {
            gaps.add(ETCD, processes::puts(etcd).await);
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
    for whose in [IN_PROCESS, PROCESSES, DATABASES_IN_PROCESS, DATABASES] {
        let p99 = gaps.quantile(whose, 0.99).expect("there were kills");
        report.at_most(&format!("p99 of the gap of {whose}, seconds"), p99, 3.0);
    }

    let median = |whose| gaps.quantile(whose, 0.5);
    let ratio = match (median(PROCESSES), median(ETCD)) {
        (Some(ours), Some(theirs)) => format!("{:.2}", ours / theirs),
        _ => "etcd is not installed, so there is no rival in this run".to_owned(),
    };
    report.figure("median gap of writes to PSDB, times etcd's", ratio);
}
