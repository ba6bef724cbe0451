//! Finds misspelled and misplaced keys. Both APIs ignore unknown keys, because their clients send
//! some.

use crate::keys::{Kind, Type};
use crate::start;
use serde_json::Value;

/// The maximum number of unknown keys that are reported for one definition.
const NAMED: usize = 10;

/// The maximum number of bytes of a key that are shown and compared.
const KEY_BYTES_MAX: usize = 40;

/// What other systems call a setting, in lower case and without separators, with Tepui's key.
const SYNONYMS: [(&str, &str); 29] = [
    ("replicas", "instances"),
    ("count", "instances"),
    ("scale", "instances"),
    ("memory", "mem"),
    ("memlimit", "mem"),
    ("ram", "mem"),
    ("command", "cmd"),
    ("workingdir", "workdir"),
    ("arguments", "args"),
    ("environment", "env"),
    ("environmentvariables", "env"),
    ("variables", "env"),
    ("env", "environment"),
    ("domain", "publish"),
    ("domains", "publish"),
    ("host", "publish"),
    ("configs", "files"),
    ("containerport", "port"),
    ("expose", "port"),
    ("healthcheck", "health"),
    ("livenessprobe", "health"),
    ("mounts", "volumes"),
    ("volumemounts", "volumes"),
    ("dependson", "dependsOn"),
    ("dependson", "parents"),
    ("runasuser", "user"),
    ("cron", "schedule"),
    ("timezone", "scheduleTimeZone"),
    ("timeout", "maxCompletionTime"),
];

/// A key that its object cannot have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownKey {
    /// Where the key is, as in Marathon's errors: `/healthChecks(1)/url`.
    pub path: String,
    /// The same place for a message: `healthChecks[1].url`.
    pub name: String,
    /// The key of the same object that was probably meant.
    pub suggestion: Option<&'static str>,
}

/// Returns the first ten unknown keys of a definition.
#[must_use]
pub fn find_unknown_keys(kind: Kind, definition: &Value) -> Vec<UnknownKey> {
    let mut unknown = Vec::new();
    search(definition, Type::of(kind), ["", ""], &mut unknown);
    unknown
}

/// Returns a warning that names the unknown keys of a definition, if it has any.
#[must_use]
pub fn unknown_keys(kind: Kind, definition: &Value) -> Option<String> {
    let unknown = find_unknown_keys(kind, definition);
    if unknown.is_empty() {
        return None;
    }
    let names = Vec::from_iter(unknown.iter().map(|key| key.name.as_str())).join(", ");
    let thing = kind.with_article();
    let mut sentences = vec![format!(
        "Check the spelling of {names}: {thing} has no such setting."
    )];
    for key in &unknown {
        if let Some(meant) = key.suggestion {
            sentences.push(format!("Did you mean {meant} instead of {}?", key.name));
        }
    }
    Some(sentences.join(" "))
}

/// Collects the unknown keys in `value`, whose place is `path` and `name` as in [`UnknownKey`]. The
/// recursion is bounded, because serde_json limits the depth of documents.
fn search(value: &Value, of: Type, [path, name]: [&str; 2], unknown: &mut Vec<UnknownKey>) {
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        let of = of.item().unwrap_or(of);
        let path = format!("{path}({index})");
        search(item, of, [&path, &format!("{name}[{index}]")], unknown);
    }
    let dot = if name.is_empty() { "" } else { "." };
    for (key, value) in value.as_object().into_iter().flatten() {
        let inner = of.of_key(key);
        if inner == Some(Type::ANY) || unknown.len() == NAMED {
            continue;
        }
        let key = start(key, KEY_BYTES_MAX);
        let path = format!("{path}/{key}");
        let name = format!("{name}{dot}{}", key.escape_debug());
        match inner {
            Some(inner) => search(value, inner, [&path, &name], unknown),
            None => {
                let suggestion = suggest(key, of);
                unknown.push(UnknownKey {
                    path,
                    name,
                    suggestion,
                });
            }
        }
    }
}

/// The key of an object of the type `of` that `unknown` resembles or translates.
fn suggest(unknown: &str, of: Type) -> Option<&'static str> {
    let word = unknown.replace(['_', '-'], "").to_lowercase();
    for (foreign, own) in SYNONYMS {
        if word == foreign && of.key_names().any(|name| name == own) {
            return Some(own);
        }
    }
    let distance = |name: &str| strsim::osa_distance(&word, &name.to_lowercase());
    let nearest = of.key_names().min_by_key(|name| distance(name))?;
    if distance(nearest) <= (word.len() / 4).max(1) {
        return Some(nearest);
    }
    // Durations end with their unit, which is easy to leave out.
    let with_unit = format!("{word}seconds");
    of.key_names().find(|name| name.to_lowercase() == with_unit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn unknown_keys_are_named_at_every_depth() {
        let app = json!({
            "id": "a", "x-shared": { "any": 1 },
            "env": { "ANY": "1" }, "labels": { "any": "1" }, "tasks": [{ "any": 1 }],
            "container": { "docker": { "image": "i", "volumes": [] } },
            "healthChecks": [{ "path": "/", "x-note": 1 }, { "url": "/" }],
            "unreachableStrategy": "disabled",
        });
        let definition = json!({ "id": "g", "groups": [{ "id": "h", "apps": [app] }] });
        assert_eq!(
            unknown_keys(Kind::Group, &definition).unwrap(),
            "Check the spelling of groups[0].apps[0].container.docker.volumes, \
             groups[0].apps[0].healthChecks[1].url: a group has no such setting."
        );
        let definition = json!({ "name": "j", "fetch": [{ "uri": "/a", "destPath": "b" }] });
        let text = unknown_keys(Kind::Job, &definition).unwrap();
        assert!(text.contains(" fetch[0].destPath: a job"), "{text}");
    }

    #[test]
    fn a_typo_or_another_systems_word_gets_a_suggestion() {
        let app = json!({
            "id": "a", "replicas": 3, "imgae": "i", "Mem": 1, "colour": "red",
            "healthChecks": [{ "interval": 2 }], "force_pull_image": true,
        });
        let found = find_unknown_keys(Kind::App, &app);
        let meant = |name: &str| {
            found
                .iter()
                .find(|key| key.name == name)
                .unwrap()
                .suggestion
        };
        assert_eq!(meant("replicas"), Some("instances"));
        assert_eq!(meant("imgae"), Some("image"));
        assert_eq!(meant("Mem"), Some("mem"));
        assert_eq!(meant("force_pull_image"), Some("forcePullImage"));
        assert_eq!(meant("healthChecks[0].interval"), Some("intervalSeconds"));
        assert_eq!(meant("colour"), None);
        let job = json!({ "name": "j", "replicas": 3 });
        assert_eq!(find_unknown_keys(Kind::Job, &job)[0].suggestion, None);
    }
}
