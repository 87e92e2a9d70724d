//! A database: its methods insert, read, count, group and change documents.
//!
//! **See also:** `admin` creates and deletes databases, `indexes` does the same for indexes.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use super::Client;
use super::document::{Document, FromDocument};
use super::new_document::NewDocument;
use super::read::count::Count;
use super::read::find::Find;
use super::read::group::GroupBy;
use super::read::scatter::ShardAnswer;
use super::read::stale::StaleReads;
use super::route::idempotency::NamedRequest;
use super::route::map_cache::{FormerRoute, Route};
use super::route::receipt::Inserted;
use super::route::router::{Router, outdates};
use super::route::shard_write::WriteCall;
use super::scope::Scope;
use super::transaction::Transaction;
use super::write::insert_error::InsertManyError;
use super::write::one::{Change, WriteOne};
use super::write::patch::Patch;
use crate::codec::EncodedDocument;
use crate::codec::digest::Hasher;
use crate::env::{Env, Instant};
use crate::protocol::{ShardStats, shard_calls};
use crate::query::{Aggregate, Brief, BriefAnswer, Lambda, PlanTree};
use crate::transport::BoxFuture;
use crate::types::{
    DatabaseId, DocumentId, Error, Limits, Outcome, PlantedBug, Result, ShardId, is_planted,
    validate_database_name, validate_document_id,
};

/// A database. Reads are linearizable, writes durable on a quorum before they are acknowledged.
///
/// `T` is the type that documents are read as: [`Document`], or any serde type
/// ([`Database::typed`]).
pub struct Database<T = Document> {
    router: Arc<Router>,
    timeout: Duration,
    idempotency_key: Option<NamedRequest>,
    name: Arc<str>,
    /// Whether PSDB keeps this database for itself. Only then its name may be a reserved one.
    is_own: bool,
    /// The only database of this name that it writes to; `None` for whichever has the name.
    id: Option<DatabaseId>,
    scope: Scope,
    skips_errors: bool,
    _type: PhantomData<fn() -> T>,
}

impl<T> Clone for Database<T> {
    fn clone(&self) -> Self {
        self.in_scope(self.scope.clone())
    }
}

impl<T> std::fmt::Debug for Database<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Database {
    pub(super) fn new(client: &Client, name: &str) -> Database {
        Database {
            router: client.router.clone(),
            timeout: client.timeout,
            idempotency_key: client.idempotency_key,
            name: Arc::from(name),
            is_own: false,
            id: None,
            scope: client.scope.clone(),
            skips_errors: client.skips_errors,
            _type: PhantomData,
        }
    }

    /// A client with the settings of this database, outside any scope.
    pub(super) fn client(&self) -> Client {
        let Database { timeout, idempotency_key, skips_errors, .. } = *self;
        Client {
            router: self.router.clone(),
            timeout,
            idempotency_key,
            user: None,
            scope: Scope::Plain,
            skips_errors,
        }
    }

    /// Another database with the same settings, in the same scope.
    pub(super) fn sibling(&self, name: &str) -> Database {
        Database { name: Arc::from(name), is_own: false, id: None, ..self.clone() }
    }

    /// The same handle, whose writes and transactions fail with [`Error::DatabaseGone`] if another
    /// database has the name. After a resharding they only get the answers of earlier attempts.
    pub(super) fn with_id(&self, id: DatabaseId) -> Database {
        Database { id: Some(id), ..self.clone() }
    }

    /// Refuses the route to another database than that of [`Database::with_id`].
    pub(super) fn check_route(&self, route: &Route) -> Result<()> {
        match self.id {
            Some(database) if !route.has_had_id(database) => Err(Error::DatabaseGone { database }),
            Some(database) if database != route.info.id => Err(Error::Resharded),
            _ => Ok(()),
        }
    }

    /// The same database, as one that PSDB keeps for itself.
    pub(super) fn into_own(self) -> Database {
        Database { is_own: true, ..self }
    }
}

