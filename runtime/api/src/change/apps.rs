//! Plans changes to apps. The effects of a change are determined by asking the scheduler for a dry
//! run.

use super::{Change, NAMED, Plan, REPLACES, compare, groups, rollout, separation, volumes};
use crate::answer::Refusal;
use crate::schedulers::apps::{absolute, definition_at, found, path, unknown};
use crate::schedulers::definitions::{definition, lift_labels};
use crate::schedulers::deployments::{Action, Actions, DEPLOYMENTS};
use crate::schedulers::pods::is_pod;
use crate::schedulers::versions::{find_version, is_short_version, short_version};
use crate::schedulers::volumes::persistent;
use crate::schedulers::{
    Call, ChangeReport, Connection, Deployment, Progress, Reply, Stop, counted, with_query,
};
use crate::text::{command, mib, of_cpus};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tepui_core::resources::Scalar;
use tepui_services::App;
use tepui_services::placement::UpgradeLimits;

#[derive(Deserialize)]
struct DryRun {
    steps: Vec<Actions>,
    #[serde(default)]
    tepui: ChangeReport,
}

/// An app before and after a change. A side is `None` if the app does not exist then, if the change
/// is not about one app, or if this release cannot read the definition.
#[derive(Default)]
struct Sides {
    old: Option<App>,
    /// Has the number of instances that autoscaling will choose.
    new: Option<App>,
    /// The current number of instances. `None` for a new app, a group or a deployment.
    instances: Option<u64>,
}

impl Sides {
    /// `current` is the app's current JSON, or null.
    fn of(change: &Change, current: &Value) -> Sides {
        let mut sides = Sides {
            old: None,
            new: None,
            instances: current["instances"].as_u64(),
        };
        if !current.is_null() && !is_of_group(change) {
            sides.old = compare::stored_app(current);
        }
        if let Change::PutApp { definition } | Change::PutPod { definition } = change {
            sides.replace(compare::new_app(definition, sides.old.as_ref()));
        }
        sides
    }

    /// Sets the new app, with the number of instances that `adapt_autoscaling` of the scheduler
    /// chooses.
    fn replace(&mut self, new: Option<App>) {
        self.new = new;
        let Some(new) = &mut self.new else { return };
        let mounted = self.old.iter().flat_map(App::mounts);
        for mount in new.container.iter_mut().flat_map(|own| &mut own.mounts) {
            // The scheduler stores the full name of a volume that the definition names briefly.
            let end = format!("/{}", mount.volume);
            if let Some(old) = mounted.clone().find(|old| old.volume.ends_with(&end)) {
                mount.volume.clone_from(&old.volume);
            }
        }
        // With no instances, the app is suspended.
        let Some(rules) = new.autoscale.as_ref().filter(|_| new.instances > 0) else {
            return;
        };
        let running = u32::try_from(self.instances.unwrap_or(0)).unwrap_or(0);
        let defined = self.old.as_ref().map_or(running, |old| old.instances);
        new.instances = match running {
            _ if defined != new.instances => rules.bounded(running.max(new.instances)),
            0 if rules.min == 0 => 0,
            _ => rules.bounded(running),
        };
    }
}

const fn is_of_group(change: &Change) -> bool {
    matches!(
        change,
        Change::PutGroup { .. } | Change::DestroyGroup { .. }
    )
}

