//! Combines the values of several files, or of a service and the one that it extends.

use crate::node::{Node, Value};
use crate::remark::Remark;
use std::collections::{BTreeMap, BTreeSet};
use tepui_documents::located::MergeTag;

/// The lists that replace earlier ones, instead of extending them.
const REPLACED: [&str; 3] = ["command", "entrypoint", "test"];

/// Merges `later` into `earlier`.
pub(super) fn merge(earlier: &mut Node, later: Node) {
    match (&mut earlier.value, later) {
        (_, later) if later.tag.is_some() => *earlier = later,
        (
            Value::Map(_) | Value::List(_),
            Node {
                value: Value::Null, ..
            },
        ) => {}
        (
            Value::Map(own),
            Node {
                value: Value::Map(more),
                ..
            },
        ) => {
            for (key, node) in more {
                match own.get_mut(&key) {
                    Some(known) if !REPLACED.contains(&key.as_str()) || node.is_map() => {
                        merge(known, node);
                    }
                    _ => drop(own.insert(key, node)),
                }
            }
        }
        (
            Value::List(own),
            Node {
                value: Value::List(more),
                ..
            },
        ) => {
            let known: BTreeSet<String> = own.iter().map(outline).collect();
            own.extend(
                more.into_iter()
                    .filter(|item| !known.contains(&outline(item))),
            );
        }
        (_, later) => *earlier = later,
    }
}

/// A text that is equal for equal values. Relative paths are equal only in the same directory.
fn outline(node: &Node) -> String {
    match &node.value {
        Value::Null => String::new(),
        Value::Plain(text) | Value::Text(text) => format!("{text:?}{:?}", node.origin.directory),
        Value::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(outline)).join(",")),
        Value::Map(keys) => {
            let entries = keys
                .iter()
                .map(|(key, node)| format!("{key:?}:{}", outline(node)));
            format!("{{{}}}", Vec::from_iter(entries).join(","))
        }
    }
}

/// Removes the values with `!reset`, and forgets all tags, once they have had their effect.
pub(super) fn apply_tags(node: &mut Node) {
    node.tag = None;
    let is_kept = |node: &mut Node| {
        let is_reset = node.tag == Some(MergeTag::Reset);
        apply_tags(node);
        !is_reset
    };
    match &mut node.value {
        Value::Map(keys) => keys.retain(|_, node| is_kept(node)),
        Value::List(items) => items.retain_mut(is_kept),
        _ => {}
    }
}

/// Gives each key of a service that has several forms the one in which it can be merged.
pub(super) fn normalise(service: &mut Node) -> Result<(), Remark> {
    let Value::Map(keys) = &mut service.value else {
        return Ok(());
    };
    for (key, node) in keys {
        match (key.as_str(), &node.value) {
            ("environment" | "args" | "labels" | "sysctls", Value::List(items)) => {
                node.value = Value::Map(assignments(items)?);
            }
            ("depends_on" | "networks", Value::List(items)) => {
                let mut names = BTreeMap::new();
                for item in items {
                    let mut settings = BTreeMap::new();
                    if key == "depends_on" {
                        let started = item.with(Value::Text("service_started".into()));
                        settings.insert("condition".into(), started);
                    }
                    names.insert(item.text()?.to_owned(), item.with(Value::Map(settings)));
                }
                node.value = Value::Map(names);
            }
            ("extra_hosts", Value::Map(names)) => {
                let mut hosts = Vec::new();
                for (name, addresses) in names {
                    for address in addresses.items().unwrap_or(std::slice::from_ref(addresses)) {
                        hosts
                            .push(address.with(Value::Text(format!("{name}={}", address.text()?))));
                    }
                }
                node.value = Value::List(hosts);
            }
            ("env_file" | "tmpfs", Value::Plain(_) | Value::Text(_)) => {
                node.value = Value::List(vec![node.with(node.value.clone())]);
            }
            ("build" | "extends", Value::Plain(_) | Value::Text(_)) => {
                let name = if key == "build" { "context" } else { "service" };
                let inner = node.with(node.value.clone());
                node.value = Value::Map(BTreeMap::from([(name.into(), inner)]));
            }
            ("build", _) => normalise(node)?,
            _ => {}
        }
    }
    Ok(())
}

/// Reads a list of `NAME=VALUE` or `NAME`.
pub(crate) fn assignments(items: &[Node]) -> Result<BTreeMap<String, Node>, Remark> {
    let mut all = BTreeMap::new();
    for item in items
        .iter()
        .filter(|item| item.tag != Some(MergeTag::Reset))
    {
        let text = item.text()?;
        match text.split_once('=') {
            Some((name, value)) => all.insert(name.into(), item.with(Value::Text(value.into()))),
            None => all.insert(text.into(), item.with(Value::Null)),
        };
    }
    Ok(all)
}
