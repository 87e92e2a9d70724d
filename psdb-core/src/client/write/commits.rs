//! Sends commits that the client has made itself: insertions, given fields, deletions.
//!
//! Invariant: a call has the same result with others as alone. So a commit shares a request only
//! with commits that a shard would refuse for the same reasons.

use std::sync::Arc;

use crate::client::NamedRequest;
use crate::client::route::combiner::{Call, Place};
use crate::client::route::receipt::Updated;
use crate::client::route::router::{Router, RouterCore};
use crate::client::route::shard_write::WriteCall;
use crate::codec::EncodedDocument;
use crate::protocol::{Commit, Note, Work, WriteOp, WriteReceipt, Written};
use crate::transport::{BoxFuture, SmallWork};
use crate::types::{DocumentId, Error, Result};

/// Commits for one shard. They share a log entry, and each succeeds or fails by itself.
pub(crate) struct Batch {
    pub(crate) commits: Vec<Commit>,
    /// Which batch of its call this is for the shard, from 1.
    pub(crate) number: u64,
    /// Whether a retry may have other ids, because the client has generated them.
    pub(crate) keeps_ids: bool,
}

impl Batch {
    /// The only batch of a call.
    pub(crate) fn only(commits: Vec<Commit>) -> Batch {
        Batch { commits, number: 1, keeps_ids: false }
    }
}

/// The results of a batch.
pub(crate) struct BatchResults {
    pub(crate) receipt: WriteReceipt,
    /// The ids of the first attempt, if the batch keeps them.
    pub(crate) ids: Vec<DocumentId>,
}

impl RouterCore {
    /// Writes a batch, and applies it once.
    #[inline(never)]
    pub(crate) fn write_batch(
        &self,
        place: Place,
        Batch { commits, number, keeps_ids }: Batch,
        call: WriteCall,
    ) -> BoxFuture<'_, Result<BatchResults>> {
        Box::pin(async move {
            let mut write = self.begin_write(place, call, number);
            write.may_repeat = call
                .idempotency_key
                .is_some_and(|idempotency_key| idempotency_key.makes_ids_of(&commits));
            let copy = if write.may_repeat { commits.clone() } else { Vec::new() };

            let mut done = write.commit(Work::Commits { commits, keeps_ids }).await?;
            let ids = match std::mem::take(&mut done.memo.note) {
                Note::Ids(kept) => kept,
                _ => Vec::new(),
            };
            let mut receipt = done.into_receipt();

            // A former shard may have forgotten the first attempt, too.
            let is_retry = call.idempotency_key.is_some_and(NamedRequest::is_retry);
            if write.is_repeated || write.may_repeat && is_retry && self.was_resharded(place.1) {
                Box::pin(self.judge_existing(place, &copy, &mut receipt.results, call.deadline))
                    .await;
            }
            Ok(BatchResults { receipt, ids })
        })
    }

    /// Writes the batches of a call with an idempotency key, each with a label of the caller.
    ///
    /// After a failure the others get the same error. Another write may have the key, and a shard
    /// notices that only for the batches which that write had too.
    pub(crate) async fn write_in_order<L>(
        &self,
        place: Place,
        batches: Vec<(L, Batch)>,
        call: WriteCall,
    ) -> Vec<(L, Result<BatchResults>)> {
        let mut answers: Vec<(L, Result<BatchResults>)> = Vec::with_capacity(batches.len());
        for (label, batch) in batches {
            let failure = answers.last().and_then(|(_, answer)| answer.as_ref().err()).cloned();
            let answer = match failure {
                Some(error) => Err(error),
                None => self.write_batch(place, batch, call).await,
            };
            answers.push((label, answer));
        }
        answers
    }
}

impl Router {
    /// Applies one commit, together with those of other callers if this client is busy.
    pub(crate) async fn write_single(
        &self,
        place: Place,
        commit: Commit,
        call: WriteCall,
    ) -> Result<Updated> {
        let core = self.core();
        let send = move |commits, deadline| write(core, place, commits, call.until(deadline));
        let is_valid = |body: &bytes::Bytes| EncodedDocument::check(body).is_ok();
        let combiner = match &commit.mutations[..] {
            // An idempotency key is the id of a whole request.
            _ if call.idempotency_key.is_some() => None,
            [WriteOp::Delete { .. }] => Some(&self.combiners.deletions),
            [mutation] if mutation.fields().is_some_and(is_valid) => Some(&self.combiners.writes),
            _ => None,
        };

        let deadline = call.deadline;
        let Some(combiner) = combiner else {
            let alone = send(vec![commit], deadline).await?.pop();
            return alone.ok_or_else(|| Error::unexpected_response("a shard"))?;
        };
        let bytes = commit.size_bytes();
        combiner.call(Call { place, request: commit, bytes, deadline }, send).await?
    }
}

async fn write(
    router: Arc<RouterCore>,
    place @ (shard, database): Place,
    commits: Vec<Commit>,
    call: WriteCall,
) -> Result<Vec<Result<Updated>>> {
    let at_once = router.commit_at_once((shard, &call), SmallWork::Commits(database, &commits));
    let WriteReceipt { term, index, results } = match at_once.await {
        Some(committed) => committed?.into_receipt(),
        None => router.write_batch(place, Batch::only(commits), call).await?.receipt,
    };
    let updated = |Written { version }| Updated { version, shard, term, index };
    Ok(results.into_iter().map(|result| result.map(updated)).collect())
}