pub(super) fn plan(change: &Change, to: &mut Connection<'_>, force: bool) -> Result<Plan, Stop> {
    let id = absolute(change.name());
    if let Change::Revert { version, .. } = change
        && is_short_version(version)
    {
        let version = find_version(to, &id, version)?;
        return plan(&Change::Revert { app: id, version }, to, force);
    }
    let own = path("apps", &id);
    let put = |path, body: &Value| Call::new("PUT", path, Some(body));
    let call = match change {
        Change::PutApp { definition } => put(format!("{own}?partialUpdate=false"), definition),
        Change::PutPod { definition } => {
            put(format!("{}?embed=tepui", path("pods", &id)), definition)
        }
        Change::PutGroup { definition } => {
            // Put the absolute id into the body. The scheduler would resolve a relative id against
            // the URL path, which already contains that id.
            let mut group = definition.clone();
            group["id"] = json!(id);
            // Otherwise a group without the key `volumes` would keep its volumes.
            put(
                format!("{}?partialUpdate=false", path("groups", &id)),
                &group,
            )
        }
        Change::Scale { instances, .. } => put(own.clone(), &json!({ "instances": instances })),
        Change::Revert { version, .. } => put(own.clone(), &json!({ "version": version })),
        Change::Restart { .. } => Call::new("POST", format!("{own}/restart"), None),
        Change::Destroy { wipe: true, .. } => Call::new("DELETE", format!("{own}?wipe=true"), None),
        Change::Destroy { .. } => Call::new("DELETE", own.clone(), None),
        Change::DestroyGroup { .. } => Call::new("DELETE", path("groups", &id), None),
        Change::ResetDelay { .. } => return Ok(reset_delay(&id)),
        _ => return of_deployment(change, to),
    };
    let with = |force, dry_run| Call {
        path: with_query(&call.path, &[("force", force), ("dryRun", dry_run)]),
        ..call.clone()
    };
    let current = match change {
        _ if is_of_group(change) => format!("{}?embed=group.groups", path("groups", &id)),
        _ => format!("{own}?embed=tepui"),
    };
    let [current, running, forced] = to.ask([
        Call::get(current),
        Call::get(DEPLOYMENTS.to_string()),
        Call {
            path: with_query(&with("true", "true").path, &[("embed", "tepui")]),
            ..call.clone()
        },
    ])?;
    let current = match change {
        Change::PutGroup { .. } => {
            forced.check_group()?;
            current.is_success().then(|| current.parse()).transpose()?
        }
        Change::DestroyGroup { .. } => Some(current.read()?),
        Change::PutApp { .. } | Change::PutPod { .. } => found(current)?,
        _ => Some(found(current)?.ok_or_else(|| unknown(&id))?),
    };
    let locks = locks(&id, forced, running)?;
    let is_locked = !locks.is_empty();
    if is_locked && !force && !may_take_over(change, current.as_ref(), &locks) {
        let text = format!("A deployment of {id} is in progress. Wait for it, or use --force.");
        return Err(Refusal::DeploymentInProgress(text).into());
    }
    let call = with(if is_locked { "true" } else { "false" }, "");
    let DryRun { tepui: report, .. } = forced.read()?;
    let mut plan = describe(change, &id, current.as_ref(), call);
    let current = current.unwrap_or_default();
    let sides = Sides::of(change, &current);
    if !report.unchanged {
        say_settings(&mut plan, change, &sides);
    }
    plan.warn(&report.hints);
    plan.is_paused = report.paused;
    plan.planned.defaults.clone_from(&report.defaults);
    say_outcome(&mut plan, change, report.unchanged);
    if is_locked {
        plan.say("A deployment is in progress. It stops where it is, and this one takes over.");
    }
    say_effects(&mut plan, to, change, &current, sides, forced)?;
    if let Change::PutGroup { definition } = change {
        groups::say_exposure(&mut plan, definition);
    }
    separation::describe(&mut plan, to, change, &current, &report)?;
    plan.planned.only_adds &= !is_locked && plan.planned.preview.ends == 0;
    plan.expect(&(current["version"].as_str(), is_locked));
    Ok(plan)
}

/// Adjusts the result message if the change has no effect, or its deployment stays paused.
fn say_outcome(plan: &mut Plan, change: &Change, is_unchanged: bool) {
    let id = absolute(change.name());
    if plan.is_paused {
        let resume = command(["resume", &id]);
        let paused = format!("The rolling update stays paused until `{resume}`.");
        if let Some(done) = &mut plan.call.done {
            *done = format!("{done} {paused}");
        }
        plan.say(format!(
            "{paused} Missing instances start with the last working version."
        ));
    }
    let kind = match change {
        Change::PutApp { .. } => "App",
        Change::PutPod { .. } => "Pod",
        Change::PutGroup { .. } => "Group",
        _ => return,
    };
    if is_unchanged {
        plan.call.done = Some(format!("{kind} {id} is unchanged."));
    }
}

