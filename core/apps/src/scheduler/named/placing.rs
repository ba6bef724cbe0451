//! Chooses the agent for new named volumes.
//!
//! The choice is final until a user moves the set, so the agent must suit all apps of the set, and
//! have capacity for all their instances besides those that other sets have yet to start there.

mod outlook;

use super::{Services, Turn};
use crate::catalog::Layout;
use crate::definition::{Definition, PathId};
use crate::service::{Gate, NetworkAccess, Service, named_needs, needs};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::resources::Scalar;
use tepui_core::time::Now;
use tepui_workload::{Agent, Census, Demand, Needs, Placement, Reason};

/// The maximum number of agents whose offers are examined for an explanation.
const EXAMINED_MAX: usize = 10_000;
/// The number of ports that a host can have.
const PORTS_MAX: usize = 1 << 16;

/// The new volumes of one set, and what their agent must offer.
struct NewVolumes {
    ids: Vec<PathId>,
    /// Empty if other volumes of the set have decided the agent.
    apps: Vec<Arc<Definition>>,
    census: Census,
    excluded: BTreeSet<AgentId>,
    /// Another volume of the set, whose agent may still change.
    awaited: Option<String>,
}

fn add_times(sum: &mut Scalar, amount: Scalar, count: usize) {
    let product = Scalar::from_milli(amount.milli().saturating_mul(count as i64));
    *sum = sum.saturating_add(product.unwrap_or(Scalar::from_units(u32::MAX)));
}

impl Services {
    fn new_volumes_beside(&self, id: &PathId) -> NewVolumes {
        let named = &self.shared.named;
        let set = Layout::new(&self.catalog, &[]).set_of(&id.shown());
        let mut new = NewVolumes {
            ids: Vec::new(),
            apps: Vec::new(),
            census: Census::default(),
            excluded: BTreeSet::new(),
            awaited: None,
        };
        for name in &set.volumes {
            let id = PathId::of_volume_name(name);
            new.ids
                .extend(id.filter(|id| named.unplaced.contains_key(id)));
            let gate = named.statuses().get(name).map(|status| &status.gate);
            if matches!(gate, Some(Gate::Held(_) | Gate::Undecided)) {
                new.awaited = Some(name.clone());
            }
        }
        if let Some(site) = set.volumes.iter().find_map(|name| named.site(name)) {
            new.census.pin(Some(site.agent.id.clone()));
            return new;
        }
        let mut constraints = Vec::new();
        for definition in set.apps.into_values() {
            constraints.extend_from_slice(&definition.app.constraints);
            new.excluded
                .extend(self.routing.excluded_agents(&definition.app));
            new.apps.push(Arc::clone(definition));
        }
        constraints.sort();
        constraints.dedup();
        new.census = Census::new(&constraints);
        new
    }

    /// How many instances of an app have no task on this agent.
    fn instances_to_start(&self, definition: &Definition, on: Option<&AgentId>) -> usize {
        let service = self.services.get(&definition.app.id).into_iter();
        let tasks = service.flat_map(|service| service.tasks().all().values());
        let there = tasks.filter(|task| Some(&task.agent.id) == on).count();
        (definition.app.instances as usize).saturating_sub(there)
    }

    /// What the volumes and all instances of their apps need, less the tasks that run `on` there.
    fn total_needs(&self, new: &NewVolumes, on: Option<&AgentId>) -> Needs {
        let config = &self.shared.config;
        let mut total = Needs::default();
        for volume in new.ids.iter().filter_map(|id| self.catalog.app(id)) {
            let own = named_needs(volume, config);
            let path = || volume.app.id.flat();
            let spaces = own.volumes.iter().map(|(_, space)| (path(), *space));
            total.volumes.extend(spaces);
            total.disk = total.disk.saturating_add(own.disk);
            total.role = own.role;
        }
        for definition in &new.apps {
            let count = self.instances_to_start(definition, on);
            let own = needs(definition, config);
            add_times(&mut total.cpus, own.cpus, count);
            add_times(&mut total.mem, own.mem, count);
            add_times(&mut total.disk, own.disk, count);
            let gpus = own.gpus.saturating_mul(count as u32);
            total.gpus = total.gpus.saturating_add(gpus);
            for port in own.ports {
                if count > 0 && port != 0 && !total.ports.contains(&port) {
                    total.ports.push(port);
                } else if port == 0 {
                    // Each instance takes another port. A longer list would fit no agent either.
                    let room = PORTS_MAX.saturating_sub(total.ports.len());
                    total.ports.extend(core::iter::repeat_n(0, count.min(room)));
                }
            }
        }
        total
    }

    /// Takes the resources of the instances that an app has yet to start out of the offers.
    fn set_capacity_aside(&mut self, definition: &Definition, on: &AgentId) -> Vec<Placement> {
        let count = self.instances_to_start(definition, Some(on));
        if count == 0 {
            return Vec::new();
        }
        let needs = needs(definition, &self.shared.config);
        let mut agents = BTreeMap::from([(on.clone(), count)]);
        let demand = Demand::new(&needs, count);
        self.shared.pool.place_on(&demand, &mut agents)
    }

