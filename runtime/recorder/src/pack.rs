//! Encodes states, inputs and effects, with placeholders for all hidden values.
//!
//! Unlike [`tepui_core::wire`], this encoding does not prefix structs with their lengths, because
//! only the same build reads it. So a large state can be written to disk piece by piece.

use crate::directory::Directory;
use crate::format;
pub use crate::hidden::Key;
use crate::hidden::{self, FieldCache, Hidden, TOKEN_BYTES, quick_hash};
use serde::ser::{self, Serialize};
use std::fmt;
use std::ops::Range;
use tepui_core::wire::repeated;

/// A node's state is written out in pieces while it is being packed. A piece is written once it has
/// reached this size.
const PIECE_BYTES: usize = 256 << 10;

/// How many of the latest [`repeated`] values are remembered.
const REPEATED_MAX: usize = 4;

/// The error for a value that cannot be recorded: either it cannot be encoded, or a piece of it
/// could not be written to the recording's directory.
#[derive(Clone, Copy, Debug)]
pub struct Refused;

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value cannot be recorded")
    }
}

impl std::error::Error for Refused {}

impl ser::Error for Refused {
    fn custom<T: fmt::Display>(_: T) -> Refused {
        Refused
    }
}

pub type Packed = Result<(), Refused>;

/// Identifies a [`repeated`] value during one call of [`Packer::pack`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Origin {
    address: usize,
    size: usize,
    hidden: Hidden,
}

/// The recorder's serializer. There is only this one, so that each type's serialization code is
/// compiled only once for the recorder.
#[derive(Debug)]
pub struct Packer {
    pub(crate) bytes: Vec<u8>,
    /// The key from which placeholders are derived. `None` in a replay, where hidden values are
    /// already placeholders.
    pub(crate) key: Option<Key>,
    hidden: Hidden,
    /// `None` in a packer that packs only a few values.
    fields: Option<FieldCache>,
    /// The latest [`repeated`] values, and where they are in `bytes`.
    repeated: Vec<(Origin, Range<usize>)>,
    /// Whether the current value is an element of a list. This is how a list of `u8` is recognized
    /// as a byte string.
    is_listed: bool,
    /// Whether the value of the label whose key was packed last stays readable.
    is_label_readable: bool,
    is_checksum: bool,
    /// Whether checksums leave out all hidden values (those that a recording replaces by
    /// placeholders).
    omits_hidden: bool,
    pub(crate) is_scheduler: bool,
    /// Where the pieces of a state are written while it is being packed.
    pub(crate) directory: Option<Box<Directory>>,
}

impl Packer {
    #[must_use]
    pub const fn new(key: Option<Key>) -> Packer {
        Packer {
            bytes: Vec::new(),
            key,
            hidden: Hidden::Nothing,
            fields: None,
            repeated: Vec::new(),
            is_listed: false,
            is_label_readable: false,
            is_checksum: false,
            omits_hidden: false,
            is_scheduler: false,
            directory: None,
        }
    }

    /// A packer that takes longer to create, but is faster for many values.
    pub(crate) fn for_many(key: Key) -> Packer {
        Packer {
            fields: Some(FieldCache::new()),
            ..Packer::new(Some(key))
        }
    }

    /// Appends a value.
    #[inline]
    pub fn pack<T: Serialize + ?Sized>(&mut self, value: &T) -> Packed {
        self.hidden = Hidden::Nothing;
        self.is_listed = false;
        // After the previous call, its values may have been changed or dropped.
        self.repeated.clear();
        value.serialize(self)
    }