/// Describes the settings that a new definition changes.
fn say_settings(plan: &mut Plan, change: &Change, sides: &Sides) {
    let (Some(old), Some(new)) = (&sides.old, &sides.new) else {
        return;
    };
    let (Change::PutApp { definition } | Change::PutPod { definition }) = change else {
        return;
    };
    let mut old = old.clone();
    // For an autoscaled app, show a change of the instance count only if the new value differs from
    // both the defined and the current count.
    if old.autoscale.is_some() && sides.instances == Some(new.instances.into()) {
        old.instances = new.instances;
    }
    // A label can contain other settings, even secret ones.
    let mut written = definition.clone();
    lift_labels(&mut written);
    set_instances(&mut written, new.instances);
    let [old, new] = [&old, new].map(|app| compare::settings(app, &written));
    plan.say_differences([&old, &new], &written);
}

/// Adds the change's effects to the preview. `current` is the app's current JSON, or null.
fn say_effects(
    plan: &mut Plan,
    to: &mut Connection<'_>,
    change: &Change,
    current: &Value,
    mut sides: Sides,
    dry_run: &Reply,
) -> Result<(), Stop> {
    let stored = definition(current.clone());
    if let Change::Revert { version, .. } = change {
        let mut earlier = definition_at(to, &absolute(change.name()), version)?;
        // The scheduler does not lower `keep` in a rollback.
        if let Some(keep) = earlier.pointer_mut("/backup/keep")
            && keep.as_u64() < stored["backup"]["keep"].as_u64()
        {
            *keep = stored["backup"]["keep"].clone();
        }
        plan.say_differences([&stored, &earlier], &earlier);
        sides.replace(compare::read_app(&earlier));
    }
    say_steps(plan, dry_run, change, &sides)?;
    let replaced = replaced(dry_run)?;
    let autoscale = sides.old.as_ref().and_then(|old| old.autoscale.as_ref());
    match (change, &sides.old, &sides.new) {
        (_, Some(old), Some(new)) => {
            plan.planned
                .preview
                .effects
                .extend(effect_on_backups(old, new));
            if old.network.is_cluster() && !new.network.is_cluster() {
                plan.say(
                    "Leaves the cluster network: it no longer reaches other apps by name, and they \
                     no longer reach it.",
                );
            }
            if !replaced.is_empty() {
                volumes::say_resizing(plan, old, new);
                rollout::say_course(plan, new);
            } else if new.persistent_volumes().len() < old.persistent_volumes().len() {
                plan.say("The volumes that were added later stay, and so do their settings.");
            }
        }
        // A restart keeps the app's version, so it uses no canaries and only the deadline applies.
        (Change::Restart { .. }, Some(old), _) => rollout::say_deadline(plan, old),
        (Change::Scale { instances: 0, .. }, ..) if autoscale.is_some_and(|it| it.min == 0) => {
            plan.say("Requests no longer wake it.");
        }
        (Change::Scale { instances: 1.., .. }, ..) if autoscale.is_some() => {
            plan.say("It is autoscaled, so this only sets its initial instance count.");
        }
        // This warning must not depend on whether the whole definition can be read.
        (Change::Destroy { wipe, .. }, ..) if !persistent(&stored).is_empty() => {
            volumes::say_fate(plan, to, *wipe)?;
        }
        _ => {}
    }
    let mut change = change.clone();
    if let Change::PutApp { definition } | Change::PutPod { definition } = &mut change
        && let Some(new) = sides.new.filter(|new| new.autoscale.is_some())
    {
        set_instances(definition, new.instances);
    }
    super::fit::of_app(plan, to, &change, current, replaced);
    Ok(())
}

