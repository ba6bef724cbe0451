//! Orders the definitions of one file so that a domain can move between its apps.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde_json::Value;
use tepui_apps::{AppChange, Change, Publication};

/// The second deployment of an app that takes addresses from other apps of its file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The definition as it was written.
    pub definition: Value,
    /// Each address, with the id of the app that gives it up.
    pub addresses: BTreeMap<String, String>,
}

/// The id of an app, and the addresses that it publishes. `None` for anything but a valid app.
fn published(definition: &Value) -> Option<(String, BTreeSet<String>)> {
    let (Change::Apps { mut apps, .. }, _) = crate::app_or_group(definition).ok()? else {
        return None;
    };
    let (id, AppChange::Replace(app)) = apps.pop()? else {
        return None;
    };
    let mut routing = app.routing.clone();
    routing.normalise();
    let addresses = routing.published.iter().map(Publication::address);
    Some((id.to_string(), addresses.collect()))
}

/// Removes from `definitions` the entries of `publish` that another app of the same file has now,
/// and gives up. `publisher` returns the id of the app that has an address now.
///
/// Deploy the results after all of `definitions`. Each app is then ready before it gets requests.
pub fn stage_moves(
    definitions: &mut [Value],
    publisher: &dyn Fn(&str) -> Option<String>,
) -> Vec<Move> {
    let apps = Vec::from_iter(definitions.iter().map(published));
    let finally: BTreeMap<_, _> = apps.iter().flatten().map(|(id, all)| (id, all)).collect();
    let mut moves = Vec::new();
    for (definition, app) in definitions.iter_mut().zip(&apps) {
        let mut addresses = BTreeMap::new();
        for address in app.iter().flat_map(|(_, all)| all) {
            let gives_up = |id: &String| finally.get(id).is_some_and(|all| !all.contains(address));
            addresses.extend(
                publisher(address)
                    .filter(gives_up)
                    .map(|id| (address.clone(), id)),
            );
        }
        if addresses.is_empty() {
            continue;
        }
        let whole = definition.clone();
        let mut entries = match definition["publish"].take() {
            Value::Array(entries) => entries,
            entry => Vec::from([entry]),
        };
        entries.retain(|entry| {
            definition["publish"] = Value::Array(Vec::from([entry.clone()]));
            let own = published(definition)
                .map(|(_, own)| own)
                .unwrap_or_default();
            !own.iter().any(|address| addresses.contains_key(address))
        });
        definition["publish"] = Value::Array(entries);
        moves.push(Move {
            definition: whole,
            addresses,
        });
    }
    moves
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn app(id: &str, publish: &Value) -> Value {
        json!({ "id": id, "cmd": "serve", "port": 80, "publish": publish })
    }

    fn publisher(address: &str) -> Option<String> {
        let (id, _) = address.split_once('.')?;
        Some(alloc::format!("/{id}"))
    }

    #[test]
    fn two_apps_swap_their_domains_after_both_have_given_theirs_up() {
        let written = [
            app("/a", &json!(["B.example.", "new.example"])),
            app("/b", &json!(["a.example"])),
        ];
        let mut first = written.clone();
        let moves = stage_moves(&mut first, &publisher);
        assert_eq!(
            first,
            [app("/a", &json!(["new.example"])), app("/b", &json!([]))]
        );
        assert_eq!(
            Vec::from_iter(moves.iter().map(|one| one.definition.clone())),
            written
        );
        assert_eq!(moves[0].addresses["b.example"], "/b");
    }

    #[test]
    fn a_domain_that_its_app_keeps_is_left_for_the_scheduler_to_refuse() {
        let written = [
            app("/a", &json!(["a.example"])),
            app("/b", &json!(["a.example"])),
        ];
        let mut first = written.clone();
        assert_eq!(stage_moves(&mut first, &publisher), []);
        assert_eq!(first, written);
    }
}
