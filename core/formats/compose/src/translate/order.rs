//! What services wait for, and which of them end by themselves.

use super::{Context, Draft};
use crate::node::{Node, Value};
use crate::remark::{Remark, excerpt};
use serde_json::json;
use std::collections::BTreeMap;

/// The keys of its service that a `pre_start` step has too.
const INHERITED: [&str; 13] = [
    "image",
    "build",
    "platform",
    "pull_policy",
    "environment",
    "env_file",
    "volumes",
    "secrets",
    "configs",
    "user",
    "working_dir",
    "depends_on",
    "extra_hosts",
];

/// Turns each entry of `pre_start` into a service that its own service awaits.
pub(super) fn add_pre_start(drafts: &mut Vec<Draft>, cx: &mut Context<'_>) {
    let mut steps = Vec::new();
    for draft in drafts.iter_mut() {
        let added = pre_start(draft, &mut steps, cx);
        cx.check(added);
    }
    drafts.extend(steps);
}

fn pre_start(
    draft: &mut Draft,
    steps: &mut Vec<Draft>,
    cx: &mut Context<'_>,
) -> Result<(), Remark> {
    const STEPS_MAX: usize = 20;
    let Some(list) = draft.node.remove("pre_start") else {
        return Ok(());
    };
    if list.items()?.len() > STEPS_MAX {
        return Err(list.remark(format!("must have at most {STEPS_MAX} entries")));
    }
    for (index, hook) in list.items()?.iter().enumerate() {
        hook.only_keys(&[
            "command",
            "image",
            "user",
            "working_dir",
            "environment",
            "privileged",
            "per_replica",
        ])?;
        if let Some(node) = hook.get("per_replica").filter(|node| !node.is_unset()) {
            return Err(node.remark("is not supported: a step runs once for all replicas"));
        }
        cx.budget.spend_on(&draft.node)?;
        let inherited = INHERITED
            .iter()
            .filter_map(|key| Some((String::from(*key), draft.node.get(key)?.clone())));
        let mut keys: BTreeMap<String, Node> = inherited.collect();
        if let Some(placement) = draft
            .node
            .get("deploy")
            .and_then(|all| all.get("placement"))
        {
            let deploy = BTreeMap::from([("placement".into(), placement.clone())]);
            keys.insert("deploy".into(), placement.with(Value::Map(deploy)));
        }
        if hook.get("image").is_some() {
            keys.remove("build");
        }
        for (key, node) in hook.settings()? {
            match (key, keys.get_mut(key).map(|known| &mut known.value)) {
                ("per_replica", _) => {}
                ("environment", Some(Value::Map(known))) => known.extend(variables(node)?),
                ("environment", _) => {
                    drop(keys.insert(key.into(), node.with(Value::Map(variables(node)?))));
                }
                _ => drop(keys.insert(key.into(), node.clone())),
            }
        }
        let name = format!("{}-pre-start-{}", draft.id, index + 1);
        steps.push(super::draft(&name, hook.with(Value::Map(keys))));
        let condition = hook.with(Value::Text("service_completed_successfully".into()));
        let edge = hook.with(Value::Map(BTreeMap::from([(
            "condition".into(),
            condition,
        )])));
        if let Value::Map(own) = &mut draft.node.value {
            let edges = own
                .entry("depends_on".into())
                .or_insert_with(|| hook.with(Value::Null));
            match &mut edges.value {
                Value::Map(edges) => drop(edges.insert(name, edge)),
                other => *other = Value::Map(BTreeMap::from([(name, edge)])),
            }
        }
    }
    Ok(())
}

fn variables(node: &Node) -> Result<BTreeMap<String, Node>, Remark> {
    match &node.value {
        Value::Map(keys) => Ok(keys.clone()),
        _ => crate::load::assignments(node.items()?),
    }
}

/// The services of the active profiles, and what others need of them.
struct Dependencies {
    /// The index of each service's draft, by its name.
    indices: BTreeMap<String, usize>,
    /// For each awaited service, whether any other service requires it.
    is_required: BTreeMap<usize, bool>,
}

pub(super) fn apply(drafts: &mut [Draft], cx: &mut Context<'_>) {
    let names = drafts.iter().map(|draft| draft.facts.name.clone());
    let mut all = Dependencies {
        indices: names.zip(0..).collect(),
        is_required: BTreeMap::new(),
    };
    for index in 0..drafts.len() {
        let added = dependencies(index, drafts, &mut all, cx);
        cx.check(added);
    }
    // As in Compose, the failure of a service fails the project if any other service requires it.
    for (index, is_required) in all.is_required {
        let draft = &mut drafts[index];
        let has_canaries = draft.native("rollout").and_then(|all| all.get("canaries"));
        match has_canaries.cloned() {
            _ if is_required => {}
            Some(node) => cx.note(
                &node,
                "make this service required, despite `required: false`",
            ),
            None => draft.app["optional"] = json!(true),
        }
    }
}

fn dependencies(
    index: usize,
    drafts: &mut [Draft],
    all: &mut Dependencies,
    cx: &mut Context<'_>,
) -> Result<(), Remark> {
    let service = drafts[index].node.clone();
    let mut edges = BTreeMap::new();
    for link in service.items_of("links")? {
        edges.insert(link.text()?.split(':').next().unwrap_or_default(), link);
    }
    edges.extend(service.entries_of("depends_on")?);
    for (name, edge) in edges {
        if edge.is_map() {
            edge.only_keys(&["condition", "required", "restart"])?;
        }
        let state =
            match edge.text_of("condition")?.unwrap_or("service_started") {
                "service_started" => "started",
                "service_healthy" => "healthy",
                "service_completed_successfully" => "completed",
                _ => return Err(edge.remark(
                    "must await service_started, service_healthy or service_completed_successfully",
                )),
            };
        if let Some(node) = edge.get("restart") {
            super::keys::ignore(
                node,
                "a service keeps running while its dependency is updated",
                cx,
            );
        }
        let is_required = edge.flag_of("required")?.unwrap_or(true);
        let Some(&position) = all.indices.get(name) else {
            if !is_required && cx.model.root.declared("services", name).is_some() {
                continue;
            }
            return Err(edge.remark(format!(
                "there is no service {} in the active profiles",
                excerpt(name)
            )));
        };
        if drafts[position].job.is_some() {
            return Err(edge.remark(format!(
                "{} has a schedule, so no service can wait for it: remove this entry",
                excerpt(name)
            )));
        }
        *all.is_required.entry(position).or_default() |= is_required;
        let other = &mut drafts[position];
        match state {
            "completed" => other.set("step", json!(true), edge),
            // Without a `healthcheck`, this means the image's own. `health::apply` completes it.
            "healthy" => other.set("healthChecks", json!([]), edge),
            _ => {}
        }
        let id = other.id.clone();
        drafts[index].app["dependsOn"][id] = json!(state);
    }
    if let Some(node) = service.get("depends_on") {
        drafts[index]
            .origins
            .insert("/dependsOn".into(), node.remark(""));
    }
    Ok(())
}
