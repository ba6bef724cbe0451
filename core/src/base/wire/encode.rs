//! Writes values in the format that [`super`] describes.

use super::error::Error;
use alloc::vec::Vec;
use serde::ser::{self, Serialize};

/// The longest varint, in bytes.
const VARINT_BYTES_MAX: usize = 10;

/// Where encoded bytes go.
pub(super) trait Sink {
    fn push(&mut self, byte: u8);
    fn extend(&mut self, bytes: &[u8]);
    fn length(&self) -> usize;

    /// Replaces the byte at `start`, which was reserved for this, by the number of bytes that
    /// follow it.
    fn fill_in_length(&mut self, start: usize);
}

impl Sink for Vec<u8> {
    #[inline]
    fn push(&mut self, byte: u8) {
        self.push(byte);
    }

    #[inline]
    fn extend(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    #[inline]
    fn length(&self) -> usize {
        self.len()
    }

    #[inline]
    fn fill_in_length(&mut self, start: usize) {
        let length = self.len() - start - 1;
        if length < 0x80 {
            self[start] = length as u8;
        } else {
            insert_length(self, start, length);
        }
    }
}

/// Writes `length` at `start` when its encoding needs more than the one byte that was reserved
/// there. The bytes after `start` are shifted to create the space.
fn insert_length(bytes: &mut Vec<u8>, start: usize, length: usize) {
    let (varint, count) = varint(length as u64);
    let body = start + 1;
    let end = bytes.len();
    bytes.resize(end + count - 1, 0);
    bytes.copy_within(body..end, start + count);
    bytes[start..start + count].copy_from_slice(&varint[..count]);
}

/// Counts bytes without storing them.
#[derive(Default)]
pub(super) struct Counter(pub(super) usize);

impl Sink for Counter {
    fn push(&mut self, _: u8) {
        self.0 += 1;
    }

    fn extend(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }

    fn length(&self) -> usize {
        self.0
    }

    fn fill_in_length(&mut self, start: usize) {
        let length = self.0 - start - 1;
        self.0 += varint(length as u64).1 - 1;
    }
}

/// Encodes `value` as a varint, and returns the buffer and the number of bytes used. Each byte
/// holds seven bits, the lowest first. All bytes but the last have their highest bit set.
pub(super) fn varint(mut value: u64) -> ([u8; VARINT_BYTES_MAX], usize) {
    let mut bytes = [0; VARINT_BYTES_MAX];
    let mut count = 0;
    while value >= 0x80 {
        bytes[count] = value as u8 | 0x80;
        value >>= 7;
        count += 1;
    }
    bytes[count] = value as u8;
    (bytes, count + 1)
}

/// Encodes one value.
pub(super) struct Encoder<S>(pub(super) S);

impl<S: Sink> Encoder<S> {
    #[inline]
    fn number(&mut self, value: u64) {
        if value < 0x80 {
            self.0.push(value as u8);
        } else {
            let (bytes, count) = varint(value);
            self.0.extend(&bytes[..count]);
        }
    }

    /// Writes a signed integer in the zigzag encoding, so that negative numbers near zero take as
    /// few bytes as small positive ones.
    #[inline]
    fn signed(&mut self, value: i64) {
        self.number(((value << 1) ^ (value >> 63)) as u64);
    }

    #[inline]
    fn fields(&mut self) -> Fields<'_, S> {
        let start = self.0.length();
        self.0.push(0);
        Fields {
            encoder: self,
            start,
        }
    }

    fn items(&mut self, count: Option<usize>) -> Result<Items<'_, S>, Error> {
        let count = count.ok_or_else(|| Error::new("the length of a list must be known"))?;
        self.number(count as u64);
        let end_min = self.0.length() + count;
        Ok(Items {
            encoder: self,
            end_min,
        })
    }
}

macro_rules! numbers {
    ($($method:ident $type:ty, $write:ident $wide:ty;)*) => {
        $(
            #[inline]
            fn $method(self, value: $type) -> Result<(), Error> {
                self.$write(<$wide>::from(value));
                Ok(())
            }
        )*
    };
}

macro_rules! raw {
    ($($method:ident $type:ty;)*) => {
        $(
            #[inline]
            fn $method(self, value: $type) -> Result<(), Error> {
                self.0.extend(&value.to_le_bytes());
                Ok(())
            }
        )*
    };
}

