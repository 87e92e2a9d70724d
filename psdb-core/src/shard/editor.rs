//! Turns the edit of a request into the mutation of one document: this is where a leader, or the
//! client of a transaction, evaluates the lambda of a patch.
//!
//! Invariant: what a lambda returns is checked like a document of a user.
//!
//! **See also:** `worker::write::changes` and `worker::write::many`, which choose the documents.

use super::write::check_next_version;
use super::{check_limits, holds, unset};
use crate::codec::{EncodedDocument, Metadata};
use crate::protocol::{DocumentChange, Edit, Expected, Fields, WriteOp};
use crate::query::{
    BoundPrograms, Meter, Program, Purpose, check_names, check_replacement, computed_fields,
};
use crate::types::{DocumentId, Error, FieldPath, Result, Timestamp, Value};

/// The mutation that an edit leads to.
#[derive(Debug)]
pub(crate) struct Planned {
    pub(crate) id: DocumentId,
    pub(crate) operation: WriteOp,
    /// The version that the document has afterwards. For a deletion, the deleted version.
    pub(crate) version: u64,
    /// The stored document before.
    pub(crate) old: Option<EncodedDocument>,
    /// The stored document afterwards, with the time of planning; `None` after a deletion.
    pub(crate) new: Option<EncodedDocument>,
}

impl Planned {
    /// About how many bytes a replica reads and writes for it.
    pub(crate) fn size_bytes(&self) -> usize {
        let size = |document: &Option<EncodedDocument>| document.as_ref().map(|d| d.bytes().len());
        size(&self.old).max(size(&self.new)).unwrap_or(0)
    }
}

/// An edit whose fields, lambda and paths are ready for use.
pub(crate) struct Editor {
    action: Action,
    /// The level of the group, which decides the limits of a document.
    level: u32,
    now: Timestamp,
}

enum Action {
    Update(NewFields, Vec<FieldPath>),
    Replace(NewFields),
    Delete,
}

enum NewFields {
    Given(EncodedDocument),
    Computed(Program),
}

impl NewFields {
    fn new(fields: &Fields, programs: &BoundPrograms) -> Result<NewFields> {
        match fields {
            Fields::Given(bytes) => match EncodedDocument::from_bytes(bytes.clone())?.split_id()? {
                (None, fields) => Ok(NewFields::Given(fields)),
                (Some(_), _) => {
                    let reason = "_id cannot be changed; leave it out".into();
                    Err(Error::InvalidDocument { reason })
                }
            },
            Fields::Computed(lambda) => {
                programs.compile(Purpose::Result, lambda).map(NewFields::Computed)
            }
        }
    }

    fn of(&self, document: &EncodedDocument, meter: &Meter) -> Result<EncodedDocument> {
        match self {
            NewFields::Given(fields) => Ok(fields.clone()),
            NewFields::Computed(lambda) => computed_fields(lambda, document, meter),
        }
    }

    /// The fields that an update sets in `document`.
    fn patch_of(&self, document: &EncodedDocument, meter: &Meter) -> Result<EncodedDocument> {
        let patch = self.of(document, meter)?;
        check_names(&patch, document, matches!(self, NewFields::Given(_)))?;
        Ok(patch)
    }
}

impl Editor {
    pub(crate) fn new(
        edit: &Edit,
        programs: &BoundPrograms,
        level: u32,
        now: Timestamp,
    ) -> Result<Editor> {
        let action = match edit {
            Edit::Update { fields, unset } => {
                Action::Update(NewFields::new(fields, programs)?, unset::parse(unset)?)
            }
            Edit::Replace(fields) => Action::Replace(NewFields::new(fields, programs)?),
            Edit::Delete => Action::Delete,
        };
        Ok(Editor { action, level, now })
    }

