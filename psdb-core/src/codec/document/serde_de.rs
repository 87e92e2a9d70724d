//! Deserializes any serde type directly from an encoded document.
//!
//! The mapping is the reverse of that in `serde_ser`. Checking that a text is UTF-8 takes most of
//! the time. So a value that the type ignores is not read, nor is a name that the type has too.
//!
//! **Not supported:** types that borrow from the document.

use std::fmt::{self, Display};

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;

use super::layout::{NULL, ObjectRef, ValueRef, read_value, text};

/// Why a document does not fit a type.
#[derive(Debug)]
pub(super) struct DeError(String);

impl Display for DeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for DeError {}

impl de::Error for DeError {
    fn custom<T: Display>(message: T) -> Self {
        DeError(message.to_string())
    }
}

impl From<DeError> for String {
    fn from(error: DeError) -> String {
        error.0
    }
}

/// The names that every stored document has.
const OWN_NAMES: [&str; 4] = ["_id", "_version", "_created_at", "_updated_at"];

/// Builds a `T` from an object.
pub(super) fn from_object<T: DeserializeOwned>(object: ObjectRef<'_>) -> Result<T, DeError> {
    T::deserialize(Source::Object(object))
}

/// Builds a `T` from the value of the first field of an object, or from null if it has none.
pub(super) fn from_first_field<T: DeserializeOwned>(object: ObjectRef<'_>) -> Result<T, DeError> {
    T::deserialize(Source::Unread(object.unread().next().map_or(&[NULL], |(_, value)| value)))
}

/// A value to deserialize.
#[derive(Clone, Copy)]
enum Source<'de> {
    Object(ObjectRef<'de>),
    /// The value is at the beginning of these bytes.
    Unread(&'de [u8]),
}

impl<'de> Source<'de> {
    #[inline]
    fn read(self) -> ValueRef<'de> {
        match self {
            Source::Object(object) => ValueRef::Object(object),
            Source::Unread(bytes) => read_value(bytes),
        }
    }
}

impl<'de> IntoDeserializer<'de, DeError> for Source<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

type Entries<'de, I> = MapDeserializer<'de, I, DeError>;

/// The fields of an object. `names` are those that it probably has, in their probable order.
#[inline]
fn entries<'de>(
    object: ObjectRef<'de>,
    names: &'static [&'static str],
) -> Entries<'de, impl Iterator<Item = (Name<'de>, Source<'de>)>> {
    let mut expected = names;
    MapDeserializer::new(
        object
            .unread()
            .map(move |(name, value)| (Name(name_of(name, &mut expected)), Source::Unread(value))),
    )
}

/// A name as text. If it is the first of `expected`, it is removed from them.
#[inline]
fn name_of<'de>(name: &'de [u8], expected: &mut &'static [&'static str]) -> &'de str {
    match expected.split_first() {
        Some((next, rest)) if next.as_bytes() == name => {
            *expected = rest;
            next
        }
        _ => OWN_NAMES.into_iter().find(|own| own.as_bytes() == name).unwrap_or_else(|| text(name)),
    }
}

/// The name of a field. It can also be read as a number or a truth value, because the key of a map
/// may have been one.
struct Name<'de>(&'de str);

impl<'de> IntoDeserializer<'de, DeError> for Name<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! parsed_names {
    ($($method:ident $visit:ident $type:ty),*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeError> {
            match self.0.parse::<$type>() {
                Ok(value) => visitor.$visit(value),
                Err(_) => visitor.visit_borrowed_str(self.0),
            }
        })*
    };
}

impl<'de> de::Deserializer<'de> for Name<'de> {
    type Error = DeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeError> {
        visitor.visit_borrowed_str(self.0)
    }

    parsed_names!(
        deserialize_bool visit_bool bool, deserialize_i8 visit_i8 i8, deserialize_i16 visit_i16 i16,
        deserialize_i32 visit_i32 i32, deserialize_i64 visit_i64 i64,
        deserialize_i128 visit_i128 i128, deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16, deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64, deserialize_u128 visit_u128 u128
    );

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, DeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DeError> {
        visitor.visit_enum(self.0.into_deserializer())
    }

    forward_to_deserialize_any! {
        f32 f64 char str string bytes byte_buf option unit unit_struct seq tuple tuple_struct map
        struct identifier ignored_any
    }
}

impl<'de> de::Deserializer<'de> for Source<'de> {
    type Error = DeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeError> {
        match self.read() {
            ValueRef::Null => visitor.visit_unit(),
            ValueRef::Bool(value) => visitor.visit_bool(value),
            ValueRef::Int(value) => match (i64::try_from(value), u64::try_from(value)) {
                (Ok(value), _) => visitor.visit_i64(value),
                (_, Ok(value)) => visitor.visit_u64(value),
                _ => visitor.visit_i128(value),
            },
            ValueRef::Float(value) => visitor.visit_f64(value),
            ValueRef::Str(text) => visitor.visit_borrowed_str(text),
            ValueRef::Array(array) => {
                visitor.visit_seq(SeqDeserializer::new(array.unread().map(Source::Unread)))
            }
            ValueRef::Object(object) => visitor.visit_map(entries(object, &[])),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeError> {
        match self {
            Source::Unread([NULL, ..]) => visitor.visit_none(),
            value => visitor.visit_some(value),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DeError> {
        match self.read() {
            ValueRef::Object(object) => visitor.visit_map(entries(object, fields)),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DeError> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, DeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DeError> {
        match self.read() {
            ValueRef::Str(variant) => visitor.visit_enum(variant.into_deserializer()),
            ValueRef::Object(object) if object.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(entries(object, &[])))
            }
            _ => Err(DeError("an enum is a string or an object of one field".into())),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct seq tuple tuple_struct map identifier
    }
}
