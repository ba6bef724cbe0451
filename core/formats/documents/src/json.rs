//! Reads JSON that a person has written with an editor.
//!
//! As in Jackson, which Marathon and Chronos use, the text may be UTF-8, UTF-16 or UTF-32, with or
//! without a byte order mark.

use crate::SyntaxError;
use serde_json::Value;
use std::borrow::Cow;

/// Reads one JSON value.
///
/// # Errors
/// The position of the mistake, and its probable cause.
pub fn parse(bytes: &[u8]) -> Result<Value, SyntaxError> {
    let text = &*text(bytes)?;
    serde_json::from_str(text).map_err(|error| SyntaxError::Json {
        message: error.to_string(),
        cause: cause(text, &error),
    })
}

/// Reads one JSON value, or else the documents that `yaml` finds in the text. They are taken for
/// definitions, in which numbers and booleans may be quoted.
///
/// # Errors
/// The position of the mistake. Input that starts like JSON gets the JSON parser's error.
pub fn parse_or(
    bytes: &[u8],
    yaml: fn(&str) -> Result<Vec<Value>, SyntaxError>,
) -> Result<Vec<Value>, SyntaxError> {
    let text = &*text(bytes)?;
    // Do not fall back to YAML if the text starts like JSON: broken JSON is often valid YAML with a
    // different meaning.
    match first_line(text).is_none_or(|line| line.starts_with(['{', '[', '/', '@'])) {
        true => {
            let mut document = parse(bytes)?;
            crate::quoted::unquote(&mut document);
            Ok(vec![document])
        }
        false => yaml(text),
    }
}

/// The first line that is not empty or a comment.
fn first_line(text: &str) -> Option<&str> {
    let mut lines = text.split(['\n', '\r']).map(str::trim);
    lines.find(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The text of a file, without a byte order mark.
///
/// # Errors
/// If the file is not valid UTF-8, UTF-16 or UTF-32.
pub fn text(bytes: &[u8]) -> Result<Cow<'_, str>, SyntaxError> {
    Ok(match decode(bytes)? {
        Cow::Borrowed(text) => text.trim_prefix('\u{feff}').into(),
        Cow::Owned(text) => text.trim_prefix('\u{feff}').to_owned().into(),
    })
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, SyntaxError> {
    // JSON begins with an ASCII character, so the positions of the zero bytes at the start reveal
    // the encoding.
    let (width, is_big_endian) = match bytes {
        [0, 0, _, _, ..] => (4, true),
        [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] => (4, false),
        [0xfe, 0xff, ..] | [0, _, ..] => (2, true),
        [0xff, 0xfe, ..] | [_, 0, ..] => (2, false),
        _ => {
            return str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| {
                let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n');
                SyntaxError::NotUtf8 { line: line.count() }
            });
        }
    };
    let append = |number: u32, byte: &u8| number << 8 | u32::from(*byte);
    let units = bytes.chunks(width).map(|unit| match is_big_endian {
        true => unit.iter().fold(0, append),
        false => unit.iter().rfold(0, append),
    });
    let text: Option<String> = match width {
        2 => char::decode_utf16(units.map(|unit| unit as u16))
            .map(Result::ok)
            .collect(),
        _ => units.map(char::from_u32).collect(),
    };
    match text {
        Some(text) if bytes.len().is_multiple_of(width) => Ok(Cow::Owned(text)),
        _ => Err(SyntaxError::NotUnicode { bits: width * 8 }),
    }
}

/// Returns the probable cause of `error`, if it is a common mistake that the parser's own message
/// does not explain.
fn cause(text: &str, error: &serde_json::Error) -> Option<&'static str> {
    let Some(first) = first_line(text) else {
        return Some("the text is empty");
    };
    let is_key = |(key, _): (&str, _)| key.chars().all(|c| c.is_alphanumeric() || c == '_');
    if first.starts_with("---")
        || first.starts_with("- ")
        || first.split_once(':').is_some_and(is_key)
    {
        return Some("this looks like YAML, and only JSON is read: convert it");
    }
    // The column counts bytes from 1.
    let line = text.split('\n').nth(error.line().checked_sub(1)?)?;
    let (before, rest) = line.split_at_checked(error.column().checked_sub(1)?)?;
    Some(match rest.chars().next()? {
        _ if error.is_eof() => "a bracket or a quotation mark is not closed",
        '/' | '#' => "JSON has no comments",
        '\'' | '\u{201c}' | '\u{201d}' => "JSON needs straight double quotation marks",
        '$' | '%' | '<' => "a placeholder of a template is not filled in",
        '{' if before.ends_with('{') => "a placeholder of a template is not filled in",
        '\u{a0}' => "this is a no-break space: replace it by a plain one",
        '@' if before.is_empty() => "this looks like a file's name, not its content",
        c if c.is_alphabetic() && before.trim_end().ends_with(['{', ',']) => {
            "text that starts with { or [ is read as JSON, which needs double quotation marks \
             around keys and strings. For YAML, remove the outer braces, or start with a line ---"
        }
        c if c.is_ascii_digit() && before.ends_with(',') => "a number must not have a comma",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::parse;
    use serde_json::json;

    #[test]
    fn every_encoding_is_read_with_and_without_its_mark() {
        for text in ["{\"a\": \"ü𝄞\"}", "\u{feff}{\"a\": \"ü𝄞\"}"] {
            let wide = || text.chars().map(u32::from);
            let encodings: [Vec<u8>; 5] = [
                text.into(),
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
                wide().flat_map(u32::to_le_bytes).collect(),
                wide().flat_map(u32::to_be_bytes).collect(),
            ];
            for bytes in encodings {
                assert_eq!(parse(&bytes), Ok(json!({ "a": "ü𝄞" })), "{bytes:?}");
            }
        }
    }

    #[test]
    fn an_error_names_the_cause() {
        let cases: [(&[u8], &str); 13] = [
            (b"{id: /web}", "is read as JSON"),
            (b"{\"cpus\": 0,5}", "must not have a comma"),
            (b" \n", "empty"),
            (b"# web\nid: /web\ncmd: x\n", "YAML"),
            (b"---\n{}", "YAML"),
            (b"{\n  // all\n}", "line 2 column 3: JSON has no comments"),
            (b"{'id': 1}", "double quotation marks"),
            (
                "{\u{201c}id\u{201d}: 1}".as_bytes(),
                "double quotation marks",
            ),
            (b"{\"mem\": ${MEM}}", "template"),
            (b"{\"mem\": {{mem}}}", "template"),
            (b"{\"id\": [1", "not closed"),
            (b"{\n\"id\": \"gr\xfcn\"}", "line 2 is not UTF-8"),
            (b"\xff\xfe{\0}", "UTF-16"),
        ];
        for (bytes, cause) in cases {
            let error = parse(bytes).unwrap_err().to_string();
            assert!(error.contains(cause), "{cause}: {error}");
        }
    }
}
