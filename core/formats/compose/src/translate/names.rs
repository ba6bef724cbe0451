//! The names of services, and their networks.

use super::keys::ignore;
use super::{Context, Draft};
use crate::node::{Node, Value};
use crate::remark::{Remark, excerpt};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// The segment for Docker's own bridge, which is separate from the project's networks.
const BRIDGE: &str = "network_mode.bridge";

/// The settings of a service on one of its networks.
const JOIN_KEYS: [&str; 9] = [
    "aliases",
    "driver_opts",
    "gw_priority",
    "interface_name",
    "ipv4_address",
    "ipv6_address",
    "link_local_ips",
    "mac_address",
    "priority",
];

/// `text` as one part of an id: lower-case letters and digits, with hyphens between them.
#[must_use]
pub fn label(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let words = lower
        .split(|c: char| !c.is_ascii_alphanumeric())
        .filter(|word| !word.is_empty());
    Vec::from_iter(words).join("-")
}

pub(super) fn app_name(service: &str) -> String {
    match label(service) {
        // These words are part of the API's paths.
        name if matches!(&*name, "restart" | "tasks" | "versions") => format!("{name}-service"),
        name => name,
    }
}

pub(super) fn apply(drafts: &mut [Draft], cx: &mut Context<'_>) {
    // For each name on the network, the index of the service that has it.
    let mut owners: BTreeMap<String, usize> = BTreeMap::new();
    for (index, draft) in drafts.iter().enumerate() {
        if let Some(other) = owners.insert(draft.id.clone(), index) {
            let other = &drafts[other].facts.name;
            cx.refusals.push(draft.node.remark(format!(
                "would be the same app as {other}: rename one of them"
            )));
        }
    }
    let mut wanted = Vec::from_iter(
        drafts
            .iter()
            .enumerate()
            .map(|(index, draft)| (index, draft.facts.name.clone(), draft.node.clone())),
    );
    let mut memberships = Vec::new();
    for index in 0..drafts.len() {
        let found = aliases(index, drafts, &mut wanted);
        cx.check(found);
        let joined = networks(&drafts[index], cx);
        memberships.push(cx.check(joined).unwrap_or_default());
    }
    for (index, name, node) in wanted {
        let name = name.to_ascii_lowercase();
        match owners.get(&name) {
            Some(owner) if *owner == index => {}
            Some(owner) => cx.note(
                &node,
                format!(
                    "the name {} leads only to {}",
                    excerpt(&name),
                    drafts[*owner].facts.name
                ),
            ),
            None if name == "localhost" || drafts[index].native("networks").is_some() => {}
            None => {
                drafts[index].push("aliases", json!(name), &node);
                owners.insert(name, index);
            }
        }
    }
    separate(drafts, &memberships, cx);
}

/// Gives each service its networks as segments, unless every two services share a network.
fn separate(drafts: &mut [Draft], memberships: &[Vec<String>], cx: &mut Context<'_>) {
    let segment_names = segment_names(cx);
    let mut members = Vec::new();
    for (index, draft) in drafts.iter().enumerate() {
        if !is_on_cluster_network(draft) {
            continue;
        }
        let joined = &memberships[step_owner(draft, drafts, cx).unwrap_or(index)];
        let segment = |key: &String| segment_names.get(key).unwrap_or(key).clone();
        members.push((index, BTreeSet::from_iter(joined.iter().map(segment))));
    }
    let distinct = BTreeSet::from_iter(members.iter().map(|(_, segments)| segments));
    let is_separate = |one: &&BTreeSet<String>| distinct.iter().any(|other| one.is_disjoint(other));
    // A service that runs once is translated alone, so it follows the running services.
    let mut running = cx.deployed.apps.values();
    let follows = cx.options.once.is_some() && running.any(|app| !app["segments"].is_null());
    if !follows && !distinct.iter().any(is_separate) {
        return;
    }
    let is_connected = |(index, _): &(usize, _)| {
        let running = cx.running(&drafts[*index]);
        running.is_some_and(|app| app["segments"].is_null())
    };
    if members.iter().any(is_connected) {
        let change = cx.model.root.get("networks").unwrap_or(cx.whole()).remark(
            "services without a common network will stop reaching each other, as in Compose. This \
             change replaces their tasks. Give services that must connect a common network",
        );
        cx.changes.push(change);
    }
    for (index, segments) in members {
        let draft = &mut drafts[index];
        let origin = draft.node.get("networks").unwrap_or(&draft.node).clone();
        draft.set("segments", json!(segments), &origin);
    }
}

/// The segment of each network, by its key. Keys with the same name in Docker are one network.
fn segment_names(cx: &Context<'_>) -> BTreeMap<String, String> {
    let root = &cx.model.root;
    let undeclared = root.with(Value::Null);
    let mut networks = BTreeMap::from([("default", &undeclared)]);
    networks.extend(root.entries_of("networks").unwrap_or_default());
    let mut first_keys = BTreeMap::new();
    let mut segments = BTreeMap::new();
    for (key, network) in networks {
        if let Ok(name) = cx.model.docker_name(key, network) {
            let first = *first_keys.entry(name).or_insert(key);
            segments.insert(key.to_owned(), first.to_owned());
        }
    }
    segments
}

