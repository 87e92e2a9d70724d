//! Answers `Write` and `Change`, with which clients before release 0.1.2 write.
//!
//! They get answers and errors in the forms that they can decode. Such a client finds the document
//! of an earlier change by a *marker*: a last result that is a refusal and names the document.

use std::time::Duration;

use super::Core;
use super::changes::ChangeRequest;
use super::commits::{Received, answered, check_count, check_restored};
use super::service::Answer;
use crate::codec::EncodedDocument;
use crate::protocol::{
    ChangeOutcome, ChangedDocument, CommitResult, Committed, Kept, Note, Returned, ShardResponse,
    Target, WriteOp, WriteReceipt, Written,
};
use crate::raft::Group;
use crate::shard::{Command, Shard, check_sent};
use crate::types::{DatabaseId, DocumentId, Error, Result, validate_document_id};

impl Core {
    /// Answers a `ShardRequest::Write`.
    pub(super) async fn write_operations(
        &self,
        replica: &Group<Shard>,
        Received { shard, database, request, .. }: Received,
        operations: Vec<WriteOp>,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        let applied = if let Err(refusal) = check_operations(&operations) {
            replica.answered_in_scope(Some(request), refusal, timeout).await?
        } else {
            let held =
                self.wait_queues.on((shard, database), operations.iter().filter_map(WriteOp::id));
            let timeout = held.pass(&self.env, timeout).await;
            let command = Command::Write { database, operations };
            replica.propose_checked(Some(request), command, timeout).await?
        };
        let mut receipt = match answered(applied)? {
            ShardResponse::Committed(committed) => receipt(*committed)?,
            ShardResponse::Written(receipt) => receipt,
            other => return Ok(other),
        };
        receipt.results = receipt.results.into_iter().map(|it| it.map_err(in_old_form)).collect();
        Ok(ShardResponse::Written(receipt))
    }
}

/// The same refusal, as an error that an old client can decode.
fn in_old_form(error: Error) -> Error {
    match error {
        Error::RuleViolated { .. } => Error::InvalidDocument { reason: error.to_string() },
        error => error,
    }
}

/// Checks a write before it is proposed. This replica relies on that when it applies the write.
fn check_operations(operations: &[WriteOp]) -> Result<()> {
    check_count(operations.len())?;
    for operation in operations {
        operation.id().map_or(Ok(()), |id| validate_document_id(id.as_str()))?;
        check_restored(operation)?;
        let Some(body) = operation.fields() else { continue };
        check_sent(body)?;
        EncodedDocument::check(body)?;
    }
    Ok(())
}

/// What an old client expects for a request id whose first attempt became commits.
fn receipt(committed: Committed) -> Result<WriteReceipt> {
    let last = match &committed.memo.note {
        Note::None | Note::Ids(_) => None,
        Note::Change { id, .. } => Some(Error::DocumentNotFound { id: id.clone() }),
        Note::Refused(error) => {
            let results = vec![Err(error.clone())];
            return Ok(WriteReceipt { results, ..committed.into_receipt() });
        }
        Note::NoMatch | Note::Chosen(_) | Note::Many(_) | Note::Unused => {
            return Err(begun_by_newer_client());
        }
    };
    let mut receipt = committed.into_receipt();
    receipt.results.extend(last.map(Err));
    Ok(receipt)
}

fn begun_by_newer_client() -> Error {
    let what = "repeating this request".into();
    let reason = "a client of a later release has begun it; repeat it with such a client".into();
    Error::NotReady { what, reason }.unsettled()
}

/// The answer to a `ShardRequest::Change`.
pub(super) fn changed(
    replica: &Group<Shard>,
    request: &ChangeRequest,
    answer: ShardResponse,
) -> Result<ShardResponse> {
    let outcome = match answer {
        ShardResponse::Committed(committed) => outcome_of_commit(*committed),
        ShardResponse::Written(receipt) => outcome_of_write(replica, request, receipt),
        _ => Err(Error::unexpected_response("a shard")),
    };
    outcome.map(ShardResponse::Changed).map_err(in_old_form)
}

fn outcome_of_commit(committed: Committed) -> Result<ChangeOutcome> {
    let Committed { term, index, mut results, memo, document } = committed;
    match (memo.note, results.pop()) {
        (Note::Refused(error), _) | (_, Some(CommitResult::Refused(error))) => Err(error),
        (_, Some(CommitResult::Unclaimed(_))) => Err(Error::unclaimed()),
        (Note::Change { id, .. }, Some(CommitResult::Applied { version })) => {
            let document = match document {
                Kept::Nothing => None,
                Kept::Document(document) => Some(document),
                Kept::TooLarge { .. } => return Err(Error::ContentLost { id, version }),
            };
            Ok(ChangeOutcome::Changed(ChangedDocument { id, version, term, index, document }))
        }
        _ => Err(begun_by_newer_client()),
    }
}

/// The outcome of a first attempt that a leader before release 0.1.2 has written.
fn outcome_of_write(
    replica: &Group<Shard>,
    ChangeRequest { write, change, .. }: &ChangeRequest,
    WriteReceipt { term, index, results }: WriteReceipt,
) -> Result<ChangeOutcome> {
    let mut results = results.into_iter();
    let version = match results.next().ok_or_else(|| Error::unexpected_response("a shard"))? {
        Ok(Written { version }) => version,
        Err(
            Error::VersionConflict { .. }
            | Error::DocumentNotFound { .. }
            | Error::DocumentExists { .. },
        ) => return Ok(ChangeOutcome::Conflict),
        Err(error) => return Err(error),
    };
    let id = match (&change.target, results.next()) {
        (Target::Id(id), _) => id.clone(),
        (_, Some(Err(Error::VersionConflict { id, .. } | Error::DocumentNotFound { id }))) => id,
        _ => return Err(Error::unexpected_response("a shard")),
    };

    let document = match change.returned {
        Returned::Nothing => None,
        returned => Some(still_stored(replica, write.database, (&id, version), returned)?),
    };
    let document = document.map(|document| document.detached().bytes().clone());
    Ok(ChangeOutcome::Changed(ChangedDocument { id, version, term, index, document }))
}

/// The document that an earlier attempt has written, if it was not changed since.
fn still_stored(
    replica: &Group<Shard>,
    database: DatabaseId,
    (id, version): (&DocumentId, u64),
    returned: Returned,
) -> Result<EncodedDocument> {
    let stored = replica.whole_state().and_then(|state| state.database(database)?.get(id));
    let is_same = |stored: &EncodedDocument| {
        returned == Returned::New && stored.metadata().is_ok_and(|found| found.version == version)
    };
    let stored = stored.ok().flatten().filter(is_same);
    stored.ok_or_else(|| Error::ContentLost { id: id.clone(), version })
}
