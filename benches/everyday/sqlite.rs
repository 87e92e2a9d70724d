//! SQLite as a store of documents: JSONB, indexes on expressions, and cached statements.

use std::path::Path;

use psdb_benches::{People, Person};
use rusqlite::{Connection, OptionalExtension as _, Params, Result, Row};

use crate::rows::{Answer, Call};

const FILE: &str = "people.sqlite";
/// The cache may grow to 4 GiB. So it holds all documents, as that of PSDB does by default.
const SETTINGS: &str = "PRAGMA synchronous = FULL; PRAGMA cache_size = -4194304";
const CREATE: &str = "PRAGMA journal_mode = WAL;
    CREATE TABLE people (id TEXT PRIMARY KEY, doc BLOB);
    CREATE INDEX email ON people (doc ->> '$.email');
    CREATE INDEX team ON people (doc ->> '$.team');
    CREATE INDEX score ON people (doc ->> '$.score')";

/// An open database.
pub struct Sqlite(Connection);

impl Sqlite {
    /// Stores the people in a new database, and closes it.
    pub fn load(folder: &Path, people: People) -> Result<()> {
        let sqlite = Sqlite::open(folder)?;
        sqlite.0.execute_batch(CREATE)?;

        sqlite.0.execute_batch("BEGIN")?;
        people.batches().flatten().try_for_each(|person| sqlite.insert(&person))?;
        sqlite.0.execute_batch("COMMIT")?;
        sqlite.close()
    }

    pub fn open(folder: &Path) -> Result<Sqlite> {
        let connection = Connection::open(folder.join(FILE))?;
        connection.execute_batch(SETTINGS)?;
        Ok(Sqlite(connection))
    }

    pub fn close(self) -> Result<()> {
        self.0.close().map_err(|(_, error)| error)
    }

    /// Answers a call that opens a database of its own.
    pub fn open_and_ask(folder: &Path, call: &Call) -> Result<Answer> {
        let sqlite = match call {
            Call::InMemory(_) => {
                let connection = Connection::open_in_memory()?;
                connection.execute_batch(CREATE)?;
                Sqlite(connection)
            }
            _ => Sqlite::open(folder)?,
        };
        let answer = sqlite.ask(call)?;
        sqlite.close()?;
        Ok(answer)
    }

    /// PSDB returns documents in the order of their ids. SQLite needs no `ORDER BY` for that here,
    /// because the rows are inserted in this order.
    pub fn ask(&self, call: &Call) -> Result<Answer> {
        match call {
            Call::Get { id } | Call::Open { id } => {
                self.one("SELECT json(doc) FROM people WHERE id = ?", [id])
            }
            Call::FindOne { email } => {
                self.one("SELECT json(doc) FROM people WHERE doc ->> '$.email' = ?", [email])
            }
            Call::FindOneInText { email } => {
                let sql =
                    format!("SELECT json(doc) FROM people WHERE doc ->> '$.email' = '{email}'");
                self.0.query_row(&sql, [], decode).optional().map(Answer::One)
            }
            Call::Count { team } => {
                let sql = "SELECT count(*) FROM people WHERE doc ->> '$.team' = ?";
                self.0.prepare_cached(sql)?.query_row([team], |row| row.get(0)).map(Answer::Count)
            }
            Call::FirstInOrder { least_score } => {
                let sql = "SELECT json(doc) FROM people WHERE doc ->> '$.score' >= ?
                    ORDER BY doc ->> '$.score' LIMIT 10";
                self.many(sql, [least_score])
            }
            Call::FindTeam { team } => {
                self.many("SELECT json(doc) FROM people WHERE doc ->> '$.team' = ?", [team])
            }
            Call::Scan { ending } => {
                let sql = "SELECT json(doc) FROM people
                    WHERE substr(doc ->> '$.name', -length(?1)) = ?1";
                self.many(sql, [ending])
            }
            Call::CountUp { id } => {
                let sql = "UPDATE people
                    SET doc = jsonb_set(doc, '$.visits', (doc ->> '$.visits') + 1) WHERE id = ?";
                self.0.prepare_cached(sql)?.execute([id]).map(|_| Answer::Written)
            }
            Call::Insert(person) | Call::InMemory(person) => {
                self.insert(person).map(|()| Answer::Written)
            }
        }
    }

    fn one(&self, sql: &str, values: impl Params) -> Result<Answer> {
        self.0.prepare_cached(sql)?.query_row(values, decode).optional().map(Answer::One)
    }

    fn many(&self, sql: &str, values: impl Params) -> Result<Answer> {
        let mut statement = self.0.prepare_cached(sql)?;
        statement.query_map(values, decode)?.collect::<Result<_>>().map(Answer::Many)
    }

    fn insert(&self, person: &Person) -> Result<()> {
        let json = serde_json::to_string(person).expect("a person is JSON");
        let mut insert = self.0.prepare_cached("INSERT INTO people VALUES (?, jsonb(?))")?;
        insert.execute((&person.id, json)).map(drop)
    }
}

fn decode(row: &Row<'_>) -> Result<Person> {
    Ok(serde_json::from_str(row.get_ref(0)?.as_str()?).expect("the row has a person"))
}
