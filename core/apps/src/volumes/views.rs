//! Lists volumes for users, and warns about those that need attention.

use super::hosts::is_same_host;
use super::stray::StrayState;
use super::{Apps, Volumes, of_app};
use crate::api::{DataWarning, Retention, StrayView, VolumeState, VolumeView};
use crate::definition::{Owner, PathId, Version};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::TaskId;
use tepui_core::time::Wall;

impl Volumes {
    /// See [`crate::Services::volumes`].
    pub fn volumes(&self, apps: Apps<'_>) -> Vec<VolumeView> {
        let hosts = &self.hosts;
        let mut views = Vec::new();
        for (id, service) in apps.services {
            for (key, agent) in service.reservations() {
                let task = service.task_on(key);
                let definition = task.map(|task| &task.definition).or(apps.catalog.app(id));
                views.extend(definition.map(|definition| VolumeView {
                    key: Arc::clone(key),
                    definition: Arc::clone(definition),
                    sizes: service.sizes_of(key).to_vec(),
                    number: service.number_of(key),
                    state: VolumeState::Attached,
                    agent_id: agent.id.clone(),
                    agent: Some(Arc::clone(agent)),
                    task_id: task_on(id, key, apps),
                    kept: None,
                    retention: Retention::Indefinite,
                    absence: hosts.absence(&agent.id),
                }));
            }
        }
        for (key, kept) in &self.kept {
            let definition = apps.catalog.archive.get(kept.owner.id(), kept.version);
            views.extend(definition.map(|definition| VolumeView {
                key: Arc::clone(key),
                definition,
                sizes: kept.past.sizes.clone(),
                number: kept.number,
                state: kept.state,
                agent_id: kept.agent_id.clone(),
                agent: kept.agent.clone(),
                task_id: task_on(kept.owner.id(), key, apps),
                kept: Some((kept.since.0, kept.until)),
                retention: kept.retention,
                absence: hosts.absence(&kept.agent_id),
            }));
        }
        views
    }

    /// See [`crate::Services::strays`].
    pub fn strays(&self) -> Vec<StrayView> {
        let mut views = Vec::new();
        for (key, stray) in &self.strays {
            if let Some(app) = PathId::of_volume(key)
                && stray.state != StrayState::Abandoned
            {
                views.push(StrayView {
                    key: Arc::clone(key),
                    owner: Owner::from(app),
                    agent: Arc::clone(&stray.agent),
                    role: stray.role.clone(),
                    volumes: stray.volumes.clone(),
                    since: stray.since,
                    is_disputed: stray.is_disputed(),
                });
            }
        }
        views
    }

    /// Lists all problems with volumes that need an operator's attention, critical ones first.
    pub fn data_warnings(&self, apps: Apps<'_>) -> Vec<DataWarning> {
        let mut warnings = Vec::new();
        for id in apps.services.keys() {
            warnings.extend(self.data_wait(id, apps));
            warnings.extend(Volumes::cannot_grow(id, apps));
        }
        let of_apps = warnings.iter().filter(|one| !one.app.is_named_volume());
        let waiting: BTreeSet<PathId> = of_apps.map(|warning| warning.app.clone()).collect();
        // Also check the apps with a volume that two agents offer (a duplicate), that has no stored
        // definition (a stray), or that is not attached (kept).
        let duplicates = self.hosts.duplicates().map(|(key, _)| key);
        let others = self.strays.keys().chain(duplicates);
        let mut ids: BTreeSet<PathId> = others.filter_map(|key| PathId::of_volume(key)).collect();
        ids.extend(self.kept.values().map(|kept| kept.owner.id().clone()));
        for app in &ids {
            // The loop above has reported the dispute of an app that waits.
            let conflicts = self.conflicts(app, apps).into_iter();
            let is_reported = waiting.contains(app) && self.dispute_of(app).is_some();
            warnings.extend(conflicts.skip(usize::from(is_reported)));
            warnings.extend(self.undecided(app));
        }
        let others = self.backup_warnings(apps);
        warnings.extend(others.filter(|one| !waiting.contains(&one.app)).cloned());
        warnings.sort_by_key(|warning| !warning.is_critical);
        warnings
    }

    /// Returns a warning if an app waits for its data.
    pub fn data_wait(&self, id: &PathId, apps: Apps<'_>) -> Option<DataWarning> {
        let restore_advice = |key: &str| self.restore_advice(id, key, apps);
        let service = apps.services.get(id)?;
        let own = service.data_wait(self, &restore_advice);
        own.or_else(|| self.wait_for_mounts(service, apps))
    }

    /// Returns the first warning about the volumes of an app, if it has persistent volumes. The
    /// warning says that several copies of the app's data exist, and is shown to users as part of
    /// the app's status.
    pub fn why_data_conflict(&self, id: &PathId, apps: Apps<'_>) -> Option<String> {
        if !apps.catalog.app(id)?.app.is_resident() {
            return None;
        }
        let first = self.conflicts(id, apps).into_iter().next();
        let first = first.or_else(|| Volumes::cannot_grow(id, apps));
        first.map(|warning| warning.text)
    }

