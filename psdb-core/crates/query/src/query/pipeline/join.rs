//! The documents of the other side of a join, by their keys.

use std::collections::HashMap;

use super::row::write_identity;
use super::segment::Joining;
use crate::codec::{EncodedDocument, ValueRef};
use crate::query::program::Computed;
use crate::query::spill::key;
use crate::query::{EvalError, Meter};
use crate::types::{Error, Result};

/// The most bytes of a [`Table`].
#[doc(hidden)]
pub const JOIN_BYTES: usize = 64 << 20;
/// About how many bytes a key or a document takes besides its own.
const OVERHEAD_BYTES: usize = 64;

/// Documents by key. Those of one key are in the order in which they were added.
#[derive(Clone, Default)]
#[doc(hidden)]
pub struct Table {
    documents: HashMap<Box<[u8]>, Vec<EncodedDocument>>,
    bytes: usize,
}

impl Table {
    /// Adds a document, unless its field is null or missing.
    pub fn add(&mut self, join: &Joining, document: EncodedDocument) -> Result<()> {
        let mut key = Vec::new();
        match join.field.on(ValueRef::Object(document.root()), &Meter::default()) {
            Ok(value) if !value.is_null() => write_key(&value, &mut key),
            Ok(_) | Err(EvalError::Raised(_)) => return Ok(()),
            Err(EvalError::Limit(limit)) => return Err(Error::QueryLimit { limit }),
        }
        self.bytes += OVERHEAD_BYTES + document.bytes().len();
        self.matches_mut(&key).push(document.into_detached());
        Ok(())
    }

    /// Whether it takes more memory than a join may have.
    pub fn is_too_large(&self) -> bool {
        self.bytes > JOIN_BYTES
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The documents with this key; `None` if the key is not known.
    #[inline]
    pub(super) fn matches(&self, key: &[u8]) -> Option<&[EncodedDocument]> {
        self.documents.get(key).map(Vec::as_slice)
    }

    /// The documents with this key, which is known from now on.
    pub(super) fn matches_mut(&mut self, key: &[u8]) -> &mut Vec<EncodedDocument> {
        self.documents.entry(key.into()).or_insert_with(|| {
            self.bytes += OVERHEAD_BYTES + key.len();
            Vec::with_capacity(1)
        })
    }
}

/// Appends the key of a value. A time counts as its text, since that is what documents have.
#[inline]
pub(super) fn write_key(value: &Computed<'_>, out: &mut Vec<u8>) {
    match value {
        Computed::Part(value) => write_identity(*value, out),
        Computed::New(value, _) => key::of_equal(value, out),
    }
}
