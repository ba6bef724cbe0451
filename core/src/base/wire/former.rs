//! Converts an envelope to the schema of the previous release, by removing the fields added since.
//!
//! This module reads only the schema that was pinned for that release, never the current types. So
//! a type with an incompatible change fails here as it would in an older build.

use super::decode::Decoder;
use super::encode::{Sink, varint};
use super::error::{DecodeError, Error};
use super::{OLDEST, roots, short_name};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;

/// The schema of the previous release.
pub const PINNED: &str = include_str!("former.txt");

/// The name of the enum in the pinned schema that lists the top-level types, each of which is
/// encoded as a whole envelope.
const ALL: &str = "enum everything";

const FITS: &str = "the pinned schema was written by a test";

/// How a value is encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Shape {
    /// A value that always takes this fixed number of bytes.
    Fixed(usize),
    /// A varint.
    Number,
    /// A varint length, followed by that many bytes.
    Bytes,
    Option(Box<Shape>),
    /// A varint count, followed by that many elements. Each element consists of these shapes.
    List(Vec<Shape>),
    Tuple(Vec<Shape>),
    /// An enum value. It is encoded as an index into this list of shapes, followed by a value of
    /// the shape at that index.
    OneOf(Vec<Shape>),
    /// The type with this index.
    Named(usize),
}

/// The description of one type in an earlier release's schema: a struct, an enum variant with named
/// fields, or an enum.
#[derive(Debug, PartialEq, Eq)]
struct Type {
    name: &'static str,
    is_struct: bool,
    /// The encoding of each field if the type is a struct, or of each variant if it is an enum.
    entries: Vec<Shape>,
}

/// The schema of an earlier release.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Former {
    pub(super) version: u16,
    types: Vec<Type>,
    /// The types of whole envelopes, by their names in [`roots`].
    roots: BTreeMap<&'static str, Shape>,
}

