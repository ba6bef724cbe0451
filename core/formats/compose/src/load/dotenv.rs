//! Reads `.env` and `env_file`.

use super::interpolate::{Lookup, Variables, interpolate};
use crate::budget::{VALUE_BYTES, lookups};
use crate::remark::Remark;
use std::rc::Rc;
use std::str::Chars;

/// The most bytes in all variables of one file.
const BYTES_MAX: usize = 4 << 20;

// No message quotes a line, which may have a password.
const NO_ASSIGNMENT: &str = "must be NAME=VALUE. Put a value of several lines in quotes";
const LONE_CR: &str = "has a line that ends with CR alone. Save the file with LF or CRLF";
const NO_TEXT: &str = "has a NUL, or is not UTF-8. Save the file as UTF-8";
const TOO_LARGE: &str = "makes the variables of this file larger than 4 MiB. Remove some";

/// Adds the variables in `text` to `variables`, and returns their cost in bytes. In a value, those
/// of `outer` take precedence over earlier ones. With `is_raw`, values are taken literally.
pub(crate) fn read(
    file: &str,
    text: &str,
    is_raw: bool,
    outer: Lookup<'_>,
    variables: &mut Variables,
) -> Result<usize, Remark> {
    let text = text.replace("\r\n", "\n");
    let mut rest = text.trim_start();
    let mut bytes = 0;
    while !rest.is_empty() {
        let start = text.len() - rest.len();
        let invalid = |key: &str, why: &str| Remark {
            file: file.into(),
            line: 1 + text[..start].matches('\n').count(),
            key: key.into(),
            text: why.into(),
        };
        if rest.starts_with('#') {
            let (_, after) = line(rest).map_err(|why| invalid("", why))?;
            rest = after.trim_start();
            continue;
        }
        let (written, after) = rest.split_at(rest.find(['=', ':', '\n']).unwrap_or(rest.len()));
        let name = name(written).map_err(|why| invalid("", why))?;
        let (value, after) = match after.strip_prefix(['=', ':']) {
            None => (outer(name, true), after),
            Some(after) if is_raw => {
                let (value, after) = line(after).map_err(|why| invalid(name, why))?;
                (Some(Rc::from(value)), after)
            }
            Some(after) => {
                let (template, after) = template(after).map_err(|why| invalid(name, why))?;
                bytes += lookups(&template);
                let mut lookup = |name: &str, has_default: bool| {
                    let earlier = variables.get(name);
                    outer(name, has_default || earlier.is_some()).or_else(|| earlier.cloned())
                };
                let value = interpolate(&template, &mut lookup)
                    .map_err(|why| invalid(name, &why.to_string()))?;
                (Some(Rc::from(value)), after)
            }
        };
        bytes += VALUE_BYTES + name.len() + value.as_deref().map_or(0, str::len);
        if bytes > BYTES_MAX {
            return Err(invalid(name, TOO_LARGE));
        }
        if let Some(value) = value {
            if value.contains('\0') {
                return Err(invalid(name, NO_TEXT));
            }
            variables.insert(name.to_owned(), value);
        }
        rest = after.trim_start();
    }
    Ok(bytes)
}

/// The rest of the current line, and the text after it.
fn line(text: &str) -> Result<(&str, &str), &'static str> {
    let (line, after) = text.split_once('\n').unwrap_or((text, ""));
    // Compose would take the following lines for a part of this one.
    if line.trim_end().contains('\r') {
        return Err(LONE_CR);
    }
    Ok((line, after))
}

fn name(written: &str) -> Result<&str, &'static str> {
    let exported = written
        .strip_prefix("export")
        .filter(|name| name.starts_with([' ', '\t']));
    let name = exported.unwrap_or(written).trim();
    let is_allowed = |c: char| c.is_alphanumeric() || "_.-[]".contains(c);
    match name.chars().find(|c| !is_allowed(*c)) {
        None if !name.is_empty() => Ok(name),
        Some('\r') => Err(LONE_CR),
        Some('\0') => Err(NO_TEXT),
        _ => Err(NO_ASSIGNMENT),
    }
}

/// The value at the start of `text`, ready for interpolation, and the text after it.
fn template(text: &str) -> Result<(String, &str), &'static str> {
    const UNCLOSED: &str = "has no closing quote";
    let trimmed = text.trim_start_matches([' ', '\t', '\x0b', '\x0c', '\u{85}', '\u{a0}']);
    let Some(quote) = trimmed.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
        let (line, after) = line(trimmed)?;
        let value = line.split_once(" #").map_or(line, |(value, _)| value);
        return Ok((value.trim_end().into(), after));
    };
    let mut value = String::new();
    let mut characters = trimmed[1..].chars();
    loop {
        match characters.next().ok_or(UNCLOSED)? {
            end if end == quote => return Ok((value, characters.as_str())),
            '\\' => match (quote, characters.next().ok_or(UNCLOSED)?) {
                (_, escaped) if escaped == quote => value.push(quote),
                ('"', 'n') => value.push('\n'),
                ('"', 'r') => value.push('\r'),
                ('"', 't') => value.push('\t'),
                ('"', 'a') => value.push('\x07'),
                ('"', 'b') => value.push('\x08'),
                ('"', 'f') => value.push('\x0c'),
                ('"', 'v') => value.push('\x0b'),
                // Without three octal digits, Compose drops the 0.
                ('"', '0') => value.push(octal(&mut characters).unwrap_or('\\')),
                ('"', '\\') => value.push('\\'),
                ('"', '$') => value += "$$",
                (_, '$') => value += "\\$$",
                (_, other) => value.extend(['\\', other]),
            },
            '$' if quote == '\'' => value += "$$",
            other => value.push(other),
        }
    }
}

/// Takes three octal digits, if they are next, as a character of Latin-1.
fn octal(characters: &mut Chars<'_>) -> Option<char> {
    let (digits, after) = characters.as_str().split_at_checked(3)?;
    if digits.starts_with('+') {
        return None;
    }
    let code = u8::from_str_radix(digits, 8).ok()?;
    *characters = after.chars();
    Some(code.into())
}
