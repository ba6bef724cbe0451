//! Hints about settings of a job that are accepted, as in Chronos, but have no effect or cannot
//! work.

use super::job::gpus;
use super::{Fields, secrets};
use crate::{Hints, short};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::Value;
use tepui_jobs::{Job, Trigger};
use tepui_workload::Network;

/// Adds warnings to `hints` about parts of `job` that will not behave as written. `posted` is the
/// JSON from which `job` was parsed.
pub fn add_hints(posted: &Value, job: &Job, hints: &mut Hints) {
    let name = &job.name;
    let long = short::expand(short::Kind::Job, posted);
    for warning in long.warnings() {
        hints.add(&format!("{name}: {warning}."));
    }
    let posted = &long.definition;
    let leaves = |to: &String| to.starts_with('/') || to.split('/').any(|part| part == "..");
    if job
        .fetch
        .iter()
        .flat_map(|file| &file.output_file)
        .any(leaves)
    {
        hints.add_obstacle(
            name,
            "output_file must be a relative path within the sandbox",
        );
    }
    let mut say = |text: &str| hints.add(&format!("{name}: {text}."));
    for (need, why) in dropped_needs(posted, job) {
        say(&format!("it runs without {need}: {why}"));
    }
    let given = &posted["container"];
    let Some(container) = &job.container else {
        return;
    };
    if matches!(job.network, Network::Bridge | Network::None)
        && (is_given(&given["networkName"]) || is_given(&given["networkInfos"]))
    {
        say("networkName and networkInfos are ignored: they need the network USER");
    }
    // These hints follow the rules of Docker Engine, which runs nothing on the cluster network.
    if job.network_group.is_none() {
        hints.add_of_container(name, container, false);
    }
}

/// What `job` lacks although `long`, its definition in the long form, asks for it, and why. Chronos
/// ignores these keys, so its API accepts the job.
#[must_use]
pub fn dropped_needs(long: &Value, job: &Job) -> Vec<(&'static str, String)> {
    let mut dropped = Vec::new();
    if let Some(why) = secrets::why_ignored(long, job) {
        dropped.push(("its secrets", why));
    }
    if let Err(why) = Fields::of(long, "it").and_then(|long| gpus(long, job)) {
        dropped.push(("GPUs", why));
    }
    if matches!(job.trigger, Trigger::Parents(_)) && is_given(&long["schedule"]) {
        let why = "it has parents too, and only they start it";
        dropped.push(("its schedule", why.into()));
    }
    let given = &long["container"];
    if let Some(container) = &job.container {
        let kept = container.volumes.len() + container.mounts.len() + job.secrets.files.len();
        if given["volumes"].as_array().map_or(0, Vec::len) > kept {
            let why = "it has no hostPath, so its files end with the container";
            dropped.push(("a volume", why.into()));
        }
    } else if is_given(given) {
        let why = "container has no image, so the command starts directly on the host";
        dropped.push(("its container", why.into()));
    }
    dropped
}

fn is_given(value: &Value) -> bool {
    match value {
        Value::Array(items) => !items.is_empty(),
        Value::Object(keys) => !keys.is_empty(),
        _ => !value.is_null() && value != "",
    }
}
