//! Volumes that belong to no app for a while: those of removed apps, replaced ones, and spares.
//!
//! They hold only their disk space. A reservation moves between an app and this list in one step,
//! so it always has an owner.

use super::{Services, Turn};
use crate::api::{Error, KillCause, VolumeState, VolumeView};
use crate::catalog::Archive;
use crate::definition::{Definition, PathId, Version};
use crate::keys::{self, KEPT};
use crate::service::{Past, Shared, Timer, spare_needs};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, UpdateId};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Wall};
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{Agent, Fit, Needs};

/// For how long a spare is kept, and a replaced volume at least.
const DAY: Duration = Duration::from_secs(24 * 3600);
/// A new leader's clock may be far ahead, so it destroys no volume by age for this long.
const NEW_LEADER_WAITS: Duration = Duration::from_secs(3600);
const SPARES_MAX: usize = 1_000;

pub(super) type KeptVolumes = BTreeMap<Arc<str>, Kept>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Kept {
    app: PathId,
    /// The definition with its paths and sizes. It has a reference in the archive.
    version: Version,
    state: VolumeState,
    agent_id: AgentId,
    /// `None` until a spare was offered with its volumes.
    agent: Option<Arc<Agent>>,
    is_confirmed: bool,
    /// For a removal, its version.
    since: Version,
    until: Wall,
    past: Past,
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<Kept>(KEPT);
}

pub(super) fn restore(
    now: Now,
    entries: &Entries,
    archive: &mut Archive,
    shared: &mut Shared,
) -> Result<KeptVolumes, DecodeError> {
    let mut all = KeptVolumes::new();
    for (key, bytes) in keys::with_prefix(entries, KEPT) {
        let kept: Kept = wire::decode(bytes)?;
        // An earlier release has led meanwhile. It has destroyed the volume, and left this entry.
        if archive.get(&kept.app, kept.version).is_none() {
            continue;
        }
        archive.load(&kept.app, kept.version)?;
        archive.retain(&kept.app, kept.version);
        let left = Duration::from_millis(kept.until.0.saturating_sub(now.wall.0).max(0) as u64);
        let end = now.mono + left.max(NEW_LEADER_WAITS);
        shared.timers.set(Timer::Kept(key.into()), end);
        all.insert(key.into(), kept);
    }
    Ok(all)
}

fn refusal(message: alloc::string::String) -> Error {
    Error::invalid("/volumes", message)
}

impl Services {
    fn put_kept(&mut self, key: Arc<str>, kept: Kept, turn: &mut Turn<'_>) {
        turn.step.put(keys::key(KEPT, &key), wire::encode(&kept));
        self.kept.insert(key, kept);
    }

    fn add_kept(&mut self, key: Arc<str>, mut kept: Kept, time: Duration, turn: &mut Turn<'_>) {
        let millis = i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        kept.until = Wall(turn.now.wall.0.saturating_add(millis));
        self.catalog.archive.retain(&kept.app, kept.version);
        (self.shared.timers).set(Timer::Kept(Arc::clone(&key)), turn.now.mono + time);
        self.shared.sweep(turn.now);
        self.put_kept(key, kept, turn);
    }

    /// Unless an app takes the reservation in this step, it is destroyed when it is next offered.
    pub(super) fn remove_kept(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) -> Option<Kept> {
        let kept = self.kept.remove(key)?;
        turn.step.delete(keys::key(KEPT, key));
        (self.catalog.archive).release(&kept.app, kept.version, turn.step);
        self.shared.timers.cancel(&Timer::Kept(Arc::clone(key)));
        self.shared.sweep(turn.now);
        Some(kept)
    }

