//! Compares searches through text indexes and vector indexes with scans, and scores with those of
//! a model. Clients write texts and vectors, and create and drop the indexes meanwhile. Each
//! comparison reads one snapshot.
//!
//! There are few words and few directions, so scores tie and vectors are near duplicates.

use std::time::Duration;

use psdb_core::client::{Find, IndexState, SearchKind};
use psdb_core::cluster::invariants::check_trees;
use psdb_core::env::Task;
use psdb_core::query::pipeline::SortKey;
use psdb_core::{Database, Document, Result, Value, World, lambda, simulate};
use serde_json::json;

use crate::Setting;
use crate::queries::is_expected;
use crate::random_documents::Draw;

const NAME: &str = "articles";
/// Enough for several blocks of the most frequent words on each shard.
const DOCUMENTS: u64 = 400;
/// The first ones are more frequent.
const WORDS: [&str; 14] = [
    "the",
    "run",
    "Running",
    "runs",
    "runway",
    "café",
    "cafes",
    "red",
    "fox",
    "foxes",
    "北京",
    "北京市",
    "京",
    "e-mail",
];
const SEARCHES: [&str; 16] = [
    "the",
    "run",
    "fox",
    "RED",
    "cafe",
    "runn*",
    "ru*",
    "caf*",
    "\"red fox\"",
    "\"the run\"*",
    "-fox",
    "-\"the red\"",
    "or",
    "北京",
    "京",
    "nothing",
];

/// Draws documents and questions.
#[derive(Clone)]
struct Articles {
    draw: Draw,
    /// The length of the vectors.
    length: u32,
}

/// The lambdas of a question. `TEXT` and `VECTOR` stand for the fields.
#[derive(Debug)]
struct Question {
    filter: String,
    key: String,
    descending: bool,
    limit: u64,
    words: String,
    vector: Vec<f64>,
}

impl Articles {
    fn new(world: &World) -> Articles {
        let draw = Draw(world.clone());
        Articles { length: draw.one_of(&[2, 3, 8, 8, 600]), draw }
    }

    fn text(&self) -> String {
        let word =
            |_| WORDS[self.draw.below(WORDS.len() as u64).min(self.draw.below(9) * 2) as usize];
        (0..=self.draw.below(5)).map(word).collect::<Vec<_>>().join(" ")
    }

