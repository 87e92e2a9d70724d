//! Applies commits: how each mutation changes its document, and when it is refused.
//!
//! ```text
//! conditions ─► mutations, on a draft of the documents ─► effects: (id, before, after) ─► trees
//! ```
//!
//! | mutation | no such document | exists in another version than required | otherwise |
//! |---|---|---|---|
//! | insert | version 1, created and updated now | `DocumentExists` | `DocumentExists` |
//! | update | `DocumentNotFound` | `VersionConflict` | top-level fields merged, version + 1 |
//! | replace | `DocumentNotFound` | `VersionConflict` | all fields replaced, version + 1 |
//! | delete | `DocumentNotFound` | `VersionConflict` | removed; returns the deleted version |
//! | restore | stored with its version and times | - | unchanged if equal, else `DocumentExists` |
//!
//! Updating and replacing keep the time of creation. "Now" is the time in the command's position,
//! so all replicas store the same time.
//!
//! The body is checked before the document is read. It is not trusted although the worker has
//! checked it before the proposal: it came through a network and a log, and a node of another
//! version may check less. Only the replica whose own process has checked the encoding does not
//! check it again ([`Bodies::Checked`]).
//!
//! Invariant: nothing is stored before the last mutation of its commit is accepted.

use bytes::Bytes;

use super::conditions::holds;
use super::database::{Database, Effect};
use super::entry_changes::EntryChanges;
use super::feed::{NewRecords, Origin};
use super::just_deleted::JustDeleted;
use super::size::{check_body_size, check_document};
use super::transactions::Recent;
use crate::codec::digest;
use crate::codec::document::{EncodedDocument, Metadata, RESERVED_FIELDS};
use crate::protocol::{
    Cause, Commit, CommitResult, Expected, KEPT_DOCUMENT_BYTES, Kept, Returned, WriteOp,
};
use crate::raft::{Position, StateError};
use crate::storage::Store;
use crate::types::{DocumentId, Error, Feature, Result, Timestamp, validate_document_id};

/// Where the bodies of a command come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bodies {
    /// From a log or another node.
    Foreign,
    /// From this process, which has checked their encoding with [`EncodedDocument::check`].
    Checked,
}

/// What the commits of one command share.
pub(super) struct WriteContext<'a> {
    pub(super) now: Timestamp,
    pub(super) position: Position,
    pub(super) recent: &'a Recent,
    pub(super) level: u32,
    pub(super) bodies: Bodies,
    /// Which document of the last commit to return.
    pub(super) returned: Returned,
    /// The unique indexes whose claims the writer has taken.
    pub(super) claimed: Vec<u64>,
    pub(super) records: NewRecords,
    pub(super) trees: &'a mut Store,
    pub(super) just_deleted: &'a mut JustDeleted,
}

/// Why a commit was not applied.
enum Failure {
    /// A mistake of the user. It is part of the response, which is equal on all replicas.
    Refused(Error),
    /// This document is not the one that the commit was planned for.
    Conflict(DocumentId),
    /// This document gains a unique value without its claim.
    Unclaimed(DocumentId),
    /// This replica's documents are damaged, so the replica must stop.
    Damaged(StateError),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Refused(error)
    }
}

impl From<StateError> for Failure {
    fn from(error: StateError) -> Self {
        Failure::Damaged(error)
    }
}

impl Database {
    /// Applies commits in order. A refused one changes nothing, and the others are still applied.
    pub(super) fn write(
        &mut self,
        context: &mut WriteContext<'_>,
        commits: Vec<Commit>,
    ) -> Result<(Vec<CommitResult>, Kept), StateError> {
        let mut results = Vec::with_capacity(commits.len());
        let mut kept = Kept::Nothing;
        let mut changes = self.new_index_changes();
        let mut effects = Vec::new();

        for commit in commits {
            effects.clear();
            let result = self.draft(context, commit, &mut effects)?;
            if let CommitResult::Applied { .. } = result {
                kept = keep(effects.last(), context.returned)?;
                let origin = Origin::local(Cause::Write, context.position);
                self.store_all(context, (&effects, &origin), &mut changes)?;
            }
            results.push(result);
        }

        self.end_writes(context, &mut changes)?;
        Ok((results, kept))
    }

    /// Works out what a commit would do to the stored documents, and adds an effect for each that
    /// it has looked at. They must be stored only if the result is `Applied`.
    pub(super) fn draft(
        &self,
        context: &WriteContext<'_>,
        commit: Commit,
        effects: &mut Vec<Effect>,
    ) -> Result<CommitResult, StateError> {
        let first = effects.len();
        match (Draft { database: self, context, effects, first }).of(commit) {
            Ok(version) => Ok(CommitResult::Applied { version }),
            Err(Failure::Refused(error)) => Ok(CommitResult::Refused(error)),
            Err(Failure::Conflict(id)) => Ok(CommitResult::Conflict(id)),
            Err(Failure::Unclaimed(id)) => Ok(CommitResult::Unclaimed(id)),
            Err(Failure::Damaged(error)) => Err(error),
        }
    }

