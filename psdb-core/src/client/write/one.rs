//! Updates, replaces or deletes one document by its id.
//!
//! **See also:** `commits` sends the changes that need no computation, `change` the others.

use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;

use super::patch::Patch;
use crate::client::changed::Changed;
use crate::client::database::{Database, shard_of};
use crate::client::document::{Document, FromDocument};
use crate::client::route::map_cache::Route;
use crate::client::route::receipt::Updated;
use crate::client::transaction::Editing;
use crate::codec::{EncodedDocument, RESERVED_FIELDS, ValueRef};
use crate::format;
use crate::protocol::{Commit, DocumentChange, Edit, Expected, Fields, Returned, Target, WriteOp};
use crate::query::{Arguments, Bindings, is_operator_or_path};
use crate::transport::BoxFuture;
use crate::types::{DocumentId, Error, Result, Timestamp, validate_document_id};

impl Patch {
    /// The patch as the leader of a shard needs it. `id` is the document's id, if it is known.
    pub(crate) fn into_fields(self, id: Option<&DocumentId>) -> Result<Fields> {
        match self {
            Patch::Lambda(lambda) => Ok(Fields::Computed(lambda)),
            Patch::Fields(fields) => Ok(Fields::Given(body_of(&fields, id)?.bytes().clone())),
        }
    }
}

pub(crate) enum Change {
    Update(Result<Patch>),
    Replace(Result<Patch>),
    Delete,
}

impl Change {
    /// Whether only the stored document tells what the change does, or that it is refused. An
    /// update may set a name such as `a.b`, and a replacement keep `$inc`, but neither add it.
    fn depends_on_document(&self) -> bool {
        match self {
            Change::Update(Ok(Patch::Lambda(_))) | Change::Replace(Ok(Patch::Lambda(_))) => true,
            Change::Update(Ok(Patch::Fields(fields))) => {
                fields.root().iter().any(|(name, _)| is_operator_or_path(name))
            }
            Change::Replace(Ok(Patch::Fields(fields))) => {
                fields.root().iter().any(|(name, _)| name.starts_with('$'))
            }
            _ => false,
        }
    }
}

/// What the caller requires of the document.
#[derive(Default)]
struct Required {
    version: Option<u64>,
    created_at: Option<Timestamp>,
    is_missing: bool,
}

impl Required {
    /// A document that was read has its `_version` and `_created_at`. They then say what to
    /// replace, unless the caller requires another version.
    fn take_from(&mut self, patch: Patch) -> Patch {
        let Patch::Fields(document) = &patch else { return patch };
        let Some(ValueRef::Int(version)) = document.get(RESERVED_FIELDS[0]) else { return patch };
        let version = u64::try_from(version).ok();
        self.version = self.version.or(version);
        if self.version == version
            && let Some(ValueRef::Str(time)) = document.get(RESERVED_FIELDS[1])
        {
            self.created_at = self.created_at.or(Timestamp::parse(time));
        }
        Patch::Fields(document.without_reserved())
    }

    /// The conditions besides the version.
    fn conditions(&self, id: &DocumentId) -> Vec<Expected> {
        let created = self.created_at.map(|time| Expected::CreatedAt { id: id.clone(), time });
        created.into_iter().chain(self.is_missing.then(|| Expected::Absent(id.clone()))).collect()
    }
}

/// A change of one document; await it to apply it. Its database reads documents as `T`.
#[must_use = "a document is changed when this is awaited"]
pub struct WriteOne<T = Document> {
    database: Database,
    id: DocumentId,
    change: Change,
    required: Required,
    upsert: bool,
    unset: Vec<String>,
    arguments: Arguments,
    _type: PhantomData<fn() -> T>,
}

impl<T> WriteOne<T> {
    pub(crate) fn new(database: Database, id: &DocumentId, change: Change) -> WriteOne<T> {
        WriteOne {
            database,
            id: id.clone(),
            change,
            required: Required::default(),
            upsert: false,
            unset: Vec::new(),
            arguments: Arguments::default(),
            _type: PhantomData,
        }
    }

    /// Changes the document only if it has this version.
    ///
    /// A document that was deleted and inserted again begins with version 1 again. If that can
    /// happen, add [`WriteOne::if_created_at`].
    pub fn if_version(mut self, version: u64) -> Self {
        self.required.version = Some(version);
        self
    }

    /// Changes the document only if it has this `_created_at`. A document that is inserted under
    /// the id of a deleted one has another. Together with [`WriteOne::if_version`] this means:
    /// exactly the document that was read.
    ///
    /// Otherwise the error is [`Error::VersionConflict`].
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let seats = cluster.client().create_database("seats").await?;
    /// let id = seats.insert_one(&json!({"_id": "12A", "owner": "Ada"})).await?.id;
    /// let read = seats.get(&id).await?.expect("it exists");
    ///
    /// seats.delete_one(&id).await?;
    /// seats.insert_one(&json!({"_id": "12A", "owner": "Bob"})).await?;
    /// let cancel = seats.delete_one(&id).if_version(read.version());
    /// assert!(cancel.if_created_at(read.created_at()).await.is_err_and(|e| e.is_conflict()));
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn if_created_at(mut self, time: Timestamp) -> Self {
        self.required.created_at = Some(time);
        self
    }

