//! What an app or a named volume is left with when a user recovers, deletes or sets aside some of
//! its volumes.

use crate::api::{
    AgentReport, Error, Presence, RefusalReason, ReplacedVolume, Successor, VolumeCondition,
    VolumeCopy, VolumeEffect,
};
use crate::definition::PathId;
use crate::procedures::place;
use crate::scheduler::Services;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use tepui_core::ids::AgentId;

/// All volumes of one app, or all copies of one named volume.
pub(super) struct Copies<'a> {
    services: &'a Services,
    owner: &'a PathId,
    all: BTreeMap<Arc<str>, VolumeCopy>,
}

/// If the agent is absent: its state, in words that can follow "is".
fn absence(id: &AgentId, agents: &[AgentReport]) -> Option<String> {
    match agents.iter().find(|report| report.agent.id == *id) {
        Some(report) if report.presence == Presence::Absent => Some(report.state.clone()),
        Some(_) => None,
        None => Some("no longer in the cluster".into()),
    }
}

impl Services {
    /// The agents that [`crate::VolumeChange::TakeBack`] must describe for this owner.
    #[must_use]
    pub fn agents_to_recover(&self, owner: &PathId) -> BTreeSet<AgentId> {
        let copies = self.copies_of(owner);
        // An agent's state only matters if a volume is replaced.
        if copies.attached().next().is_none() {
            return BTreeSet::new();
        }
        copies.all.into_values().map(|one| one.agent_id).collect()
    }

    pub(super) fn copies_of<'a>(&'a self, owner: &'a PathId) -> Copies<'a> {
        let mut all = Vec::new();
        for view in self.volumes() {
            if view.definition.app.id == *owner {
                all.push(VolumeCopy {
                    condition: view.condition(),
                    place: (view.agent.as_deref()).map_or_else(|| view.agent_id.to_string(), place),
                    number: view
                        .number
                        .filter(|_| view.definition.app.naming.has_identity),
                    kept_since: view.kept.map(|(since, _)| since),
                    has_task: view.task_id.is_some(),
                    agent_id: view.agent_id,
                    key: view.key,
                });
            }
        }
        for stray in self
            .strays()
            .into_iter()
            .filter(|one| one.owner.id() == owner)
        {
            all.push(VolumeCopy {
                condition: stray.condition(),
                agent_id: stray.agent.id.clone(),
                place: place(&stray.agent),
                number: None,
                kept_since: Some(stray.since),
                has_task: false,
                key: stray.key,
            });
        }
        let mut all = BTreeMap::from_iter(all.into_iter().map(|one| (Arc::clone(&one.key), one)));
        if owner.is_named_volume()
            && self.catalog.app(owner).is_none()
            && let Some(site) = self.volumes.unused_site(owner, self.apps_for_volumes())
            && let Some(copy) = all.get_mut(&site.key)
        {
            copy.condition = VolumeCondition::Unused;
        }
        Copies {
            services: self,
            owner,
            all,
        }
    }
}

