//! Reads `.env` and `env_file`.

use super::interpolate::{Lookup, interpolate};
use crate::remark::Remark;
use std::collections::BTreeMap;

/// The most bytes in all values of one file.
const BYTES_MAX: usize = 4 << 20;

/// Adds the variables in `text` to `variables`. In a value, those of `outer` take precedence over
/// earlier ones. With `is_raw`, values are taken as they are written.
pub(crate) fn read(
    file: &str,
    text: &str,
    is_raw: bool,
    outer: Lookup<'_>,
    variables: &mut BTreeMap<String, String>,
) -> Result<(), Remark> {
    let text = text.replace("\r\n", "\n");
    let mut rest = text.as_str();
    let mut bytes = 0;
    loop {
        rest = rest.trim_start();
        let start = text.len() - rest.len();
        let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
        if line.is_empty() {
            return Ok(());
        }
        if line.starts_with('#') {
            rest = after;
            continue;
        }
        // The message must not quote the line, which may have a password.
        let invalid = |key: &str, why: &dyn ToString| Remark {
            file: file.into(),
            line: 1 + text[..start].matches('\n').count(),
            key: key.into(),
            text: why.to_string(),
        };
        let (written, value) = line
            .split_once(['=', ':'])
            .map_or((line, None), |(name, _)| {
                (name, Some(&rest[name.len() + 1..]))
            });
        let name = written
            .strip_prefix("export")
            .filter(|name| name.starts_with([' ', '\t']));
        let name = name.unwrap_or(written).trim();
        if name.is_empty()
            || !name
                .chars()
                .all(|c| c.is_alphanumeric() || "_.-[]".contains(c))
        {
            return Err(invalid(
                "",
                &"must be NAME=VALUE. Put a value of several lines in quotes",
            ));
        }
        let (value, after) = match value {
            None => (outer(name, true), after),
            Some(_) if is_raw => (Some(line[written.len() + 1..].to_owned()), after),
            Some(value) => {
                let (template, after) =
                    template(value).ok_or_else(|| invalid(name, &"has no closing quote"))?;
                let mut lookup = |name: &str, has_default: bool| {
                    let earlier = variables.get(name);
                    outer(name, has_default || earlier.is_some()).or_else(|| earlier.cloned())
                };
                (
                    Some(interpolate(&template, &mut lookup).map_err(|why| invalid(name, &why))?),
                    after,
                )
            }
        };
        bytes += value.as_ref().map_or(0, String::len);
        if bytes > BYTES_MAX {
            return Err(invalid(
                name,
                &"makes the values of this file larger than 4 MiB",
            ));
        }
        variables.extend(value.map(|value| (name.to_owned(), value)));
        rest = after;
    }
}

/// The value at the start of `text`, ready for interpolation, and the text after it.
fn template(text: &str) -> Option<(String, &str)> {
    let trimmed = text.trim_start_matches([' ', '\t']);
    let Some(quote) = trimmed.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
        let (line, after) = trimmed.split_once('\n').unwrap_or((trimmed, ""));
        let value = line.split_once(" #").map_or(line, |(value, _)| value);
        return Some((value.trim_end().into(), after));
    };
    let mut value = String::new();
    let mut characters = trimmed[1..].chars();
    loop {
        match characters.next()? {
            end if end == quote => return Some((value, characters.as_str())),
            '\\' => match (quote, characters.next()?) {
                (_, escaped) if escaped == quote => value.push(quote),
                ('"', 'n') => value.push('\n'),
                ('"', 'r') => value.push('\r'),
                ('"', 't') => value.push('\t'),
                ('"', 'a') => value.push('\x07'),
                ('"', 'b') => value.push('\x08'),
                ('"', 'f') => value.push('\x0c'),
                ('"', 'v') => value.push('\x0b'),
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
