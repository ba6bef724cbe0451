//! Discovers how a type is encoded by deserialising it from synthetic input.
//!
//! A deserialiser sees which parts a type requests, but only along one path: one variant of each
//! enum, and no element of an empty list. So the tracer reads the type repeatedly. Each time it
//! takes the shortest path to a part that it has not seen yet.

use super::text::{Kind, Schema};
use super::type_table::TypeTable;
use serde::de::value::{Error, U32Deserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer,
    MapAccess, SeqAccess, VariantAccess, Visitor,
};
use std::any::type_name;
use std::cell::RefCell;
use std::vec;

/// Traces types that are sent or stored.
#[derive(Default)]
pub struct Tracer {
    found: RefCell<TypeTable>,
    /// The names of the top-level types, each with the index of its shape.
    roots: Vec<(&'static str, usize)>,
    /// When tracing types that are stored as JSON, the sample value that every string field
    /// receives. `None` when tracing the binary wire format.
    json_text: Option<&'static str>,
}

impl Tracer {
    /// Creates a tracer for types that are stored as JSON. Every string field receives `text`, so
    /// types that validate a string must accept that value.
    #[must_use]
    pub fn json(text: &'static str) -> Tracer {
        Tracer {
            json_text: Some(text),
            ..Tracer::default()
        }
    }

    /// Adds `T` and all types within it under `name`. Trace new top-level types after the existing
    /// ones.
    ///
    /// # Panics
    /// When `T` contains itself, or rejects the values that the tracer gives it.
    pub fn trace<T: DeserializeOwned>(&mut self, name: &'static str) {
        let place = self.found.borrow_mut().place();
        while !self.found.borrow_mut().is_done(place) {
            let before = self.found.borrow().news;
            let read = T::deserialize(At {
                tracer: self,
                place,
                of: type_name::<T>(),
            });
            let stuck = self.found.borrow().news == before;
            assert!(
                !stuck,
                "{} cannot be traced: {:?}",
                type_name::<T>(),
                read.err()
            );
        }
        self.roots.push((name, place));
    }

    /// Returns the schema of all traced types. `version` is the format version with which values of
    /// these types are encoded.
    #[must_use]
    pub fn schema(self, version: Option<u16>) -> Schema {
        self.found.into_inner().schema(version, self.roots)
    }
}

/// A deserialiser for the value at one position in the traced type.
#[derive(Clone, Copy)]
struct At<'t> {
    tracer: &'t Tracer,
    place: usize,
    /// The full name of the Rust type, including module paths. Serde itself reports only the bare
    /// names of types.
    of: &'static str,
}

impl<'t> At<'t> {
    fn found(&self) -> std::cell::RefMut<'t, TypeTable> {
        self.tracer.found.borrow_mut()
    }

    fn parts(self, name: &'static str, count: usize) -> Vec<usize> {
        self.found().parts(self.place, name, count)
    }

    fn items(self, places: Vec<usize>) -> Items<'t> {
        Items {
            tracer: self.tracer,
            places: places.into_iter(),
        }
    }

    /// The full path of a type with this name.
    fn path(&self, name: &str) -> String {
        let mut paths = self
            .of
            .split(|c: char| !(c.is_alphanumeric() || c == '_' || c == ':'));
        let path = paths.find(|path| path.rsplit("::").next() == Some(name));
        path.unwrap_or(name).to_string()
    }

    fn fields<'de, V: Visitor<'de>>(
        self,
        path: &str,
        names: &[&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let number = self.found().named(self.place, path, Kind::Struct, names);
        self.found().open(number);
        let mut fields = Fields {
            tracer: self.tracer,
            number,
            next: 0,
            ended: None,
        };
        let read = visitor.visit_seq(&mut fields);
        let ended = fields.ended;
        self.found()
            .close(number, ended.map(|at| (at, read.is_ok())));
        read
    }
}

macro_rules! plain {
    ($($method:ident $visit:ident $value:expr, $name:literal;)*) => {
        $(
            fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
                self.parts($name, 0);
                visitor.$visit($value)
            }
        )*
    };
}