/// Warns if a change of `backup` ends the backups, or makes existing ones expire sooner.
fn effect_on_backups(old: &App, new: &App) -> Option<String> {
    let old = old.backup.as_ref()?;
    let Some(new) = &new.backup else {
        return Some("Warning: its volumes are no longer backed up. Existing backups stay.".into());
    };
    (new.keep < old.keep || new.every < old.every).then(|| {
        let newer = counted(new.keep, "newer backup");
        format!("Warning: each existing scheduled backup is deleted once it has {newer}.")
    })
}

fn set_instances(definition: &mut Value, count: u32) {
    match is_pod(definition) {
        true if definition["scaling"].is_object() => {
            definition["scaling"]["instances"] = count.into();
        }
        true => definition["scaling"] = json!({ "instances": count }),
        false => definition["instances"] = count.into(),
    }
}

/// The apps whose instances the change would replace, according to its dry run.
fn replaced(dry_run: &Reply) -> Result<Vec<String>, Refusal> {
    let DryRun { steps, .. } = dry_run.read()?;
    let actions = steps.into_iter().flat_map(|step| step.actions);
    let restarts = actions.filter(|one| one.action == "RestartApplication");
    Ok(restarts.map(|one| one.app).collect())
}

/// Whether a change that stops all instances may override a deployment without `--force`. This is
/// allowed because the deployment of an app that cannot start never finishes. A deployment shared
/// with other apps is overridden only if this app is not running.
fn may_take_over(change: &Change, app: Option<&Value>, locks: &[Deployment]) -> bool {
    let is_down = |app: &Value| match app["healthChecks"][0].is_null() {
        true => app["tasksRunning"] == 0,
        false => app["tasksHealthy"] == 0,
    };
    if let Change::DestroyGroup { group } = change {
        let prefix = format!("{}/", absolute(group));
        let mut apps = locks.iter().flat_map(|one| &one.apps);
        return apps.all(|app| app.starts_with(&prefix));
    }
    let ends_all = matches!(
        change,
        Change::Destroy { .. } | Change::Scale { instances: 0, .. }
    );
    ends_all && (locks.iter().all(|one| one.apps.len() == 1) || app.is_some_and(is_down))
}

/// The deployments that lock `id` or an app that the dry run changes. The dry run itself ignores
/// locks.
fn locks(id: &str, dry_run: &Reply, running: &Reply) -> Result<Vec<Deployment>, Refusal> {
    let DryRun { steps, .. } = dry_run.read()?;
    let actions = steps.iter().flat_map(|step| &step.actions);
    let changed: BTreeSet<&str> = actions.map(|action| &*action.app).chain([id]).collect();
    let mut running: Vec<Deployment> = running.read()?;
    running.retain(|one| one.apps.iter().any(|app| changed.contains(app.as_str())));
    Ok(running)
}

fn is_listed_pod(app: &Value) -> bool {
    Progress::deserialize(&app["tepui"]).is_ok_and(|progress| progress.pod)
}

fn describe(change: &Change, id: &str, current: Option<&Value>, call: Call) -> Plan {
    let what = match change {
        _ if is_of_group(change) => format!("group {id}"),
        Change::PutPod { .. } => format!("pod {id}"),
        _ if current.is_some_and(is_listed_pod) => format!("pod {id}"),
        _ => format!("app {id}"),
    };
    let Some(current) = current else {
        return Plan::new(["Create", "Created"], &what, call);
    };
    let before = current["instances"].as_u64().unwrap_or(0);
    let (words, what) = match change {
        Change::Scale { instances: 0, .. } => (["Suspend", "Suspended"], what),
        Change::Scale { instances, .. } => {
            let after = counted(u64::from(*instances), "instance");
            let what = format!("{what} from {before} to {after}");
            (["Scale", "Scaled"], what)
        }
        Change::Restart { .. } => (["Restart", "Restarted"], what),
        Change::Revert { version, .. } => {
            let what = format!("{what} to version {}", short_version(version));
            (["Revert", "Reverted"], what)
        }
        Change::Destroy { .. } | Change::DestroyGroup { .. } => (["Destroy", "Destroyed"], what),
        _ => (["Change", "Changed"], what),
    };
    let mut plan = Plan::new(words, &what, call);
    match change {
        Change::PutApp { .. } | Change::PutPod { .. } => plan.say(REPLACES),
        Change::Destroy { .. } => {
            plan.planned.preview.typed = Some(id.to_string());
            plan.say("Its definition and its versions are removed.");
        }
        Change::DestroyGroup { .. } => {
            plan.planned.preview.typed = Some(id.to_string());
            plan.say("The definitions and versions of its apps are removed.");
        }
        _ => {}
    }
    plan
}

