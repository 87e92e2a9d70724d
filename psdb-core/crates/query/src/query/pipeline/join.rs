//! The documents of the other side of a join, by their keys.
//!
//! Ids are texts, and other documents often refer to them as numbers. So where one side of a key is
//! `_id`, an integer on the other side counts as its text.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::job::Flow;
use super::row::write_identity;
use super::segment::{Call, Joining};
use crate::codec::{EncodedDocument, ValueRef};
use crate::query::eval::times::Times;
use crate::query::program::Computed;
use crate::query::spill::key;
use crate::query::{EvalError, Lambda, Meter, id_of};
use crate::types::{Result, Value};

/// The most bytes of a [`Table`].
pub const JOIN_BYTES: usize = 64 << 20;
/// About how many bytes a key or a document takes besides its own.
const OVERHEAD_BYTES: usize = 64;

/// The lambda that reads the id of the other documents.
const ID_OF_OTHER: &str = r#"lambda d: d["_id"]"#;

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

    /// Appends the key of a row, and shows each of its values to `look`, with the position of its
    /// field. Returns false if one is null or unknown.
    #[inline]
    pub(super) fn write_key<'r>(
        &self,
        (row, meter): (ValueRef<'r>, &Meter),
        out: &mut Vec<u8>,
        mut look: impl FnMut(usize, Computed<'r>),
    ) -> Flow<bool> {
        let mut has_all = true;
        for (at, (key, field)) in self.sides().enumerate() {
            match key.present(row, meter)? {
                Some(value) => {
                    let value = comparable(value, (key, field));
                    write_key(&value, out);
                    look(at, value);
                }
                None => has_all = false,
            }
        }
        Ok(has_all)
    }

    /// The key of one of the other documents; `None` if a field is null or missing.
    pub(super) fn key_of(&self, document: &EncodedDocument) -> Result<Option<Vec<u8>>> {
        let mut key = Vec::new();
        for (other, field) in self.sides() {
            match field.on(ValueRef::Object(document.root()), &Meter::default()) {
                Ok(value) if value.is_null() => return Ok(None),
                Ok(value) => write_key(&comparable(value, (other, field)), &mut key),
                Err(EvalError::Raised(_)) if self.skips_errors => return Ok(None),
                Err(error) => return Err(error.on_document(id_of(document))),
            }
        }
        Ok(Some(key))
    }

    /// The filter for the other documents that have one of these values in each of their fields.
    pub(super) fn having(&self, values: Vec<Vec<Value>>) -> Lambda {
        let name = |at: usize| if at == 0 { "keys".to_owned() } else { format!("keys{at:03}") };
        let test = |(at, (_, field)): (usize, (&Call, &Call))| {
            format!("{} in {}", field.text.trim_start_matches("lambda d: "), name(at))
        };
        let tests: Vec<_> = self.sides().enumerate().map(test).collect();

        let wanted = |(sides, mut values): ((&Call, &Call), Vec<Value>)| {
            // The id of a stored document is a text.
            if is_on_id(sides) && sides.1.text != ID_OF_OTHER {
                let number = |id: &Value| match id {
                    Value::String(id) => id.parse().ok().map(Value::Int),
                    _ => None,
                };
                let numbers: Vec<_> = values.iter().filter_map(number).collect();
                values.extend(numbers);
            }
            Value::Array(values)
        };
        let values = self.sides().zip(values).map(wanted);
        let values = values.enumerate().map(|(at, values)| (name(at), values));
        Lambda::with_values(&format!("lambda d: {}", tests.join(" and ")), values.collect())
    }

    /// For each of its fields: the lambda of the rows, and that of the other documents.
    pub(super) fn sides(&self) -> impl Iterator<Item = (&Call, &Call)> {
        let more = self.more_keys.iter().map(|more| (&more.key, &more.field));
        [(&self.key, &self.field)].into_iter().chain(more)
    }
}

impl Call {
    /// Whether it only reads the id of a document, or of one that an earlier step has joined.
    fn reads_id(&self) -> bool {
        self.program().field().is_some_and(|field| field.path.names().last() == Some("_id"))
    }
}

/// Whether integers count as their texts in the field with these two sides.
pub(super) fn is_on_id((key, field): (&Call, &Call)) -> bool {
    key.reads_id() || field.reads_id()
}

/// A value as it is compared in the field with these two sides.
#[inline]
fn comparable<'v>(value: Computed<'v>, sides: (&Call, &Call)) -> Computed<'v> {
    match value {
        Computed::Part(ValueRef::Int(number)) | Computed::New(Value::Int(number), _)
            if is_on_id(sides) =>
        {
            Computed::New(number.to_string().into(), Times::default())
        }
        Computed::Part(ValueRef::Float(number)) | Computed::New(Value::Float(number), _)
            if is_on_id(sides) && is_whole(number) =>
        {
            Computed::New((number as i64).to_string().into(), Times::default())
        }
        value => value,
    }
}

/// Whether a float stands for one integer.
pub(super) fn is_whole(number: f64) -> bool {
    number.fract() == 0.0 && number.abs() < (1_u64 << f64::MANTISSA_DIGITS) as f64
}

/// Appends the key of a value. A time counts as its text, since that is what documents have.
#[inline]
fn write_key(value: &Computed<'_>, out: &mut Vec<u8>) {
    match value {
        Computed::Part(value) => write_identity(*value, out),
        Computed::New(value, _) => key::of_equal(value, out),
    }
}
