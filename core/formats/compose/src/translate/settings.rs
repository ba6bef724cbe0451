//! The keys that say how a service's program runs.

use super::keys::ignore;
use super::{Context, Draft};
use crate::budget::VALUE_BYTES;
use crate::node::Node;
use crate::remark::{Remark, excerpt};
use serde_json::json;
use std::collections::BTreeMap;
use tepui_mesos_v1::v1::container_options::DEFAULT_CAPABILITIES;

pub(super) fn apply(draft: &mut Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    let service = draft.node.clone();
    for (key, node) in service.settings()? {
        let applied = setting(key, node, draft, cx);
        cx.check(applied);
    }
    Ok(())
}

fn setting(key: &str, node: &Node, draft: &mut Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    let is_empty = node.text().is_ok_and(str::is_empty);
    match key {
        "entrypoint" => {
            let mut words = words(node, cx)?;
            if words.is_empty() {
                words.push(String::new());
            }
            draft.set(key, json!(words), node);
        }
        _ if is_empty => {}
        "command" => draft.set(key, json!(words(node, cx)?), node),
        "user" | "hostname" => draft.set(key, json!(node.text()?), node),
        "working_dir" => draft.set(
            "workdir",
            json!(crate::files::join("/", node.text()?)),
            node,
        ),
        "stop_signal" => draft.set("stopSignal", json!(node.text()?), node),
        "stop_grace_period" => {
            draft.set("taskKillGracePeriodSeconds", json!(node.seconds()?), node);
        }
        "read_only" if node.flag()? => draft.set("readOnly", json!(true), node),
        "tty" if node.flag()? => draft.set(key, json!(true), node),
        "pull_policy" => match node.text()? {
            "always" => draft.set("forcePullImage", json!(true), node),
            "missing" | "if_not_present" | "never" => {
                draft.app["labels"]["TEPUI_PULL_POLICY"] = json!("missing");
            }
            "build" => {}
            _ => ignore(node, "each release looks its tags up", cx),
        },
        "shm_size" if node.mib()? > 0 => {
            let ipc = json!({ "mode": "PRIVATE", "shmSize": node.mib()? });
            draft.app["container"] = json!({ "linuxInfo": { "ipcInfo": ipc } });
        }
        "tmpfs" => {
            let mut by_path = BTreeMap::new();
            for item in node.items()? {
                by_path.insert(item.text()?.split(':').next(), item);
            }
            for item in by_path.into_values() {
                draft.push(key, json!(tmpfs(item, cx)?), item);
            }
        }
        "ulimits" => draft.set(key, ulimits(node)?, node),
        "cap_add" => draft.set("capAdd", json!(added_capabilities(node)?), node),
        "cap_drop" => draft.set("capDrop", json!(texts(node)?), node),
        "extra_hosts" => draft.set("extraHosts", json!(extra_hosts(node)?), node),
        "ipc" if !matches!(node.text()?, "private" | "shareable") => {
            return Err(node.remark(
                "cannot be shared with the host or another service. For more shared \
                             memory, set shm_size",
            ));
        }
        "security_opt" => {
            for item in node.items()? {
                match item.text()?.split([':', '=']).next() {
                    Some("no-new-privileges") if !item.text()?.ends_with("false") => {}
                    Some("label" | "apparmor") => {
                        ignore(item, "containers have no such profile", cx);
                    }
                    _ => {
                        return Err(
                            item.remark("would weaken the container's isolation. Remove it")
                        );
                    }
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn texts(node: &Node) -> Result<Vec<&str>, Remark> {
    node.items()?.iter().map(Node::text).collect()
}

/// The words of a command, which is a list or a line.
fn words(node: &Node, cx: &mut Context<'_>) -> Result<Vec<String>, Remark> {
    let words = match node.text() {
        Ok(line) => split(line, node, cx)?,
        Err(_) => texts(node)?.into_iter().map(String::from).collect(),
    };
    let mut words_with_passwords = words.iter().map(|word| word.to_ascii_lowercase());
    let has_password = |word: String| {
        ["password=", "passwd=", "--password", "--requirepass"]
            .iter()
            .any(|sign| word.contains(sign))
            && !word.contains('$')
    };
    if words_with_passwords.any(has_password) {
        cx.note(
            node,
            "seems to contain a password. Viewers of the app see its command, but not its \
             variables",
        );
    }
    Ok(words)
}

/// Splits a line as Compose does: with a shell's quotes, but without its operators.
fn split(line: &str, node: &Node, cx: &mut Context<'_>) -> Result<Vec<String>, Remark> {
    cx.budget.check()?;
    let blanks = line.bytes().filter(u8::is_ascii_whitespace).count();
    cx.budget.spend(blanks * VALUE_BYTES, node)?;
    let invalid = || node.remark("has a quote or a backslash without its end");
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut is_substitution = false;
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (None | Some('"'), '\\') => {
                let escaped = match characters.next().ok_or_else(invalid)? {
                    'n' => '\n',
                    't' => '\t',
                    other => other,
                };
                word.get_or_insert_default().push(escaped);
            }
            (Some(_), _) => word.get_or_insert_default().push(character),
            (None, '"' | '\'') => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            (None, ' ' | '\t' | '\r' | '\n') if !is_substitution => words.extend(word.take()),
            (None, ';' | '&' | '|' | '<' | '>') if !is_substitution => {
                // A digit before `>` is the number of a file descriptor.
                word.take_if(|word| {
                    character == '>' && word.starts_with(|c: char| c.is_ascii_digit())
                });
                cx.note(
                    node,
                    format!(
                        "ends before `{character}`, as in Compose. For a shell, write sh -c \"...\""
                    ),
                );
                break;
            }
            (None, _) => {
                if matches!(character, '(' | ')' | '`') {
                    is_substitution = !is_substitution;
                }
                word.get_or_insert_default().push(character);
            }
        }
    }
    if quote.is_some() {
        return Err(invalid());
    }
    words.extend(word);
    Ok(words)
}

/// An entry of `tmpfs`, without the options that choose its owner.
fn tmpfs(item: &Node, cx: &mut Context<'_>) -> Result<String, Remark> {
    let text = item.text()?;
    let Some((path, options)) = text.split_once(':') else {
        return Ok(text.into());
    };
    let is_owner = |option: &&str| option.starts_with("uid=") || option.starts_with("gid=");
    if !options.split(',').any(|option| is_owner(&option)) {
        return Ok(text.into());
    }
    cx.note(
        item,
        "belongs to root, and gets the mode 1777 so that its user can write to it",
    );
    let kept = options
        .split(',')
        .filter(|option| !is_owner(option) && !option.starts_with("mode="));
    Ok(format!(
        "{path}:{}",
        Vec::from_iter(kept.chain(["mode=1777"])).join(",")
    ))
}

fn ulimits(node: &Node) -> Result<serde_json::Value, Remark> {
    let mut limits = json!({});
    for (name, limit) in node.settings()? {
        limits[name] = match limit.text() {
            Ok(both) => json!(both),
            Err(_) => json!({ "soft": limit.required("soft")?, "hard": limit.required("hard")? }),
        };
    }
    Ok(limits)
}

fn added_capabilities(node: &Node) -> Result<Vec<&str>, Remark> {
    for item in node.items()? {
        let name = item.text()?.to_ascii_uppercase();
        if !DEFAULT_CAPABILITIES.contains(&name.trim_start_matches("CAP_")) {
            return Err(item.remark(format!(
                "{} is more than Docker's default capabilities. Remove it, or move it to capAdd \
                 in x-tepui if the cluster's administrator allows it. Agents refuse capabilities \
                 that affect the host or the network",
                excerpt(&name)
            )));
        }
    }
    texts(node)
}

fn extra_hosts(node: &Node) -> Result<Vec<&str>, Remark> {
    let hosts = texts(node)?;
    if hosts.iter().any(|host| host.ends_with("host-gateway")) {
        return Err(node.remark(
            "host-gateway would mean another host whenever the service moves. \
                                Write that host's address",
        ));
    }
    Ok(hosts)
}