    fn vector(&self) -> Vec<f64> {
        let (direction, size) =
            (self.draw.below(5), self.draw.one_of(&[1.0, 1.0, -1.0, 1e-3, 40.0]));
        let noise = self.draw.one_of(&[0.0, 1e-7, 1e-3, 1e-2, 1.0]);
        let mut state = self.draw.below(1 << 32);
        let element = |at: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let base = 1.0 - (at * direction % 7) as f64 * 0.11;
            size * (base + noise * ((state >> 40) as f64 / f64::from(1 << 23) - 1.0))
        };
        (0..u64::from(self.length)).map(element).collect()
    }

    fn fields(&self) -> serde_json::Value {
        let mut fields = json!({"k": self.draw.below(40)});
        match self.draw.below(24) {
            0 => {}
            1 => fields["text"] = json!([self.text(), null, {"more": self.text()}]),
            2 => fields["text"] = json!(null),
            _ => fields["text"] = json!(self.text()),
        }
        match self.draw.below(40) {
            0 => {}
            1 => fields["v"] = json!(null),
            2 => fields["v"] = json!(vec![0; self.length as usize]),
            3 => fields["v"] = json!(vec!["x"; self.length as usize]),
            _ => fields["v"] = json!(self.vector()),
        }
        fields
    }

    fn kinds(&self) -> [(&'static str, SearchKind); 3] {
        let english = psdb_core::client::Language::named("english").expect("a language");
        let (vector, signs) = (SearchKind::Vector(self.length), SearchKind::Signs(self.length));
        [("text", SearchKind::Text(english)), ("v", vector), ("v", signs)]
    }

    async fn create_index(database: &Database, (field, kind): (&str, SearchKind)) -> Result<()> {
        let index = database.create_index(field).background();
        let index = match kind {
            SearchKind::Text(language) => index.text(language.name()),
            SearchKind::Vector(length) => index.vector(length),
            SearchKind::Signs(length) => index.signs(length),
        };
        index.await.map(drop)
    }

    /// Creates the database. Half of its documents come before the indexes.
    async fn create(&self, client: &psdb_core::Client) -> Result<Database> {
        let database = client.create_database(NAME).index("k").shards(2).await?;
        let document = |n: u64| {
            let mut document = self.fields();
            // The order of the ids is not that of the inserts.
            document["_id"] = json!(format!("d{:03}", n * 7 % DOCUMENTS));
            document
        };
        database.insert_all((0..DOCUMENTS / 2).map(document).collect::<Vec<_>>()).await?;
        for kind in self.kinds() {
            Articles::create_index(&database, kind).await?;
        }
        database.insert_all((DOCUMENTS / 2..DOCUMENTS).map(document).collect::<Vec<_>>()).await?;
        Ok(database)
    }

    async fn write(&self, database: &Database) -> Result<()> {
        let (id, mut fields) = (self.draw.id(), self.fields());
        match self.draw.below(20) {
            0..6 => {
                fields["_id"] = json!(id.as_str());
                database.insert_one(&fields).await.map(drop)
            }
            6..10 => database.update_one(&id, &fields).await.map(drop),
            10..14 => database.replace_one(&id, &fields).await.map(drop),
            14..19 => database.delete_one(&id).await.map(drop),
            _ => {
                let filter = "lambda d: search.matches(d['text'], 'fox red', 'en')";
                database.update_many(filter, &json!({"text": self.text()})).await.map(drop)
            }
        }
    }

    async fn change_indexes(&self, database: &Database) -> Result<()> {
        let (field, kind) = self.draw.one_of(&self.kinds());
        let indexes = database.search_indexes().await?;
        match indexes.iter().find(|index| index.kind == kind) {
            Some(index) if self.draw.below(4) == 0 => {
                database.drop_index(index.name.as_str()).await
            }
            _ => Articles::create_index(database, (field, kind)).await,
        }
    }

    fn question(&self) -> Question {
        let draw = &self.draw;
        let words: Vec<_> = (0..=draw.below(3)).map(|_| draw.one_of(&SEARCHES)).collect();
        let filter = draw.one_of(&[
            "True",
            "True",
            "d['k'] == 7",
            "d['k'] % 9 == 0",
            "search.matches(TEXT, words, 'en')",
            "search.matches(TEXT, words, 'en', any_word=True)",
            "search.matches(TEXT, 'red', 'en') and d['k'] < 4",
            "search.matches(TEXT, words, 'en') or d['k'] == 3",
            "search.bm25(TEXT, words, 'en') > 0.5",
            "search.cosine(VECTOR, q) >= 0.999",
        ]);
        let (key, descending) = draw.one_of(&[
            ("search.bm25(TEXT, words, 'en')", true),
            ("search.bm25(TEXT, words, 'en')", true),
            ("1 - search.relevance(TEXT, words, 'en') / 2", false),
            ("search.cosine(VECTOR, q)", true),
            ("search.cosine(q, VECTOR)", false),
            ("search.dot(VECTOR, q)", true),
            ("search.distance(VECTOR, q)", false),
            ("-search.distance(VECTOR, q)", false),
            // With as many candidates as documents, an approximate search is exact.
            ("search.cosine(VECTOR, q, candidates=1000)", true),
            ("search.cosine(VECTOR, q) + 0.7 * search.relevance(TEXT, words, 'en')", true),
        ]);
        Question {
            filter: filter.to_owned(),
            key: key.to_owned(),
            descending,
            limit: draw.one_of(&[1, 3, 10, 10, 60]),
            words: words.join(" "),
            vector: self.vector(),
        }
    }

    /// Asks a question through the indexes and by a scan, in one snapshot.
    async fn compare(&self, client: &psdb_core::Client) -> Result<()> {
        let question = self.question();
        let database = client.snapshot([NAME]).await?.database(NAME).skip_errors();
        let text = self.draw.one_of(&["d['text']", "d.get('text')"]);
        let indexed = question.ask(&database, [text, "d['v']"].map(str::to_owned)).await?;
        let hidden = [text, "d['v']"].map(|field| format!("(lambda v: v)({field})"));
        assert_eq!(indexed, question.ask(&database, hidden).await?, "{question:?}");
        Ok(())
    }
}

impl Question {
    /// The first ids with their keys, from a query and from a pipeline, and the count.
    async fn ask(
        &self,
        database: &Database,
        [text, vector]: [String; 2],
    ) -> Result<[Vec<Value>; 3]> {
        let bound = |body: &str| {
            let body = body.replace("TEXT", &text).replace("VECTOR", &vector);
            let mut bound = lambda(format!("lambda d: {body}"));
            if body.contains("words") {
                bound = bound.bind("words", &self.words);
            }
            if body.contains("q)") || body.contains("q,") {
                bound = bound.bind("q", &self.vector);
            }
            bound
        };
        let (filter, key) = (bound(&self.filter), bound(&self.key));
        let select = bound(&format!("[d['_id'], {}]", self.key));

        let find = database.find(filter.clone()).sort(key.clone()).limit(self.limit);
        let find = if self.descending { find.descending() } else { find };
        let found: Vec<Value> = find.select(select.clone()).await?.try_collect().await?;

        let sorted = [SortKey { key, descending: self.descending }];
        let pipeline = database.pipeline().filter(filter.clone()).sort(sorted).limit(self.limit);
        let piped = pipeline.select(select).await?.try_collect().await?;
        Ok([found, piped, vec![database.count(filter).await?.count.into()]])
    }
}

