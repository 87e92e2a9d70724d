//! The bank in PostgreSQL: a table with columns, prepared statements, and `SERIALIZABLE`.

use psdb_benches::Postgres;
use tokio::sync::Mutex;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error, IsolationLevel, Row, Statement};

use crate::ledger::{Account, Transfer, opening_batches};

const CREATE: &str = "CREATE TABLE accounts (id text PRIMARY KEY, owner text, balance bigint)";
const INSERT: &str =
    "INSERT INTO accounts SELECT * FROM unnest($1::text[], $2::text[], $3::bigint[])";

/// A connection for each client.
pub struct PostgresBank(Vec<Mutex<Connection>>);

struct Connection {
    client: Client,
    select: Statement,
    update: Statement,
}

impl PostgresBank {
    pub async fn load(server: &Postgres, count: u64, clients: usize) -> Result<Self, Error> {
        let loader = server.connect().await?;
        loader.batch_execute(CREATE).await?;
        for batch in opening_batches(count) {
            let columns = batch.into_iter().map(|one| (one.id, one.owner, one.balance));
            let (ids, owners, balances): (Vec<_>, Vec<_>, Vec<_>) = columns.collect();
            loader.execute(INSERT, &[&ids, &owners, &balances]).await?;
        }
        loader.batch_execute("VACUUM ANALYZE accounts").await?;

        let mut connections = Vec::new();
        for _ in 0..clients {
            let client = server.connect().await?;
            let select = client.prepare("SELECT * FROM accounts WHERE id IN ($1, $2)").await?;
            let update = client.prepare("UPDATE accounts SET balance = $1 WHERE id = $2").await?;
            connections.push(Mutex::new(Connection { client, select, update }));
        }
        Ok(PostgresBank(connections))
    }

    /// Returns whether the amount was moved. Tries again at once after a conflict.
    pub async fn transfer(&self, client: usize, transfer: Transfer) -> Result<bool, Error> {
        let mut connection = self.0[client].lock().await;
        loop {
            match connection.attempt(transfer).await {
                Err(error) if is_conflict(&error) => {}
                outcome => return outcome,
            }
        }
    }

    pub async fn accounts(&self) -> Result<Vec<Account>, Error> {
        let rows = self.0[0].lock().await.client.query("SELECT * FROM accounts", &[]).await?;
        Ok(rows.iter().map(decode).collect())
    }
}

impl Connection {
    async fn attempt(&mut self, transfer: Transfer) -> Result<bool, Error> {
        let begin = self.client.build_transaction().isolation_level(IsolationLevel::Serializable);
        let transaction = begin.start().await?;

        let [from, to] = transfer.ids();
        let rows = transaction.query(&self.select, &[&from, &to]).await?;
        let Some(changed) = transfer.apply(rows.iter().map(decode).collect()) else {
            return Ok(false);
        };

        // The order of the ids avoids deadlocks, each of which would cost a second.
        for Account { id, balance, .. } in changed {
            transaction.execute(&self.update, &[&balance, &id]).await?;
        }
        transaction.commit().await?;
        Ok(true)
    }
}

fn is_conflict(error: &Error) -> bool {
    let conflicts = [SqlState::T_R_SERIALIZATION_FAILURE, SqlState::T_R_DEADLOCK_DETECTED];
    error.code().is_some_and(|code| conflicts.contains(code))
}

fn decode(row: &Row) -> Account {
    Account { id: row.get(0), owner: row.get(1), balance: row.get(2) }
}
