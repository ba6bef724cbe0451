//! Plans changes to apps. The effects of a change are determined by asking the scheduler for a dry
//! run.

use super::{Change, NAMED, Plan, REPLACES, rollout, routing, volumes};
use crate::answer::Refusal;
use crate::schedulers::apps::{absolute, definition_at, found, path, unknown};
use crate::schedulers::definitions::{definition, lift_labels};
use crate::schedulers::deployments::{Action, Actions, DEPLOYMENTS};
use crate::schedulers::pods::{as_app, is_pod};
use crate::schedulers::versions::{find_version, is_short_version, short_version};
use crate::schedulers::volumes::persistent;
use crate::schedulers::{Call, Connection, Deployment, Reply, Stop, counted, with_query};
use crate::text::{command, mib, of_cpus};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Nested settings that have no default, and so are absent unless a definition sets them.
const INNER_WITHOUT_DEFAULT: [(&str, &[&str]); 3] = [
    (
        "rollout",
        &[
            "deadlineSeconds",
            "canaries",
            "autoPromoteSeconds",
            "minUptimeSeconds",
        ],
    ),
    ("autoscale", &["cpu", "requestsPerSecond"]),
    ("resourceLimits", &["cpus", "mem"]),
];

#[derive(Deserialize)]
struct DryRun {
    steps: Vec<Actions>,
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
            put(path("groups", &id), &group)
        }
        Change::Scale { instances, .. } => put(own.clone(), &json!({ "instances": instances })),
        Change::Revert { version, .. } => put(own.clone(), &json!({ "version": version })),
        Change::Restart { .. } => Call::new("POST", format!("{own}/restart"), None),
        Change::Destroy { wipe: true, .. } => Call::new("DELETE", format!("{own}?wipe=true"), None),
        Change::Destroy { .. } => Call::new("DELETE", own.clone(), None),
        Change::ResetDelay { .. } => return Ok(reset_delay(&id)),
        _ => return of_deployment(change, to),
    };
    let with = |force, dry_run| Call {
        path: with_query(&call.path, &[("force", force), ("dryRun", dry_run)]),
        ..call.clone()
    };
    let current = match change {
        Change::PutGroup { .. } => format!("{}?embed=group.groups", path("groups", &id)),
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
        Change::PutGroup { .. } => current.is_success().then(|| current.parse()).transpose()?,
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
    let additions = forced.parse::<Value>()?["tepui"].take();
    let mut change = comparable(change, current.as_ref());
    if let Change::PutApp { definition } | Change::PutPod { definition } = &mut change
        && additions["defaults"].is_null()
    {
        drop_keys_of_0_4(definition);
    }
    let change = &change;
    let mut plan = describe(change, &id, current.as_ref(), call);
    plan.warn(&additions["hints"]);
    plan.is_paused = additions["paused"] == true;
    say_outcome(&mut plan, change, additions["unchanged"] == true);
    if is_locked {
        plan.say("A deployment is in progress. It stops where it is, and this one takes over.");
    }
    let current = current.unwrap_or_default();
    say_effects(&mut plan, to, change, &current, forced)?;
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

/// Adds the change's effects to the preview. `current` is the app's current JSON, or null.
fn say_effects(
    plan: &mut Plan,
    to: &mut Connection<'_>,
    change: &Change,
    current: &Value,
    dry_run: &Reply,
) -> Result<(), Stop> {
    let id = absolute(change.name());
    let old = definition(current.clone());
    let mut reverted = None;
    if let Change::Revert { version, .. } = change {
        let mut definition = definition_at(to, &id, version)?;
        // The scheduler does not lower `keep` in a rollback.
        if let Some(keep) = definition.pointer_mut("/backup/keep")
            && keep.as_u64() < old["backup"]["keep"].as_u64()
        {
            *keep = old["backup"]["keep"].clone();
        }
        plan.say_all_differences(&old, &definition);
        reverted = Some(comparable(&Change::PutApp { definition }, Some(current)));
    }
    let same = &match reverted.as_ref().unwrap_or(change) {
        Change::PutApp { definition } | Change::PutPod { definition } => Change::PutApp {
            definition: as_app(definition),
        },
        other => other.clone(),
    };
    say_steps(plan, dry_run, same, current)?;
    let replaced = replaced(dry_run)?;
    if let Change::PutApp { definition } = same
        && let Some(effect) = effect_on_backups(&old["backup"], &definition["backup"])
    {
        plan.say(effect);
    }
    match same {
        Change::PutApp { definition } if !replaced.is_empty() => {
            volumes::say_resizing(plan, &as_app(&old), definition);
            rollout::say_course(plan, &id, definition);
        }
        Change::PutApp { definition } if persistent(definition).len() < persistent(&old).len() => {
            plan.say("The volumes that were added later stay, and so do their settings.");
        }
        // A restart keeps the app's version, so it uses no canaries and only the deadline applies.
        Change::Restart { .. } => rollout::say_deadline(plan, &old),
        Change::Scale { instances: 0, .. } if old["autoscale"]["minInstances"] == 0 => {
            plan.say("Requests no longer wake it.");
        }
        Change::Scale { instances: 1.., .. } if old["autoscale"].is_object() => {
            plan.say("It is autoscaled, so this only sets its initial instance count.");
        }
        Change::Destroy { wipe, .. } if !persistent(&old).is_empty() => {
            volumes::say_fate(plan, to, *wipe)?;
        }
        _ => {}
    }
    super::fit::of_app(plan, to, change, current, replaced);
    Ok(())
}

/// Normalizes the change's definition, so that it differs from `current` only where something
/// really changes.
fn comparable(change: &Change, current: Option<&Value>) -> Change {
    let mut change = change.clone();
    let (Change::PutApp { definition: new } | Change::PutPod { definition: new }) = &mut change
    else {
        return change;
    };
    let Some(current) = current else {
        if let Some(count) = autoscaled_count(new, &Value::Null) {
            set_instances(new, &json!(count));
        }
        return change;
    };
    lift_labels(new);
    tepui_formats::normalize_routing(new);
    tepui_formats::normalize_options(new);
    if let Some(backup) = new.get_mut("backup")
        && let Some(stored) = stored_backup(backup)
    {
        *backup = stored;
    }
    let old = definition(current.clone());
    if routing::has_implied_container(&old, new) {
        new["container"] = old["container"].clone();
    }
    for (outer, keys) in INNER_WITHOUT_DEFAULT {
        match new.get_mut(outer) {
            Some(given) if *given == json!({}) => *given = Value::Null,
            Some(Value::Object(given)) => {
                for key in keys.iter().filter(|key| !old[outer][**key].is_null()) {
                    given.entry(*key).or_insert(Value::Null);
                }
            }
            _ => {}
        }
    }
    if let Some(count) = autoscaled_count(new, current) {
        set_instances(new, &json!(count));
    }
    change
}

/// Removes the keys that a scheduler with the defaults of 0.3.0 ignores, so that they do not appear
/// as changes.
pub(super) fn drop_keys_of_0_4(app: &mut Value) {
    let members = app.get_mut("containers").and_then(Value::as_array_mut);
    members.into_iter().flatten().for_each(drop_keys_of_0_4);
    let mappings = app.pointer_mut("/container/portMappings");
    for mapping in mappings.and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(keys) = mapping.as_object_mut() {
            keys.remove("internal");
        }
    }
    if let Some(keys) = app.as_object_mut() {
        for key in tepui_formats::options::KEYS
            .iter()
            .chain(&["stableIdentity", "aliases"])
        {
            keys.remove(*key);
        }
    }
}

