//! What is accepted in a job, as in Chronos, but has no effect or cannot work.

use super::{Fields, secrets};
use crate::hints::Hints;
use serde_json::Value;
use tepui_jobs::{Job, Trigger};
use tepui_workload::Network;

/// `job` was read from `posted`.
pub fn add_hints(posted: &Value, job: &Job, hints: &Hints) {
    let say = |holds: bool, text: &str| {
        if holds {
            hints.add(&format!("{}: {text}.", job.name));
        }
    };
    let is_given = |value: &Value| match value {
        Value::Array(items) => !items.is_empty(),
        Value::Object(keys) => !keys.is_empty(),
        _ => !value.is_null() && value != "",
    };
    say(
        matches!(job.trigger, Trigger::Parents(_)) && is_given(&posted["schedule"]),
        "schedule is ignored, because the job has parents",
    );
    let leaves = |to: &String| to.starts_with('/') || to.split('/').any(|part| part == "..");
    say(
        job.fetch
            .iter()
            .any(|file| file.output_file.iter().any(leaves)),
        "its tasks cannot start: output_file must be a relative path within the sandbox",
    );
    if job.secrets.is_empty()
        && let Err(why) = Fields::of(posted, "it").and_then(|posted| secrets::add(posted, job))
    {
        say(true, &format!("it runs without its secrets: {why}"));
    }
    let given = &posted["container"];
    let Some(container) = &job.container else {
        return say(
            is_given(given),
            "container is ignored, because it has no image",
        );
    };
    say(
        given["volumes"].as_array().map_or(0, Vec::len)
            > container.volumes.len() + job.secrets.files.len(),
        "a volume without hostPath is ignored: the files there end with the container",
    );
    say(
        matches!(job.network, Network::Bridge | Network::None)
            && (is_given(&given["networkName"]) || is_given(&given["networkInfos"])),
        "networkName and networkInfos are ignored: they need the network USER",
    );
    hints.add_of_container(&job.name, container, false);
}
