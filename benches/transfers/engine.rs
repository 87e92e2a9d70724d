//! One side of a comparison: a bank with all accounts, what it runs on, and its ledger.

use std::sync::Arc;
use std::time::Duration;

use psdb::Cluster;
use psdb_benches::{
    Measured, Mongo, Postgres, Round, Servers, in_tasks, in_threads, psdb_server, scratch,
};
use tempfile::TempDir;

use crate::in_mongo::MongoBank;
use crate::in_postgres::PostgresBank;
use crate::in_psdb::PsdbBank;
use crate::in_sqlite::SqliteBank;
use crate::ledger::Ledger;
use crate::rows::{Kind, MOST_CLIENTS, Part};

/// The default of `psdb-server`.
const SHARDS: u32 = 16;

/// An engine that runs.
pub struct Engine {
    pub kind: Kind,
    bank: Arc<Bank>,
    ledger: Arc<Ledger>,
    host: Host,
}

enum Bank {
    Psdb(PsdbBank),
    Sqlite(SqliteBank),
    Mongo(MongoBank),
    Postgres(PostgresBank),
}

/// The files or the processes of a bank.
enum Host {
    Embedded { cluster: Cluster, _folder: TempDir },
    Sqlite { _folder: TempDir },
    Servers(Servers),
    Mongo(Mongo),
    Postgres(Postgres),
}

impl Engine {
    /// Starts an engine, and stores `accounts` accounts in it.
    pub async fn start(kind: Kind, part: Part, accounts: u64) -> Engine {
        let (bank, host) = match (kind, part) {
            (Kind::Psdb, Part::Embedded) => {
                let folder = scratch();
                let cluster = Cluster::open(folder.path()).await.expect("PSDB opens");
                let bank = PsdbBank::load(cluster.client(), accounts).await.expect("PSDB loads");
                (Bank::Psdb(bank), Host::Embedded { cluster, _folder: folder })
            }
            (Kind::Psdb, Part::Servers) => {
                let servers = Servers::start(&psdb_server(), SHARDS).await;
                let bank = PsdbBank::load(servers.client.clone(), accounts).await;
                let bank = bank.expect("PSDB loads");
                servers.settle().await;
                (Bank::Psdb(bank), Host::Servers(servers))
            }
            (Kind::Sqlite, _) => {
                let folder = scratch();
                let bank = SqliteBank::load(folder.path(), accounts).expect("SQLite loads");
                (Bank::Sqlite(bank), Host::Sqlite { _folder: folder })
            }
            (Kind::Mongo, _) => {
                let mongo = Mongo::start(MOST_CLIENTS).await;
                let bank = MongoBank::load(&mongo.client, accounts).await.expect("MongoDB loads");
                mongo.settle().await;
                (Bank::Mongo(bank), Host::Mongo(mongo))
            }
            (Kind::Postgres, _) => {
                let server = Postgres::start().await;
                let bank = PostgresBank::load(&server, accounts, MOST_CLIENTS).await;
                (Bank::Postgres(bank.expect("PostgreSQL loads")), Host::Postgres(server))
            }
        };
        Engine { kind, bank: Arc::new(bank), ledger: Arc::new(Ledger::new(accounts)), host }
    }

    /// Lets `clients` make transfers among the first `accounts` accounts for `time`.
    pub async fn round(&self, clients: usize, accounts: u64, time: Duration) -> Measured {
        // The calls of SQLite block, so its writers are threads.
        if let Bank::Sqlite(bank) = &*self.bank {
            let ledger = &self.ledger;
            return in_threads(clients, time, |_| {
                let transfer = ledger.draw(accounts);
                ledger.record(transfer, bank.transfer(transfer).expect("SQLite commits"));
            });
        }

        let shared = (self.bank.clone(), self.ledger.clone());
        let operation = move |number: u64| {
            let (bank, ledger) = shared.clone();
            async move {
                let transfer = ledger.draw(accounts);
                let is_committed = match &*bank {
                    Bank::Psdb(bank) => bank.transfer(transfer).await.expect("PSDB commits"),
                    Bank::Mongo(bank) => bank.transfer(transfer).await.expect("MongoDB commits"),
                    Bank::Postgres(bank) => {
                        let client = number as usize % clients;
                        bank.transfer(client, transfer).await.expect("PostgreSQL commits")
                    }
                    Bank::Sqlite(_) => unreachable!("its writers are threads"),
                };
                ledger.record(transfer, is_committed);
            }
        };

        let round = Round::begin(self.servers_time());
        let latencies = in_tasks(clients, time, operation).await;
        round.end(self.servers_time(), latencies)
    }

    /// Compares all accounts with the ledger, and stops the engine.
    pub async fn check_and_stop(self) {
        let stored = match &*self.bank {
            Bank::Psdb(bank) => bank.accounts().await.expect("PSDB answers"),
            Bank::Sqlite(bank) => bank.accounts().expect("SQLite answers"),
            Bank::Mongo(bank) => bank.accounts().await.expect("MongoDB answers"),
            Bank::Postgres(bank) => bank.accounts().await.expect("PostgreSQL answers"),
        };
        self.ledger.check(self.kind.title(), stored);
        eprintln!("{}: the total and all balances are right", self.kind.name());

        drop(self.bank);
        if let Host::Embedded { cluster, _folder } = self.host {
            cluster.close().await.expect("PSDB closes");
        }
    }

    fn servers_time(&self) -> Duration {
        match &self.host {
            Host::Embedded { .. } | Host::Sqlite { .. } => Duration::ZERO,
            Host::Servers(servers) => servers.cpu_time(),
            Host::Mongo(mongo) => mongo.cpu_time(),
            Host::Postgres(server) => server.cpu_time(),
        }
    }
}
