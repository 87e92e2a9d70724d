//! Measures how much work a cluster still does when far more clients write than it serves best.
//! `docs/benchmarks/operation.md` has the method.
//!
//! The cluster is in this process, on real files, and so are its clients. All of them share the
//! processor, as refusals and useful work do on a server. First the benchmark finds the smallest
//! number of clients that gets nearly the most writes acknowledged. Then that number takes turns
//! with each of [`TOO_MANY`].
//!
//! `--processes` runs the nodes as processes of `PSDB_SERVER` instead, and does not write the page.
//! `--quick` measures for a shorter time. `--check` exits with 1 when a goal is missed. The last
//! line is `goals met: N of M`. Only full runs write the page.

mod clients;
mod target;

use std::time::Duration;

use clients::{Served, serve};
use psdb_benches::{Report, scratch};
use target::Target;

/// The numbers of clients that are tried, in ascending order.
const CLIENTS: [usize; 5] = [16, 64, 128, 256, 512];
/// The numbers of clients of an overload. They are fixed, so that runs can be compared.
const TOO_MANY: [usize; 2] = [8_192, 32_768];
/// The best number of clients is the smallest one that gets at least this part of the most writes.
const NEARLY_ALL: f64 = 0.9;

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |flag: &str| arguments.iter().any(|argument| argument == flag);
    let (rounds, time) = if has("--quick") { (1, 2) } else { (3, 8) };
    let time = Duration::from_secs(time);

    let directory = scratch();
    let cluster = if has("--processes") {
        Target::processes().await
    } else {
        Target::in_process(directory.path()).await
    };
    cluster.client(0).create_database("notes").await.expect("a database");

    let mut report = Report::default();

    // Phase 1: find the best number of clients.
    let mut found = Vec::new();
    for clients in CLIENTS {
        let served = serve(&cluster, clients, time).await;
        report_served(&mut report, 1, clients, served);
        found.push((clients, served.acknowledged));
    }
    let most = found.iter().map(|(_, rate)| *rate).fold(0.0, f64::max);
    let best =
        found.iter().find(|(_, rate)| *rate >= NEARLY_ALL * most).expect("one has the most").0;

    // Phases 2 and 3: let the best number of clients and an overload take turns.
    for (phase, too_many) in (2..).zip(TOO_MANY) {
        let mut normal = Vec::new();
        let mut over = Vec::new();
        let mut elections = 0;
        for _ in 0..rounds {
            normal.push(serve(&cluster, best, time).await);
            let terms = cluster.terms().await;
            over.push(serve(&cluster, too_many, time).await);
            cluster.settle().await;
            elections += cluster.terms().await - terms;
        }
        let normal = median(normal);
        let over = median(over);

        report_served(&mut report, phase, best, normal);
        report_served(&mut report, phase, too_many, over);
        let what = format!("phase {phase}, elections with {too_many} clients");
        report.figure(what, elections.to_string());

        let what = format!("writes acknowledged for {too_many} clients, times");
        let kept = over.acknowledged / normal.acknowledged;
        report.ratio_at_least(&format!("{what} those for {best} in phase {phase}"), kept, 0.8);
        report.ratio(&format!("{what} the peak of phase 1"), over.acknowledged / most);
    }
    report.print_goals();

    cluster.close().await;
    if !has("--quick") && !has("--processes") {
        report.write_section("operation.md", "overload", "");
    }

    let (met, all) = report.met();
    println!("goals met: {met} of {all}");
    if has("--check") && met < all {
        std::process::exit(1);
    }
}

fn report_served(report: &mut Report, phase: u32, clients: usize, served: Served) {
    let Served { acknowledged, failed } = served;
    let text = format!("{acknowledged:.0} writes/s acknowledged, {failed:.0}/s failed");
    report.figure(format!("phase {phase}, {clients} clients"), text);
}

/// The round with the median of acknowledged writes.
fn median(mut rounds: Vec<Served>) -> Served {
    rounds.sort_unstable_by(|a, b| a.acknowledged.total_cmp(&b.acknowledged));
    rounds[rounds.len() / 2]
}
