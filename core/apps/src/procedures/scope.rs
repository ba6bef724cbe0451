//! Which apps and volumes a procedure concerns, and where their data is.
//!
//! A named volume that has left its group's definition is *unused*. It has no attached volume, but
//! procedures treat the one that it would get back in the same way.

use super::View;
use crate::api::{Affected, VolumeSet, VolumeWork};
use crate::definition::{Definition, PathId};
use crate::service::Service;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_workload::Agent;

/// What a procedure needs for itself, and what its author needs permissions for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename = "ProcedureScope")]
pub struct Scope {
    /// The app, or all named volumes of the set. Also the volumes that a conversion creates.
    pub owners: Vec<PathId>,
    /// The apps of the set.
    pub mounting: Vec<PathId>,
}

impl Scope {
    pub fn of(work: &VolumeWork, view: View<'_>) -> Scope {
        let mut scope = Scope::default();
        let Some(subject) = work.app() else {
            return scope;
        };
        let mut owners = BTreeSet::from([subject.clone()]);
        if subject.is_named_volume() {
            let set = view.apps.set_of(&subject);
            owners.extend(set.volumes);
            scope.mounting.extend(set.apps);
        }
        if let VolumeWork::Convert { to, .. } = work {
            owners.extend(to.iter().map(|new| new.id.clone()));
        }
        scope.owners.extend(owners);
        scope
    }

    /// What the driver must check the author's permissions for.
    pub fn affected(self) -> Vec<Affected> {
        let mut affected = Vec::new();
        for id in self.owners {
            let effect = "replace or move the data";
            affected.push(Affected::Data { id, effect });
        }
        for id in self.mounting {
            affected.push(Affected::App {
                id,
                outlines: Vec::new(),
                certificates: Vec::new(),
            });
        }
        affected
    }

    pub(super) fn overlaps(&self, other: &Scope) -> bool {
        let mut own = self.owners.iter().chain(&self.mounting);
        own.any(|id| other.owners.contains(id) || other.mounting.contains(id))
    }

    pub(super) fn has_named_volumes(&self) -> bool {
        self.owners.iter().any(PathId::is_named_volume)
    }

    /// The keys of the owners' current volumes.
    pub(super) fn attached(&self, view: View<'_>) -> Vec<Arc<str>> {
        let volumes = self.owners.iter().flat_map(|id| view.current_volumes(id));
        volumes.map(|(key, _)| key).collect()
    }
}

impl View<'_> {
    pub(super) fn is_unused(self, id: &PathId) -> bool {
        id.is_named_volume() && self.apps.catalog.app(id).is_none()
    }

    /// The current definition, or the last one of an unused volume.
    pub fn definition(self, id: &PathId) -> Option<Arc<Definition>> {
        match self.is_unused(id) {
            true => self.volumes.unused_definition(id, self.apps),
            false => self.apps.catalog.app(id).cloned(),
        }
    }

    /// The keys and agents of the volumes on which tasks would start.
    pub(super) fn current_volumes(self, id: &PathId) -> Vec<(Arc<str>, Arc<Agent>)> {
        if self.is_unused(id) {
            let site = self.volumes.unused_site(id, self.apps);
            return site.map_or_else(Vec::new, |site| vec![(site.key, site.agent)]);
        }
        let service = self.apps.services.get(id).into_iter();
        let all = service.flat_map(Service::reservations);
        all.map(|(key, agent)| (Arc::clone(key), Arc::clone(agent)))
            .collect()
    }

    /// Identifies one of the [`Self::current_volumes`] to its agent. `None` for any other volume.
    pub(super) fn current_set(self, key: &Arc<str>) -> Option<VolumeSet> {
        let owner = PathId::of_volume(key)?;
        if !self.is_unused(&owner) {
            return self.apps.attached_set(key);
        }
        let site = self.volumes.unused_site(&owner, self.apps)?;
        (site.key == *key).then_some(VolumeSet {
            agent: site.agent,
            role: site.role,
            key: site.key,
            count: 1,
        })
    }

    /// The apps whose definitions or tasks mount a named volume.
    pub(super) fn apps_mounting(self, id: &PathId) -> BTreeSet<PathId> {
        let name = id.shown();
        let running = self.apps.named.tasks(&name).map(|(_, task)| &task.app);
        let all = self.apps.catalog.apps_mounting(&name).chain(running);
        all.cloned().collect()
    }
}
