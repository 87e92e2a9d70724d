//! The rows of the table, the engines that each compares, and its goal.

use std::time::Duration;

pub const MOST_CLIENTS: usize = 64;
const HOT_ACCOUNTS: u64 = 10;

/// The name of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Psdb,
    Sqlite,
    Mongo,
    Postgres,
}

impl Kind {
    pub const ALL: [Kind; 4] = [Kind::Psdb, Kind::Sqlite, Kind::Mongo, Kind::Postgres];

    /// Its name for `--engine`.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Psdb => "psdb",
            Kind::Sqlite => "sqlite",
            Kind::Mongo => "mongodb",
            Kind::Postgres => "postgres",
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Kind::Psdb => "PSDB",
            Kind::Sqlite => "SQLite",
            Kind::Mongo => "MongoDB",
            Kind::Postgres => "PostgreSQL",
        }
    }
}

/// A part of a run. Only the engines of one part run at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Embedded,
    Servers,
}

impl Part {
    pub fn engines(self) -> &'static [Kind] {
        match self {
            Part::Embedded => &[Kind::Psdb, Kind::Sqlite],
            Part::Servers => &[Kind::Psdb, Kind::Mongo, Kind::Postgres],
        }
    }

    /// The page that has its figures.
    pub fn page(self) -> &'static str {
        match self {
            Part::Embedded => "embedded.md",
            Part::Servers => "cluster.md",
        }
    }

    pub fn round_time(self) -> Duration {
        match self {
            Part::Embedded => Duration::from_millis(1_250),
            Part::Servers => Duration::from_secs(2),
        }
    }
}

/// How many clients make transfers at once, and among which accounts.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub part: Part,
    pub clients: usize,
    is_hot: bool,
}

impl Row {
    pub fn all() -> Vec<Row> {
        let rows = |(part, clients)| [false, true].map(|is_hot| Row { part, clients, is_hot });
        let loads =
            [(Part::Embedded, 1), (Part::Embedded, MOST_CLIENTS), (Part::Servers, MOST_CLIENTS)];
        loads.into_iter().flat_map(rows).collect()
    }

    pub fn name(self) -> String {
        let who = match (self.part, self.clients) {
            (Part::Embedded, 1) => "embedded, 1 writer".to_owned(),
            (Part::Embedded, writers) => format!("embedded, {writers} writers"),
            (Part::Servers, clients) => format!("servers, {clients} clients"),
        };
        let accounts = if self.is_hot { HOT_ACCOUNTS.to_string() } else { "all".to_owned() };
        format!("{who}, {accounts} accounts")
    }

    /// How many of the `stored` accounts take part.
    pub fn accounts(self, stored: u64) -> u64 {
        if self.is_hot { HOT_ACCOUNTS } else { stored }
    }

    /// The least rate of PSDB, as a multiple of the rate of `rival`.
    pub fn goal(self, rival: Kind) -> Option<f64> {
        match (rival, self.clients, self.is_hot) {
            (Kind::Sqlite, 1, false) | (Kind::Sqlite, MOST_CLIENTS, true) => Some(1.0),
            (Kind::Sqlite, MOST_CLIENTS, false) => Some(4.0),
            (Kind::Mongo, _, false) => Some(2.0),
            _ => None,
        }
    }
}
