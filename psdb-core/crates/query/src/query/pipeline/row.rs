//! A row: one result between two steps, and its form as the value of a record.
//!
//! ```text
//! 0 | body of the object
//! 1 | body of {"": value}, for any other value
//! 2 | the value as in a message, if it has integers beyond 64 bits
//! ```
//! Lambdas read rows in the encoding of documents, so a document passes a step without a copy.

use super::named_fields::{LISTS, NUMBERS, OBJECTS, TEXTS, kind_of};
use crate::codec::document::Builder;
use crate::codec::{ObjectRef, ValueRef, wire};
use crate::query::PyError;
use crate::query::eval::code::FieldName;
use crate::query::program::Computed;
use crate::query::spill::{Records, append, key};
use crate::sorted::Sort as _;
use crate::types::{Error, Result, Value};

const OBJECT: u8 = 0;
const WRAPPED: u8 = 1;
const EXACT: u8 = 2;

/// The most bytes of a row.
pub(super) const ROW_BYTES: usize = 64 << 20;
/// How deep a computed value may nest. The encoding of documents allows one level more.
const NESTING: usize = 127;

/// One result.
#[derive(Clone, Copy)]
pub(super) struct Row<'r> {
    pub(super) value: ValueRef<'r>,
    /// The result itself, if `value` has floats in place of integers beyond 64 bits.
    exact: Option<&'r Value>,
}

impl<'r> Row<'r> {
    #[inline]
    pub(super) fn of(value: ValueRef<'r>) -> Row<'r> {
        Row { value, exact: None }
    }

    /// Encodes a computed value in `builder`.
    pub(super) fn encode(value: &'r Value, builder: &'r mut Builder) -> Result<Row<'r>> {
        let exact = has_large_integers(value, 0)?.then_some(value);
        builder.restart();
        builder.name("");
        let written = match exact {
            Some(value) => builder.value(&rounded(value)),
            None => builder.value(value),
        };
        written.map_err(|limit| Error::QueryLimit { limit })?;
        Ok(Row { value: unwrapped(finish(builder)?).expect("it has that field"), exact })
    }

    /// The row of what a lambda has returned.
    #[inline]
    pub(super) fn computed(value: &'r Computed<'_>, builder: &'r mut Builder) -> Result<Row<'r>> {
        match value {
            Computed::Part(value) => Ok(Row::of(*value)),
            Computed::New(value, _) => Row::encode(value, builder),
        }
    }

    /// Calls `take` with the row in the value of a record, which was checked or made here.
    #[inline]
    pub(super) fn read<T>(bytes: &[u8], take: impl FnOnce(Row<'_>) -> Result<T>) -> Result<T> {
        let (exact, mut builder);
        take(match bytes.split_first() {
            Some((&OBJECT, body)) => Row::of(ValueRef::Object(ObjectRef { body })),
            Some((&WRAPPED, body)) => Row::of(unwrapped(ObjectRef { body }).ok_or_else(damaged)?),
            _ => {
                (exact, builder) = (value_of(bytes)?, Builder::default());
                Row::encode(&exact, &mut builder)?
            }
        })
    }

    /// Calls `take` with the parts of the row as the value of a record.
    #[inline]
    pub(super) fn write<T>(
        self,
        builder: &mut Builder,
        take: impl FnOnce(&[&[u8]]) -> Result<T>,
    ) -> Result<T> {
        let mut encoded = Vec::new();
        let (tag, body) = match self {
            Row { exact: Some(value), .. } => {
                wire::append_bare(value, &mut encoded);
                (EXACT, encoded.as_slice())
            }
            Row { value: ValueRef::Object(object), .. } => (OBJECT, object.body),
            Row { value, .. } => {
                builder.restart();
                builder.name("");
                builder.value_ref(value);
                (WRAPPED, finish(builder)?.body)
            }
        };
        take(&[&[tag], body])
    }

    /// Appends the record of a row that is an object.
    #[inline]
    pub(super) fn append_object(out: &mut Vec<u8>, place: &[u8], object: ObjectRef<'_>) {
        append(out, place, &[&[OBJECT], object.body]);
    }

    /// The fields of the row, or the exception for one that is no object.
    pub(super) fn fields(self) -> Result<ObjectRef<'r>, PyError> {
        if let ValueRef::Object(fields) = self.value {
            return Ok(fields);
        }
        let message = format!("'{}' object does not support item assignment", self.type_name());
        Err(PyError { kind: "TypeError", message })
    }

    pub(super) fn type_name(self) -> &'static str {
        match self.value {
            ValueRef::Str(_) => "str",
            ValueRef::Array(_) => "list",
            ValueRef::Object(_) => "dict",
            scalar => scalar.to_value().type_name(),
        }
    }
}

