//! Reads the options of a job's container.

use crate::marathon::{self, read::Problems};
use crate::{options, short};
use alloc::string::String;
use serde_json::{Map, Value};
use tepui_jobs::Job;
use tepui_workload::{Container, ContainerKind, ContainerOptions, ResourceLimits};

/// Reads the options of the job `posted`, which is in its long form.
pub(super) fn read(posted: &Value) -> Result<ContainerOptions, String> {
    let mut given = Map::new();
    for key in options::KEYS {
        let value = match key {
            // The job's own `command` is a line for the shell.
            "command" => &posted["container"][key],
            // Jobs have no persistent volumes.
            "enforceVolumeSize" => continue,
            _ => &posted[key],
        };
        given.insert(key.into(), value.clone());
    }
    let given = Value::Object(given);
    let problems = Problems::default();
    let mut read = ContainerOptions::default();
    options::apply(&problems.root(&given), &mut read);
    match problems.into_described().first() {
        Some(problem) => Err(short::describe(problem)),
        None => Ok(read),
    }
}

/// Reads `resourceLimits` as in an app.
pub(super) fn limits(posted: &Value) -> Result<ResourceLimits, String> {
    let problems = Problems::default();
    let read = marathon::read::limits(&problems.root(posted).at("resourceLimits").if_set());
    match problems.into_described().first() {
        Some(problem) => Err(short::describe(problem)),
        None => Ok(read),
    }
}

/// Gives the job these options, and a container if they need one.
pub(super) fn add(job: &mut Job, options: ContainerOptions) {
    if options.is_empty() {
        return;
    }
    let plain = || Container {
        kind: ContainerKind::Mesos,
        ..Container::default()
    };
    job.container.get_or_insert_with(plain).options = options;
}

/// Moves a `command` that is a list into `container`, where responses have it. Such a list replaces
/// the image's `CMD`, as in an app.
pub(crate) fn move_command(job: &mut Value) {
    if job["command"].is_array() && job["container"].is_object() {
        job["container"]["command"] = job["command"].take();
    }
}
