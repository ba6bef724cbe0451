//! The orders of users that give volumes to an app, and take them away.

use super::kept::Keeping;
use super::stray::{Stray, StrayState};
use super::{DAY, Services, Turn, of_app, refusal};
use crate::api::{Error, KillCause, Retention, VolumeState};
use crate::definition::{App, Definition, PathId, Version};
use crate::service::{Detached, Past};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use tepui_core::resources::Scalar;

/// The sizes of a stray's volumes in the order of the app's, if it has exactly these volumes.
fn sizes_for(key: &str, stray: &Stray, app: &App) -> Option<Vec<Scalar>> {
    let wanted = app.persistent_volumes();
    if wanted.len() != stray.volumes.len() {
        return None;
    }
    let mut sizes = Vec::new();
    for (index, (path, _)) in wanted.iter().enumerate() {
        let id = format!("{key}.{index}");
        let mut volumes = stray.volumes.iter();
        let found = volumes.find(|one| one.persistence_id == id && one.container_path == *path)?;
        sizes.push(found.size);
    }
    Some(sizes)
}

impl Services {
    /// The definition that a volume without an app has had. For a stray, it is the current one.
    fn definition_of_unattached(&self, key: &str) -> Result<Arc<Definition>, Error> {
        let missing = || refusal(format!("{key} is not a kept, replaced or spare volume."));
        if let Some(kept) = self.kept.get(key).filter(|kept| kept.agent.is_some()) {
            return (self.catalog.archive.get(&kept.app, kept.version)).ok_or_else(missing);
        }
        let stray = self.data.strays.get(key);
        let stray = stray.filter(|stray| stray.state != StrayState::Abandoned);
        let (stray, id) = stray.zip(PathId::of_volume(key)).ok_or_else(missing)?;
        let paths: Vec<&str> = (stray.volumes.iter().map(|one| &*one.container_path)).collect();
        let needs = format!("the role {} and the volumes {paths:?}", stray.role);
        let Some(definition) = self.catalog.app(&id) else {
            return Err(refusal(format!(
                "The definition of {id} is not stored. Run it first, with {needs}, and then take \
                 {key} back."
            )));
        };
        let app = &definition.app;
        if self.role_of(Some(app)) != stray.role || sizes_for(key, stray, app).is_none() {
            let message = format!("{id} cannot use {key}: it needs {needs}, in their first order.");
            return Err(refusal(message));
        }
        Ok(Arc::clone(definition))
    }

    /// Checks [`crate::Change::Attach`]. Returns the definition that the volumes had.
    pub(in super::super) fn check_attach(
        &self,
        volumes: &BTreeSet<Arc<str>>,
        replace: &BTreeSet<Arc<str>>,
    ) -> Result<Arc<Definition>, Error> {
        let mut definitions = Vec::new();
        for key in volumes {
            definitions.push(self.definition_of_unattached(key)?);
        }
        let newest = definitions
            .iter()
            .max_by_key(|one| one.version)
            .ok_or_else(|| refusal("Name at least one volume.".into()))?;
        let id = &newest.app.id;
        let app = &self.catalog.app(id).unwrap_or(newest).app;
        let suits = |one: &Arc<Definition>| {
            (&one.app.id, one.app.has_group_role) == (id, app.has_group_role)
                && app.can_use_volumes_of(&one.app)
        };
        if !definitions.iter().all(suits) {
            let message = format!("All volumes must have the app, role, paths and types of {id}.");
            return Err(refusal(message));
        }
        let own = self.attached_keys(id);
        if let Some(key) = replace.difference(&own).next() {
            return Err(refusal(format!("{key} is not a volume of {id}.")));
        }
        let most = own.len().max(app.most_instances() as usize);
        // Otherwise it would be unclear which of the volumes the instances use.
        if !own.is_empty() && own.len() - replace.len() + volumes.len() > most {
            let message = format!("{id} has volumes for its instances: name those to replace.");
            return Err(refusal(message));
        }
        Ok(Arc::clone(newest))
    }

    /// The volumes of an app that exists.
    fn attached_keys(&self, id: &PathId) -> BTreeSet<Arc<str>> {
        let service = self.catalog.app(id).and(self.services.get(id));
        let own = service.iter().flat_map(|one| one.reservations());
        own.map(|(key, _)| Arc::clone(key)).collect()
    }

    /// Makes [`crate::Change::Attach`]. The new volumes take the places of the replaced ones in the
    /// order of use, so that no instance starts on a volume that was scaled away.
    pub(in super::super) fn exchange(
        &mut self,
        volumes: &BTreeSet<Arc<str>>,
        replace: &BTreeSet<Arc<str>>,
        turn: &mut Turn<'_>,
    ) {
        let is_spare =
            |key| (self.kept.get(key)).is_some_and(|one| one.state == VolumeState::Spare);
        // A move copies whatever the app has, so it says nothing about the disputed volumes.
        let is_choice = !volumes.iter().any(is_spare);
        let id = volumes.first().and_then(|key| PathId::of_volume(key));
        // During a dispute, the replaced volume may have the data of another instance.
        let otherwise = match id.as_ref().and_then(|id| self.dispute_of(id)) {
            Some(_) => Retention::Indefinite,
            None => Retention::Timed,
        };
        for key in replace {
            let retention = self.retention_without_app(key, otherwise);
            self.take_from_app(key, retention, turn);
        }
        let ranked = |keys: &BTreeSet<Arc<str>>| {
            let ranked = |key: &Arc<str>| {
                let stopped_at = self.kept.get(key)?.past.stopped_at;
                Some((stopped_at.map(Reverse), Arc::clone(key)))
            };
            BTreeSet::from_iter(keys.iter().filter_map(ranked))
        };
        for ((_, key), (place, _)) in ranked(volumes).into_iter().zip(ranked(replace)) {
            if let Some(kept) = self.kept.get_mut(&key) {
                kept.past.stopped_at = place.map(|Reverse(at)| at);
            }
        }
        volumes.iter().for_each(|key| self.attach(key, turn));
        if let Some(id) = id.filter(|_| is_choice) {
            self.end_disputes_if_decided(&id, turn);
        }
    }

