//! Reads values in the format that [`super`] describes. The input may come from an attacker.

use super::error::Error;
use alloc::format;
use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

/// Decodes one value.
pub(super) struct Decoder<'de> {
    /// The bytes of the input that are not decoded yet; within a struct, only those of the struct.
    rest: &'de [u8],
    /// Whether decoding fails at a field that this build does not have, unless the field has its
    /// default value.
    exact: bool,
    /// How many more bytes of memory the elements of lists and maps may use. An empty string takes
    /// one byte in the input but 24 in memory, so limiting the input is not enough.
    memory: usize,
}

/// The base memory allowance, in bytes, for the elements of decoded lists and maps. It applies even
/// to the shortest input.
const MEMORY_LEAST: usize = 64 << 20;

/// The additional bytes of memory that elements of lists and maps may take for each byte of the
/// input.
const MEMORY_PER_BYTE: usize = 8;

impl<'de> Decoder<'de> {
    pub(super) fn new(bytes: &'de [u8], exact: bool) -> Decoder<'de> {
        Decoder {
            rest: bytes,
            exact,
            memory: MEMORY_LEAST + MEMORY_PER_BYTE * bytes.len(),
        }
    }

    /// The input bytes that have not been decoded yet.
    pub(super) fn rest(&self) -> &'de [u8] {
        self.rest
    }

    #[inline]
    pub(super) fn byte(&mut self) -> Result<u8, Error> {
        match self.rest {
            [first, rest @ ..] => {
                self.rest = rest;
                Ok(*first)
            }
            [] => Err(cut()),
        }
    }

    #[inline]
    pub(super) fn number(&mut self) -> Result<u64, Error> {
        match self.byte()? {
            first @ 0..0x80 => Ok(first.into()),
            first => self.long_number(first),
        }
    }

    fn long_number(&mut self, first: u8) -> Result<u64, Error> {
        let mut value = u64::from(first & 0x7f);
        for shift in (7..64).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if (bits << shift) >> shift != bits {
                break;
            }
            value |= bits << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(too_large())
    }

    #[inline]
    fn signed(&mut self) -> Result<i64, Error> {
        let value = self.number()?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    /// Reads a length or a count, and checks that as many bytes are left.
    #[inline]
    pub(super) fn length(&mut self) -> Result<usize, Error> {
        match usize::try_from(self.number()?) {
            Ok(length) if length <= self.rest.len() => Ok(length),
            _ => Err(cut()),
        }
    }

    /// Charges one more element of a list or a map against the memory limit.
    #[inline]
    fn count<T>(&mut self) -> Result<(), Error> {
        let left = self.memory.checked_sub(size_of::<T>());
        self.memory = left.ok_or_else(too_much)?;
        Ok(())
    }

    #[inline]
    pub(super) fn bytes(&mut self) -> Result<&'de [u8], Error> {
        let length = self.length()?;
        let (bytes, rest) = self.rest.split_at(length);
        self.rest = rest;
        Ok(bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or_else(cut)?;
        self.rest = rest;
        Ok(*bytes)
    }

    /// Reads the fields of the struct `name`, and skips those that this build does not have.
    #[inline]
    fn fields<V: Visitor<'de>>(&mut self, name: &str, visitor: V) -> Result<V::Value, Error> {
        let body = self.bytes()?;
        let after = core::mem::replace(&mut self.rest, body);
        let value = visitor.visit_seq(Fields(self))?;
        // Most defaults are encoded as zeros, so any other byte means that an unknown field is set.
        if self.exact && self.rest.iter().any(|byte| *byte != 0) {
            return Err(Error::lacking(format!("a field of {name}")));
        }
        self.rest = after;
        Ok(value)
    }
}

#[cold]
fn cut() -> Error {
    Error::new("the input ends too early")
}

#[cold]
fn too_much() -> Error {
    Error::new("it would take too much memory")
}

#[cold]
fn too_large() -> Error {
    Error::new("a number is too large for its type")
}