    /// Packs a value, or copies its bytes if it was packed just before.
    #[inline]
    fn pack_repeated<T: Serialize + ?Sized>(&mut self, value: &T) -> Packed {
        if self.directory.is_some() {
            // The earlier bytes of a state may have been written to the disk already.
            return value.serialize(self);
        }
        let origin = Origin {
            address: std::ptr::from_ref(value).addr(),
            size: size_of_val(value),
            hidden: self.hidden,
        };
        if let Some((_, range)) = self.repeated.iter().find(|(known, _)| *known == origin) {
            self.bytes.extend_from_within(range.clone());
            return Ok(());
        }
        let start = self.bytes.len();
        value.serialize(&mut *self)?;
        if self.repeated.len() == REPEATED_MAX {
            self.repeated.remove(0);
        }
        self.repeated.push((origin, start..self.bytes.len()));
        Ok(())
    }

    /// The checksum of what `pack` appends. The appended bytes are then discarded.
    #[inline]
    pub fn checksum(&mut self, pack: impl FnOnce(&mut Packer) -> Packed) -> u32 {
        let start = self.bytes.len();
        self.is_checksum = true;
        // Ignore a failure. A value that cannot be encoded fails at the same place in the replay,
        // so the checksums still match.
        let _ = pack(self);
        (self.is_checksum, self.omits_hidden) = (false, false);
        let checksum = quick_hash(&self.bytes[start..]) as u32;
        self.bytes.truncate(start);
        checksum
    }

    /// Excludes all hidden (redacted) values from the checksum that is being computed.
    pub(crate) fn omit_hidden(&mut self) {
        self.omits_hidden = true;
    }

    #[inline]
    pub(crate) fn number(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    /// Writes a placeholder for `value`: only its length and its token. The lowest bit of the
    /// length field marks it as a placeholder.
    #[inline]
    fn placeholder(&mut self, value: &[u8]) {
        if self.omits_hidden || self.is_checksum && self.hidden == Hidden::Derived {
            return;
        }
        if self.is_scheduler && self.hidden == Hidden::Status {
            return self.plain(&hidden::addresses_only(value));
        }
        self.number((value.len() as u64) << 1 | 1);
        let shown = value.len().min(TOKEN_BYTES);
        match self.key {
            _ if shown == 0 => {}
            Some(key) => self.bytes.extend_from_slice(&key.token(value)[..shown]),
            _ => self.bytes.extend_from_slice(&value[..shown]),
        }
    }

    #[inline]
    fn plain(&mut self, text: &[u8]) {
        self.number((text.len() as u64) << 1);
        self.bytes.extend_from_slice(text);
    }

    #[inline]
    fn hidden_text(&mut self, text: &str) {
        let is_forbidden = |c: char| c.is_control() || " \"<>\\^`{|}".contains(c);
        match self.hidden {
            Hidden::LabelKey => {
                self.is_label_readable = hidden::is_read_by_scheduler(text);
                self.plain(text.as_bytes());
            }
            Hidden::Logins => self.plain(&hidden::without_logins(text)),
            Hidden::Quotes => self.plain(hidden::without_quotes(text).as_bytes()),
            Hidden::Query => match self.key {
                Some(key) => self.plain(&hidden::without_query(text, key)),
                None => self.plain(text.as_bytes()),
            },
            _ if self.omits_hidden => {}
            Hidden::Label if text == "true" => self.plain(text.as_bytes()),
            // Nodes reject definitions with blank strings, NUL bytes or forbidden URI characters.
            // Keep such strings invalid, so that the replay rejects them too.
            _ if text.trim().is_empty() => self.plain(text.as_bytes()),
            _ if text.contains('\0') => self.plain(&vec![0; text.len()]),
            Hidden::Uri if text.contains(is_forbidden) => self.plain(&vec![b'^'; text.len()]),
            _ => self.placeholder(text.as_bytes()),
        }
    }

    #[inline]
    fn count(&mut self, count: Option<usize>) -> Packed {
        // Leave the length of a hidden list out of the checksum. The number of a command's
        // arguments may depend on the spaces in hidden text, which a replay does not have.
        if !(self.omits_hidden && self.hidden == Hidden::Texts) {
            self.number(count.ok_or(Refused)? as u64);
        }
        Ok(())
    }

    #[inline]
    fn parts(&mut self, owner: &'static str) -> Result<Parts<'_>, Refused> {
        self.is_listed = false;
        Ok(Parts {
            outer: self.hidden,
            packer: self,
            owner,
            is_first: true,
        })
    }

    /// Writes the bytes that were packed so far to the recording directory, and clears the buffer.
    /// Does nothing if this packer has no directory.
    pub(crate) fn spill(&mut self) -> Packed {
        if let Some(directory) = &mut self.directory {
            for piece in self.bytes.chunks(format::PAYLOAD_BYTES_MAX) {
                directory.write(format::STATE, piece).ok_or(Refused)?;
            }
            self.bytes.clear();
        }
        Ok(())
    }
}

/// The fields or elements of a value that is being packed.
#[derive(Debug)]
pub struct Parts<'a> {
    packer: &'a mut Packer,
    owner: &'static str,
    /// Which data is hidden from the recording in the enclosing value that these fields or elements
    /// belong to.
    outer: Hidden,
    is_first: bool,
}

impl Parts<'_> {
    #[inline]
    fn field(&mut self, name: &'static str) -> &mut Packer {
        self.packer.hidden = match self.outer {
            Hidden::Nothing | Hidden::Digests | Hidden::Quotes => match &mut self.packer.fields {
                Some(fields) => fields.of_field(self.owner, name),
                None => hidden::of_field(self.owner, name),
            },
            outer => outer,
        };
        self.packer.is_listed = false;
        self.packer
    }

