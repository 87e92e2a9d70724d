//! Changes that the database computes: with a lambda as the patch, with a document as the answer,
//! or for the first document that a lambda matches.
//!
//! ```text
//! by _id       the leader of its shard reads the document, evaluates the lambda, and writes
//! by a lambda  a query finds the first document; the leader of its shard searches again among its
//!              own documents, and changes the first one
//! ```
//! If another write comes in between, the leader or this client does it again. So the caller needs
//! no loop.
//!
//! **See also:** `write` for changes that need no computation; `worker::changes`.

use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;

use super::many::marker;
use super::one::Updated;
use super::patch::Patch;
use crate::client::database::{Database, shard_of};
use crate::client::document::{Document, FromDocument};
use crate::client::route::idempotency::NamedRequest;
use crate::client::route::map_cache::Route;
use crate::client::route::router::attempts_before;
use crate::protocol::{
    ChangeOutcome, ChangedDocument, DocumentChange, Edit, Order, Returned, Target,
};
use crate::query::{Lambda, Parameters};
use crate::sorted::SortedMap;
use crate::transport::BoxFuture;
use crate::types::{DocumentId, Error, Outcome, Result, ShardId};

/// A changed document, and the position of the change.
pub(crate) struct Changed {
    pub(crate) updated: Updated,
    pub(crate) document: Option<Bytes>,
}

impl Database {
    /// Changes a document by its id; `None` if there is none.
    pub(crate) async fn change_by_id(
        &self,
        id: &DocumentId,
        change: &DocumentChange,
    ) -> Result<Option<Changed>> {
        self.change_routed(|route| {
            let shard = shard_of(&route, id);
            async move { self.change_on(shard?, &route, change, 0).await }
        })
        .await
    }

    /// The document that a change has returned.
    pub(crate) fn read_changed<T: FromDocument>(&self, document: Bytes) -> Result<T> {
        T::from_document(self.router().received(document)?)
    }

    /// Runs `work` with the route to this database. Its errors say whether anything was applied.
    async fn change_routed<F>(&self, work: impl Fn(Arc<Route>) -> F) -> Result<Option<Changed>>
    where
        F: Future<Output = Result<Option<Changed>>>,
    {
        self.check_name()?;
        let deadline = self.router().deadline(self.timeout());
        let attempts = attempts_before(self.named());
        let changed = self.router().with_route(self.name(), deadline, work).await;
        changed.map_err(|error| attempts.unsent(error))
    }

    /// Sends a change to one shard, again after every conflict. `used` is how many numbers of the
    /// caller's idempotency key were used for this shard.
    async fn change_on(
        &self,
        shard: ShardId,
        route: &Route,
        change: &DocumentChange,
        used: u64,
    ) -> Result<Option<Changed>> {
        let router = self.router();
        let deadline = router.deadline(self.timeout());
        let mut number = used;
        loop {
            number += 1;
            let name = self.named().map(|named| (named, number));
            let sent = router.change_once(shard, route.info.id, change, deadline, name);
            match sent.await? {
                ChangeOutcome::Changed(ChangedDocument {
                    version, term, index, document, ..
                }) => {
                    let updated = Updated { version, shard, term, index };
                    return Ok(Some(Changed { updated, document }));
                }
                ChangeOutcome::NoMatch => return Ok(None),
                ChangeOutcome::Conflict if router.has_passed(deadline) => {
                    return Err(Error::Unavailable {
                        what: format!("shard {shard}"),
                        reason: "other writes changed the document at each attempt".into(),
                        outcome: Outcome::NotApplied,
                    });
                }
                ChangeOutcome::Conflict => {}
            }
        }
    }
}

/// What earlier attempts of a call with an idempotency key have done.
enum Earlier {
    /// This document was changed, and had this version then.
    Changed(DocumentId, u64),
    /// Nothing. Each shard has used this many numbers of the key.
    Nothing(SortedMap<ShardId, u64>),
}

