//! Writes a job as JSON in the format of Chronos' API, with the fields of both Chronos versions.
//! Posting that JSON back leaves the job unchanged.

use crate::plain;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use core::time::Duration;
use serde_json::{Value, json};
use tepui_jobs::{After, CatchUp, Job, OnLost, OnPreempted, Trigger};
use tepui_workload::{
    Constraint, Container, ContainerKind, Fetch, Limit, NamedNetwork, Network, Secrets, Volume,
    VolumeSource,
};

// Each of these tables pairs the values of an enum with their names in a job's JSON. The tables are
// used for both reading and writing, and the first entry of each is the default.
pub(super) const AFTER: [(&str, After); 3] = [
    ("success", After::Success),
    ("failure", After::Failure),
    ("any", After::Any),
];
pub(super) const CATCH_UP: [(&str, CatchUp); 3] = [
    ("none", CatchUp::Never),
    ("one", CatchUp::One),
    ("all", CatchUp::All),
];
pub(super) const ON_LOST: [(&str, OnLost); 2] = [("wait", OnLost::Wait), ("retry", OnLost::Retry)];
pub(super) const ON_PREEMPTED: [(&str, OnPreempted); 2] = [
    ("requeue", OnPreempted::Requeue),
    ("fail", OnPreempted::Fail),
];
pub(super) const KINDS: [(&str, ContainerKind); 2] = [
    ("DOCKER", ContainerKind::Docker),
    ("MESOS", ContainerKind::Mesos),
];
/// The names of a volume's modes, each with whether it makes the volume read-only.
pub(super) const MODES: [(&str, bool); 2] = [("RW", false), ("RO", true)];

