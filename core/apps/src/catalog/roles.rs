//! Each top-level group has a role of the same name. Apps in the group may use it, and new apps
//! must if the group enforces it.

use super::{Draft, Proposal};
use crate::api::{GroupUpdate, Problem};
use crate::definition::{App, PathId};
use alloc::format;
use tepui_core::resources::Role;

fn is_top_level(group: &PathId) -> bool {
    group.parts().count() == 1
}

/// Returns the top-level group that contains an app; `None` for an app directly in the root.
fn top_of(app: &PathId) -> Option<PathId> {
    let mut parts = app.parts();
    let top = parts.next()?;
    // Require a second part in the id. The last part is the app's own name, so an app with only one
    // part is in no top-level group.
    parts.next()?;
    PathId::parse(top).ok()
}

impl Draft<'_> {
    /// Whether the group enforces its role before this request. For a new group, returns the
    /// default.
    fn enforced_before(&self, group: &PathId) -> bool {
        let by_default = self.config.new_groups_enforce_roles && is_top_level(group);
        let stored = self.catalog.groups.get(group);
        stored.map_or(by_default, |info| info.enforce_role)
    }

    pub(super) fn enforces_role(&self, group: &PathId) -> bool {
        let requested = self.enforced.get(group).copied();
        requested.unwrap_or_else(|| self.enforced_before(group))
    }

    /// Records the group's `enforceRole`, which only a top-level group may set. Call this before
    /// the group's members are added.
    pub(super) fn set_enforcement(&mut self, group: &GroupUpdate, place: &str) {
        match group.enforce_role {
            Some(true) if !is_top_level(&group.id) => {
                let message = "can only be set for a top-level group";
                self.report(Problem::new("/enforceRole", message), place);
            }
            Some(enforces) => {
                self.enforced.insert(group.id.clone(), enforces);
            }
            None => {}
        }
    }

    /// Decides whether an app runs in the role of its top-level group, which has the group's name,
    /// and sets [`App::has_group_role`]. The app does if it names that role, or if the group
    /// enforces it. In the latter case, an app that names another role is reported as a problem.
    pub(super) fn choose_role(&mut self, app: &mut App, place: &str) {
        app.has_group_role = false;
        let Some(top) = top_of(&app.id) else { return };
        let role = Role::new(&top.as_str()[1..]).ok();
        let Some(role) = role.filter(|role| *role != self.config.role) else {
            return;
        };
        // An app that existed before its group began to enforce a role keeps its own role.
        // Otherwise any change, even scaling, would change the app's role and so restart it.
        let before = self.catalog.app(&app.id);
        // `keeps_roles` is set when apps return to earlier versions, which keep their roles.
        let is_enforced = !self.keeps_roles && self.enforces_role(&top);
        if is_enforced && before.is_none_or(|before| before.app.has_group_role) {
            let given = app.role.replace(role.clone());
            if let Some(other) = given.filter(|given| *given != role) {
                let message = format!("got {other}, but the group {top} enforces the role {role}");
                self.report(Problem::new("/role", message), place);
            }
        }
        app.has_group_role = app.role == Some(role);
    }

    /// Whether the proposal changes which groups enforce their role, or lets an app opt into its
    /// group's role where that is not enforced. Roles have quotas and reservations, so the caller
    /// needs a special permission for that.
    pub(super) fn chooses_roles(&self, proposal: &Proposal) -> bool {
        let changes_group = proposal.groups.iter().any(|(id, info)| {
            // Treat a removed group as if it had the default setting, because it can be created
            // again with that default.
            let by_default = self.config.new_groups_enforce_roles && is_top_level(id);
            let after = info.as_ref().map_or(by_default, |info| info.enforce_role);
            after != self.enforced_before(id)
        });
        let has_group_role = |definition: &Option<alloc::sync::Arc<crate::Definition>>| {
            definition
                .as_ref()
                .is_some_and(|definition| definition.app.has_group_role)
        };
        let opts_into_role = proposal.apps.iter().any(|app| {
            let gains_role = has_group_role(&app.after) && !has_group_role(&app.before);
            gains_role && top_of(&app.id).is_some_and(|top| !self.enforces_role(&top))
        });
        changes_group || opts_into_role
    }
}
