//! Compares queries through indexes with scans. Clients write random documents, and create and drop
//! indexes, while others compare queries on documents that no client changes. In the end, queries
//! on all documents are compared. Each question has a pipeline too, which spills in half of the
//! seeds.

use std::time::Duration;

use psdb_core::client::Group;
use psdb_core::env::{SpillLimits, Task};
use psdb_core::internal::protocol::IndexState;
use psdb_core::query::pipeline::{Frame, Function, Join, SortKey, Summary, Window, WindowFunction};
use psdb_core::{Database, Document, DocumentId, Error, Outcome, Result, Value};
use serde_json::json;

use crate::Setting;
use crate::random_documents::Draw;

/// How many queries are compared in the end.
const QUESTIONS: usize = 12;
const INDEXES: [&[&str]; 9] = [
    &["lambda d: len(d['tags'])"],
    &["k"],
    &["n"],
    &["tags"],
    &["at.x"],
    &["k", "n"],
    &["tags", "k"],
    &["tags", "at.x", "n"],
    &["at.x", "tags"],
];

/// A random query. Its lambdas lack the `lambda d:`.
#[derive(Clone, Debug)]
struct Question {
    filter: String,
    /// The key, and whether the order is descending.
    order: Option<(&'static str, bool)>,
    limit: Option<u64>,
    /// The expression whose distinct values are asked for.
    distinct: &'static str,
    /// The numbers of documents that parameters exclude.
    left_out: [u64; 3],
}

/// What the database returned.
#[derive(Debug, PartialEq)]
struct Answer {
    found: Vec<(DocumentId, u64)>,
    count: u64,
    distinct: Vec<Group>,
    summary: Vec<Value>,
    ranked: Vec<Value>,
}

impl Question {
    fn drawn(draw: &Draw) -> Question {
        let order = (draw.below(2) == 0).then(|| (draw.field(), draw.below(2) == 0));
        let limit = (draw.below(2) == 0).then(|| draw.below(9));
        let left_out = [(); 3].map(|()| draw.below(60));
        Question { filter: draw.predicate(), order, limit, distinct: draw.field(), left_out }
    }

    /// The same question about documents that no client changes.
    fn about_unchanged_documents(self) -> Question {
        Question { filter: format!("'still' in d and ({})", self.filter), ..self }
    }

    /// Asks the question. With `scanned` each lambda has a form that no index can answer.
    async fn ask(&self, database: &Database, scanned: bool) -> Result<Answer> {
        let (hidden, or) = if scanned { ("(lambda v: v)", " or not d") } else { ("", "") };
        let lambda = |body: &str| format!("lambda d: {hidden}({body})");
        let database = &database.skip_errors();

        // The scan has the values in its text.
        let filter = &self.filter;
        let filter =
            format!("lambda d: ({filter}) and d['_id'] != one and d['_id'] not in more{or}");
        let [one, more @ ..] = self.left_out.map(|n| format!("still-{n:03}"));
        let filter = psdb_core::lambda(filter).bind("one", &one).bind("more", &more);
        let filter = if scanned { filter.to_text()?.into() } else { filter };

        let mut find = database.find(filter.clone());
        if let Some((key, descending)) = self.order {
            find = find.sort(lambda(key));
            find = if descending { find.descending() } else { find };
        }
        if let Some(limit) = self.limit {
            find = find.limit(limit);
        }

        let found: Vec<Document> = find.await?.try_collect().await?;
        let groups = database.distinct(lambda(self.distinct)).filter(filter.clone()).await?;

        // The other side of the join is a document that no client changes.
        let twin = Join::new("notes", "lambda d: d['_id'] if 'still' in d else None").left();
        let summary = Summary::by("key", lambda(self.distinct))
            .count("count")
            .median("median", "lambda d: len(d['notes'])")
            .count_distinct("tags", "lambda d: d['tags']")
            .collect("ids", "lambda d: d['notes']['_id']");
        let pipeline = database.pipeline().filter(filter.clone());
        let pipeline = match self.order {
            Some((key, descending)) => {
                pipeline.sort([SortKey { key: lambda(key).into(), descending }])
            }
            None => pipeline,
        };
        let pipeline = pipeline.join(twin).unnest_as("lambda d: [0, 1]", "copy").group(summary);
        let summary = pipeline.sort([SortKey::descending("lambda d: d['count']")]).limit(5).await?;

        let matching = || database.pipeline().filter(filter.clone());
        let window = Window::by(lambda(self.distinct))
            .order([SortKey::descending("lambda d: d.get('n')")])
            .with("rank", WindowFunction::Rank)
            .aggregate("near", Function::Collect("lambda d: d['_id']".into()), Frame::rows(1, 2));
        let ranked = matching()
            .let_value("all", matching().group(Summary::all().count("count")))
            .window(window)
            .join(Join::new("notes", "lambda d: d['near'][0]").semi())
            .select("lambda d: [d['rank'], d['near'], all]")
            .union(matching().limit(2).select("lambda d: d['_id']"));

        Ok(Answer {
            summary: summary.try_collect().await?,
            ranked: ranked.await?.try_collect().await?,
            found: found.iter().map(|found| (found.id().clone(), found.version())).collect(),
            count: database.count(filter).await?.count,
            distinct: groups.try_collect().await?,
        })
    }

