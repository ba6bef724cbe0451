//! Writes the hints and the list of failing apps that `tepui status` needs. Both cover all apps,
//! not only those listed.

use super::status::Context;
use std::collections::{BTreeMap, BTreeSet};
use tepui_api::schedulers::{AppsReport, Hint};
use tepui_apps::{App, AppView, Group, PathId};

const HINTS_MAX: usize = 50;

/// The maximum length of the list of failing apps. A longer list is omitted, because a partial list
/// would mark the remaining apps as healthy.
const FAILING_MAX: usize = 1_000;

/// Adds the hints and the failing apps. `root` and `apps` must be the scheduler's complete state.
pub fn add(report: &mut AppsReport, root: &Group, apps: &[AppView], context: &Context) {
    let failing = apps.iter().filter(|view| context.has_failed(view));
    let failing = Vec::from_iter(failing.map(|view| view.definition.app.id.to_string()));
    if failing.len() <= FAILING_MAX {
        report.failing = Some(failing);
    }
    let apps: Vec<&App> = apps.iter().map(|view| &*view.definition.app).collect();
    let mut hints = unknown_dependencies(root, &apps);
    hints.extend(shared_ports(&apps));
    let hints = hints.into_iter().take(HINTS_MAX).map(|(app, text)| Hint {
        app: app.to_string(),
        text,
    });
    report.hints = Some(hints.collect());
}

fn unknown_dependencies(root: &Group, apps: &[&App]) -> Vec<(PathId, String)> {
    let mut groups = vec![root];
    let mut next = 0;
    while let Some(&group) = groups.get(next) {
        groups.extend(&group.groups);
        next += 1;
    }
    let ids: BTreeSet<&PathId> = groups
        .iter()
        .map(|group| &group.id)
        .chain(apps.iter().map(|app| &app.id))
        .collect();
    let of_groups = groups.iter().map(|one| (&one.id, &one.dependencies));
    let all = of_groups.chain(apps.iter().map(|app| (&app.id, &app.dependencies)));
    let hints = all.filter_map(|(id, dependencies)| {
        let missing = dependencies.iter().find(|one| !ids.contains(one))?;
        let text = format!("{id} depends on {missing}, which does not exist");
        // A group has no page in the web UI, so attach the hint to its first app.
        let below = format!("{id}/");
        let is_own = |app: &&&App| app.id == *id || app.id.as_str().starts_with(&below);
        Some((apps.iter().find(is_own)?.id.clone(), text))
    });
    hints.take(HINTS_MAX).collect()
}

fn shared_ports(apps: &[&App]) -> Vec<(PathId, String)> {
    let mut owners: BTreeMap<(u16, bool), &App> = BTreeMap::new();
    let mut hints = Vec::new();
    for &app in apps {
        let mut shared = None;
        for key in app.listened_ports() {
            let owner = *owners.entry(key).or_insert(app);
            if !app.may_share_ports_with(owner) {
                shared = Some((&owner.id, key.0));
            }
        }
        if let Some((owner, port)) = shared {
            let id = &app.id;
            let text = format!(
                "{owner} and {id} have the same service port {port}: a load balancer serves only \
                 one of them there"
            );
            hints.push((id.clone(), text));
        }
    }
    hints
}