    /// Chooses an agent, and leaves its resources in the offers.
    fn choose_agent(&mut self, new: &mut NewVolumes, now: Now) -> Option<Arc<Agent>> {
        // An app that already runs is replaced in place if no agent has capacity for a second copy.
        let services = new.apps.iter();
        let services = services.filter_map(|one| self.services.get(&one.app.id));
        let tasks = services.flat_map(|service| service.tasks().all().values());
        let used: BTreeSet<AgentId> = tasks.map(|task| task.agent.id.clone()).collect();
        for only in core::iter::once(None).chain(used.iter().map(Some)) {
            let needs = self.total_needs(new, only);
            let exclude = |agent: &Agent| {
                let is_other = only.is_some_and(|id| *id != agent.id);
                (is_other || new.excluded.contains(&agent.id))
                    .then_some(Reason::UnfulfilledConstraint)
            };
            let demand = Demand {
                exclude: &exclude,
                ..Demand::new(&needs, 1)
            };
            let waiting = self.shared.named.unplaced.get_mut(new.ids.first()?)?;
            let pool = &mut self.shared.pool;
            if let Some(placement) = pool.place(now, &demand, &mut new.census, waiting).pop() {
                let agent = Arc::clone(&placement.agent);
                pool.give_back(placement);
                return Some(agent);
            }
        }
        None
    }

    /// The apps whose volumes have an agent, each with that agent.
    fn apps_with_hosts(&self) -> Vec<(Arc<Definition>, AgentId)> {
        let mut bound = Vec::new();
        for id in self.catalog.apps_with_mounts() {
            if let Some(definition) = self.catalog.app(id)
                && let Some(host) = self.shared.named.host_of(&definition.app)
            {
                bound.push((Arc::clone(definition), host.id.clone()));
            }
        }
        bound
    }

    fn repeat_lost_creations(&mut self, turn: &mut Turn<'_>) {
        let defined = self.catalog.volumes(&PathId::root()).map(|one| &one.app.id);
        let is_new = |id: &&PathId| {
            self.services
                .get(*id)
                .is_some_and(Service::may_be_uncreated)
        };
        let ids = Vec::from_iter(defined.filter(is_new).cloned());
        for id in ids {
            let tasks = self.apps_for_volumes().mounting_tasks(&id.shown());
            let started = Vec::from_iter(tasks.filter(|one| one.started_at.is_some()).cloned());
            let has_changed = self.with_service(&id, turn, |service, cx| {
                service.confirm_creation(&started, cx) || service.repeat_lost_creation(cx)
            });
            if has_changed == Some(true) {
                self.touched.insert(id);
            }
        }
    }

    /// Requests the named volumes that have no agent yet, as far as the offers allow.
    pub(in crate::scheduler) fn place_named_volumes(&mut self, turn: &mut Turn<'_>) {
        self.repeat_lost_creations(turn);
        let mut unplaced: BTreeSet<PathId> = self.shared.named.unplaced.keys().cloned().collect();
        if unplaced.is_empty() {
            return;
        }
        let mut set_aside = Vec::new();
        for (definition, host) in &self.apps_with_hosts() {
            set_aside.extend(self.set_capacity_aside(definition, host));
        }
        while let Some(first) = unplaced.pop_first() {
            let mut new = self.new_volumes_beside(&first);
            for id in &new.ids {
                unplaced.remove(id);
            }
            if new.awaited.is_some() {
                continue;
            }
            if new.apps.is_empty() && new.census.pinned().is_some() {
                // There is no choice, and the capacity may have been set aside for these very apps.
                self.create_on_host_of_set(&new, turn);
            } else if let Some(agent) = self.choose_agent(&mut new, turn.now) {
                self.create_volumes(&new.ids, &agent, turn);
                for definition in &new.apps {
                    set_aside.extend(self.set_capacity_aside(definition, &agent.id));
                }
            }
        }
        for placement in set_aside {
            self.shared.pool.give_back(placement);
        }
    }

    fn create_on_host_of_set(&mut self, new: &NewVolumes, turn: &mut Turn<'_>) {
        let agent = new
            .census
            .pinned()
            .and_then(|id| self.shared.pool.agent(id));
        if let Some(agent) = agent.cloned() {
            self.create_volumes(&new.ids, &agent, turn);
        }
    }

    fn create_volumes(&mut self, ids: &[PathId], agent: &Arc<Agent>, turn: &mut Turn<'_>) {
        for id in ids {
            self.touch_service(id, turn, |service, cx| {
                service.create_named_volume(agent, cx);
            });
        }
    }

    /// Explains why a named volume has no agent. `None` if it does not wait for one.
    pub(super) fn explain_placement(&self, now: Now, id: &PathId) -> Option<String> {
        let waiting = self.shared.named.unplaced.get(id)?;
        let new = self.new_volumes_beside(id);
        if let Some(name) = &new.awaited {
            return Some(format!(
                "The volume goes to the host of {name}, which is not decided yet."
            ));
        }
        let needs = self.total_needs(&new, None);
        let exclude = |agent: &Agent| {
            let is_excluded = new.excluded.contains(&agent.id);
            is_excluded.then_some(Reason::UnfulfilledConstraint)
        };
        let demand = Demand {
            exclude: &exclude,
            ..Demand::new(&needs, 1)
        };
        let pool = &self.shared.pool;
        let explanation = pool.explain(now, &demand, &new.census, waiting, EXAMINED_MAX);
        let what = if new.apps.is_empty() {
            "The volume has no host yet."
        } else {
            "The volume needs one host that suits all its apps, and has capacity for all their \
             instances."
        };
        let mut text = format!("{what} {}", explanation.sentence);
        let mut others = self.apps_with_hosts().into_iter();
        if !new.apps.is_empty()
            && others.any(|(app, host)| self.instances_to_start(&app, Some(&host)) > 0)
        {
            text += " Some capacity is set aside for other apps, whose instances have yet to start \
                     beside their volumes.";
        }
        text += " A new volume only uses free capacity: it preempts no task, and reclaims no kept \
                 volume.";
        Some(text)
    }
}
