//! Notices the changes that void the plan of a procedure.

use super::record::{Record, SourceVolume};
use super::{View, place};
use crate::api::{Absence, VolumeSet};
use crate::definition::PathId;
use crate::service::VolumeHosts;
use alloc::format;
use alloc::string::String;
use alloc::string::ToString;
use tepui_core::ids::AgentId;
use tepui_core::procedure::Phase;

/// An absence from before the start is outdated, because the masters have reported the agent then.
/// A drained agent that has returned sends no offer that would end it.
fn has_left(agent_id: &AgentId, earlier: Option<Absence>, view: View<'_>) -> bool {
    let absence = view.volumes.absence(agent_id);
    absence.is_some() && absence != earlier
}

impl Record {
    /// Why the procedure cannot continue.
    pub(super) fn obstacle(&self, view: View<'_>) -> Option<String> {
        if self.has_swapped() {
            let mut pairs = self.pairs.iter();
            let detached = pairs.find(|pair| view.current_set(&pair.spare).is_none())?;
            return Some(format!("{} has lost the new volume", detached.owner));
        }
        for (app, config) in &self.versions {
            match view.apps.catalog.app(app) {
                None => return Some(format!("{} was destroyed meanwhile", app.shown())),
                Some(current) if current.last_config_change_at != *config => {
                    return Some(format!("{} was changed meanwhile", app.shown()));
                }
                Some(_) => {}
            }
        }
        // An app that was already removed at the start has no entry in `versions`.
        let is_checked = |app: &PathId| self.versions.iter().any(|(id, _)| id == app);
        let mut apps = self.apps.iter();
        if let Some(app) = apps.find(|app| !is_checked(app) && view.apps.catalog.app(app).is_some())
        {
            return Some(format!("{app} was created meanwhile"));
        }
        let mut sources = self.sources();
        (sources.find_map(|source| self.obstacle_at_source(source, view)))
            .or_else(|| self.obstacle_in_set(view))
            .or_else(|| self.obstacle_at_target(view))
    }

    fn obstacle_at_source(&self, source: &SourceVolume, view: View<'_>) -> Option<String> {
        let key = &source.key;
        let Some(VolumeSet { agent, .. }) = view.current_set(key) else {
            let owner = source.owner.to_string();
            return Some(format!("the volume {key} no longer belongs to {owner}"));
        };
        // A restore does not read the volume that it replaces.
        if !self.reads_sources() {
            return None;
        }
        if has_left(&agent.id, source.earlier_absence, view) || agent.id != source.agent.id {
            return Some(format!("{} has left the cluster", place(&source.agent)));
        }
        let has_started = self.common.phase == Phase::Copying && view.apps.has_task_on(key);
        has_started.then(|| format!("a task has started on the volume {key}"))
    }

    fn obstacle_in_set(&self, view: View<'_>) -> Option<String> {
        let attached = self.attached.as_ref()?;
        for id in &self.closed {
            if self.is_unused && !view.is_unused(id) {
                return Some(format!("the volume {} was defined meanwhile", id.shown()));
            }
            let mut users = view.apps_mounting(id).into_iter();
            if let Some(app) = users.find(|app| !self.apps.contains(app)) {
                return Some(format!("{app} has begun to mount {}", id.shown()));
            }
        }
        if let Some(conversion) = &self.conversion {
            let mut new = conversion.to.iter().map(|one| &one.id);
            if let Some(id) = new.find(|id| view.apps.catalog.app(id).is_some()) {
                return Some(format!("the volume {} was defined meanwhile", id.shown()));
            }
        }
        let has_changed = self.scope.attached(view) != *attached;
        has_changed.then(|| format!("the volumes of {} have changed", self.subject()))
    }

    fn obstacle_at_target(&self, view: View<'_>) -> Option<String> {
        let target = &self.target_name;
        for pair in &self.pairs {
            match view.volumes.agent_id_of_spare(&pair.spare) {
                None => return Some(format!("the volume {} was destroyed meanwhile", pair.spare)),
                Some(id) if *id != self.target => {
                    return Some(format!("{target} has joined under a new ID"));
                }
                Some(_) => {}
            }
        }
        if has_left(&self.target, self.target_absence, view) {
            return Some(format!("{target} has left the cluster"));
        }
        let drain = view.shared.evacuation_of(&self.target)?;
        Some(format!("the operation {drain} is draining {target}"))
    }
}
