//! A form field, and the location of its value in the JSON definition.

use super::{is_empty, volumes};
use serde::Serialize;
use serde_json::{Value, json};

/// How a JSON value is represented in its form field.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Text,
    /// The field holds a string that may have several lines.
    Script,
    Number,
    /// One of these strings, or none.
    Choice(&'static [&'static str]),
    /// A list of strings, separated by commas.
    Names,
    /// A list of objects. The field shows only this key of each object, separated by spaces.
    Each(&'static str),
    /// An object, as lines of `KEY=value`.
    Map,
    /// A list of objects with `name` and `value`, as lines of `NAME=value`.
    Variables,
    /// A list of lists, as lines of `field:OPERATOR:value`.
    Constraints,
    /// The entries of `container.volumes` and of `volumes`, one per line.
    Volumes,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Field {
    pub name: &'static str,
    pub label: &'static str,
    /// The text that the form shows as a hint for this field: an example value, or the default
    /// value.
    pub hint: &'static str,
    /// The location of this form field's value in the definition, as a JSON pointer.
    pub pointer: &'static str,
    #[serde(skip)]
    pub kind: Kind,
}

fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Parses a number. Anything else stays a string, so that the scheduler reports the error.
fn number(text: &str) -> Value {
    text.parse().map_or_else(|_| json!(text), Value::Number)
}

impl Field {
    /// The key of the definition below which the field's value is.
    pub fn top_key(&self) -> &'static str {
        self.pointer.split('/').nth(1).unwrap_or_default()
    }

    pub const fn has_lines(&self) -> bool {
        use Kind::{Constraints, Map, Script, Variables, Volumes};
        matches!(self.kind, Script | Map | Variables | Constraints | Volumes)
    }

    pub const fn is_narrow(&self) -> bool {
        matches!(self.kind, Kind::Number)
    }

    pub const fn choices(&self) -> &'static [&'static str] {
        match self.kind {
            Kind::Choice(choices) => choices,
            _ => &[],
        }
    }

    pub(super) fn read(&self, definition: &Value) -> String {
        let value = definition.pointer(self.pointer).unwrap_or(&Value::Null);
        let each = |value: &Value, text: &dyn Fn(&Value) -> String, between: &str| {
            let items = value.as_array().into_iter().flatten();
            items.map(text).collect::<Vec<_>>().join(between)
        };
        match self.kind {
            Kind::Script => plain(value).replace("\r\n", "\n"),
            // A single-line input drops newlines, which would otherwise look like an edit.
            Kind::Text | Kind::Number => plain(value).replace(['\r', '\n'], " "),
            Kind::Choice(choices) => {
                let found = choices.iter().find(|choice| value == **choice);
                found.copied().unwrap_or_default().to_string()
            }
            Kind::Names => each(value, &plain, ", "),
            Kind::Each(key) => each(value, &|item| plain(&item[key]), " "),
            Kind::Map | Kind::Variables if value[0].is_string() => each(value, &plain, "\n"),
            Kind::Map => {
                let pairs = value.as_object().into_iter().flatten();
                let lines = pairs.map(|(key, value)| line(key, value));
                lines.collect::<Vec<_>>().join("\n")
            }
            Kind::Variables => each(
                value,
                &|one| match one.get("secret") {
                    Some(alias) => line(&plain(&one["name"]), &json!({ "secret": alias })),
                    None => line(&plain(&one["name"]), &one["value"]),
                },
                "\n",
            ),
            Kind::Constraints => each(value, &|parts| each(parts, &plain, ":"), "\n"),
            Kind::Volumes => volumes::read(definition),
        }
    }

    pub(super) fn write(&self, definition: &mut Value, text: &str) {
        let text = text.trim();
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let value = match self.kind {
            Kind::Text | Kind::Script | Kind::Choice(_) => json!(text),
            Kind::Number => number(text),
            Kind::Names => {
                let names = text.split(',').map(str::trim);
                names.filter(|name| !name.is_empty()).collect()
            }
            Kind::Each(key) => items(definition.pointer(self.pointer), key, text),
            // The lines stay as they are, so that the reader reports the one without a value.
            Kind::Map | Kind::Variables if lines.clone().any(|line| !line.contains('=')) => {
                lines.collect()
            }
            Kind::Map => lines.map(pair).collect(),
            Kind::Variables => {
                let pairs = lines
                    .map(pair)
                    .map(|(name, value)| match value.get("secret") {
                        Some(alias) => json!({ "name": name, "secret": alias }),
                        None => json!({ "name": name, "value": value }),
                    });
                pairs.collect()
            }
            Kind::Constraints => lines
                .map(|one| Value::from_iter(one.splitn(3, ':')))
                .collect(),
            Kind::Volumes => {
                volumes::write(definition, text);
                return drop_bare_container(definition);
            }
        };
        let path: Vec<&str> = self.pointer.split('/').skip(1).collect();
        let removes = is_empty(&value);
        set(definition, &path, value);
        match (self.name, removes) {
            // Clearing this field removes the whole health check or image, since its other settings
            // mean nothing alone.
            ("health", true) => set(definition, &["healthChecks", "0"], Value::Null),
            ("image", true) => set(definition, &path[..path.len() - 1], Value::Null),
            // Likewise, clearing these fields also removes the related defaults that the scheduler
            // added to `autoscale` and `rollout`.
            ("most", true) => set(definition, &["autoscale"], Value::Null),
            ("fewest", _) if text != "0" => {
                set(definition, &["autoscale", "sleepAfterSeconds"], Value::Null);
            }
            ("deadline", true) => set(definition, &["rollout", "autoRevert"], Value::Null),
            _ => {}
        }
        if removes {
            drop_bare_container(definition);
        }
    }
}

