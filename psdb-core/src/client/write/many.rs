//! Changes all documents that a lambda matches.
//!
//! ```text
//! on every shard at the same time:
//!   select     the leader evaluates the lambda behind its read barrier: a page of ids and versions
//!   write      updates or deletions of a batch of them, each only if the version is still the same
//!   conflicts  documents that changed in between are selected again, at most MAX_ROUNDS times
//!   next batch, next page ... until there is no next page
//! ```
//! The filter and the patch are evaluated before a write is proposed. Applying its entry compares
//! versions, and runs no lambdas except those of indexes. Each page begins after the last id of the
//! page before. So a document is changed once, even if it matches again afterwards. And no cursor
//! is needed: the next page may come from another leader.
//!
//! If the patch is a lambda, this client reads each batch and computes its changes, until they fill
//! a write. The documents that are left get a conflict, and so they are selected again.
//!
//! # When the caller sends the call again
//!
//! A write that the *client* sends again has the same request id, so it is applied once. When the
//! *caller* makes the call again with the same idempotency key ([`crate::client::NamedRequest`]), documents
//! are selected again, and those that the first call changed must not change twice.
//!
//! 1. Every write with a key ends with a marker: a deletion of the batch's last id, in version 0.
//!    No document has version 0, so the marker changes nothing, and its refusal names that id.
//! 2. The writes of a key are numbered. The second call first sends probes under the numbers
//!    1, 2, 3 ...: writes that change nothing. For a number that the first call used, the group
//!    returns the answer that it gave then.
//! 3. The last of these answers shows after which id to continue, and which documents had a
//!    conflict.
//!
//! Invariants:
//! 1. A document is changed at most once by a call, and only in a version in which it matched.
//! 2. A document that was deleted or no longer matches is left alone; this is not an error.
//! 3. An error after some documents were changed says so ([`Error::PartlyDone`]).
//!
//! **Not supported:** all or nothing. Readers see some documents changed before the others.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;

use super::patch::Patch;
use crate::client::database::Database;
use crate::client::document::FromDocument;
use crate::client::read::cursor::merge_skipped;
use crate::client::route::query_handle::{QueryHandle, Responder};
use crate::client::route::router::attempts_before;
use crate::codec::EncodedDocument;
use crate::protocol::{
    Among, DatabaseInfo, Selection, ShardRequest, ShardResponse, SkippedDocuments, WriteOp,
    WriteReceipt,
};
use crate::query::{Lambda, Meter, Program, check_names, computed_fields};
use crate::transport::BoxFuture;
use crate::types::{DatabaseId, DocumentId, Error, Limits, Outcome, Result, ShardId};

/// How often a document is tried while other clients keep changing it.
const MAX_ROUNDS: u32 = 16;
/// The assumed size of a computed change. It limits how many documents a batch has.
const COMPUTED_BYTES: usize = 32 << 10;

/// The result of [`Database::update_many`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdatedMany {
    /// How many documents matched: those that were updated, and those that other clients changed
    /// before each attempt to update them.
    pub matched: u64,
    /// How many documents were updated.
    pub modified: u64,
    /// Documents on which the lambda raised; they do not match.
    pub skipped: SkippedDocuments,
}

/// The result of [`Database::delete_many`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedMany {
    /// How many documents matched: those that were deleted, and those that other clients changed
    /// before each attempt to delete them.
    pub matched: u64,
    /// How many documents were deleted.
    pub deleted: u64,
    /// Documents on which the lambda raised; they do not match.
    pub skipped: SkippedDocuments,
}