/// Describes each action of a dry run.
fn say_steps(plan: &mut Plan, reply: &Reply, change: &Change, sides: &Sides) -> Result<(), Stop> {
    let DryRun { steps, tepui } = reply.read()?;
    let actions: Vec<Action> = steps.into_iter().flat_map(|step| step.actions).collect();
    let before = sides.instances;
    let (after, wanted) = match change {
        Change::Scale { instances, .. } => (Some(u64::from(*instances)), sides.old.as_ref()),
        Change::Restart { .. } => (before, sides.old.as_ref()),
        _ => {
            let new = sides.new.as_ref();
            (new.map(|new| new.instances.into()), new)
        }
    };
    let mut effects = Vec::new();
    for Action { action, app } in &actions {
        let (ends, effect) = match (action.as_str(), before, after) {
            ("ScaleApplication" | "RestartApplication", ..) if tepui.runs.contains(app) => {
                (0, format!("Runs the step {app} once."))
            }
            ("ScaleApplication", Some(before), Some(after)) if after < before => {
                let count = counted(before - after, "instance");
                (before - after, format!("Stops {count} of {app}."))
            }
            ("ScaleApplication", Some(before), Some(after)) if after == before => continue,
            ("ScaleApplication", before, Some(after)) => {
                let count = counted(after - before.unwrap_or(0), "instance");
                (0, format!("Starts {count} of {app}."))
            }
            ("ScaleApplication", ..) if plan.planned.only_adds => (0, format!("Starts {app}.")),
            ("ScaleApplication", ..) => (0, format!("Starts or stops instances of {app}.")),
            ("RestartApplication", ..) if matches!(change, Change::Rollback { .. }) => (
                1,
                format!("Replaces the instances of {app} that have the new definition."),
            ),
            ("RestartApplication", ..) if plan.is_paused => (
                before
                    .unwrap_or(0)
                    .saturating_sub(after.unwrap_or(u64::MAX)),
                format!("Replaces the old instances of {app} when you resume it."),
            ),
            ("RestartApplication", ..) => {
                let limits = after
                    .and_then(|count| limits([sides.old.as_ref()?, wanted?], count))
                    .unwrap_or_default();
                let text = format!("Replaces all instances of {app}.{limits}");
                (before.unwrap_or(1), text)
            }
            ("StopApplication", ..) => (
                before.unwrap_or(1),
                format!("Stops all instances of {app}, and removes it."),
            ),
            _ => continue,
        };
        let preview = &mut plan.planned.preview;
        preview.ends = preview.ends.saturating_add(ends as usize);
        effects.push(effect);
        if action != "StopApplication" && plan.apps.len() < NAMED {
            plan.apps.push(app.clone());
        }
    }
    if effects.len() > NAMED {
        let more = effects.drain(NAMED..).count();
        effects.push(format!("And {more} more changes."));
    }
    // If the autoscaled count differs from the defined one, scaling can produce no steps.
    let rescales = matches!(change, Change::Scale { .. }) && before != after;
    if effects.is_empty() && !rescales {
        effects.push("No instance starts or stops.".to_string());
    }
    plan.planned.preview.effects.extend(effects);
    Ok(())
}