impl Former {
    /// Reads a schema such as [`PINNED`].
    pub(super) fn read(pinned: &'static str) -> Former {
        let (first, rest) = pinned.split_once("\n\n").expect(FITS);
        let version = first.strip_prefix("version ").expect(FITS);
        let blocks: Vec<&str> = rest.split("\n\n").collect();
        let heads = blocks
            .iter()
            .map(|block| block.lines().next().expect(FITS))
            .map(|head| head.split_once(' ').expect(FITS).1);
        let indexes: BTreeMap<&str, usize> = heads
            .enumerate()
            .map(|(index, name)| (name, index))
            .collect();
        let entries = |block: &'static str| {
            let lines = block.lines().skip(1);
            lines.map(|line| line.trim_start().split_once(' ').expect(FITS))
        };
        let types = blocks.iter().map(|block| {
            let (kind, name) = block
                .lines()
                .next()
                .expect(FITS)
                .split_once(' ')
                .expect(FITS);
            Type {
                name,
                is_struct: kind == "struct",
                entries: entries(block)
                    .map(|(_, mut of)| shape(&mut of, &indexes))
                    .collect(),
            }
        });
        let all = blocks.iter().find(|block| block.starts_with(ALL));
        let roots = entries(all.expect(FITS));
        Former {
            version: version.parse().expect(FITS),
            types: types.collect(),
            roots: roots
                .map(|(name, mut of)| (name, shape(&mut of, &indexes)))
                .collect(),
        }
    }

    /// Rewrites the envelope of a `T` without the fields that the earlier release lacks. If `exact`
    /// is set, these fields must be zero. Types that are not in [`roots`] are not changed.
    pub(super) fn reduce<T: ?Sized>(
        &self,
        envelope: &[u8],
        exact: bool,
    ) -> Result<Vec<u8>, DecodeError> {
        let root = roots::name_of::<T>().and_then(|name| self.roots.get(name));
        self.reduce_to(root, short_name::<T>(), envelope, exact)
    }

    fn reduce_to(
        &self,
        root: Option<&Shape>,
        expected: &'static str,
        envelope: &[u8],
        exact: bool,
    ) -> Result<Vec<u8>, DecodeError> {
        let Some((version, body)) = envelope.split_first_chunk::<2>() else {
            return Err(DecodeError::Short(envelope.len()));
        };
        let found = u16::from_le_bytes(*version);
        if found < OLDEST {
            return Err(DecodeError::Version { found });
        }
        let mut out = found.min(self.version).to_le_bytes().to_vec();
        let Some(root) = root else {
            out.extend_from_slice(body);
            return Ok(out);
        };
        let mut from = Decoder::new(body, false);
        self.copy(root, exact, &mut from, &mut out)
            .map_err(|error| error.in_envelope(found, self.version, expected))?;
        match from.rest() {
            [] => Ok(out),
            rest => Err(DecodeError::Trailing(rest.len())),
        }
    }

    /// Copies one encoded value of the given `shape` from `from` to `out`.
    fn copy(
        &self,
        shape: &Shape,
        exact: bool,
        from: &mut Decoder<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        match shape {
            Shape::Fixed(count) => {
                for _ in 0..*count {
                    out.push(from.byte()?);
                }
            }
            Shape::Number => put(out, from.number()?),
            Shape::Bytes => {
                let bytes = from.bytes()?;
                put(out, bytes.len() as u64);
                out.extend_from_slice(bytes);
            }
            Shape::Option(inner) => {
                let is_some = from.byte()?;
                out.push(is_some);
                if is_some != 0 {
                    self.copy(inner, exact, from, out)?;
                }
            }
            Shape::List(parts) => {
                let count = from.length()?;
                put(out, count as u64);
                for _ in 0..count {
                    self.copy_all(parts, exact, from, out)?;
                }
            }
            Shape::Tuple(parts) => self.copy_all(parts, exact, from, out)?,
            Shape::OneOf(entries) => self.copy_variant("a result", entries, exact, from, out)?,
            Shape::Named(index) => {
                let named = &self.types[*index];
                if named.is_struct {
                    self.copy_struct(named, exact, from, out)?;
                } else {
                    self.copy_variant(named.name, &named.entries, exact, from, out)?;
                }
            }
        }
        Ok(())
    }

    fn copy_all(
        &self,
        parts: &[Shape],
        exact: bool,
        from: &mut Decoder<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        parts
            .iter()
            .try_for_each(|part| self.copy(part, exact, from, out))
    }

    fn copy_variant(
        &self,
        name: &str,
        entries: &[Shape],
        exact: bool,
        from: &mut Decoder<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let index = from.number()?;
        let entry = usize::try_from(index).ok().and_then(|at| entries.get(at));
        let Some(entry) = entry else {
            return Err(Error::lacking(format!("variant {index} of {name}")));
        };
        put(out, index);
        self.copy(entry, exact, from, out)
    }

    fn copy_struct(
        &self,
        named: &Type,
        exact: bool,
        from: &mut Decoder<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let mut body = Decoder::new(from.bytes()?, false);
        let start = out.len();
        out.push(0);
        for field in &named.entries {
            if body.rest().is_empty() {
                // The data was written by a release even older than the target schema. The
                // remaining fields have defaults.
                break;
            }
            self.copy(field, exact, &mut body, out)?;
        }
        if exact && body.rest().iter().any(|byte| *byte != 0) {
            return Err(Error::lacking(format!("a field of {}", named.name)));
        }
        out.fill_in_length(start);
        Ok(())
    }
}

fn put(out: &mut Vec<u8>, number: u64) {
    let (bytes, count) = varint(number);
    out.extend_from_slice(&bytes[..count]);
}

/// Reads the text of a type, such as `list<option<text>>`, from the front of `text`.
fn shape(text: &mut &'static str, named: &BTreeMap<&str, usize>) -> Shape {
    let end = text.find(['<', '>', ',', '*']).unwrap_or(text.len());
    let (word, rest) = text.split_at(end);
    *text = rest;
    let mut parts = Vec::new();
    if text.starts_with('<') {
        while !text.starts_with('>') {
            *text = &text[1..];
            parts.push(shape(text, named));
            if let Some(repeated) = text.strip_prefix('*') {
                let end = repeated.find('>').expect(FITS);
                parts = vec![parts.remove(0); repeated[..end].parse().expect(FITS)];
                *text = &repeated[end..];
            }
        }
        *text = &text[1..];
    }
    match word {
        "bool" | "i8" | "u8" => Shape::Fixed(1),
        "f32" => Shape::Fixed(4),
        "f64" => Shape::Fixed(8),
        "i128" | "u128" => Shape::Fixed(16),
        "i16" | "i32" | "i64" | "u16" | "u32" | "u64" | "char" => Shape::Number,
        "text" => Shape::Bytes,
        "option" => Shape::Option(Box::new(parts.remove(0))),
        "list" if parts == [Shape::Fixed(1)] => Shape::Bytes,
        "list" | "map" => Shape::List(parts),
        "nothing" | "tuple" => Shape::Tuple(parts),
        "result" => Shape::OneOf(parts),
        name => Shape::Named(named[name]),
    }
}
