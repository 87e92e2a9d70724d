//! Several calls race for one document. All their answers must be linearizable, errors too.
//!
//! ```text
//! computed change   |-- read barrier --| plan |------ entry ------|
//! plain writes              |-- delete --|
//!                             |-- insert --|
//! ```
//! The plain writes begin a few milliseconds late, so that they often enter the log between a plan
//! and its entry. They do not wait for each other, because that would take longer than this gap.
//!
//! Each race has an id of its own. So its history is short, and the check stays cheap although
//! most calls overlap. Now and then one client runs so many races that it combines their calls.

mod model;

use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::env::Task;
use psdb_core::testing::linearizability::{History, check};
use psdb_core::{Database, Document, DocumentId, Error, Outcome, Result, lambda};
use serde_json::json;

use crate::random_documents::Draw;
use crate::{Setting, all_documents, assert_no_mistake, number};
use model::{Answer, Call, Content, FIRST_LIFE, ReusedId};

const DATABASE: &str = "races";
const CLIENTS: u64 = 2;
/// A client stops after this many races. This limits the cost of a seed.
const MOST_RACES: usize = 90;
/// With this number of races at once, a client combines its reads, writes and deletions.
const BUSY_RACES: usize = 12;
/// Races that take longer than this have met a fault.
const SLOW: Duration = Duration::from_millis(100);

const ADD: &str = "lambda d: {'sum': d['sum'] + d['life']}";
const ADD_ONCE: &str = "lambda d: {'sum': d['life'] if d['sum'] == 0 else d['missing']}";

/// The clients. Each returns its races.
pub(crate) struct Races(Vec<Task<Vec<Race>>>);

impl Races {
    pub(crate) async fn start(setting: &Setting) -> Races {
        setting.cluster.client().create_database(DATABASE).shards(2).await.expect("creates");
        Races((0..CLIENTS).map(|n| setting.world.spawn(run_races(setting.clone(), n))).collect())
    }

    pub(crate) async fn judge(self, setting: &Setting) {
        let mut races = Vec::new();
        for task in self.0 {
            races.extend(task.await.expect("no client panics"));
        }

        let last = all_documents(setting, DATABASE).await;
        for Race { first, history } in races {
            let id = first.id();
            let read = history.call("the last reader", Call::Get);
            history.answer(read, Answer::Found(last.get(id).map(content)));
            if let Err(violation) = check(&ReusedId, &history.operations()) {
                panic!("{id} is not linearizable:\n{violation}");
            }
        }
    }
}

/// The calls for one id.
struct Race {
    /// The document before the calls.
    first: Document,
    history: History<Call, Answer>,
}

impl Race {
    /// Inserts the first document. Returns `None` if a fault prevents that.
    async fn prepare(database: &Database, id: DocumentId) -> Option<Race> {
        let upsert = database.update_one(&id, &json!({"life": FIRST_LIFE, "sum": 0})).upsert();
        let first = upsert.returning_new().await.inspect_err(assert_no_mistake).ok()?;
        Some(Race { first, history: History::default() })
    }

    async fn run(&self, setting: &Setting, database: &Database, call: Call, delay: Duration) {
        setting.world.sleep(delay).await;
        setting.pause(3).await;

        // A refusal describes the document, so a read that follows must not find an earlier one.
        let answer = self.record(database, call).await;
        if matches!(answer, Some(Answer::Conflict(_) | Answer::NotFound | Answer::Raised)) {
            self.record(database, Call::Get).await;
        }
    }

    /// Makes a call and records it. Returns its answer, unless a fault has prevented one.
    async fn record(&self, database: &Database, call: Call) -> Option<Answer> {
        let called = self.history.call("a client", call);
        let answer = match self.send(database, call).await {
            Ok(answer) => answer,
            Err(Error::VersionConflict { actual, .. }) => Answer::Conflict(actual),
            Err(Error::DocumentNotFound { .. }) => Answer::NotFound,
            Err(Error::DocumentExists { .. }) => Answer::Exists,
            Err(Error::LambdaRaised { .. }) => Answer::Raised,
            Err(error) => {
                assert_no_mistake(&error);
                // The other answers must then be possible without this call.
                if call == Call::Get || error.outcome() == Outcome::NotApplied {
                    self.history.remove(called);
                }
                return None;
            }
        };
        self.history.answer(called, answer);
        Some(answer)
    }

