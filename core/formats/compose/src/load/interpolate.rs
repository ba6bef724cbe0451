//! Replaces `$NAME` and `${NAME}`, with Compose's defaults and alternatives.

use crate::remark::excerpt;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Values by their names. They are shared, because a file can look a large one up very often.
pub(crate) type Variables = BTreeMap<String, Rc<str>>;

/// The deepest nesting of defaults.
const DEPTH_MAX: usize = 32;

/// The longest result. Variables that repeat each other could otherwise grow without bounds.
const BYTES_MAX: usize = 1 << 20;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error(
        "has an invalid variable. Write ${{NAME}} or ${{NAME:-default}}, or $$ for a dollar sign"
    )]
    Invalid,
    #[error("needs the variable {0}{1}. Set it in the shell or in .env")]
    Required(String, String),
    #[error("is larger than 1 MiB with its variables")]
    TooLarge,
}

/// Returns a variable's value. The flag says whether the text has a value for an unset one.
pub(crate) type Lookup<'a> = &'a mut dyn FnMut(&str, bool) -> Option<Rc<str>>;

pub(crate) fn interpolate(text: &str, lookup: Lookup<'_>) -> Result<String, Error> {
    nested(text, lookup, 0)
}

fn nested(text: &str, lookup: Lookup<'_>, depth: usize) -> Result<String, Error> {
    let mut result = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        result += before;
        rest = after;
        let name = leading_name(after);
        if let Some(after) = after.strip_prefix('$') {
            result.push('$');
            rest = after;
        } else if let Some(inside) = after.strip_prefix('{') {
            let end = closing_brace(inside)
                .filter(|_| depth < DEPTH_MAX)
                .ok_or(Error::Invalid)?;
            result += &braced(&inside[..end], lookup, depth + 1)?;
            rest = &inside[end + 1..];
        } else if name.is_empty() {
            result.push('$');
        } else {
            result += &lookup(name, false).unwrap_or_default();
            rest = &after[name.len()..];
        }
        if result.len() > BYTES_MAX {
            return Err(Error::TooLarge);
        }
    }
    Ok(result + rest)
}

fn leading_name(text: &str) -> &str {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return "";
    }
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    &text[..end.unwrap_or(text.len())]
}

fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 0;
    for (index, byte) in text.bytes().enumerate() {
        match byte {
            b'{' => open += 1,
            b'}' if open == 0 => return Some(index),
            b'}' => open -= 1,
            _ => {}
        }
    }
    // A default may have an opening brace without a partner.
    text.rfind('}')
}

fn braced(inside: &str, lookup: Lookup<'_>, depth: usize) -> Result<String, Error> {
    let name = leading_name(inside);
    let rest = &inside[name.len()..];
    if name.is_empty() {
        return Err(Error::Invalid);
    }
    if rest.is_empty() {
        return Ok(lookup(name, false).as_deref().unwrap_or_default().into());
    }
    let mut value = lookup(name, true);
    let rest = match rest.strip_prefix(':') {
        Some(rest) => {
            value.take_if(|value| value.is_empty());
            rest
        }
        None => rest,
    };
    match (rest.split_at_checked(1).ok_or(Error::Invalid)?, value) {
        (("-" | "?", _), Some(value)) => Ok(value.to_string()),
        (("-", other), None) | (("+", other), Some(_)) => nested(other, lookup, depth),
        (("+", _), None) => Ok(String::new()),
        (("?", ""), None) => Err(Error::Required(name.into(), String::new())),
        (("?", why), None) => Err(Error::Required(name.into(), format!(" ({})", excerpt(why)))),
        _ => Err(Error::Invalid),
    }
}