impl<T: FromDocument> Database<T> {
    /// Sets top-level fields in every document that a lambda matches; the other fields stay. The
    /// patch is a value with the fields, or a lambda that returns them for each document, as for
    /// [`Database::update_one`]. A document on which that lambda raises stays as it is, and is
    /// counted as skipped.
    ///
    /// Each document is updated once, in a version in which it matched. A document that another
    /// client changes at the same time is checked again. Not all or nothing: readers see some
    /// documents updated before the others.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`], [`Error::InvalidDocument`], [`Error::ReservedField`] and
    /// [`Error::DatabaseNotFound`] before anything is changed; [`Error::PartlyDone`] when something
    /// fails after some documents were updated.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::{Cluster, lambda};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let users = cluster.client().create_database("users").await?;
    /// users.insert_many([json!({"age": 36}), json!({"age": 17}), json!({})]).await?;
    /// let done = users.update_many("lambda d: d['age'] >= 18", &json!({"adult": true})).await?;
    /// assert_eq!((done.matched, done.modified, done.skipped.count), (1, 1, 1));
    /// let older = lambda("lambda d: {'age': d['age'] + 1}");
    /// assert_eq!(users.update_many("lambda d: True", &older).await?.modified, 2);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn update_many<S: Serialize + ?Sized>(
        &self,
        filter: impl Into<Lambda>,
        patch: &S,
    ) -> Result<UpdatedMany> {
        let filter = filter.into().to_text()?;
        match Patch::of(patch)? {
            Patch::Fields(fields) => self.update_many_encoded(filter, fields).await,
            Patch::Lambda(lambda) => {
                let lambda = self.router().programs().compile(&lambda)?;
                self.update_matching(filter, Change::Compute(lambda)).await
            }
        }
    }

    /// As [`Database::update_many`], with the fields as JSON text.
    ///
    /// Prefer [`Database::update_many`] with a `serde_json::Value`, which never runs as a lambda.
    ///
    /// # Errors
    ///
    /// As [`Database::update_many`].
    #[cfg_attr(not(psdb_internals), doc(hidden))]
    pub async fn update_many_json(
        &self,
        filter: impl Into<Lambda>,
        patch: &str,
    ) -> Result<UpdatedMany> {
        let patch = EncodedDocument::from_json(patch.as_bytes(), &Limits::DEFAULT)?;
        self.update_many_encoded(filter.into().to_text()?, patch).await
    }

    async fn update_many_encoded(
        &self,
        filter: String,
        patch: EncodedDocument,
    ) -> Result<UpdatedMany> {
        let (None, patch) = patch.split_id()? else {
            let reason = "_id cannot be changed; leave it out".into();
            return Err(Error::InvalidDocument { reason });
        };

        self.update_matching(filter, Change::Update(patch.bytes().clone())).await
    }

    async fn update_matching(&self, filter: String, change: Change) -> Result<UpdatedMany> {
        let Tally { matched, changed, skipped } =
            change_many(&self.typed(), filter, change).await?;
        Ok(UpdatedMany { matched, modified: changed, skipped })
    }

    /// Deletes every document a lambda matches.
    ///
    /// Each document is deleted in a version in which it matched. A document that another client
    /// changes at the same time is checked again. Not all or nothing.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`] and [`Error::DatabaseNotFound`] before anything is deleted;
    /// [`Error::PartlyDone`] when something fails after some documents were.
    pub async fn delete_many(&self, filter: impl Into<Lambda>) -> Result<DeletedMany> {
        let tally = change_many(&self.typed(), filter.into().to_text()?, Change::Delete).await?;
        Ok(DeletedMany { matched: tally.matched, deleted: tally.changed, skipped: tally.skipped })
    }
}

/// The change of each document.
#[derive(Clone)]
enum Change {
    Update(Bytes),
    /// Sets the fields that a lambda returns for each document.
    Compute(Program),
    Delete,
}

impl Change {
    /// About how many bytes the change of one document has.
    fn size(&self) -> usize {
        match self {
            Change::Update(patch) => patch.len(),
            Change::Compute(_) => COMPUTED_BYTES,
            Change::Delete => 0,
        }
    }
}

/// The counts so far.
#[derive(Default)]
struct Tally {
    matched: u64,
    changed: u64,
    skipped: SkippedDocuments,
}

impl Tally {
    fn add(&mut self, other: Tally) {
        self.matched += other.matched;
        self.changed += other.changed;
        self.skip(other.skipped);
    }

    fn skip(&mut self, more: SkippedDocuments) {
        self.skipped = merge_skipped([std::mem::take(&mut self.skipped), more].into_iter());
    }
}