    /// Once a user has given each instance a volume, the app's other volumes no longer stop it.
    fn end_disputes_if_decided(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let instances = self
            .catalog
            .app(id)
            .map_or(0, |one| one.app.most_instances());
        // A stopped app does not show how many volumes it needs.
        if instances == 0 || self.attached_keys(id).len() < instances as usize {
            return;
        }
        let kept = of_app(&self.kept, id).filter(|(_, one)| one.retention == Retention::Disputed);
        let strays = of_app(&self.data.strays, id).filter(|(_, one)| one.is_disputed());
        let disputed = kept.map(|(key, _)| key).chain(strays.map(|(key, _)| key));
        for key in disputed.cloned().collect::<Vec<_>>() {
            self.keep_indefinitely(&key, turn);
        }
    }

    fn keep_indefinitely(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        self.set_retention(key, Retention::Indefinite, turn);
        if let Some(mut stray) = self.data.strays.get(key).cloned() {
            stray.state = StrayState::SetAside;
            self.put_stray(key, stray, turn);
        }
    }

    /// No user could look at a volume while its agent is away, so such a volume does not expire.
    fn retention_without_app(&self, key: &str, otherwise: Retention) -> Retention {
        let home = self.home_of(key);
        match home.and_then(|agent_id| self.shared.hosts.absence(agent_id)) {
            Some(_) => Retention::Lost,
            None => otherwise,
        }
    }

    /// Takes a volume from an app that exists, kills its task, and keeps it as a replaced one.
    pub(super) fn take_from_app(
        &mut self,
        key: &Arc<str>,
        retention: Retention,
        turn: &mut Turn<'_>,
    ) {
        let definition = PathId::of_volume(key).and_then(|id| self.catalog.app(&id).cloned());
        let Some(definition) = definition.filter(|_| self.attached_agent(key).is_some()) else {
            return;
        };
        self.touch(&definition.app.id, turn, |service, cx| {
            let task_id = service.task_on(key)?.id.clone();
            service.kill(&task_id, KillCause::Requested, cx)
        });
        let keeping = Keeping {
            state: VolumeState::Replaced,
            since: Version(turn.now.wall),
            time: self.shared.config.keep_volumes.max(DAY),
            retention,
        };
        self.keep(key, &definition, keeping, turn);
    }

    /// Gives a volume to its app, if that exists.
    pub(in super::super) fn attach(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        let definition = PathId::of_volume(key).and_then(|id| self.catalog.app(&id).cloned());
        let Some(definition) = definition else {
            return;
        };
        let detached = if let Some(stray) = self.remove_stray(key, turn) {
            let past = Past {
                stopped_at: None,
                sizes: sizes_for(key, &stray, &definition.app).unwrap_or_default(),
                has_volumes: true,
            };
            Detached {
                agent: stray.agent,
                is_confirmed: true,
                past,
            }
        } else if let Some(agent) = self.kept.get(key).and_then(|kept| kept.agent.clone())
            && let Some(kept) = self.remove_kept(key, turn)
        {
            Detached {
                agent,
                is_confirmed: kept.is_confirmed,
                past: kept.past,
            }
        } else {
            return;
        };
        let id = &definition.app.id;
        self.touch(id, turn, |service, cx| service.attach(key, detached, cx));
    }

    /// Handles [`crate::Request::SetAside`].
    pub(in super::super) fn set_aside(
        &mut self,
        key: &Arc<str>,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        let missing = || Error::NoVolume(key.as_ref().into());
        let id = PathId::of_volume(key).ok_or_else(missing)?;
        if self.attached_keys(&id).contains(key) {
            if let Some(task) = self.services[&id].task_on(key)
                && task.unreachable_since.is_none()
            {
                let message = format!("{} uses this volume: scale {id} down first.", task.id);
                return Err(refusal(message));
            }
            let retention = self.retention_without_app(key, Retention::Indefinite);
            self.take_from_app(key, retention, turn);
            self.shared.hosts.forget_copies(key, turn.step);
            return Ok(());
        }
        let state = self.kept.get(key).map(|kept| kept.state);
        if state == Some(VolumeState::Spare) {
            let message = format!("{key} is a spare volume: attach it or wipe it.");
            return Err(refusal(message));
        }
        let stray = self.data.strays.get(key).map(|stray| stray.state);
        if state.is_none() && matches!(stray, None | Some(StrayState::Abandoned)) {
            return Err(missing());
        }
        self.keep_indefinitely(key, turn);
        self.shared.hosts.forget_copies(key, turn.step);
        Ok(())
    }
}
