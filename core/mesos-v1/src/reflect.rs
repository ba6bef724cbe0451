//! The interface through which the codecs access a message. It reads, fills and clears fields by
//! number.
//!
//! One small table and a few functions per message are enough for JSON and protobuf in both
//! directions, the search for missing fields, and random messages in tests.

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// A message that both codecs read and write.
pub trait Message: Reflect + Single + Default + Clone + PartialEq + fmt::Debug {
    /// The message's name in Mesos, without its package.
    const NAME: &'static str;
}

/// A message of any type, as the codecs see it.
pub trait Reflect: Send + Sync {
    /// The message's name in Mesos, without its package.
    fn name(&self) -> &'static str;
    /// The message's fields, in declaration order.
    fn fields(&self) -> &'static [FieldInfo];
    /// The fields that have a value. Bit `i` stands for `fields()[i]`.
    fn present(&self) -> u64;
    /// Whether all required fields have a value. Nested messages are not checked.
    fn has_required(&self) -> bool;
    /// The field with this number.
    fn field(&self, number: u32) -> Option<&dyn Field>;
    /// The field with this number, for writing.
    fn field_mut(&mut self, number: u32) -> Option<&mut dyn Field>;
}

/// A number whose bit `i` is `flags[i]`.
#[inline]
#[must_use]
pub fn bits(flags: &[bool]) -> u64 {
    let mut bits = 0;
    for (index, flag) in flags.iter().enumerate() {
        bits |= u64::from(*flag) << index;
    }
    bits
}

/// The fields that have a value, in declaration order. Most fields of most messages have none.
#[inline]
pub fn present_fields(
    message: &dyn Reflect,
) -> impl Iterator<Item = (&'static FieldInfo, &dyn Field)> {
    let fields = message.fields();
    let mut left = message.present();
    core::iter::from_fn(move || {
        let info = fields.get(left.trailing_zeros() as usize)?;
        left &= left - 1;
        Some((info, message.field(info.number)?))
    })
}

/// Prints the fields that are present. A repeated field is printed once for each value.
impl fmt::Debug for dyn Reflect + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct(self.name());
        for (info, field) in present_fields(self) {
            field.each(&mut |key, value| {
                let value: &dyn fmt::Debug = match &value {
                    Read::Message(message) => message,
                    scalar => scalar,
                };
                match info.label {
                    Label::Map => out.field(info.name, &(key, value)),
                    _ => out.field(info.name, value),
                };
            });
        }
        out.finish()
    }
}

/// How often a field may occur.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Label {
    /// The field occurs at most once in its message.
    Optional,
    /// The field must occur exactly once. A message without it is rejected.
    Required,
    /// The field may occur any number of times.
    Repeated,
    /// The field is a map, so it occurs once for each key.
    Map,
}

/// The type of a field's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `bool`
    Bool,
    /// `int32`
    I32,
    /// The protobuf type `uint32`.
    U32,
    /// `int64`
    I64,
    /// `uint64`
    U64,
    /// `double`
    F64,
    /// `string`
    Str,
    /// `bytes`
    Bytes,
    /// An enumeration, with the names and numbers of its variants.
    Enumeration(&'static [(&'static str, i32)]),
    /// A nested message.
    Message,
}

/// The default value of an absent field, if the API defines one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FieldDefault {
    /// A `bool` value.
    Bool(bool),
    /// An `int32` value.
    I32(i32),
    /// A `uint32` value.
    U32(u32),
    /// A `double` value.
    F64(f64),
    /// A `string` value.
    Str(&'static str),
    /// The name of an enumeration's variant.
    Enum(&'static str),
    /// An empty list: JSON shows this repeated field even if it has no values.
    EmptyList,
}

/// The declaration of a field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FieldInfo {
    /// The field's name in JSON.
    pub name: &'static str,
    /// The field's number in protobuf.
    pub number: u32,
    /// How often the field may occur.
    pub label: Label,
    /// The type of the field's values.
    pub kind: Kind,
    /// The field's default value, if the API defines one.
    pub default: Option<FieldDefault>,
}

