//! Changes all documents that a lambda matches.
//!
//! ```text
//! on every shard at the same time:   progress ─► the leader makes a step ─► progress ─► ...
//! ```
//! The leader evaluates the filter and the patch, and logs each step with the progress after it.
//! The client only carries the progress to the next step. Under an idempotency key the shard keeps
//! the newest step, and answers each earlier one with it. So a retry continues there, and attempts
//! that overlap make each step once.
//!
//! Invariants:
//! 1. A document is changed at most once by a call, and only in a state in which it matched.
//! 2. A document that was deleted or no longer matches is left alone; this is not an error.
//! 3. The call succeeds only if no document is left that had a conflict.
//! 4. An error after some documents were changed says so ([`Error::PartlyDone`]).
//!
//! **Not supported:** all or nothing. Readers see some documents changed before the others.
//!
//! **See also:** `worker::write::many`, which makes the steps.

use std::sync::Arc;

use serde::Serialize;

use super::patch::Patch;
use crate::client::database::Database;
use crate::client::document::FromDocument;
use crate::client::route::combiner::Place;
use crate::client::route::map_cache::Route;
use crate::client::route::query_handle::{QueryHandle, Responder};
use crate::client::route::shard_write::WriteCall;
use crate::client::transaction::{Editing, Transaction};
use crate::codec::EncodedDocument;
use crate::format;
use crate::protocol::{
    CommitResult, Committed, Edit, Fields, ManyStep, Note, Progress, SkippedDocuments, Work,
};
use crate::query::{Arguments, Lambda, Purpose};
use crate::transport::BoxFuture;
use crate::types::{DocumentId, Error, Limits, LogIndex, Outcome, Result};

/// The result of [`Database::update_many`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdatedMany {
    /// How many documents matched. All of them were updated.
    pub matched: u64,
    /// How many documents were updated.
    pub modified: u64,
    /// The documents that [`Database::skip_errors`] has left out.
    pub skipped: SkippedDocuments,
}

/// The result of [`Database::delete_many`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletedMany {
    /// How many documents matched. All of them were deleted.
    pub matched: u64,
    /// How many documents were deleted.
    pub deleted: u64,
    /// The documents that [`Database::skip_errors`] has left out.
    pub skipped: SkippedDocuments,
}

/// The fields that an update of many documents sets.
pub enum ManyFields<'a> {
    /// The text of an object.
    Json(&'a str),
    /// An object.
    Encoded(EncodedDocument),
    /// A lambda that returns them.
    Computed(Lambda),
}

impl<T: FromDocument> Database<T> {
    /// Sets top-level fields in every document that a lambda matches; the other fields stay. The
    /// patch is a value with the fields, or a lambda that returns them for each document, as for
    /// [`Database::update_one`].
    ///
    /// Each document is updated once, in a version in which it matched. A document that another
    /// client changes at the same time is checked again. Not all or nothing: readers see some
    /// documents updated before the others. The client's timeout applies to each batch of
    /// documents.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`], [`Error::InvalidDocument`], [`Error::ReservedField`] and
    /// [`Error::DatabaseNotFound`] before anything is changed; [`Error::LambdaRaised`];
    /// [`Error::PartlyDone`] when something fails after some documents were updated.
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
    /// assert_eq!((done.matched, done.modified), (1, 1));
    /// let older = lambda("lambda d: {'age': d['age'] + 1}");
    /// assert_eq!(users.update_many("lambda d: 'age' in d", &older).await?.modified, 2);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn update_many<S: Serialize + ?Sized>(
        &self,
        filter: impl Into<Lambda>,
        patch: &S,
    ) -> Result<UpdatedMany> {
        let filter = filter.into();
        match Patch::of(patch)? {
            Patch::Fields(fields) => {
                update_many_with(self, filter, ManyFields::Encoded(fields), Vec::new()).await
            }
            Patch::Lambda(text) => self.update_many_computed(filter, text.into()).await,
        }
    }

    /// As [`Database::update_many`], with the fields as JSON text.
    ///
    /// Prefer [`Database::update_many`] with a `serde_json::Value`, which never runs as a lambda.
    ///
    /// # Errors
    ///
    /// As [`Database::update_many`].
    pub async fn update_many_json(
        &self,
        filter: impl Into<Lambda>,
        patch: &str,
    ) -> Result<UpdatedMany> {
        update_many_with(self, filter.into(), ManyFields::Json(patch), Vec::new()).await
    }

    /// As [`Database::update_many`], with a lambda whose parameters stay values.
    ///
    /// # Errors
    ///
    /// As [`Database::update_many`].
    pub async fn update_many_computed(&self, filter: Lambda, patch: Lambda) -> Result<UpdatedMany> {
        update_many_with(self, filter, ManyFields::Computed(patch), Vec::new()).await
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
        let done =
            change_many(&self.typed(), filter.into(), Edit::Delete, Arguments::default()).await?;
        Ok(DeletedMany { matched: done.changed, deleted: done.changed, skipped: done.skipped })
    }
}

