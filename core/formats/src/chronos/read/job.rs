//! Reads the definition of a job.

use super::fields::{Fields, text_of};
use super::{container, options, secrets};
use crate::chronos::Error;
use crate::chronos::write::{AFTER, CATCH_UP, ON_LOST, ON_PREEMPTED, iso};
use crate::{plain, short};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde_json::Value;
use tepui_apps::PathId;
use tepui_core::resources::Scalar;
use tepui_core::time::Wall;
use tepui_jobs::{Counters, DefaultSize, Job, JobName, Post, Schedule, Trigger};
use tepui_jobs::{parse_duration, parse_time};
use tepui_workload::{Constraint, ContainerKind, Conventions, Fetch};

/// The values of fields that a job leaves out, or sets to zero.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Defaults {
    /// The number of CPUs.
    pub cpus: f64,
    /// The default memory of a job, in MiB.
    pub mem: f64,
    /// The default disk space of a job, in MiB.
    pub disk: f64,
    /// How long after its scheduled time a run may still start.
    pub epsilon: Duration,
}

impl Default for Defaults {
    fn default() -> Defaults {
        Defaults {
            cpus: 0.1,
            mem: 128.0,
            disk: 256.0,
            epsilon: Duration::from_secs(60),
        }
    }
}

impl Defaults {
    /// The default CPUs, memory and disk of a job, in the form in which the scheduler stores them.
    #[must_use]
    pub fn size(&self) -> DefaultSize {
        let scalar = |amount: f64| Scalar::from_f64(amount).unwrap_or(Scalar::MAX);
        DefaultSize {
            cpus: scalar(self.cpus),
            mem: scalar(self.mem),
            disk: scalar(self.disk),
        }
    }

    pub(crate) fn with_size(size: DefaultSize) -> Defaults {
        Defaults {
            cpus: size.cpus.to_f64(),
            mem: size.mem.to_f64(),
            disk: size.disk.to_f64(),
            ..Defaults::default()
        }
    }
}

/// Reads a job. If it has neither a schedule nor parents, it runs once, at `now`.
///
/// # Errors
/// The first invalid field.
pub fn post(value: &Value, defaults: &Defaults, now: Wall) -> Result<Post, Error> {
    let mut long = short::expand(short::Kind::Job, value);
    options::move_command(&mut long.definition);
    let fields = Fields::of(&long.definition, "a job").map_err(Error::Unnamed)?;
    let name = fields.required_text("name").map_err(Error::Unnamed)?;
    let name = JobName::new(&name).map_err(|error| Error::Unnamed(error.to_string()))?;
    let in_job = |why| Error::Invalid {
        job: name.clone(),
        why,
    };
    if let Some(problem) = long.errors().next() {
        return Err(in_job(short::describe(problem)));
    }
    let mut bare = job(name.clone(), fields, defaults, now).map_err(in_job)?;
    // Chronos ignores `gpus` and secrets, so invalid ones are no error. See `dropped_needs`.
    bare.gpus = gpus(fields, &bare).unwrap_or(0);
    let mut job = match secrets::add(fields, &bare) {
        Ok(Some(with_secrets)) => with_secrets,
        // No client of Chronos sends a short form.
        Err(why) if long.uses_secrets => return Err(in_job(why)),
        Ok(None) | Err(_) => bare,
    };
    let read = options::read(&long.definition);
    options::add(&mut job, read.map_err(in_job)?);
    job.limits = options::limits(&long.definition).map_err(in_job)?;
    Ok(Post {
        job: Arc::new(job),
        counters: counters(fields).map_err(in_job)?,
    })
}

fn job(name: JobName, fields: Fields, defaults: &Defaults, now: Wall) -> Result<Job, String> {
    let (container, network) =
        container::read(fields, false).map_err(|why| format!("container: {why}"))?;
    let mut job = Job::new(name, trigger(fields, now)?, "");
    for key in plain::JOB {
        (key.get_mut)(&mut job).read(fields, key.name)?;
    }
    Ok(Job {
        after: fields.choice("on", &AFTER)?,
        environment: fields.pairs("environmentVariables", "name")?,
        user: fields.optional_text("runAsUser")?,
        fetch: fields.objects("fetch", fetch)?,
        container,
        network,
        constraints: constraints(fields)?,
        cpus: resource(fields, "cpus", defaults.cpus)?,
        mem: resource(fields, "mem", defaults.mem)?,
        disk: resource(fields, "disk", defaults.disk)?,
        epsilon: duration(fields, "epsilon")?.unwrap_or(defaults.epsilon),
        retry_delay: duration(fields, "retryDelay")?,
        time_limit: duration(fields, "maxCompletionTime")?.filter(|limit| !limit.is_zero()),
        catch_up: fields.choice("catchUp", &CATCH_UP)?,
        on_lost: fields.choice("onLost", &ON_LOST)?,
        epsilon_text: iso_text(fields, "epsilon"),
        retry_delay_text: iso_text(fields, "retryDelay"),
        network_group: fields.parsed("networkGroup", group)?,
        revocable: fields.flag("revocable", false)?,
        on_preempted: fields.choice("onPreempted", &ON_PREEMPTED)?,
        conventions: conventions(fields)?,
        segments: fields
            .texts("segments")?
            .iter()
            .map(String::as_str)
            .collect(),
        ..job
    })
}