    async fn send(&self, database: &Database, call: Call) -> Result<Answer> {
        let id = self.first.id();
        let write = match call {
            Call::Get => return Ok(Answer::Found(database.get(id).await?.as_ref().map(content))),
            Call::Insert(life) => {
                let document = json!({"_id": id.as_str(), "life": life, "sum": 0});
                return Ok(Answer::Written(database.insert_one(&document).await?.version));
            }
            Call::DeleteMany => {
                let filter = format!("lambda d: d['_id'] == '{id}' and d['life'] == {FIRST_LIFE}");
                let done = database.delete_many(filter).await?;
                assert_eq!(done.matched, done.deleted, "delete_many has given up on {id}");
                return Ok(Answer::Changed(done.deleted));
            }
            Call::AddMany => {
                let filter = format!("lambda d: d['_id'] == '{id}'");
                let done = database.update_many(filter, &lambda(ADD)).await?;
                assert_eq!(done.matched, done.modified, "update_many has given up on {id}");
                return Ok(Answer::Changed(done.modified));
            }
            Call::Create(life) => {
                database.replace_one(id, &json!({"life": life, "sum": 0})).if_missing()
            }
            Call::Delete => database.delete_one(id),
            Call::DeleteFirst => database.delete_one(id).if_created_at(self.first.created_at()),
            Call::WriteBack => database.replace_one(id, &self.first),
            Call::TouchIf(version) => {
                database.update_one(id, &json!({"touched": true})).if_version(version)
            }
            Call::Add => database.update_one(id, ADD),
            Call::AddIf(version) => database.update_one(id, ADD).if_version(version),
            Call::AddOnce => database.update_one(id, ADD_ONCE),
        };
        Ok(Answer::Written(write.await?.version))
    }
}

async fn run_races(setting: Setting, client_number: u64) -> Vec<Race> {
    let draw = Draw(setting.world.clone());
    let client = setting.new_client();
    let mut ids = (0_u64..).map(|n| DocumentId::from(format!("c{client_number}-{n}")));
    let mut finished = Vec::new();

    while !setting.is_over() && finished.len() < MOST_RACES {
        let slow_at = setting.world.env().instant() + SLOW;
        // A client does not combine calls that have less than 250 ms.
        let timeout = Duration::from_millis(draw.one_of(&[300, 2_000]));
        let database = client.with_timeout(timeout).database(DATABASE);

        let count = if draw.below(8) == 0 { BUSY_RACES } else { 2 };
        let prepared = ids.by_ref().take(count).map(|id| Race::prepare(&database, id));
        let races: Vec<Race> = join_all(prepared).await.into_iter().flatten().collect();

        let calls = draw_calls(&draw);
        let mut running = Vec::new();
        for race in &races {
            for (call, delay) in &calls {
                running.push(race.run(&setting, &database, *call, *delay));
            }
        }
        join_all(running).await;
        finished.extend(races);

        // Only a fault lets a read overtake a log entry. So the client goes on while one lasts.
        if setting.world.env().instant() < slow_at {
            setting.pause(3_000).await;
        }
    }
    finished
}

/// Draws the calls of a race, each with the time after which it begins.
fn draw_calls(draw: &Draw) -> Vec<(Call, Duration)> {
    let (early, late) = if draw.below(2) == 0 {
        // A new document has version 1 again, as the one for which the changes were planned.
        let many = draw.one_of(&[Call::AddMany, Call::DeleteMany]);
        let one = draw.one_of(&[Call::Add, Call::AddIf(1), Call::WriteBack]);
        let delete = draw.one_of(&[Call::Delete, Call::Delete, Call::DeleteFirst]);
        (vec![many, one], vec![delete, Call::Insert(10), Call::Create(100)])
    } else {
        // Changes are refused because of others in their round, which may never be written.
        let refused = draw.one_of(&[Call::AddIf(1), Call::AddIf(2), Call::AddOnce]);
        let plain = draw.one_of(&[Call::Delete, Call::TouchIf(1)]);
        (vec![Call::Add, Call::Add, Call::AddIf(1), refused], vec![plain])
    };

    let delay = Duration::from_millis(draw.below(4));
    let early = early.into_iter().map(|call| (call, Duration::ZERO));
    early.chain(late.into_iter().map(|call| (call, delay))).collect()
}

fn content(document: &Document) -> Content {
    let life = number(document, "life");
    Content { life, version: document.version(), sum: number(document, "sum") }
}
