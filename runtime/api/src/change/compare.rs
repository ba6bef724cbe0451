//! Reads the current and the new definition of a change as their scheduler stores them, so that
//! a preview compares what takes effect. `tepui-formats` knows every default, every spelling, and
//! which keys a cluster ignores.

use crate::schedulers::definitions::{defined_instances, definition};
use crate::schedulers::editor::is_empty;
use crate::schedulers::pods::is_pod;
use serde_json::Value;
use std::sync::Arc;
use tepui_core::time::Wall;
use tepui_formats::marathon::read::{self, AppUpdate, Problems};
use tepui_formats::{Hints, chronos};
use tepui_services::{App, AppChange, Change, PathId};
use tepui_workload::Defaults;

/// Reads one app or pod. `None` if this release cannot read it.
pub(super) fn read_app(json: &Value, defaults: Defaults) -> Option<App> {
    let (Change::Apps { mut apps, .. }, _) = read::definition(json, defaults).ok()? else {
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
    let mut app = read_app(response, Defaults::NEWEST).or_else(|| read_leniently(response))?;
    app.instances = defined_instances(response).unwrap_or(app.instances);
    Some(app)
}

/// Reads a stored definition that breaks a rule of this release.
fn read_leniently(response: &Value) -> Option<App> {
    let mut app = read::lenient(&definition(response.clone())).app;
    app.id = PathId::parse(response["id"].as_str()?).ok()?;
    app.normalise();
    Some(app)
}

/// The app that results if `written` replaces `old`, in a cluster with these defaults.
pub(super) fn new_app(written: &Value, old: Option<&App>, defaults: Defaults) -> Option<App> {
    let mut new = if is_pod(written) {
        read_app(written, defaults)?
    } else {
        let problems = Problems::with(defaults);
        let (_, AppUpdate::Patch(patch)) = read::app_update(&problems.root(written), None, false)
        else {
            return None;
        };
        patch.apply(old, &mut Hints::default()).ok()?
    };
    new.normalise();
    let old_ports = old.map_or(&[][..], |old| &old.ports);
    // In an older cluster, no app gets its first internal port.
    let may_be_internal = defaults.has_0_4() || old_ports.iter().any(|port| port.is_internal);
    for (index, port) in new.ports.iter_mut().enumerate() {
        port.is_internal &= may_be_internal;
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
    for (older, newer) in [("uris", "fetch"), ("ports", "portDefinitions")] {
        if !written[older].is_null() && written[newer].is_null() {
            settings[older] = all[older].clone();
            settings[newer] = Value::Null;
        }
    }
    settings
}

/// All settings of the job `stored`, and of the job that results if `written` replaces it.
pub(super) fn jobs(stored: &Value, written: &Value, release: Defaults) -> Option<[Value; 2]> {
    let read = |json, defaults: &chronos::read::Defaults| {
        let post = chronos::read::post(json, defaults, Wall(0)).ok()?;
        Some(Arc::unwrap_or_clone(post.job))
    };
    let old = read(stored, &chronos::read::Defaults::default())?;
    // The scheduler's flags decide these defaults, and it does not report them. So assume that an
    // omitted amount stays as it is.
    let defaults = chronos::read::Defaults {
        cpus: old.cpus.to_f64(),
        mem: old.mem.to_f64(),
        disk: old.disk.to_f64(),
        epsilon: old.epsilon,
        release,
    };
    let mut new = read(written, &defaults)?;
    // A job without a trigger runs once, now. The preview has a sentence for that.
    let has = |key: &str| !is_empty(&written[key]) && written[key] != false;
    if !has("schedule") && !has("parents") && !has("manual") {
        new.trigger = old.trigger.clone();
    }
    if new.epsilon == old.epsilon {
        new.epsilon_text.clone_from(&old.epsilon_text);
    }
    let user = old.user.as_deref().unwrap_or_default();
    Some([&old, &new].map(|job| {
        let mut settings = chronos::write::definition(job, user);
        if let Some(keys) = settings.as_object_mut() {
            keys.retain(|_, value| !is_empty(value));
        }
        settings
    }))
}
