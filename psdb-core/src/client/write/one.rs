//! Changes of one document, and the results of inserting and changing one.
//!
//! Most changes are write operations, which nodes of every release understand. The leader of the
//! shard has to compute the others (`change_one`).
//!
//! **See also:** `database` inserts documents, `change_many` changes many at once.

use std::future::{Future, IntoFuture};
use std::marker::PhantomData;
use std::pin::Pin;

use bytes::Bytes;
use serde::Serialize;

use super::claim::Changed;
use super::patch::Patch;
use crate::client::database::Database;
use crate::client::document::{Document, FromDocument};
use crate::codec::{EncodedDocument, RESERVED_FIELDS, ValueRef};
use crate::protocol::{DocumentChange, Edit, Fields, Returned, Target, WriteOp};
use crate::query::Parameters;
use crate::transport::BoxFuture;
use crate::types::{DocumentId, Error, LogIndex, Result, ShardId, Term};

/// A document that was inserted, and the position of this write in its shard's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inserted {
    /// The document's id, given or generated.
    pub id: DocumentId,
    /// Its version, which is 1.
    pub version: u64,
    /// The shard that holds it.
    pub shard: ShardId,
    /// The term of the write.
    pub term: Term,
    /// The index of the write in the shard's log.
    pub index: LogIndex,
}

/// A document that was changed, and the position of this write in its shard's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Updated {
    /// The document's version after the change; of a deleted document, its last version.
    pub version: u64,
    /// The shard that holds it.
    pub shard: ShardId,
    /// The term of the write.
    pub term: Term,
    /// The index of the write in the shard's log.
    pub index: LogIndex,
}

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

/// A change of one document; await it to apply it. Its database reads documents as `T`.
#[must_use = "a document is changed when this is awaited"]
pub struct WriteOne<T = Document> {
    database: Database,
    id: DocumentId,
    change: Change,
    if_version: Option<u64>,
    upsert: bool,
    unset: Vec<String>,
    parameters: Parameters,
    _type: PhantomData<fn() -> T>,
}

impl<T> WriteOne<T> {
    pub(crate) fn new(database: Database, id: &DocumentId, change: Change) -> WriteOne<T> {
        WriteOne {
            database,
            id: id.clone(),
            change,
            if_version: None,
            upsert: false,
            unset: Vec::new(),
            parameters: Parameters::default(),
            _type: PhantomData,
        }
    }

    /// Changes the document only if it has this version.
    pub fn if_version(mut self, version: u64) -> Self {
        self.if_version = Some(version);
        self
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

    /// Removes a field: its name, or a path such as `address.city`. An update removes it after it
    /// has set the other fields. Call this once for each field.
    pub fn unset(mut self, path: impl Into<String>) -> Self {
        self.unset.push(path.into());
        self
    }

    /// Sets the value of a name in the lambda of the patch, as [`crate::client::Find::bind`] does.
    pub fn bind<S: Serialize + ?Sized>(mut self, name: &str, value: &S) -> Self {
        self.parameters.set(name, value);
        self
    }

    fn untyped(self) -> WriteOne {
        let WriteOne { database, id, change, if_version, upsert, unset, parameters, .. } = self;
        WriteOne { database, id, change, if_version, upsert, unset, parameters, _type: PhantomData }
    }
}

impl WriteOne {
    #[inline(never)]
    fn run(mut self) -> BoxFuture<'static, Result<Updated>> {
        Box::pin(async move {
            let is_lambda = matches!(
                &self.change,
                Change::Update(Ok(Patch::Lambda(_))) | Change::Replace(Ok(Patch::Lambda(_)))
            );
            if is_lambda || self.upsert || !self.unset.is_empty() {
                return Ok(self.compute(Returned::Nothing).await?.1.updated);
            }
            std::mem::take(&mut self.parameters).put_into([])?;

            let id = self.id.clone();
            let mut if_version = self.if_version;
            let operation = match self.change {
                Change::Update(patch) => {
                    let patch = fields_of(patch?.into_fields(Some(&id))?)?;
                    WriteOp::Update { id, patch, if_version }
                }
                Change::Replace(patch) => {
                    let patch = take_version(patch?, &mut if_version);
                    let body = fields_of(patch.into_fields(Some(&id))?)?;
                    WriteOp::Replace { id, body, if_version }
                }
                Change::Delete => WriteOp::Delete { id, if_version },
            };
            self.database.write_one(&self.id, operation).await
        })
    }

    /// Lets the leader of the shard compute the change.
    #[inline(never)]
    fn compute(self, returned: Returned) -> BoxFuture<'static, Result<(Database, Changed)>> {
        Box::pin(async move {
            let WriteOne {
                database, id, change, mut if_version, upsert, unset, parameters, ..
            } = self;
            let mut edit = match change {
                Change::Update(patch) => {
                    Edit::Update { fields: patch?.into_fields(Some(&id))?, unset }
                }
                _ if !unset.is_empty() => {
                    let reason = "only an update can remove single fields (unset)".into();
                    return Err(Error::InvalidRequest { reason });
                }
                Change::Replace(patch) => {
                    let patch = take_version(patch?, &mut if_version);
                    Edit::Replace(patch.into_fields(Some(&id))?)
                }
                Change::Delete => Edit::Delete,
            };
            parameters.put_into(edit.lambda_mut())?;
            if let Some(lambda) = edit.lambda() {
                // Compiled here for the error only.
                database.router().programs().compile(lambda)?;
            }

            let target = Target::Id(id.clone());
            let change = DocumentChange { target, edit, if_version, upsert, returned };
            let changed = database.change_by_id(&id, &change).await?;
            Ok((database, changed.ok_or(Error::DocumentNotFound { id })?))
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

/// The encoded fields of a patch that is no lambda.
fn fields_of(fields: Fields) -> Result<Bytes> {
    match fields {
        Fields::Given(bytes) => Ok(bytes),
        Fields::Computed(_) => Err(Error::unexpected_response("the client")),
    }
}

/// A document that was read has its `_version`. This is then the version to replace, unless the
/// caller requires another one.
fn take_version(patch: Patch, if_version: &mut Option<u64>) -> Patch {
    match patch {
        Patch::Fields(document) => match document.get(RESERVED_FIELDS[0]) {
            Some(ValueRef::Int(version)) => {
                *if_version = if_version.or(u64::try_from(version).ok());
                Patch::Fields(document.without_reserved())
            }
            _ => Patch::Fields(document),
        },
        lambda @ Patch::Lambda(_) => lambda,
    }
}

/// The fields of a patch or replacement. If there is an `_id` among them, it must be the document's
/// own.
fn body_of(document: &EncodedDocument, id: Option<&DocumentId>) -> Result<EncodedDocument> {
    match (document.split_id()?, id) {
        ((Some(given), _), Some(id)) if given != *id => Err(Error::InvalidDocument {
            reason: format!("_id {given:?} cannot be changed; it is {id:?}"),
        }),
        ((Some(_), _), None) => {
            let reason = "_id cannot be changed; leave it out".into();
            Err(Error::InvalidDocument { reason })
        }
        ((_, body), _) => Ok(body),
    }
}