#[inline(never)]
fn change_many(
    database: &Database,
    filter: String,
    change: Change,
) -> BoxFuture<'_, Result<Tally>> {
    Box::pin(async move {
        // Compiled here for the error only; the shards compile the text themselves.
        database.router().programs().compile(&filter)?;

        let filter: Arc<str> = filter.into();
        let handle = Arc::new(QueryHandle::new(database.router().clone(), database.timeout()));
        let done = database.on_every_shard(|info, shard| {
            let database = database.clone();
            let filter = filter.clone();
            let change = change.clone();
            let handle = handle.clone();
            let tally = Tally::default();
            let id = info.id;
            let deny_full_scan = info.deny_full_scan;
            let number = 0;
            let mut job = ShardJob {
                database,
                id,
                deny_full_scan,
                shard,
                filter,
                change,
                handle,
                number,
                tally,
            };
            async move {
                let ended = job.run().await;
                (job.tally, ended)
            }
        });
        done.await
    })
}

impl Database {
    /// Runs `work` on every shard at once and adds up the counts, even if some shards fail.
    async fn on_every_shard<F>(&self, work: impl Fn(&DatabaseInfo, ShardId) -> F) -> Result<Tally>
    where
        F: Future<Output = (Tally, Result<()>)> + Send + 'static,
    {
        self.check_name()?;
        let deadline = self.router().deadline(self.timeout());
        let attempts = attempts_before(self.named());
        let route = self.router().fresh_route(self.name(), deadline).await;
        route.map_err(|error| attempts.unsent(error))?;

        let done = self.router().with_route(self.name(), deadline, |route| {
            let start =
                |shard: &ShardId| (*shard, self.router().env().spawn(work(&route.info, *shard)));
            let tasks: Vec<_> = route.info.shards.iter().map(start).collect();
            async move {
                let mut tally = Tally::default();
                let mut failures = Vec::new();
                for (shard, task) in tasks {
                    let stopped = |stopped| Error::Internal {
                        reason: format!("changing shard {shard} was stopped: {stopped}"),
                        outcome: Outcome::Unknown,
                    };
                    match task.await.map_err(stopped) {
                        Ok((done, ended)) => {
                            tally.add(done);
                            failures.extend(ended.err());
                        }
                        Err(error) => failures.push(error),
                    }
                }

                // An error with an unknown outcome comes first: documents may have changed there.
                let gravest = failures.iter().position(|e| e.outcome() == Outcome::Unknown);
                let failure = failures.into_iter().nth(gravest.unwrap_or(0));
                match failure {
                    None => Ok(tally),
                    Some(error) if tally.changed == 0 => Err(error),
                    Some(error) => {
                        Err(Error::PartlyDone { changed: tally.changed, cause: Box::new(error) })
                    }
                }
            }
        });
        done.await.map_err(|error| attempts.unsent(error))
    }
}

/// The change of one shard's documents.
struct ShardJob {
    database: Database,
    id: DatabaseId,
    deny_full_scan: bool,
    shard: ShardId,
    filter: Arc<str>,
    change: Change,
    handle: Arc<QueryHandle>,
    /// The number of the last write under the caller's idempotency key.
    number: u64,
    tally: Tally,
}

/// Documents by id and version.
type Versions = Vec<(DocumentId, u64)>;

impl ShardJob {
    async fn run(&mut self) -> Result<()> {
        // Continue where an earlier call with the same idempotency key ended.
        let mut after = None;
        if self.database.named().is_some_and(crate::client::NamedRequest::is_retry) {
            let pending;
            (after, pending) = self.replay().await?;
            if !pending.is_empty() {
                let again = self.select(Among::Ids(pending)).await?;
                self.change(again.versions, after.as_ref()).await?;
            }
        }

        loop {
            let page = self.select(Among::After(after)).await?;
            for batch in page.versions.chunks(self.batch_documents()) {
                self.change(batch.to_vec(), None).await?;
            }
            match page.next {
                Some(next) => after = Some(next),
                None => return Ok(()),
            }
        }
    }

    /// How many documents one write changes at most.
    fn batch_documents(&self) -> usize {
        let options = self.database.router().options;
        let each = self.change.size() + 64;
        // The marker is an operation, too.
        (options.batch_bytes / each).min(options.batch_operations.saturating_sub(1)).max(1)
    }