    /// As [`WriteOne::upsert`], but fails with [`Error::DocumentExists`] if the id is taken.
    pub fn if_missing(mut self) -> Self {
        self.required.is_missing = true;
        self.upsert()
    }

    /// Inserts the document if there is none with this id. A lambda then gets a document that only
    /// has its `_id`.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::{Cluster, lambda};
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let pages = cluster.client().create_database("pages").await?;
    /// let visit = lambda("lambda d: {'visits': d.get('visits', 0) + 1}");
    /// for visits in 1..=3 {
    ///     let page = pages.update_one(&"home".into(), &visit).upsert().returning_new().await?;
    ///     assert_eq!(page.get("visits"), Some(visits.into()));
    /// }
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn upsert(mut self) -> Self {
        self.upsert = true;
        self
    }

    /// Removes a field: its name, or a path such as `address.city` or `cards.0.pin`. An update
    /// removes it after it has set the other fields. Call this once for each field.
    ///
    /// A path goes through an array by a position. Any other path into an array is refused.
    pub fn unset(mut self, path: impl Into<String>) -> Self {
        self.unset.push(path.into());
        self
    }

    /// Sets the value of a name in the lambda of the patch, as [`crate::client::Find::bind`] does.
    pub fn bind<S: Serialize + ?Sized>(mut self, name: &str, value: &S) -> Self {
        self.arguments.shared.set(name, value);
        self
    }

    fn untyped(self) -> WriteOne {
        let WriteOne { database, id, change, required, upsert, unset, arguments, .. } = self;
        WriteOne { database, id, change, required, upsert, unset, arguments, _type: PhantomData }
    }
}

impl WriteOne {
    #[inline(never)]
    fn run(self) -> BoxFuture<'static, Result<Updated>> {
        Box::pin(async move {
            if self.change.depends_on_document() || self.upsert || !self.unset.is_empty() {
                return Ok(self.compute(Returned::Nothing).await?.1.updated);
            }
            let router = self.database.router();
            if !self.arguments.shared.values()?.is_empty() {
                self.arguments.check(router.programs(), [None, None, None], router.env().now())?;
            }

            let id = self.id.clone();
            let mut required = self.required;
            let operation = match self.change {
                Change::Update(patch) => {
                    let patch = fields_of(patch?.into_fields(Some(&id))?)?;
                    WriteOp::Update { id, patch, if_version: required.version }
                }
                Change::Replace(patch) => {
                    let patch = required.take_from(patch?);
                    let body = fields_of(patch.into_fields(Some(&id))?)?;
                    WriteOp::Replace { id, body, if_version: required.version }
                }
                Change::Delete => WriteOp::Delete { id, if_version: required.version },
            };
            let commit =
                Commit { conditions: required.conditions(&self.id), mutations: vec![operation] };
            self.database.write_one(&self.id, commit).await
        })
    }

    /// Lets the leader of the shard compute the change.
    #[inline(never)]
    fn compute(self, returned: Returned) -> BoxFuture<'static, Result<(Database, Changed)>> {
        Box::pin(async move {
            let WriteOne { database, id, change, mut required, upsert, unset, arguments, .. } =
                self;
            let edit = match change {
                Change::Update(patch) => {
                    Edit::Update { fields: patch?.into_fields(Some(&id))?, unset }
                }
                _ if !unset.is_empty() => {
                    let reason = "only an update can remove single fields (unset)".into();
                    return Err(Error::InvalidRequest { reason });
                }
                Change::Replace(patch) => {
                    let patch = required.take_from(patch?);
                    Edit::Replace(patch.into_fields(Some(&id))?)
                }
                Change::Delete => Edit::Delete,
            };

            let target = Target::Id(id.clone());
            let if_version = required.version;
            let mut change = DocumentChange { target, edit, if_version, upsert, returned };
            let router = database.router();
            let bindings = arguments.check(
                router.programs(),
                [None, None, change.edit.lambda_mut()],
                router.env().now(),
            )?;
            let conditions = &required.conditions(&id);
            let changed = database.change_by_id(&id, (&change, &bindings), conditions).await?;
            Ok((database, changed))
        })
    }
}

