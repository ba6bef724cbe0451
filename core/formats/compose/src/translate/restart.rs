//! Which exits of a service are followed by a new task.

use super::{Context, Draft};
use crate::node::Node;
use crate::remark::Remark;
use serde_json::{Value, json};

/// Runs after `x-tepui` is applied. `restart: "no"` is the default, and is mostly meant for
/// servers, so those are restarted after a failure too.
pub(super) fn apply(draft: &mut Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    let deploy = draft.node.get("deploy");
    let policy = deploy.and_then(|deploy| deploy.get("restart_policy"));
    for (key, node) in policy.map_or(Ok(Vec::new()), Node::settings)? {
        if key != "condition" {
            let why = "is ignored: restarts are delayed by a growing backoff, without a limit";
            cx.note(node, why);
        }
    }
    if draft.is_step() || draft.native("restartPolicy").is_some() {
        return Ok(());
    }
    let condition = policy.and_then(|policy| policy.get("condition"));
    let chosen = condition.or(draft.node.get("restart"));
    let Some(node) = chosen.filter(|node| node.text() != Ok("")).cloned() else {
        apply_default(draft, cx);
        return Ok(());
    };
    match node.text()? {
        "always" | "unless-stopped" | "any" => return Ok(()),
        "on-failure" => {}
        text if matches!(text, "no" | "false" | "none") || text.starts_with("on-failure:") => {
            cx.note(
                &node,
                "after an exit with 0, the service runs again only when it changes. After a \
                 failure, it is always restarted",
            );
        }
        _ => return Err(node.remark("must be no, always, on-failure or unless-stopped")),
    }
    if draft.app["labels"]["TEPUI_EVERY_AGENT"].is_null() {
        draft.set("restartPolicy", json!("on-failure"), &node);
    } else {
        cx.note(&node, "is ignored: a global service is always restarted");
    }
    Ok(())
}

fn apply_default(draft: &mut Draft, cx: &mut Context<'_>) {
    if must_keep_running(&draft.app) {
        return;
    }
    draft.app["restartPolicy"] = json!("on-failure");
    let is_restarted = |app: &Value| app["restartPolicy"].is_null() && app["step"] != true;
    if cx.running(draft).is_some_and(is_restarted) {
        cx.changes.push(draft.node.remark(
            "has no `restart`, so it will stay stopped after an exit with 0. This change replaces \
             its tasks. To keep restarting it, add `restart: always`",
        ));
    }
}

/// Whether the app has a setting with which the scheduler lets no instance stay stopped.
fn must_keep_running(app: &Value) -> bool {
    const LABELS: [&str; 4] = [
        "TEPUI_EVERY_AGENT",
        "TEPUI_AUTOSCALE",
        "TEPUI_STABLE_IDENTITY",
        "TEPUI_LIFECYCLE",
    ];
    let is_persistent = |volume: &Value| {
        !volume["persistent"].is_null() || (!volume["size"].is_null() && volume["volume"].is_null())
    };
    let lists = [&app["volumes"], &app["container"]["volumes"]];
    let mut volumes = lists.into_iter().filter_map(Value::as_array).flatten();
    app["stableIdentity"] == true
        || !app["autoscale"].is_null()
        || LABELS.iter().any(|label| !app["labels"][label].is_null())
        || volumes.any(is_persistent)
}
