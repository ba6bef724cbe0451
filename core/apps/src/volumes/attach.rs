//! Requests that attach volumes to an app, or detach them.

use super::kept::Keeping;
use super::stray::{Stray, StrayState};
use super::{Apps, DAY, Order, Turn, Volumes, of_app, volume_error};
use crate::api::{Error, Retention, VolumeState};
use crate::definition::{App, Definition, PathId, Version};
use crate::service::{Detached, Past};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;
use tepui_core::resources::Scalar;

/// Returns the sizes of a stray's volumes, in the order in which `app` defines them. A stray is a
/// reservation that an agent offers, but for which no definition is stored. Returns `None` unless
/// it has exactly the volumes of `app`, so this also checks that the app can use it.
fn sizes_for(key: &str, stray: &Stray, app: &App) -> Option<Vec<Scalar>> {
    let wanted = app.persistent_volumes();
    if wanted.len() != stray.volumes.len() {
        return None;
    }
    let mut sizes = Vec::new();
    for (index, (path, _)) in wanted.iter().enumerate() {
        let id = format!("{key}.{index}");
        let mut volumes = stray.volumes.iter();
        let found =
            volumes.find(|volume| volume.persistence_id == id && volume.container_path == *path)?;
        sizes.push(found.size);
    }
    Some(sizes)
}

impl Volumes {
    /// Returns the app definition with which the unattached volume `key` can be attached again. A
    /// kept volume has the version that was stored with it. A stray (a volume that was found on an
    /// agent) has none, so it gets the app's current definition if the role and the paths match.
    /// Fails with a message for users otherwise.
    fn definition_of_unattached(
        &self,
        key: &str,
        apps: Apps<'_>,
    ) -> Result<Arc<Definition>, Error> {
        let missing = || volume_error(format!("{key} is not a kept, replaced or spare volume."));
        if let Some(kept) = self.kept.get(key).filter(|kept| kept.agent.is_some()) {
            return apps
                .catalog
                .archive
                .get(kept.owner.id(), kept.version)
                .ok_or_else(missing);
        }
        let stray = self.strays.get(key);
        let stray = stray.filter(|stray| stray.state != StrayState::Abandoned);
        let stray = stray.ok_or_else(missing)?;
        let id = PathId::of_volume(key).ok_or_else(missing)?;
        let name = id.shown();
        let paths: Vec<&str> = stray
            .volumes
            .iter()
            .map(|volume| &*volume.container_path)
            .collect();
        let needs = format!("the role {} and the volumes {paths:?}", stray.role);
        let Some(definition) = apps.catalog.app(&id) else {
            return Err(volume_error(format!(
                "The definition of {name} is not stored. Run it first, with {needs}, and then \
                 undelete {key}."
            )));
        };
        let app = &definition.app;
        if apps.role_of(Some(app)) != stray.role || sizes_for(key, stray, app).is_none() {
            let message =
                format!("{name} cannot use {key}: it needs {needs}, in their original order.");
            return Err(volume_error(message));
        }
        Ok(Arc::clone(definition))
    }

    /// Validates a request to attach the unattached `volumes` to their app, in place of the
    /// attached volumes `replace`. All must suit the same app, which must not end up with more
    /// volumes than it can use. Returns the newest of the definitions that the volumes belonged to,
    /// from which a removed app is created again.
    pub fn check_attach(
        &self,
        volumes: &BTreeSet<Arc<str>>,
        replace: &BTreeSet<Arc<str>>,
        apps: Apps<'_>,
    ) -> Result<Arc<Definition>, Error> {
        let mut definitions = Vec::new();
        for key in volumes {
            definitions.push(self.definition_of_unattached(key, apps)?);
        }
        let newest = definitions
            .iter()
            .max_by_key(|definition| definition.version)
            .ok_or_else(|| volume_error("Name at least one volume.".into()))?;
        let id = &newest.app.id;
        let name = id.shown();
        let app = &apps.catalog.app(id).unwrap_or(newest).app;
        let suits = |definition: &Arc<Definition>| {
            (&definition.app.id, definition.app.has_group_role) == (id, app.has_group_role)
                && app.can_use_volumes_of(&definition.app)
        };
        if !definitions.iter().all(suits) {
            let message =
                format!("All volumes must have the app, role, paths and types of {name}.");
            return Err(volume_error(message));
        }
        let mut earlier = definitions.iter();
        if let Some(problem) = earlier.find_map(|one| app.uncovered_mount(&one.app)) {
            return Err(volume_error(format!("{name}: {}", problem.message)));
        }
        if id.is_named_volume() && volumes.len() > 1 {
            let message = format!("{name} is one volume: name one copy of it.");
            return Err(volume_error(message));
        }
        let attached = apps.attached_keys(id);
        if let Some(key) = replace.difference(&attached).next() {
            return Err(volume_error(format!("{key} is not a volume of {name}.")));
        }
        let limit = attached.len().max(app.most_instances() as usize);
        // Reject the request if it would leave the app with surplus volumes, because it would be
        // unclear which of them its instances should use.
        if !attached.is_empty() && attached.len() - replace.len() + volumes.len() > limit {
            let message = format!("{name} has volumes for its instances: name those to replace.");
            return Err(volume_error(message));
        }
        Ok(Arc::clone(newest))
    }