    /// Stores the index entries and the records that [`Database::store_all`] has only noted.
    pub(super) fn end_writes(
        &mut self,
        context: &mut WriteContext<'_>,
        changes: &mut [EntryChanges],
    ) -> Result<(), StateError> {
        if let Some(feed) = &mut self.feed {
            feed.store(context.trees, &mut context.records, context.position)?;
        }
        self.apply_index_changes(context.trees, changes)
    }

    pub(super) fn store_all(
        &mut self,
        context: &mut WriteContext<'_>,
        (effects, origin): (&[Effect], &Origin),
        changes: &mut [EntryChanges],
    ) -> Result<(), StateError> {
        context.recent.note(context.position, self.id, effects);
        self.note_unsent(context.trees, context.position, effects)?;
        if let Some(feed) = &mut self.feed {
            feed.add(&mut context.records, origin, effects);
            if context.records.is_full() {
                feed.store(context.trees, &mut context.records, context.position)?;
            }
        }

        for effect in effects.iter().filter(|effect| effect.before != effect.after) {
            self.store(context.trees, effect, changes, context.level)?;
            if let (Some(deleted), None) = (&effect.before, &effect.after)
                && Feature::Commits.exists_at(context.level)
            {
                context.just_deleted.note(self.id, &effect.id, metadata_of(deleted)?.created_at);
            }

            // Bounds the memory that the noted changes take.
            if changes.iter().any(EntryChanges::is_full) {
                self.apply_index_changes(context.trees, changes)?;
            }
        }
        Ok(())
    }
}

/// The documents that one commit has looked at, as it would leave them.
struct Draft<'a> {
    database: &'a Database,
    context: &'a WriteContext<'a>,
    effects: &'a mut Vec<Effect>,
    /// Where the effects of this commit begin.
    first: usize,
}

impl Draft<'_> {
    /// Drafts a commit. Returns the version that its last mutation writes or deletes.
    fn of(mut self, commit: Commit) -> Result<u64, Failure> {
        let is_undo = commit.conditions.iter().any(|it| matches!(it, Expected::Undone(_)));
        for condition in commit.conditions {
            if !holds(&condition, self.document(condition.id().clone())?.after.as_ref())? {
                return Err(Failure::Conflict(condition.id().clone()));
            }
        }
        let version = commit.mutations.into_iter().try_fold(0, |_, it| self.mutate(it))?;
        let effects = &self.effects[self.first..];
        let checks_times = !is_undo && Feature::CheckedExpiry.exists_at(self.context.level);
        self.database.check_rules(effects, checks_times)?;
        self.database.check_unique_paths(effects)?;
        match self.database.unclaimed(effects, &self.context.claimed) {
            Some(effect) => Err(Failure::Unclaimed(effect.id.clone())),
            None => Ok(version),
        }
    }

    fn document(&mut self, id: DocumentId) -> Result<&mut Effect, StateError> {
        let at = self.effects[self.first..].iter().rposition(|effect| effect.id == id);
        let at = at.map_or(self.effects.len(), |at| self.first + at);
        if at == self.effects.len() {
            let before = self.database.get(self.context.trees, &id)?;
            self.effects.push(Effect { id, after: before.clone(), before });
        }
        Ok(&mut self.effects[at])
    }

    fn mutate(&mut self, mutation: WriteOp) -> Result<u64, Failure> {
        match mutation {
            WriteOp::Insert { id, body } => self.insert(id, body),
            WriteOp::Update { id, patch, if_version } => {
                self.overwrite((id, if_version), patch, EncodedDocument::patched)
            }
            WriteOp::Replace { id, body, if_version } => {
                self.overwrite((id, if_version), body, |_, body, next| body.with_metadata(next))
            }
            WriteOp::Delete { id, if_version } => {
                let effect = self.document(id)?;
                let (_, old) = in_version(effect, if_version)?;
                effect.after = None;
                Ok(old.version)
            }
            WriteOp::Restore { document } => self.restore(document),
        }
    }

    /// Stores a document of a backup. A restore that was interrupted is repeated from an earlier
    /// point, so the same document may be there already.
    fn restore(&mut self, document: Bytes) -> Result<u64, Failure> {
        let document = EncodedDocument::from_bytes(document)?;
        let Metadata { id, version, .. } = document.metadata()?;
        validate_document_id(id.as_str())?;
        // A backup may have documents that an earlier release has let grow beyond the limits.
        if !Feature::Commits.exists_at(self.context.level) {
            check_body_size(&document.without_metadata())?;
        }

        let effect = self.document(id)?;
        if *effect.after.get_or_insert_with(|| document.clone()) != document {
            return Err(Error::DocumentExists { id: effect.id.clone() }.into());
        }
        Ok(version)
    }

    fn insert(&mut self, id: DocumentId, body: Bytes) -> Result<u64, Failure> {
        validate_document_id(id.as_str())?;
        let body = checked_body(body, self.context.bodies)?;
        check_limits(self.context.level, None, &body)?;

        let now = self.context.just_deleted.time_of_creation(self.database.id, &id);
        let effect = self.document(id.clone())?;
        if effect.after.is_some() {
            return Err(Error::DocumentExists { id }.into());
        }

        let metadata = Metadata { id, version: 1, created_at: now, updated_at: now };
        effect.after = Some(body.with_metadata(&metadata));
        Ok(metadata.version)
    }

    /// Replaces a document by what `combine` makes of it, the new body and the next metadata.
    fn overwrite(
        &mut self,
        (id, if_version): (DocumentId, Option<u64>),
        body: Bytes,
        combine: fn(&EncodedDocument, &EncodedDocument, &Metadata) -> EncodedDocument,
    ) -> Result<u64, Failure> {
        let WriteContext { now, level, bodies, .. } = *self.context;
        let body = checked_body(body, bodies)?;
        let effect = self.document(id)?;
        let (document, old) = in_version(effect, if_version)?;

        // No document gets 2^64 updates, but a forged snapshot must not cause a panic here.
        let version = old.version.saturating_add(1);
        let next = combine(document, &body, &Metadata { version, updated_at: now, ..old });
        check_next_version(level, document, &next)?;
        effect.after = Some(next);
        Ok(version)
    }
}