    /// Returns non-critical warnings about an app's volumes: disputed ones, lost ones that have
    /// returned, and ones that two agents offer.
    ///
    /// A volume is *disputed* if it may have newer data than the attached ones, so that a user must
    /// choose. It is *lost* if the app continued without it while its agent was absent. `self.kept`
    /// contains unattached volumes.
    fn conflicts(&self, app: &PathId, apps: Apps<'_>) -> Vec<DataWarning> {
        let mut found = Vec::new();
        if let Some((since, mut text)) = self.dispute_of(app).and_then(|hold| hold.explain(app)) {
            if apps.catalog.app(app).is_none() {
                text.push_str(" The app does not exist: run its definition first.");
            }
            found.push((since, text));
        }
        for (key, kept) in of_app(&self.kept, app) {
            if let (Retention::Returned(at), Some(agent)) = (kept.retention, &kept.agent) {
                found.push((at, returned(key, &agent.hostname, Version(at))));
            }
        }
        found.extend(self.copies(app, apps));
        let warning = |(since, text)| DataWarning {
            app: app.clone(),
            is_critical: false,
            is_about_backups: false,
            is_note: false,
            since,
            text,
        };
        found.into_iter().map(warning).collect()
    }

    /// A warning for each replaced volume of an app that may have newer data than its replacement.
    fn undecided(&self, app: &PathId) -> Vec<DataWarning> {
        let mut warnings = Vec::new();
        for (key, kept) in of_app(&self.kept, app) {
            if kept.awaits_decision()
                && let Some(agent) = &kept.agent
            {
                warnings.push(DataWarning {
                    app: app.clone(),
                    is_critical: false,
                    is_about_backups: false,
                    is_note: true,
                    since: kept.since.0,
                    text: replaced(key, &agent.hostname, kept.since),
                });
            }
        }
        warnings
    }

    /// The first of the warnings about an app's replaced volumes.
    pub fn why_undecided(&self, id: &PathId) -> Option<String> {
        if self.kept.is_empty() {
            return None;
        }
        let first = self.undecided(id).into_iter().next();
        first.map(|warning| warning.text)
    }

    /// Explains why an app waits for its data, and names any copies that a user could choose.
    pub fn why_data_wait(&self, id: &PathId, apps: Apps<'_>) -> Option<String> {
        let mut texts = alloc::vec![self.data_wait(id, apps)?.text];
        texts.extend(self.copies(id, apps).into_iter().map(|(_, text)| text));
        Some(texts.join(" "))
    }

    /// The warnings about those volumes of an app that two agents offer.
    fn copies(&self, app: &PathId, apps: Apps<'_>) -> Vec<(Wall, String)> {
        let mut found = Vec::new();
        for (key, duplicate) in self.hosts.duplicates() {
            if PathId::of_volume(key).as_ref() == Some(app)
                && let Some(home) = self.agent_with(key, apps)
            {
                let other = &duplicate.agent.hostname;
                let text = match self.hosts.absence(&home.id) {
                    Some(_) => copied(key, &home.hostname, other),
                    None if is_same_host(home, &duplicate.agent) => rejoined(key, other),
                    None => duplicated(key, &home.hostname, other),
                };
                found.push((duplicate.since, text));
            }
        }
        found
    }
}

/// The task that uses the volume `key` of the app or named volume `id`, or one of those that do.
fn task_on(id: &PathId, key: &Arc<str>, apps: Apps<'_>) -> Option<TaskId> {
    if !id.is_named_volume() {
        return Some(apps.services.get(id)?.task_on(key)?.id.clone());
    }
    if !apps.is_mounted(id, key) {
        return None;
    }
    let name = id.shown();
    if let Some((task_id, _)) = apps.named.tasks(&name).next() {
        return Some(task_id.clone());
    }
    Some(
        apps.named
            .foreign_users(&name)?
            .tasks
            .first()?
            .task_id
            .clone(),
    )
}

/// The warning for a volume that may have newer data than its replacement.
fn replaced(key: &str, host: &str, at: Version) -> String {
    format!(
        "Its earlier volume on {host} was replaced at {at}, and may have data that the app lacks. \
         Delete it with `tepui volumes wipe {key}`, keep it unused with `tepui volumes set-aside \
         {key}`, or use it with `tepui volumes undelete {key}`."
    )
}

/// The warning for a lost volume whose host has returned.
fn returned(key: &str, host: &str, at: Version) -> String {
    format!(
        "Its earlier volume returned with {host} at {at}, and may have data that the app lacks. \
         Use it with `tepui volumes undelete {key}`, or keep it unused with `tepui volumes \
         set-aside {key}`."
    )
}

/// The warning for a volume that a second agent with the same address offers.
fn rejoined(key: &str, host: &str) -> String {
    format!(
        "Its volume {key} is on {host}, and a second agent with that name offers it too. If the \
         host has joined under a new id, the app uses it once the first agent is unreachable. If \
         it is a clone, stop its agent and give it an empty work directory."
    )
}

/// The warning for a volume that an agent on another host offers too.
fn duplicated(key: &str, home: &str, other: &str) -> String {
    format!(
        "Its volume {key} is on {home}, and a second agent on {other} offers it too. The app stays \
         with the first agent. If {other} is a clone, stop its agent and give it an empty work \
         directory. If the host has a new address, wait until the first agent is unreachable."
    )
}

/// The warning for a volume whose agent is absent, while a clone offers a copy.
fn copied(key: &str, home: &str, other: &str) -> String {
    format!(
        "Its volume {key} is on {home}, which is away. {other} offers a copy, which may be older. \
         To use that copy, scale the app to 0, and run `tepui volumes set-aside {key}`. When \
         `tepui volumes` shows it on {other}, run `tepui volumes undelete {key}`."
    )
}
