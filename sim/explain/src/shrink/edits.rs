//! Edits that may make a scenario smaller. They treat the scenario as a generic tree of values, so
//! they also apply to keys that this module does not list.

use crate::words::span;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use tepui_scenario::units::parse_duration;

/// Counts that are made smaller. They are not removed, because their defaults may be larger.
const COUNTS: [&str; 11] = [
    "agents",
    "count",
    "masters",
    "spare_masters",
    "instances",
    "jobs",
    "operations",
    "clients",
    "frameworks",
    "schedulers",
    "times",
];
/// The keys of a scenario whose values are times, which the shrinker tries to shorten.
const TIMES: [&str; 4] = ["at", "after", "for", "until"];
/// Values below these keys may be removed, but are never changed, because the scenario would then
/// test something else.
const FIXED: [&str; 8] = [
    "expect",
    "master",
    "agent",
    "executor",
    "scheduler",
    "settings",
    "variants",
    "behave",
];
const STEPS: [&str; 2] = ["faults", "operations"];
const SECOND: u64 = 1_000_000_000;

/// The JSON pointers of all values, ordered so that the values that cost the most run time come
/// first.
pub(super) fn places(scenario: &Value) -> Vec<String> {
    fn add(value: &Value, place: &str, places: &mut Vec<String>) {
        places.push(place.to_owned());
        for (key, inner) in value.as_object().into_iter().flatten() {
            let key = key.replace('~', "~0").replace('/', "~1");
            add(inner, &format!("{place}/{key}"), places);
        }
        // Iterate backwards, so that removing an item does not shift the items that are still to be
        // visited.
        let items = value.as_array().into_iter().flatten().enumerate();
        for (index, item) in Vec::from_iter(items).into_iter().rev() {
            add(item, &format!("{place}/{index}"), places);
        }
    }
    let mut places = Vec::new();
    add(scenario, "", &mut places);
    let first = [
        "/liveness/steady",
        "/liveness/after",
        "/random",
        "/faults",
        "/operations",
    ];
    let rank = |place: &str| first.iter().position(|first| *first == place);
    places.sort_by_key(|place| {
        (
            rank(place).unwrap_or(first.len()),
            place.matches('/').count(),
        )
    });
    places
}

/// Returns the scenario with the value at the JSON pointer `place` replaced or removed.
pub(super) fn with(scenario: &Value, place: &str, new: Option<Value>) -> Value {
    let mut scenario = scenario.clone();
    let (outer, key) = place.rsplit_once('/').unwrap_or_default();
    let key = key.replace("~1", "/").replace("~0", "~");
    match (new, scenario.pointer_mut(outer)) {
        (None, Some(Value::Object(map))) => drop(map.remove(&key)),
        (Some(new), Some(Value::Object(map))) => drop(map.insert(key, new)),
        (Some(new), Some(Value::Array(items))) => {
            let item = key
                .parse()
                .ok()
                .and_then(|index: usize| items.get_mut(index));
            item.into_iter().for_each(|item| *item = new.clone());
        }
        _ => {}
    }
    scenario
}

/// Candidates to replace the value at `place`, the smallest first. `None` removes the key. The
/// caller removes list items itself.
pub(super) fn smaller(scenario: &Value, place: &str) -> Vec<Option<Value>> {
    let (Some(value), Some((outer, key))) = (scenario.pointer(place), place.rsplit_once('/'))
    else {
        return Vec::new();
    };
    let is_fixed = outer.split('/').any(|key| FIXED.contains(&key));
    let losses = disk_losses(scenario);
    let mut all = Vec::new();
    if !is_fixed
        && COUNTS.contains(&key)
        && let Some(count) = value.as_u64()
    {
        // If the scenario loses disks, keep all masters, because a lost disk is recovered from a
        // majority of the other masters.
        let least = match key {
            "masters" if losses > 0 => count,
            // Without any agent, simulated users would report a failure even if there were no bug.
            "agents" if scenario.get("workload").is_some() => 1,
            "spare_masters" | "agents" => 0,
            "instances" => fewest_instances(scenario, outer, count),
            _ => 1,
        };
        let counts = BTreeSet::from([least, 1, 2, 3, count / 2, count.saturating_sub(1)])
            .into_iter()
            .filter(|new| (least..count).contains(new));
        let is_default = |new| new == 0 && key == "spare_masters";
        return Vec::from_iter(counts.map(|new| (!is_default(new)).then(|| json!(new))));
    }
    // These keys must not be removed. Their defaults may allow less time to converge, which would
    // make any cluster fail, and the default of `after` may be later than its current value.
    let stays = [
        "/liveness",
        "/liveness/within",
        "/liveness/after",
        "/liveness/heal",
    ];
    let is_keyed = scenario.pointer(outer).is_some_and(Value::is_object);
    let is_name = ["name", "id"].contains(&key);
    if is_keyed
        && !is_name
        && !stays.contains(&place)
        && !["/cluster", "/cluster/agents"].contains(&place)
    {
        all.push(None);
    }
    if let Some([only @ Value::String(_)]) = value.as_array().map(Vec::as_slice) {
        all.push(Some(only.clone()));
    }
    if !is_fixed
        && TIMES.contains(&key)
        && losses < 2
        && let Some(time) = nanos(value)
    {
        let round = |unit: u64| time / unit * unit;
        let halves = [time / 8, time / 2, time * 3 / 4].map(|part| part / SECOND * SECOND);
        // Do not try fractions of a step's `at` time, because `shorter_pauses` already moves steps
        // earlier. Only try rounded values.
        let mut times = if key == "at" {
            Vec::new()
        } else {
            halves.to_vec()
        };
        times.extend([round(SECOND), round(SECOND / 10), round(SECOND / 1_000)]);
        times.retain(|new| (1..time).contains(new));
        times.dedup();
        all.extend(times.into_iter().map(|new| Some(json!(span(new)))));
    }
    all
}