impl Database {
    /// Applies a commit of one document.
    #[inline(never)]
    pub(crate) fn write_one<'a>(
        &'a self,
        id: &'a DocumentId,
        commit: Commit,
    ) -> BoxFuture<'a, Result<Updated>> {
        Box::pin(async move {
            validate_document_id(id.as_str())?;
            let call = self.begin_call(&|content| content.bytes(&format::COMMIT.oldest(&commit)));
            let commit = &commit;
            let write = |route: Arc<Route>| async move {
                let place = (shard_of(&route, id)?, route.info.id);
                self.router().write_single(place, commit.clone(), call).await
            };
            // Its future is large, and a transaction does not need it.
            let written = pin!(async { Box::pin(self.write_routed(call, write)).await });

            // An insertion is repeated by its caller.
            if matches!(commit.mutations[..], [WriteOp::Insert { .. }]) {
                return written.await;
            }
            let updated = |changed| receipt_of(id, changed);
            self.plain_or_claiming(call, written, &|| editing_of(id, commit), updated).await
        })
    }
}

impl<T: FromDocument> WriteOne<T> {
    async fn run_returning(self, returned: Returned) -> Result<(Updated, Option<T>)> {
        let (database, Changed { updated, document }) = self.untyped().compute(returned).await?;
        let document = document.map(|document| database.read_changed(document)).transpose()?;
        Ok((updated, document))
    }

    /// Returns the document as it is after the change.
    pub fn returning_new(self) -> ReturningNew<T> {
        ReturningNew(self)
    }

    /// Returns the document as it was before the change; `None` if there was none.
    pub fn returning_old(self) -> ReturningOld<T> {
        ReturningOld(self)
    }
}

impl<T: 'static> IntoFuture for WriteOne<T> {
    type Output = Result<Updated>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        self.untyped().run()
    }
}

/// A change that returns the changed document; await it to apply it.
#[must_use = "a document is changed when this is awaited"]
pub struct ReturningNew<T = Document>(WriteOne<T>);

impl<T: FromDocument> ReturningNew<T> {
    /// Applies the change. Also returns its position in the log.
    ///
    /// # Errors
    ///
    /// As for the change itself.
    pub async fn with_receipt(self) -> Result<(Updated, Option<T>)> {
        if matches!(self.0.change, Change::Delete) {
            let reason = "a deleted document has no new content; use returning_old".into();
            return Err(Error::InvalidRequest { reason });
        }
        self.0.run_returning(Returned::New).await
    }
}

impl<T: FromDocument + Send + 'static> IntoFuture for ReturningNew<T> {
    type Output = Result<T>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (_, document) = self.with_receipt().await?;
            document.ok_or_else(|| Error::unexpected_response("a shard"))
        })
    }
}

/// A change that returns the document from before it; await it to apply it.
#[must_use = "a document is changed when this is awaited"]
pub struct ReturningOld<T = Document>(WriteOne<T>);

impl<T: FromDocument> ReturningOld<T> {
    /// Applies the change. Also returns its position in the log.
    ///
    /// # Errors
    ///
    /// As for the change itself.
    pub async fn with_receipt(self) -> Result<(Updated, Option<T>)> {
        self.0.run_returning(Returned::Old).await
    }
}

impl<T: FromDocument + Send + 'static> IntoFuture for ReturningOld<T> {
    type Output = Result<Option<T>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(self.with_receipt().await?.1) })
    }
}

/// The commit of an update, a replacement or a deletion, as a transaction makes it.
fn editing_of(id: &DocumentId, commit: &Commit) -> Editing {
    let given = |bytes: &Bytes| Fields::Given(bytes.clone());
    let (edit, if_version) = match commit.mutations.first() {
        Some(WriteOp::Update { patch, if_version, .. }) => {
            (Edit::Update { fields: given(patch), unset: Vec::new() }, *if_version)
        }
        Some(WriteOp::Replace { body, if_version, .. }) => {
            (Edit::Replace(given(body)), *if_version)
        }
        Some(WriteOp::Delete { if_version, .. }) => (Edit::Delete, *if_version),
        _ => unreachable!("`WriteOne` makes only these"),
    };
    let mut editing = Editing::of(id.clone(), edit, Bindings::default());
    editing.change.if_version = if_version;
    editing.conditions.clone_from(&commit.conditions);
    editing
}

fn receipt_of(id: &DocumentId, changed: Option<Changed>) -> Result<Updated> {
    Ok(changed.ok_or_else(|| Error::DocumentNotFound { id: id.clone() })?.updated)
}

/// The encoded fields of a patch that is no lambda.
fn fields_of(fields: Fields) -> Result<Bytes> {
    match fields {
        Fields::Given(bytes) => Ok(bytes),
        Fields::Computed(_) => Err(Error::unexpected_response("the client")),
    }
}

/// The fields of a patch or replacement. If there is an `_id` among them, it must be the document's
/// own.
fn body_of(document: &EncodedDocument, id: Option<&DocumentId>) -> Result<EncodedDocument> {
    match (document.split_id()?, id) {
        ((Some(given), _), Some(id)) if given != *id => Err(Error::InvalidDocument {
            reason: format!("_id '{given}' cannot be changed; it is '{id}'"),
        }),
        ((Some(_), _), None) => {
            let reason = "_id cannot be changed; leave it out".into();
            Err(Error::InvalidDocument { reason })
        }
        ((_, body), _) => Ok(body),
    }
}
