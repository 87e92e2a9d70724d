//! Claims: changes or deletes the first document that a lambda matches, and returns it.
//!
//! ```text
//! a query finds the shard with the first match ─► its leader searches again, and changes the first
//!                  ▲────────────── other callers have taken all matches there ──────────────┘
//! ```
//! Two attempts under one idempotency key may find different shards. So each round is first decided
//! on the *home shard* of the key: it keeps the first choice that arrives, and all attempts follow
//! it. If the match is on the home shard, the change itself is the choice.
//!
//! Invariant: all attempts of a key send the same rounds to the same shards, and a round begins
//! only after the one before it has logged that nothing matches. So one key takes at most one
//! document.

use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::{Pin, pin};

use bytes::Bytes;
use serde::Serialize;

use super::patch::Patch;
use crate::client::changed::Changed;
use crate::client::database::{Database, shard_of};
use crate::client::document::{Document, FromDocument};
use crate::client::route::map_cache::Route;
use crate::client::route::shard_write::WriteCall;
use crate::client::transaction::Editing;
use crate::format;
use crate::protocol::{DocumentChange, Edit, Note, Order, Returned, Target, Work};
use crate::query::{Arguments, Bindings, Lambda, Purpose};
use crate::transport::BoxFuture;
use crate::types::{Error, PlantedBug, Result, ShardId, is_planted};

/// One call of a claim.
struct Claim<'a> {
    database: &'a Database,
    route: &'a Route,
    call: WriteCall,
    filter: &'a str,
    order: Option<&'a Order>,
    change: DocumentChange,
    bindings: &'a Bindings,
}

impl Claim<'_> {
    /// Returns the requested document; `None` if none matches.
    async fn run(&self) -> Result<Option<Bytes>> {
        let Claim { database, route, call, .. } = *self;
        database.router().check_key(route, call).await?;
        let idempotency_key =
            call.idempotency_key.filter(|_| !is_planted(PlantedBug::ClaimWithoutChoice));
        let home = idempotency_key
            .map(|idempotency_key| shard_of(route, &idempotency_key.stand_in(0)))
            .transpose()?;

        let change = || Work::Change {
            change: self.change.clone(),
            conditions: Vec::new(),
            bindings: Box::new(self.bindings.clone()),
        };
        let mut round = 0;
        loop {
            round += 1;
            let found = self.first_shard().await?;
            let Some(mut shard) = home.or(found) else { return Ok(None) };
            let mut work = if found == Some(shard) { change() } else { Work::Choose(found) };
            let committed = loop {
                let mut write = database.router().begin_write((shard, route.info.id), call, round);
                let committed = write.commit(work).await?;
                match committed.memo.note {
                    Note::Chosen(None) => return Ok(None),
                    Note::Chosen(Some(chosen)) if Some(shard) == home && chosen != shard => {
                        (shard, work) = (chosen, change());
                    }
                    _ => break committed,
                }
            };
            if let Some(changed) = Changed::of(shard, committed)? {
                return changed
                    .document
                    .map(Some)
                    .ok_or_else(|| Error::unexpected_response("a shard"));
            }
        }
    }

    /// The shard that has the first match.
    async fn first_shard(&self) -> Result<Option<ShardId>> {
        let database = self.database.until(self.call.deadline);
        let first = database.first_match(self.filter, self.order, self.bindings).await;
        let first = first.map_err(|error| self.call.unsent(error))?;
        first.map(|first| shard_of(self.route, first.id())).transpose()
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
    arguments: Arguments,
    _type: PhantomData<fn() -> T>,
}

impl<T: FromDocument> FindOneAnd<T> {
    fn new(
        database: Database,
        filter: Lambda,
        edit: Result<Edit>,
        returned: Returned,
    ) -> FindOneAnd<T> {
        let mut arguments = Arguments::default();
        let filter = arguments.take(Purpose::Filter, filter);
        let (database, order) = (database.skipping_nothing(), None);
        FindOneAnd { database, filter, order, edit, returned, arguments, _type: PhantomData }
    }

    /// Chooses the first document by the value that this lambda returns, as
    /// [`crate::client::Find::sort`] does.
    pub fn sort(mut self, key: impl Into<Lambda>) -> Self {
        let key = self.arguments.take(Purpose::Key, key.into());
        let descending = self.order.as_ref().is_some_and(|order| order.descending);
        self.order = Some(Order { key, descending });
        self
    }

    /// Chooses the last document: in the order of [`FindOneAnd::sort`], or else of `_id`.
    pub fn descending(mut self) -> Self {
        let key = self.order.take().map_or_else(|| Lambda::of_id().into_text(), |order| order.key);
        self.order = Some(Order { key, descending: true });
        self
    }

    /// Sets the value of a name in the lambdas, as [`crate::client::Find::bind`] does.
    pub fn bind<S: Serialize + ?Sized>(mut self, name: &str, value: &S) -> Self {
        self.arguments.shared.set(name, value);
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
        let FindOneAnd { database, filter, order, edit, returned, arguments, .. } = self;
        let untyped =
            FindOneAnd { database, filter, order, edit, returned, arguments, _type: PhantomData };
        let changed = untyped.change_first().await?;
        changed.map(|document| T::from_document(document.encoded().clone())).transpose()
    }
}

impl FindOneAnd {
    #[inline(never)]
    fn change_first(self) -> BoxFuture<'static, Result<Option<Document>>> {
        Box::pin(async move {
            let FindOneAnd { database, mut filter, mut order, edit, returned, arguments, .. } =
                self;
            let mut edit = edit?;
            let key = order.as_mut().map(|order| &mut order.key);
            let texts = [Some(&mut filter), key, edit.lambda_mut()];
            let router = database.router();
            let bindings = &match arguments.check(router.programs(), texts, router.env().now()) {
                Ok(bindings) => bindings,
                Err(error) => return Err(database.refuse_lambdas(error).await),
            };

            let (database, filter, order, edit) = (&database, &filter, &order, &edit);
            let change = |deny_full_scan| {
                let (filter, order) = (Some(filter.clone()), order.clone());
                let (target, edit) =
                    (Target::First { filter, order, deny_full_scan }, edit.clone());
                DocumentChange { target, edit, if_version: None, upsert: false, returned }
            };

            let asked = (filter, order, edit, returned, bindings.without_now());
            let call = database
                .begin_call(&|content| content.bytes(&format::CHANGE_OF_FIRST.oldest(&asked)));
            let claimed = database.write_routed(call, |route| async move {
                let change = change(route.info.deny_full_scan);
                Claim {
                    database,
                    route: &route,
                    call,
                    filter,
                    order: order.as_ref(),
                    change,
                    bindings,
                }
                .run()
                .await
            });
            let editing = || Editing::of_change(&change(false), bindings, &[]);
            let document = |changed: Option<Changed>| Ok(changed.and_then(|it| it.document));
            let claimed =
                database.plain_or_claiming(call, pin!(claimed), &editing, document).await?;
            claimed.map(|document| database.read_changed(document)).transpose()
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
