//! Reads the current and the new definition of a change as their scheduler stores them, so that
//! a preview compares what takes effect. `tepui-formats` knows every default, every spelling, and
//! which keys a cluster ignores.

use crate::schedulers::definitions::{defined_instances, definition};
use crate::schedulers::editor::is_empty;
use crate::schedulers::pods::is_pod;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::time::Wall;
use tepui_formats::marathon::read::{self, AppUpdate, Problems};
use tepui_formats::{Hints, chronos};
use tepui_jobs::{Calendar, Job, Schedule};
use tepui_services::{App, AppChange, Change, PathId};
use tepui_workload::Conventions;

/// Reads one app or pod. `None` if this release cannot read it.
pub(super) fn read_app(json: &Value) -> Option<App> {
    let (Change::Apps { mut apps, .. }, _) = read::definition(json).ok()? else {
        return None;
    };
    let (_, AppChange::Replace(app)) = apps.pop()? else {
        return None;
    };
    let mut app = Arc::unwrap_or_clone(app);
    app.normalise();
    Some(app)
}

/// Reads an app or a pod in a scheduler's response, with the number of instances that it defines.
pub(super) fn stored_app(response: &Value) -> Option<App> {
    let mut app = read_app(response).or_else(|| read_leniently(response))?;
    app.instances = defined_instances(response).unwrap_or(app.instances);
    // A response names Mesos' conventions only for an app.
    if app.conventions == Some(Conventions::MesosIfNew) {
        app.conventions = app.pod.is_some().then_some(Conventions::Mesos);
    }
    Some(app)
}

/// Reads a stored definition that breaks a rule of this release.
fn read_leniently(response: &Value) -> Option<App> {
    let mut app = read::lenient(&definition(response.clone())).app;
    app.id = PathId::parse(response["id"].as_str()?).ok()?;
    app.normalise();
    Some(app)
}

/// The app that results if `written` replaces `old`.
pub(super) fn new_app(written: &Value, old: Option<&App>) -> Option<App> {
    let mut new = if is_pod(written) {
        read_app(written)?
    } else {
        let problems = Problems::default();
        let (_, AppUpdate::Patch(patch)) = read::app_update(&problems.root(written), None, false)
        else {
            return None;
        };
        patch.apply(old, &mut Hints::default()).ok()?
    };
    new.normalise();
    new.inherit_conventions(old);
    let old_ports = old.map_or(&[][..], |old| &old.ports);
    for (index, port) in new.ports.iter_mut().enumerate() {
        // A port that asks for any service port keeps the one that it has.
        if let (0, Some(before)) = (port.service_port, old_ports.get(index)) {
            port.service_port = before.service_port;
        }
    }
    // A top-level group can enforce its name as the role of its apps.
    if let Some(role) = old.and_then(|old| old.role.as_ref())
        && new.id.as_str().starts_with(&format!("/{role}/"))
    {
        new.role.get_or_insert_with(|| role.clone());
    }
    Some(new)
}

/// All settings of an app or a pod, each in one spelling. That is the older one if `written`, the
/// user's definition, has only that.
pub(super) fn settings(app: &App, written: &Value) -> Value {
    let all = tepui_formats::write_app(app);
    let mut settings = definition(all.clone());
    // How a response spells the same conventions depends on the app's other settings.
    let is_of_mesos = app.conventions() == Conventions::Mesos;
    settings["conventions"] = Value::from(is_of_mesos.then(|| Conventions::Mesos.name()));
    for (older, newer) in [("uris", "fetch"), ("ports", "portDefinitions")] {
        if !written[older].is_null() && written[newer].is_null() {
            settings[older] = all[older].clone();
            settings[newer] = Value::Null;
        }
    }
    settings
}

/// How many times of two schedules are compared. Monthly ones then include a leap year.
const COMPARED_TIMES: usize = 50;

/// What a preview needs beside a job's current definition: the schedule as it was posted, and the
/// scheduler's defaults.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Basis {
    /// The definition shows only the part of this schedule that has not run yet.
    posted_schedule: String,
    default_user: String,
    default_cpus: f64,
    default_mem: f64,
    default_disk: f64,
    default_epsilon_seconds: f64,
}