/// An app with this `backup` setting, or `None` if the setting is invalid.
fn app_with_backup(backup: &Value) -> Option<tepui_services::App> {
    let app = json!({ "id": "/app", "cmd": "true", "backup": backup });
    tepui_formats::apps(&app).ok()?.pop()
}

/// The setting `backup` as the API shows it, with its defaults. It is null without a schedule.
fn stored_backup(backup: &Value) -> Option<Value> {
    let mut stored = definition(tepui_formats::write_app(&app_with_backup(backup)?));
    Some(stored["backup"].take())
}

/// Warns if a change of `backup` ends the backups, or makes existing ones expire sooner.
fn effect_on_backups(old: &Value, new: &Value) -> Option<String> {
    let old = app_with_backup(old)?.backup?;
    let Some(new) = app_with_backup(new)?.backup else {
        return Some("Warning: its volumes are no longer backed up. Existing backups stay.".into());
    };
    (new.keep < old.keep || new.every < old.every).then(|| {
        let newer = counted(new.keep, "newer backup");
        format!("Warning: each existing scheduled backup is deleted once it has {newer}.")
    })
}

/// The number of instances that an app has after the change to `new`, as `adapt_autoscaling` of the
/// scheduler chooses it. `None` if `new` does not autoscale, or suspends the app.
fn autoscaled_count(new: &Value, current: &Value) -> Option<u32> {
    let app = tepui_formats::apps(new).ok()?.pop()?;
    let rules = app.autoscale.filter(|_| app.instances > 0)?;
    let count = |value: &Value| u32::try_from(value.as_u64()?).ok();
    let running = count(&current["instances"]).unwrap_or(0);
    let defined = count(&current["tepui"]["autoscale"]["definedInstances"]).unwrap_or(running);
    Some(match running {
        _ if defined != app.instances => rules.bounded(running.max(app.instances)),
        0 if rules.min == 0 => 0,
        _ => rules.bounded(running),
    })
}

