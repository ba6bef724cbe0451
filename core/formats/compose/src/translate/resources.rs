//! How many instances a service has, what they reserve, and where they run.

use super::keys::ignore;
use super::{Context, Draft};
use crate::node::Node;
use crate::remark::Remark;
use serde_json::{Value, json};

/// What a service reserves unless it says otherwise. As in Docker, it may use more.
const CPUS: f64 = 0.1;
const MIB: u64 = 64;

pub(super) fn apply(draft: &mut Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    let service = draft.node.clone();
    amounts(&service, draft, cx)?;
    if let Some(node) = service.get("scale") {
        draft.set("instances", json!(node.count()?), node);
    }
    if let Some(node) = service.get("gpus") {
        gpus(node, draft)?;
    }
    let Some(deploy) = service.get("deploy") else {
        return Ok(());
    };
    for (key, node) in deploy.settings()? {
        match key {
            "replicas" => draft.set("instances", json!(node.count()?), node),
            "mode" => match node.text()? {
                "replicated" => {}
                "global" => draft.app["labels"]["TEPUI_EVERY_AGENT"] = json!("true"),
                "replicated-job" => draft.set("step", json!(true), node),
                _ => return Err(node.remark("must be replicated, global or replicated-job")),
            },
            "placement" => placement(node, draft, cx)?,
            "resources" | "restart_policy" => {}
            "update_config" => {
                for (_, node) in node.settings()?.iter().filter(|(key, _)| *key != "order") {
                    ignore(node, "set upgradeStrategy and rollout in x-tepui", cx);
                }
            }
            "labels" => ignore(
                node,
                "for a domain, use --domain, and for labels, x-tepui",
                cx,
            ),
            "endpoint_mode" => ignore(node, "each service has a virtual address", cx),
            "rollback_config" => ignore(node, "a rollback is a rolling update", cx),
            _ => return Err(node.unknown(key, ["replicas", "resources", "placement"].into_iter())),
        }
    }
    Ok(())
}

fn amounts(service: &Node, draft: &mut Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    let resources = service
        .get("deploy")
        .and_then(|deploy| deploy.get("resources"));
    let part = |name: &str| resources.and_then(|all| all.get(name));
    resources.map_or(Ok(()), |all| all.only_keys(&["limits", "reservations"]))?;
    for part in [part("limits"), part("reservations")].into_iter().flatten() {
        part.only_keys(&["cpus", "memory", "pids", "devices"])?;
        if let Some(node) = part.get("pids") {
            ignore(node, "the agent's limits apply", cx);
        }
        if let Some(node) = part.get("devices") {
            gpus(node, draft)?;
        }
    }
    let given = |name: &str, key: &str, older: &str| {
        let node = part(name)
            .and_then(|all| all.get(key))
            .or(service.get(older));
        node.filter(|node| !node.is_unset())
    };
    let cpus = |node: Option<&Node>| -> Result<Option<f64>, Remark> {
        let Some(node) = node else { return Ok(None) };
        let number = node
            .text()?
            .parse::<f64>()
            .ok()
            .filter(|cpus| cpus.is_finite());
        let number = number.ok_or_else(|| node.remark("must be a number such as 0.5"))?;
        // As in Docker, 0 means no limit.
        Ok((number > 0.0).then_some(number))
    };
    let mib = |node: Option<&Node>| {
        // As in Docker, 0 and -1 mean no limit.
        node.filter(|node| node.text() != Ok("-1"))
            .map(Node::mib)
            .transpose()
            .map(|mib| mib.filter(|mib| *mib > 0))
    };
    let most_cpus = cpus(given("limits", "cpus", "cpus"))?;
    let most_mib = mib(given("limits", "memory", "mem_limit"))?;
    let least_cpus = cpus(given("reservations", "cpus", ""))?.unwrap_or(CPUS);
    let least_mib = mib(given("reservations", "memory", "mem_reservation"))?.unwrap_or(MIB);
    draft.app["cpus"] = json!(most_cpus.map_or(least_cpus, |most| most.min(least_cpus)));
    draft.app["mem"] = json!(most_mib.map_or(least_mib, |most| most.min(least_mib)));
    draft.app["resourceLimits"] = json!({
        "cpus": most_cpus.map_or(json!("unlimited"), Value::from),
        "mem": most_mib.map_or(json!("unlimited"), Value::from),
    });
    Ok(())
}

fn gpus(node: &Node, draft: &mut Draft) -> Result<(), Remark> {
    let advice = "must ask for a number of GPUs, such as `count: 1`, because teams share the hosts";
    let mut total = 0u32;
    for device in node.items().map_err(|_| node.remark(advice))? {
        let count = device.get("count").and_then(|count| count.count().ok());
        total = total.saturating_add(count.ok_or_else(|| device.remark(advice))?);
    }
    draft.set("gpus", json!(total), node);
    Ok(())
}

fn placement(node: &Node, draft: &mut Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    node.only_keys(&["constraints", "preferences", "max_replicas_per_node"])?;
    if let Some(preferences) = node.get("preferences") {
        ignore(preferences, "write a GROUP_BY constraint in x-tepui", cx);
    }
    if let Some(most) = node.get("max_replicas_per_node") {
        draft.push(
            "constraints",
            json!(["hostname", "MAX_PER", most.count()?.to_string()]),
            most,
        );
    }
    for item in node.items_of("constraints")? {
        let text = item.text()?;
        let parts = text.split_once("==").or(text.split_once("!="));
        let (field, value) =
            parts.ok_or_else(|| item.remark("must be FIELD == VALUE or FIELD != VALUE"))?;
        let (field, value) = (field.trim(), value.trim());
        let attribute =
            match field.to_ascii_lowercase().as_str() {
                "node.hostname" => "hostname",
                "node.role" | "node.platform.os" => {
                    ignore(item, "services run on any agent", cx);
                    continue;
                }
                lower if lower.starts_with("node.labels.") => &field["node.labels.".len()..],
                _ => return Err(item.remark(
                    "is not supported. Use node.hostname, or node.labels for an agent's attributes",
                )),
            };
        let constraint = if text.contains("==") {
            json!([attribute, "IS", value])
        } else {
            json!([attribute, "UNLIKE", value.replace('.', r"\.")])
        };
        draft.push("constraints", constraint, item);
    }
    Ok(())
}