impl<T> Database<T> {
    /// The database's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The same database, whose documents are read as `U`.
    pub fn typed<U: FromDocument>(&self) -> Database<U> {
        self.in_scope(self.scope.clone())
    }

    pub(super) fn scope(&self) -> &Scope {
        &self.scope
    }

    pub(super) fn in_scope<U>(&self, scope: Scope) -> Database<U> {
        Database {
            scope,
            router: self.router.clone(),
            timeout: self.timeout,
            idempotency_key: self.idempotency_key,
            name: self.name.clone(),
            is_own: self.is_own,
            id: self.id,
            skips_errors: self.skips_errors,
            _type: PhantomData,
        }
    }

    /// The same database without its type. The code behind it is compiled once, in this crate.
    pub(super) fn untyped(&self) -> Database {
        self.typed()
    }

    /// As [`Database::untyped`], without a copy.
    pub(super) fn into_untyped(self) -> Database {
        let Database { router, timeout, idempotency_key, name, is_own, id, scope, .. } = self;
        let skips_errors = self.skips_errors;
        Database {
            router,
            timeout,
            idempotency_key,
            name,
            is_own,
            id,
            scope,
            skips_errors,
            _type: PhantomData,
        }
    }

    /// Refuses a name that no database of a user can have.
    pub(super) fn check_name(&self) -> Result<()> {
        if self.is_own { Ok(()) } else { validate_database_name(&self.name) }
    }

    pub(super) fn router(&self) -> &Arc<Router> {
        &self.router
    }

    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The same database, whose requests leave out the documents on which a lambda raises, instead
    /// of failing with [`Error::LambdaRaised`]. Their answers have the count, as `skipped`.
    ///
    /// # Examples
    ///
    /// ```
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let orders = psdb_core::Cluster::memory().await?.client().create_database("orders").await?;
    /// orders.insert_many([serde_json::json!({"n": 7}), serde_json::json!({"n": "9"})]).await?;
    /// assert!(orders.count("lambda d: d['n'] > 5").await.is_err());
    /// let large = orders.skip_errors().count("lambda d: d['n'] > 5").await?;
    /// assert_eq!((large.count, large.skipped.count), (1, 1));
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn skip_errors(&self) -> Database<T> {
        Database { skips_errors: true, ..self.clone() }
    }

    /// The same database, for a request whose answer could not count what it skips.
    pub(super) fn skipping_nothing(self) -> Database<T> {
        Database { skips_errors: false, ..self }
    }

    pub(super) fn skips_errors(&self) -> bool {
        self.skips_errors
    }

    pub(super) fn named(&self) -> Option<NamedRequest> {
        self.idempotency_key
    }

    fn limits() -> Limits {
        Limits::DEFAULT
    }
}

