//! Measures lookups with a new value in every call: a cluster of processes beside a replica set of
//! MongoDB. `docs/benchmarks/cluster.md` has the method.
//!
//! The engines are `psdb`, `grpc` and `mongodb`. `mongod` has to be installed. The last line is
//! `goals met: N of M`. Only full runs write their section of the page.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use psdb_benches::lookups::{Caller, MOST_CLIENTS, Operation, Row};
use psdb_benches::{
    Measured, Mongo, Options, People, Rate, Report, Round, Servers, psdb_server, rate_of_rounds,
    unless_stopped, with_commas,
};

const JSON_BYTES: usize = 1_024;
const ROUND_TIME: Duration = Duration::from_millis(750);
/// The default of `psdb-server`.
const SHARDS: u32 = 16;

const COLUMNS: &str = "\
| request | engine | per second | CPU-µs, all processes | CPU-µs, clients alone | times MongoDB |
|---|---|---:|---:|---:|---:|";

/// The least rate of PSDB, as a multiple of the rate of MongoDB.
const GOALS: [(Operation, usize, Kind, f64); 8] = [
    (Operation::FindOne, 1, Kind::Psdb, 1.1),
    (Operation::FindOne, 1, Kind::Grpc, 0.8),
    (Operation::FindOne, MOST_CLIENTS, Kind::Psdb, 3.0),
    (Operation::FindOne, MOST_CLIENTS, Kind::Grpc, 1.5),
    (Operation::Insert, 1, Kind::Psdb, 2.0),
    (Operation::Insert, 1, Kind::Grpc, 2.0),
    (Operation::Insert, MOST_CLIENTS, Kind::Psdb, 2.0),
    (Operation::Insert, MOST_CLIENTS, Kind::Grpc, 2.0),
];

/// The name of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Psdb,
    Grpc,
    Mongo,
}

impl Kind {
    const ALL: [Kind; 3] = [Kind::Psdb, Kind::Grpc, Kind::Mongo];

    /// Its name for `--engine`.
    fn name(self) -> &'static str {
        match self {
            Kind::Psdb => "psdb",
            Kind::Grpc => "grpc",
            Kind::Mongo => "mongodb",
        }
    }

    fn title(self) -> &'static str {
        match self {
            Kind::Psdb => "PSDB",
            Kind::Grpc => "PSDB, plain gRPC",
            Kind::Mongo => "MongoDB",
        }
    }
}

/// The clusters that run, each with all documents, and their clients.
#[derive(Default)]
struct Engines {
    callers: BTreeMap<Kind, Caller>,
    servers: Option<Servers>,
    mongo: Option<Mongo>,
}

/// The rounds of each engine for one row.
type Rounds = BTreeMap<Kind, Vec<Measured>>;

#[tokio::main]
async fn main() {
    let names: Vec<String> = Row::all().into_iter().map(Row::name).collect();
    let options = Options::from_arguments(&names, &Kind::ALL.map(Kind::name));
    let people = People { stored: options.documents, json_bytes: JSON_BYTES };

    let mut report = Report::default();
    if options.has_engine(Kind::Mongo.name()) {
        report.rival(Mongo::version().expect("mongod is on the PATH"));
    }

    let measured = unless_stopped(measure(&options, people)).await;

    let table = table(&measured, &mut report);
    println!("\n{table}");
    report.print_goals();

    if options.is_full() {
        let name = format!("lookups, {}", with_commas(people.stored));
        report.write_section("cluster.md", &name, &table);
    }

    let (met, all) = report.met();
    println!("goals met: {met} of {all}");
}

async fn measure(options: &Options, people: People) -> Vec<(Row, Rounds)> {
    let engines = Engines::start(options, people).await;
    let time = options.round_time(ROUND_TIME);

    let mut measured = Vec::new();
    for row in Row::all().into_iter().filter(|row| options.has_row(&row.name())) {
        eprintln!("{}", row.name());

        // A first round opens the connections and warms the caches.
        for &kind in engines.callers.keys() {
            row.check_answers(&engines.callers[&kind], people).await;
            engines.round(kind, row, people, time).await;
        }

        let mut rounds = Rounds::new();
        for _ in 0..options.rounds() {
            for &kind in engines.callers.keys() {
                rounds.entry(kind).or_default().push(engines.round(kind, row, people, time).await);
            }
        }
        measured.push((row, rounds));
    }
    measured
}

