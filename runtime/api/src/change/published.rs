//! Finds the changes of `publish` by address. Both definitions must be in the form that the
//! scheduler writes: a list of objects without their defaults.

use super::differences::{Setting, different_keys};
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

/// How the list `new` differs from `old`.
pub(super) fn changes(old: &Value, new: &Value) -> Vec<Setting> {
    let old = by_address(old);
    let new = by_address(new);
    let text = |value: &Value| match value.as_str() {
        Some(text) => start(text, 200).to_string(),
        None => start(&value.to_string(), 200).to_string(),
    };
    let mut changes = Vec::new();
    for address in old.keys().filter(|address| !new.contains_key(*address)) {
        changes.push(Setting::Unpublished(address.clone()));
    }
    for (address, after) in &new {
        let Some(before) = old.get(address) else {
            changes.push(match after["redirect"].as_str() {
                Some("none") | None => Setting::Published(address.clone()),
                Some(domain) => Setting::Redirected {
                    address: address.clone(),
                    to: domain.to_string(),
                },
            });
            continue;
        };
        for key in different_keys(before, after) {
            changes.push(Setting::OfAddress {
                address: address.clone(),
                key: key.clone(),
                old: text(&before[key]),
                new: text(&after[key]),
            });
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::differences::in_words;

    fn effects(old: &Value, new: &Value) -> Vec<String> {
        in_words(&changes(old, new))
    }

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