fn set_instances(definition: &mut Value, count: &Value) {
    match is_pod(definition) {
        true if definition["scaling"].is_object() => {
            definition["scaling"]["instances"] = count.clone();
        }
        true => definition["scaling"] = json!({ "instances": count }),
        false => definition["instances"] = count.clone(),
    }
}

/// The apps whose instances the change would replace, according to its dry run.
fn replaced(dry_run: &Reply) -> Result<Vec<String>, Refusal> {
    let DryRun { steps } = dry_run.read()?;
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
    let ends_all = matches!(
        change,
        Change::Destroy { .. } | Change::Scale { instances: 0, .. }
    );
    ends_all && (locks.iter().all(|one| one.apps.len() == 1) || app.is_some_and(is_down))
}

/// The deployments that lock `id` or an app that the dry run changes. The dry run itself ignores
/// locks.
fn locks(id: &str, dry_run: &Reply, running: &Reply) -> Result<Vec<Deployment>, Refusal> {
    let DryRun { steps } = dry_run.read()?;
    let actions = steps.iter().flat_map(|step| &step.actions);
    let changed: BTreeSet<&str> = actions.map(|action| &*action.app).chain([id]).collect();
    let mut running: Vec<Deployment> = running.read()?;
    running.retain(|one| one.apps.iter().any(|app| changed.contains(app.as_str())));
    Ok(running)
}

fn describe(change: &Change, id: &str, current: Option<&Value>, call: Call) -> Plan {
    let what = match change {
        Change::PutGroup { .. } => format!("group {id}"),
        Change::PutPod { .. } => format!("pod {id}"),
        _ if current.is_some_and(|one| one["tepui"]["pod"] == true) => format!("pod {id}"),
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
        Change::Destroy { .. } => (["Destroy", "Destroyed"], what),
        _ => (["Change", "Changed"], what),
    };
    let mut plan = Plan::new(words, &what, call);
    match change {
        Change::PutApp { definition: new } | Change::PutPod { definition: new } => {
            let mut old = definition(current.clone());
            // `definition` drops or rewrites these older keys. If the new definition uses one,
            // restore the app's current value so that the two can be compared.
            for key in ["uris", "ports", "container"]
                .into_iter()
                .filter(|key| new.get(key).is_some())
            {
                old[key] = current[key].clone();
            }
            // For an autoscaled app, show a change of the instance count only if the new value
            // differs from both the defined and the current count.
            if old["autoscale"].is_object() && as_app(new)["instances"] == current["instances"] {
                set_instances(&mut old, &current["instances"]);
            }
            plan.say(REPLACES);
            plan.say_differences(&old, new);
        }
        Change::Destroy { .. } => {
            plan.planned.preview.typed = Some(id.to_string());
            plan.say("Its definition and its versions are removed.");
        }
        _ => {}
    }
    plan
}

