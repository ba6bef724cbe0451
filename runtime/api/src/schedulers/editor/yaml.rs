//! Writes a definition as YAML.

use crate::text::symbol;
use serde_json::{Map, Value};

/// Unquoted, some YAML readers take these words for a Boolean or for null.
const KEYWORDS: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];

/// Writes the entries of an object, in their order.
pub(super) fn document<'a>(entries: impl Iterator<Item = (&'a String, &'a Value)>) -> String {
    let mut text = String::new();
    for (key, value) in entries {
        write_entry(&mut text, key, value, "");
    }
    text
}

fn write_entry(text: &mut String, key: &str, value: &Value, indent: &str) {
    text.push_str(&scalar(key));
    text.push(':');
    let deeper = format!("{indent}  ");
    match value {
        Value::Object(entries) if !entries.is_empty() => {
            text.push_str(&format!("\n{deeper}"));
            write_entries(text, entries, &deeper);
        }
        Value::Array(items) if !items.is_empty() => {
            text.push('\n');
            for item in items {
                text.push_str(&format!("{deeper}- "));
                match item {
                    Value::Object(entries) if !entries.is_empty() => {
                        write_entries(text, entries, &format!("{deeper}  "));
                    }
                    other => text.push_str(&format!("{}\n", one_line(other))),
                }
            }
        }
        Value::String(lines) if is_block(lines) => {
            text.push_str(if lines.ends_with('\n') {
                " |\n"
            } else {
                " |-\n"
            });
            for line in lines.lines() {
                text.push_str(&format!("{deeper}{line}\n"));
            }
        }
        other => text.push_str(&format!(" {}\n", one_line(other))),
    }
}

/// Writes the first entry where `text` ends, and the others after `indent`.
fn write_entries(text: &mut String, entries: &Map<String, Value>, indent: &str) {
    for (index, (key, value)) in entries.iter().enumerate() {
        if index > 0 {
            text.push_str(indent);
        }
        write_entry(text, key, value, indent);
    }
}

fn one_line(value: &Value) -> String {
    match value {
        Value::String(text) => scalar(text),
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(in_brackets).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(entries) => {
            let entry =
                |(key, value): (&String, _)| format!("{}: {}", quoted(key), in_brackets(value));
            let entries: Vec<String> = entries.iter().map(entry).collect();
            format!("{{{}}}", entries.join(", "))
        }
        other => other.to_string(),
    }
}

/// Between brackets, more characters have a meaning.
fn in_brackets(value: &Value) -> String {
    match value {
        Value::String(text) if text.contains([',', ':', '[', ']', '{', '}', '?']) => quoted(text),
        other => one_line(other),
    }
}

fn scalar(text: &str) -> String {
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
    if ["m", "Ki", "Mi", "Gi", "Ti"].contains(&unit) {
        return text.into();
    }
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || "/_$".contains(c))
        && text.chars().all(|c| c == ' ' || c.is_ascii_graphic())
        && !text.ends_with([' ', ':'])
        && ![": ", " #", "{{"].iter().any(|part| text.contains(part))
        && !KEYWORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_plain { text.into() } else { quoted(text) }
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted.push_str("\\n"),
            _ if is_visible(c) => quoted.push(c),
            '\0'..='\u{ffff}' => quoted.push_str(&format!("\\u{:04x}", u32::from(c))),
            _ => quoted.push_str(&format!("\\U{:08x}", u32::from(c))),
        }
    }
    quoted + "\""
}

/// Whether the character stays the same in a page and in a YAML reader.
fn is_visible(c: char) -> bool {
    c == ' ' || c.is_ascii_graphic() || (c.is_alphanumeric() && symbol(c).is_none())
}

/// Whether a literal block can hold the string exactly.
fn is_block(text: &str) -> bool {
    let inner = text.trim_suffix('\n');
    inner.contains('\n')
        && inner.trim() == inner
        && inner.chars().all(|c| c == '\n' || is_visible(c))
}

#[cfg(test)]
mod tests {
    use super::super::as_yaml;
    use serde_json::json;

    #[test]
    fn a_definition_looks_as_people_write_it() {
        let app = json!({
            "mem": 64, "id": "/web", "cmd": "cd /srv\n./web\n", "env": { "V": "1.10" },
            "constraints": [["hostname", "UNIQUE"]], "fetch": [{ "uri": "http://a/b" }],
        });
        let expected = "id: /web\ncmd: |\n  cd /srv\n  ./web\nmem: 64\n";
        let text = as_yaml(&app);
        assert!(text.starts_with(expected), "{text}");
        assert!(text.contains("env:\n  V: \"1.10\"\n"), "{text}");
        assert!(text.contains("fetch:\n  - uri: http://a/b\n"), "{text}");
        assert!(text.contains("  - [hostname, UNIQUE]\n"), "{text}");
    }

    #[test]
    fn every_string_is_read_back_unchanged() {
        let parts = [
            "",
            "a",
            " ",
            "\n",
            "\r",
            "\t",
            ":",
            "#",
            "-",
            "'",
            "\"",
            "\\",
            ",",
            "[",
            "{{",
            "}",
            "?",
            "*",
            "&",
            "!",
            "|",
            "%",
            "<<",
            "---",
            "1",
            "0x1",
            "no",
            "null",
            "~",
            "é",
            "\u{85}",
            "\u{a0}",
            "\u{202e}",
            "\u{feff}",
            "\u{1f600}",
            "\0",
        ];
        for first in parts {
            for second in parts {
                for text in [
                    format!("{first}{second}"),
                    format!("a{first}{second}"),
                    format!("a\n{first}{second}"),
                ] {
                    let app = json!({
                        "id": "/a", "cmd": text, "args": [text], "labels": { &text: text },
                        "constraints": [[text, text]], "fetch": [{ "uri": text }],
                    });
                    let written = as_yaml(&app);
                    let read = tepui_documents::read(written.as_bytes());
                    assert_eq!(read, Ok(vec![app]), "{written}");
                }
            }
        }
    }
}
