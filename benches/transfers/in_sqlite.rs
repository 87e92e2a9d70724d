//! The bank in SQLite: a table with columns, and cached statements.

use std::path::Path;
use std::sync::Mutex;

use rusqlite::{Connection, Result, Row};

use crate::ledger::{Account, Transfer, opening_batches};

/// The cache may grow to 4 GiB. So it holds all accounts, as that of PSDB does by default.
const CREATE: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
    PRAGMA cache_size = -4194304;
    CREATE TABLE accounts (id TEXT PRIMARY KEY, owner TEXT, balance INTEGER) WITHOUT ROWID";

/// SQLite has one writer at a time. With a connection each, the others would sleep in the busy
/// handler, and each commit would empty their caches. So all writers share one.
pub struct SqliteBank(Mutex<Connection>);

impl SqliteBank {
    pub fn load(folder: &Path, count: u64) -> Result<SqliteBank> {
        let connection = Connection::open(folder.join("accounts.sqlite"))?;
        connection.execute_batch(CREATE)?;

        connection.execute_batch("BEGIN")?;
        for Account { id, owner, balance } in opening_batches(count).flatten() {
            let mut insert = connection.prepare_cached("INSERT INTO accounts VALUES (?, ?, ?)")?;
            insert.execute((id, owner, balance))?;
        }
        connection.execute_batch("COMMIT")?;
        Ok(SqliteBank(Mutex::new(connection)))
    }

    /// Returns whether the amount was moved. Blocks.
    pub fn transfer(&self, transfer: Transfer) -> Result<bool> {
        let ids = transfer.ids();
        let connection = self.0.lock().expect("no writer panics");
        connection.prepare_cached("BEGIN IMMEDIATE")?.execute([])?;

        let mut select = connection.prepare_cached("SELECT * FROM accounts WHERE id IN (?, ?)")?;
        let changed = transfer.apply(select.query_map(ids, decode)?.collect::<Result<_>>()?);
        for Account { id, balance, .. } in changed.iter().flatten() {
            let sql = "UPDATE accounts SET balance = ? WHERE id = ?";
            connection.prepare_cached(sql)?.execute((balance, id))?;
        }

        connection.prepare_cached("COMMIT")?.execute([])?;
        Ok(changed.is_some())
    }

    pub fn accounts(&self) -> Result<Vec<Account>> {
        let connection = self.0.lock().expect("no writer panics");
        connection.prepare("SELECT * FROM accounts")?.query_map([], decode)?.collect()
    }
}

fn decode(row: &Row<'_>) -> Result<Account> {
    Ok(Account { id: row.get(0)?, owner: row.get(1)?, balance: row.get(2)? })
}