/// The minimum instance count for the app or the `scale` step at `place`, which currently has
/// `count` instances.
///
/// With fewer instances than the `serving` assertion requires, every run fails. With exactly as
/// many, the loss of any one instance fails the run. That would hide the original problem, which is
/// why the app lost more instances than it had to spare.
fn fewest_instances(scenario: &Value, place: &str, count: u64) -> u64 {
    let entry = scenario.pointer(place).unwrap_or(&Value::Null);
    let Some(id) = entry["id"].as_str().or(entry["app"].as_str()) else {
        return 1;
    };
    // The id of an app in a group may be relative.
    let name = id.rsplit('/').next();
    let expect = &scenario["expect"];
    let required = expect.get("serving").unwrap_or(&expect["must_be_ready"]);
    let demands = required.as_object().into_iter().flatten();
    let own = demands.filter(|(app, _)| app.rsplit('/').next() == name);
    match own.filter_map(|(_, least)| least.as_u64()).max() {
        Some(demand) => count.min(demand.saturating_add(1)),
        None => 1,
    }
}

fn nanos(value: &Value) -> Option<u64> {
    u64::try_from(parse_duration(value.as_str()?).ok()?.as_nanos()).ok()
}

fn steps(scenario: &Value) -> impl Iterator<Item = &Value> {
    let lists = STEPS.iter().filter_map(|list| scenario[list].as_array());
    lists.flatten()
}

/// Counts the faults that destroy data. If two of them are too close together, even a correct
/// cluster violates its invariants.
fn disk_losses(scenario: &Value) -> usize {
    let damages = |faults: &Value| {
        let kinds = [
            "wipe",
            "rot",
            "cut",
            "restore",
            "rot_values",
            "old_copy",
            "rot_two",
        ];
        kinds.iter().any(|kind| faults.get(kind).is_some())
    };
    let steps = steps(scenario).filter(|step| damages(step) || damages(&step["disk"]));
    steps.count() + usize::from(damages(&scenario["random"]))
}

/// Returns variations of the scenario. In each, the pause before one step is shortened, and all
/// later steps happen earlier by the same amount.
pub(super) fn shorter_pauses(scenario: &Value) -> Vec<Value> {
    // Do not shorten pauses if the scenario loses two or more disks: even a correct cluster could
    // fail if those losses came closer together.
    if disk_losses(scenario) >= 2 {
        return Vec::new();
    }
    let times = steps(scenario).filter_map(|step| nanos(&step["at"]));
    let times = Vec::from_iter(BTreeSet::from_iter(times.chain([0])));
    let pauses = times.windows(2);
    let mut all = Vec::new();
    for (next, pause) in pauses.map(|pair| (pair[1], (pair[1] - pair[0]) / SECOND)) {
        let cuts = BTreeSet::from([pause.saturating_sub(1), pause.saturating_sub(5), pause / 2]);
        for cut in cuts.into_iter().rev().filter(|cut| *cut > 0) {
            let mut new = scenario.clone();
            visit(&mut new, "", &mut |key, value| {
                let time = nanos(value).filter(|time| key == "at" && *time >= next);
                time.into_iter()
                    .for_each(|at| *value = json!(span(at - cut * SECOND)));
            });
            if let Some(at) = nanos(&new["liveness"]["after"]).filter(|at| *at >= next) {
                new["liveness"]["after"] = json!(span(at - cut * SECOND));
            }
            all.push(new);
        }
    }
    all
}

