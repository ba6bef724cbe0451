//! `x-tepui`, which carries native keys for a service, a volume or the project.

use super::{Context, Draft};
use crate::node::{self, Node};
use crate::remark::Remark;
use serde_json::{Map, Value, json};
use tepui_documents::{Kind, find_unknown_keys, read_yaml};

const KEY: &str = "x-tepui";

/// The lists to which `x-tepui` adds. It replaces all others.
const EXTENDED: [&str; 5] = [
    "publish",
    "volumes",
    "aliases",
    "constraints",
    "sealedFiles",
];

pub(super) fn apply(draft: &mut Draft, _: &mut Context<'_>) -> Result<(), Remark> {
    let Some(node) = draft.node.get(KEY).cloned() else {
        return Ok(());
    };
    let mut keys = typed(&node, Kind::App, |keys| keys)?;
    if keys.contains_key("cmd") || keys.contains_key("args") {
        draft.app["command"] = Value::Null;
    }
    for name in keys
        .get("env")
        .and_then(Value::as_object)
        .into_iter()
        .flat_map(Map::keys)
    {
        draft
            .app
            .get_mut("sealedEnv")
            .and_then(Value::as_object_mut)
            .map(|sealed| sealed.remove(name));
    }
    if let Some(publish) = keys.get_mut("publish")
        && node.get("port").is_none()
    {
        complete_ports(publish, super::ports::web_port(draft));
    }
    if keys.get("health").is_some_and(|check| {
        check
            .as_str()
            .is_some_and(|text| text.starts_with('/') || text == "tcp")
    }) && !keys.contains_key("port")
    {
        let why = "needs the key port beside it, with the container's port that is checked";
        let port = super::ports::web_port(draft)
            .ok_or_else(|| node.get("health").unwrap_or(&node).remark(why))?;
        keys.insert("port".into(), json!(port));
    }
    for (key, value) in keys {
        let origin = node.get(&key).unwrap_or(&node);
        if EXTENDED.contains(&key.as_str()) {
            for item in as_list(value) {
                draft.push(&key, item, origin);
            }
        } else {
            let mut merged = draft.app[&key].take();
            merge(&mut merged, value);
            draft.set(&key, merged, origin);
        }
    }
    Ok(())
}

fn as_list(value: Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items,
        Value::Null => Vec::new(),
        one => vec![one],
    }
}

/// Lets each domain without a port lead to the port that `ports` names.
fn complete_ports(publish: &mut Value, port: Option<u16>) {
    let Some(port) = port else { return };
    let complete = |mut item: Value| {
        if item.is_string() {
            item = json!({ "domain": item });
        }
        if item["domain"].is_string() && item["port"].is_null() {
            item["port"] = json!(port);
        }
        item
    };
    *publish = as_list(publish.take()).into_iter().map(complete).collect();
}

fn merge(own: &mut Value, more: Value) {
    match (own, more) {
        (Value::Object(own), Value::Object(more)) => {
            for (key, value) in more {
                merge(own.entry(key).or_insert(Value::Null), value);
            }
        }
        (own, more) => *own = more,
    }
}

pub(super) fn apply_to_group(group: &mut Value, root: &Node) -> Result<(), Remark> {
    let Some(node) = root.get(KEY) else {
        return Ok(());
    };
    for (key, value) in typed(node, Kind::Group, |keys| keys)? {
        match (&mut group[&key], value) {
            (Value::Array(own), Value::Array(more)) => own.extend(more),
            (own, value) => merge(own, value),
        }
    }
    Ok(())
}

/// The native settings of a top-level volume.
pub(super) fn of_volume(volume: &Node) -> Result<Value, Remark> {
    let Some(node) = volume.get(KEY) else {
        return Ok(json!({}));
    };
    let mut keys = typed(node, Kind::Group, |own| {
        format!("\"volumes\": {{\"volume\": {{{own}}}}}")
    })?;
    Ok(keys["volumes"]["volume"].take())
}

/// Reads native keys as in a native file, where each has a type. `place` puts their text where it
/// belongs in a definition of this `kind`.
fn typed(
    node: &Node,
    kind: Kind,
    place: fn(String) -> String,
) -> Result<Map<String, Value>, Remark> {
    node.entries()?;
    if let Some(id) = node.get("id") {
        return Err(
            id.remark("cannot be set: it comes from the name of the service or the project")
        );
    }
    let text = flow(node);
    let keys = place(text[1..text.len() - 1].into());
    let marker = if kind == Kind::Group && node.get("groups").is_none() {
        "groups: [], "
    } else {
        ""
    };
    let documents =
        read_yaml(&format!("{{id: /a, {marker}{keys}}}")).map_err(|error| match error {
            tepui_documents::SyntaxError::Yaml { problem, .. } => node.remark(problem),
            other => node.remark(other),
        })?;
    let definition = documents.into_iter().next().unwrap_or_default();
    if let Some(unknown) = find_unknown_keys(kind, &definition).first() {
        let advice = unknown
            .suggestion
            .map_or(String::new(), |meant| format!(". Did you mean {meant}?"));
        return Err(node.remark(format!("{} is not a key of Tepui{advice}", unknown.name)));
    }
    let Value::Object(mut keys) = definition else {
        return Ok(Map::new());
    };
    keys.retain(|key, _| key != "id" && (key != "groups" || marker.is_empty()));
    Ok(keys)
}

/// A value as YAML on one line.
fn flow(node: &Node) -> String {
    let is_safe = |text: &str| {
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '.')
    };
    match &node.value {
        node::Value::Null => "null".into(),
        node::Value::Plain(text) if is_safe(text) => text.clone(),
        node::Value::Plain(text) | node::Value::Text(text) => json!(text).to_string(),
        node::Value::List(items) => {
            format!("[{}]", Vec::from_iter(items.iter().map(flow)).join(", "))
        }
        node::Value::Map(keys) => {
            let entries = keys
                .iter()
                .map(|(key, node)| format!("{}: {}", json!(key), flow(node)));
            format!("{{{}}}", Vec::from_iter(entries).join(", "))
        }
    }
}
