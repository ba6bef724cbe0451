//! A serde serializer that writes nothing: it passes the parts of a value to a [`Visitor`].

use serde::Serialize;
use serde::ser;
use std::fmt;

/// Receives the parts of a value in the order of their declaration.
pub(crate) trait Visitor {
    /// Called for a number, a character or a boolean. A 128-bit number causes two calls.
    fn word(&mut self, _: u64) {}
    /// Called for a string or a byte string.
    fn bytes(&mut self, _: &[u8]) {}
    /// Called for an `Option`. Returns whether its content should be visited.
    fn option(&mut self, is_some: bool) -> bool;
    /// The start of a sequence or a map.
    fn list(&mut self, length: Option<usize>) -> Step;
    /// Called for an enum's variant, before its fields are visited.
    fn variant(&mut self, index: u32, name: &'static str, has_named_fields: bool) -> Step;
}

/// The result of visiting one part of a value. Returning `Err(Stop)` stops the walk over the value.
pub(crate) type Step = Result<(), Stop>;

#[derive(Debug)]
pub(crate) struct Stop;

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the walk was stopped")
    }
}

impl std::error::Error for Stop {}

impl ser::Error for Stop {
    fn custom<T: fmt::Display>(_: T) -> Stop {
        Stop
    }
}

/// Passes the serialized parts of `value` to `visitor`, until all are visited or the visitor asks
/// to stop.
pub(crate) fn walk<T: Serialize + ?Sized>(value: &T, visitor: &mut impl Visitor) -> Step {
    value.serialize(Walker(visitor))
}

struct Walker<'a, V>(&'a mut V);

type Name = &'static str;

macro_rules! words {
    ($($method:ident($type:ty)),*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Step {
            self.serialize_u64(value as u64)
        }
    )*};
}

impl<V: Visitor> ser::Serializer for Walker<'_, V> {
    type Ok = ();
    type Error = Stop;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    words!(serialize_bool(bool), serialize_char(char));
    words!(serialize_u8(u8), serialize_u16(u16), serialize_u32(u32));
    words!(serialize_i8(i8), serialize_i16(i16));
    words!(serialize_i32(i32), serialize_i64(i64));

    #[inline]
    fn serialize_u64(self, value: u64) -> Step {
        self.0.word(value);
        Ok(())
    }
    fn serialize_f32(self, value: f32) -> Step {
        self.serialize_u32(value.to_bits())
    }
    fn serialize_f64(self, value: f64) -> Step {
        self.serialize_u64(value.to_bits())
    }
    fn serialize_i128(self, value: i128) -> Step {
        self.serialize_u128(value as u128)
    }
    fn serialize_u128(self, value: u128) -> Step {
        self.0.word(value as u64);
        self.serialize_u64((value >> 64) as u64)
    }
    fn serialize_str(self, value: &str) -> Step {
        self.serialize_bytes(value.as_bytes())
    }
    fn serialize_bytes(self, value: &[u8]) -> Step {
        self.0.bytes(value);
        Ok(())
    }
    fn serialize_none(self) -> Step {
        self.0.option(false);
        Ok(())
    }
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Step {
        match self.0.option(true) {
            true => value.serialize(self),
            false => Ok(()),
        }
    }
    fn serialize_unit(self) -> Step {
        Ok(())
    }
    fn serialize_unit_struct(self, _: Name) -> Step {
        Ok(())
    }
    fn serialize_unit_variant(self, _: Name, index: u32, name: Name) -> Step {
        self.0.variant(index, name, false)
    }
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Step {
        value.serialize(self)
    }
    fn serialize_newtype_variant<T>(self, _: Name, index: u32, name: Name, value: &T) -> Step
    where
        T: Serialize + ?Sized,
    {
        self.0.variant(index, name, false)?;
        value.serialize(self)
    }
    fn serialize_seq(self, length: Option<usize>) -> Result<Self, Stop> {
        self.0.list(length).map(|()| self)
    }
    fn serialize_map(self, length: Option<usize>) -> Result<Self, Stop> {
        self.serialize_seq(length)
    }
    fn serialize_tuple(self, _: usize) -> Result<Self, Stop> {
        Ok(self)
    }
    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Self, Stop> {
        Ok(self)
    }
    fn serialize_struct(self, _: Name, _: usize) -> Result<Self, Stop> {
        Ok(self)
    }
    fn serialize_tuple_variant(self, _: Name, at: u32, name: Name, _: usize) -> Result<Self, Stop> {
        self.0.variant(at, name, false).map(|()| self)
    }
    fn serialize_struct_variant(
        self,
        _: Name,
        at: u32,
        name: Name,
        _: usize,
    ) -> Result<Self, Stop> {
        self.0.variant(at, name, true).map(|()| self)
    }
    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! compound {
    ($($trait:ident { $($method:ident($($key:ty)?))* })*) => {$(
        impl<V: Visitor> ser::$trait for Walker<'_, V> {
            type Ok = ();
            type Error = Stop;
            $(
                #[inline]
                fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? value: &T) -> Step {
                    value.serialize(Walker(&mut *self.0))
                }
            )*
            fn end(self) -> Step {
                Ok(())
            }
        }
    )*};
}

compound! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStructVariant { serialize_field(Name) }
}

impl<V: Visitor> ser::SerializeStruct for Walker<'_, V> {
    type Ok = ();
    type Error = Stop;

    #[inline]
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> Step {
        // The cause in a task's status repeats what its message says. Without it, the hash of a
        // seed stays comparable with that of builds whose statuses have only the message.
        if name == "end_cause" {
            return Ok(());
        }
        value.serialize(Walker(&mut *self.0))
    }

    fn end(self) -> Step {
        Ok(())
    }
}