    /// Applies [`crate::Change::Attach`]: detaches the volumes `replace` from their app and keeps
    /// them, and attaches `volumes` instead. This may also resolve a *dispute*, in which the app
    /// waits for a user to choose between copies of its data.
    ///
    /// The new volumes inherit the replaced ones' positions in the order of use, so that no
    /// instance starts on a volume that a scale-down had left idle.
    ///
    /// Without `has_same_data`, the replaced volumes may have newer data than their replacements.
    /// They then do not expire.
    pub(super) fn swap_volumes(
        &mut self,
        volumes: &BTreeSet<Arc<str>>,
        replace: &BTreeSet<Arc<str>>,
        has_same_data: bool,
        turn: &mut Turn<'_>,
    ) {
        let is_spare = |key| {
            self.kept
                .get(key)
                .is_some_and(|kept| kept.state == VolumeState::Spare)
        };
        // A spare is a copy of the app's current volume, so attaching one does not resolve a
        // dispute.
        let resolves_dispute = !volumes.iter().any(is_spare);
        let id = volumes.first().and_then(|key| PathId::of_volume(key));
        // During a dispute, the replaced volume may have the data of another instance, so it must
        // not expire.
        let is_disputed = id.as_ref().is_some_and(|id| self.dispute_of(id).is_some());
        let otherwise = if has_same_data && !is_disputed {
            Retention::Timed
        } else {
            Retention::Indefinite
        };
        // A user who follows a warning chooses between both volumes, and needs no further warning.
        let is_warned_of = |key| {
            self.kept.get(key).is_some_and(|kept| {
                kept.is_undecided || matches!(kept.retention, Retention::Returned(_))
            })
        };
        let is_decision = (is_disputed && resolves_dispute) || volumes.iter().any(is_warned_of);
        let is_undecided = !has_same_data && !is_decision;
        let inherited = self.inherited_numbers(volumes, replace, turn.apps());
        for key in replace {
            let retention = self.retention_without_app(key, otherwise, turn.apps());
            self.replace_volume(key, retention, is_undecided, turn);
        }
        // Sort volumes by the time at which a scale-down stopped their task, latest first. Volumes
        // without such a time come before all others.
        let in_order_of_use = |keys: &BTreeSet<Arc<str>>| {
            let mut ordered = BTreeSet::new();
            for key in keys {
                if let Some(kept) = self.kept.get(key) {
                    ordered.insert((kept.past.stopped_at.map(Reverse), Arc::clone(key)));
                }
            }
            ordered
        };
        let incoming = in_order_of_use(volumes);
        let outgoing = in_order_of_use(replace);
        for ((_, key), (rank, _)) in incoming.into_iter().zip(outgoing) {
            if let Some(kept) = self.kept.get_mut(&key) {
                kept.past.stopped_at = rank.map(|Reverse(at)| at);
            }
        }
        for key in volumes {
            let number = inherited
                .get(key)
                .copied()
                .or(self.number_of_volume(key, turn.apps()));
            self.attach_as(key, number, turn);
        }
        // An unused volume has no attached copy that `replace` could name.
        if let Some(id) = id.as_ref().filter(|id| id.is_named_volume())
            && let Some(key) = self.unused_record(id).map(|(key, _)| Arc::clone(key))
        {
            self.replace_unused(&key, false, !is_decision, turn);
        }
        if resolves_dispute && let Some(id) = id {
            self.end_disputes_if_decided(&id, turn);
        }
    }

    /// The number of the instance that an attached volume belongs to, or that a kept one had.
    pub(super) fn number_of_volume(&self, key: &str, apps: Apps<'_>) -> Option<u32> {
        match self.kept.get(key) {
            Some(kept) => kept.number,
            None => apps.user_of(key)?.number_of(key),
        }
    }

