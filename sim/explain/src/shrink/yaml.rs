//! Writes a scenario as compact YAML. Each value that fits on one line is written on one line.

use serde_json::Value;

const WIDTH: usize = 100;

/// These keys come first, in this order. The other keys follow in alphabetical order.
const FIRST: [&str; 21] = [
    "seed",
    "cluster",
    "workload",
    "operations",
    "faults",
    "random",
    "variants",
    "liveness",
    "expect",
    "at",
    "when",
    "nth",
    "after",
    "name",
    "id",
    "kind",
    "masters",
    "count",
    "isolate",
    "of",
    "nodes",
];

/// Formats a scenario as YAML.
pub(super) fn write(scenario: &Value) -> String {
    let mut text = String::new();
    block(scenario, 0, &mut text);
    text
}

fn entries(value: &Value) -> Vec<(String, &Value)> {
    let mut entries = Vec::from_iter(value.as_object().into_iter().flatten());
    let place = |key: &str| FIRST.iter().position(|first| *first == key);
    entries.sort_by_key(|(key, _)| (*key == "for", place(key).unwrap_or(FIRST.len())));
    let entries = entries.into_iter();
    entries.map(|(key, value)| (quoted(key), value)).collect()
}

fn block(value: &Value, depth: usize, text: &mut String) {
    let items = value.as_array().into_iter().flatten();
    let keyed = entries(value).into_iter().map(|(key, v)| (key + ":", v));
    for (head, inner) in keyed.chain(items.map(|item| ("-".to_owned(), item))) {
        let indent = "  ".repeat(depth);
        let short = line(inner);
        let parts = inner
            .as_array()
            .map_or_else(|| entries(inner).len(), Vec::len);
        // Steps and workloads are easier to read and to delete if each has its own line.
        let is_list = depth == 0 && inner.is_array();
        let is_list = is_list || head == "-" && parts == 1;
        if parts == 0 || !is_list && indent.len() + head.len() + short.len() < WIDTH {
            *text += &format!("{indent}{head} {short}\n");
        } else if head == "-" {
            // The first line of an item follows its dash.
            let start = text.len() + indent.len();
            block(inner, depth + 1, text);
            text.replace_range(start..=start, "-");
        } else {
            *text += &format!("{indent}{head}\n");
            block(inner, depth + 1, text);
        }
    }
}

fn line(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(line)).join(", ")),
        Value::Object(map) if !map.is_empty() => {
            let entries = entries(value)
                .into_iter()
                .map(|(key, value)| format!("{key}: {}", line(value)));
            format!("{{ {} }}", Vec::from_iter(entries).join(", "))
        }
        other => other.to_string(),
    }
}

/// Formats a string, with quotes unless YAML is certain to parse it unchanged.
fn quoted(text: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || " _-./=%".contains(c);
    let is_word = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    let is_plain = text.chars().all(is_safe)
        && text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && !text.ends_with(' ')
        && !is_word.contains(&text.to_lowercase().as_str())
        && text.parse::<f64>().is_err();
    let is_amount = text.starts_with(|c: char| c.is_ascii_digit())
        && text.ends_with(['s', 'n', 'h', '%'])
        && text.chars().all(is_safe);
    match is_plain || is_amount {
        true => text.to_owned(),
        false => Value::from(text).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_is_written_is_read_back() {
        let odd = [
            "no", "1.10", "0x1f", "a: b", "", "*", "a #b", "x\n\"", "inf", "-", "5s", "é",
        ];
        let long = json!({ "cmd": "x".repeat(120), "env": { "1": odd, "b": {} }, "c": [] });
        let value = json!({ "workload": [{ "apps": [[long], long] }], "faults": [], "seed": 3 });
        let text = write(&value);
        assert_eq!(super::super::read(&text).unwrap(), value, "{text}");
        assert!(
            text.starts_with("seed: 3\nworkload:\n  - apps:\n"),
            "{text}"
        );
    }
}
