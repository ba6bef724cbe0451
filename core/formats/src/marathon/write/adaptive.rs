//! Writes an app's labels, and the settings that Tepui adds to Marathon's format.

use super::{Number, Object, backup, naming, object, routing};
use crate::marathon::read::{
    AUTOSCALE_LABEL, BACKUP_LABEL, EVERY_AGENT_LABEL, LIFECYCLE_LABEL, ROLLOUT_LABEL,
};
use crate::options;
use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde_json::{Value, json};
use tepui_apps::{App, Autoscale, Naming, Ratio, Restart, Rollout, Routing};
use tepui_workload::Conventions;

/// Writes the labels, and settings such as `rollout`, `publish` and `aliases`. These settings are
/// keys if `with_tepui` is set, and additional labels otherwise.
pub fn labels_and_settings(json: &mut Object<'_>, app: &App, instances: u32, with_tepui: bool) {
    let guards = Some(&app.rollout).filter(|rules| **rules != Rollout::default());
    let mut labels = Cow::Borrowed(&app.labels);
    // In JSON, `every_agent` can only be expressed as this label. An app that was built in code may
    // have the field set but lack the label.
    if app.every_agent && !labels.contains_key(EVERY_AGENT_LABEL) {
        labels
            .to_mut()
            .insert(EVERY_AGENT_LABEL.into(), "true".into());
    }
    let options = app
        .container
        .as_ref()
        .map(|own| options::keys(&own.options));
    let options = options.unwrap_or_default();
    for (label, keys) in [(options::LABEL, options), (LIFECYCLE_LABEL, lifecycle(app))] {
        if with_tepui || app.pod.is_some() {
            for (key, value) in &keys {
                json.put(key, value);
            }
        } else if !keys.is_empty() {
            labels
                .to_mut()
                .insert(label.into(), json!(keys).to_string());
        }
    }
    // This needs no label, because it survives the updates of clients that drop it.
    if with_tepui || app.pod.is_some() {
        let is_plain = app.is_plain_image_of_mesos();
        let name = match app.conventions {
            Some(Conventions::MesosIfNew) => None,
            // Marathon's form says that already, and its clients get such a pod as they sent it.
            Some(Conventions::Mesos) if is_plain && app.pod.is_some() => None,
            Some(chosen) => Some(chosen.name()),
            None => is_plain.then_some(options::INHERIT),
        };
        json.put_some("conventions", name);
    }
    let has_settings = guards.is_some()
        || app.autoscale.is_some()
        || app.backup.is_some()
        || app.naming != Naming::default()
        || app.routing != Routing::default();
    if with_tepui || !has_settings {
        json.put("labels", &*labels);
        if let Some(rules) = guards {
            json.object("rollout", |json| rollout(json, rules));
        }
        if let Some(rules) = &app.autoscale {
            json.object("autoscale", |json| autoscale(json, rules));
        }
        routing::keys(json, &app.routing);
        naming::keys(json, &app.naming);
        if let Some(policy) = &app.backup {
            json.object("backup", |json| backup::policy(json, policy));
        }
        return;
    }
    let mut labels = labels.into_owned();
    let mut add = |name: &str, text: Vec<u8>| {
        labels.insert(name.into(), String::from_utf8_lossy(&text).into_owned());
    };
    if let Some(rules) = guards {
        add(ROLLOUT_LABEL, object(|json| rollout(json, rules)));
    }
    if let Some(rules) = &app.autoscale {
        let text = object(|json| {
            autoscale(json, rules);
            let chosen = Some(instances).filter(|count| *count != app.instances);
            json.put_some("currentInstances", chosen);
        });
        add(AUTOSCALE_LABEL, text);
    }
    if let Some(policy) = &app.backup {
        add(BACKUP_LABEL, object(|json| backup::policy(json, policy)));
    }
    for (name, text) in routing::labels(&app.routing) {
        add(name, text);
    }
    for (name, text) in naming::labels(&app.naming) {
        add(name, text);
    }
    json.put("labels", labels);
}

fn rollout(json: &mut Object<'_>, rules: &Rollout) {
    json.put_some("deadlineSeconds", rules.deadline.map(Number::seconds));
    json.put_some("autoRevert", rules.deadline.map(|_| rules.auto_revert));
    json.put_some("canaries", Some(rules.canaries).filter(|count| *count > 0));
    json.put_some(
        "autoPromoteSeconds",
        rules.auto_promote.map(Number::seconds),
    );
    json.put_some("minUptimeSeconds", rules.min_uptime.map(Number::seconds));
    json.put_some("warmUp", rules.warms_up.then_some(true));
}

fn autoscale(json: &mut Object<'_>, rules: &Autoscale) {
    let number = |ratio: Ratio| Number(ratio.to_f64());
    json.put("minInstances", rules.min);
    json.put("maxInstances", rules.max);
    json.put_some("cpu", rules.cpu.map(number));
    json.put_some("requestsPerSecond", rules.requests.map(number));
    json.put("scaleDownAfterSeconds", Number::seconds(rules.down_after));
    if rules.min == 0 {
        json.put("sleepAfterSeconds", Number::seconds(rules.sleep_after));
    }
}

/// The keys `step`, `restartPolicy`, `optional` and `dependsOn`, unless they have their defaults.
fn lifecycle(app: &App) -> BTreeMap<&'static str, Value> {
    let mut keys = BTreeMap::new();
    match app.lifecycle.restart {
        Restart::Always => {}
        Restart::OnFailure => drop(keys.insert("restartPolicy", json!("on-failure"))),
        Restart::Step => drop(keys.insert("step", json!(true))),
    }
    if app.lifecycle.is_optional {
        keys.insert("optional", json!(true));
    }
    let awaited = &app.lifecycle.depends_on;
    if !awaited.is_empty() {
        let states = awaited
            .iter()
            .map(|(id, state)| (id.as_str(), state.name()));
        keys.insert("dependsOn", Value::from_iter(states));
    }
    keys
}
