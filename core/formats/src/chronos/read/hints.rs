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
    if matches!(job.trigger, Trigger::Parents(_)) && is_given(&posted["schedule"]) {
        hints.add(&format!(
            "{name}: schedule is ignored, because the job has parents."
        ));
    }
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
        if is_given(given) {
            say("container is ignored, because it has no image");
        }
        return;
    };
    let volumes_given = given["volumes"].as_array().map_or(0, Vec::len);
    if volumes_given > container.volumes.len() + container.mounts.len() + job.secrets.files.len() {
        say("a volume without hostPath is ignored: the files there end with the container");
    }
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
    if job.secrets.is_empty()
        && let Err(why) = Fields::of(long, "it").and_then(|long| secrets::add(long, job))
    {
        dropped.push(("its secrets", why));
    }
    if let Err(why) = Fields::of(long, "it").and_then(|long| gpus(long, job)) {
        dropped.push(("GPUs", why));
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