/// The key `basis` of a job's status, with which a preview reads a new definition as the scheduler
/// would. `default_user` is the one that the scheduler shows for a job without a user.
#[must_use]
pub fn job_basis(job: &Job, defaults: &chronos::read::Defaults, default_user: &str) -> Value {
    // Leave out the schedule that the scheduler gives to a job without a trigger: its text lacks
    // the start that it really has.
    let is_as_posted =
        |own: &&Schedule| Schedule::parse(own.text(), own.zone()).as_ref() == Ok(*own);
    let posted = job.trigger.schedule().filter(is_as_posted);
    json!(Basis {
        posted_schedule: posted.map_or("", Schedule::text).to_string(),
        default_user: default_user.to_string(),
        default_cpus: defaults.cpus,
        default_mem: defaults.mem,
        default_disk: defaults.disk,
        default_epsilon_seconds: defaults.epsilon.as_secs_f64(),
    })
}

impl Basis {
    /// Assumes that each omitted setting stays as it is in `job`.
    fn assumed(job: &Job) -> Basis {
        Basis {
            posted_schedule: String::new(),
            default_user: job.user.clone().unwrap_or_default(),
            default_cpus: job.cpus.to_f64(),
            default_mem: job.mem.to_f64(),
            default_disk: job.disk.to_f64(),
            default_epsilon_seconds: job.epsilon.as_secs_f64(),
        }
    }

    /// Whether the job `old` keeps its scheduled times if `new` replaces it.
    fn keeps_schedule(&self, old: &Job, new: &Job, now: Wall) -> bool {
        let Some((shown, written)) = old.trigger.schedule().zip(new.trigger.schedule()) else {
            return false;
        };
        let is_kept = |own: &Schedule| Calendar::is_remainder(own, written, now);
        let posted = Schedule::parse(&self.posted_schedule, shown.zone());
        // A schedule without a start would begin now if it is read again. So its times are those
        // of `shown`, unless the same text is posted again, which changes nothing.
        let is_reposted = written.text() == self.posted_schedule;
        let own = match &posted {
            Ok(posted) if is_reposted || !posted.starts_at_post() => posted,
            _ => shown,
        };
        // Monthly schedules of the 28th and the 31st show the same remainder in February.
        let times = |schedule: &Schedule| {
            let calendar = Calendar::new(schedule, now);
            Vec::from_iter(calendar.due_times(now).take(COMPARED_TIMES))
        };
        (is_kept(shown) || is_kept(own)) && times(own) == times(written)
    }
}

/// All settings of the job `stored`, and of the job that results if `written` replaces it at `now`.
pub(super) fn jobs(
    stored: &Value,
    written: &Value,
    basis: Option<Basis>,
    now: Wall,
) -> Option<[Value; 2]> {
    let read = |json, defaults: &chronos::read::Defaults| {
        let post = chronos::read::post(json, defaults, now).ok()?;
        Some(Arc::unwrap_or_clone(post.job))
    };
    let old = read(stored, &chronos::read::Defaults::default())?;
    let basis = basis.unwrap_or_else(|| Basis::assumed(&old));
    let defaults = chronos::read::Defaults {
        cpus: basis.default_cpus,
        mem: basis.default_mem,
        disk: basis.default_disk,
        epsilon: Duration::try_from_secs_f64(basis.default_epsilon_seconds).ok()?,
    };
    let mut new = read(written, &defaults)?;
    new.conventions = Conventions::inherited(new.conventions, old.conventions);
    // A job without a trigger runs once, now. The preview has a sentence for that.
    let has = |key: &str| !is_empty(&written[key]) && written[key] != false;
    let runs_once = !has("schedule") && !has("parents") && !has("manual");
    if runs_once || basis.keeps_schedule(&old, &new, now) {
        new.trigger = old.trigger.clone();
    }
    if new.epsilon == old.epsilon {
        new.epsilon_text.clone_from(&old.epsilon_text);
    }
    if new.retry_delay == old.retry_delay {
        new.retry_delay_text.clone_from(&old.retry_delay_text);
    }
    Some([&old, &new].map(|job| {
        let mut settings = chronos::write::definition(job, &basis.default_user);
        if let Some(keys) = settings.as_object_mut() {
            keys.retain(|_, value| !is_empty(value));
        }
        settings
    }))
}