impl<'a, S: Sink> ser::Serializer for &'a mut Encoder<S> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Items<'a, S>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Items<'a, S>;
    type SerializeStruct = Fields<'a, S>;
    type SerializeStructVariant = Fields<'a, S>;

    numbers! {
        serialize_u16 u16, number u64;
        serialize_u32 u32, number u64;
        serialize_u64 u64, number u64;
        serialize_char char, number u64;
        serialize_i16 i16, signed i64;
        serialize_i32 i32, signed i64;
        serialize_i64 i64, signed i64;
    }

    raw! {
        serialize_i8 i8;
        serialize_i128 i128;
        serialize_u128 u128;
        serialize_f32 f32;
        serialize_f64 f64;
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Result<(), Error> {
        self.serialize_u8(value.into())
    }

    #[inline]
    fn serialize_u8(self, value: u8) -> Result<(), Error> {
        self.0.push(value);
        Ok(())
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<(), Error> {
        self.serialize_bytes(value.as_bytes())
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<(), Error> {
        self.number(value.len() as u64);
        self.0.extend(value);
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_u8(0)
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        self.0.push(1);
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
    ) -> Result<(), Error> {
        self.serialize_u32(index)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.number(index.into());
        value.serialize(self)
    }

    #[inline]
    fn serialize_seq(self, count: Option<usize>) -> Result<Items<'a, S>, Error> {
        self.items(count)
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Error> {
        Ok(self)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, Error> {
        self.number(index.into());
        Ok(self)
    }

    #[inline]
    fn serialize_map(self, count: Option<usize>) -> Result<Items<'a, S>, Error> {
        self.items(count)
    }

    #[inline]
    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Fields<'a, S>, Error> {
        Ok(self.fields())
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Fields<'a, S>, Error> {
        self.number(index.into());
        Ok(self.fields())
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The fields of a struct that is being written. The byte at `start` is reserved for the length of
/// the struct.
pub(super) struct Fields<'a, S> {
    encoder: &'a mut Encoder<S>,
    start: usize,
}

/// The encoder's state while it writes the elements of a list or map.
pub(super) struct Items<'a, S> {
    encoder: &'a mut Encoder<S>,
    /// The minimum length that the output must have after the last element, since each element must
    /// take at least one byte.
    end_min: usize,
}

impl<S: Sink> Items<'_, S> {
    /// Fails if the list has more elements than encoded bytes. Decoders reject such lists, so that
    /// a short input cannot make them loop for a long time.
    fn finish(self) -> Result<(), Error> {
        match self.encoder.0.length() < self.end_min {
            true => Err(Error::new("the elements of a list must not be empty")),
            false => Ok(()),
        }
    }
}

macro_rules! fields {
    ($($trait:ident),*) => {
        $(
            impl<S: Sink> ser::$trait for Fields<'_, S> {
                type Ok = ();
                type Error = Error;

                #[inline]
                fn serialize_field<T: Serialize + ?Sized>(
                    &mut self,
                    _: &'static str,
                    value: &T,
                ) -> Result<(), Error> {
                    value.serialize(&mut *self.encoder)
                }

                fn skip_field(&mut self, _: &'static str) -> Result<(), Error> {
                    Err(Error::new("fields are identified by position, so none can be skipped"))
                }

                #[inline]
                fn end(self) -> Result<(), Error> {
                    self.encoder.0.fill_in_length(self.start);
                    Ok(())
                }
            }
        )*
    };
}

fields!(SerializeStruct, SerializeStructVariant);

macro_rules! tuples {
    ($($trait:ident $method:ident),*) => {
        $(
            impl<S: Sink> ser::$trait for &mut Encoder<S> {
                type Ok = ();
                type Error = Error;

                #[inline]
                fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                    value.serialize(&mut **self)
                }

                #[inline]
                fn end(self) -> Result<(), Error> {
                    Ok(())
                }
            }
        )*
    };
}

tuples!(
    SerializeTuple serialize_element,
    SerializeTupleStruct serialize_field,
    SerializeTupleVariant serialize_field
);

impl<S: Sink> ser::SerializeSeq for Items<'_, S> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut *self.encoder)
    }

    #[inline]
    fn end(self) -> Result<(), Error> {
        self.finish()
    }
}

impl<S: Sink> ser::SerializeMap for Items<'_, S> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        key.serialize(&mut *self.encoder)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(&mut *self.encoder)
    }

    #[inline]
    fn end(self) -> Result<(), Error> {
        self.finish()
    }
}