impl<T: FromDocument> Database<T> {
    /// Inserts one document: any serde value that is an object, with or without an `_id`.
    ///
    /// For many documents use [`Database::insert_all`], which sends them together.
    ///
    /// # Errors
    ///
    /// [`Error::DocumentExists`], [`Error::InvalidDocument`], [`Error::ReservedField`],
    /// [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub async fn insert_one<S: Serialize + ?Sized>(&self, document: &S) -> Result<Inserted> {
        self.untyped().insert_single(EncodedDocument::from_serialize(document)?).await
    }

    /// Inserts many documents; each succeeds or fails by itself, in the order given.
    ///
    /// Prefer [`Database::insert_all`], unless you need each result after a failure.
    ///
    /// # Errors
    ///
    /// If any document is not inserted. The error has the result of each. If one is not valid
    /// ([`Error::InvalidDocument`], [`Error::ReservedField`]), none is sent, and there are none.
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
    /// let documents = ["a", "a", "b"].map(|id| json!({"_id": id}));
    /// let failed = users.insert_many(documents).await.unwrap_err();
    /// assert!(failed.results.iter().map(Result::is_ok).eq([true, false, true]));
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn insert_many<S: Serialize>(
        &self,
        documents: impl IntoIterator<Item = S>,
    ) -> Result<Vec<Inserted>, InsertManyError> {
        let encode = |document| EncodedDocument::from_serialize(&document)?.split_id();
        let encoded = documents.into_iter().map(encode).collect::<Result<Vec<_>>>()?;
        InsertManyError::check(self.insert_encoded(encoded).await?)
    }

    /// Inserts all of these documents, or returns an error.
    ///
    /// Not all or nothing: the error [`Error::PartlyDone`] says how many were inserted.
    /// [`Database::insert_all_or_none`] is the atomic form.
    ///
    /// # Errors
    ///
    /// As [`Database::insert_one`], for the first document that was not inserted.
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
    /// let ids = users.insert_all([json!({"_id": "a"}), json!({"_id": "b"})]).await?;
    /// assert_eq!(ids.len(), 2);
    /// assert!(users.insert_all([json!({"_id": "b"}), json!({"_id": "c"})]).await.is_err());
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn insert_all<S: Serialize>(
        &self,
        documents: impl IntoIterator<Item = S>,
    ) -> Result<Vec<Inserted>> {
        Ok(self.insert_many(documents).await?)
    }

    /// Inserts all of these documents in one transaction, or none of them.
    ///
    /// # Errors
    ///
    /// As [`Database::insert_one`], for the first document that cannot be inserted, and
    /// [`Error::TransactionLimit`] for too many.
    pub async fn insert_all_or_none<S: Serialize>(
        &self,
        documents: impl IntoIterator<Item = S>,
    ) -> Result<Vec<Inserted>> {
        let encode = |document| EncodedDocument::from_serialize(&document)?.split_id();
        let encoded = documents.into_iter().map(encode).collect::<Result<Vec<_>>>()?;
        self.insert_encoded_all_or_none(encoded).await
    }

    /// The document with this id, if there is one.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub async fn get(&self, id: &DocumentId) -> Result<Option<T>> {
        validate_document_id(id.as_str())?;
        self.check_name()?;
        Env::cooperate().await;
        let at_once = || self.router.get_at_once(&self.name, id);
        let found = match self.scope.stands_alone().then(at_once).flatten() {
            Some(found) => found,
            None => self.untyped().get_from_leader(id).await?,
        };
        found.map(|bytes| T::from_document(self.router.received(bytes)?)).transpose()
    }

    /// The documents with these ids, in their order, from one consistent snapshot. In a transaction
    /// this takes fewer rounds than a [`Database::get`] for each.
    ///
    /// # Errors
    ///
    /// As [`Database::get`].
    pub async fn get_many(&self, ids: &[DocumentId]) -> Result<Vec<Option<T>>> {
        let found = self.untyped().get_all(ids).await?;
        found.into_iter().map(|found| found.map(T::from_document).transpose()).collect()
    }

    /// Reads from any replica instead of the leader, if its state is at most `max_age` old.
    ///
    /// This is cheaper for many reads of documents that rarely change. It also works for `max_age`
    /// after the leader fails. Every answer says how old it may be.
    ///
    /// # Examples
    ///
    /// ```
    /// # use psdb_core::Cluster;
    /// # use std::time::Duration;
    /// # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let notes = cluster.client().create_database("notes").await?;
    /// let note = notes.insert_one(&serde_json::json!({"text": "hello"})).await?;
    /// let read = notes.stale_ok(Duration::from_secs(10)).get(&note.id).await?;
    /// assert!(read.age <= Duration::from_secs(10));
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn stale_ok(&self, max_age: Duration) -> StaleReads<T> {
        StaleReads { database: self.clone(), max_age }
    }

    /// Finds the documents that a lambda matches. Add options such as [`Find::limit`], then await
    /// it for a cursor.
    ///
    /// Every method that takes a lambda takes a text, or an expression built with
    /// [`crate::query::expr`]. A document that lacks a field does not match. Any other exception
    /// is [`Error::LambdaRaised`].
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::query::expr::field;
    /// use psdb_core::{Cluster, Document};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let users = cluster.client().create_database("users").await?;
    /// users.insert_many([json!({"age": 36}), json!({"age": 17})]).await?;
    /// let text: Vec<Document> = users.find("lambda d: d['age'] > 30").await?.try_collect().await?;
    /// let built: Vec<Document> = users.find(field("age").gt(30)).await?.try_collect().await?;
    /// assert_eq!(text, built);
    /// assert_eq!(users.count(field("age").gt(30)).await?.count, 1);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn find(&self, filter: impl Into<Lambda>) -> Find<T> {
        Find::new(self.clone(), Some(filter.into()))
    }

    /// Finds all documents, in the order of their ids.
    pub fn find_all(&self) -> Find<T> {
        Find::new(self.clone(), None)
    }

    /// The first document, by `_id`, that a lambda matches.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`], [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub async fn find_one(&self, filter: impl Into<Lambda>) -> Result<Option<T>>
    where
        T: Send + 'static,
    {
        self.find(filter).limit(1).run().await?.next().await.transpose()
    }

    /// Counts the documents a lambda matches.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`], [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub async fn count(&self, filter: impl Into<Lambda>) -> Result<Count> {
        Ok(self.untyped().count_matching(Some(filter.into()), None).await?.value)
    }

    /// Returns the plan of a query with this lambda. For a query with a sort or a limit use
    /// [`Find::explain`].
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`], [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub async fn explain(&self, filter: impl Into<Lambda>) -> Result<PlanTree> {
        self.find(filter).explain().await
    }

    /// Counts all documents.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub async fn count_all(&self) -> Result<Count> {
        Ok(self.untyped().count_matching(None, None).await?.value)
    }

    /// Groups all documents by the value that a lambda returns for each, and computes an aggregate
    /// of each group. Add options such as [`GroupBy::filter`], then await it for a cursor.
    ///
    /// The shards do the grouping, and each reads its documents once.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::query::Aggregate;
    /// use psdb_core::Cluster;
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let users = cluster.client().create_database("users").await?;
    /// users.insert_many([36, 41].map(|age| json!({"role": "Dev", "age": age}))).await?;
    /// let ages = Aggregate::Average("lambda d: d['age']".into());
    /// let mut groups = users.group("lambda d: d['role']", ages).await?;
    /// let dev = groups.next().await.transpose()?.expect("one group");
    /// assert_eq!((dev.key.to_json(), dev.value.to_json()), ("\"Dev\"".into(), "38.5".into()));
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn group(&self, key: impl Into<Lambda>, aggregate: Aggregate) -> GroupBy {
        GroupBy::new(self.typed(), key.into(), aggregate)
    }

    /// The distinct values that a lambda returns: each is the key of a group, and the group's value
    /// is the number of its documents.
    pub fn distinct(&self, lambda: impl Into<Lambda>) -> GroupBy {
        self.group(lambda, Aggregate::Count)
    }

    /// The number of documents, and the size of their encoded forms in bytes.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub async fn stats(&self) -> Result<ShardStats> {
        self.untyped().sum_stats(None).await
    }

    /// Changes the top-level fields of a document; the other fields stay. The patch is a value with
    /// the fields to set, or a lambda that returns them.
    ///
    /// A lambda is a [`Lambda`], an [`Expr`](crate::query::expr::Expr), or a plain text such as
    /// `&str` or `String`. Any other value that serializes as a string, such as a
    /// `serde_json::Value`, is refused with [`Error::InvalidDocument`].
    ///
    /// The lambda runs on the leader of the document's shard, on the newest version. If another
    /// write comes in between, it runs again. So no change is lost, and you need no loop.
    ///
    /// A patch has no operators and no paths. One that would add a name such as `$inc` or `a.b` is
    /// refused with [`Error::InvalidDocument`]; [`Database::replace_one`] stores any name.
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
    /// let ada = users.insert_one(&json!({"n": 1, "tags": [], "home": {"city": "Rome"}})).await?.id;
    ///
    /// users.update_one(&ada, &json!({"name": "Ada"})).await?; // set
    /// users.update_one(&ada, &psdb_core::lambda("lambda d: {'n': d['n'] + 1}")).await?; // count up
    /// users.update_one(&ada, "lambda d: {'tags': [*d['tags'], tag]}").bind("tag", "x").await?; // push
    /// users.update_one(&ada, "lambda d: {'home': {**d['home'], 'zip': 1}}").await?; // set inside
    /// users.update_one(&ada, "lambda d: {}").unset("home.city").await?; // remove
    ///
    /// let ada = users.get(&ada).await?.expect("it exists");
    /// assert!(ada.to_json().contains(r#""n": 2, "tags": ["x"], "home": {"zip": 1}, "name": "Ada""#));
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn update_one<S: Serialize + ?Sized>(&self, id: &DocumentId, patch: &S) -> WriteOne<T> {
        self.change(id, Change::Update(Patch::of(patch)))
    }

    /// As [`Database::update_one`], with the fields as JSON text.
    ///
    /// Prefer [`Database::update_one`] with a `serde_json::Value`, which never runs as a lambda.
    pub fn update_one_json(&self, id: &DocumentId, patch: &str) -> WriteOne<T> {
        let patch = EncodedDocument::from_json(patch.as_bytes(), &Self::limits());
        self.change(id, Change::Update(patch.map(Patch::Fields)))
    }

    /// Replaces all fields of a document, by a value or by what a lambda returns.
    ///
    /// A value that was read from the database has its `_version` and `_created_at`. It then
    /// replaces only the document that was read. [`Error::VersionConflict`] says that another
    /// client has changed it, or has deleted it and inserted another one. A value with an operator
    /// of MongoDB, such as `$set`, is refused.
    pub fn replace_one<S: Serialize + ?Sized>(&self, id: &DocumentId, document: &S) -> WriteOne<T> {
        self.change(id, Change::Replace(Patch::of(document)))
    }

    /// As [`Database::replace_one`], with the document as JSON text.
    ///
    /// Prefer [`Database::replace_one`] with a `serde_json::Value`, which never runs as a lambda.
    pub fn replace_one_json(&self, id: &DocumentId, document: &str) -> WriteOne<T> {
        let document = EncodedDocument::from_json(document.as_bytes(), &Self::limits());
        self.change(id, Change::Replace(document.map(Patch::Fields)))
    }

    /// Deletes a document.
    pub fn delete_one(&self, id: &DocumentId) -> WriteOne<T> {
        self.change(id, Change::Delete)
    }

    fn change(&self, id: &DocumentId, change: Change) -> WriteOne<T> {
        WriteOne::new(self.typed(), id, change)
    }
}

#[doc(hidden)]
impl<T: FromDocument> Database<T> {
    /// Inserts one document given as JSON text, read strictly.
    ///
    /// Prefer [`Database::insert_one`], with a `serde_json::Value` or a type of your own.
    ///
    /// # Errors
    ///
    /// As [`Database::insert_one`].
    pub async fn insert_json(&self, json: &str) -> Result<Inserted> {
        let document = EncodedDocument::from_json(json.as_bytes(), &Self::limits())?;
        self.untyped().insert_single(document).await
    }

    /// As [`Database::insert_all_or_none`], for the documents of [`Database::insert_encoded`].
    pub async fn insert_encoded_all_or_none(
        &self,
        bodies: Vec<(Option<DocumentId>, EncodedDocument)>,
    ) -> Result<Vec<Inserted>> {
        let documents = bodies.into_iter().map(|(id, body)| NewDocument::of_body(id, &body));
        self.untyped().store_all_or_none(documents.collect()).await
    }

    /// Stores documents with the versions and times that they had; each succeeds or fails by
    /// itself. Each is a body, which is inserted, or a document in its stored form
    /// ([`EncodedDocument::to_stored`]).
    ///
    /// If exactly the same document is stored already, nothing changes. On a cluster with users
    /// this needs the permission `admin`.
    ///
    /// Prefer [`Database::insert_many`], which encodes the documents itself.
    ///
    /// # Errors
    ///
    /// As [`Database::insert_encoded`], and [`Error::InvalidDocument`] for a document that has an
    /// `_id` and no valid metadata.
    pub async fn restore_encoded(
        &self,
        documents: Vec<(Option<DocumentId>, EncodedDocument)>,
    ) -> Result<Vec<Result<Inserted>>> {
        let documents = documents.into_iter().map(|(id, document)| match document.get("_id") {
            None => Ok(NewDocument::of_body(id, &document)),
            Some(_) => NewDocument::of_stored(&document),
        });
        self.untyped().store(documents.collect::<Result<_>>()?).await
    }

    /// Inserts bodies under given or generated ids; each succeeds or fails by itself.
    ///
    /// Prefer [`Database::insert_many`], which encodes the documents itself.
    ///
    /// Documents of one shard are sent together, and to all shards at the same time.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseNotFound`] and [`Error::InvalidName`] for the database. Other failures are
    /// in the answer, one for each document.
    pub async fn insert_encoded(
        &self,
        bodies: Vec<(Option<DocumentId>, EncodedDocument)>,
    ) -> Result<Vec<Result<Inserted>>> {
        let documents = bodies.into_iter().map(|(id, body)| NewDocument::of_body(id, &body));
        self.untyped().store(documents.collect()).await
    }
}