/// An object with one field set. A new field is the last. If only some fields are `needed`, the
/// others are left out.
pub(super) fn with_field<'b>(
    object: ObjectRef<'_>,
    (name, value): (&str, ValueRef<'_>),
    needed: Option<&[FieldName]>,
    builder: &'b mut Builder,
) -> Result<ObjectRef<'b>> {
    builder.restart();
    if let Some(needed) = needed {
        for field in needed {
            let is_set = *field.name == *name;
            let value =
                if is_set { Some(value) } else { object.get_near(&field.name, &field.place) };
            if let Some(value) = value {
                builder.name(&field.name);
                builder.value_ref(value);
            }
        }
        return finish(builder);
    }

    let count = object.len();
    let at = object.index_of(name).unwrap_or(count);
    builder.copy_fields(object, 0..at);
    builder.name(name);
    builder.value_ref(value);
    builder.copy_fields(object, count.min(at + 1)..count);
    finish(builder)
}

/// An object with several fields set, as [`with_field`] does it. `value` has that of each name.
pub(super) fn with_fields<'b, 'v>(
    object: ObjectRef<'_>,
    names: &[String],
    value: impl Fn(usize) -> &'v Value,
    builder: &'b mut Builder,
) -> Result<ObjectRef<'b>> {
    let add = |at: usize, builder: &mut Builder| {
        let value = value(at);
        builder.name(&names[at]);
        let written = if has_large_integers(value, 0)? {
            builder.value(&rounded(value))
        } else {
            builder.value(value)
        };
        written.map_err(|limit| Error::QueryLimit { limit })
    };

    // Mostly all fields are new, and then this allocates nothing.
    let place_of = |(at, name): (usize, &String)| Some((object.index_of(name)?, at));
    let mut replaced: Vec<_> = names.iter().enumerate().filter_map(place_of).collect();
    replaced.sort_small();

    builder.restart();
    let mut next = 0;
    for (place, at) in &replaced {
        builder.copy_fields(object, next..*place);
        add(*at, builder)?;
        next = place + 1;
    }
    builder.copy_fields(object, next..object.len());
    for at in (0..names.len()).filter(|at| replaced.iter().all(|it| it.1 != *at)) {
        add(at, builder)?;
    }
    finish(builder)
}

/// An object with only these of its fields.
pub(super) fn with_only<'b>(
    object: ObjectRef<'_>,
    fields: &[FieldName],
    builder: &'b mut Builder,
) -> Result<ObjectRef<'b>> {
    builder.restart();
    for field in fields {
        if let Some(value) = object.get_near(&field.name, &field.place) {
            builder.name(&field.name);
            builder.value_ref(value);
        }
    }
    finish(builder)
}

/// The result in the value of a record.
pub fn value_of(bytes: &[u8]) -> Result<Value> {
    match bytes.split_first() {
        Some((&OBJECT, body)) => Some(ValueRef::Object(ObjectRef { body }).to_value()),
        Some((&WRAPPED, body)) => unwrapped(ObjectRef { body }).map(ValueRef::to_value),
        Some((&EXACT, value)) => wire::read_bare(value).map(|(value, _)| value),
        _ => None,
    }
    .ok_or_else(damaged)
}

/// One record with this result.
pub fn records_of(value: &Value) -> Result<Records> {
    let mut bytes = Vec::new();
    Row::encode(value, &mut Builder::default())?.write(&mut Builder::default(), |value| {
        append(&mut bytes, &[], value);
        Ok(())
    })?;
    Ok(Records::new(bytes))
}