/// Checks the scores of one word against the formula, and that later pages keep them.
async fn check_scores(database: &Database) -> Result<()> {
    let terms = database.find_all().select("lambda d: search.words(d.get('text'), 'en')");
    let texts: Vec<Vec<String>> = terms.typed().await?.try_collect().await?;
    let count = |text: &[String]| text.iter().filter(|term| *term == "fox").count() as f64;
    let documents = texts.iter().filter(|text| !text.is_empty()).count() as f64;
    let mean = texts.iter().map(Vec::len).sum::<usize>() as f64 / documents;
    let having = texts.iter().filter(|text| count(text) > 0.0).count() as f64;
    let score = |text: &Vec<String>| {
        let divisor = count(text) + 1.2 * (0.25 + 0.75 * text.len() as f64 / mean);
        (1.0 + (documents - having + 0.5) / (having + 0.5)).ln() * 2.2 * count(text) / divisor
    };
    let mut expected: Vec<f64> = texts.iter().map(score).collect();
    expected.sort_by(|a, b| b.total_cmp(a));

    let key = "lambda d: search.bm25(d.get('text'), 'foxes', 'en')";
    let query =
        || Find::<Document>::sort(database.find_all(), key).descending().select(key).page_size(5);
    let first = query().await?;
    database.insert_one(&json!({"text": "the the the the the the the the"})).await?;
    let second = query().after(first.next_token).await?;
    let found = first.results.into_iter().chain(second.results);
    let found: Vec<f64> = found.map(Value::into_typed).collect::<Result<_>>()?;
    let is_same = found.iter().zip(&expected).all(|(a, b)| (a - b).abs() < 1e-12);
    assert!(found.len() == 10 && is_same, "{found:?}, not {:?}", &expected[..10]);
    Ok(())
}

/// The clients of a simulation with faults.
pub(crate) struct Searches {
    articles: Articles,
    pub(crate) clients: Vec<Task<()>>,
}

impl Searches {
    pub(crate) async fn start(setting: &Setting) -> Searches {
        let articles = Articles::new(&setting.world);
        articles.create(&setting.cluster.client()).await.expect("creates");

        let client = |(job, pause): (usize, u64)| {
            let (setting, articles) = (setting.clone(), articles.clone());
            let client = setting.new_client();
            setting.world.clone().spawn(async move {
                while !setting.is_over() {
                    let (database, begun) = (client.database(NAME), setting.world.env().instant());
                    let done = match job {
                        0 => articles.change_indexes(&database).await,
                        1 => articles.compare(&client).await,
                        _ => articles.write(&database).await,
                    };
                    if let Err(error) = done {
                        let is_lost = setting.explains_lost_cursor(&error, begun);
                        assert!(is_lost || is_expected(&error), "{error:?}");
                    }
                    setting.world.sleep(Duration::from_millis(articles.draw.below(pause))).await;
                }
            })
        };
        let clients = [2_000, 1_500, 200, 200].into_iter().enumerate().map(client).collect();
        Searches { articles, clients }
    }

    /// Compares the answers to several questions, when the cluster has settled.
    pub(crate) async fn judge(self, setting: &Setting) {
        let database = setting.cluster.client().database(NAME);
        crate::eventually(setting, "the end of all building", async || {
            let indexes = database.list_indexes().await.expect("lists");
            indexes.iter().all(|index| index.state == IndexState::Ready)
        })
        .await;
        for _ in 0..12 {
            self.articles.compare(&setting.cluster.client()).await.expect("searches");
        }
        check_scores(&database).await.expect("scores");
    }
}

/// The same without faults, with many more writes and questions.
#[test]
fn indexes_and_scans_agree() {
    let seeds = std::env::var("PSDB_SEARCH_SEEDS").map_or(4, |it| it.parse().expect("a number"));
    simulate(1..=seeds, |world| async move {
        let cluster = world.cluster().start().await?;
        let (articles, client) = (Articles::new(&world), cluster.client());
        let database = articles.create(&client).await?;
        for _ in 0..12 {
            for _ in 0..25 {
                let done = articles.write(&database).await;
                assert!(done.as_ref().err().is_none_or(is_expected), "{done:?}");
            }
            for _ in 0..8 {
                articles.compare(&client).await?;
            }
        }
        assert_eq!(check_trees(&cluster).await, Ok(()));
        check_scores(&database).await
    });
}
