//! Writes a value in the encoding of messages.

use serde::ser::{self, Error as _, Serialize};

use super::{EIGHT_BYTES, Error, FOUR_BYTES, SIXTEEN_BYTES, TWO_BYTES};

type Done = Result<(), Error>;

/// Appends values to a buffer.
pub(super) struct Writer<'b>(pub(super) &'b mut Vec<u8>);

/// A struct whose length is filled in after its last field.
pub(super) struct OpenStruct<'w, 'b> {
    writer: &'w mut Writer<'b>,
    /// Where its first field begins.
    start: usize,
}

impl<'b> Writer<'b> {
    #[inline]
    fn number(&mut self, number: u64) {
        match u8::try_from(number) {
            Ok(byte) if byte < TWO_BYTES => self.0.push(byte),
            _ => self.long_number(number),
        }
    }

    fn long_number(&mut self, number: u64) {
        let (mark, width) = match number {
            0..=0xffff => (TWO_BYTES, 2),
            0x1_0000..=0xffff_ffff => (FOUR_BYTES, 4),
            _ => (EIGHT_BYTES, 8),
        };
        self.0.push(mark);
        self.0.extend_from_slice(&number.to_le_bytes()[..width]);
    }

    #[inline]
    fn variant(&mut self, position: u32, has_fields: bool) {
        self.number(2 * u64::from(position) + u64::from(has_fields));
    }

    fn length(&mut self, length: Option<usize>) -> Result<&mut Self, Error> {
        self.number(length.ok_or_else(|| Error::custom("a length is not known"))? as u64);
        Ok(self)
    }

    fn open(&mut self, fields: usize) -> Result<OpenStruct<'_, 'b>, Error> {
        let fields = u8::try_from(fields).map_err(Error::custom)?;
        self.0.extend_from_slice(&[fields, 0, 0, 0, 0]);
        let start = self.0.len();
        Ok(OpenStruct { writer: self, start })
    }
}

impl OpenStruct<'_, '_> {
    fn close(self) -> Done {
        let bytes = &mut *self.writer.0;
        let length = u32::try_from(bytes.len() - self.start).map_err(Error::custom)?;
        bytes[self.start - size_of::<u32>()..self.start].copy_from_slice(&length.to_le_bytes());
        Ok(())
    }
}

/// Defines methods that write their value as one of another type.
macro_rules! widened {
    ($($method:ident($type:ty) => $wider:ident),* $(,)?) => {$(
        #[inline]
        fn $method(self, value: $type) -> Done {
            self.$wider(value.into())
        }
    )*};
}

impl<'w, 'b> ser::Serializer for &'w mut Writer<'b> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = OpenStruct<'w, 'b>;
    type SerializeStructVariant = OpenStruct<'w, 'b>;

    widened! {
        serialize_bool(bool) => serialize_u8,
        serialize_char(char) => serialize_u64,
        serialize_u16(u16) => serialize_u64,
        serialize_u32(u32) => serialize_u64,
        serialize_i16(i16) => serialize_i64,
        serialize_i32(i32) => serialize_i64,
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    #[inline]
    fn serialize_u8(self, value: u8) -> Done {
        self.0.push(value);
        Ok(())
    }

    fn serialize_i8(self, value: i8) -> Done {
        self.serialize_u8(value as u8)
    }

    #[inline]
    fn serialize_u64(self, value: u64) -> Done {
        self.number(value);
        Ok(())
    }

    #[inline]
    fn serialize_i64(self, value: i64) -> Done {
        self.serialize_u64(((value << 1) ^ (value >> 63)) as u64)
    }

    fn serialize_u128(self, value: u128) -> Done {
        if let Ok(short) = u64::try_from(value) {
            return self.serialize_u64(short);
        }
        self.0.push(SIXTEEN_BYTES);
        self.0.extend_from_slice(&value.to_le_bytes());
        Ok(())
    }

    fn serialize_i128(self, value: i128) -> Done {
        self.serialize_u128(((value << 1) ^ (value >> 127)) as u128)
    }

    fn serialize_f32(self, value: f32) -> Done {
        self.0.extend_from_slice(&value.to_le_bytes());
        Ok(())
    }

    fn serialize_f64(self, value: f64) -> Done {
        self.0.extend_from_slice(&value.to_le_bytes());
        Ok(())
    }

    fn serialize_str(self, value: &str) -> Done {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Done {
        self.number(value.len() as u64);
        self.0.extend_from_slice(value);
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Done {
        self.serialize_u8(0)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Done {
        self.0.push(1);
        value.serialize(self)
    }

    fn serialize_unit(self) -> Done {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Done {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, position: u32, _: &'static str) -> Done {
        self.variant(position, false);
        Ok(())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Done {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        position: u32,
        _: &'static str,
        value: &T,
    ) -> Done {
        self.variant(position, false);
        value.serialize(self)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Self, Error> {
        self.length(length)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, Error> {
        self.length(length)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        position: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, Error> {
        self.variant(position, false);
        Ok(self)
    }

    fn serialize_struct(self, _: &'static str, fields: usize) -> Result<OpenStruct<'w, 'b>, Error> {
        self.open(fields)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        position: u32,
        _: &'static str,
        fields: usize,
    ) -> Result<OpenStruct<'w, 'b>, Error> {
        self.variant(position, true);
        self.open(fields)
    }
}

/// Implements the traits for items that follow each other with nothing between or after them.
macro_rules! items {
    ($($kind:ident: $($method:ident),+;)*) => {$(
        impl ser::$kind for &mut Writer<'_> {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, item: &T) -> Done {
                item.serialize(&mut **self)
            })+

            fn end(self) -> Done {
                Ok(())
            }
        }
    )*};
}

items! {
    SerializeSeq: serialize_element;
    SerializeTuple: serialize_element;
    SerializeTupleStruct: serialize_field;
    SerializeTupleVariant: serialize_field;
    SerializeMap: serialize_key, serialize_value;
}

/// Implements the traits for named fields.
macro_rules! fields {
    ($($kind:ident),*) => {$(
        impl ser::$kind for OpenStruct<'_, '_> {
            type Ok = ();
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, _: &'static str, it: &T) -> Done {
                it.serialize(&mut *self.writer)
            }

            // The next field would take its number.
            fn skip_field(&mut self, name: &'static str) -> Done {
                Err(Error::custom(format_args!("the field {name} cannot be left out")))
            }

            fn end(self) -> Done {
                self.close()
            }
        }
    )*};
}

fields!(SerializeStruct, SerializeStructVariant);
