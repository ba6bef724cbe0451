//! A job as Chronos shows it, with the fields of both versions. Posting it changes nothing.

use serde_json::{Value, json};
use std::time::Duration;
use tepui_core::time::Wall;
use tepui_jobs::{After, CatchUp, Job, JobStatus, OnLost, Trigger, format_utc};
use tepui_workload::{
    Constraint, Container, ContainerKind, Fetch, NamedNetwork, Network, Secrets, Volume,
    VolumeSource,
};

// The names of values, for reading and writing. The first of each list is the default.
pub const AFTER: [(&str, After); 3] = [
    ("success", After::Success),
    ("failure", After::Failure),
    ("any", After::Any),
];
pub const CATCH_UP: [(&str, CatchUp); 3] = [
    ("none", CatchUp::Never),
    ("one", CatchUp::One),
    ("all", CatchUp::All),
];
pub const ON_LOST: [(&str, OnLost); 2] = [("wait", OnLost::Wait), ("retry", OnLost::Retry)];
pub const KINDS: [(&str, ContainerKind); 2] = [
    ("DOCKER", ContainerKind::Docker),
    ("MESOS", ContainerKind::Mesos),
];
/// Whether a volume is read-only.
pub const MODES: [(&str, bool); 2] = [("RW", false), ("RO", true)];

pub(super) fn name_of<T: PartialEq>(
    names: &[(&'static str, T)],
    value: &T,
) -> Option<&'static str> {
    let found = names.iter().find(|(_, named)| named == value);
    found.map(|(name, _)| *name)
}

/// `default_user` is shown for a job that names no user.
pub fn job(status: &JobStatus, default_user: &str) -> Value {
    let (job, counters) = (status.job(), status.counters());
    let mut shown = task(job, default_user);
    let time = |at: Option<Wall>| at.map(format_utc).unwrap_or_default();
    let limit = job.time_limit.unwrap_or_default();
    let fields = [
        ("name", json!(job.name)),
        ("description", json!(job.description)),
        ("owner", json!(job.owner)),
        ("ownerName", json!(job.owner_name)),
        (
            "epsilon",
            as_posted(job.epsilon_text.as_deref(), job.epsilon),
        ),
        ("retries", json!(job.retries)),
        ("maxCompletionTime", seconds(limit)),
        ("catchUp", json!(name_of(&CATCH_UP, &job.catch_up))),
        ("onLost", json!(name_of(&ON_LOST, &job.on_lost))),
        ("disabled", json!(job.disabled)),
        ("concurrent", json!(job.concurrent)),
        ("async", json!(job.is_async)),
        ("softError", json!(job.soft_error)),
        ("highPriority", json!(job.high_priority)),
        ("dataProcessingJobType", json!(job.data_processing)),
        ("successCount", json!(counters.success_count)),
        ("errorCount", json!(counters.error_count)),
        (
            "errorsSinceLastSuccess",
            json!(counters.errors_since_last_success),
        ),
        ("lastSuccess", json!(time(counters.last_success))),
        ("lastError", json!(time(counters.last_error))),
    ];
    for (key, value) in fields {
        shown[key] = value;
    }
    if let Some(delay) = job.retry_delay {
        shown["retryDelay"] = as_posted(job.retry_delay_text.as_deref(), delay);
    }
    // chronos-python does not send a job that has both the keys `schedule` and `parents`.
    match &job.trigger {
        Trigger::Schedule(schedule) => {
            shown["schedule"] = json!(status.schedule_text());
            shown["scheduleTimeZone"] = json!(schedule.zone());
            shown["nextRun"] = json!(super::status::next_runs(status).next());
        }
        Trigger::Parents(parents) => {
            shown["parents"] = json!(parents);
            shown["on"] = json!(name_of(&AFTER, &job.after));
        }
        Trigger::Manual => shown["manual"] = json!(true),
    }
    shown
}

/// The fields that describe the task of a run.
fn task(job: &Job, default_user: &str) -> Value {
    // An image has its own default. Posting another one back would replace it.
    let has_image = (job.container.as_ref()).is_some_and(|own| own.image.is_some());
    let default_user = if has_image { "" } else { default_user };
    let mut shown = json!({
        "command": job.command,
        "shell": job.shell,
        "arguments": job.arguments,
        "environmentVariables": pairs("name", job.environment.iter().map(|(k, v)| (k, v))),
        "runAsUser": job.user.as_deref().unwrap_or(default_user),
        "uris": job.uris,
        "fetch": Value::from_iter(job.fetch.iter().map(fetch)),
        "constraints": Value::from_iter(job.constraints.iter().map(Constraint::parts)),
        "cpus": job.cpus.to_f64(),
        "mem": job.mem.to_f64(),
        "disk": job.disk.to_f64(),
        "executor": job.executor,
        "executorFlags": job.executor_flags,
        "taskInfoData": job.task_data,
    });
    if let Some(described) = &job.container {
        shown["container"] = container(described, &job.network);
    }
    add_secrets(&mut shown, &job.secrets);
    shown
}

/// A job without secrets has none of these keys, because some clients fail on unknown ones.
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
        let volume = json!({ "containerPath": path, "secret": alias });
        push(&mut shown["container"]["volumes"], volume);
    }
    if let Some(alias) = &secrets.pull_config {
        shown["container"]["pullConfig"] = json!({ "secret": alias });
    }
}

/// A whole number if possible: typed clients of Chronos read an integer.
fn seconds(duration: Duration) -> Value {
    match duration.subsec_millis() {
        0 => json!(duration.as_secs()),
        _ => json!(duration.as_millis() as f64 / 1e3),
    }
}

pub fn iso(duration: Duration) -> String {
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
    let mut shown = json!({
        "type": name_of(&KINDS, &container.kind),
        "image": container.image.as_deref().unwrap_or_default(),
        "network": mode,
        "networkInfos": Value::from_iter(named.iter().map(info)),
        "volumes": Value::from_iter(container.volumes.iter().filter_map(volume)),
        "forcePullImage": container.force_pull,
        "privileged": container.privileged,
        "parameters": pairs("key", container.parameters.iter().map(|(k, v)| (k, v))),
    });
    if let Some(first) = named.first() {
        shown["networkName"] = json!(first.name);
    }
    shown
}

/// Jobs have no other volumes than paths of the host.
fn volume(volume: &Volume) -> Option<Value> {
    let VolumeSource::Host(path) = &volume.source else {
        return None;
    };
    let mode = name_of(&MODES, &volume.read_only);
    Some(json!({ "hostPath": path, "containerPath": volume.container_path, "mode": mode }))
}
