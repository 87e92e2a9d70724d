//! Measures the processor time of a cluster while no client uses it, beside etcd.
//! `docs/benchmarks/operation.md` has the method.
//!
//! A PSDB in this process, a PSDB of several processes and an etcd are idle at the same time. For
//! each, only the processor time of its own processes counts.
//!
//! `--quick` measures for a shorter time. `--check` exits with 1 when a goal is missed. The last
//! line is `goals met: N of M`. Only full runs write the page. `PSDB_SERVER` names the program of
//! the processes. Without it, the program is built.

use std::path::Path;
use std::time::{Duration, Instant};

use psdb_benches::{
    Etcd, Report, Servers, TIMEOUT, cpu_time, psdb_server, scratch, unless_stopped,
};
use psdb_core::Cluster;

const SHARDS: u32 = 16;
/// How long the clusters may still be busy after their start: shards change their leaders one by
/// one until each worker leads equally many.
const WARM_UP: Duration = Duration::from_secs(15);

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    let time = Duration::from_secs(if has("--quick") { 10 } else { 60 });

    let program = psdb_server();
    let etcd = Etcd::version();

    let mut report = Report::default();
    unless_stopped(measure(&mut report, time, &program, etcd.is_some())).await;
    if let Some(version) = etcd {
        report.rival(version);
    }
    report.print_goals();

    if !has("--quick") {
        report.write_section("operation.md", "idle", "");
    }

    let (met, all) = report.met();
    println!("goals met: {met} of {all}");
    if has("--check") && met < all {
        std::process::exit(1);
    }
}

async fn measure(report: &mut Report, time: Duration, program: &Path, with_etcd: bool) {
    let directory = scratch();
    let cluster = Cluster::builder().shards(SHARDS).data_dir(directory.path()).start().await;
    let cluster = cluster.expect("a cluster");
    let servers = Servers::start(program, SHARDS).await;
    let etcd = if with_etcd { Some(Etcd::start().await) } else { None };
    cluster.settle(TIMEOUT).await.expect("a settled cluster");
    tokio::time::sleep(WARM_UP).await;

    let used = || (cpu_time(), servers.cpu_time(), etcd.as_ref().map(Etcd::cpu_time));
    let begun = Instant::now();
    let before = used();
    tokio::time::sleep(time).await;
    let passed = begun.elapsed();
    let after = used();

    let percent = |used: Duration| 100.0 * used.as_secs_f64() / passed.as_secs_f64();
    let ours = percent(after.0 - before.0);

    let mut figure = |whose: &str, percent: f64| {
        report.figure(whose, format!("{percent:.1} % of a core"));
    };

    figure("PSDB, one process", ours);
    figure("PSDB, six processes", percent(after.1 - before.1));
    match (after.2, before.2) {
        (Some(after), Some(before)) => figure("etcd, three processes", percent(after - before)),
        _ => report.figure("etcd", "not installed, so there is no rival in this run"),
    }

    report.at_most("PSDB in one process, % of a core", ours, 5.0);
    cluster.close().await.expect("a close");
}
