//! The documents of the other side of a join, by their keys.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::job::Flow;
use super::row::write_identity;
use super::segment::{Call, Joining};
use crate::codec::{EncodedDocument, ValueRef};
use crate::query::program::Computed;
use crate::query::spill::key;
use crate::query::{EvalError, Lambda, Meter};
use crate::types::{Error, Result, Value};

/// The most bytes of a [`Table`].
pub const JOIN_BYTES: usize = 64 << 20;
/// About how many bytes a key or a document takes besides its own.
const OVERHEAD_BYTES: usize = 64;

/// Stands for the matches of a key where only their existence counts.
static ANY_DOCUMENT: LazyLock<EncodedDocument> = LazyLock::new(|| {
    EncodedDocument::from_fields(&Value::Object(Vec::new())).expect("it is a document")
});

/// Documents by key. Those of one key are in the order in which they were added.
#[derive(Clone, Default)]
pub struct Table {
    documents: HashMap<Box<[u8]>, Vec<EncodedDocument>>,
    bytes: usize,
}

impl Table {
    /// Adds a document, unless one of its fields is null or missing.
    pub fn add(&mut self, join: &Joining, document: EncodedDocument) -> Result<()> {
        if let Some(key) = join.key_of(&document)? {
            self.add_under(&key, join, document);
        }
        Ok(())
    }

    pub(super) fn add_under(&mut self, key: &[u8], join: &Joining, document: EncodedDocument) {
        let document = match join.exists {
            None => document.into_detached(),
            Some(_) if self.matches(key).is_none_or(<[_]>::is_empty) => ANY_DOCUMENT.clone(),
            Some(_) => return,
        };
        self.bytes += OVERHEAD_BYTES + document.bytes().len();
        self.matches_mut(key).push(document);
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

impl Joining {
    /// The fields of the other documents that it compares, as the user wrote them.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        [&*self.path].into_iter().chain(self.more_keys.iter().map(|more| &*more.path))
    }

    /// Whether its message to the shards has all of it.
    pub fn can_be_sent(&self) -> bool {
        self.more_keys.is_empty() && self.exists.is_none()
    }

    /// Appends the key of a row, and shows each of its values to `look`. Returns false if one is
    /// null or missing.
    #[inline]
    pub(super) fn write_key<'r>(
        &self,
        (row, meter): (ValueRef<'r>, &Meter),
        out: &mut Vec<u8>,
        mut look: impl FnMut(Computed<'r>),
    ) -> Flow<bool> {
        let mut has_all = true;
        for call in [&self.key].into_iter().chain(self.more_keys.iter().map(|more| &more.key)) {
            match call.present(row, meter)? {
                Some(value) => {
                    write_key(&value, out);
                    look(value);
                }
                None => has_all = false,
            }
        }
        Ok(has_all)
    }

    /// The key of one of the other documents; `None` if a field is null or missing.
    pub(super) fn key_of(&self, document: &EncodedDocument) -> Result<Option<Vec<u8>>> {
        let mut key = Vec::new();
        for field in self.fields() {
            match field.on(ValueRef::Object(document.root()), &Meter::default()) {
                Ok(value) if !value.is_null() => write_key(&value, &mut key),
                Ok(_) | Err(EvalError::Raised(_)) => return Ok(None),
                Err(EvalError::Limit(limit)) => return Err(Error::QueryLimit { limit }),
                Err(EvalError::Cancelled) => return Err(Error::Cancelled),
            }
        }
        Ok(Some(key))
    }

    /// The filter for the other documents that have one of these values in each of their fields.
    pub(super) fn having(&self, values: Vec<Vec<Value>>) -> Lambda {
        let name = |at: usize| if at == 0 { "keys".to_owned() } else { format!("keys{at:03}") };
        let test = |(at, field): (usize, &Call)| {
            format!("{} in {}", field.text.trim_start_matches("lambda d: "), name(at))
        };
        let tests: Vec<_> = self.fields().enumerate().map(test).collect();
        let values = values.into_iter().enumerate().map(|(at, it)| (name(at), Value::Array(it)));
        Lambda::with_values(&format!("lambda d: {}", tests.join(" and ")), values.collect())
    }

    fn fields(&self) -> impl Iterator<Item = &Call> {
        [&self.field].into_iter().chain(self.more_keys.iter().map(|more| &more.field))
    }
}

/// Appends the key of a value. A time counts as its text, since that is what documents have.
#[inline]
fn write_key(value: &Computed<'_>, out: &mut Vec<u8>) {
    match value {
        Computed::Part(value) => write_identity(*value, out),
        Computed::New(value, _) => key::of_equal(value, out),
    }
}
