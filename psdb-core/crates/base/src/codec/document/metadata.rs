//! Adds the metadata fields to a document, and removes them.
//!
//! A *body* is a document as a user wrote it, without metadata. A *stored* document has `_id`
//! first, then the fields of the body in their order, then `_version`, `_created_at` and
//! `_updated_at`. For a lambda these are ordinary fields, so they are stored in the same way: the
//! version as an integer, the times as RFC 3339 text.
//!
//! **See also:** `shard`, which sets versions and times.

use super::{Builder, EncodedDocument, ValueRef, finish, invalid, layout};
use crate::types::{DocumentId, Error, Result, Timestamp, validate_document_id};

/// The top-level fields that only PSDB sets. A user may set `_id`, so it is not among them.
pub const RESERVED_FIELDS: [&str; 3] = ["_version", "_created_at", "_updated_at"];

/// About as many bytes as metadata adds to a body, besides the id itself.
const METADATA_BYTES: usize = 160;

/// Above this number of fields, searches for single names are faster than a look at all.
const FEW_FIELDS: usize = 32;

/// The bytes of the fields `_created_at` and `_updated_at`. Each has a name of 11 bytes and a text
/// of 24, both with their lengths, and a tag.
const TIMES_BYTES: usize = 2 * (4 + 11 + 1 + 4 + 24);

/// The metadata of a stored document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// Its id.
    pub id: DocumentId,
    /// 1 after the insert; every change adds 1.
    pub version: u64,
    /// When it was inserted.
    pub created_at: Timestamp,
    /// When it was last changed.
    pub updated_at: Timestamp,
}

impl Metadata {
    /// Writes a stored document of about `bytes` bytes, whose other fields `body` writes.
    fn around(&self, bytes: usize, body: &dyn Fn(&mut Builder)) -> Builder {
        let mut builder = Builder::with_capacity(bytes);
        builder.name("_id");
        builder.string(self.id.as_str());
        body(&mut builder);
        builder.name("_version");
        builder.int(i128::from(self.version));
        self.created_at.with_text(|created| {
            builder.name("_created_at");
            builder.string(created);
            builder.name("_updated_at");
            if self.updated_at == self.created_at {
                builder.string(created);
            } else {
                self.updated_at.with_text(|updated| builder.string(updated));
            }
        });
        builder
    }
}

impl EncodedDocument {
    /// Splits a document of a user into its id, if it has one, and its body.
    ///
    /// # Errors
    ///
    /// [`Error::ReservedField`] for a field that only PSDB sets, [`Error::InvalidDocument`] for an
    /// `_id` that is not a string, [`Error::InvalidName`] for an `_id` of a wrong length.
    pub fn split_id(&self) -> Result<(Option<DocumentId>, EncodedDocument)> {
        if !self.may_have_metadata() {
            return Ok((None, self.clone()));
        }
        let root = self.root();
        if let Some(field) = RESERVED_FIELDS.iter().find(|field| root.get(field).is_some()) {
            return Err(Error::ReservedField { field: (*field).to_owned() });
        }
        let Some(id) = root.get("_id") else { return Ok((None, self.clone())) };
        let ValueRef::Str(id) = id else {
            let kind = id.to_value().type_name().to_owned();
            return Err(invalid(format!("_id must be a string, not {kind}")));
        };
        validate_document_id(id)?;
        Ok((Some(DocumentId::from(id)), self.without(&["_id"])))
    }

    /// The document without `_id` and without the fields that only PSDB sets.
    pub fn without_metadata(&self) -> EncodedDocument {
        let [version, created, updated] = RESERVED_FIELDS;
        let root = self.root();
        let end = root.len().saturating_sub(RESERVED_FIELDS.len());
        let places = [(0, "_id"), (end, version), (end + 1, created), (end + 2, updated)];
        if !places.iter().all(|(at, field)| root.at(*at, field).is_some()) {
            return self.without(&["_id", version, created, updated]);
        }

        // A stored document: its body is in one piece.
        let mut builder = Builder::with_capacity(self.0.len());
        builder.copy_fields(root, 1..end);
        finish(builder).expect("the fields of a document are distinct")
    }

    /// The bytes of a stored document up to its two times, which come last.
    pub fn bytes_before_times(&self) -> &[u8] {
        &self.0[..self.0.len().saturating_sub(TIMES_BYTES)]
    }

    /// The document without the fields that only PSDB sets. It keeps its `_id`.
    pub fn without_reserved(&self) -> EncodedDocument {
        if self.may_have_metadata() { self.without(&RESERVED_FIELDS) } else { self.clone() }
    }

    /// False if it has neither `_id` nor a field that only PSDB sets. One look at the names of a
    /// small document is faster than a search for each of these.
    pub fn may_have_metadata(&self) -> bool {
        let root = self.root();
        root.len() > FEW_FIELDS || (0..root.len()).any(|at| root.unread(at).0.starts_with(b"_"))
    }