/// As [`Database::update_many`]. It also removes the fields at the paths in `unset`.
///
/// # Errors
///
/// As [`Database::update_many`].
pub async fn update_many_with<T: FromDocument>(
    database: &Database<T>,
    filter: Lambda,
    fields: ManyFields<'_>,
    unset: Vec<String>,
) -> Result<UpdatedMany> {
    let mut arguments = Arguments::default();
    let given = |patch: EncodedDocument| match patch.split_id()? {
        (None, patch) => Ok(Fields::Given(patch.into_bytes())),
        _ => Err(Error::InvalidDocument { reason: "_id cannot be changed; leave it out".into() }),
    };
    let fields = match fields {
        ManyFields::Json(text) => {
            given(EncodedDocument::from_json(text.as_bytes(), &Limits::DEFAULT)?)?
        }
        ManyFields::Encoded(patch) => given(patch)?,
        ManyFields::Computed(patch) => Fields::Computed(arguments.take(Purpose::Result, patch)),
    };
    let Progress { changed, skipped, .. } =
        change_many(&database.typed(), filter, Edit::Update { fields, unset }, arguments).await?;
    Ok(UpdatedMany { matched: changed, modified: changed, skipped })
}

/// Changes the documents of all shards. Returns the sum of their counts. `arguments` has the
/// parameters of the edit.
#[inline(never)]
fn change_many(
    database: &Database,
    filter: Lambda,
    mut edit: Edit,
    mut arguments: Arguments,
) -> BoxFuture<'_, Result<Progress>> {
    Box::pin(async move {
        let router = database.router();
        let mut filter = arguments.take(Purpose::Filter, filter);
        let texts = [Some(&mut filter), None, edit.lambda_mut()];
        let bindings = &match arguments.check(router.programs(), texts, router.env().now()) {
            Ok(bindings) => bindings,
            Err(error) => return Err(database.refuse_lambdas(error).await),
        };
        database.check_name()?;
        if let Some(transaction) = database.transaction() {
            let editing = Editing::of_many(edit, bindings.clone());
            let (transaction, _turn) = transaction.long_turn().await?;
            let database = database.within(&transaction);
            return Box::pin(transaction.change_many(&database, &filter, editing)).await;
        }

        let asked = (&filter, &edit, bindings.without_now());
        let call =
            database.begin_call(&|content| content.bytes(&format::CHANGE_OF_ALL.oldest(&asked)));
        let route = router.fresh_route(database.name(), call.deadline).await;
        route.map_err(|error| call.unsent(error))?;

        let handle = Arc::new(QueryHandle::new(router.clone(), database.timeout()));
        let (filter, edit, handle) = (&filter, &edit, &handle);
        let change = |route: Arc<Route>| async move {
            router.check_key(&route, call).await?;
            handle.direct_to(route.info.id);
            let step = ManyStep {
                handle: handle.number(),
                filter: filter.clone(),
                edit: edit.clone(),
                bindings: bindings.clone(),
                deny_full_scan: route.info.deny_full_scan,
                skips_errors: database.skips_errors(),
                max_documents: u32::try_from(router.options.batch_operations).unwrap_or(u32::MAX),
                progress: Progress::default(),
            };
            on_every_shard(database, &route, call, &step, handle).await
        };
        database.write_routed(call, change).await
    })
}

/// Runs the steps of every shard at the same time, and adds up the counts, even if some fail.
async fn on_every_shard(
    database: &Database,
    route: &Route,
    call: WriteCall,
    step: &ManyStep,
    handle: &Arc<QueryHandle>,
) -> Result<Progress> {
    let start = |shard| {
        let place = (shard, route.info.id);
        let mut job =
            ShardJob { database: database.with_id(route.info.id), place, call, step: step.clone() };
        // If the caller gives up, the handle stops the shards that are still searching.
        let handle = handle.clone();
        let work = async move {
            handle.begun(shard, Responder::Leader);
            let ended = job.run().await;
            if ended.is_ok() {
                handle.ended(shard);
            }
            (job.step.progress, ended)
        };
        (shard, database.router().env().spawn(work))
    };
    let tasks: Vec<_> = route.info.shards.iter().copied().map(start).collect();

    let mut sum = Progress::default();
    let mut failures = Vec::new();
    for (shard, task) in tasks {
        match task.await {
            Ok((progress, ended)) => {
                sum.changed += progress.changed;
                sum.skipped.add(progress.skipped);
                failures.extend(ended.err());
            }
            Err(stopped) => failures.push(Error::Internal {
                reason: format!("changing shard {shard} was stopped: {stopped}"),
                outcome: Outcome::Unknown,
            }),
        }
    }

    // An error with an unknown outcome comes first: documents may have changed there.
    // And the call begins again after a resharding only if that is its only failure.
    let gravest = failures.iter().position(|error| error.outcome() == Outcome::Unknown);
    let gravest = gravest.or_else(|| failures.iter().position(|error| !error.is_resharded()));
    match failures.into_iter().nth(gravest.unwrap_or(0)) {
        None => Ok(sum),
        Some(error) if sum.changed == 0 => Err(error),
        Some(error) => Err(Error::PartlyDone { changed: sum.changed, cause: Box::new(error) }),
    }
}

