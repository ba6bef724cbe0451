//! Gives the framework the roles of the top-level groups whose apps use them.
//!
//! The driver always subscribes with the scheduler's own role, and the others are added by
//! `UPDATE_FRAMEWORK`. Tasks keep their roles in between, and quotas keep counting them.

use super::Services;
use crate::Writes;
use crate::api::Error;
use crate::catalog::Proposal;
use crate::definition::{App, PathId};
use crate::keys::ROLES;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::message::scheduler::Call;
use tepui_core::resources::Role;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{with_other_regions, with_roles};

const ROLES_MAX: usize = 1_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Roles {
    /// Each role, and whether it has ever had volumes. A role with volumes outlives its group,
    /// because reservations can only be released through offers to their role.
    all: BTreeMap<Role, bool>,
    /// Whether the master's list of the framework's roles differs from `all`.
    is_outdated: bool,
}

fn apps_after(proposal: &Proposal) -> impl Iterator<Item = &App> {
    let afters = proposal.members().filter_map(|app| app.after.as_ref());
    afters.map(|definition| &*definition.app)
}

impl Roles {
    pub fn restore(entries: &Entries) -> Result<Roles, DecodeError> {
        let all = entries.get(ROLES).map(|bytes| wire::decode(bytes));
        Ok(Roles {
            all: all.transpose()?.unwrap_or_default(),
            is_outdated: false,
        })
    }

    /// Adds the entry with all group roles to `writes`, if there are any; see
    /// [`Services::entries`].
    pub fn store_all(&self, writes: &mut Writes) {
        if !self.all.is_empty() {
            writes.put(ROLES.into(), wire::encode(&self.all));
        }
    }

    /// Schedules the group roles to be sent to the master. Call this after each subscription, which
    /// contains only the scheduler's own role, and does not accept other regions.
    pub fn announce(&mut self, has_region: bool) {
        self.is_outdated = has_region || !self.all.is_empty();
    }

    /// Formats the group roles as text, for [`Services::lasting_state`].
    pub fn lasting_state(&self) -> String {
        format!("{:?}", self.all)
    }

    pub fn have_volumes(&self) -> bool {
        self.all.values().any(|has_volumes| *has_volumes)
    }

    /// Rejects a proposal that would exceed the limit on group roles. Each top-level group can have
    /// a Mesos role of its own, which the scheduler must store and subscribe to. The limit bounds
    /// the size of that list.
    pub fn check(&self, proposal: &Proposal) -> Result<(), Error> {
        let roles = apps_after(proposal).filter_map(App::group_role);
        let new: BTreeSet<_> = roles.filter(|role| !self.all.contains_key(*role)).collect();
        if self.all.len() + new.len() > ROLES_MAX {
            let message = format!("At most {ROLES_MAX} groups can have roles of their own.");
            return Err(Error::invalid("/role", message));
        }
        Ok(())
    }
}

impl Services {
    /// Adds the group roles that the proposal's apps use, and drops roles whose groups are gone and
    /// that never had volumes. Call this after the proposal was committed. A group role is the
    /// Mesos role of a top-level group, and the scheduler receives offers only for the listed
    /// roles. A role with volumes stays, because its reservations can only be released through
    /// offers to it.
    pub(super) fn update_roles(&mut self, proposal: &Proposal, step: &mut Writes) {
        let all = &mut self.roles.all;
        let mut has_changed = false;
        for app in apps_after(proposal) {
            if let Some(role) = app.group_role() {
                let before = all.get(role).copied();
                let has_volumes = before == Some(true) || app.is_resident();
                all.insert(role.clone(), has_volumes);
                has_changed |= before != Some(has_volumes);
            }
        }
        if !proposal.groups_before.is_empty() {
            let count = all.len();
            let exists = |role: &Role| {
                PathId::parse(role.as_str()).is_ok_and(|id| self.catalog.has_group(&id))
            };
            all.retain(|role, has_volumes| *has_volumes || exists(role));
            has_changed |= all.len() < count;
        }
        if has_changed {
            step.put(ROLES.into(), wire::encode(all));
            self.roles.is_outdated = true;
        }
    }

    /// The roles that apps have or can get because of their groups.
    #[must_use]
    pub fn roles_of_groups(&self) -> BTreeSet<Role> {
        let enforcing = self.catalog.enforcing_groups();
        let roles = enforcing.filter_map(|id| Role::new(id.parts().next()?).ok());
        roles.chain(self.group_roles().cloned()).collect()
    }

    /// Returns the stored group roles, without the scheduler's own role. That can be among them if
    /// `--mesos_role` was changed.
    fn group_roles(&self) -> impl Iterator<Item = &Role> {
        let roles = self.roles.all.keys();
        roles.filter(|role| **role != self.shared.config.role)
    }

    /// Sends `UPDATE_FRAMEWORK` if the framework's roles have changed, so that the master makes
    /// offers to the roles of top-level groups too. Call this before `Pool::settle`.
    pub(super) fn update_framework(&mut self, calls: &mut Vec<Call>) {
        let is_outdated = core::mem::take(&mut self.roles.is_outdated);
        if !is_outdated || self.framework_id.is_none() {
            return;
        }
        let Some(info) = &self.shared.config.framework else {
            return;
        };
        let roles: Vec<Role> = self.group_roles().cloned().collect();
        let mut framework = with_roles(info, &roles);
        if self.shared.pool.has_region() {
            framework = with_other_regions(&framework);
        }
        framework.id.clone_from(&self.framework_id);
        // Suppress offers for all roles at first. Waking the offer pool below then revives the
        // roles that need offers.
        calls.push(Call::UpdateFramework {
            suppressed_roles: framework.roles.clone(),
            framework: Arc::new(framework),
        });
        self.shared.pool.wake();
    }

    /// Replaces the request for offers (`REVIVE`) in `calls`, if there is one, by calls that revive
    /// only the roles that need offers: the roles of waiting apps, the roles with volumes, and the
    /// scheduler's own role. The master offers an agent to one role at a time, so each unneeded
    /// role would delay the needed offers by one round.
    pub(super) fn revive_by_role(&self, calls: &mut Vec<Call>) {
        let shared = &self.shared;
        if self.roles.all.is_empty() || shared.config.framework.is_none() {
            return;
        }
        let Some(at) = calls
            .iter()
            .position(|call| matches!(call, Call::Revive { .. }))
        else {
            return;
        };
        let waiting = shared
            .queue
            .iter()
            .filter_map(|(_, id)| self.services.get(id));
        let apps = waiting.filter_map(|service| service.refill_version().or(service.active()));
        let mut wanted: BTreeSet<_> = apps
            .filter_map(|definition| definition.app.group_role())
            .collect();
        wanted.retain(|role| self.roles.all.contains_key(*role));
        let with_volumes = self
            .roles
            .all
            .iter()
            .filter(|(_, has_volumes)| **has_volumes);
        wanted.extend(
            with_volumes
                .map(|(role, _)| role)
                .chain([&shared.config.role]),
        );
        // Suppress all roles without naming them: the driver would repeat named roles in its next
        // subscription, which lacks the group roles. Revive each role in its own call, because the
        // master may have rejected the update that added it.
        let suppress = Call::Suppress { roles: Vec::new() };
        let revive = |role: &Role| Call::Revive {
            roles: vec![role.clone()],
        };
        calls.splice(
            at..=at,
            [suppress].into_iter().chain(wanted.into_iter().map(revive)),
        );
    }
}
