//! When a service counts as ready, and how it is updated.

use super::{Context, Draft};
use crate::node::Node;
use crate::remark::Remark;
use serde_json::{Value, json};

/// A service gets traffic only after a passed check, so it must not wait long for the next one.
const INTERVAL_SECONDS_MAX: f64 = 10.0;

/// The time in which a service must become ready, besides that of its check. It includes the pull.
const DEADLINE_SECONDS: f64 = 600.0;

/// How long the replacement of a service without a check runs before it gets traffic.
const WARM_UP_SECONDS: u32 = 5;

pub(super) fn apply(draft: &mut Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    let service = draft.node.clone();
    let is_awaited = draft
        .app
        .as_object_mut()
        .and_then(|keys| keys.remove("healthChecks"))
        .is_some();
    if draft.is_step() {
        if let Some(node) = service.get("healthcheck") {
            super::keys::ignore(node, "a step succeeds by its exit code", cx);
        }
        return Ok(());
    }
    let empty = service.with(crate::node::Value::Null);
    let given = service.get("healthcheck").unwrap_or(&empty);
    given.only_keys(&[
        "test",
        "interval",
        "timeout",
        "retries",
        "start_period",
        "start_interval",
        "disable",
    ])?;
    let has_own = draft
        .native("health")
        .or(draft.native("healthChecks"))
        .is_some();
    let mut rollout = json!({ "deadlineSeconds": DEADLINE_SECONDS });
    match command(given, is_awaited)? {
        _ if has_own => {}
        Some(command) => {
            let seconds = |key: &str, default: f64| {
                let given = given.get(key).map(Node::seconds).transpose()?;
                Ok::<f64, Remark>(given.filter(|seconds| *seconds > 0.0).unwrap_or(default))
            };
            let interval = seconds("interval", 30.0)?;
            let retries = given.get("retries").map_or(Ok(3), Node::count)?;
            let grace = (seconds("start_period", 0.0)? + interval * f64::from(retries)).ceil();
            let check = json!({
                "protocol": "COMMAND",
                "command": command,
                "delaySeconds": 0,
                "intervalSeconds": interval.clamp(0.1, INTERVAL_SECONDS_MAX),
                "timeoutSeconds": seconds("timeout", 30.0)?,
                "gracePeriodSeconds": grace,
                // Docker only reports the result.
                "maxConsecutiveFailures": 0,
            });
            draft.set("healthChecks", json!([check]), given);
            rollout["deadlineSeconds"] = json!(DEADLINE_SECONDS + grace);
        }
        None if is_awaited => {
            return Err(given.remark("is disabled, but another service awaits service_healthy"));
        }
        // A service that stops before its replacement starts has no other task to serve meanwhile.
        None if super::storage::stops_first(draft) => {}
        None => {
            rollout["minUptimeSeconds"] = json!(WARM_UP_SECONDS);
            rollout["warmUp"] = json!(true);
        }
    }
    draft.app["rollout"] = rollout;
    Ok(())
}

/// The native form of a check's command, or `None` if the service has no check.
fn command(given: &Node, is_awaited: bool) -> Result<Option<Value>, Remark> {
    if given.flag_of("disable")? == Some(true) {
        return Ok(None);
    }
    let Some(test) = given
        .get("test")
        .filter(|test| !test.items().is_ok_and(<[Node]>::is_empty))
    else {
        let is_of_image = is_awaited || !given.is_unset();
        return Ok(is_of_image.then(|| json!({ "value": "@image" })));
    };
    if let Ok(line) = test.text() {
        return Ok(Some(json!({ "value": line })));
    }
    let words: Vec<&str> = test
        .items()?
        .iter()
        .map(Node::text)
        .collect::<Result<_, _>>()?;
    match words[..] {
        ["NONE", ..] => Ok(None),
        ["CMD", _, ..] => Ok(Some(json!({ "argv": words[1..] }))),
        ["CMD-SHELL", line] => Ok(Some(json!({ "value": line }))),
        ["CMD-SHELL", _, ..] => Ok(Some(
            json!({ "argv": ([&["/bin/sh", "-c"], &words[1..]].concat()) }),
        )),
        _ => Err(test.remark("must begin with CMD, CMD-SHELL or NONE, and have a command")),
    }
}
