//! Reads a value in the encoding of messages, from bytes that may be anything.

use serde::de::value::U64Deserializer;
use serde::de::{self, DeserializeSeed, Error as _, Visitor};

use super::{EIGHT_BYTES, Error, FOUR_BYTES, SIXTEEN_BYTES, TWO_BYTES};

/// The bytes that are not read yet.
pub(super) struct Reader<'de>(pub(super) &'de [u8]);

/// The rest of a sequence, a tuple, a map or a struct.
struct Items<'r, 'de> {
    reader: &'r mut Reader<'de>,
    left: usize,
}

/// The content of a variant.
pub(super) struct Content<'r, 'de> {
    reader: &'r mut Reader<'de>,
    has_fields: bool,
}

#[cold]
fn malformed(reason: &str) -> Error {
    Error::custom(reason)
}

impl<'de> Reader<'de> {
    #[inline]
    fn take(&mut self, length: usize) -> Result<&'de [u8], Error> {
        self.0.split_off(..length).ok_or_else(|| malformed("it ends too early"))
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        Ok(self.take(N)?.try_into().expect("that many bytes were taken"))
    }

    #[inline]
    fn byte(&mut self) -> Result<u8, Error> {
        self.array().map(u8::from_le_bytes)
    }

    fn flag(&mut self) -> Result<bool, Error> {
        match self.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(malformed("a flag is neither 0 nor 1")),
        }
    }

    fn number(&mut self) -> Result<u64, Error> {
        match self.byte()? {
            byte @ ..TWO_BYTES => Ok(byte.into()),
            TWO_BYTES => Ok(u16::from_le_bytes(self.array()?).into()),
            FOUR_BYTES => Ok(u32::from_le_bytes(self.array()?).into()),
            EIGHT_BYTES => self.array().map(u64::from_le_bytes),
            _ => Err(malformed("a number is too large")),
        }
    }

    fn signed(&mut self) -> Result<i64, Error> {
        self.number().map(|zigzag| (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
    }

    fn long_number(&mut self) -> Result<u128, Error> {
        let [SIXTEEN_BYTES, rest @ ..] = self.0 else { return self.number().map(u128::from) };
        self.0 = rest;
        self.array().map(u128::from_le_bytes)
    }

    /// Each item takes at least one byte, so the input limits what a caller reserves.
    fn length(&mut self) -> Result<usize, Error> {
        let length = usize::try_from(self.number()?).ok().filter(|it| *it <= self.0.len());
        length.ok_or_else(|| malformed("a length exceeds the message"))
    }

    fn bytes(&mut self) -> Result<&'de [u8], Error> {
        let length = self.length()?;
        self.take(length)
    }

    fn text(&mut self) -> Result<&'de str, Error> {
        str::from_utf8(self.bytes()?).map_err(|_| malformed("a text is not UTF-8"))
    }

    /// Passes a struct. Returns its fields, of which the caller reads those that it knows, and
    /// their number.
    fn fields(&mut self) -> Result<(Reader<'de>, usize), Error> {
        let count = self.byte()?;
        let length = u32::from_le_bytes(self.array()?);
        Ok((Reader(self.take(length as usize)?), count.into()))
    }
}

/// Defines methods that pass what a method of the reader returns to one of the visitor. A visitor
/// of a narrower integer checks the range.
macro_rules! scalars {
    ($($($method:ident),+: $read:ident => $visit:ident;)*) => {$($(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(self.$read()?)
        }
    )+)*};
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    scalars! {
        deserialize_bool: flag => visit_bool;
        deserialize_u8: byte => visit_u8;
        deserialize_u16, deserialize_u32, deserialize_u64: number => visit_u64;
        deserialize_i16, deserialize_i32, deserialize_i64: signed => visit_i64;
        deserialize_u128: long_number => visit_u128;
        deserialize_str, deserialize_string: text => visit_borrowed_str;
        deserialize_bytes, deserialize_byte_buf: bytes => visit_borrowed_bytes;
    }

    serde::forward_to_deserialize_any!(identifier ignored_any);

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(malformed("a message does not describe its types"))
    }

    fn deserialize_i8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i8(self.byte()? as i8)
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let zigzag = self.long_number()?;
        visitor.visit_i128((zigzag >> 1) as i128 ^ -((zigzag & 1) as i128))
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f32(f32::from_le_bytes(self.array()?))
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f64(f64::from_le_bytes(self.array()?))
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let character = u32::try_from(self.number()?).ok().and_then(char::from_u32);
        visitor.visit_char(character.ok_or_else(|| malformed("a character is not valid"))?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.flag()? { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let left = self.length()?;
        visitor.visit_seq(Items { reader: self, left })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let left = self.length()?;
        visitor.visit_map(Items { reader: self, left })
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        left: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Items { reader: self, left })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        left: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Items { reader: self, left })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (mut fields, left) = self.fields()?;
        visitor.visit_seq(Items { reader: &mut fields, left })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(self)
    }
}

impl<'de> de::SeqAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> de::MapAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'r, 'de> de::EnumAccess<'de> for &'r mut Reader<'de> {
    type Error = Error;
    type Variant = Content<'r, 'de>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Content<'r, 'de>), Error> {
        let tag = self.number()?;
        let variant = seed.deserialize(U64Deserializer::<Error>::new(tag / 2))?;
        Ok((variant, Content { reader: self, has_fields: tag % 2 == 1 }))
    }
}

impl<'r, 'de> Content<'r, 'de> {
    fn unnamed(self) -> Result<&'r mut Reader<'de>, Error> {
        if self.has_fields {
            return Err(malformed("a variant has named fields that it cannot have"));
        }
        Ok(self.reader)
    }

    fn named(self) -> Result<(Reader<'de>, usize), Error> {
        if self.has_fields { self.reader.fields() } else { Ok((Reader(&[]), 0)) }
    }
}

impl<'de> de::VariantAccess<'de> for Content<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.named().map(drop)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.unnamed()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Items { reader: self.unnamed()?, left })
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let (mut fields, left) = self.named()?;
        visitor.visit_seq(Items { reader: &mut fields, left })
    }
}
