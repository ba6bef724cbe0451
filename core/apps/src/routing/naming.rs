//! The rules for identities and aliases that depend on other apps, or on an app's volumes.

use super::{Apps, Routing};
use crate::api::AppDifference;
use crate::catalog::Proposal;
use crate::definition::{App, Naming, PathId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_network::{Zone, split_instance_name};

pub(super) struct Refusal<'a> {
    pub app: &'a PathId,
    /// The JSON path within the app.
    pub path: &'static str,
    pub why: String,
}

/// Whether the app gets DNS names that it did not have.
fn has_new_names(before: Option<&App>, after: &App) -> bool {
    let is_unchanged = |before: &App| before.network.is_cluster() && before.naming == after.naming;
    after.network.is_cluster() && !before.is_some_and(is_unchanged)
}

/// The apps of one zone by their full names, so that a request need not compare all pairs of them.
#[derive(Default)]
struct NameIndex<'a> {
    by_name: BTreeMap<String, Vec<&'a App>>,
    with_identity: BTreeMap<String, Vec<&'a App>>,
    /// The apps with a name such as `db-0.shop`, under `db.shop`.
    like_instances: BTreeMap<String, Vec<&'a App>>,
}

impl<'a> NameIndex<'a> {
    fn of(apps: impl Iterator<Item = &'a App>) -> NameIndex<'a> {
        let mut index = NameIndex::default();
        for app in apps {
            for name in app.full_names() {
                if let Some((owner, _)) = split_instance_name(&name) {
                    index.like_instances.entry(owner).or_default().push(app);
                }
                index.by_name.entry(name).or_default().push(app);
            }
            if app.naming.has_identity {
                let name = app.id.reversed();
                index.with_identity.entry(name).or_default().push(app);
            }
        }
        index
    }

    /// The apps that may share a name with `app`, including that app itself.
    fn rivals_of(&self, app: &App) -> impl Iterator<Item = &'a App> {
        let mut lists = Vec::new();
        for name in app.full_names() {
            lists.extend(self.by_name.get(&name));
            if let Some((owner, _)) = split_instance_name(&name) {
                lists.extend(self.with_identity.get(&owner));
            }
        }
        if app.naming.has_identity {
            lists.extend(self.like_instances.get(&app.id.reversed()));
        }
        lists.into_iter().flatten().copied()
    }
}

impl Routing {
    pub(super) fn naming_refusals<'a>(
        &self,
        proposal: &'a Proposal,
        apps: Apps<'_>,
    ) -> Vec<Refusal<'a>> {
        let changed: BTreeMap<&PathId, &AppDifference> =
            proposal.apps.iter().map(|app| (&app.id, app)).collect();
        let mut refusals = Vec::new();
        let mut indexes = BTreeMap::new();
        for difference in &proposal.apps {
            let Some(after) = &difference.after else {
                continue;
            };
            let before = difference.before.as_ref().map(|before| &*before.app);
            let app = &difference.id;
            if has_new_names(before, &after.app)
                && let Some(why) = self.name_conflict(&after.app, &changed, &mut indexes, apps)
            {
                let has_aliases = !after.app.naming.aliases.is_empty();
                let path = if has_aliases { "/aliases" } else { "/id" };
                refusals.push(Refusal { app, path, why });
            }
            if let Some(why) = identity_conflict(before, &after.app, apps) {
                let path = "/stableIdentity";
                refusals.push(Refusal { app, path, why });
            }
        }
        refusals
    }

    fn name_conflict<'a>(
        &'a self,
        app: &App,
        changed: &BTreeMap<&PathId, &'a AppDifference>,
        indexes: &mut BTreeMap<Zone, NameIndex<'a>>,
        apps: Apps<'a>,
    ) -> Option<String> {
        let zone = Zone::of_app(app.id.as_str());
        let latest = |id: &PathId| -> Option<&'a App> {
            let other = match changed.get(id) {
                Some(difference) => &*difference.after.as_ref()?.app,
                None => &*apps.catalog.app(id)?.app,
            };
            let is_rival = other.network.is_cluster() && Zone::of_app(id.as_str()) == zone;
            is_rival.then_some(other)
        };
        let conflict = |other: &App| {
            if other.id == app.id {
                return None;
            }
            let name = app.name_shared_with(other)?;
            Some(format!(
                "The name {name} would also lead to {}. Names must be unique within a top-level \
                 group: change an alias or an id.",
                other.id
            ))
        };
        if app.naming == Naming::default() {
            // Most apps are like this, and must not cost a search of their whole group. A conflict
            // with new names in the same request is found from the other side.
            let named = self.network.view().apps_named(&app.id.reversed());
            let ids = named.filter_map(|id| PathId::parse(id).ok());
            return ids.filter_map(|id| latest(&id)).find_map(conflict);
        }
        let group = PathId::parse(zone.as_str()).ok()?;
        let index = indexes.entry(zone.clone()).or_insert_with(|| {
            let mut ids = BTreeSet::from_iter(apps.catalog.apps(&group).map(|one| &one.app.id));
            let is_inside = |id: &&PathId| id.as_str().starts_with(group.as_str());
            ids.extend(changed.keys().copied().filter(is_inside));
            NameIndex::of(ids.into_iter().filter_map(latest))
        });
        index.rivals_of(app).find_map(conflict)
    }
}

fn identity_conflict(before: Option<&App>, app: &App, apps: Apps<'_>) -> Option<String> {
    let is_gained = app.naming.has_identity && !before?.naming.has_identity;
    if !is_gained {
        return None;
    }
    let least = apps.services.get(&app.id)?.instances_for_identity();
    (app.most_instances() < least).then(|| {
        format!(
            "An instance could start on other data than before, because the app has had more \
             instances. Set instances to at least {least}, and scale down afterwards."
        )
    })
}