impl<'de> Deserializer<'de> for At<'_> {
    type Error = Error;

    plain! {
        deserialize_bool visit_bool false, "bool";
        deserialize_i8 visit_i8 1, "i8";
        deserialize_i16 visit_i16 1, "i16";
        deserialize_i32 visit_i32 1, "i32";
        deserialize_i64 visit_i64 1, "i64";
        deserialize_i128 visit_i128 1, "i128";
        deserialize_u8 visit_u8 1, "u8";
        deserialize_u16 visit_u16 1, "u16";
        deserialize_u32 visit_u32 1, "u32";
        deserialize_u64 visit_u64 1, "u64";
        deserialize_u128 visit_u128 1, "u128";
        deserialize_f32 visit_f32 1.0, "f32";
        deserialize_f64 visit_f64 1.0, "f64";
        deserialize_char visit_char 'a', "char";
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.parts("text", 0);
        visitor.visit_str(self.tracer.json_text.unwrap_or("a"))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let why = "the wire format reads only values whose types are known";
        let text = self.tracer.json_text.ok_or_else(|| Error::custom(why))?;
        self.parts("any", 0);
        visitor.visit_str(text)
    }

    /// Encoded like a list of bytes.
    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let byte = self.parts("list", 1)[0];
        self.found().parts(byte, "u8", 0);
        visitor.visit_bytes(&[])
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let place = self.parts("option", 1)[0];
        let done = self.found().is_done(place);
        match done {
            true => visitor.visit_none(),
            false => visitor.visit_some(At { place, ..self }),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.parts("nothing", 0);
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let mut places = self.parts("list", 1);
        places.retain(|place| !self.found().is_done(*place));
        visitor.visit_seq(self.items(places))
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let places = self.parts("tuple", count);
        visitor.visit_seq(self.items(places))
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
        let mut places = self.parts("map", 2);
        if places.iter().all(|place| self.found().is_done(*place)) {
            places.clear();
        }
        visitor.visit_map(self.items(places))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(&self.path(name), fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let path = self.path(name);
        let variant = |places: &[usize]| {
            let unseen = places
                .iter()
                .position(|place| !self.found().is_done(*place));
            let index = unseen.unwrap_or_default();
            Variant {
                at: At {
                    place: places[index],
                    ..self
                },
                path: format!("{path}.{}", variants[index]),
                index: index as u32,
            }
        };
        if name == "Result" {
            // `Result` is generic, so each use of it is traced as a separate type.
            return visitor.visit_enum(variant(&self.parts("result", 2)));
        }
        let number = self.found().named(self.place, &path, Kind::Enum, variants);
        let places = self.found().places(number);
        self.found().open(number);
        let read = visitor.visit_enum(variant(&places));
        self.found().close(number, None);
        read
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_any(visitor)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Yields the fields of the type that has the index `number` in the type table.
struct Fields<'t> {
    tracer: &'t Tracer,
    number: usize,
    next: usize,
    /// The index of the field before which the tracer ends the input. If the struct can still be
    /// read, that field has a default.
    ended: Option<usize>,
}

impl<'de> SeqAccess<'de> for Fields<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let found = self.tracer.found.borrow();
        let entry = found.entry(self.number, self.next);
        if self.ended.is_none() && entry.optional.is_none() {
            self.ended = Some(self.next);
        }
        self.next += 1;
        if self.ended.is_some() {
            return Ok(None);
        }
        let place = entry.shape;
        drop(found);
        let of = type_name::<T::Value>();
        let tracer = self.tracer;
        seed.deserialize(At { tracer, place, of }).map(Some)
    }
}

/// A synthetic sequence that the tracer passes to a deserialiser. It yields one element for each
/// position in `places`, which are positions in the traced type.
struct Items<'t> {
    tracer: &'t Tracer,
    places: vec::IntoIter<usize>,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let tracer = self.tracer;
        let of = type_name::<T::Value>();
        let read = |place| seed.deserialize(At { tracer, place, of });
        self.places.next().map(read).transpose()
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let value = self.next_element_seed(seed)?;
        Ok(value.expect("a key has a value"))
    }
}

/// The enum variant named `path`. `at` deserialises its content.
struct Variant<'t> {
    at: At<'t>,
    path: String,
    index: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<(T::Value, Self), Error> {
        let index: U32Deserializer<Error> = self.index.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.at.parts("nothing", 0);
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        let of = type_name::<T::Value>();
        seed.deserialize(At { of, ..self.at })
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Error> {
        self.at.deserialize_tuple(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.at.fields(&self.path, fields, visitor)
    }
}