    /// Plans a change of the document under an id, if it is as the caller requires.
    pub(crate) fn plan(
        &self,
        (change, conditions): (&DocumentChange, &[Expected]),
        id: &DocumentId,
        stored: Option<EncodedDocument>,
        meter: &Meter,
    ) -> Result<Planned> {
        match (change.if_version, &stored) {
            (required, None) if required.is_some() || !change.upsert => {
                return Err(Error::DocumentNotFound { id: id.clone() });
            }
            (Some(expected), Some(stored)) => {
                let actual = stored.metadata()?.version;
                if actual != expected {
                    return Err(Error::VersionConflict { id: id.clone(), expected, actual });
                }
            }
            _ => {}
        }
        for condition in conditions {
            // Of the conditions of callers, only `Absent` has no refusal of its own.
            if !holds(condition, stored.as_ref())? {
                return Err(Error::DocumentExists { id: id.clone() });
            }
        }
        if let Action::Replace(NewFields::Given(fields)) = &self.action {
            check_replacement(fields, stored.as_ref())?;
        }
        match stored {
            Some(stored) => self.change(stored, meter),
            None => self.insert(id, meter),
        }
    }

    /// Plans the edit of a document that does not exist yet.
    pub(crate) fn insert(&self, id: &DocumentId, meter: &Meter) -> Result<Planned> {
        let own_id = ("_id".to_owned(), Value::String(id.as_str().to_owned()));
        let empty = EncodedDocument::from_value(&Value::Object(vec![own_id]))?;
        let body = match &self.action {
            Action::Update(fields, paths) => {
                unset::without(fields.patch_of(&empty, meter)?, paths)?
            }
            Action::Replace(fields) => fields.of(&empty, meter)?,
            Action::Delete => return Err(Error::DocumentNotFound { id: id.clone() }),
        };
        check_limits(self.level, None, &body)?;

        let operation = WriteOp::Insert { id: id.clone(), body: body.bytes().clone() };
        let (created_at, updated_at) = (self.now, self.now);
        let new =
            body.with_metadata(&Metadata { id: id.clone(), version: 1, created_at, updated_at });
        Ok(Planned { id: id.clone(), operation, version: 1, old: None, new: Some(new) })
    }

    /// Plans the edit of a stored document.
    pub(crate) fn change(&self, stored: EncodedDocument, meter: &Meter) -> Result<Planned> {
        let old = stored.metadata()?;
        let (id, old_version) = (old.id.clone(), old.version);
        let if_version = Some(old_version);
        let next = Metadata { version: old_version.saturating_add(1), updated_at: self.now, ..old };
        let replace = |body: EncodedDocument| {
            let new = body.with_metadata(&next);
            (WriteOp::Replace { id: id.clone(), body: body.bytes().clone(), if_version }, new)
        };
        let (operation, new) = match &self.action {
            Action::Delete => {
                let operation = WriteOp::Delete { id: id.clone(), if_version };
                let version = old_version;
                return Ok(Planned { id, operation, version, old: Some(stored), new: None });
            }
            Action::Update(fields, paths) => {
                let patch = fields.patch_of(&stored, meter)?;
                if paths.is_empty() {
                    let new = stored.patched(&patch, &next);
                    let patch = patch.bytes().clone();
                    (WriteOp::Update { id: id.clone(), patch, if_version }, new)
                } else {
                    replace(unset::without(stored.without_metadata().merged(&patch), paths)?)
                }
            }
            Action::Replace(fields) => replace(fields.of(&stored, meter)?),
        };
        check_next_version(self.level, &stored, &new)?;
        Ok(Planned { id, operation, version: next.version, old: Some(stored), new: Some(new) })
    }
}

/// A stored document with other times.
pub(crate) fn with_times(
    stored: &EncodedDocument,
    created_at: Timestamp,
    updated_at: Timestamp,
) -> Result<EncodedDocument> {
    let metadata = Metadata { created_at, updated_at, ..stored.metadata()? };
    Ok(stored.without_metadata().with_metadata(&metadata))
}