impl Engines {
    async fn start(options: &Options, people: People) -> Engines {
        let mut engines = Engines::default();
        let is_wanted = |kind: Kind| options.has_engine(kind.name());

        if is_wanted(Kind::Psdb) || is_wanted(Kind::Grpc) {
            let program = psdb_server();
            let begun = Instant::now();
            let servers = engines.servers.insert(Servers::start(&program, SHARDS).await);
            engines.callers.insert(Kind::Psdb, Caller::load_psdb(servers, people).await);
            engines.callers.insert(Kind::Grpc, Caller::grpc(servers, 1).await);
            eprintln!("psdb: started and loaded in {:.1?}", begun.elapsed());
        }

        if is_wanted(Kind::Mongo) {
            let begun = Instant::now();
            let mongo = engines.mongo.insert(Mongo::start(MOST_CLIENTS).await);
            engines.callers.insert(Kind::Mongo, Caller::load_mongo(mongo, people).await);
            eprintln!("mongodb: started and loaded in {:.1?}", begun.elapsed());
        }

        engines.callers.retain(|kind, _| is_wanted(*kind));
        engines
    }

    async fn round(&self, kind: Kind, row: Row, people: People, time: Duration) -> Measured {
        let round = Round::begin(self.servers_time(kind));
        let latencies = row.repeat(&self.callers[&kind], people, time).await;
        round.end(self.servers_time(kind), latencies)
    }

    fn servers_time(&self, kind: Kind) -> Duration {
        let time = match kind {
            Kind::Psdb | Kind::Grpc => self.servers.as_ref().map(Servers::cpu_time),
            Kind::Mongo => self.mongo.as_ref().map(Mongo::cpu_time),
        };
        time.expect("an engine that is measured runs")
    }
}

/// Returns the table as Markdown, and records the goals in `report`.
fn table(measured: &[(Row, Rounds)], report: &mut Report) -> String {
    let mut lines = vec![COLUMNS.to_owned()];

    for (row, rounds) in measured {
        let name = row.name();
        let rival = rounds.get(&Kind::Mongo).map(|rounds| rate_with(rounds, all_micros));

        for (&kind, rounds) in rounds {
            let Rate { per_second, cpu_micros } = rate_with(rounds, all_micros);
            let clients = rate_with(rounds, |round| round.clients_micros).cpu_micros;
            let ratio =
                rival.filter(|_| kind != Kind::Mongo).map(|rival| per_second / rival.per_second);

            let title = kind.title();
            let rate = with_commas(per_second.round() as u64);
            let times = ratio.map(|ratio| format!("{ratio:.2}")).unwrap_or_default();
            lines.push(format!(
                "| {name} | {title} | {rate} | {cpu_micros:.1} | {clients:.1} | {times} |"
            ));

            let goal = GOALS.iter().find(|&&(operation, clients, ours, _)| {
                (operation, clients, ours) == (row.operation, row.clients, kind)
            });
            if let (Some(ratio), Some(&(.., goal))) = (ratio, goal) {
                report.at_least(&format!("{name}: {title}"), ratio, goal);
            }
        }
    }
    lines.join("\n") + "\n"
}

/// The rate of all rounds, with the part of their processor time that `micros` returns.
fn rate_with(rounds: &[Measured], micros: fn(&Measured) -> f64) -> Rate {
    let rate = |round: &Measured| Rate { per_second: round.per_second, cpu_micros: micros(round) };
    rate_of_rounds(&rounds.iter().map(rate).collect::<Vec<_>>())
}

fn all_micros(round: &Measured) -> f64 {
    round.servers_micros + round.clients_micros
}