impl Copies<'_> {
    fn find(&self, key: &str) -> Result<&VolumeCopy, Error> {
        let missing = || Error::NoVolume(crate::plain_text(key));
        self.all.get(key).ok_or_else(missing)
    }

    fn attached(&self) -> impl Iterator<Item = &VolumeCopy> {
        self.all.values().filter(|one| one.condition.is_attached())
    }

    /// How many instances the owner's definition asks for.
    fn instances(&self) -> usize {
        let definition = self.services.catalog.app(self.owner);
        definition.map_or(0, |one| one.app.instances as usize)
    }

    /// Whether an instance of the app has no volume.
    fn lacks_volume(&self) -> bool {
        !self.owner.is_named_volume() && self.attached().count() < self.instances()
    }

    pub(super) fn has_unknown(&self, keys: &BTreeSet<Arc<str>>) -> bool {
        let mut copies = keys.iter().filter_map(|key| self.all.get(key));
        copies.any(|one| one.condition == VolumeCondition::Unknown)
    }

    pub(super) fn plan_deletion(
        &self,
        keys: &BTreeSet<Arc<str>>,
    ) -> Result<Vec<VolumeEffect>, Error> {
        let mut effects = Vec::new();
        for key in keys {
            effects.push(VolumeEffect::Delete(self.find(key)?.clone()));
        }
        effects.extend(self.successor(keys).map(VolumeEffect::Continue));
        if self.owner.is_named_volume() && self.all.len() > keys.len() {
            effects.push(VolumeEffect::KeepOtherCopies);
        }
        Ok(effects)
    }

    pub(super) fn plan_setting_aside(&self, key: &Arc<str>) -> Result<Vec<VolumeEffect>, Error> {
        let mut effects = vec![VolumeEffect::SetAside(self.find(key)?.clone())];
        let keys = BTreeSet::from([Arc::clone(key)]);
        effects.extend(self.successor(&keys).map(VolumeEffect::Continue));
        Ok(effects)
    }

    /// The data that takes the place of the volumes `removed`. `None` if no task would use them.
    fn successor(&self, removed: &BTreeSet<Arc<str>>) -> Option<Successor> {
        let (leaving, staying): (Vec<_>, Vec<_>) =
            self.attached().partition(|one| removed.contains(&one.key));
        if leaving.is_empty() {
            let is_awaited = self.has_unknown(removed) && self.lacks_volume();
            return is_awaited.then_some(Successor::EmptyOnceDecided);
        }
        let used = staying.iter().filter(|one| one.has_task).count();
        Some(if used > 0 && used >= self.instances() {
            Successor::NotNeeded
        } else if used < staying.len() {
            Successor::IdleOrEmpty
        } else {
            Successor::Empty
        })
    }

    pub(super) fn plan_take_back(
        &self,
        keys: &BTreeSet<Arc<str>>,
        named: &BTreeSet<Arc<str>>,
        agents: &[AgentReport],
    ) -> Result<Vec<VolumeEffect>, Error> {
        let taken = keys.iter().map(|key| self.find(key));
        let taken = taken.collect::<Result<Vec<_>, _>>()?;
        let is_unknown = self.has_unknown(keys);
        let replaced = self.choose_replaced(&taken, named, is_unknown)?;
        if replaced.iter().any(|one| one.has_task) {
            for copy in &taken {
                self.require_agent(copy, agents)?;
            }
        }
        let recovered = taken
            .iter()
            .map(|one| VolumeEffect::Recover((*one).clone()));
        let mut effects = Vec::from_iter(recovered);
        if let ([new], [old]) = (&taken[..], &replaced[..])
            && let Some((from, to)) = new.number.zip(old.number)
            && from != to
        {
            effects.push(VolumeEffect::Renumber { from, to });
        }
        let is_numbered = self.all.values().any(|one| one.number.is_some());
        let lacks_number = taken.iter().any(|one| one.number.is_none());
        if is_numbered && lacks_number && replaced.is_empty() {
            effects.push(VolumeEffect::AssignNumber);
        }
        // A suspended app resumes on its first volume.
        let has_surplus = self.attached().count() > self.instances().max(1);
        for old in replaced {
            let agent = self.services.apps_for_volumes().attached_agent(&old.key);
            effects.push(VolumeEffect::Replace(ReplacedVolume {
                key: Arc::clone(&old.key),
                agent: Arc::clone(agent.expect("the volume is attached")),
                has_task: old.has_task,
                absence: absence(&old.agent_id, agents),
                // It may have newer data than its replacement.
                kept_for: None,
                may_be_reclaimed: false,
            }));
            if has_surplus && !old.has_task {
                effects.push(VolumeEffect::MayStayIdle(Arc::clone(&old.key)));
            }
        }
        let mut others = self.all.values().filter(|one| !keys.contains(&one.key));
        if others.any(|one| one.condition == VolumeCondition::Unused) {
            effects.push(VolumeEffect::ReplaceUnused);
        }
        Ok(effects)
    }

    /// The attached volumes that `taken` replace. `named` are those that the user has chosen.
    fn choose_replaced(
        &self,
        taken: &[&VolumeCopy],
        named: &BTreeSet<Arc<str>>,
        is_unknown: bool,
    ) -> Result<Vec<&VolumeCopy>, Error> {
        let name = self.owner.shown();
        let mut attached = Vec::from_iter(self.attached());
        if !named.is_empty() {
            let is_attached = |key: &Arc<str>| attached.iter().any(|one| one.key == *key);
            if let Some(key) = named.iter().find(|key| !is_attached(key)) {
                let key = crate::plain_text(key);
                let message = format!("{key} is not attached to an instance of {name}");
                return Err(Error::Refused(RefusalReason::Unfit, message));
            }
            attached.retain(|one| named.contains(&one.key));
        } else if is_unknown && self.lacks_volume() {
            // The attached volumes may belong to the app's other instances.
            attached.clear();
        } else if taken.iter().all(|one| one.number.is_some()) {
            attached.retain(|old| taken.iter().any(|one| one.number == old.number));
        } else if attached.len() > taken.len() {
            let message = format!(
                "{name} has several volumes: choose with `tepui volumes undelete ID --replace ID`. \
                 `tepui volumes` lists them"
            );
            return Err(Error::Refused(RefusalReason::Ambiguous, message));
        }
        Ok(attached)
    }

    /// Refuses to stop a running task for a volume on which no task could start.
    fn require_agent(&self, copy: &VolumeCopy, agents: &[AgentReport]) -> Result<(), Error> {
        let Some(state) = absence(&copy.agent_id, agents) else {
            return Ok(());
        };
        let VolumeCopy { key, place, .. } = copy;
        let name = self.owner.shown();
        let message = match self.owner.is_named_volume() {
            true => format!(
                "that copy is on {place}, which is {state}, so the apps that mount {name} would \
                 stop. Bring that host back, or scale them to 0 first"
            ),
            false => format!(
                "{key} is on {place}, which is {state}, so {name} would stop. Bring that host \
                 back, or scale {name} to 0 first"
            ),
        };
        Err(Error::Refused(RefusalReason::Unavailable, message))
    }
}
