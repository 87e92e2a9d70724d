//! Measures what a key costs when the cache has a tenth of the data, in PSDB and in SQLCipher.
//! `docs/benchmarks/data.md` has the method. It needs `--features sqlcipher`.

use std::path::Path;

use psdb::{Database, OpenOptions, Shared, Wait as _};
use psdb_benches::{People, Person, Report, rate, rate_of_rounds, scratch};
use rusqlite::Connection;

const PEOPLE: People = People { stored: 200_000, json_bytes: 330 };
const KEY: &str = "correct horse battery staple";
const ROUNDS: u64 = 9;
const ENGINES: [&str; 4] = ["PSDB", "PSDB, key", "SQLCipher", "SQLCipher, key"];

trait Engine {
    fn get(&self, id: &str) -> Person;
    fn count_older(&self, age: u64) -> u64;
    fn insert(&self, people: &[Person]);
    /// The size of its pages, as its cache counts them.
    fn page_bytes(&self) -> u64;
}

type Call = fn(&dyn Engine, u64);

fn main() {
    let folders = ENGINES.map(|_| scratch());
    let open = |at: usize, cache_bytes| -> Box<dyn Engine> {
        let (path, has_key) = (folders[at].path(), at % 2 == 1);
        if at < 2 {
            Box::new(Psdb::open(path, has_key, cache_bytes))
        } else {
            Box::new(sqlcipher(path, has_key, cache_bytes))
        }
    };
    let cache_bytes = [0, 1, 2, 3].map(|at| {
        let engine = open(at, 1 << 30);
        PEOPLE.batches().for_each(|people| engine.insert(&people));
        engine.page_bytes() / 10
    });

    let mut report = Report::default();
    let version = Connection::open_in_memory()
        .and_then(|it| it.query_row("PRAGMA cipher_version", [], |row| row.get::<_, String>(0)));
    report.rival(format!("SQLCipher {}", version.expect("it is SQLCipher")));
    in_turns(&mut report, "open, get and close", 20, &|at, call| {
        get(&*open(at, cache_bytes[at]), call)
    });

    let engines = [0, 1, 2, 3].map(|at| open(at, cache_bytes[at]));
    let rows: [(_, _, Call); 3] = [
        ("get by id", 20_000, get),
        ("scan", 4, |engine, call| assert!(engine.count_older(20 + call) > 0)),
        ("insert", 1_000, |engine, call| engine.insert(&[PEOPLE.person(PEOPLE.stored + call)])),
    ];
    for (name, calls, call) in rows {
        in_turns(&mut report, name, calls, &|at, number| call(&*engines[at], number));
        let [ours, rival] =
            [0, 2].map(|at| report.rate(name, ENGINES[at + 1]) / report.rate(name, ENGINES[at]));
        report.ratio(&format!("{name}, PSDB with a key ÷ without"), ours);
        report.ratio(&format!("{name}, SQLCipher with a key ÷ without"), rival);
        if name != "insert" {
            report.at_least(name, ours, rival.max(0.75));
        }
    }
    assert!(engines.iter().all(|engine| engine.count_older(40) == engines[0].count_older(40)));
    report.print_goals();
    report.write_section("data.md", "encryption", "");
}

fn get(engine: &dyn Engine, call: u64) {
    let id = People::id(PEOPLE.asked_in(call));
    assert_eq!(engine.get(&id).id, id);
}

/// Lets each engine make `calls` calls in each round, and reports the medians.
fn in_turns(report: &mut Report, name: &'static str, calls: u64, call: &dyn Fn(usize, u64)) {
    let mut rates = ENGINES.map(|_| Vec::new());
    for round in 0..ROUNDS {
        for (at, rates) in rates.iter_mut().enumerate() {
            rates.push(rate(|| {
                (round * calls..(round + 1) * calls).for_each(|number| call(at, number));
                calls
            }));
        }
    }
    report.rates(name, ENGINES.into_iter().zip(rates.map(|all| rate_of_rounds(&all))).collect());
}

struct Psdb(Shared, Database);

impl Psdb {
    fn open(path: &Path, has_key: bool, cache_bytes: u64) -> Psdb {
        let options = OpenOptions { cache_bytes: Some(cache_bytes), ..OpenOptions::default() };
        let shared = if has_key {
            psdb::open_encrypted(path, psdb::encryption::key(KEY).expect("a key"), options).wait()
        } else {
            psdb::open_with(path, options).wait()
        };
        let shared = shared.expect("opens");
        let client = shared.client();
        if client.get_database("people").wait().is_err() {
            client.create_database("people").wait().expect("creates");
        }
        Psdb(shared, client.database("people"))
    }
}

impl Drop for Psdb {
    fn drop(&mut self) {
        self.0.close().wait().expect("closes");
    }
}

impl Engine for Psdb {
    fn get(&self, id: &str) -> Person {
        self.1
            .get(&id.into())
            .wait()
            .expect("reads")
            .expect("exists")
            .deserialize()
            .expect("decodes")
    }

    fn count_older(&self, age: u64) -> u64 {
        let older = psdb::lambda("lambda d: d['age'] > age").bind("age", &age);
        self.1.count(older).wait().expect("counts").count
    }

    fn insert(&self, people: &[Person]) {
        match people {
            [one] => drop(self.1.insert_one(one).wait().expect("inserts")),
            _ => drop(self.1.insert_all(people).wait().expect("inserts")),
        }
    }

    fn page_bytes(&self) -> u64 {
        self.0.client().compact().wait().expect("compacts");
        self.0.client().status().wait().expect("answers").disks[0].page_bytes
    }
}

fn sqlcipher(path: &Path, has_key: bool, cache_bytes: u64) -> Connection {
    let connection = Connection::open(path.join("sqlite")).expect("opens");
    if has_key {
        connection.pragma_update(None, "key", KEY).expect("takes the key");
    }
    let setup = format!(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -{};
         CREATE TABLE IF NOT EXISTS people (id TEXT PRIMARY KEY, doc BLOB)",
        cache_bytes >> 10
    );
    connection.execute_batch(&setup).expect("a table");
    connection
}

impl Engine for Connection {
    fn get(&self, id: &str) -> Person {
        let mut select =
            self.prepare_cached("SELECT json(doc) FROM people WHERE id = ?").expect("valid");
        let json: String = select.query_row([id], |row| row.get(0)).expect("reads");
        serde_json::from_str(&json).expect("decodes")
    }

    fn count_older(&self, age: u64) -> u64 {
        let count = "SELECT count(*) FROM people WHERE doc ->> 'age' > ?";
        self.query_row(count, [age], |row| row.get(0)).expect("counts")
    }

    fn insert(&self, people: &[Person]) {
        let transaction = self.unchecked_transaction().expect("begins");
        let mut insert =
            self.prepare_cached("INSERT INTO people VALUES (?, jsonb(?))").expect("valid");
        for person in people {
            let json = serde_json::to_string(person).expect("encodes");
            insert.execute([&person.id, &json]).expect("inserts");
        }
        transaction.commit().expect("commits");
    }

    fn page_bytes(&self) -> u64 {
        let pages: u64 = self.query_row("PRAGMA page_count", [], |row| row.get(0)).expect("counts");
        pages * 4_096
    }
}
