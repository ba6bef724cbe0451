//! Describes changes of `publish` by address. Both definitions must be in the form that the
//! scheduler writes: a list of objects without their defaults.

use super::differences::different_keys;
use super::{NAMED, Plan};
use crate::query::start;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The settings of each entry of `publish`, with their defaults, by the entry's address.
fn by_address(publish: &Value) -> BTreeMap<String, Value> {
    let mut entries = BTreeMap::new();
    for entry in publish.as_array().into_iter().flatten() {
        let path = entry["path"].as_str().unwrap_or_default();
        let address = match entry["domain"].as_str() {
            Some(domain) => format!("{domain}{path}"),
            None => format!("TCP port {}", entry["tcpPort"]),
        };
        let or = |key: &str, default: Value| match &entry[key] {
            Value::Null => default,
            given => given.clone(),
        };
        let mut settings = json!({
            "port": or("port", json!("the first")),
            "protocol": or("protocol", json!("http")),
            "tls": or("tls", json!("auto")),
            "redirectToHttps": or("redirectToHttps", json!(true)),
            "shareWith": or("shareWith", json!([])),
            "redirect": or("redirect", json!("none")),
            "stripPrefix": or("stripPrefix", json!(false)),
        });
        if let Some(secret) = entry["tls"]["secret"].as_str() {
            settings["tls"] = json!(format!("the secret {secret}"));
        }
        entries.insert(address, settings);
    }
    entries
}

fn effects(old: &Value, new: &Value) -> Vec<String> {
    let old = by_address(old);
    let new = by_address(new);
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), Into::into);
    let mut effects = Vec::new();
    for address in old.keys().filter(|address| !new.contains_key(*address)) {
        effects.push(format!("Stops publishing {address}."));
    }
    for (address, after) in &new {
        let Some(before) = old.get(address) else {
            effects.push(match after["redirect"].as_str() {
                Some("none") | None => format!("Publishes {address}."),
                Some(domain) => format!("Redirects {address} to {domain}."),
            });
            continue;
        };
        for key in different_keys(before, after) {
            let from = text(&before[key]);
            let to = text(&after[key]);
            effects.push(format!("Changes {key} of {address} from {from} to {to}."));
        }
    }
    effects
}

/// Describes how the `publish` of the definition `new` differs from that of `old`.
pub(super) fn say_published(plan: &mut Plan, old: &Value, new: &Value) {
    let effects = effects(&old["publish"], &new["publish"]);
    for effect in effects.iter().take(NAMED) {
        plan.say(start(effect, 500));
    }
    if effects.len() > NAMED {
        let more = effects.len() - NAMED;
        plan.say(format!("And {more} more changes of publish."));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_and_prefixes_are_compared() {
        let old = json!([{ "domain": "a", "path": "/v1" }, { "domain": "b" }]);
        let new = json!([
            { "domain": "a", "path": "/v1", "stripPrefix": true },
            { "domain": "b", "redirect": "a" },
            { "domain": "c", "redirect": "a" },
        ]);
        let expected = [
            "Changes stripPrefix of a/v1 from false to true.",
            "Changes redirect of b from none to a.",
            "Redirects c to a.",
        ];
        assert_eq!(effects(&old, &new), expected);
    }

    #[test]
    fn added_removed_and_reset_settings_are_named() {
        let old = json!([{ "domain": "a.example", "tls": "none" }, { "tcpPort": 5432 }]);
        let new = json!([{ "domain": "a.example" }, { "domain": "a.example", "path": "/api" }]);
        let expected = [
            "Stops publishing TCP port 5432.",
            "Changes tls of a.example from none to auto.",
            "Publishes a.example/api.",
        ];
        assert_eq!(effects(&old, &new), expected);
    }
}
