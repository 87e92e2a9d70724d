//! A query with its options, before it runs.
//!
//! **See also:** `cursor` reads the results.

use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::cursor::{Cursor, Merge, SelectedCursor, Window};
use super::explain;
use super::scatter::ShardAnswer;
use crate::client::database::Database;
use crate::client::document::{Document, FromDocument};
use crate::client::route::query_handle::QueryHandle;
use crate::env::Env;
use crate::protocol::shard_calls::{self, ShardCall as _};
use crate::protocol::{After, Order, Query};
use crate::query::search::ScoredWords;
use crate::query::{
    Bindings, Brief, BriefAnswer, ByPurpose, Execution, Lambda, Meter, PendingDocuments, PlanTree,
    Program, Purpose, QuerySpec, compile_query, query_may_score, query_parameter_bytes,
};
use crate::transport::BoxFuture;
use crate::types::{Limits, Result, Value};

/// A query that has not started yet. Set its options, then await it for a [`Cursor`].
#[must_use = "a query runs when this is awaited"]
pub struct Find<T> {
    pub(crate) database: Database<T>,
    pub(crate) spec: QuerySpec,
    /// How old the results may be; `None` for a read from the leaders.
    pub(crate) max_age: Option<Duration>,
    /// See [`crate::protocol::RequestOptions`].
    pub(crate) is_feed_snapshot: bool,
}

/// A query as its [`QuerySpec`] describes it.
#[must_use = "a query runs when it is awaited"]
pub enum Search {
    /// It returns documents.
    Documents(Find<Document>),
    /// It returns the values of a lambda.
    Values(Select),
}

impl<T: FromDocument> Find<T> {
    pub(crate) fn new(database: Database<T>, filter: Option<Lambda>) -> Find<T> {
        Find {
            database,
            spec: QuerySpec { filter, ..QuerySpec::default() },
            max_age: None,
            is_feed_snapshot: false,
        }
    }

    /// The same query on any replica whose state is at most `max_age` old.
    pub(crate) fn with_max_age(self, max_age: Duration) -> Find<T> {
        Find { max_age: Some(max_age), ..self }
    }