/// The change of one shard's documents.
struct ShardJob {
    database: Database,
    place: Place,
    call: WriteCall,
    /// The next step.
    step: ManyStep,
}

impl ShardJob {
    async fn run(&mut self) -> Result<()> {
        let router = self.database.router().clone();
        let mut last_entry = LogIndex(0);
        loop {
            let before = &self.step.progress;
            let write = router.begin_write(self.place, self.call, before.steps + 1);
            let answer =
                write.following(last_entry).commit(Work::Many(Box::new(self.step.clone()))).await;
            let committed = match (answer, before.again.first()) {
                (Ok(committed), _) => committed,
                (Err(error), Some(busy)) => return Err(while_busy(error, busy)),
                (Err(error), None) => return Err(error),
            };

            last_entry = committed.index;
            // An earlier attempt may have failed at a document that was repaired since.
            let is_second_chance = self.call.idempotency_key.is_some() && before.steps == 0;
            let (mut progress, unclaimed) = progress_after(committed, is_second_chance)?;
            if !unclaimed.is_empty() {
                match Box::pin(self.change_with_claims(&unclaimed, progress.steps)).await {
                    Ok(Progress { changed, skipped, .. }) => {
                        progress.changed += changed;
                        progress.skipped.add(skipped);
                    }
                    Err(error) => progress.failure = Some(error),
                }
            }
            let failure = progress.failure.take();
            let is_stuck = progress.changed == before.changed
                && !before.again.is_empty()
                && progress.again.len() >= before.again.len();
            let is_done = progress.is_searched && progress.again.is_empty();
            self.step.progress = progress;
            if failure.is_some() || is_done {
                return failure.map_or(Ok(()), Err);
            }
            if !is_stuck {
                self.renew_deadline();
            }
        }
    }

    /// Changes the documents of a step that gain unique values, in one transaction.
    async fn change_with_claims(&self, ids: &[DocumentId], step: u64) -> Result<Progress> {
        let ManyStep { filter, edit, bindings, .. } = &self.step;
        let change = |database: Database, transaction: Transaction| async move {
            let editing = Editing::of_many(edit.clone(), bindings.clone());
            transaction.change_among(&database, (ids, filter), editing).await
        };
        let number = Some([self.place.0.0.into(), step]);
        self.database.write_atomically(self.call, number, change).await
    }

    /// Gives the call its whole timeout again, because it has made progress.
    fn renew_deadline(&mut self) {
        self.call = self.call.until(self.database.router().deadline(self.database.timeout()));
    }
}

/// The progress after a step, with the results of its commits. With `is_second_chance`, a step
/// whose plan has failed is made again. Also returns the documents that need claims.
fn progress_after(
    committed: Committed,
    is_second_chance: bool,
) -> Result<(Progress, Vec<DocumentId>)> {
    let mut unclaimed = Vec::new();
    let Note::Many(mut progress) = committed.memo.note else {
        return Err(Error::unexpected_response("a shard"));
    };
    if is_second_chance {
        progress.failure = None;
    }
    for result in committed.results {
        match result {
            CommitResult::Applied { .. } => progress.changed += 1,
            CommitResult::Conflict(id) => progress.again.push(id),
            CommitResult::Refused(error) => drop(progress.failure.get_or_insert(error)),
            CommitResult::Unclaimed(id) => unclaimed.push(id),
        }
    }
    Ok((*progress, unclaimed))
}

/// The same error, which names a document that is left because other writes kept changing it.
fn while_busy(error: Error, busy: &DocumentId) -> Error {
    match error.without_fence() {
        Error::Unavailable { what, reason, outcome } => {
            let reason = format!("{reason}; document '{busy}' is left, which others keep changing");
            Error::Unavailable { what, reason, outcome }
        }
        error => error,
    }
}