    /// Takes a reservation from its app, and keeps it.
    fn keep(
        &mut self,
        key: &Arc<str>,
        definition: &Definition,
        (state, since, time): (VolumeState, Version, Duration),
        turn: &mut Turn<'_>,
    ) {
        let id = &definition.app.id;
        let detached = self.touch(id, turn, |service, cx| service.detach(key, cx));
        let Some((agent, is_confirmed, past)) = detached.flatten() else {
            return;
        };
        let kept = Kept {
            app: id.clone(),
            version: definition.version,
            state,
            agent_id: agent.id.clone(),
            agent: Some(agent),
            is_confirmed,
            since,
            until: since.0,
            past,
        };
        self.add_kept(Arc::clone(key), kept, time, turn);
    }

    /// Keeps the volumes of an app that the change with the version `since` removes.
    pub(super) fn keep_all(&mut self, app: &Definition, since: Version, turn: &mut Turn<'_>) {
        let time = self.shared.config.keep_volumes;
        let service = self.services.get(&app.app.id).filter(|_| !time.is_zero());
        let keys = service.iter().flat_map(|one| one.reservations());
        for key in keys.map(|(key, _)| Arc::clone(key)).collect::<Vec<_>>() {
            self.keep(&key, app, (VolumeState::Kept, since, time), turn);
        }
    }

    /// The volumes that the change with this version has left behind.
    pub(super) fn kept_since(&self, version: Version) -> Vec<Arc<str>> {
        let all = self.kept.iter();
        let left = all.filter(|(_, one)| one.state == VolumeState::Kept && one.since == version);
        left.map(|(key, _)| Arc::clone(key)).collect()
    }