fn conventions(fields: Fields) -> Result<Option<Conventions>, String> {
    if fields.text("conventions")?.is_empty() {
        return Ok(None);
    }
    fields.choice("conventions", &Conventions::NAMES).map(Some)
}

/// Reads the GPUs of `job`, whose other fields have been read.
pub(super) fn gpus(fields: Fields, job: &Job) -> Result<u32, String> {
    let gpus = fields.whole("gpus")?.unwrap_or(0);
    let kind = job.container.as_ref().map(|container| container.kind);
    // On the cluster network, the agent's own runtime runs every container.
    if gpus > 0 && kind == Some(ContainerKind::Docker) && job.network_group.is_none() {
        return Err("GPUs need a container of type MESOS".into());
    }
    Ok(gpus)
}

/// Returns the absolute path of a group of apps.
fn group(text: &str) -> Result<String, &'static str> {
    match PathId::parse(text) {
        Ok(group) => Ok(group.as_str().to_owned()),
        Err(_) => Err("it must be the path of a group of apps, such as /shop"),
    }
}

fn trigger(fields: Fields, now: Wall) -> Result<Trigger, String> {
    let parents = fields.texts("parents")?;
    let parents: Result<BTreeSet<JobName>, _> =
        parents.iter().map(|parent| JobName::new(parent)).collect();
    let parents = parents.map_err(|why| format!("'parents': {why}"))?;
    let scheduled = |text: &str, zone: &str| {
        let schedule = Schedule::parse(text, zone).map(Trigger::Schedule);
        schedule.map_err(|why| why.to_string())
    };
    let schedule = fields.optional_text("schedule")?;
    match (schedule, parents.is_empty(), fields.flag("manual", false)?) {
        (Some(text), true, false) => scheduled(&text, &fields.text("scheduleTimeZone")?),
        // In Chronos, too, parents take precedence over a schedule.
        (_, false, false) => Ok(Trigger::Parents(parents)),
        (None, true, true) => Ok(Trigger::Manual),
        (None, true, false) => {
            let once = Schedule::once(now).map_err(|why| why.to_string())?;
            // Validate the time zone, but do not apply it: the job must run now, and the zone would
            // shift that time.
            scheduled(once.text(), &fields.text("scheduleTimeZone")?)?;
            Ok(Trigger::Schedule(once))
        }
        _ => Err("use only one of 'schedule', 'parents' and 'manual'".into()),
    }
}

fn resource(fields: Fields, key: &str, default: f64) -> Result<Scalar, String> {
    let amount = fields.amount(key)?.filter(|amount| *amount > 0.0);
    Scalar::from_f64(amount.unwrap_or(default)).map_err(|why| format!("'{key}': {why}"))
}

/// Reads the field `key` as a duration. Its value may be a number of seconds or an ISO 8601
/// duration.
fn duration(fields: Fields, key: &str) -> Result<Option<Duration>, String> {
    let seconds = fields.amount(key).ok().flatten();
    match seconds.filter(|seconds| *seconds < f64::from(u32::MAX)) {
        Some(seconds) => Ok(Some(Duration::from_millis(
            libm::round(seconds * 1e3) as u64
        ))),
        None => fields.parsed(key, parse_duration),
    }
}

/// Returns the duration in the field `key` as the user wrote it, or `None` if it is missing,
/// invalid or already in the canonical form. Tools compare what they read with what they posted, so
/// `PT15M` must not become `PT900S`.
fn iso_text(fields: Fields, key: &str) -> Option<String> {
    let text = fields.get(key)?.as_str()?.trim();
    // Return `None` for the canonical spelling, which the API shows by default. Posting a job back
    // as it was read then leaves its definition unchanged.
    (text != iso(parse_duration(text).ok()?)).then(|| text.to_owned())
}

fn fetch(fields: Fields) -> Result<Fetch, String> {
    Ok(Fetch {
        uri: fields.required_text("uri")?,
        extract: fields.flag("extract", true)?,
        executable: fields.flag("executable", false)?,
        cache: fields.flag("cache", false)?,
        output_file: fields.optional_text("output_file")?,
    })
}

/// Checks the number of constraints before parsing them, because a pattern takes long to compile.
fn constraints(fields: Fields) -> Result<Vec<Constraint>, String> {
    let most = Job::CONSTRAINTS_MAX;
    if fields.list("constraints", Ok)?.len() > most {
        return Err(format!("'constraints' must have at most {most} entries"));
    }
    fields.list("constraints", constraint)
}

fn constraint(value: &Value) -> Result<Constraint, String> {
    let parts: Vec<String> = value
        .as_array()
        .and_then(|parts| parts.iter().map(text_of).collect())
        .ok_or(r#"write it as ["rack", "EQUALS", "r1"]"#)?;
    Constraint::parse(&parts).map_err(|error| error.to_string())
}

/// Reads the counters of a job that is migrated from another scheduler.
fn counters(fields: Fields) -> Result<Counters, String> {
    Ok(Counters {
        success_count: fields.whole("successCount")?.unwrap_or(0),
        error_count: fields.whole("errorCount")?.unwrap_or(0),
        errors_since_last_success: fields.whole("errorsSinceLastSuccess")?.unwrap_or(0),
        last_success: fields.parsed("lastSuccess", parse_time)?,
        last_error: fields.parsed("lastError", parse_time)?,
    })
}