    /// Changes a batch. `last` is the batch's last id, if that is not the last of `versions`.
    async fn change(&mut self, versions: Versions, last: Option<&DocumentId>) -> Result<()> {
        let last = last.or(versions.last().map(|(id, _)| id)).cloned();
        let Some(last) = last else { return Ok(()) };

        let mut versions = versions;
        let mut rounds: BTreeMap<DocumentId, u32> = BTreeMap::new();
        while !versions.is_empty() {
            let (operations, tried) = match &self.change {
                Change::Compute(lambda) => self.computed(&versions, lambda.clone()).await?,
                change => (given(change, &versions), versions.len()),
            };
            let conflicts = self.write(operations, &last).await?;
            if conflicts.is_empty() {
                break;
            }
            for (id, _) in versions.drain(..tried) {
                *rounds.entry(id).or_default() += 1;
            }

            // Leave out those that matched, but other clients changed them each time.
            versions = self.select(Among::Ids(conflicts)).await?.versions;
            let matched = versions.len();
            versions.retain(|(id, _)| rounds.get(id).is_none_or(|rounds| *rounds < MAX_ROUNDS));
            self.tally.matched += (matched - versions.len()) as u64;
        }
        Ok(())
    }

    async fn select(&mut self, among: Among) -> Result<Selection> {
        let router = self.database.router();
        let deadline = router.deadline(self.database.timeout());
        let request = ShardRequest::Select {
            database: self.id,
            handle: self.handle.number(),
            filter: self.filter.to_string(),
            among,
            deny_full_scan: self.deny_full_scan,
        };

        self.handle.begun(self.shard, Responder::Leader);
        let answer = router.ask_shard(self.shard, &request, deadline).await;
        self.handle.ended(self.shard);

        match answer? {
            ShardResponse::Selected(mut selection) => {
                self.tally.skip(std::mem::take(&mut selection.skipped));
                Ok(selection)
            }
            _ => Err(Error::unexpected_response(&format!("shard {}", self.shard))),
        }
    }

    /// Writes a batch and returns the documents that had changed since they were selected.
    async fn write(
        &mut self,
        mut operations: Vec<WriteOp>,
        last: &DocumentId,
    ) -> Result<Vec<DocumentId>> {
        let count = operations.len();
        if count == 0 {
            return Ok(Vec::new());
        }
        let named = self.database.named().is_some();
        if named {
            operations.push(marker(last.clone()));
        }

        let mut receipt = self.send(operations).await?;
        if receipt.results.len() != count + usize::from(named) {
            // Another call uses the same idempotency key at the same time.
            return Err(Error::unexpected_response(&format!("shard {}", self.shard)));
        }
        receipt.results.truncate(count);
        self.count_results(receipt)
    }

    /// Reads the documents of a batch and computes their changes, until these fill a write. Returns
    /// the operations, and how many documents at the start of the batch were tried.
    async fn computed(
        &mut self,
        versions: &Versions,
        lambda: Program,
    ) -> Result<(Vec<WriteOp>, usize)> {
        let router = self.database.router().clone();
        let mut batch = Computed::new(router.options.batch_bytes);
        while batch.tried < versions.len() && !batch.is_full() {
            let rest = &versions[batch.tried..];
            let ids: Vec<DocumentId> = rest.iter().map(|(id, _)| id.clone()).collect();
            let deadline = router.deadline(self.database.timeout());
            let documents = router.read_first((self.shard, self.id), ids, deadline).await?;

            let mut read = Vec::with_capacity(documents.len());
            for ((id, version), document) in rest.iter().zip(documents) {
                let document = document.map(|bytes| router.received(bytes)).transpose()?;
                read.push((id.clone(), *version, document));
            }
            let lambda = lambda.clone();
            batch = router.env().blocking(move || batch.with(&lambda, read)).await?;
        }

        let Computed { mut operations, tried, skipped, .. } = batch;
        operations.extend(versions[tried..].iter().map(|(id, _)| marker(id.clone())));
        self.tally.skip(skipped);
        Ok((operations, tried))
    }

    async fn send(&mut self, operations: Vec<WriteOp>) -> Result<WriteReceipt> {
        self.number += 1;
        let name = self.database.named().map(|named| (named, self.number));
        let router = self.database.router();
        let deadline = router.deadline(self.database.timeout());
        router.write(self.shard, self.id, operations, deadline, name).await
    }

