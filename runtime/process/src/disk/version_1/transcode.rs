//! Turns an envelope of version 1 into one of version 2, guided by `schema.txt`.
//!
//! Version 1 is the encoding of the crate `postcard`. Version 2 differs in two ways: each struct
//! begins with the number of its bytes, and some structs have more fields. The schema marks those
//! with `+`, and they are filled with zeros. Neither version changes any more, so the schema does
//! not either. No type in it contains itself, so the depth of the recursion is bounded.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The wire format version of the envelopes that this module produces from envelopes of version 1.
const MADE: u16 = 2;

/// The longest varint, in bytes.
const VARINT_BYTES_MAX: usize = 10;

const CUT: &str = "it ends too early";

/// The declaration of a struct or an enum in the schema of the version 1 format.
struct Declared {
    is_enum: bool,
    /// The name and the type of each field or variant.
    entries: Vec<(&'static str, &'static str)>,
}

static SCHEMA: LazyLock<BTreeMap<&str, Declared>> = LazyLock::new(|| {
    let words = |line: &'static str| line.trim().split_once(' ').expect("two words");
    let declare = |text: &'static str| {
        let mut lines = text.lines().map(words);
        let (kind, name) = lines.next().expect("a type has a name");
        let is_enum = kind == "enum";
        let entries = lines.collect();
        (name, Declared { is_enum, entries })
    };
    let types = include_str!("schema.txt").split("\n\n");
    types.map(declare).collect()
});

/// Converts `body`, which is encoded in wire version 1 and has no version prefix, to an envelope
/// with such a prefix. `root` is the name of the value's type in the schema.
pub(super) fn envelope(root: &str, mut body: &[u8]) -> Result<Vec<u8>, String> {
    let mut out = MADE.to_le_bytes().to_vec();
    value(root, &mut body, &mut out)?;
    match body.len() {
        0 => Ok(out),
        rest => Err(format!("{rest} bytes follow it")),
    }
}

/// Converts one value whose type is named by the parameter `of`: consumes the value from `input`,
/// and appends the converted bytes to `out`.
fn value(of: &str, input: &mut &[u8], out: &mut Vec<u8>) -> Result<(), String> {
    match of {
        "nothing" => Ok(()),
        "bool" => bytes(1, input, out),
        "tuple<u8*16>" => bytes(16, input, out),
        "u16" | "u32" | "u64" | "i64" => number(input, out).map(drop),
        "text" | "list<u8>" => bytes(number(input, out)?, input, out),
        _ => match of.strip_suffix('>').and_then(|of| of.split_once('<')) {
            Some((name, parameters)) => generic(name, parameters, input, out),
            None => declared(of, input, out),
        },
    }
}

fn generic(
    name: &str,
    parameters: &str,
    input: &mut &[u8],
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let (parameters, count) = match (name, parameters.split_once('*')) {
        ("tuple", Some((element, count))) => (element, count.parse().expect("a length")),
        ("tuple", None) => (parameters, 1),
        // An option is encoded like a list of at most one element, and a map like a list of pairs.
        _ => (parameters, number(input, out)?),
    };
    // Each element takes at least one byte, so a corrupt count cannot loop beyond the end of the
    // input.
    for _ in 0..count {
        let mut depth = 0;
        let is_separator = |c: char| {
            depth += i32::from(c == '<') - i32::from(c == '>');
            c == ',' && depth == 0
        };
        for parameter in parameters.split(is_separator) {
            value(parameter, input, out)?;
        }
    }
    Ok(())
}

fn declared(name: &str, input: &mut &[u8], out: &mut Vec<u8>) -> Result<(), String> {
    let Declared { is_enum, entries } = &SCHEMA[name];
    if *is_enum {
        let index = number(input, out)?;
        return match usize::try_from(index).ok().and_then(|at| entries.get(at)) {
            Some((_, of)) => value(of, input, out),
            None => Err(format!("{name} has no variant {index}")),
        };
    }
    let mut fields = Vec::new();
    for (field, of) in entries {
        match field.starts_with('+') {
            true => zero(of, &mut fields),
            false => value(of, input, &mut fields)?,
        }
    }
    with_length(&fields, out);
    Ok(())
}

/// Appends the encoding of an empty value of the type named `of` to `out`: all its numbers are
/// zero, and all its lists are empty.
fn zero(of: &str, out: &mut Vec<u8>) {
    match SCHEMA.get(of) {
        Some(declared) if !declared.is_enum => {
            let mut fields = Vec::new();
            for (_, of) in &declared.entries {
                zero(of, &mut fields);
            }
            with_length(&fields, out);
        }
        _ => out.push(0),
    }
}

fn with_length(fields: &[u8], out: &mut Vec<u8>) {
    let mut length = fields.len();
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
    out.extend_from_slice(fields);
}

/// Consumes a varint from `input`, appends it to `out`, and returns its value.
fn number(input: &mut &[u8], out: &mut Vec<u8>) -> Result<u64, String> {
    let mut digits = input.iter().take(VARINT_BYTES_MAX);
    let last = digits.position(|byte| *byte < 0x80).ok_or(CUT)?;
    let digits = input[..=last].iter().rev();
    let number = digits.fold(0, |high, byte| high << 7 | u64::from(byte & 0x7f));
    bytes(last as u64 + 1, input, out)?;
    Ok(number)
}

fn bytes(count: u64, input: &mut &[u8], out: &mut Vec<u8>) -> Result<(), String> {
    let count = usize::try_from(count).map_err(|_| CUT)?;
    let (taken, rest) = input.split_at_checked(count).ok_or(CUT)?;
    out.extend_from_slice(taken);
    *input = rest;
    Ok(())
}