/// Describes the minimum and maximum number of instances during a rolling update, with a leading
/// space.
fn limits([old, new]: [&App; 2], instances: u64) -> Option<String> {
    let has_volumes = old.is_resident() || new.is_bound_to_host();
    let limits = UpgradeLimits::of(new, usize::try_from(instances).ok()?);
    let least = limits.min_healthy;
    let most = match limits.allows_one_more {
        true => limits.capacity + 1,
        false => limits.capacity,
    };
    if most == 0 {
        return None;
    }
    if (has_volumes || new.naming.has_identity) && most == 1 {
        return Some(
            " It is down during the update, because the old instance stops first.".to_string(),
        );
    }
    let peak = |old: Scalar, new: Scalar| {
        ((old.max(new).to_f64() * most as f64).clamp(0.0, 1e12) * 1e3).round() as i64
    };
    let cpus = of_cpus(peak(old.cpus, new.cpus));
    let mem = mib(peak(old.mem, new.mem));
    Some(format!(
        " During the update, at least {least} will be ready and up to {most} will run at once, \
         using up to {cpus} and {mem}."
    ))
}

fn reset_delay(id: &str) -> Plan {
    let call = Call::new("DELETE", format!("{}/delay", path("queue", id)), None);
    let mut plan = Plan::new(["End", "Ended"], &format!("the delay of app {id}"), call);
    plan.say(
        "Missing instances start now. After the next failure, the backoff starts from the \
             shortest delay.",
    );
    plan
}

fn of_deployment(change: &Change, to: &mut Connection<'_>) -> Result<Plan, Stop> {
    let id = change.name();
    let own = format!("/v2/deployments/{}", crate::link::encoded(id));
    let delete = |query: &str| Call::new("DELETE", format!("{own}{query}"), None);
    let [current, dry_run] = to.ask([
        Call::get(format!("{own}?embed=tepui")),
        delete("?dryRun=true&embed=tepui"),
    ])?;
    let current: Deployment = current.read()?;
    let what = current.subject();
    if matches!(change, Change::Cancel { .. }) {
        let mut plan = Plan::new(["Stop", "Stopped"], &what, delete("?force=true"));
        plan.say("The new definitions stay. Instances of the old ones are no longer replaced.");
        return Ok(plan);
    }
    let mut plan = Plan::new(["Roll back", "Rolled back"], &what, delete(""));
    plan.say("The definitions from before the deployment are deployed again.");
    say_steps(&mut plan, dry_run, change, &Sides::default())?;
    let DryRun { tepui: report, .. } = dry_run.read()?;
    plan.warn(&report.hints);
    separation::describe(&mut plan, to, change, &Value::Null, &report)?;
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_ends_or_deletes_backups_says_so() {
        let app = |backup: Value| {
            let app = json!({ "id": "/app", "cmd": "true", "backup": backup });
            compare::read_app(&app).unwrap()
        };
        let old = app(json!({ "every": "daily", "keep": 30 }));
        let effect = |new| effect_on_backups(&old, &app(new)).unwrap_or_default();
        assert!(effect(json!("daily")).contains("once it has 7 newer backups"));
        assert!(effect(json!({ "every": "hourly", "keep": 30 })).contains("is deleted"));
        assert!(effect(json!("none")).contains("no longer backed up"));
        assert_eq!(effect_on_backups(&app(json!("daily")), &old), None);
        assert_eq!(effect_on_backups(&app(Value::Null), &old), None);
    }

    #[test]
    fn a_forced_scale_that_takes_over_an_update_warns_of_downtime() {
        use tepui_capacity::sample::{app, with_volume};
        let sides = Sides {
            old: Some(with_volume(app("/db", 2, 1.0), 100)),
            new: None,
            instances: Some(2),
        };
        let actions = json!([{ "action": "RestartApplication", "app": "/db" }]);
        let steps = json!({ "steps": [{ "actions": actions }] });
        let dry_run = Reply {
            status: 200,
            total: None,
            body: steps.to_string().into_bytes(),
        };
        let change = Change::Scale {
            app: "/db".into(),
            instances: 1,
        };
        let mut plan = Plan::new(["Scale", "Scaled"], "it", Call::get(String::new()));
        say_steps(&mut plan, &dry_run, &change, &sides).unwrap();
        let effects = plan.planned.preview.effects.join("\n");
        assert!(
            effects.contains("It is down during the update"),
            "{effects}"
        );
    }
}