    /// Assigns the numbers of the volumes `replace` to `volumes`. A volume that had one of those
    /// numbers gets it back, and the others get the lowest remaining ones.
    fn inherited_numbers(
        &self,
        volumes: &BTreeSet<Arc<str>>,
        replace: &BTreeSet<Arc<str>>,
        apps: Apps<'_>,
    ) -> BTreeMap<Arc<str>, u32> {
        let numbers = replace
            .iter()
            .filter_map(|key| self.number_of_volume(key, apps));
        let mut vacant: BTreeSet<u32> = numbers.collect();
        let mut inherited = BTreeMap::new();
        let mut others = Vec::new();
        for key in volumes {
            if let Some(number) = self.number_of_volume(key, apps)
                && vacant.remove(&number)
            {
                inherited.insert(Arc::clone(key), number);
            } else {
                others.push(Arc::clone(key));
            }
        }
        inherited.extend(others.into_iter().zip(vacant));
        inherited
    }

    /// Unblocks an app that waits for a user to choose between copies of its data, once the user
    /// has attached a volume for every instance. The remaining ("disputed") volumes are then kept
    /// indefinitely.
    ///
    /// An app is blocked for as long as it has a disputed volume. A *kept* volume is not attached
    /// to an app, but has a stored definition. A *stray* was found on an agent, and has none. Both
    /// kinds can be disputed.
    fn end_disputes_if_decided(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let apps = turn.apps();
        let instances = apps
            .catalog
            .app(id)
            .map_or(0, |definition| definition.app.most_instances());
        // Do not end the disputes while some instances lack a volume, or while the app is suspended
        // (zero instances), because it is then unknown how many volumes the app needs.
        if instances == 0 || turn.apps().attached_keys(id).len() < instances as usize {
            return;
        }
        let kept =
            of_app(&self.kept, id).filter(|(_, volume)| volume.retention == Retention::Disputed);
        let strays = of_app(&self.strays, id).filter(|(_, stray)| stray.is_disputed());
        let disputed = kept.map(|(key, _)| key).chain(strays.map(|(key, _)| key));
        for key in disputed.cloned().collect::<Vec<_>>() {
            self.keep_indefinitely(&key, turn);
        }
    }

    /// Keeps an unattached volume until a user wipes or undeletes it, without blocking its app. The
    /// volume is either a kept one or a stray, so only one of the two updates applies.
    fn keep_indefinitely(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        if let Some(kept) = self.kept.get_mut(key) {
            kept.is_undecided = false;
            if kept.owner.volume().is_some() {
                // An unused volume that a user has decided against does not return by itself.
                kept.state = VolumeState::Replaced;
            }
        }
        self.set_retention(key, Retention::Indefinite, turn);
        if let Some(mut stray) = self.strays.get(key).cloned() {
            stray.state = StrayState::SetAside;
            self.put_stray(key, stray, turn);
        }
    }

    /// Returns the retention for a volume that is being detached: `Lost` if its agent is absent,
    /// and `otherwise` if not. Users cannot inspect a volume on an absent agent, so it must not
    /// expire.
    fn retention_without_app(&self, key: &str, otherwise: Retention, apps: Apps<'_>) -> Retention {
        let home = self.recorded_agent_id(key, apps);
        match home.and_then(|agent_id| self.hosts.absence(agent_id)) {
            Some(_) => Retention::Lost,
            None => otherwise,
        }
    }

    /// Takes a volume away from its app without deleting the data: kills the task on it, detaches
    /// it, and keeps it in the state `Replaced`. `retention` says whether it expires. Does nothing
    /// if the app was removed or the volume is not attached.
    pub(super) fn detach_as_replaced(
        &mut self,
        key: &Arc<str>,
        retention: Retention,
        turn: &mut Turn<'_>,
    ) {
        self.replace_volume(key, retention, false, turn);
    }

    /// How long a volume of this app is kept after it was replaced by an exact copy. `None` if it
    /// does not expire.
    pub fn time_for_copied(&self, id: &PathId, apps: Apps<'_>) -> Option<Duration> {
        let time = apps.config.keep_volumes.max(DAY);
        self.dispute_of(id).is_none().then_some(time)
    }