impl Database {
    /// Finds out whether an earlier attempt of this call has changed a document. That document may
    /// be on any shard, because the first match may be another one now.
    ///
    /// The writes of a key are numbered. Each shard gets writes that change nothing, under the
    /// numbers 1, 2, 3 ... For a number that was used, it returns the answer that it gave then.
    async fn earlier_change(&self) -> Result<Earlier> {
        let router = self.router();
        let deadline = router.deadline(self.timeout());
        let attempts = attempts_before(self.named());
        let found = router.with_route(self.name(), deadline, |route| async move {
            let mut used = SortedMap::new();
            for shard in &route.info.shards {
                for number in 1.. {
                    let probe = router.env().document_id();
                    let name = self.named().map(|named| (named, number));
                    let operations = vec![marker(probe.clone())];
                    let sent = router.write(*shard, route.info.id, operations, deadline, name);
                    let results = sent.await?.results;
                    match results.as_slice() {
                        [Ok(written), Err(named)] if let Some(id) = named_document(named) => {
                            return Ok(Earlier::Changed(id.clone(), written.version));
                        }
                        [Err(named)] if named_document(named) == Some(&probe) => {
                            used.insert(*shard, number);
                            break;
                        }
                        // A conflict, or a probe of another attempt.
                        _ => {}
                    }
                }
            }
            Ok(Earlier::Nothing(used))
        });
        found.await.map_err(|error| attempts.unsent(error))
    }

    /// The document that an earlier attempt has changed, if it is still the same.
    async fn changed_before(
        &self,
        id: &DocumentId,
        version: u64,
        returned: Returned,
    ) -> Result<Document> {
        let found = self.get(id).await?.filter(|found| found.version() == version);
        match (returned, found) {
            (Returned::New, Some(found)) => Ok(found),
            _ => Err(Error::ContentLost { id: id.clone(), version }),
        }
    }
}

/// The document that the refusal of a marker names.
fn named_document(refusal: &Error) -> Option<&DocumentId> {
    match refusal {
        Error::DocumentNotFound { id } | Error::VersionConflict { id, .. } => Some(id),
        _ => None,
    }
}

impl<T: FromDocument> Database<T> {
    /// Changes the first document that a lambda matches, and returns it. Set the order with
    /// [`FindOneAnd::sort`]; without one it is the order of `_id`.
    ///
    /// The patch is a value with the fields to set, or a lambda that returns them, as for
    /// [`Database::update_one`]. Callers that search at the same time get different documents, if
    /// the patch makes the filter false. With several shards, such callers may get them in a
    /// slightly different order.
    ///
    /// Returns the document as it is after the change, or `None` if none matches.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let jobs = cluster.client().create_database("jobs").await?;
    /// jobs.insert_many([json!({"state": "new", "at": 2}), json!({"state": "new", "at": 1})]).await?;
    ///
    /// let claim = || {
    ///     jobs.find_one_and_update("lambda d: d['state'] == 'new'", &json!({"state": "taken"}))
    ///         .sort("lambda d: d['at']")
    /// };
    /// let first = claim().await?.expect("there are two");
    /// assert_eq!(first.get("at"), Some(1.into()));
    /// assert!(claim().await?.is_some());
    /// assert!(claim().await?.is_none());
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn find_one_and_update<S: Serialize + ?Sized>(
        &self,
        filter: impl Into<Lambda>,
        patch: &S,
    ) -> FindOneAnd<T> {
        let edit = Patch::of(patch).and_then(|patch| patch.into_fields(None));
        let edit = edit.map(|fields| Edit::Update { fields, unset: Vec::new() });
        FindOneAnd::new(self.typed(), filter.into(), edit, Returned::New)
    }

    /// Deletes the first document that a lambda matches, and returns it; `None` if none matches.
    /// See [`Database::find_one_and_update`].
    pub fn find_one_and_delete(&self, filter: impl Into<Lambda>) -> FindOneAnd<T> {
        FindOneAnd::new(self.typed(), filter.into(), Ok(Edit::Delete), Returned::Old)
    }
}

/// A change of the first document that a lambda matches; await it to apply it.
#[must_use = "a document is changed when this is awaited"]
pub struct FindOneAnd<T = Document> {
    database: Database,
    filter: String,
    order: Option<Order>,
    edit: Result<Edit>,
    returned: Returned,
    parameters: Parameters,
    _type: PhantomData<fn() -> T>,
}

impl<T: FromDocument> FindOneAnd<T> {
    fn new(
        database: Database,
        filter: Lambda,
        edit: Result<Edit>,
        returned: Returned,
    ) -> FindOneAnd<T> {
        let mut parameters = Parameters::default();
        let filter = parameters.take(filter);
        let order = None;
        FindOneAnd { database, filter, order, edit, returned, parameters, _type: PhantomData }
    }