    /// Checks [`crate::Change::Attach`]. Returns the definition that the volumes had.
    pub(super) fn check_attach(
        &self,
        volumes: &BTreeSet<Arc<str>>,
        replace: &BTreeSet<Arc<str>>,
    ) -> Result<Arc<Definition>, Error> {
        let mut definitions = Vec::new();
        for key in volumes {
            let kept = self.kept.get(key).filter(|kept| kept.agent.is_some());
            let found = kept.and_then(|kept| self.catalog.archive.get(&kept.app, kept.version));
            let missing = || refusal(format!("{key} is not a kept, replaced or spare volume."));
            definitions.push(found.ok_or_else(missing)?);
        }
        let newest = definitions.iter().max_by_key(|one| one.version);
        let newest = newest.ok_or_else(|| refusal("Name at least one volume.".into()))?;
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
        let service = self.catalog.app(id).and(self.services.get(id));
        let own = service.iter().flat_map(|one| one.reservations());
        let own: BTreeSet<Arc<str>> = own.map(|(key, _)| Arc::clone(key)).collect();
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

    /// Makes [`crate::Change::Attach`]. The new volumes take the places of the replaced ones in the
    /// order of use, so that no instance starts on a volume that was scaled away.
    pub(super) fn exchange(
        &mut self,
        volumes: &BTreeSet<Arc<str>>,
        replace: &BTreeSet<Arc<str>>,
        turn: &mut Turn<'_>,
    ) {
        for key in replace {
            if let Some(id) = PathId::of_volume(key) {
                self.replace_volume(key, &id, turn);
            }
        }
        let ranked = |keys: &BTreeSet<Arc<str>>| {
            let ranked = |key: &Arc<str>| {
                Some((
                    self.kept.get(key)?.past.stopped_at.map(Reverse),
                    Arc::clone(key),
                ))
            };
            BTreeSet::from_iter(keys.iter().filter_map(ranked))
        };
        for ((_, key), (place, _)) in ranked(volumes).into_iter().zip(ranked(replace)) {
            if let Some(kept) = self.kept.get_mut(&key) {
                kept.past.stopped_at = place.map(|Reverse(at)| at);
            }
        }
        volumes.iter().for_each(|key| self.attach(key, turn));
    }

    fn replace_volume(&mut self, key: &Arc<str>, id: &PathId, turn: &mut Turn<'_>) {
        let Some(definition) = self.catalog.app(id).cloned() else {
            return;
        };
        self.touch(id, turn, |service, cx| {
            let task_id = service.task_on(key)?.id.clone();
            service.kill(&task_id, KillCause::Requested, cx)
        });
        let time = self.shared.config.keep_volumes.max(DAY);
        let how = (VolumeState::Replaced, Version(turn.now.wall), time);
        self.keep(key, &definition, how, turn);
    }

    /// Gives a kept volume to its app, if that exists.
    pub(super) fn attach(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        let kept = self.kept.get(key).cloned();
        let kept = kept.filter(|kept| self.catalog.app(&kept.app).is_some());
        if let Some(Kept {
            app,
            agent: Some(agent),
            is_confirmed,
            past,
            ..
        }) = kept
        {
            self.remove_kept(key, turn);
            self.touch(&app, turn, |one, cx| {
                one.attach(key, (agent, is_confirmed, past), cx);
            });
        }
    }

    pub(super) fn add_spare(
        &mut self,
        id: &PathId,
        agent_id: AgentId,
        turn: &mut Turn<'_>,
    ) -> Result<Arc<str>, Error> {
        let definition = self.catalog.app(id);
        let definition = definition.ok_or_else(|| Error::NoApp(id.clone()))?;
        if !definition.app.is_resident() {
            return Err(refusal(format!("{id} has no persistent volume.")));
        }
        let spares = self
            .kept
            .values()
            .filter(|one| one.state == VolumeState::Spare);
        if spares.count() >= SPARES_MAX {
            let message = format!("There are {SPARES_MAX} spare volumes: wipe some.");
            return Err(refusal(message));
        }
        let kept = Kept {
            app: id.clone(),
            version: definition.version,
            state: VolumeState::Spare,
            agent_id,
            agent: None,
            is_confirmed: false,
            since: Version(turn.now.wall),
            until: turn.now.wall,
            past: Past::default(),
        };
        let key = format!("{}.{}", id.flat(), UpdateId::draw(&mut self.shared.rng));
        self.add_kept(key.as_str().into(), kept, DAY, turn);
        Ok(key.into())
    }

    pub(super) fn wipe_volume(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) -> Result<(), Error> {
        if self.remove_kept(key, turn).is_some() {
            return Ok(());
        }
        let missing = || Error::NoVolume(key.as_ref().into());
        let id = PathId::of_volume(key).ok_or_else(missing)?;
        let service = self.services.get(&id);
        let service = service.filter(|one| one.reservations().any(|(own, _)| own == key));
        if let Some(task) = service.ok_or_else(missing)?.task_on(key) {
            let message = format!("{} uses this volume: scale {id} down first.", task.id);
            return Err(refusal(message));
        }
        self.touch(&id, turn, |service, cx| service.wipe(key, cx));
        Ok(())
    }

    /// Call this when a reservation is offered. Returns whether it is kept.
    pub(super) fn claim_kept(&mut self, key: &Arc<str>, on: &AgentId, turn: &mut Turn<'_>) -> bool {
        let Some(kept) = self.kept.get(key) else {
            return false;
        };
        let pool = &mut self.shared.pool;
        // Without a volume in the offer, a task is still ending on it, or it is being made.
        if pool.offers_volume(key, on) != Some(true) {
            return true;
        }
        let agent = pool.agent(on).cloned().or_else(|| kept.agent.clone());
        let is_made = kept.agent.is_some();
        // A spare with several volumes is complete only with all of them.
        let definition = self.catalog.archive.get(&kept.app, kept.version);
        let needs = match definition.filter(|_| !is_made) {
            Some(definition) => spare_needs(&definition, &self.shared.config),
            None => Needs::default(),
        };
        if is_made {
            pool.fit(turn.now, (key, on), &needs, None);
        } else if !pool.has_volumes(key, on, &needs) {
            return true;
        }
        // An agent that registers under a new id still has its volumes.
        if kept.agent != agent || !kept.is_confirmed {
            let (agent_id, is_confirmed) = (on.clone(), true);
            let kept = Kept {
                agent_id,
                agent,
                is_confirmed,
                ..kept.clone()
            };
            self.put_kept(Arc::clone(key), kept, turn);
        }
        true
    }

    /// Reserves and creates the spares whose agents have sent offers.
    pub(super) fn make_spares(&mut self, now: Now) {
        let Shared { pool, config, .. } = &mut self.shared;
        let mut is_waiting = false;
        for (key, kept) in self.kept.iter().filter(|(_, kept)| kept.agent.is_none()) {
            let Some(definition) = self.catalog.archive.get(&kept.app, kept.version) else {
                continue;
            };
            let (needs, on) = (spare_needs(&definition, config), &kept.agent_id);
            let fit = pool.fit(now, (key, on), &needs, config.principal.as_deref());
            is_waiting |= matches!(fit, Fit::Exact | Fit::Changed);
            if matches!(fit, Fit::Exact | Fit::Changed) {
                pool.reuse(key, on, &needs);
            }
        }
        if is_waiting {
            pool.wake_at(now.mono + Duration::from_secs(1));
        }
    }

    /// Destroys the oldest kept volumes on an agent where a waiting app lacks only their space.
    pub(super) fn give_way(&mut self, waiting: &[PathId], turn: &mut Turn<'_>) {
        let mut offered: Vec<(Version, Arc<str>, AgentId)> = Vec::new();
        for (key, on) in self.shared.pool.reservations() {
            // A spare is being filled, and may be the only copy.
            let kept = self
                .kept
                .get(&key)
                .filter(|one| one.state != VolumeState::Spare);
            offered.extend(kept.map(|kept| (kept.since, key, on)));
        }
        offered.sort();
        let mut agents: Vec<(AgentId, Vec<Arc<str>>)> = Vec::new();
        for (_, key, on) in offered {
            match agents.iter_mut().find(|(known, _)| *known == on) {
                Some((_, keys)) => keys.push(key),
                None => agents.push((on, alloc::vec![key])),
            }
        }
        for (on, keys) in agents {
            let Some(agent) = self.shared.pool.agent(&on).cloned() else {
                continue;
            };
            let mut ask = |id| self.with(id, turn, |one, cx| one.displaced(&agent, &keys, cx));
            let chosen = waiting.iter().find_map(|id| ask(id).flatten());
            for key in chosen.iter().flatten() {
                self.remove_kept(key, turn);
                self.shared.pool.release(key, &on);
            }
        }
    }

    pub(super) fn kept_references(&self) -> impl Iterator<Item = (&PathId, Version)> {
        self.kept.values().map(|kept| (&kept.app, kept.version))
    }

    /// All persistent volumes: first those of apps, ordered by app, and then the others.
    #[must_use]
    pub fn volumes(&self) -> Vec<VolumeView> {
        let mut views = Vec::new();
        for (id, service) in &self.services {
            for (key, agent) in service.reservations() {
                let task = service.task_on(key);
                let definition = task.map(|task| &task.definition).or(self.catalog.app(id));
                views.extend(definition.map(|definition| VolumeView {
                    key: Arc::clone(key),
                    definition: Arc::clone(definition),
                    sizes: service.sizes_of(key).to_vec(),
                    state: VolumeState::Attached,
                    agent_id: agent.id.clone(),
                    agent: Some(Arc::clone(agent)),
                    task_id: task.map(|task| task.id.clone()),
                    kept: None,
                }));
            }
        }
        for (key, kept) in &self.kept {
            let task = self
                .services
                .get(&kept.app)
                .and_then(|one| one.task_on(key));
            let definition = self.catalog.archive.get(&kept.app, kept.version);
            views.extend(definition.map(|definition| VolumeView {
                key: Arc::clone(key),
                definition,
                sizes: kept.past.sizes.clone(),
                state: kept.state,
                agent_id: kept.agent_id.clone(),
                agent: kept.agent.clone(),
                task_id: task.map(|task| task.id.clone()),
                kept: Some((kept.since.0, kept.until)),
            }));
        }
        views
    }
}
