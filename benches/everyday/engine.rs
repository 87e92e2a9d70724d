//! One side of the comparison: its files, and its database while that is open.

use std::fs;
use std::path::Path;

use psdb_benches::{People, scratch};
use tempfile::TempDir;

use crate::embedded::Embedded;
use crate::rows::{Answer, Call};
use crate::sqlite::Sqlite;

/// The name of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Psdb,
    Sqlite,
}

impl Kind {
    pub const ALL: [Kind; 2] = [Kind::Psdb, Kind::Sqlite];

    /// Its name for `--engine`.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Psdb => "psdb",
            Kind::Sqlite => "sqlite",
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Kind::Psdb => "PSDB",
            Kind::Sqlite => "SQLite",
        }
    }
}

/// An engine that has all documents.
pub struct Engine {
    pub kind: Kind,
    state: EngineConnection,
    folder: TempDir,
}

enum EngineConnection {
    Closed,
    Psdb(Embedded),
    Sqlite(Sqlite),
}

impl Engine {
    /// Stores the people in new files. The database is closed afterwards.
    pub async fn load(kind: Kind, people: People) -> Engine {
        let folder = scratch();
        match kind {
            Kind::Psdb => Embedded::load(folder.path(), people).await.expect("PSDB loads"),
            Kind::Sqlite => Sqlite::load(folder.path(), people).expect("SQLite loads"),
        }
        Engine { kind, state: EngineConnection::Closed, folder }
    }

    /// Opens the database, and fills its cache with a scan that finds nothing.
    pub async fn open(&mut self) {
        let folder = self.folder.path();
        self.state = match self.kind {
            Kind::Psdb => EngineConnection::Psdb(Embedded::open(folder).await.expect("PSDB opens")),
            Kind::Sqlite => EngineConnection::Sqlite(Sqlite::open(folder).expect("SQLite opens")),
        };
        self.ask(&Call::Scan { ending: "?".to_owned() }).await;
    }

    pub fn is_open(&self) -> bool {
        !matches!(self.state, EngineConnection::Closed)
    }

    pub async fn close(self) {
        match self.state {
            EngineConnection::Closed => {}
            EngineConnection::Psdb(embedded) => embedded.close().await.expect("PSDB closes"),
            EngineConnection::Sqlite(sqlite) => sqlite.close().expect("SQLite closes"),
        }
    }

    /// Answers a call. While the database is closed, each call opens and closes one.
    pub async fn ask(&self, call: &Call) -> Answer {
        let folder = self.folder.path();
        match (&self.state, self.kind) {
            (EngineConnection::Psdb(embedded), _) => {
                embedded.ask(call).await.expect("PSDB answers")
            }
            (EngineConnection::Sqlite(sqlite), _) => sqlite.ask(call).expect("SQLite answers"),
            (EngineConnection::Closed, Kind::Psdb) => {
                Box::pin(Embedded::open_and_ask(folder, call)).await.expect("PSDB answers")
            }
            (EngineConnection::Closed, Kind::Sqlite) => {
                Sqlite::open_and_ask(folder, call).expect("SQLite answers")
            }
        }
    }

    /// The lengths of all its files together.
    pub fn disk_bytes(&self) -> u64 {
        bytes_below(self.folder.path())
    }
}

fn bytes_below(path: &Path) -> u64 {
    let metadata = fs::metadata(path).expect("the file exists");
    if !metadata.is_dir() {
        return metadata.len();
    }
    let entries = fs::read_dir(path).expect("a directory");
    entries.map(|entry| bytes_below(&entry.expect("an entry").path())).sum()
}
