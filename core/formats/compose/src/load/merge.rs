//! Combines the values of several files, or of a service and the one that it extends.

use crate::files::join;
use crate::node::{Node, Value};
use crate::remark::Remark;
use std::collections::{BTreeMap, BTreeSet};
use tepui_documents::located::MergeTag;

/// The longest name that DNS allows.
const HOST_BYTES_MAX: usize = 253;

/// Whether the value `later` at `path` replaces the earlier one, even if it is empty or a list.
fn replaces(path: &[&str], later: &Node) -> bool {
    let ["services", _, rest @ ..] = path else {
        return false;
    };
    match rest {
        ["command" | "entrypoint"]
        | ["x-tepui", "command" | "entrypoint"]
        | ["healthcheck", "test"]
        | ["environment", _]
        | ["build", "args", _] => true,
        ["ulimits", _] => !later.is_map(),
        _ => false,
    }
}

/// Merges `later` into `earlier`, which are at `path` in the project. An empty value keeps the
/// earlier one.
pub(super) fn merge(path: &[&str], earlier: &mut Node, later: Node) {
    match (&mut earlier.value, later) {
        (_, later) if later.tag.is_some() || replaces(path, &later) => *earlier = later,
        (_, later) if later.is_null() => {}
        (
            Value::Map(own),
            Node {
                value: Value::Map(more),
                ..
            },
        ) => {
            for (key, node) in more {
                match own.get_mut(&key) {
                    Some(known) => merge(&[path, &[key.as_str()]].concat(), known, node),
                    None => drop(own.insert(key, node)),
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

/// Leaves each service one mount for each target, and one `env_file` for each path. As in Compose,
/// that is the last entry, in the position of the first.
pub(super) fn keep_last_entries(project: &mut Node) {
    for service in project.values_of_mut("services") {
        keep_last_of_service(service);
    }
}

pub(super) fn keep_last_of_service(service: &mut Node) {
    let Value::Map(keys) = &mut service.value else {
        return;
    };
    for key in ["volumes", "tmpfs", "secrets", "configs", "env_file"] {
        let Some(Value::List(items)) = keys.get_mut(key).map(|node| &mut node.value) else {
            continue;
        };
        let mut positions = BTreeMap::new();
        for item in std::mem::take(items) {
            let position = match identity(key, &item) {
                Some(identity) => *positions.entry(identity).or_insert(items.len()),
                None => items.len(),
            };
            match items.get_mut(position) {
                Some(earlier) => *earlier = item,
                None => items.push(item),
            }
        }
    }
}

/// What an entry of the list `key` stands for. `None` for an invalid one, which is refused later.
fn identity(key: &str, item: &Node) -> Option<String> {
    let field = |name: &str| item.text_of(name).ok().flatten();
    let short = item.text().ok();
    let directory = if key == "secrets" {
        "/run/secrets"
    } else {
        "/"
    };
    let target = match (key, short) {
        // Compose compares the spelling, so `./a` after `a` reads that file again.
        ("env_file", _) => {
            let written = short.or(field("path"))?;
            return Some(format!("{}/{written}", item.origin.directory));
        }
        ("volumes", Some(text)) => text.split(':').nth(1).unwrap_or(text),
        ("volumes", None) => field("target")?,
        ("tmpfs", _) => short?.split(':').next()?,
        _ => short.or(field("target")).or(field("source"))?,
    };
    Some(join(directory, target))
}

/// Removes the keys with `!reset`, and forgets all tags, once they have had their effect.
pub(super) fn apply_tags(node: &mut Node) {
    node.tag = None;
    match &mut node.value {
        Value::Map(keys) => {
            keys.retain(|_, node| node.tag != Some(MergeTag::Reset));
            keys.values_mut().for_each(apply_tags);
        }
        Value::List(items) => items.iter_mut().for_each(apply_tags),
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
                        settings.insert("required".into(), item.with(Value::Text("true".into())));
                    }
                    names.insert(item.text()?.to_owned(), item.with(Value::Map(settings)));
                }
                node.value = Value::Map(names);
            }
            ("extra_hosts", Value::Map(names)) => {
                let mut hosts = Vec::new();
                for (name, addresses) in names {
                    if name.len() > HOST_BYTES_MAX {
                        let why = format!("must be a host name of at most {HOST_BYTES_MAX} bytes");
                        return Err(addresses.remark(why));
                    }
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
    for item in items {
        let text = item.text()?;
        match text.split_once('=') {
            Some((name, value)) => all.insert(name.into(), item.with(Value::Text(value.into()))),
            None => all.insert(text.into(), item.with(Value::Null)),
        };
    }
    Ok(all)
}