    /// Sets the value of a name in the lambdas of this query: any serde value. Use it for all that
    /// comes from outside, such as input of your users.
    ///
    /// The query fails if none of its lambdas uses the name.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::{Cluster, Document};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let users = cluster.client().create_database("users").await?;
    /// users.insert_many([json!({"name": "O'Brien"}), json!({"name": "Ada"})]).await?;
    ///
    /// let name = "O'Brien";
    /// let found = users.find("lambda d: d['name'] == name").bind("name", name).await?;
    /// assert_eq!(found.try_collect::<Vec<Document>>().await?.len(), 1);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn bind<S: Serialize + ?Sized>(mut self, name: &str, value: &S) -> Self {
        self.spec.parameters.set(name, value);
        self
    }

    /// Sorts the results by the value that the lambda returns for each: null, numbers, strings,
    /// arrays, objects; equal ones by `_id`. An unknown key is null.
    pub fn sort(mut self, key: impl Into<Lambda>) -> Self {
        self.spec.sort = Some(key.into());
        self
    }

    /// Sorts in descending order: by the key of [`Find::sort`], or else by `_id`.
    pub fn descending(mut self) -> Self {
        self.spec.descending = true;
        self
    }

    /// Skips this number of results.
    pub fn skip(mut self, results: u64) -> Self {
        self.spec.skip = results;
        self
    }

    /// Returns at most this number of results.
    pub fn limit(mut self, results: u64) -> Self {
        self.spec.limit = Some(results);
        self
    }

    /// Evaluates the lambdas as Python does: nothing is unknown, so a missing field and a `None` in
    /// the wrong place raise [`crate::Error::LambdaRaised`]. The query uses no index.
    pub fn strict(mut self) -> Self {
        self.spec.strict = true;
        self
    }

    /// Returns the value of the lambda for each document, any JSON value, instead of the document.
    ///
    /// The shards evaluate the lambda. The order is still that of the documents.
    pub fn select(mut self, lambda: impl Into<Lambda>) -> Select {
        self.spec.select = Some(lambda.into());
        Select { find: self.untyped(), read: Ok }
    }

    pub(crate) fn untyped(self) -> Find<Document> {
        let Find { database, spec, max_age, is_feed_snapshot } = self;
        Find { database: database.into_untyped(), spec, max_age, is_feed_snapshot }
    }

    /// Returns the plan of the query without running it: the steps of the client, and below them
    /// the steps of each shard. Shards with the same steps are one branch.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidQuery`], [`crate::Error::DatabaseNotFound`],
    /// [`crate::Error::Unavailable`].
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let users = cluster.client().create_database("users").index("role").shards(2).await?;
    /// let role = |n| if n % 50 == 0 { "Dev" } else { "Ops" };
    /// users.insert_many((0..200).map(|n| json!({"role": role(n)}))).await?;
    /// let plan = users.find("lambda d: d['role'] == 'Dev'").limit(10).explain().await?;
    /// let expected = "\
    /// first 10
    /// └─ merge by _id
    ///    └─ shards 0, 1
    ///       └─ first 10
    ///          └─ filter: decided by the index
    ///             └─ index role where role == 'Dev' (about 4 documents expected)
    /// ";
    /// assert_eq!(plan.to_string(), expected);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn explain(self) -> Result<PlanTree> {
        self.untyped().explain_with(false).await
    }

    /// Runs the query on every shard and returns its plan with measurements: how many entries and
    /// documents each shard read, how many results it had, and how long that took. The results
    /// themselves are not sent.
    ///
    /// # Errors
    ///
    /// As [`Find::explain`], and as for running it.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::{Cluster, Value};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let users = cluster.client().create_database("users").shards(1).await?;
    /// users.insert_many([json!({"age": 36}), json!({"age": 17}), json!({})]).await?;
    /// let plan = users.find("lambda d: d['age'] > 30").analyze().await?;
    /// let scan = plan.find("scan").expect("there is no index");
    /// assert_eq!(scan.get("documents_read"), Some(&Value::Int(3)));
    /// assert_eq!(scan.get("results"), Some(&Value::Int(1)));
    /// assert!(plan.find("analyzed").is_some_and(|step| step.get("micros").is_some()));
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn analyze(self) -> Result<PlanTree> {
        self.untyped().explain_with(true).await
    }

    /// An `async fn` would hold the query once more, and its box would be too large for the fast
    /// path of common allocators.
    pub(crate) fn run(self) -> impl Future<Output = Result<Cursor<T>>> {
        self.untyped().merge(None, T::KEEPS_BYTES).map_ok(Cursor::new)
    }
}

impl Search {
    /// The query that `spec` describes, with the database and the staleness of `all`.
    pub fn of(all: Find<Document>, spec: QuerySpec) -> Search {
        let find = Find { spec, ..all };
        match find.spec.select {
            Some(_) => Search::Values(Select { find, read: Ok }),
            None => Search::Documents(find),
        }
    }
}