fn drop_bare_container(definition: &mut Value) {
    let is_bare = |kind| definition["container"] == json!({ "type": kind });
    if ["DOCKER", "MESOS"].into_iter().any(is_bare) {
        set(definition, &["container"], Value::Null);
    }
}

/// Formats a `KEY=value` line. A value that cannot be shown on one line is written as JSON.
fn line(key: &str, value: &Value) -> String {
    let text = plain(value);
    let is_ambiguous = text.starts_with('"') || reference(&text).is_some();
    match text.contains(['\r', '\n']) || is_ambiguous || text.trim() != text {
        true => format!("{key}={value}"),
        false => format!("{key}={text}"),
    }
}

fn pair(line: &str) -> (&str, Value) {
    let (key, text) = line.split_once('=').unwrap_or((line, ""));
    let quoted = serde_json::from_str::<String>(text);
    let value = || json!(quoted.as_deref().unwrap_or(text));
    (key.trim(), reference(text).unwrap_or_else(value))
}

/// Parses `{"secret":"ALIAS"}`, which is how an environment variable refers to a secret.
fn reference(text: &str) -> Option<Value> {
    let value: Value = serde_json::from_str(text).ok()?;
    (value.as_object()?.len() == 1 && value["secret"].is_string()).then_some(value)
}

/// Builds a JSON list with one object for each word of `text`, with the word as the value of `key`.
/// If the list `before` has a matching object, that object's other keys are preserved.
fn items(before: Option<&Value>, key: &str, text: &str) -> Value {
    let before = before
        .and_then(Value::as_array)
        .map_or(&[][..], Vec::as_slice);
    let words: Vec<Value> = text.split_whitespace().map(number).collect();
    let items = words.iter().enumerate().map(|(index, word)| {
        let in_place = before.get(index);
        let moved = before.iter().take(100).find(|item| item[key] == *word);
        // Find the existing object for this word. If the list has the same length as before, a word
        // was edited, so match by position. Otherwise a word was added or removed, so match by
        // value.
        let old = if words.len() == before.len() {
            in_place
        } else {
            in_place.filter(|item| item[key] == *word).or(moved)
        };
        let mut item = match old.filter(|item| item.is_object()) {
            Some(item) => item.clone(),
            None if key == "containerPort" => json!({ "hostPort": 0 }),
            None => json!({}),
        };
        item[key] = word.clone();
        item
    });
    items.collect()
}

/// Sets the JSON value at `path`, creating missing parent objects and lists. If `value` is empty,
/// the entry is removed instead, along with any object or list that this leaves empty. The path
/// segment `0` is the first item of a list.
pub(super) fn set(place: &mut Value, path: &[&str], value: Value) {
    let Some((&step, rest)) = path.split_first() else {
        *place = value;
        return;
    };
    match place {
        Value::Array(items) if step == "0" => {
            if items.is_empty() {
                items.push(Value::Null);
            }
            set(&mut items[0], rest, value);
            if is_empty(&items[0]) {
                items.remove(0);
            }
        }
        Value::Object(keys) if step != "0" => {
            let inner = keys.entry(step).or_insert(Value::Null);
            set(inner, rest, value);
            if is_empty(inner) {
                keys.remove(step);
            }
        }
        _ => {
            *place = if step == "0" { json!([]) } else { json!({}) };
            set(place, path, value);
        }
    }
}

#[test]
fn a_secret_stays_a_secret_and_a_text_stays_a_text() {
    for value in [json!({ "secret": "s" }), json!(r#"{"secret":"s"}"#)] {
        assert_eq!(pair(&line("A", &value)), ("A", value));
    }
}