/// The requests themselves. They return boxed futures, because the body of an `async fn` is
/// compiled again in every crate that awaits it.
impl Database {
    #[inline(never)]
    fn get_from_leader<'a>(&'a self, id: &'a DocumentId) -> BoxFuture<'a, Result<Option<Bytes>>> {
        Box::pin(async move {
            let deadline = self.router.deadline(self.timeout);
            match &self.scope {
                Scope::Plain | Scope::OneMoment => {}
                Scope::Snapshot(snapshot) => {
                    return Box::pin(snapshot.get(&self.name, id, deadline)).await;
                }
                Scope::Transaction(transaction) => {
                    let found = transaction.get(self, std::slice::from_ref(id)).await?.pop();
                    return Ok(found.flatten().map(EncodedDocument::into_bytes));
                }
            }
            let found = self.router.with_route(&self.name, deadline, |route| async move {
                let shard = shard_of(&route, id)?;
                self.router.read_single((shard, route.info.id), id, deadline).await
            });
            found.await
        })
    }

    #[inline(never)]
    fn get_all<'a>(
        &'a self,
        ids: &'a [DocumentId],
    ) -> BoxFuture<'a, Result<Vec<Option<EncodedDocument>>>> {
        if let Err(invalid) = ids.iter().try_for_each(|id| validate_document_id(id.as_str())) {
            return Box::pin(std::future::ready(Err(invalid)));
        }
        if let Some(transaction) = self.transaction() {
            return transaction.get(self, ids);
        }
        Box::pin(async move {
            if !matches!(self.scope, Scope::Snapshot(_)) {
                let get = |database: Database, transaction: Transaction| async move {
                    transaction.get(&database, ids).await
                };
                return self.atomically(None, get).await;
            }
            let mut found = Vec::with_capacity(ids.len());
            for id in ids {
                let bytes = self.get_from_leader(id).await?;
                found.push(bytes.map(|bytes| self.router.received(bytes)).transpose()?);
            }
            Ok(found)
        })
    }

    /// Runs a query without messages, if the database is embedded and the query needs little time.
    pub(super) fn query_at_once(
        &self,
        query: Brief<'_>,
        take: &mut dyn FnMut(ShardId, BriefAnswer),
    ) -> Option<()> {
        self.check_name().ok().filter(|()| matches!(self.scope, Scope::Plain))?;
        let query = Brief { skips_errors: self.skips_errors, ..query };
        self.router.query_at_once(&self.name, query, take)
    }

    #[inline(never)]
    pub(super) fn sum_stats(&self, max_age: Option<Duration>) -> BoxFuture<'_, Result<ShardStats>> {
        Box::pin(async move {
            self.check_unwritten("`stats`")?;
            let mut sum = ShardStats::default();
            let asked =
                self.ask_all(max_age, None, |info| shard_calls::Stats { database: info.id });
            for ShardAnswer { response: stats, .. } in asked.await? {
                sum.documents += stats.documents;
                sum.bytes += stats.bytes;
            }
            Ok(sum)
        })
    }

    /// Begins a call that writes. `content` hashes its arguments, if it has an idempotency key.
    pub(super) fn begin_call(&self, content: &dyn Fn(&mut Hasher)) -> WriteCall {
        WriteCall::new(self.router.deadline(self.timeout), self.idempotency_key, content)
    }

    /// The same database for a read that has to end by `deadline`.
    pub(super) fn until(&self, deadline: Instant) -> Database {
        Database { timeout: self.router.time_left(deadline), ..self.clone() }
    }

    /// Runs a write with the route to this database. The errors of `work` have to cover all
    /// attempts; this does the same for the errors of the route.
    ///
    /// `work` runs again with the next layout after [`Error::Resharded`]. Under an idempotency key
    /// it begins with the former layouts, whose shards may have the answer of another attempt.
    pub(super) async fn write_routed<T, F: Future<Output = Result<T>>>(
        &self,
        call: WriteCall,
        work: impl Fn(Arc<Route>) -> F,
    ) -> Result<T> {
        self.check_name()?;
        self.check_alone("writing")?;
        let unsent = |error| call.unsent(error);
        let mut left = None;
        loop {
            let route = self.router.route(&self.name, call.deadline).await.map_err(unsent)?;
            let present = route.info.id;
            let layout = self.layout_to_write(route, call, left).map_err(unsent)?;
            let id = layout.info.id;
            match work(layout).await {
                Err(error) if error.is_resharded() && self.id.is_some() => return Err(error),
                Err(error) if error.is_resharded() && id != present => left = Some(id),
                Err(error) if outdates(&error, id) => {
                    left = Some(id);
                    let replaced =
                        self.router.replace_route((&self.name, present), error, call.deadline);
                    replaced.await.map_err(unsent)?;
                }
                done => {
                    return done.inspect_err(|it| self.router.note_failure((&self.name, id), it));
                }
            }
        }
    }

    /// The layout that a write goes to, after it has found that the database has `left` another.
    fn layout_to_write(
        &self,
        route: Arc<Route>,
        call: WriteCall,
        left: Option<DatabaseId>,
    ) -> Result<Arc<Route>> {
        if let Some(database) = self.id {
            let own = route.layouts().find(|layout| layout.info.id == database);
            return own.cloned().ok_or(Error::DatabaseGone { database });
        }
        let key = call.idempotency_key.filter(|_| !is_planted(PlantedBug::RetrySkipsFormerShard));
        let Some(key) = key else { return Ok(route) };
        let may_answer = |former: &&FormerRoute| {
            Some(former.route.info.id) > left
                && (key.is_retry() || !self.router.has_passed(former.is_recent_until))
        };
        let former = route.former.iter().find(may_answer).map(|former| former.route.clone());
        Ok(former.unwrap_or(route))
    }
}

pub(super) fn shard_of(route: &Route, id: &DocumentId) -> Result<ShardId> {
    route.shard_of(id).ok_or_else(|| Error::Internal {
        reason: format!("database '{}' has no shards", route.info.name),
        outcome: Outcome::NotApplied,
    })
}