    /// Chooses the first document by the value that this lambda returns, as [`crate::client::Find::sort`]
    /// does.
    pub fn sort(mut self, key: impl Into<Lambda>) -> Self {
        let key = self.parameters.take(key.into());
        self.order = Some(Order { key, descending: false });
        self
    }

    /// Chooses the last document in this order. Call it after [`FindOneAnd::sort`].
    pub fn descending(mut self) -> Self {
        if let Some(order) = &mut self.order {
            order.descending = true;
        }
        self
    }

    /// Sets the value of a name in the lambdas, as [`crate::client::Find::bind`] does.
    pub fn bind<S: Serialize + ?Sized>(mut self, name: &str, value: &S) -> Self {
        self.parameters.set(name, value);
        self
    }

    /// Removes a field, as [`crate::client::WriteOne::unset`] does.
    pub fn unset(mut self, path: impl Into<String>) -> Self {
        match &mut self.edit {
            Ok(Edit::Update { unset, .. }) => unset.push(path.into()),
            Ok(_) => {
                let reason = "only an update can remove single fields (unset)".into();
                self.edit = Err(Error::InvalidRequest { reason });
            }
            Err(_) => {}
        }
        self
    }

    /// Returns the document as it was before the change.
    pub fn returning_old(mut self) -> Self {
        self.returned = Returned::Old;
        self
    }

    async fn run(self) -> Result<Option<T>> {
        let FindOneAnd { database, filter, order, edit, returned, parameters, .. } = self;
        let untyped =
            FindOneAnd { database, filter, order, edit, returned, parameters, _type: PhantomData };
        let changed = untyped.change_first().await?;
        changed.map(|document| T::from_document(document.encoded().clone())).transpose()
    }
}

impl FindOneAnd {
    #[inline(never)]
    fn change_first(self) -> BoxFuture<'static, Result<Option<Document>>> {
        Box::pin(async move {
            let FindOneAnd { database, mut filter, mut order, edit, returned, parameters, .. } =
                self;
            let mut edit = edit?;
            let key = order.as_mut().map(|order| &mut order.key);
            parameters.put_into([&mut filter].into_iter().chain(key).chain(edit.lambda_mut()))?;
            let compiled = [Some(&filter), order.as_ref().map(|order| &order.key), edit.lambda()];
            for lambda in compiled.into_iter().flatten() {
                database.router().programs().compile(lambda)?;
            }

            let mut used = SortedMap::new();
            if database.named().is_some_and(NamedRequest::is_retry) {
                match database.earlier_change().await? {
                    Earlier::Changed(id, version) => {
                        return database.changed_before(&id, version, returned).await.map(Some);
                    }
                    Earlier::Nothing(numbers) => used = numbers,
                }
            }

            loop {
                // Find the shard that has the first document.
                let mut find = database.find(filter.clone()).limit(1);
                if let Some(Order { key, descending }) = &order {
                    find = find.sort(key.clone());
                    find = if *descending { find.descending() } else { find };
                }
                let Some(first) = find.await?.next().await.transpose()? else { return Ok(None) };

                let changed = database.change_routed(|route| {
                    let target = Target::First {
                        filter: Some(filter.clone()),
                        order: order.clone(),
                        deny_full_scan: route.info.deny_full_scan,
                    };
                    let edit = edit.clone();
                    let change =
                        DocumentChange { target, edit, if_version: None, upsert: false, returned };
                    let shard = shard_of(&route, first.id());
                    let (database, used) = (&database, &used);
                    async move {
                        let shard = shard?;
                        let used = used.get(&shard).copied().unwrap_or_default();
                        database.change_on(shard, &route, &change, used).await
                    }
                });
                // If other callers took the last one of this shard, another shard may have more.
                if let Some(changed) = changed.await? {
                    let document = changed.document;
                    let document = document.ok_or_else(|| Error::unexpected_response("a shard"))?;
                    return database.read_changed(document).map(Some);
                }
            }
        })
    }
}

impl<T: FromDocument + Send + 'static> IntoFuture for FindOneAnd<T> {
    type Output = Result<Option<T>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}
