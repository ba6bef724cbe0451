//! Reads `rollout` and `autoscale`, from their keys or from the labels that stand for them.

use super::{Field, from_label};
use alloc::format;
use alloc::string::String;
use tepui_apps::{App, Autoscale, PathId, Rollout};

/// The label that contains `rollout` as JSON, for clients that fail on unknown keys.
pub const ROLLOUT_LABEL: &str = "TEPUI_ROLLOUT";
/// The label that contains `autoscale` as JSON, for clients that fail on unknown keys.
pub const AUTOSCALE_LABEL: &str = "TEPUI_AUTOSCALE";

const ROLLOUT_KEYS: &[&str] = &[
    "deadlineSeconds",
    "autoRevert",
    "canaries",
    "autoPromoteSeconds",
    "minUptimeSeconds",
    "warmUp",
];
const AUTOSCALE_KEYS: &[&str] = &[
    "minInstances",
    "maxInstances",
    "cpu",
    "requestsPerSecond",
    "scaleDownAfterSeconds",
    "sleepAfterSeconds",
];

/// Reads `rollout` and `autoscale` into `app`. Call this after its labels and instances were read.
pub fn apply(json: &Field<'_>, app: &mut App, current: Option<&App>) {
    let label = app.labels.remove(ROLLOUT_LABEL);
    let id = &app.id;
    if let Some(rollout) = setting(json, id, "rollout", ROLLOUT_KEYS, label, rollout) {
        app.rollout = rollout;
    }
    let label = app.labels.remove(AUTOSCALE_LABEL);
    let read = |json: &Field<'_>| (autoscale(json), json.at("currentInstances").count());
    let found = setting(json, id, "autoscale", AUTOSCALE_KEYS, label, read);
    let Some((rules, shown)) = found else {
        return;
    };
    app.autoscale = rules;
    let Some(rules) = rules else { return };
    let embedded = json.at("tepui").at("autoscale").at("instances");
    if shown.or(embedded.count()) == Some(app.instances) {
        // The client sent back the instance count that the API showed, so keep the stored count.
        // Otherwise an app that autoscaling has put to sleep, which shows 0 instances, would be
        // suspended.
        app.instances = rules.bounded(current.map_or(app.instances, |one| one.instances));
    } else if app.instances > 0 && json.at("instances").is_missing() {
        app.instances = rules.bounded(app.instances);
    }
}

/// Reads a setting from its key, or else from its label. Returns `None` if neither is given.
fn setting<T>(
    json: &Field<'_>,
    id: &PathId,
    key: &str,
    keys: &[&str],
    label: Option<String>,
    read: impl Fn(&Field<'_>) -> T,
) -> Option<T> {
    let given = json.at(key);
    if let Some(all) = given.value().as_object()
        && (all.is_empty() || keys.iter().any(|one| all.contains_key(*one)))
    {
        return Some(read(&given));
    }
    // Only give a hint: unknown keys are accepted, so this key may be meant for another program.
    if !given.is_missing() {
        let keys = keys.join(", ");
        json.hint(
            id,
            &format!("{key} is ignored, because it has none of {keys}"),
        );
    }
    from_label(json, key, &label?, |given| given.object().map(read))?
}

fn rollout(json: &Field<'_>) -> Rollout {
    // A typo would silently leave a rolling update without its safeguard.
    json.refuse_unknown(ROLLOUT_KEYS);
    let deadline = json.at("deadlineSeconds").seconds();
    Rollout {
        deadline,
        auto_revert: json.at("autoRevert").flag().unwrap_or(deadline.is_some()),
        canaries: json.at("canaries").count().unwrap_or(0),
        auto_promote: json.at("autoPromoteSeconds").seconds(),
        min_uptime: json.at("minUptimeSeconds").seconds(),
        warms_up: json.at("warmUp").flag().unwrap_or(false),
    }
}

fn autoscale(json: &Field<'_>) -> Option<Autoscale> {
    if json.is_empty() {
        return None;
    }
    json.refuse_unknown(&[AUTOSCALE_KEYS, &["currentInstances"]].concat());
    let min = json.at("minInstances").count();
    let sleep = json.at("sleepAfterSeconds");
    if min != Some(0) && !sleep.is_missing() {
        sleep.invalid("needs minInstances 0");
    }
    let down_after = json.at("scaleDownAfterSeconds").seconds();
    Some(Autoscale {
        min: min.unwrap_or(1),
        max: json.at("maxInstances").required().count()?,
        cpu: json.at("cpu").ratio(10.0),
        requests: json.at("requestsPerSecond").ratio(1e6),
        down_after: down_after.unwrap_or(Autoscale::DOWN_AFTER),
        sleep_after: sleep.seconds().unwrap_or(Autoscale::SLEEP_AFTER),
    })
}