impl Find<Document> {
    #[inline(never)]
    fn explain_with(mut self, analyze: bool) -> BoxFuture<'static, Result<PlanTree>> {
        Box::pin(async move {
            if query_may_score(&self.spec) {
                self.fetch_statistics().await?;
            }
            let bindings = Bindings::of(&self.compile()?);
            let QuerySpec { skip, limit, .. } = self.spec;
            let mut query = Query::of(self.spec);
            let handle = QueryHandle::new(self.database.router().clone(), self.database.timeout());
            let asked = self.database.ask_all(None, Some(&handle), |info| {
                let query = Query { deny_full_scan: info.deny_full_scan, ..query.clone() };
                let (database, handle) = (info.id, handle.number());
                shard_calls::Explain { database, handle, query, analyze }.bound(&bindings)
            });
            let mut parts = Vec::new();
            for ShardAnswer { shard, response, .. } in asked.await? {
                handle.ended(shard);
                parts.push((shard, response));
            }
            // Values that are too large for a text are shown by their names.
            let _too_large = bindings.put_into(query.lambdas_mut());
            Ok(explain::merged(&query, skip, limit, parts))
        })
    }

    /// Gives the lambdas the statistics for their text scores, and returns these.
    pub(super) async fn fetch_statistics(&mut self) -> Result<Value> {
        let (router, mut spec) = (self.database.router(), self.spec.clone());
        spec.parameters.set_statistics(Value::Null);
        let programs = compile_query(&mut spec, router.programs(), router.env().now())?;
        let scored = ScoredWords::of(programs.iter().flatten())?;
        let weights = self.database.text_statistics(&scored, self.max_age).await?;
        self.spec.parameters.set_statistics(weights.clone());
        Ok(weights)
    }

    fn compile(&mut self) -> Result<ByPurpose<Option<Program>>> {
        let router = self.database.router();
        compile_query(&mut self.spec, router.programs(), router.env().now())
    }

    /// Starts the query and returns its rows, from the one behind `after`. With `keeps_bytes` the
    /// caller may keep documents for long.
    #[expect(clippy::manual_async_fn, reason = "it would hold the query twice")]
    pub(crate) fn merge(
        self,
        after: Option<After>,
        keeps_bytes: bool,
    ) -> impl Future<Output = Result<Merge>> {
        async move {
            Env::cooperate().await;
            let asking = match self.start(after, keeps_bytes)? {
                Started::Answered(merge) => return Ok(merge),
                Started::Asking(asking) => asking,
            };
            asking.await
        }
    }

    #[inline(never)]
    fn merge_with_statistics(
        mut self,
        after: Option<After>,
        keeps_bytes: bool,
    ) -> BoxFuture<'static, Result<Merge>> {
        Box::pin(async move {
            self.fetch_statistics().await?;
            match self.start(after, keeps_bytes)? {
                Started::Answered(merge) => Ok(merge),
                Started::Asking(asking) => asking.await,
            }
        })
    }

    #[inline(never)]
    fn start(mut self, after: Option<After>, keeps_bytes: bool) -> Result<Started> {
        if query_may_score(&self.spec) && !self.spec.parameters.has_statistics() {
            return Ok(Started::Asking(self.merge_with_statistics(after, keeps_bytes)));
        }
        let lambdas = self.compile()?;
        let Find { database, spec, max_age, is_feed_snapshot } = self;
        let window = Window { descending: spec.descending, skip: spec.skip, limit: spec.limit };
        let parameter_bytes = query_parameter_bytes(&spec);
        let query = Query { after, ..Query::of(spec) };

        if Brief::allows(query.lambdas(), parameter_bytes) {
            let mut merge = Merge::new(database.router().clone(), database.timeout(), window);
            let take = &mut |shard, answer| merge.add_all(shard, answer, keeps_bytes);
            if database.query_at_once(query.brief(&lambdas), take).is_some() {
                return Ok(Started::Answered(merge));
            }
        }

        let bindings = Bindings::of(&lambdas);
        Ok(Started::Asking(Box::pin(async move {
            // The results of a shard may have all documents that the transaction has written.
            let own = database.own_writes().await?;
            let more = own.as_ref().map_or(0, |own| own.after.len() as u64);
            let limit = query.limit.map(|limit| limit.saturating_add(more));

            let asked =
                Asked { database, query, bindings, limit, max_age, window, is_feed_snapshot };
            let mut merge = asked.run().await?;
            if own.is_none() {
                merge.rerun_with(|| {
                    let asked = Arc::new(asked);
                    Arc::new(move || {
                        let asked = asked.clone();
                        Box::pin(async move { asked.run().await })
                    })
                });
                return Ok(merge);
            }
            let Asked { database, query, .. } = asked;
            if let Some(own) = own {
                let documents = own.after.clone();
                let (skips_errors, lengths) =
                    (database.skips_errors(), database.vector_lengths().await?);
                let find = move |meter: Meter| {
                    let meter =
                        meter.skipping_errors(skips_errors).with_vector_lengths(lengths.clone());
                    let after = query.after.clone().map(|after| (after.key, after.id));
                    let found = Execution::of(documents.clone(), &query.asked(&lambdas));
                    all_results(found.after(after).metered(meter))
                };
                merge.add_own(database.router().compute(Arc::new(find)).await?, own);
            }
            Ok(merge)
        })))
    }
}

/// A query as the shards get it.
struct Asked {
    database: Database,
    query: Query,
    bindings: Bindings,
    /// How many results each shard returns at most.
    limit: Option<u64>,
    max_age: Option<Duration>,
    window: Window,
    is_feed_snapshot: bool,
}

