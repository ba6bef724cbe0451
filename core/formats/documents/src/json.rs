//! Reads JSON that a person has written with an editor.

use crate::{SyntaxError, start, text};
use serde_json::Value;
use std::collections::BTreeSet;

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
            refuse_repeated_keys(text)?;
            crate::quoted::unquote(&mut document);
            Ok(vec![document])
        }
        false => yaml(text),
    }
}

/// Checks that no object in the valid JSON `text` has a key twice. The parser keeps only the last
/// value, so a second `volumes` or `env` would drop the first.
fn refuse_repeated_keys(text: &str) -> Result<(), SyntaxError> {
    let mut objects: Vec<BTreeSet<String>> = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find(['{', '}', '"']) {
        rest = &rest[at..];
        let mut length = 1;
        if rest.starts_with('{') {
            objects.push(BTreeSet::new());
        } else if rest.starts_with('}') {
            objects.pop();
        } else {
            let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
            let Some(Ok(name)) = strings.next() else {
                unreachable!("the parser has accepted this string");
            };
            length = strings.byte_offset();
            if rest[length..].trim_start().starts_with(':')
                && let Some(keys) = objects.last_mut()
                && let Some(name) = keys.replace(name)
            {
                let line = text[..text.len() - rest.len()].split('\n').count();
                return Err(SyntaxError::Json {
                    message: format!("line {line}: the key {} is repeated", start(&name, 40)),
                    cause: Some("write it once"),
                });
            }
        }
        rest = &rest[length..];
    }
    Ok(())
}

/// The first line that is not empty or a comment.
fn first_line(text: &str) -> Option<&str> {
    let mut lines = text.split(['\n', '\r']).map(str::trim);
    lines.find(|line| !line.is_empty() && !line.starts_with('#'))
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

    #[test]
    fn a_definition_has_no_key_twice() {
        let read = |text: &str| crate::read(text.as_bytes());
        for (text, key) in [
            ("{\"env\": {}, \"id\": \"a\",\n\t\"env\" : {}}", "env"),
            ("[{\"env\": {\"A\": \"}\",\n\"\\u0041\": \"\"}}]", "A"),
        ] {
            let wanted = format!("line 2: the key {key} is repeated: write it once");
            assert_eq!(read(text).unwrap_err().to_string(), wanted);
        }
        read(r#"[{"id": "id", "env": {"id": "\"id\": {"}, "cmd": "\\"}, {"id": "b"}]"#).unwrap();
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
