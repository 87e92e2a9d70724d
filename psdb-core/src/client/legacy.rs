//! The writes of release 0.1.1, in the client. The release after 0.1.2 can delete this file.
//!
//! A call comes here if its shard has no commits yet, or if an old client has begun it under the
//! same idempotency key. It then has the guarantees of 0.1.1: its only condition is the version.
//!
//! Old writes have no memo. A retry finds out what has happened with *markers*: deletions of
//! version 0, which change nothing, and whose refusal names a document.
//!
//! 1. A batch of `update_many` with a key ends with a marker for its last id. So does the change of
//!    a claim, for its document.
//! 2. The writes of a key are numbered. A retry sends markers of new ids under the numbers 1, 2,
//!    3 ... For a number that was used, the shard returns the answer that it gave then.
//!
//! **See also:** `worker::legacy` for the worker's half.

use std::time::Duration;

use bytes::Bytes;

use super::route::combiner::Place;
use super::route::idempotency::NamedRequest;
use super::route::receipt::Updated;
use super::route::router::{Router, RouterCore};
use super::route::shard_write::{ShardWrite, WriteCall};
use super::route::single::read;
use super::write::change::Changed;
use super::write::claim::Claim;
use super::write::many::{ShardJob, while_busy};
use crate::codec::EncodedDocument;
use crate::env::Instant;
use crate::protocol::{
    Among, ChangeOutcome, ChangedDocument, Commit, DocumentChange, Edit, Fields, ManyStep,
    Returned, Selection, ShardRequest, ShardResponse, SkippedDocuments, WriteOp, WriteReceipt,
};
use crate::query::{Meter, Program, check_names, computed_fields};
use crate::sorted::SortedMap;
use crate::transport::{BoxFuture, Found};
use crate::types::{DocumentId, Error, Outcome, Result, ShardId};

/// How long a new cluster of 0.1.1 may refuse what needs a level. Its nodes do not wait for that.
pub(super) const UPGRADE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before it is asked again.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The assumed size of a computed change. It limits how many documents a batch has.
const COMPUTED_BYTES: usize = 32 << 10;

