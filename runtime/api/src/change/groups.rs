//! What the preview of a group adds to those of its apps.

use super::{NAMED, Plan};
use crate::query::start;
use serde_json::Value;
use tepui_formats::marathon::read;
use tepui_services::{App, Change};

/// Says which addresses the group's apps publish, and which apps cannot move to another host.
pub(super) fn say_exposure(plan: &mut Plan, definition: &Value) {
    let Ok((Change::Group { group, .. }, _)) = read::definition(definition) else {
        return;
    };
    let mut apps: Vec<&App> = Vec::new();
    let mut groups = vec![&group];
    while let Some(group) = groups.pop() {
        apps.extend(group.apps.iter().chain(&group.pods).flatten());
        groups.extend(group.groups.iter().flatten());
    }
    let public = apps.iter().flat_map(|app| {
        let published = app.routing.published.iter();
        published.map(|one| format!("{} to {}", one.address(), app.id))
    });
    say_list(plan, "Public, through the load balancers", public);
    let bound = apps
        .iter()
        .filter(|app| app.is_bound_to_host() && !app.is_step());
    let what = "Down while the host of their volumes is down";
    say_list(plan, what, bound.map(|app| app.id.to_string()));
}

fn say_list(plan: &mut Plan, what: &str, mut items: impl Iterator<Item = String>) {
    let first = items.by_ref().take(3 * NAMED);
    let first = Vec::from_iter(first.map(|item| start(&item, 300).to_string()));
    let more = match items.count() {
        0 => String::new(),
        count => format!(", and {count} more"),
    };
    if !first.is_empty() {
        plan.say(format!("{what}: {}{more}.", first.join(", ")));
    }
}
