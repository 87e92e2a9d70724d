//! The writes of release 0.1.1, on a worker. The release after 0.1.2 can delete this file.
//!
//! | | has | so |
//! |---|---|---|
//! | an old client | `Write` and `Change` | it gets answers in the old form, at any level |
//! | a group below level 4 | no commits | planned changes become `Command::Write` |
//!
//! `Command::Write` has no conditions besides the version, and no memo. Two kinds of operations
//! that are meant to do nothing take their place:
//!
//! - Changes of one document in one entry require the versions 7, 8, 9. If another write comes
//!   first, the first one is refused, but the second would fit. So the entry begins with a *guard*:
//!   changes without fields for the versions 8 and 9, which then raise the version above all.
//! - A change that has searched for its document ends with a *marker*: a deletion of version 0. Its
//!   refusal names the document for a retry.
//!
//! **See also:** `client::legacy` for the client's half.

use std::time::Duration;

use bytes::Bytes;

use super::Core;
use super::changes::ChangeRequest;
use super::commits::{Received, answered, check_count, check_restored};
use super::service::Answer;
use crate::codec::EncodedDocument;
use crate::protocol::{
    ChangeOutcome, ChangedDocument, CommitResult, Committed, Kept, Note, Returned, ShardResponse,
    Target, WriteOp, WriteReceipt, Written,
};
use crate::raft::{Group, ScopedId};
use crate::shard::{Command, Planned, Shard, check_sent, with_times};
use crate::sorted::SortedMap;
use crate::types::{
    DatabaseId, DocumentId, Error, Feature, Limits, Result, Timestamp, Value, validate_document_id,
};

impl Core {
    /// Answers a `ShardRequest::Write`.
    pub(super) async fn write_operations(
        &self,
        replica: &Group<Shard>,
        Received { shard, database, request, .. }: Received,
        operations: Vec<WriteOp>,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        if operations.iter().any(WriteOp::is_restore) {
            replica.require(Feature::Restore, timeout).await?;
        }
        let applied = if let Err(refusal) = check_operations(replica, &operations) {
            replica.answered_in_scope(Some(request), refusal, timeout).await?
        } else {
            let held = self.holds.on((shard, database), operations.iter().filter_map(WriteOp::id));
            let timeout = held.pass(&self.env, timeout).await;
            let command = Command::Write { database, operations };
            replica.propose_checked(Some(request), &command, timeout).await?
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
fn check_operations(replica: &Group<Shard>, operations: &[WriteOp]) -> Result<()> {
    check_count(operations.len())?;
    for operation in operations {
        operation.id().map_or(Ok(()), |id| validate_document_id(id.as_str()))?;
        check_restored(operation)?;
        let Some(body) = operation.fields() else { continue };
        check_size(replica, body)?;
        EncodedDocument::check(body)?;
    }
    Ok(())
}

/// Checks the size of encoded fields. The messages of old replicas have less room.
pub(super) fn check_size(replica: &Group<Shard>, body: &Bytes) -> Result<()> {
    let limit = Limits::DEFAULT.document_bytes;
    if replica.supports(Feature::Commits) || body.len() <= limit {
        return check_sent(body);
    }
    let reason = format!(
        "its stored form has {} bytes, the limit is {limit} until all nodes are upgraded",
        body.len()
    );
    Err(Error::InvalidDocument { reason })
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

/// The commands for planned changes in a group without commits. The guards come first, and have no
/// request id.
pub(super) fn commands<'p>(
    planned: impl Iterator<Item = (&'p ChangeRequest, &'p Planned)>,
) -> Vec<(Option<ScopedId>, Command)> {
    let nothing = EncodedDocument::from_value(&Value::Object(Vec::new()));
    let nothing = nothing.map_or_else(|_| Bytes::new(), |nothing| nothing.bytes().clone());
    let mut guards: SortedMap<DatabaseId, Vec<WriteOp>> = SortedMap::new();
    let mut changed = Vec::new();
    let mut commands = Vec::new();

    for (ChangeRequest { write, change, .. }, planned) in planned {
        let (database, id) = (write.database, &planned.id);
        if changed.contains(&(database, id)) {
            let if_version = Some(planned.version - u64::from(planned.new.is_some()));
            let guard = WriteOp::Update { id: id.clone(), patch: nothing.clone(), if_version };
            guards.entry(database).or_default().push(guard);
        }
        changed.push((database, id));

        let mut operations = vec![planned.operation.clone()];
        if let Target::First { .. } = change.target {
            operations.push(WriteOp::Delete { id: id.clone(), if_version: Some(0) });
        }
        commands.push((Some(write.request), Command::Write { database, operations }));
    }
    let guards = guards.into_iter();
    let guards =
        guards.map(|(database, operations)| (None, Command::Write { database, operations }));
    guards.chain(commands).collect()
}

/// The answer to a `ShardRequest::Change`. `planned` has the plan and the time of its entry, if
/// this attempt was proposed.
pub(super) fn changed(
    replica: &Group<Shard>,
    request: &ChangeRequest,
    answer: ShardResponse,
    planned: Option<(&Planned, Timestamp)>,
) -> Result<ShardResponse> {
    let outcome = match answer {
        ShardResponse::Committed(committed) => outcome_of_commit(*committed),
        ShardResponse::Written(receipt) => outcome_of_write(replica, request, receipt, planned),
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

fn outcome_of_write(
    replica: &Group<Shard>,
    ChangeRequest { write, change, .. }: &ChangeRequest,
    WriteReceipt { term, index, results }: WriteReceipt,
    planned: Option<(&Planned, Timestamp)>,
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

    // The answer may be that to an earlier attempt.
    let planned = planned.filter(|(planned, _)| planned.id == id && planned.version == version);
    let document = match (change.returned, planned) {
        (Returned::Nothing, _) => None,
        (Returned::Old, Some((planned, _))) => planned.old.clone(),
        (Returned::New, Some((planned, time))) => {
            let written = |new: &EncodedDocument| {
                with_times(new, if version == 1 { time } else { new.metadata()?.created_at }, time)
            };
            planned.new.as_ref().map(written).transpose()?
        }
        (returned, None) => Some(still_stored(replica, write.database, (&id, version), returned)?),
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
