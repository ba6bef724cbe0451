//! The rules for identities and aliases that depend on other apps, or on an app's volumes.

use super::Services;
use crate::api::AppDifference;
use crate::catalog::Proposal;
use crate::definition::{App, Naming, PathId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_network::Zone;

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

impl Services {
    pub(super) fn naming_refusals<'a>(&self, proposal: &'a Proposal) -> Vec<Refusal<'a>> {
        let changed: BTreeMap<&PathId, &AppDifference> =
            proposal.apps.iter().map(|app| (&app.id, app)).collect();
        let mut refusals = Vec::new();
        for difference in &proposal.apps {
            let Some(after) = &difference.after else {
                continue;
            };
            let before = difference.before.as_ref().map(|before| &*before.app);
            let app = &difference.id;
            if has_new_names(before, &after.app)
                && let Some(why) = self.name_conflict(&after.app, &changed)
            {
                let has_aliases = !after.app.naming.aliases.is_empty();
                let path = if has_aliases { "/aliases" } else { "/id" };
                refusals.push(Refusal { app, path, why });
            }
            if let Some(why) = self.identity_conflict(before, &after.app) {
                let path = "/stableIdentity";
                refusals.push(Refusal { app, path, why });
            }
        }
        refusals
    }

    fn name_conflict(
        &self,
        app: &App,
        changed: &BTreeMap<&PathId, &AppDifference>,
    ) -> Option<String> {
        let zone = Zone::of_app(app.id.as_str());
        let mut others = BTreeSet::new();
        if app.naming == Naming::default() {
            // Most apps are like this, and must not cost a search of their whole group. A conflict
            // with new names in the same request is found from the other side.
            let named = self.shared.network.view().apps_named(&app.id.reversed());
            others.extend(named.filter_map(|id| PathId::parse(id).ok()));
        } else {
            let group = PathId::parse(zone.as_str()).ok()?;
            others.extend(self.catalog.apps(&group).map(|other| other.app.id.clone()));
            others.extend(changed.keys().map(|id| (*id).clone()));
        }
        others.retain(|id| *id != app.id && Zone::of_app(id.as_str()) == zone);
        others.iter().find_map(|id| {
            let other = match changed.get(id) {
                Some(difference) => &difference.after.as_ref()?.app,
                None => &self.catalog.app(id)?.app,
            };
            if !other.network.is_cluster() {
                return None;
            }
            let name = app.name_shared_with(other)?;
            Some(format!(
                "The name {name} would also lead to {id}. Names must be unique within a top-level \
                 group: change an alias or an id."
            ))
        })
    }

    fn identity_conflict(&self, before: Option<&App>, app: &App) -> Option<String> {
        let is_gained = app.naming.has_identity && !before?.naming.has_identity;
        if is_gained
            && !self
                .services
                .get(&app.id)?
                .can_gain_identity(app.most_instances())
        {
            return Some(String::from(
                "An instance could start on other data than before, because the app has had more \
                 instances. Wipe its unused volumes, or raise instances to the previous value.",
            ));
        }
        None
    }
}