/// Checks a new body against the limits of a group of this level. `before` is the stored document
/// that it replaces.
pub(crate) fn check_limits(
    level: u32,
    before: Option<&EncodedDocument>,
    body: &EncodedDocument,
) -> Result<()> {
    if Feature::Commits.exists_at(level) {
        check_document(before, body)
    } else {
        check_body_size(body)
    }
}

/// As [`check_limits`], for the body of a stored document.
pub(super) fn check_next_version(
    level: u32,
    before: &EncodedDocument,
    next: &EncodedDocument,
) -> Result<()> {
    // Few documents are so close to a limit that their metadata decides.
    check_limits(level, Some(before), next)
        .or_else(|_| check_limits(level, Some(before), &next.without_metadata()))
}

/// The drafted document, if it exists and has the required version.
fn in_version(
    effect: &Effect,
    if_version: Option<u64>,
) -> Result<(&EncodedDocument, Metadata), Failure> {
    let id = || effect.id.clone();
    let document = effect.after.as_ref().ok_or_else(|| Error::DocumentNotFound { id: id() })?;
    let metadata = metadata_of(document)?;
    match if_version {
        Some(expected) if expected != metadata.version => {
            Err(Error::VersionConflict { id: id(), expected, actual: metadata.version }.into())
        }
        _ => Ok((document, metadata)),
    }
}

fn metadata_of(stored: &EncodedDocument) -> Result<Metadata, StateError> {
    stored.metadata().map_err(|error| StateError::Decode {
        what: "a stored document",
        reason: format!("document '{}': {error}", crate::query::id_of(stored)),
    })
}

/// What the answer keeps of the document that a change returns.
fn keep(effect: Option<&Effect>, returned: Returned) -> Result<Kept, StateError> {
    let document = effect.and_then(|effect| match returned {
        Returned::Nothing => None,
        Returned::Old => effect.before.as_ref(),
        Returned::New => effect.after.as_ref(),
    });
    let Some(document) = document else { return Ok(Kept::Nothing) };
    if document.bytes().len() <= KEPT_DOCUMENT_BYTES {
        return Ok(Kept::Document(document.detached().bytes().clone()));
    }
    let Metadata { created_at, updated_at, .. } = metadata_of(document)?;
    Ok(Kept::TooLarge { digest: digest::hash(document.bytes()), created_at, updated_at })
}

/// The document that these bytes encode, if they are valid and without PSDB's own fields.
fn checked_body(bytes: Bytes, bodies: Bodies) -> Result<EncodedDocument> {
    let body = match bodies {
        Bodies::Foreign => EncodedDocument::from_bytes(bytes)?,
        Bodies::Checked => EncodedDocument::from_verified(bytes),
    };
    if !body.may_have_metadata() {
        return Ok(body);
    }
    let mut reserved = std::iter::once("_id").chain(RESERVED_FIELDS);
    match reserved.find(|field| body.get(field).is_some()) {
        None => Ok(body),
        Some(field) => Err(Error::ReservedField { field: field.into() }),
    }
}