    /// Like [`Self::detach_as_replaced`]. With `is_undecided`, a warning asks users to decide about
    /// the volume.
    fn replace_volume(
        &mut self,
        key: &Arc<str>,
        retention: Retention,
        is_undecided: bool,
        turn: &mut Turn<'_>,
    ) {
        let definition =
            PathId::of_volume(key).and_then(|id| turn.apps().catalog.app(&id).cloned());
        let Some(definition) = definition else {
            return;
        };
        if turn.apps().attached_agent(key).is_none() {
            return;
        }
        turn.order(Order::KillTaskOn(&definition.app.id, key));
        let keeping = Keeping {
            state: VolumeState::Replaced,
            since: Version(turn.now.wall),
            time: turn.apps().config.keep_volumes.max(DAY),
            retention,
            is_undecided,
        };
        self.keep(key, &definition, keeping, turn);
    }

    /// Attaches an unattached volume to the app that its key names, so that a task is launched on
    /// its data. The volume is either a stray (found on an agent, without a stored definition) or
    /// kept (detached earlier). Does nothing if the app does not exist.
    pub(super) fn attach(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        let number = self.number_of_volume(key, turn.apps());
        self.attach_as(key, number, turn);
    }

    /// Like [`Self::attach`], for the instance with this number if that has no volume.
    fn attach_as(&mut self, key: &Arc<str>, number: Option<u32>, turn: &mut Turn<'_>) {
        let definition =
            PathId::of_volume(key).and_then(|id| turn.apps().catalog.app(&id).cloned());
        let Some(definition) = definition else {
            return;
        };
        let detached = if let Some(stray) = self.remove_stray(key, turn) {
            let past = Past {
                stopped_at: None,
                sizes: sizes_for(key, &stray, &definition.app).unwrap_or_default(),
                has_volumes: true,
                is_blank: false,
                requested_at: None,
            };
            Detached {
                agent: stray.agent,
                is_confirmed: true,
                past,
            }
        } else if let Some(agent) = self.kept.get(key).and_then(|kept| kept.agent.clone())
            && let created_with = self.definition_of_unattached(key, turn.apps())
            && let Some(mut kept) = self.remove_kept(key, turn)
        {
            if matches!(kept.retention, Retention::Unverified(_)) {
                // It may have been wiped since the backup, and must not be created again then.
                kept.past.requested_at = None;
            }
            // A spare has never had a task. Record which volumes it has, because the app may have
            // more of them by the time of the launch.
            if kept.past.sizes.is_empty()
                && let Ok(created_with) = created_with
            {
                for (_, space) in created_with.app.persistent_volumes() {
                    let size = u32::try_from(space.size_mib).unwrap_or(u32::MAX);
                    kept.past.sizes.push(Scalar::from_units(size));
                }
            }
            Detached {
                agent,
                is_confirmed: kept.is_confirmed,
                past: kept.past,
            }
        } else {
            return;
        };
        turn.order(Order::Attach {
            app: &definition.app,
            key,
            detached,
            number,
        });
    }

    /// Refuses to set aside a volume that is unknown, is a spare, or has a reachable task.
    pub fn check_set_aside(&self, key: &Arc<str>, apps: Apps<'_>) -> Result<(), Error> {
        let missing = || Error::NoVolume(key.as_ref().into());
        let id = PathId::of_volume(key).ok_or_else(missing)?;
        if id.is_named_volume() {
            apps.check_set_aside(&id, key)?;
        }
        if apps.attached_keys(&id).contains(key) {
            if let Some(task) = apps.services[&id].task_on(key)
                && task.unreachable_since.is_none()
            {
                let name = id.shown();
                let message = format!("{} uses this volume: scale {name} down first.", task.id);
                return Err(volume_error(message));
            }
            return Ok(());
        }
        let state = self.kept.get(key).map(|kept| kept.state);
        if state == Some(VolumeState::Spare) {
            let message = format!("{key} is a spare volume: attach it or wipe it.");
            return Err(volume_error(message));
        }
        let stray = self.strays.get(key).map(|stray| stray.state);
        if state.is_none() && matches!(stray, None | Some(StrayState::Abandoned)) {
            return Err(missing());
        }
        Ok(())
    }

    /// Handles [`crate::Request::SetAside`]: keeps the volume indefinitely, and lets its app
    /// continue without it. The volume may be attached or unattached.
    pub(super) fn set_aside(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) -> Result<(), Error> {
        self.check_set_aside(key, turn.apps())?;
        let id = PathId::of_volume(key).expect("it was checked");
        if turn.apps().attached_keys(&id).contains(key) {
            let retention = self.retention_without_app(key, Retention::Indefinite, turn.apps());
            self.detach_as_replaced(key, retention, turn);
        } else {
            self.keep_indefinitely(key, turn);
        }
        // Forget which agents are known to have copies of this volume, so that a clone of its host
        // may now provide it.
        self.hosts.forget_copies(key, turn.step);
        Ok(())
    }
}