    /// Prepares the packer for one element of a tuple, or for the key or the value of a map entry,
    /// by deciding what to hide in it.
    #[inline]
    fn of_pair(&mut self, is_key: bool) -> &mut Packer {
        self.packer.hidden = match self.outer {
            Hidden::Values if is_key => Hidden::Nothing,
            Hidden::Labels if is_key => Hidden::LabelKey,
            Hidden::Labels if self.packer.is_label_readable => Hidden::Nothing,
            Hidden::Labels => Hidden::Label,
            Hidden::Values => Hidden::Texts,
            outer => outer,
        };
        self.packer.is_listed = false;
        self.packer
    }

    #[inline]
    fn of_tuple(&mut self) -> &mut Packer {
        let is_first = std::mem::take(&mut self.is_first);
        self.of_pair(is_first)
    }

    #[inline]
    fn of_list(&mut self) -> Result<&mut Packer, Refused> {
        if self.packer.bytes.len() >= PIECE_BYTES {
            self.packer.spill()?;
        }
        (self.packer.hidden, self.packer.is_listed) = (self.outer, true);
        Ok(self.packer)
    }
}

macro_rules! values {
    ($($method:ident($packer:ident $(, $name:tt: $type:ty)*) $body:expr;)*) => {$(
        #[inline]
        fn $method(self $(, $name: $type)*) -> Packed {
            let $packer = self;
            $body;
            Ok(())
        }
    )*};
}

macro_rules! compounds {
    ($($method:ident($($name:tt: $type:ty),*) $owner:expr $(, $number:expr)?;)*) => {$(
        #[inline]
        fn $method(self, $($name: $type),*) -> Result<Parts<'a>, Refused> {
            $(self.number($number.into());)?
            self.parts($owner)
        }
    )*};
}

type Name = &'static str;

impl<'a> ser::Serializer for &'a mut Packer {
    type Ok = ();
    type Error = Refused;
    type SerializeSeq = Parts<'a>;
    type SerializeTuple = Parts<'a>;
    type SerializeTupleStruct = Parts<'a>;
    type SerializeTupleVariant = Parts<'a>;
    type SerializeMap = Parts<'a>;
    type SerializeStruct = Parts<'a>;
    type SerializeStructVariant = Parts<'a>;

