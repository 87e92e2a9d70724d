//! Measures HTTP beside plain gRPC on one cluster. `docs/benchmarks/cluster.md` has the method.

use std::fmt::Write as _;
use std::time::Duration;

use psdb_benches::lookups::{Caller, MOST_CLIENTS, Row};
use psdb_benches::{
    Measured, Options, People, Rate, Report, Round, Servers, psdb_server, rate_of_rounds,
    unless_stopped, with_commas,
};

const ROUND_TIME: Duration = Duration::from_secs(1);
/// The least rate of HTTP, as a multiple of that of gRPC.
const GOAL: f64 = 0.9;
const COLUMNS: &str = "\
| request | connections | gRPC | CPU-µs | HTTP | CPU-µs | HTTP ÷ gRPC |
|---|---|---:|---:|---:|---:|---:|
";

#[tokio::main]
async fn main() {
    let names: Vec<String> = Row::all().into_iter().map(Row::name).collect();
    let options = Options::from_arguments(&names, &[]);
    let mut report = Report::default();
    let table = unless_stopped(measure(&options, &mut report)).await;

    println!("\n{table}");
    report.print_goals();
    if options.is_full() {
        let name = format!("http, {}", with_commas(options.documents));
        report.write_section("cluster.md", &name, &table);
    }
    let (met, all) = report.met();
    println!("goals met: {met} of {all}");
}

async fn measure(options: &Options, report: &mut Report) -> String {
    let people = People { stored: options.documents, json_bytes: 1_024 };
    let servers = Servers::start(&psdb_server(), 16).await;
    Caller::load_psdb(&servers, people).await;

    let mut table = COLUMNS.to_owned();
    for row in Row::all().into_iter().filter(|row| options.has_row(&row.name())) {
        let name = row.name();
        eprintln!("{name}");
        let callers = [
            Caller::grpc(&servers, row.clients).await,
            Caller::web(&servers, false),
            Caller::grpc(&servers, 1).await,
            Caller::web(&servers, true),
        ];
        for caller in &callers {
            row.check_answers(caller, people).await;
        }

        let mut rounds: [Vec<Rate>; 4] = Default::default();
        for _ in 0..=options.rounds() {
            for (caller, rounds) in callers.iter().zip(&mut rounds) {
                let round = Round::begin(servers.cpu_time());
                let latencies = row.repeat(caller, people, options.round_time(ROUND_TIME)).await;
                let Measured { per_second, servers_micros, clients_micros, .. } =
                    round.end(servers.cpu_time(), latencies);
                rounds.push(Rate { per_second, cpu_micros: servers_micros + clients_micros });
            }
        }

        // The first round has opened the connections and warmed the caches.
        let [own_grpc, http1, shared_grpc, http2] = rounds.map(|it| rate_of_rounds(&it[1..]));
        let mut pairs =
            vec![("own, HTTP/1.1", own_grpc, http1), ("shared, HTTP/2", shared_grpc, http2)];
        if row.clients == MOST_CLIENTS {
            pairs.push(("shared for gRPC, own for HTTP/1.1", shared_grpc, http1));
        }
        for (connections, grpc, http) in pairs {
            let ratio = http.per_second / grpc.per_second;
            let cells = |rate: Rate| {
                format!("{} | {:.1}", with_commas(rate.per_second.round() as u64), rate.cpu_micros)
            };
            let (grpc, http) = (cells(grpc), cells(http));
            writeln!(table, "| {name} | {connections} | {grpc} | {http} | {ratio:.2} |")
                .expect("a string");
            report.at_least(&format!("{name}: {connections}"), ratio, GOAL);
        }
    }
    table
}