macro_rules! numbers {
    ($($method:ident $visit:ident $read:ident;)*) => {
        $(
            #[inline]
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
                let value = self.$read()?;
                visitor.$visit(value.try_into().map_err(|_| too_large())?)
            }
        )*
    };
}

macro_rules! raw {
    ($($method:ident $visit:ident $type:ty;)*) => {
        $(
            #[inline]
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
                visitor.$visit(<$type>::from_le_bytes(self.array()?))
            }
        )*
    };
}

macro_rules! untyped {
    ($($method:ident)*) => {
        $(
            fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
                Err(Error::new("only values whose types are known can be read"))
            }
        )*
    };
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = Error;

    numbers! {
        deserialize_u16 visit_u16 number;
        deserialize_u32 visit_u32 number;
        deserialize_i16 visit_i16 signed;
        deserialize_i32 visit_i32 signed;
    }

    raw! {
        deserialize_i8 visit_i8 i8;
        deserialize_i128 visit_i128 i128;
        deserialize_u128 visit_u128 u128;
        deserialize_f32 visit_f32 f32;
        deserialize_f64 visit_f64 f64;
    }

    untyped!(deserialize_any deserialize_identifier deserialize_ignored_any);

    #[inline]
    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u64(self.number()?)
    }

    #[inline]
    fn deserialize_i64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i64(self.signed()?)
    }

    #[inline]
    fn deserialize_u8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u8(self.byte()?)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.byte()? {
            0 => visitor.visit_bool(false),
            1 => visitor.visit_bool(true),
            _ => Err(Error::new("a boolean is neither 0 nor 1")),
        }
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let code = u32::try_from(self.number()?).ok().and_then(char::from_u32);
        visitor.visit_char(code.ok_or_else(|| Error::new("a character is invalid"))?)
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match core::str::from_utf8(self.bytes()?) {
            Ok(text) => visitor.visit_borrowed_str(text),
            Err(_) => Err(Error::new("a string is not valid UTF-8")),
        }
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_borrowed_bytes(self.bytes()?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.byte()? {
            0 => visitor.visit_none(),
            1 => visitor.visit_some(self),
            _ => Err(Error::new(
                "an optional value is neither present nor absent",
            )),
        }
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

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        // Every element takes at least one byte, so the number of bytes left limits the count.
        let left = self.length()?;
        visitor.visit_seq(Items {
            decoder: self,
            left,
        })
    }

    #[inline]
    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Items {
            decoder: self,
            left: count,
        })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(count, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let left = self.length()?;
        visitor.visit_map(Items {
            decoder: self,
            left,
        })
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(name, visitor)
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let index = self.number()?;
        if index >= variants.len() as u64 {
            return Err(Error::lacking(format!("variant {index} of {name}")));
        }
        visitor.visit_enum(Variant {
            decoder: self,
            name,
            index: index as u32,
        })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Gives serde the fields of a struct, by decoding them one after another.
struct Fields<'a, 'de>(&'a mut Decoder<'de>);

impl<'de> SeqAccess<'de> for Fields<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let at_end = self.0.rest.is_empty();
        match seed.deserialize(&mut *self.0) {
            Ok(value) => Ok(Some(value)),
            // The struct ends before this field, because its writer did not have the field yet.
            // `None` makes serde use the field's default. (A field that takes no bytes was read
            // above.)
            Err(_) if at_end => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Decodes a sequence whose number of elements is known in advance.
struct Items<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let Some(left) = self.left.checked_sub(1) else {
            return Ok(None);
        };
        self.left = left;
        self.decoder.count::<T::Value>()?;
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        self.decoder.count::<V::Value>()?;
        seed.deserialize(&mut *self.decoder)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// The decoder's state while it reads the variant with this `index` of the enum `name`.
struct Variant<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    name: &'static str,
    index: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Error;
    type Variant = Self;

    #[inline]
    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), Error> {
        let index: U32Deserializer<Error> = self.index.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    #[inline]
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self.decoder)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Error> {
        self.decoder.deserialize_tuple(count, visitor)
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.decoder.fields(self.name, visitor)
    }
}