/// Describes each action of a dry run. `current` is the app's current JSON, or null.
fn say_steps(plan: &mut Plan, reply: &Reply, change: &Change, current: &Value) -> Result<(), Stop> {
    let DryRun { steps } = reply.read()?;
    let actions: Vec<Action> = steps.into_iter().flat_map(|step| step.actions).collect();
    let before = current["instances"].as_u64();
    let (after, wanted) = match change {
        Change::Scale { instances, .. } => (Some(u64::from(*instances)), &Value::Null),
        Change::Restart { .. } => (before, current),
        Change::PutApp { definition } => (definition["instances"].as_u64().or(Some(1)), definition),
        _ => (None, &Value::Null),
    };
    let mut effects = Vec::new();
    for Action { action, app } in &actions {
        let (ends, effect) = match (action.as_str(), before, after) {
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
                    .and_then(|count| limits([current, wanted], count))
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
fn limits([old, new]: [&Value; 2], instances: u64) -> Option<String> {
    let has_volumes = !persistent(old).is_empty() || !persistent(new).is_empty();
    let given = |key: &str, default| new["upgradeStrategy"][key].as_f64().unwrap_or(default);
    // Compute in thousandths to avoid rounding errors: in floating point, 10 * 0.7 is more than 7.
    let part = |share: f64| instances.saturating_mul((share * 1e3).round() as u64);
    let healthy = given("minimumHealthCapacity", if has_volumes { 0.5 } else { 1.0 });
    let least = part(healthy).div_ceil(1000);
    let most = instances.saturating_add(part(given("maximumOverCapacity", 1.0)) / 1000);
    // The update needs to be able to start at least one new instance. An instance with volumes
    // reuses those of an old instance, which must therefore stop first.
    let (least, most) = match has_volumes {
        false => (least, most.max(least + 1)),
        true => (least.min(instances.checked_sub(1)?), instances),
    };
    if has_volumes && instances == 1 {
        return Some(
            " It is down during the update, because the old instance stops first.".to_string(),
        );
    }
    let peak = |key: &str| {
        let [old, new] = [old, new].map(|app| app[key].as_f64().unwrap_or(0.0));
        ((old.max(new) * most as f64).clamp(0.0, 1e12) * 1e3).round() as i64
    };
    let cpus = of_cpus(peak("cpus"));
    let mem = mib(peak("mem"));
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
        delete("?dryRun=true"),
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
    say_steps(&mut plan, dry_run, change, &Value::Null)?;
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_ends_or_deletes_backups_says_so() {
        let daily = json!({ "every": "daily", "keep": 7 });
        assert_eq!(stored_backup(&json!("daily")), Some(daily.clone()));
        assert_eq!(stored_backup(&json!("none")), Some(Value::Null));
        let old = json!({ "every": "daily", "keep": 30 });
        let effect = |new: &Value| effect_on_backups(&old, new).unwrap_or_default();
        assert!(effect(&json!("daily")).contains("once it has 7 newer backups"));
        assert!(effect(&json!({ "every": "hourly", "keep": 30 })).contains("is deleted"));
        assert!(effect(&Value::Null).contains("no longer backed up"));
        assert_eq!(effect_on_backups(&daily, &old), None);
        assert_eq!(effect_on_backups(&Value::Null, &old), None);
    }
}