    /// Asks the question through indexes and by a scan, and compares the answers.
    async fn compare(&self, database: &Database) -> Result<()> {
        let indexed = self.ask(database, false).await?;
        let scanned = self.ask(database, true).await?;
        assert_eq!(indexed, scanned, "{self:?}");
        Ok(())
    }
}

/// What a client does repeatedly.
#[derive(Clone, Copy)]
enum Job {
    Write,
    Index,
    Ask,
}

impl Job {
    async fn run(self, database: &Database, draw: &Draw) -> Result<()> {
        match self {
            Job::Write => write(database, draw).await,
            Job::Index => {
                let fields = draw.one_of(&INDEXES);
                let name = fields.join(",");
                let known = database.list_indexes().await?;
                if known.iter().any(|index| index.name.as_str() == name) {
                    return database.drop_index(&name).await;
                }
                database.create_index_on(fields.iter().copied()).background().await.map(|_| ())
            }
            Job::Ask => Question::drawn(draw).about_unchanged_documents().compare(database).await,
        }
    }
}

/// Changes one document or several, but none with the field `still`.
async fn write(database: &Database, draw: &Draw) -> Result<()> {
    let id = draw.id();
    let fields = draw.fields();
    match draw.below(20) {
        0..8 => {
            let mut document = fields;
            document["_id"] = json!(id.as_str());
            database.insert_one(&document).await.map(|_| ())
        }
        8..12 => database.update_one(&id, &fields).await.map(|_| ()),
        12..16 => database.replace_one(&id, &fields).await.map(|_| ()),
        16..18 => database.delete_one(&id).await.map(|_| ()),
        many => {
            let database = database.skip_errors();
            let filter = format!("lambda d: 'still' not in d and ({})", draw.predicate());
            match many {
                18 => database.update_many(filter, &fields).await.map(|_| ()),
                _ => {
                    let filter = psdb_core::lambda(filter + " and d['n'] == n").bind("n", &3);
                    database.delete_many(filter).await.map(|_| ())
                }
            }
        }
    }
}

/// Whether a client may get this error because of another client or a fault.
pub(crate) fn is_expected(error: &Error) -> bool {
    matches!(error, Error::DiskFull { .. })
        || matches!(error, Error::QueryLimit { limit } if limit.contains("cannot spill"))
        || error.is_not_found()
        || error.is_conflict()
        || error.is_retryable()
        || error.is_unavailable()
        || error.outcome() == Outcome::Unknown
}

/// Creates the database, with documents that no client changes, and starts the clients.
pub(crate) async fn start(setting: &Setting) -> Vec<Task<()>> {
    let database = setting.cluster.client().create_database("notes").index("k").shards(2).await;
    let database = database.expect("creates");
    let draw = Draw(setting.world.clone());
    if draw.below(2) == 0 {
        let limits = SpillLimits { memory_bytes: 4 << 10, ..SpillLimits::default() };
        setting.cluster.env().set_spill_limits(limits);
    }
    let still = (0..60).map(|n| {
        let mut document = draw.fields();
        document["_id"] = json!(format!("still-{n:03}"));
        document["still"] = json!(true);
        document
    });
    database.insert_many(still.collect::<Vec<_>>()).await.expect("inserts");

    let jobs = [Job::Write, Job::Write, Job::Write, Job::Index, Job::Ask];
    let clients = jobs.into_iter().map(|job| {
        let setting = setting.clone();
        let draw = draw.clone();
        let database = setting.new_client().database("notes");
        setting.world.clone().spawn(async move {
            while !setting.is_over() {
                let begun = setting.world.env().instant();
                let done = job.run(&database, &draw).await;
                if let Err(error) = done {
                    let is_lost = setting.explains_lost_cursor(&error, begun);
                    assert!(is_lost || is_expected(&error), "{error:?}");
                }
                let pause = [80, 400, 800][job as usize];
                setting.world.sleep(Duration::from_millis(draw.below(pause))).await;
            }
        })
    });
    clients.collect()
}

/// Compares the answers to several questions, when the cluster has settled.
pub(crate) async fn judge(setting: &Setting) {
    let database = setting.cluster.client().database("notes");
    let draw = Draw(setting.world.clone());
    for _ in 0..QUESTIONS {
        let question = Question::drawn(&draw);
        question.compare(&database).await.unwrap_or_else(|error| panic!("{question:?}: {error}"));
    }
    crate::eventually(setting, "the end of all building", async || {
        let indexes = database.list_indexes().await.expect("lists");
        indexes.iter().all(|index| index.state == IndexState::Ready)
    })
    .await;
}