/// A value that is not a message, to be stored in a field.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scalar<'a> {
    /// A `bool` value.
    Bool(bool),
    /// An `int32` value.
    I32(i32),
    /// A `uint32` value.
    U32(u32),
    /// An `int64` value.
    I64(i64),
    /// A `uint64` value.
    U64(u64),
    /// A `double` value.
    F64(f64),
    /// A `string` value.
    Str(&'a str),
    /// A `bytes` value.
    Bytes(&'a [u8]),
    /// The number of an enumeration's variant.
    Enumeration(i32),
}

/// A value that was read from a field.
#[derive(Clone, Copy, Debug)]
pub enum Read<'a> {
    /// A `bool` value.
    Bool(bool),
    /// An `int32` value.
    I32(i32),
    /// A `uint32` value.
    U32(u32),
    /// An `int64` value.
    I64(i64),
    /// A `uint64` value.
    U64(u64),
    /// A `double` value.
    F64(f64),
    /// A `string` value.
    Str(&'a str),
    /// A `bytes` value.
    Bytes(&'a [u8]),
    /// A variant of an enumeration: its name and its number.
    Enumeration(&'static str, i32),
    /// A nested message.
    Message(&'a dyn Reflect),
}

/// The type of a single value of a field.
pub trait Single: Sized + Send + Sync {
    /// The kind of a protobuf field whose values have this Rust type.
    const KIND: Kind;
    /// Whether this type is a message.
    const IS_MESSAGE: bool = matches!(Self::KIND, Kind::Message);
    /// Converts a scalar to this type. `None` if it is of another kind, or a number that the
    /// enumeration does not have.
    fn from_scalar(_scalar: Scalar<'_>) -> Option<Self> {
        None
    }
    /// Returns this value in the form that an encoder reads.
    fn read(&self) -> Read<'_>;
    /// An empty message of this type, or `None` if this type is not a message.
    fn blank() -> Option<Self> {
        None
    }
    /// This value as a message, or `None` if this type is not a message.
    fn as_message(&mut self) -> Option<&mut dyn Reflect> {
        None
    }
}

/// A field of a message, which holds zero, one or several values.
pub trait Field {
    /// Whether the field contains no value.
    fn is_absent(&self) -> bool;
    /// Removes all values.
    fn clear(&mut self);
    /// Removes the value of `key`, if the field is a map.
    fn remove(&mut self, _key: &str) {}
    /// Stores a value. In a repeated field, the value is appended; in a map, it is stored under
    /// `key`; in other fields, it replaces the old value. As in protobuf, a number that the
    /// enumeration does not have is ignored.
    fn put(&mut self, key: &str, scalar: Scalar<'_>);
    /// Returns the message in the field, to be filled, and its size in memory in bytes. If there is
    /// none yet, an empty one is added. A repeated field always gets a new one. `None` if the field
    /// does not contain messages.
    fn message(&mut self, key: &str) -> Option<(&mut dyn Reflect, usize)>;
    /// Calls `visit` for each value, with its key if the field is a map.
    fn each(&self, visit: &mut dyn FnMut(&str, Read<'_>));
}

// The `const` conditions below look redundant, because `from_scalar` and `blank` already return
// `None` for the wrong kind of type. They let the compiler omit the unused branch for each of
// several hundred types.
impl<T: Single> Field for Option<T> {
    fn is_absent(&self) -> bool {
        self.is_none()
    }

    fn clear(&mut self) {
        *self = None;
    }

    fn put(&mut self, _: &str, scalar: Scalar<'_>) {
        if const { !T::IS_MESSAGE }
            && let Some(value) = T::from_scalar(scalar)
        {
            *self = Some(value);
        }
    }

    fn message(&mut self, _: &str) -> Option<(&mut dyn Reflect, usize)> {
        if const { !T::IS_MESSAGE } {
            return None;
        }
        if self.is_none() {
            *self = T::blank();
        }
        Some((self.as_mut()?.as_message()?, size_of::<T>()))
    }

    fn each(&self, visit: &mut dyn FnMut(&str, Read<'_>)) {
        if let Some(value) = self {
            visit("", value.read());
        }
    }
}

impl<T: Single> Field for Vec<T> {
    fn is_absent(&self) -> bool {
        self.is_empty()
    }

    fn clear(&mut self) {
        Vec::clear(self);
    }

    fn put(&mut self, _: &str, scalar: Scalar<'_>) {
        if const { !T::IS_MESSAGE }
            && let Some(value) = T::from_scalar(scalar)
        {
            self.push(value);
        }
    }

    fn message(&mut self, _: &str) -> Option<(&mut dyn Reflect, usize)> {
        if const { !T::IS_MESSAGE } {
            return None;
        }
        if self.is_empty() {
            // Messages are large, and most lists are short. A vector would begin with four.
            self.reserve_exact(2);
        }
        self.push(T::blank()?);
        Some((self.last_mut()?.as_message()?, size_of::<T>()))
    }

    fn each(&self, visit: &mut dyn FnMut(&str, Read<'_>)) {
        for value in self {
            visit("", value.read());
        }
    }
}

impl<T: Single> Field for BTreeMap<String, T> {
    fn is_absent(&self) -> bool {
        self.is_empty()
    }

    fn clear(&mut self) {
        BTreeMap::clear(self);
    }

    fn remove(&mut self, key: &str) {
        BTreeMap::remove(self, key);
    }

    fn put(&mut self, key: &str, scalar: Scalar<'_>) {
        if const { !T::IS_MESSAGE }
            && let Some(value) = T::from_scalar(scalar)
        {
            self.insert(key.to_owned(), value);
        }
    }

    fn message(&mut self, key: &str) -> Option<(&mut dyn Reflect, usize)> {
        if const { !T::IS_MESSAGE } {
            return None;
        }
        if !self.contains_key(key) {
            self.insert(key.to_owned(), T::blank()?);
        }
        let value = self.get_mut(key)?;
        Some((value.as_message()?, size_of::<T>()))
    }

    fn each(&self, visit: &mut dyn FnMut(&str, Read<'_>)) {
        for (key, value) in self {
            visit(key, value.read());
        }
    }
}

impl<T: Single> Single for Box<T> {
    const KIND: Kind = T::KIND;

    fn from_scalar(scalar: Scalar<'_>) -> Option<Self> {
        T::from_scalar(scalar).map(Box::new)
    }

    fn read(&self) -> Read<'_> {
        T::read(self)
    }

    fn blank() -> Option<Self> {
        T::blank().map(Box::new)
    }

    fn as_message(&mut self) -> Option<&mut dyn Reflect> {
        T::as_message(self)
    }
}

macro_rules! single {
    ($type:ty, $kind:ident) => {
        impl Single for $type {
            const KIND: Kind = Kind::$kind;

            fn from_scalar(scalar: Scalar<'_>) -> Option<Self> {
                match scalar {
                    Scalar::$kind(value) => Some(value.into()),
                    _ => None,
                }
            }

            fn read(&self) -> Read<'_> {
                Read::$kind((*self).into())
            }
        }
    };
}

single!(bool, Bool);
single!(i32, I32);
single!(u32, U32);
single!(i64, I64);
single!(u64, U64);
single!(f64, F64);

impl Single for String {
    const KIND: Kind = Kind::Str;

    fn from_scalar(scalar: Scalar<'_>) -> Option<Self> {
        match scalar {
            Scalar::Str(text) => Some(text.to_owned()),
            _ => None,
        }
    }

    fn read(&self) -> Read<'_> {
        Read::Str(self)
    }
}

impl Single for Vec<u8> {
    const KIND: Kind = Kind::Bytes;

    fn from_scalar(scalar: Scalar<'_>) -> Option<Self> {
        match scalar {
            Scalar::Bytes(bytes) => Some(bytes.to_vec()),
            _ => None,
        }
    }

    fn read(&self) -> Read<'_> {
        Read::Bytes(self)
    }
}

/// A field's name without `r#`, which Rust requires in front of keywords.
#[must_use]
pub const fn plain_name(name: &'static str) -> &'static str {
    match name.as_bytes() {
        [b'r', b'#', ..] => name.split_at(2).1,
        _ => name,
    }
}

/// Whether no required field is missing.
#[must_use]
pub fn is_complete(message: &dyn Reflect) -> bool {
    let mut found = message.has_required();
    for (info, field) in present_fields(message) {
        if info.kind == Kind::Message {
            field.each(&mut |_, value| {
                if let Read::Message(inner) = value {
                    found = found && is_complete(inner);
                }
            });
        }
    }
    found
}

/// The paths of the required fields that are missing, e.g. `accept.offer_ids[0].value`. At most
/// `limit` paths are returned.
#[must_use]
pub fn missing(message: &dyn Reflect, limit: usize) -> Vec<String> {
    let mut found = Vec::new();
    let mut path = String::new();
    find_missing(message, &mut path, &mut found, limit);
    found
}

fn find_missing(message: &dyn Reflect, path: &mut String, found: &mut Vec<String>, limit: usize) {
    for info in message.fields() {
        let Some(field) = message.field(info.number) else {
            continue;
        };
        if info.label == Label::Required && field.is_absent() && found.len() < limit {
            found.push(format!("{path}{}", info.name));
        }
        if info.kind != Kind::Message {
            continue;
        }
        let mut index = 0;
        field.each(&mut |_, value| {
            let Read::Message(inner) = value else { return };
            let length = path.len();
            path.push_str(info.name);
            if matches!(info.label, Label::Repeated | Label::Map) {
                path.push_str(&format!("[{index}]"));
            }
            path.push('.');
            find_missing(inner, path, found, limit);
            path.truncate(length);
            index += 1;
        });
    }
}
