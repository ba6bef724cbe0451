//! Splits a file that defines an app or a job more than once.

use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use serde_json::Value;

/// The job, or the apps and pods, that a definition defines. An invalid one has none.
fn names(definition: &Value) -> Vec<String> {
    if crate::is_job(definition) {
        return Vec::from_iter(definition["name"].as_str().map(String::from));
    }
    let apps = crate::apps(definition).unwrap_or_default();
    apps.iter().map(|app| app.id.to_string()).collect()
}

/// Splits the definitions for one scheduler into the lists that are deployed one after another. A
/// scheduler takes each name once in a request, so a repeated name starts a new list.
pub fn split_at_repeats<T>(items: Vec<T>, definition: impl Fn(&T) -> &Value) -> Vec<Vec<T>> {
    let mut lists: Vec<Vec<T>> = Vec::new();
    let mut listed = BTreeSet::new();
    for item in items {
        let own = names(definition(&item));
        match lists.last_mut() {
            Some(list) if !own.iter().any(|name| listed.contains(name)) => list.push(item),
            _ => {
                listed.clear();
                lists.push(vec![item]);
            }
        }
        listed.extend(own);
    }
    lists
}

#[test]
fn a_repeated_app_or_job_starts_a_new_list() {
    use serde_json::json;
    let sizes = |file: &[Value]| {
        let lists = split_at_repeats(file.to_vec(), |one| one);
        Vec::from_iter(lists.iter().map(Vec::len))
    };
    let app = |id: &str| json!({ "id": id, "cmd": "x" });
    let group = json!({ "id": "/shop", "apps": [app("web")] });
    assert_eq!(sizes(&[app("a"), app("b"), app("/a"), app("b")]), [2, 2]);
    assert_eq!(sizes(&[group, app("/shop/db"), app("/shop/web")]), [2, 1]);
    let job = |name: &str| json!({ "name": name, "command": "x" });
    assert_eq!(sizes(&[job("a"), job("b"), job("a")]), [2, 1]);
    assert!(sizes(&[]).is_empty());
}