    /// Counts the results of a write and returns the documents with a conflict.
    fn count_results(&mut self, receipt: WriteReceipt) -> Result<Vec<DocumentId>> {
        let mut conflicts = Vec::new();
        let mut failure = None;
        for result in receipt.results {
            match result {
                Ok(_) => {
                    self.tally.matched += 1;
                    self.tally.changed += 1;
                }
                Err(Error::VersionConflict { id, .. } | Error::DocumentNotFound { id }) => {
                    conflicts.push(id);
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(conflicts), Err)
    }

    /// Counts the results of an earlier call with the same idempotency key. Returns the id after
    /// which to continue, and the documents before it that had a conflict.
    async fn replay(&mut self) -> Result<(Option<DocumentId>, Vec<DocumentId>)> {
        let mut after = None;
        let mut pending = Vec::new();
        loop {
            let probe = self.database.router().env().document_id();
            let mut receipt = self.send(vec![marker(probe.clone())]).await?;
            let refused = receipt.results.pop().and_then(Result::err);
            let Some(Error::DocumentNotFound { id } | Error::VersionConflict { id, .. }) = refused
            else {
                return Err(Error::unexpected_response(&format!("shard {}", self.shard)));
            };
            // The refusal names this probe: no earlier call used this number.
            if id == probe {
                return Ok((after, pending));
            }
            // A probe of another retry has no result but its marker's; skip it.
            if !receipt.results.is_empty() {
                after = Some(id);
                pending = self.count_results(receipt)?;
            }
        }
    }
}

/// The changes that a lambda has computed for one write.
struct Computed {
    operations: Vec<WriteOp>,
    /// How many more bytes of patches the write takes. The last patch may be larger.
    room_bytes: usize,
    /// How many documents were looked at.
    tried: usize,
    skipped: SkippedDocuments,
}

impl Computed {
    fn new(room_bytes: usize) -> Computed {
        let skipped = SkippedDocuments::default();
        Computed { operations: Vec::new(), room_bytes, tried: 0, skipped }
    }

    fn is_full(&self) -> bool {
        self.room_bytes == 0 && self.tried > 0
    }

    /// Adds the changes of documents until the write is full. Each document comes with the version
    /// in which it matched.
    fn with(
        mut self,
        lambda: &Program,
        documents: Vec<(DocumentId, u64, Option<EncodedDocument>)>,
    ) -> Result<Computed> {
        for (id, version, document) in documents {
            if self.is_full() {
                break;
            }
            self.tried += 1;
            let Some(document) = document else { continue };
            if document.metadata()?.version != version {
                // The refusal is a conflict in the log, where a repeated call finds it (`replay`).
                self.operations.push(marker(id));
                continue;
            }

            match computed_fields(lambda, &document, &Meter::default()) {
                Ok(fields) => {
                    check_names(&fields, &document)?;
                    let patch = fields.bytes().clone();
                    self.room_bytes = self.room_bytes.saturating_sub(patch.len());
                    self.operations.push(WriteOp::Update { id, patch, if_version: Some(version) });
                }
                Err(Error::LambdaRaised { id, raised }) => {
                    self.skipped.count += 1;
                    self.skipped.first.get_or_insert((id, raised));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(self)
    }
}

/// The operations of a change that is the same for all documents.
fn given(change: &Change, versions: &Versions) -> Vec<WriteOp> {
    let operation = |(id, version): &(DocumentId, u64)| {
        let (id, if_version) = (id.clone(), Some(*version));
        match change {
            Change::Update(patch) => Some(WriteOp::Update { id, patch: patch.clone(), if_version }),
            Change::Delete => Some(WriteOp::Delete { id, if_version }),
            // `ShardJob::computed` makes these.
            Change::Compute(_) => None,
        }
    };
    versions.iter().filter_map(operation).collect()
}

/// An operation that changes nothing, since no document has version 0. Its refusal names `id`.
pub(crate) fn marker(id: DocumentId) -> WriteOp {
    WriteOp::Delete { id, if_version: Some(0) }
}