/// Calls `change` with each value and its key, the outer ones first.
fn visit(value: &mut Value, key: &str, change: &mut dyn FnMut(&str, &mut Value)) {
    change(key, value);
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| visit(item, "", change)),
        Value::Object(map) => map.iter_mut().for_each(|(key, v)| visit(v, key, change)),
        _ => {}
    }
}

/// Renumbers the agents that the scenario refers to from 1, so that the other agents can be
/// removed.
pub(super) fn renumber(scenario: &Value) -> Value {
    let number = |value: &Value| value.as_str()?.strip_prefix("agent-")?.parse::<u32>().ok();
    let (mut new, mut named) = (scenario.clone(), BTreeSet::new());
    visit(&mut new, "", &mut |_, value| named.extend(number(value)));
    visit(&mut new, "", &mut |_, value| {
        if let Some(old) = number(value) {
            *value = json!(format!("agent-{}", named.range(..=old).count()));
        }
    });
    new
}

/// Removes `every` and `times: 1` together. Removing only one of them would make the step invalid
/// or endless.
pub(super) fn without_repeats(scenario: &Value) -> Value {
    let mut new = scenario.clone();
    visit(&mut new, "", &mut |_, value| {
        if value["times"] == 1
            && let Some(step) = value.as_object_mut()
        {
            step.retain(|key, _| key != "times" && key != "every");
        }
    });
    new
}

/// Replaces each list of `files` by the `definitions` in these files.
pub(super) fn inline_files(scenario: &mut Value, directory: &Path) -> Result<(), String> {
    let mut result = Ok(());
    visit(scenario, "", &mut |key, value| {
        let has_files = ["apps", "jobs", "deploy"].contains(&key);
        if !has_files {
            return;
        }
        let Some(entry) = value.as_object_mut() else {
            return;
        };
        let Some(Value::Array(files)) = entry.remove("files") else {
            return;
        };
        let mut all = Vec::new();
        for path in files.iter().filter_map(Value::as_str) {
            let bytes = std::fs::read(directory.join(path)).map_err(|error| error.to_string());
            let parse = |bytes: Vec<u8>| {
                tepui_documents::json::parse(&bytes).map_err(|error| error.to_string())
            };
            match bytes.and_then(parse) {
                Ok(Value::Array(list)) => all.extend(list),
                Ok(one) => all.push(one),
                Err(error) => result = Err(format!("{path}: {error}")),
            }
        }
        if let Some(Value::Array(inline)) = entry.remove("definitions") {
            all.extend(inline);
        }
        entry.insert("definitions".into(), Value::Array(all));
    });
    result
}

/// Merges the settings of the `active` variants into the scenario, and removes all other variants.
pub(super) fn inline_variants(scenario: &Value, active: &[String]) -> Value {
    fn merge(into: &mut Value, from: &Value) {
        if into.is_object()
            && let Some(map) = from.as_object()
        {
            for (key, value) in map {
                merge(&mut into[key], value);
            }
        } else {
            *into = from.clone();
        }
    }
    let mut new = with(scenario, "/variants", None);
    let variants = scenario["variants"].as_array().into_iter().flatten();
    for variant in variants.filter(|v| active.iter().any(|name| v["name"] == **name)) {
        for (key, settings) in variant.as_object().into_iter().flatten() {
            if ["master", "agent", "scheduler"].contains(&key.as_str()) {
                merge(&mut new["cluster"][key], settings);
            } else if let Some(Value::Array(workload)) = new.get_mut("workload") {
                let entries = workload.iter_mut().filter_map(|entry| entry.get_mut(key));
                entries.for_each(|entry| merge(&mut entry["settings"], settings));
            }
        }
    }
    new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_app_keeps_a_spare_instance_beyond_its_demand() {
        let scenario = json!({
            "apps": [
                { "id": "api", "instances": 6 },
                { "app": "/shop/api", "instances": 2 },
                { "id": "/other", "instances": 2 },
            ],
            "expect": { "serving": { "/shop/api": 2 } },
        });
        let smallest = |index: usize| {
            let all = smaller(&scenario, &format!("/apps/{index}/instances"));
            all.into_iter().next().flatten()
        };
        assert_eq!(
            [0, 1, 2].map(smallest),
            [Some(json!(3)), None, Some(json!(1))]
        );
    }
}