    values! {
        serialize_bool(to, value: bool) to.bytes.push(value.into());
        serialize_u8(to, value: u8) to.bytes.push(if to.is_listed { 0 } else { value });
        serialize_u16(to, value: u16) to.number(value.into());
        serialize_u32(to, value: u32) to.number(value.into());
        serialize_u64(to, value: u64) match (to.hidden, to.key) {
            (Hidden::Digests, Some(key)) => to.number(key.digest(value)),
            _ => to.number(value),
        };
        serialize_i8(to, value: i8) to.serialize_i64(value.into())?;
        serialize_i16(to, value: i16) to.serialize_i64(value.into())?;
        serialize_i32(to, value: i32) to.serialize_i64(value.into())?;
        serialize_i64(to, value: i64) to.number(((value << 1) ^ (value >> 63)) as u64);
        serialize_f32(to, value: f32) to.number(f64::from(value).to_bits());
        serialize_f64(to, value: f64) to.number(value.to_bits());
        serialize_char(to, value: char) to.number(value.into());
        serialize_bytes(to, value: &[u8]) to.placeholder(value);
        serialize_str(to, value: &str) match to.hidden {
            // A digest in text is an image's, which the scheduler compares with names.
            Hidden::Nothing | Hidden::Digests => to.plain(value.as_bytes()),
            Hidden::Derived => to.placeholder(value.as_bytes()),
            _ => to.hidden_text(value),
        };
        serialize_none(to) to.bytes.push(0);
        serialize_unit(_to) {};
        serialize_unit_struct(_to, _: Name) {};
        serialize_unit_variant(to, _: Name, index: u32, _: Name) to.number(index.into());
    }

    compounds! {
        serialize_tuple(_: usize) "";
        serialize_tuple_struct(_: Name, _: usize) "";
        serialize_tuple_variant(_: Name, index: u32, _: Name, _: usize) "", index;
        serialize_struct(name: Name, _: usize) name;
        serialize_struct_variant(_: Name, index: u32, name: Name, _: usize) name, index;
    }

    #[inline]
    fn serialize_seq(self, count: Option<usize>) -> Result<Parts<'a>, Refused> {
        self.count(count)?;
        self.parts("")
    }

    #[inline]
    fn serialize_map(self, count: Option<usize>) -> Result<Parts<'a>, Refused> {
        self.serialize_seq(count)
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Packed {
        self.bytes.push(1);
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: Name, value: &T) -> Packed {
        if name == repeated::NAME {
            return self.pack_repeated(value);
        }
        // While digests are being hidden, do not hide a newtype value. Digests are plain numbers,
        // so a newtype that appears beside one is a log position.
        if self.hidden == Hidden::Digests {
            self.hidden = Hidden::Nothing;
        }
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        owner: Name,
        index: u32,
        variant: Name,
        value: &T,
    ) -> Packed {
        if hidden::is_variant_hidden(owner, variant) {
            self.hidden = Hidden::Texts;
        }
        self.number(index.into());
        self.is_listed = false;
        value.serialize(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! parts {
    ($($trait:ident { $($method:ident($parts:ident $(, $name:ident)?) $packer:expr;)* })*) => {$(
        impl ser::$trait for Parts<'_> {
            type Ok = ();
            type Error = Refused;

            $(
                #[inline]
                fn $method<T: Serialize + ?Sized>(&mut self, $($name: Name,)? value: &T) -> Packed {
                    let $parts = self;
                    value.serialize($packer)
                }
            )*

            #[inline]
            fn end(self) -> Packed {
                Ok(())
            }
        }
    )*};
}

parts! {
    SerializeSeq { serialize_element(parts) parts.of_list()?; }
    SerializeTuple { serialize_element(parts) parts.of_tuple(); }
    SerializeTupleStruct { serialize_field(parts) parts.of_tuple(); }
    SerializeTupleVariant { serialize_field(parts) parts.of_tuple(); }
    SerializeStruct { serialize_field(parts, name) parts.field(name); }
    SerializeStructVariant { serialize_field(parts, name) parts.field(name); }
    SerializeMap {
        serialize_key(parts) { parts.of_list()?; parts.of_pair(true) };
        serialize_value(parts) parts.of_pair(false);
    }
}
