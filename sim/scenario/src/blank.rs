//! Reads a blank value, `~` or `null` as an empty list or mapping, where one is expected.
//!
//! People leave `faults:` behind when they comment out its entries. The YAML parser refuses that,
//! and its only option for it would also turn a forgotten string into an empty one.

use serde::de::value::{self, MapDeserializer, SeqDeserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use std::{fmt, iter};

/// Wraps a deserializer, and in turn everything through which serde reaches a nested value.
pub(crate) struct BlankAsEmpty<T>(pub T);

/// Visits an optional collection, and hands an empty one to the visitor in place of `None`.
struct Collection<V>(Kind, V);

enum Kind {
    List,
    Map,
    Struct(&'static str, &'static [&'static str]),
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Collection<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.1.expecting(f)
    }

    fn visit_none<E: Error>(self) -> Result<V::Value, E> {
        let nothing = iter::empty::<((), ())>();
        let empty: Result<_, value::Error> = match self.0 {
            Kind::List => self.1.visit_seq(SeqDeserializer::new(iter::empty::<()>())),
            Kind::Map | Kind::Struct(..) => self.1.visit_map(MapDeserializer::new(nothing)),
        };
        // The parser's own error for a missing field would have the line of the enclosing key.
        empty.map_err(E::custom)
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        let visitor = BlankAsEmpty(self.1);
        match self.0 {
            Kind::List => value.deserialize_seq(visitor),
            Kind::Map => value.deserialize_map(visitor),
            Kind::Struct(name, fields) => value.deserialize_struct(name, fields, visitor),
        }
    }
}

/// Defines methods that pass their arguments on, with a wrapped visitor.
macro_rules! pass_on {
    ($($method:ident($($name:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* v: V) -> Result<V::Value, Self::Error> {
            self.0.$method($($name,)* BlankAsEmpty(v))
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for BlankAsEmpty<D> {
    type Error = D::Error;

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_option(Collection(Kind::List, visitor))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_option(Collection(Kind::Map, visitor))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        if name == "Location" {
            // The parser supplies this part of a `Spanned`, and only as a struct.
            return self.0.deserialize_struct(name, fields, visitor);
        }
        let kind = Kind::Struct(name, fields);
        self.0.deserialize_option(Collection(kind, visitor))
    }

    pass_on! {
        deserialize_any() deserialize_ignored_any() deserialize_identifier() deserialize_option()
        deserialize_bool() deserialize_char() deserialize_str() deserialize_string()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64()
        deserialize_f32() deserialize_f64() deserialize_bytes() deserialize_byte_buf()
        deserialize_unit() deserialize_unit_struct(name: &'static str)
        deserialize_newtype_struct(name: &'static str)
        deserialize_tuple(length: usize)
        deserialize_tuple_struct(name: &'static str, length: usize)
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }
}

/// Defines methods that pass a single value on.
macro_rules! visit {
    ($($method:ident($type:ty))*) => {$(
        fn $method<E: Error>(self, value: $type) -> Result<V::Value, E> {
            self.0.$method(value)
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for BlankAsEmpty<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    // By default, the methods for smaller numbers and for other kinds of strings call these.
    visit! {
        visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_i128(i128) visit_u128(u128)
        visit_f64(f64) visit_str(&str) visit_bytes(&[u8])
    }

    fn visit_none<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_none()
    }

    fn visit_unit<E: Error>(self) -> Result<V::Value, E> {
        self.0.visit_unit()
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        self.0.visit_some(BlankAsEmpty(value))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        self.0.visit_newtype_struct(BlankAsEmpty(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(BlankAsEmpty(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(BlankAsEmpty(map))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, choice: A) -> Result<V::Value, A::Error> {
        self.0.visit_enum(BlankAsEmpty(choice))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for BlankAsEmpty<S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(BlankAsEmpty(value))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for BlankAsEmpty<A> {
    type Error = A::Error;

    fn next_element_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        self.0.next_element_seed(BlankAsEmpty(seed))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for BlankAsEmpty<A> {
    type Error = A::Error;

    fn next_key_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        self.0.next_key_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(BlankAsEmpty(seed))
    }
}

impl<'de, A: EnumAccess<'de>> EnumAccess<'de> for BlankAsEmpty<A> {
    type Error = A::Error;
    type Variant = BlankAsEmpty<A::Variant>;

    fn variant_seed<S>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error>
    where
        S: DeserializeSeed<'de>,
    {
        let (name, variant) = self.0.variant_seed(seed)?;
        Ok((name, BlankAsEmpty(variant)))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for BlankAsEmpty<A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.0.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.0.newtype_variant_seed(BlankAsEmpty(seed))
    }

    pass_on! {
        tuple_variant(length: usize)
        struct_variant(fields: &'static [&'static str])
    }
}
