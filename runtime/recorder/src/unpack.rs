//! Decodes what [`crate::pack`] has encoded. Placeholders are padded back to the lengths of the
//! values that they replace.

use crate::hidden::{FILLER, TOKEN_BYTES};
use serde::de::value::U32Deserializer;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Visitor};
use std::fmt;

/// The maximum memory for the expanded placeholders in one value. A master stores at most 1 GiB for
/// schedulers, and holds that data in its registry and in up to four snapshots.
const FILLED_BYTES_MAX: u64 = 6 << 30;

/// The error for bytes that are not in the recording format that this build writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreadable;

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this build cannot read the value")
    }
}

impl std::error::Error for Unreadable {}

impl de::Error for Unreadable {
    fn custom<T: fmt::Display>(_: T) -> Unreadable {
        Unreadable
    }
}

type Read<T> = Result<T, Unreadable>;

/// Decodes the values in a recording's packed bytes, one after another.
#[derive(Debug)]
pub struct Unpacker {
    bytes: Vec<u8>,
    at: usize,
    filled: u64,
}

impl Unpacker {
    #[must_use]
    pub const fn new(bytes: Vec<u8>) -> Unpacker {
        Unpacker {
            bytes,
            at: 0,
            filled: 0,
        }
    }

    /// Deserializes the next value from the packed bytes.
    pub fn unpack<T: DeserializeOwned>(&mut self) -> Read<T> {
        self.filled = 0;
        T::deserialize(self)
    }

    /// Whether all bytes were read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.at == self.bytes.len()
    }

    /// Reads a length-prefixed run of bytes.
    pub fn counted(&mut self) -> Read<&[u8]> {
        let count = self.count()?;
        self.take(count)
    }

    fn take(&mut self, count: usize) -> Read<&[u8]> {
        let taken = self.bytes[self.at..].get(..count).ok_or(Unreadable)?;
        self.at += count;
        Ok(taken)
    }

    fn byte(&mut self) -> Read<u8> {
        Ok(self.take(1)?[0])
    }

    fn number(&mut self) -> Read<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Unreadable)
    }

    fn signed(&mut self) -> Read<i64> {
        let value = self.number()?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    /// Reads the number of elements in a list. Each element takes at least one byte, so a count
    /// above the remaining bytes is rejected, and a corrupt count cannot cause a long loop.
    fn count(&mut self) -> Read<usize> {
        let count = self.number()? as usize;
        let fits = count <= self.bytes.len() - self.at;
        fits.then_some(count).ok_or(Unreadable)
    }

    fn text_or_bytes(&mut self) -> Read<Vec<u8>> {
        let marked = self.number()?;
        let length = (marked >> 1) as usize;
        if marked & 1 == 0 {
            return Ok(self.take(length)?.to_vec());
        }
        self.filled += length as u64;
        if self.filled > FILLED_BYTES_MAX {
            return Err(Unreadable);
        }
        let mut placeholder = self.take(length.min(TOKEN_BYTES))?.to_vec();
        placeholder.resize(length, FILLER);
        Ok(placeholder)
    }

    fn text(&mut self) -> Read<String> {
        String::from_utf8(self.text_or_bytes()?).map_err(|_| Unreadable)
    }

    fn items(&mut self, left: usize) -> Items<'_> {
        Items { from: self, left }
    }
}

macro_rules! values {
    ($from:ident $visitor:ident $($($method:ident)|+ ($($name:tt: $type:ty),*) $body:expr;)*) => {
        $(values!(@each $from $visitor [$($method)+] ($($name: $type),*) $body);)*
    };
    (@each $from:ident $visitor:ident [$($method:ident)+] $parameters:tt $body:expr) => {
        $(values!(@one $from $visitor $method $parameters $body);)+
    };
    (@one $from:ident $visitor:ident $method:ident ($($name:tt: $type:ty),*) $body:expr) => {
        #[allow(unused_variables, reason = "some values have no bytes")]
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* $visitor: V) -> Read<V::Value> {
            let $from = self;
            $body
        }
    };
}

type Name = &'static str;

impl<'de> de::Deserializer<'de> for &mut Unpacker {
    type Error = Unreadable;

    values! { from to
        deserialize_any | deserialize_identifier | deserialize_ignored_any() Err(Unreadable);
        deserialize_bool() to.visit_bool(from.byte()? != 0);
        deserialize_u8() to.visit_u8(from.byte()?);
        deserialize_u16 | deserialize_u32 | deserialize_u64() to.visit_u64(from.number()?);
        deserialize_i8 | deserialize_i16 | deserialize_i32 | deserialize_i64()
            to.visit_i64(from.signed()?);
        deserialize_f32 | deserialize_f64() to.visit_f64(f64::from_bits(from.number()?));
        deserialize_char() to.visit_char(char::from_u32(from.number()? as u32).ok_or(Unreadable)?);
        deserialize_str | deserialize_string() to.visit_string(from.text()?);
        deserialize_bytes | deserialize_byte_buf() to.visit_byte_buf(from.text_or_bytes()?);
        deserialize_option() if from.byte()? == 0 { to.visit_none() } else { to.visit_some(from) };
        deserialize_unit() to.visit_unit();
        deserialize_unit_struct(_: Name) to.visit_unit();
        deserialize_newtype_struct(_: Name) to.visit_newtype_struct(from);
        deserialize_seq() { let count = from.count()?; to.visit_seq(from.items(count)) };
        deserialize_map() { let count = from.count()?; to.visit_map(from.items(count)) };
        deserialize_tuple(count: usize) to.visit_seq(from.items(count));
        deserialize_tuple_struct(_: Name, count: usize) to.visit_seq(from.items(count));
        deserialize_struct(_: Name, fields: &'static [Name]) to.visit_seq(from.items(fields.len()));
        deserialize_enum(_: Name, _: &'static [Name]) to.visit_enum(from);
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

struct Items<'a> {
    from: &'a mut Unpacker,
    left: usize,
}

impl<'de> de::SeqAccess<'de> for Items<'_> {
    type Error = Unreadable;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Read<Option<T::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        seed.deserialize(&mut *self.from).map(Some)
    }
}

impl<'de> de::MapAccess<'de> for Items<'_> {
    type Error = Unreadable;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Read<Option<K::Value>> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Read<V::Value> {
        seed.deserialize(&mut *self.from)
    }
}

impl<'de> de::EnumAccess<'de> for &mut Unpacker {
    type Error = Unreadable;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Read<(T::Value, Self)> {
        let index = U32Deserializer::<Unreadable>::new(self.number()? as u32);
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Unpacker {
    type Error = Unreadable;

    fn unit_variant(self) -> Read<()> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Read<T::Value> {
        seed.deserialize(self)
    }

    values! { from to
        tuple_variant(count: usize) to.visit_seq(from.items(count));
        struct_variant(fields: &'static [Name]) to.visit_seq(from.items(fields.len()));
    }
}