impl Asked {
    /// Requests the first page of all shards.
    async fn run(&self) -> Result<Merge> {
        let Asked { database, query, bindings, limit, max_age, window, is_feed_snapshot } = self;
        let handle = QueryHandle::new(database.router().clone(), database.timeout());
        let asked = database.ask_all(*max_age, Some(&handle), |info| {
            let query =
                Query { deny_full_scan: info.deny_full_scan, limit: *limit, ..query.clone() };
            let find = shard_calls::Find { database: info.id, handle: handle.number(), query };
            find.bound(bindings).with(|options| options.is_feed_snapshot = *is_feed_snapshot)
        });
        let answers = asked.await?;
        let mut merge = Merge::new(database.router().clone(), database.timeout(), *window);
        merge.begin(handle, answers)?;
        Ok(merge)
    }
}

/// Runs a query on the writes of a transaction to its end.
fn all_results(mut execution: Execution<PendingDocuments>) -> Result<BriefAnswer> {
    let mut found = Vec::new();
    loop {
        let page = execution.next_page(Limits::TRANSACTION_DOCUMENTS, Limits::TRANSACTION_BYTES)?;
        found.extend(page.found);
        if page.finished {
            return Ok(BriefAnswer { count: found.len() as u64, found, skipped: page.skipped });
        }
    }
}

/// A query that has begun.
enum Started {
    /// An embedded database has answered at once.
    Answered(Merge),
    /// The shards get messages.
    Asking(BoxFuture<'static, Result<Merge>>),
}

/// A query for values, made by [`Find::select`]; await it for a [`SelectedCursor`].
#[must_use = "a query runs when this is awaited"]
pub struct Select<V = Value> {
    pub(crate) find: Find<Document>,
    read: fn(Value) -> Result<V>,
}

impl<V> Select<V> {
    /// Returns the values as a type of yours: any serde type, such as a tuple.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let users = cluster.client().create_database("users").await?;
    /// users.insert_one(&json!({"name": "Ada", "age": 36})).await?;
    /// let select = users.find_all().select("lambda d: [d['name'], d['age']]");
    /// let found: Vec<_> = select.typed::<(String, u32)>().await?.try_collect().await?;
    /// assert_eq!(found, [("Ada".to_owned(), 36)]);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn typed<U: DeserializeOwned>(self) -> Select<U> {
        Select { find: self.find, read: Value::into_typed }
    }

    /// Sets the value of a name in the lambdas of this query, as [`Find::bind`] does.
    pub fn bind<S: Serialize + ?Sized>(self, name: &str, value: &S) -> Self {
        Select { find: self.find.bind(name, value), read: self.read }
    }

    /// Returns the plan of the query, as [`Find::explain`] does.
    ///
    /// # Errors
    ///
    /// As [`Find::explain`].
    pub async fn explain(self) -> Result<PlanTree> {
        self.find.explain().await
    }

    /// Runs the query and returns its plan with measurements, as [`Find::analyze`] does.
    ///
    /// # Errors
    ///
    /// As [`Find::analyze`].
    pub async fn analyze(self) -> Result<PlanTree> {
        self.find.analyze().await
    }

    async fn run(self) -> Result<SelectedCursor<V>> {
        Ok(SelectedCursor::new(self.find.merge(None, false).await?, self.read))
    }
}

impl<V: 'static> IntoFuture for Select<V> {
    type Output = Result<SelectedCursor<V>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl<T: FromDocument + Send + 'static> IntoFuture for Find<T> {
    type Output = Result<Cursor<T>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl Database {
    /// The first document that a filter matches.
    pub(crate) async fn first_match(
        &self,
        filter: &str,
        order: Option<&Order>,
        bindings: &Bindings,
    ) -> Result<Option<Document>> {
        let mut find = self.find(bindings.lambda(Purpose::Filter, filter)).limit(1);
        if let Some(Order { key, descending }) = order {
            find = find.sort(bindings.lambda(Purpose::Key, key));
            find = if *descending { find.descending() } else { find };
        }
        find.await?.next().await.transpose()
    }
}
