//! Combines a user's edit of a definition with what others have changed since the form was opened.

use crate::query::start;
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use tepui_core::words::some_of;

/// One setting in the three definitions. It is `None` in those that lack it.
#[derive(Clone, Copy)]
pub(super) struct Sides<'a> {
    /// What the form was opened with.
    pub base: Option<&'a Value>,
    pub edited: Option<&'a Value>,
    /// What the scheduler has now.
    pub current: Option<&'a Value>,
}

/// The paths of the settings that others have changed.
#[derive(Default)]
pub(super) struct OthersChanges {
    kept: Vec<String>,
    /// The user has changed these too.
    replaced: Vec<String>,
}

impl OthersChanges {
    pub fn sentences(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        if !self.replaced.is_empty() {
            sentences.push(format!(
                "Warning: another user has also changed {} since you opened the form. Your value \
                 replaces theirs.",
                some_of(&self.replaced)
            ));
        }
        if !self.kept.is_empty() {
            sentences.push(format!(
                "Another user has changed {} since you opened the form. That change stays.",
                some_of(&self.kept)
            ));
        }
        sentences
    }

    /// Returns the setting at `path` with the changes of both. The JSON parser limits the depth.
    pub fn merge(&mut self, path: &str, sides: Sides<'_>) -> Option<Value> {
        if is_same(sides.base, sides.current) || is_same(sides.edited, sides.current) {
            return sides.edited.cloned();
        }
        let all = [sides.base, sides.edited, sides.current];
        let is_edited = !is_same(sides.base, sides.edited);
        let merged = if all.iter().flatten().all(|one| one.is_object()) {
            let parts = all.map(|one| one.and_then(Value::as_object).cloned().unwrap_or_default());
            Value::Object(self.merge_keys(path, &parts))
        } else if let [Some(base), Some(edited), Some(current)] = all.map(by_name) {
            let mut items = self.merge_keys(path, &[base, edited, current]);
            let lists = [sides.edited, sides.current].into_iter().flatten();
            let in_order = lists.filter_map(Value::as_array).flatten();
            let merged = in_order.filter_map(|item| items.remove(item["name"].as_str()?));
            merged.collect()
        } else if is_edited {
            self.replaced.push(path.to_owned());
            return sides.edited.cloned();
        } else {
            self.kept.push(path.to_owned());
            return sides.current.cloned();
        };
        if !is_edited {
            // The parts were merged only to name them. This also keeps the current order.
            return sides.current.cloned();
        }
        Some(merged).filter(|merged| !super::is_empty(merged))
    }

    fn merge_keys(&mut self, path: &str, sides: &[Map<String, Value>; 3]) -> Map<String, Value> {
        let [base, edited, current] = sides;
        let mut merged = Map::new();
        for key in BTreeSet::from_iter(sides.iter().flat_map(Map::keys)) {
            let path = match path {
                "" => start(key, 40).to_owned(),
                _ => format!("{}.{}", start(path, 200), start(key, 40)),
            };
            let sides = Sides {
                base: base.get(key),
                edited: edited.get(key),
                current: current.get(key),
            };
            if let Some(value) = self.merge(&path, sides) {
                merged.insert(key.clone(), value);
            }
        }
        merged
    }
}

/// The items of a list in which each has a name of its own, such as a job's variables.
fn by_name(list: Option<&Value>) -> Option<Map<String, Value>> {
    let mut items = Map::new();
    if let Some(list) = list {
        for item in list.as_array()? {
            let name = item["name"].as_str()?.to_owned();
            if items.insert(name, item.clone()).is_some() {
                return None;
            }
        }
    }
    Some(items)
}

/// Like `==`, except that 128 and 128.0 are the same.
pub(super) fn is_same(left: Option<&Value>, right: Option<&Value>) -> bool {
    match (left, right) {
        (Some(Value::Number(left)), Some(Value::Number(right))) => left.as_f64() == right.as_f64(),
        (Some(Value::Array(left)), Some(Value::Array(right))) => {
            let mut pairs = left.iter().zip(right);
            left.len() == right.len() && pairs.all(|(left, right)| is_same(Some(left), Some(right)))
        }
        (Some(Value::Object(left)), Some(Value::Object(right))) => {
            let mut keys = left.iter();
            left.len() == right.len() && keys.all(|(key, own)| is_same(Some(own), right.get(key)))
        }
        _ => left == right,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn merged(base: &Value, edited: &Value, current: &Value) -> (Value, OthersChanges) {
        let sides = Sides {
            base: Some(base),
            edited: Some(edited),
            current: Some(current),
        };
        let mut others = OthersChanges::default();
        (others.merge("", sides).unwrap(), others)
    }

    #[test]
    fn each_side_keeps_what_only_it_has_changed() {
        let (app, others) = merged(
            &json!({ "mem": 32.0, "cpus": 1.0, "instances": 1, "env": { "A": "1" }, "user": "a" }),
            &json!({ "mem": 64, "cpus": 1, "instances": 1, "user": "a" }),
            &json!({ "mem": 32.0, "cpus": 2.0, "instances": 3, "env": { "A": "1", "B": "" } }),
        );
        let wanted = json!({ "mem": 64, "cpus": 2.0, "instances": 3, "env": { "B": "" } });
        assert_eq!(app, wanted);
        assert_eq!(others.kept, ["cpus", "env.B", "instances", "user"]);
        assert_eq!(others.replaced, [""; 0]);
    }

    #[test]
    fn a_typed_value_wins_with_a_warning() {
        let sides = [32, 64, 128].map(|mem| json!({ "mem": mem }));
        let (app, others) = merged(&sides[0], &sides[1], &sides[2]);
        assert_eq!(app, sides[1]);
        assert!(others.sentences()[0].starts_with("Warning: another user has also changed mem"));
    }

    #[test]
    fn the_variables_of_a_job_are_merged_by_name() {
        let job = |names: &[&str]| {
            let each = names
                .iter()
                .map(|name| json!({ "name": name, "value": "x" }));
            json!({ "environmentVariables": Value::from_iter(each) })
        };
        let (both, others) = merged(&job(&["Z", "B"]), &job(&["Z", "C"]), &job(&["Z", "B", "A"]));
        assert_eq!(both, job(&["Z", "C", "A"]));
        assert_eq!(others.replaced, [""; 0]);
    }
}