/// Whether a shard that cannot tell its level knows names in quotes. The question is a request that
/// a node of 0.1.0 refuses.
pub(super) async fn has_quoted_names(
    router: &RouterCore,
    shard: ShardId,
    deadline: Instant,
) -> Result<bool> {
    let request = Box::new(ShardRequest::ReadIndex);
    let question = ShardRequest::Stale { max_age: Duration::from_hours(24), request };
    let patience = deadline.min(router.deadline(UPGRADE_TIMEOUT / 2));
    loop {
        match router.ask_leader(shard, &question, deadline).await {
            Ok(_) => return Ok(true),
            Err(Error::InvalidRequest { .. }) => return Ok(false),
            Err(Error::NotReady { .. }) if !router.has_passed(patience) => {
                router.env().sleep(CHECK_INTERVAL).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Sends the mutations of commits, each of which has one. Their conditions are left out.
#[inline(never)]
pub(super) fn write<'a>(
    router: &'a RouterCore,
    write: &'a mut ShardWrite<'_>,
    (_, database): Place,
    commits: Vec<Commit>,
    call: WriteCall,
) -> BoxFuture<'a, Result<WriteReceipt>> {
    Box::pin(async move {
        let operations: Vec<_> = commits.into_iter().flat_map(|commit| commit.mutations).collect();
        let restores = operations.iter().any(WriteOp::is_restore);
        let patience = router.deadline(UPGRADE_TIMEOUT.min(router.time_left(call.deadline) / 2));
        loop {
            let (request, operations) = (write.id(), operations.clone());
            match write.send(ShardRequest::Write { request, database, operations }).await {
                Ok(ShardResponse::Written(receipt)) => return Ok(receipt),
                Ok(_) => return Err(write.unexpected()),
                Err(Error::NotReady { .. }) if restores && !router.has_passed(patience) => {
                    router.env().sleep(CHECK_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
    })
}

/// Sends operations as the write `number` of a call.
async fn write_numbered(
    router: &RouterCore,
    place: Place,
    operations: Vec<WriteOp>,
    (call, number): (WriteCall, u64),
) -> Result<WriteReceipt> {
    let commits = operations.into_iter().map(Commit::of).collect();
    write(router, &mut router.begin_write(place, call, number), place, commits, call).await
}

/// An operation that changes nothing, since no document has version 0. Its refusal names `id`.
fn marker(id: DocumentId) -> WriteOp {
    WriteOp::Delete { id, if_version: Some(0) }
}

/// The document that the refusal of a marker names.
fn marked(refusal: &Error) -> Option<&DocumentId> {
    match refusal {
        Error::DocumentNotFound { id } | Error::VersionConflict { id, .. } => Some(id),
        _ => None,
    }
}

/// Sends a change to one shard, again after every conflict. `used` is how many numbers of the
/// idempotency key were used for this shard.
#[inline(never)]
pub(super) fn change<'a>(
    router: &'a RouterCore,
    place @ (shard, _): Place,
    change: &'a DocumentChange,
    call: WriteCall,
    mut used: u64,
) -> BoxFuture<'a, Result<Option<Changed>>> {
    Box::pin(async move {
        loop {
            used += 1;
            match change_once(router, place, change, (call, used)).await? {
                ChangeOutcome::Changed(ChangedDocument {
                    version, term, index, document, ..
                }) => {
                    let updated = Updated { version, shard, term, index };
                    return Ok(Some(Changed { updated, document }));
                }
                ChangeOutcome::NoMatch => return Ok(None),
                ChangeOutcome::Conflict if router.has_passed(call.deadline) => {
                    return Err(call.unsent(busy(shard)));
                }
                ChangeOutcome::Conflict => {}
            }
        }
    })
}

/// Sends a change under one request id, until it has an outcome.
async fn change_once(
    router: &RouterCore,
    place @ (_, database): Place,
    change: &DocumentChange,
    (call, number): (WriteCall, u64),
) -> Result<ChangeOutcome> {
    let mut write = router.begin_write(place, call, number);
    loop {
        let request = write.id();
        match write.send(ShardRequest::Change { request, database, change: change.clone() }).await {
            // The log has nothing of this request. So a late message could still change a document
            // that matches then. A marker takes the request id, and the next answer holds.
            Ok(ShardResponse::Changed(ChangeOutcome::NoMatch)) if write.may_arrive => {
                let operations = vec![marker(router.env().document_id())];
                write.send(ShardRequest::Write { request, database, operations }).await?;
            }
            Ok(ShardResponse::Changed(outcome)) => return Ok(outcome),
            Ok(_) => return Err(write.unexpected()),
            Err(refusal @ Error::InvalidRequest { .. }) => {
                let knows_changes = has_quoted_names(router, place.0, call.deadline).await;
                return Err(if knows_changes == Ok(false) { first_release() } else { refusal });
            }
            Err(error) => return Err(error),
        }
    }
}

fn first_release() -> Error {
    Error::NotReady {
        what: "a change that the database computes".into(),
        reason: "the shard's leader is of an earlier release; upgrade all workers first".into(),
    }
}

fn busy(shard: ShardId) -> Error {
    Error::Unavailable {
        what: format!("shard {shard}"),
        reason: "other writes changed the document at each attempt".into(),
        outcome: Outcome::NotApplied,
    }
}

/// Whether a claim has to be made here, because a shard has no commits.
pub(super) async fn has_claim(claim: &Claim<'_>) -> Result<bool> {
    for shard in &claim.route.info.shards {
        if !claim.database.router().has_commits(*shard, claim.call).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Changes the first document that a lambda matches.
#[inline(never)]
pub(super) fn claim<'a>(claim: &'a Claim<'_>) -> BoxFuture<'a, Result<Option<Bytes>>> {
    Box::pin(async move {
        let (router, info, call) = (claim.database.router(), &claim.route.info, claim.call);

        let is_new = || claim.bindings.has_new_lambda(claim.change.lambdas());
        let required = router.require_functions(is_new, &info.shards, call.deadline).await;
        required.map_err(|error| call.unsent(error))?;
        let filled =
            claim.change.with_constants(claim.bindings).map_err(|error| call.unsent(error))?;

        // An earlier attempt may have changed a document on any shard.
        let mut used = SortedMap::new();
        let is_retry = call.named.is_some_and(NamedRequest::is_retry);
        for shard in info.shards.iter().filter(|_| is_retry) {
            for number in 1.. {
                let probe = router.env().document_id();
                let operations = vec![marker(probe.clone())];
                let sent = write_numbered(router, (*shard, info.id), operations, (call, number));
                match &sent.await?.results[..] {
                    [Ok(written), Err(last)] if let Some(id) = marked(last) => {
                        return claimed_before(claim, id, written.version).await.map(Some);
                    }
                    [Err(only)] if marked(only) == Some(&probe) => {
                        used.insert(*shard, number);
                        break;
                    }
                    // A conflict, or a marker of another attempt.
                    _ => {}
                }
            }
        }

        // If other callers took the last match of a shard, another shard may have more.
        while let Some(shard) = claim.first_shard().await? {
            let used = used.get(&shard).copied().unwrap_or_default();
            if let Some(changed) = change(router, (shard, info.id), &filled, call, used).await? {
                return changed
                    .document
                    .map(Some)
                    .ok_or_else(|| Error::unexpected_response("a shard"));
            }
        }
        Ok(None)
    })
}

/// The document that an earlier attempt has changed, if it is still the same.
async fn claimed_before(claim: &Claim<'_>, id: &DocumentId, version: u64) -> Result<Bytes> {
    let found = claim.database.get(id).await.map_err(Error::unsettled)?;
    match found.filter(|found| found.version() == version) {
        Some(found) if claim.change.returned == Returned::New => {
            Ok(found.encoded().bytes().clone())
        }
        _ => Err(Error::ContentLost { id: id.clone(), version }),
    }
}

/// Changes the documents of one shard: selects ids and versions, and sends writes that require
/// these versions. A lambda as the patch runs in this client.
#[inline(never)]
pub(super) fn change_many(job: &mut ShardJob) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let ManyStep { filter, edit, bindings, .. } = &mut job.step;
        let filled = std::mem::take(bindings).put_into([Some(filter), None, edit.lambda_mut()]);
        filled.map_err(|error| job.call.unsent(error))?;

        let database = job.database.clone();
        OldJob { job, router: database.router(), number: 0 }.run().await
    })
}

/// Documents by id and version.
type Versions = Vec<(DocumentId, u64)>;

struct OldJob<'a> {
    job: &'a mut ShardJob,
    router: &'a Router,
    /// The number of the last write under the idempotency key.
    number: u64,
}

impl OldJob<'_> {
    async fn run(&mut self) -> Result<()> {
        // Continue where an earlier call with the same idempotency key ended.
        let mut after = None;
        if self.job.call.named.is_some_and(NamedRequest::is_retry) {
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
        let each = match &self.job.step.edit {
            Edit::Update { fields: Fields::Given(patch), .. } => patch.len(),
            Edit::Delete => 0,
            _ => COMPUTED_BYTES,
        };
        // The marker is an operation, too.
        let options = self.router.options;
        (options.batch_bytes / (each + 64)).min(options.batch_operations.saturating_sub(1)).max(1)
    }

    /// Changes a batch. `last` is the batch's last id, if that is not the last of `versions`.
    async fn change(&mut self, mut versions: Versions, last: Option<&DocumentId>) -> Result<()> {
        let Some(last) = last.or(versions.last().map(|(id, _)| id)).cloned() else { return Ok(()) };
        let mut patience = self.router.deadline(self.job.database.timeout());
        while let Some((first, _)) = versions.first() {
            if self.router.has_passed(patience) {
                return Err(self.job.call.unsent(while_busy(busy(self.job.place.0), first)));
            }
            let operations = self.operations(&versions).await?;
            let conflicts = self.write(operations, &last).await?;
            if conflicts.is_empty() {
                break;
            }
            if conflicts.len() < versions.len() {
                patience = self.router.deadline(self.job.database.timeout());
            }
            versions = self.select(Among::Ids(conflicts)).await?.versions;
        }
        Ok(())
    }

    async fn select(&mut self, among: Among) -> Result<Selection> {
        self.job.renew_deadline();
        let ShardJob { place: (shard, database), call, step, .. } = &mut *self.job;
        let request = ShardRequest::Select {
            database: *database,
            handle: step.handle,
            filter: step.filter.clone(),
            among,
            deny_full_scan: step.deny_full_scan,
        };

        let answer = self.router.ask_shard(*shard, &request, call.deadline).await;

        let ShardResponse::Selected(mut selection) = answer.map_err(|error| call.unsent(error))?
        else {
            return Err(Error::unexpected_response(&format!("shard {shard}")));
        };
        step.progress.skipped.add(std::mem::take(&mut selection.skipped));
        Ok(selection)
    }

    /// The operations for a batch. If computed ones fill the write, the other documents get
    /// markers, and so they are selected again.
    async fn operations(&mut self, versions: &Versions) -> Result<Vec<WriteOp>> {
        let Some(lambda) = self.job.step.edit.lambda() else {
            let operation = |(id, version): &(DocumentId, u64)| {
                let (id, if_version) = (id.clone(), Some(*version));
                match &self.job.step.edit {
                    Edit::Update { fields: Fields::Given(patch), .. } => {
                        WriteOp::Update { id, patch: patch.clone(), if_version }
                    }
                    _ => WriteOp::Delete { id, if_version },
                }
            };
            return Ok(versions.iter().map(operation).collect());
        };

        let router = self.router;
        let lambda = router.programs().compile(lambda)?;
        let mut batch = Computed::new(router.options.batch_bytes);
        while batch.tried < versions.len() && !batch.is_full() {
            let rest = &versions[batch.tried..];
            let ids: Vec<DocumentId> = rest.iter().map(|(id, _)| id.clone()).collect();
            self.job.renew_deadline();
            let documents = read_first(router, self.job.place, ids, self.job.call.deadline).await;
            let documents = documents.map_err(|error| self.job.call.unsent(error))?;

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
        self.job.step.progress.skipped.add(skipped);
        Ok(operations)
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
        let is_named = self.job.call.named.is_some();
        if is_named {
            operations.push(marker(last.clone()));
        }

        let mut receipt = self.send(operations).await?;
        if receipt.results.len() != count + usize::from(is_named) {
            // Another call uses the same idempotency key at the same time.
            return Err(Error::unexpected_response("a shard"));
        }
        receipt.results.truncate(count);
        self.count_results(receipt)
    }

    async fn send(&mut self, operations: Vec<WriteOp>) -> Result<WriteReceipt> {
        self.number += 1;
        self.job.renew_deadline();
        write_numbered(self.router, self.job.place, operations, (self.job.call, self.number)).await
    }

    /// Counts the results of a write and returns the documents with a conflict.
    fn count_results(&mut self, receipt: WriteReceipt) -> Result<Vec<DocumentId>> {
        let mut conflicts = Vec::new();
        let mut failure = None;
        for result in receipt.results {
            match result {
                Ok(_) => self.job.step.progress.changed += 1,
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
            let probe = self.router.env().document_id();
            let mut receipt = self.send(vec![marker(probe.clone())]).await?;
            let refused = receipt.results.pop().and_then(Result::err);
            let id = refused.as_ref().and_then(marked);
            let id = id.ok_or_else(|| Error::unexpected_response("a shard"))?;
            // The refusal names this marker: no earlier call used this number.
            if *id == probe {
                return Ok((after, pending));
            }
            // The marker of another retry has no other results; skip it.
            if !receipt.results.is_empty() {
                after = Some(id.clone());
                pending = self.count_results(receipt)?;
            }
        }
    }
}

/// Reads the first of these documents: at least one, and about 1 MiB.
async fn read_first(
    router: &Router,
    place: Place,
    ids: Vec<DocumentId>,
    deadline: Instant,
) -> Result<Vec<Found>> {
    let Some(first) = ids.first().cloned() else { return Ok(Vec::new()) };
    let answers = read(router.core(), place, ids, deadline).await?;
    let found: Vec<Found> = answers.into_iter().map_while(|answer| answer).collect();
    if found.is_empty() {
        return Ok(vec![router.read_single(place, &first, deadline).await?]);
    }
    Ok(found)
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
