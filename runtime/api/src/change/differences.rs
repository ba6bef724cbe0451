//! Finds the innermost settings in which two definitions differ.

use crate::query::start;
use serde_json::Value;
use std::collections::BTreeSet;

/// A setting with its old and new value. An absent value is null.
pub(crate) struct Difference<'a> {
    /// The path of the setting in the definition, such as
    /// `container.portMappings[0].containerPort`.
    pub path: String,
    pub old: &'a Value,
    pub new: &'a Value,
}

impl Difference<'_> {
    /// If the setting is the image name, describes the change, as in `image shop:v2 to shop:v3`.
    pub fn of_image(&self) -> Option<String> {
        let is_image = ["container.docker.image", "container.image"].contains(&&*self.path);
        let is_image = is_image || self.path.ends_with("].image.id");
        let old = self.old.as_str()?;
        let new = self.new.as_str()?;
        is_image.then(|| format!("image {} to {}", start(old, 200), start(new, 200)))
    }

    pub fn may_be_secret(&self) -> bool {
        let has = |part| self.path.contains(part);
        // A pod's `containers` are included because they contain environment variables.
        self.path.starts_with("env")
            || self.path == "containers"
            || self.path.starts_with("files")
            || has(".parameters")
            || has(".environment")
            || contains_secrets(self.old)
            || contains_secrets(self.new)
    }
}

/// Whether a setting that is added or removed as a whole contains parameters or variables.
fn contains_secrets(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(contains_secrets),
        Value::Object(keys) => keys.iter().any(|(key, inner)| match key.as_str() {
            "parameters" | "environment" => {
                inner.as_array().is_some_and(|items| !items.is_empty())
                    || inner.as_object().is_some_and(|keys| !keys.is_empty())
            }
            _ => contains_secrets(inner),
        }),
        _ => false,
    }
}

/// The keys in which two objects differ.
pub(crate) fn different_keys<'a>(old: &'a Value, new: &'a Value) -> BTreeSet<&'a String> {
    let both = [old, new].into_iter().filter_map(Value::as_object);
    let keys = both.flat_map(serde_json::Map::keys);
    keys.filter(|key| old[*key] != new[*key]).collect()
}

/// The differences under one key of two definitions. Both must include their defaults.
pub(crate) fn below<'a>(key: &str, [old, new]: [&'a Value; 2]) -> Vec<Difference<'a>> {
    let whole = Difference {
        path: start(key, 40).to_string(),
        old: &old[key],
        new: &new[key],
    };
    let mut found = Vec::new();
    descend(whole, &mut found);
    found
}

/// Compares recursively. The JSON parser limits the depth.
fn descend<'a>(whole: Difference<'a>, found: &mut Vec<Difference<'a>>) {
    let path = start(&whole.path, 200);
    let old = whole.old;
    let new = whole.new;
    let parts: Vec<(String, &Value, &Value)> = match (old, new) {
        (Value::Object(_), Value::Object(_)) => (different_keys(old, new).into_iter())
            .map(|key| (format!("{path}.{}", start(key, 40)), &old[key], &new[key]))
            .collect(),
        (Value::Array(old), Value::Array(new))
            if old.len() == new.len() && new.iter().all(Value::is_object) =>
        {
            let pairs = old.iter().zip(new).enumerate();
            let part = |(index, (old, new))| (format!("{path}[{index}]"), old, new);
            pairs.map(part).collect()
        }
        _ => return found.push(whole),
    };
    for (path, old, new) in parts {
        if old != new {
            descend(Difference { path, old, new }, found);
        }
    }
}