fn name_of<T: PartialEq>(names: &[(&'static str, T)], value: &T) -> Option<&'static str> {
    let found = names.iter().find(|(_, named)| named == value);
    found.map(|(name, _)| *name)
}

/// The value of `on`: which results of its parents start a job.
#[must_use]
pub fn after(after: After) -> &'static str {
    name_of(&AFTER, &after).unwrap_or_default()
}

/// Converts a job's definition to Chronos' JSON, with all its keys but without the job's status.
/// `default_user` is shown for a job that names no user.
#[must_use]
pub fn definition(job: &Job, default_user: &str) -> Value {
    // No `..` here, so that a new field does not compile until it is written.
    let Job {
        name,
        epsilon,
        epsilon_text,
        retry_delay,
        retry_delay_text,
        time_limit,
        catch_up,
        on_lost,
        on_preempted,
        conventions: _,
        trigger,
        after,
        // These fields are written by `task`.
        environment: _,
        user: _,
        fetch: _,
        container: _,
        network: _,
        network_group: _,
        segments: _,
        limits: _,
        constraints: _,
        cpus: _,
        mem: _,
        disk: _,
        gpus: _,
        revocable: _,
        secrets: _,
        // These are plain keys.
        command: _,
        shell: _,
        arguments: _,
        uris: _,
        executor: _,
        executor_flags: _,
        task_data: _,
        retries: _,
        disabled: _,
        concurrent: _,
        is_async: _,
        soft_error: _,
        high_priority: _,
        data_processing: _,
        owner: _,
        owner_name: _,
        description: _,
    } = job;
    let mut shown = task(job, default_user);
    shown["name"] = json!(name);
    shown["epsilon"] = as_posted(epsilon_text.as_deref(), *epsilon);
    shown["maxCompletionTime"] = seconds(time_limit.unwrap_or_default());
    shown["catchUp"] = json!(name_of(&CATCH_UP, catch_up));
    shown["onLost"] = json!(name_of(&ON_LOST, on_lost));
    if let Some(delay) = retry_delay {
        shown["retryDelay"] = as_posted(retry_delay_text.as_deref(), *delay);
    }
    // Some clients fail on keys that they do not know, so the default is left out.
    if *on_preempted != OnPreempted::default() {
        shown["onPreempted"] = json!(name_of(&ON_PREEMPTED, on_preempted));
    }
    add_trigger(&mut shown, trigger, *after);
    shown
}

/// Writes either `schedule` or `parents`, because chronos-python refuses to send a job that has
/// both keys.
fn add_trigger(shown: &mut Value, trigger: &Trigger, on: After) {
    match trigger {
        Trigger::Schedule(schedule) => {
            shown["schedule"] = json!(schedule.text());
            shown["scheduleTimeZone"] = json!(schedule.zone());
        }
        Trigger::Parents(parents) => {
            shown["parents"] = json!(parents);
            shown["on"] = json!(after(on));
        }
        Trigger::Manual => shown["manual"] = json!(true),
    }
}

/// The plain keys, and the fields that describe the task of a run.
fn task(job: &Job, default_user: &str) -> Value {
    // An image has its own default user. If the scheduler's default user were shown, posting the
    // job back would override the image's user.
    let has_image = job
        .container
        .as_ref()
        .is_some_and(|own| own.image.is_some());
    let default_user = if has_image { "" } else { default_user };
    let mut shown = json!({
        "environmentVariables": pairs("name", job.environment.iter().map(|(k, v)| (k, v))),
        "runAsUser": job.user.as_deref().unwrap_or(default_user),
        "fetch": Value::from_iter(job.fetch.iter().map(fetch)),
        "constraints": Value::from_iter(job.constraints.iter().map(Constraint::parts)),
        "cpus": job.cpus.to_f64(),
        "mem": job.mem.to_f64(),
        "disk": job.disk.to_f64(),
    });
    for key in plain::JOB {
        shown[key.name] = (key.get)(job).to_json();
    }
    if let Some(conventions) = job.conventions {
        shown["conventions"] = json!(conventions.name());
    }
    if let Some(described) = &job.container {
        shown["container"] = container(described, &job.network);
        for (key, value) in crate::options::keys(&described.options) {
            match key {
                // Chronos' clients expect a string in the job's own `command`.
                "command" => shown["container"][key] = value,
                _ => shown[key] = value,
            }
        }
    }
    if let Some(group) = &job.network_group {
        shown["networkGroup"] = json!(group);
    }
    if !job.segments.is_empty() {
        shown["segments"] = json!(job.segments);
    }
    // Chronos has neither of these keys, and some clients fail on unknown ones.
    if job.gpus > 0 {
        shown["gpus"] = json!(job.gpus);
    }
    if job.revocable {
        shown["revocable"] = json!(true);
    }
    for (name, limit) in job.limits.named() {
        shown["resourceLimits"][name] = match limit {
            Limit::Unlimited => json!("unlimited"),
            Limit::AtMost(amount) => json!(amount.to_f64()),
        };
    }
    add_secrets(&mut shown, &job.secrets);
    shown
}

/// Writes the job's secrets. A job without secrets gets none of these keys, because some clients
/// fail on unknown ones.
fn add_secrets(shown: &mut Value, secrets: &Secrets) {
    let push = |list: &mut Value, entry| {
        if let Some(list) = list.as_array_mut() {
            list.push(entry);
        }
    };
    for (alias, source) in &secrets.sources {
        shown["secrets"][alias] = json!({ "source": source });
    }
    for (name, alias) in &secrets.variables {
        let variable = json!({ "name": name, "secret": alias });
        push(&mut shown["environmentVariables"], variable);
    }
    for (path, alias) in &secrets.files {
        let mut volume = json!({ "containerPath": path, "secret": alias });
        let access = secrets.file_access.get(path).cloned().unwrap_or_default();
        if let Some(owner) = access.owner {
            volume["owner"] = json!(owner);
        }
        if let Some(mode) = access.mode {
            volume["fileMode"] = json!(format!("{mode:04o}"));
        }
        push(&mut shown["container"]["volumes"], volume);
    }
    if let Some(alias) = &secrets.pull_config {
        shown["container"]["pullConfig"] = json!({ "secret": alias });
    }
}

/// Writes a duration in seconds, as an integer if possible, because typed Chronos clients expect
/// one.
fn seconds(duration: Duration) -> Value {
    match duration.subsec_millis() {
        0 => json!(duration.as_secs()),
        _ => json!(duration.as_millis() as f64 / 1e3),
    }
}

pub(super) fn iso(duration: Duration) -> String {
    format!("PT{}S", seconds(duration))
}

fn as_posted(text: Option<&str>, duration: Duration) -> Value {
    json!(text.map_or_else(|| iso(duration), str::to_owned))
}

fn pairs<'a>(name_key: &str, pairs: impl Iterator<Item = (&'a String, &'a String)>) -> Value {
    Value::from_iter(pairs.map(|(name, value)| json!({ name_key: name, "value": value })))
}

fn fetch(file: &Fetch) -> Value {
    json!({
        "uri": file.uri,
        "extract": file.extract,
        "executable": file.executable,
        "cache": file.cache,
        "output_file": file.output_file.as_deref().unwrap_or_default(),
    })
}

fn container(container: &Container, network: &Network) -> Value {
    // No `..` here, so that a new field does not compile until it is written.
    let Container {
        kind,
        image,
        force_pull,
        privileged,
        parameters,
        volumes,
        mounts,
        // Written by `task`.
        options: _,
    } = container;
    let (mode, named) = match network {
        Network::Host => ("HOST", &[][..]),
        Network::Bridge => ("BRIDGE", &[][..]),
        Network::None => ("NONE", &[][..]),
        Network::Named(named) => ("USER", &named[..]),
    };
    let info = |network: &NamedNetwork| {
        let labels = pairs("key", network.labels.iter());
        json!({ "name": network.name, "labels": labels })
    };
    let mounts = mounts.iter().map(crate::mounts::write);
    let mut shown = json!({
        "type": name_of(&KINDS, kind),
        "image": image.as_deref().unwrap_or_default(),
        "network": mode,
        "networkInfos": Value::from_iter(named.iter().map(info)),
        "volumes": Value::from_iter(volumes.iter().filter_map(volume).chain(mounts)),
        "forcePullImage": force_pull,
        "privileged": privileged,
        "parameters": pairs("key", parameters.iter().map(|(k, v)| (k, v))),
    });
    if let Some(first) = named.first() {
        shown["networkName"] = json!(first.name);
    }
    shown
}

/// Writes a volume. Jobs only have host path volumes.
fn volume(volume: &Volume) -> Option<Value> {
    let VolumeSource::Host(path) = &volume.source else {
        return None;
    };
    let mode = name_of(&MODES, &volume.read_only);
    Some(json!({ "hostPath": path, "containerPath": volume.container_path, "mode": mode }))
}