/// For a step from `pre_start`, the index of its service, whose networks it joins.
fn step_owner(step: &Draft, drafts: &[Draft], cx: &Context<'_>) -> Option<usize> {
    let name = &step.facts.name;
    if cx.model.root.get("services")?.get(name).is_some() {
        return None;
    }
    let (owner, _) = name.rsplit_once("-pre-start-")?;
    drafts.iter().position(|draft| draft.id == owner)
}

/// Whether `x-tepui` leaves the service on the cluster network.
fn is_on_cluster_network(draft: &Draft) -> bool {
    let chosen = draft.native("networks").and_then(|list| list.items().ok());
    chosen.unwrap_or_default().iter().all(|network| {
        let text = |key| network.text_of(key).ok().flatten().unwrap_or_default();
        matches!(&*text("mode").to_ascii_lowercase(), "" | "container") && text("name").is_empty()
    })
}

/// Adds the further names that a service gives to itself or to others.
fn aliases(
    index: usize,
    drafts: &[Draft],
    wanted: &mut Vec<(usize, String, Node)>,
) -> Result<(), Remark> {
    let service = &drafts[index].node;
    let mut own = Vec::from_iter(
        ["container_name", "hostname"]
            .iter()
            .filter_map(|key| service.get(key)),
    );
    for (_, network) in service.entries_of("networks")? {
        own.extend(network.items_of("aliases")?);
    }
    for node in own.into_iter().filter(|node| !node.is_unset()) {
        wanted.push((index, node.text()?.into(), node.clone()));
    }
    for link in service.items_of("links")? {
        if let Some((name, alias)) = link.text()?.split_once(':')
            && let Some(other) = drafts.iter().position(|other| other.facts.name == name)
        {
            wanted.push((other, alias.into(), link.clone()));
        }
    }
    Ok(())
}

/// Checks a service's networks, and returns their names.
fn networks(draft: &Draft, cx: &mut Context<'_>) -> Result<Vec<String>, Remark> {
    let listed = draft.node.entries_of("networks")?;
    if let Some(mode) = draft.node.get("network_mode") {
        match mode.text()? {
            "" => {}
            "bridge" | "default" if listed.is_empty() => return Ok(vec![BRIDGE.into()]),
            "bridge" | "default" => {
                return Err(mode.remark("cannot be combined with networks: remove one of them"));
            }
            _ if draft.native("networks").is_some() => {}
            "host" => {
                return Err(mode.remark(
                    "would take the service out of the project's network, onto whichever host runs \
                     it. Use ports, or confirm with `x-tepui: {networks: [{mode: host}]}`",
                ));
            }
            "none" => {
                return Err(mode.remark(
                    "is not supported, and ignoring it would connect the service. \
                                 Remove it",
                ));
            }
            _ => {
                return Err(mode.remark(
                    "is not supported, because services move between hosts. Use the \
                                 other service's name, or a pod",
                ));
            }
        }
    }
    let mut names = Vec::new();
    for (name, joined) in listed {
        if name != "default" && cx.model.root.declared("networks", name).is_none() {
            return Err(joined.remark(format!(
                "the top-level networks have no {}. Add it there, or correct the name",
                excerpt(name)
            )));
        }
        joined.only_keys(&JOIN_KEYS)?;
        for (key, node) in joined.settings()? {
            match key {
                "aliases" => {}
                "ipv4_address" | "ipv6_address" | "link_local_ips" => {
                    cx.refusals.push(node.remark(
                        "cannot be fixed, because services move between hosts. Use the \
                             service's name",
                    ));
                }
                _ => ignore(
                    node,
                    "a service has one interface for all of its networks",
                    cx,
                ),
            }
        }
        names.push(name.to_owned());
    }
    if names.is_empty() {
        names.push("default".into());
    }
    for name in &names {
        if let Some(network) = cx.model.root.get("networks").and_then(|all| all.get(name)) {
            check_declaration(network, cx)?;
        }
    }
    Ok(names)
}

/// Checks an entry of the top-level `networks`.
fn check_declaration(network: &Node, cx: &mut Context<'_>) -> Result<(), Remark> {
    network.only_keys(&[
        "name",
        "driver",
        "driver_opts",
        "attachable",
        "enable_ipv4",
        "enable_ipv6",
        "external",
        "ipam",
        "internal",
        "labels",
    ])?;
    super::keys::ignore_labels(network, cx);
    for (key, node) in network
        .settings()?
        .into_iter()
        .filter(|(_, node)| !node.is_unset())
    {
        match key {
            "internal" => cx.refusals.push(node.remark(
                "is not enforced, so its services could reach the internet. \
                             Remove it to accept that",
            )),
            "external" => cx.note(
                node,
                "is ignored: only this project's services are connected. For a proxy, use \
                 --domain, and for another project, allowFrom in x-tepui",
            ),
            "ipam" | "driver_opts" | "enable_ipv4" | "enable_ipv6" | "attachable" | "name" => {
                ignore(node, "the project is on the cluster network", cx);
            }
            "driver" if !matches!(node.text()?, "bridge" | "overlay") => {
                ignore(node, "the project is on the cluster network", cx);
            }
            _ => {}
        }
    }
    Ok(())
}