    /// The id and the stored form of a document that has all its metadata, such as one that was
    /// exported. Its fields can be in any order. `None` if it lacks `_id` or a field that only PSDB
    /// sets.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidDocument`] when one of these fields is not as PSDB writes it,
    /// [`Error::InvalidName`] for an `_id` of a wrong length.
    pub fn to_stored(&self) -> Result<Option<(DocumentId, EncodedDocument)>> {
        let fields = RESERVED_FIELDS.map(|field| self.get(field));
        let [Some(version), Some(created), Some(updated)] = fields else { return Ok(None) };
        let (Some(id), body) = self.without_reserved().split_id()? else { return Ok(None) };

        let version = match version {
            ValueRef::Int(number) => u64::try_from(number).ok().filter(|number| *number > 0),
            _ => None,
        };
        let version = version.ok_or_else(|| invalid("its _version is not 1, 2, 3, ..."))?;
        let time = |field: &str, value: ValueRef<'_>| {
            let time = if let ValueRef::Str(text) = value { Timestamp::parse(text) } else { None };
            time.ok_or_else(|| {
                invalid(format!("its {field} is not a time such as 2026-11-22T08:15:30.250Z"))
            })
        };
        let created_at = time(RESERVED_FIELDS[1], created)?;
        let updated_at = time(RESERVED_FIELDS[2], updated)?;

        let metadata = Metadata { id: id.clone(), version, created_at, updated_at };
        Ok(Some((id, body.with_metadata(&metadata))))
    }

    fn without(&self, names: &[&str]) -> EncodedDocument {
        let root = self.root();
        let mut left_out: Vec<usize> =
            names.iter().filter_map(|name| root.index_of(name)).collect();
        if left_out.is_empty() {
            return self.clone();
        }

        // Copy the fields between those that are left out.
        left_out.sort_unstable();
        let mut builder = Builder::with_capacity(self.0.len());
        let mut next = 0;
        for index in left_out {
            builder.copy_fields(root, next..index);
            next = index + 1;
        }
        builder.copy_fields(root, next..root.len());
        finish(builder).expect("the fields of a document are distinct")
    }

    /// The stored form of this body.
    pub fn with_metadata(&self, metadata: &Metadata) -> EncodedDocument {
        let bytes = self.0.len() + metadata.id.as_str().len() + METADATA_BYTES;
        let body = |builder: &mut Builder| builder.copy_fields(self.root(), 0..self.root().len());
        finish(metadata.around(bytes, &body)).expect("a body has no metadata")
    }

    /// The next version of this stored document: its body is [merged](EncodedDocument::merged) with
    /// `patch`, which is a body too.
    pub fn patched(&self, patch: &EncodedDocument, next: &Metadata) -> EncodedDocument {
        let old = self.root();
        let fields = 1..old.len() - RESERVED_FIELDS.len();
        let body = |builder: &mut Builder| builder.merge_fields(old, fields.clone(), patch.root());
        let mut builder = next.around(self.0.len() + patch.0.len(), &body);
        EncodedDocument(builder.finish_from(old).expect("a body has no metadata"))
    }

    /// The metadata of a stored document.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidDocument`] when the document does not have the form that
    /// [`EncodedDocument::with_metadata`] returns.
    pub fn metadata(&self) -> Result<Metadata> {
        let missing = |field: &str| invalid(format!("it has no valid {field}"));
        let root = self.root();
        let text = |at: usize, field: &str| root.text_at(at, field).ok_or_else(|| missing(field));
        let time = |text: &[u8], field| Timestamp::parse_bytes(text).ok_or_else(|| missing(field));

        let [version, created, updated] = RESERVED_FIELDS;
        let last = root.len().saturating_sub(RESERVED_FIELDS.len());
        let id = layout::text(text(0, "_id")?);
        let number = match root.at(last, version) {
            Some(ValueRef::Int(number)) => u64::try_from(number).ok(),
            _ => None,
        };
        let created_text = text(last + 1, created)?;
        let updated_text = text(last + 2, updated)?;

        let created_at = time(created_text, created)?;
        // Most documents were never changed: parse their two equal times only once.
        let is_new = created_text == updated_text;
        let updated_at = if is_new { created_at } else { time(updated_text, updated)? };
        let version = number.ok_or_else(|| missing(version))?;
        Ok(Metadata { id: DocumentId::from(id), version, created_at, updated_at })
    }

    /// This document with the top-level fields of `patch`. A field that exists keeps its position
    /// and gets the new value; a new field is added at the end.
    pub fn merged(&self, patch: &EncodedDocument) -> EncodedDocument {
        let old = self.root();
        let mut builder = Builder::with_capacity(self.0.len() + patch.0.len());
        builder.merge_fields(old, 0..old.len(), patch.root());
        EncodedDocument(builder.finish_from(old).expect("merged fields are distinct"))
    }
}