/// Checks the rows of records that have come from another process.
pub(super) fn check_rows(mut records: Records) -> Result<()> {
    while let Some(record) = records.take() {
        if let Some((&(OBJECT | WRAPPED), body)) = record.value.split_first() {
            ObjectRef::check(body)?;
        }
    }
    Ok(())
}

impl Computed<'_> {
    /// Appends bytes that are equal for values that are equal in Python.
    #[inline]
    pub(super) fn write_identity(&self, out: &mut Vec<u8>) {
        match self {
            Computed::Part(value) => write_identity(*value, out),
            Computed::New(value, times) => key::of_equal(&times.key(value), out),
        }
    }

    /// Appends the bytes by which it is sorted.
    #[inline]
    pub(super) fn write_key(&self, out: &mut Vec<u8>) {
        match self {
            Computed::Part(value) => key::of_ref(*value, out),
            Computed::New(value, times) => key::of_value(&times.key(value), out),
        }
    }

    #[inline]
    pub(super) fn is_null(&self) -> bool {
        matches!(self, Computed::Part(ValueRef::Null) | Computed::New(Value::Null, _))
    }

    /// As [`kind_of`].
    #[inline]
    pub(super) fn kind(&self) -> u8 {
        match self {
            Computed::Part(value) => kind_of(*value),
            Computed::New(Value::Null, _) => 0,
            Computed::New(Value::String(_), _) => TEXTS,
            Computed::New(Value::Array(_), _) => LISTS,
            Computed::New(Value::Object(_), _) => OBJECTS,
            Computed::New(..) => NUMBERS,
        }
    }

    pub(super) fn into_value(self) -> Value {
        match self {
            Computed::Part(value) => value.to_value(),
            Computed::New(value, _) => value,
        }
    }
}

/// As [`Computed::write_identity`], for a part of a row.
#[inline]
pub(super) fn write_identity(value: ValueRef<'_>, out: &mut Vec<u8>) {
    match value {
        ValueRef::Array(_) | ValueRef::Object(_) => key::of_equal(&value.to_value(), out),
        scalar => key::of_ref(scalar, out),
    }
}

fn unwrapped(object: ObjectRef<'_>) -> Option<ValueRef<'_>> {
    object.first("")
}

fn finish(builder: &mut Builder) -> Result<ObjectRef<'_>> {
    if builder.least_bytes() > ROW_BYTES {
        return Err(too_large());
    }
    builder.root().map_err(|_| damaged())
}

fn too_large() -> Error {
    Error::QueryLimit { limit: format!("one result takes more than {ROW_BYTES} bytes") }
}

pub(super) fn damaged() -> Error {
    Error::unexpected_response("a shard")
}

pub(super) fn is_large(number: i128) -> bool {
    !(i128::from(i64::MIN)..=i128::from(u64::MAX)).contains(&number)
}

/// Whether a value has integers that no document can contain. Refuses one that nests too deep.
fn has_large_integers(value: &Value, depth: usize) -> Result<bool> {
    let any = |found: bool, value: &Value| Ok(found | has_large_integers(value, depth + 1)?);
    match value {
        Value::Array(_) | Value::Object(_) if depth == NESTING => {
            Err(Error::QueryLimit { limit: format!("a result nests more than {NESTING} levels") })
        }
        Value::Array(values) => values.iter().try_fold(false, any),
        Value::Object(fields) => fields.iter().map(|(_, value)| value).try_fold(false, any),
        Value::Int(number) => Ok(is_large(*number)),
        _ => Ok(false),
    }
}

/// The same value with floats in place of such integers.
fn rounded(value: &Value) -> Value {
    match value {
        Value::Array(values) => Value::Array(values.iter().map(rounded).collect()),
        Value::Object(fields) => {
            Value::Object(fields.iter().map(|(name, it)| (name.clone(), rounded(it))).collect())
        }
        Value::Int(number) if is_large(*number) => Value::Float(*number as f64),
        value => value.clone(),
    }
}
