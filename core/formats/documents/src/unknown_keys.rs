//! Finds misspelled and misplaced keys. Both APIs ignore unknown keys, because their clients send
//! some.

use crate::keys::{Kind, Type};
use crate::start;
use serde_json::Value;

/// The maximum number of unknown keys that one warning lists.
const NAMED: usize = 10;

/// Returns a warning that names the unknown keys of a definition, if it has any.
#[must_use]
pub fn unknown_keys(kind: Kind, definition: &Value) -> Option<String> {
    let thing = match kind {
        Kind::App => "an app",
        Kind::Pod => "a pod",
        Kind::Group => "a group",
        Kind::Job => "a job",
    };
    let mut unknown = Vec::new();
    search(definition, Type::of(kind), "", &mut unknown);
    let names = unknown.join(", ");
    (!unknown.is_empty())
        .then(|| format!("Check the spelling of {names}: {thing} has no such setting."))
}

/// Collects the unknown keys in `value` recursively. The recursion is bounded, because serde_json
/// limits the depth of documents.
fn search(value: &Value, of: Type, path: &str, unknown: &mut Vec<String>) {
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        let of = of.item().unwrap_or(of);
        search(item, of, &format!("{path}[{index}]"), unknown);
    }
    let dot = if path.is_empty() { "" } else { "." };
    for (key, value) in value.as_object().into_iter().flatten() {
        let place = || format!("{path}{dot}{}", start(key, 40).escape_debug());
        match of.of_key(key) {
            Some(Type::ANY) => {}
            Some(inner) => search(value, inner, &place(), unknown),
            None if unknown.len() == NAMED => {}
            None => unknown.push(place()),
        }
    }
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
            "healthChecks": [{ "path": "/" }, { "url": "/" }], "unreachableStrategy": "disabled",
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
}
