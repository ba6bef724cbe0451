//! The agents of an export, with their free resources.

use crate::preemption::{Stoppable, join_groups, stoppable};
use crate::quota::Usage;
use crate::{Error, STEPS_DEFAULT, UsedNetworks};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::Cell;
use core::cmp::Reverse;
use tepui_apps::{PathId, Services, Task};
use tepui_core::allocator::Accepts;
use tepui_core::ids::{AgentId, FrameworkId, OfferId, TaskId};
use tepui_core::model::{MachineMode, Offer};
use tepui_core::resources::{Quantities, Resource, Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time};
use tepui_export::{AgentState, Export, Framework, plain};
use tepui_workload::{is_maintenance_due, reservation_key};

#[derive(Debug)]
pub struct Agents<'a> {
    pub export: &'a Export,
    /// All agents, ordered by id.
    pub all: Vec<Host<'a>>,
    /// The indices of the agents that send offers, sorted by free CPUs in descending order.
    pub by_free_cpus: Vec<usize>,
    /// Like `by_free_cpus`, by [`Host::free_without_yielding`]. Requires `has_stoppable`.
    pub by_cpus_without_yielding: Vec<usize>,
    /// The sum of [`Host::yielding`] over the agents that send offers.
    pub yielding: Quantities,
    /// Whether any agent has a task that may be preempted.
    pub has_stoppable: bool,
    /// The members of each group of stoppable tasks: the index of an agent, and an index into its
    /// [`Host::stoppable`].
    pub groups: BTreeMap<usize, Vec<(usize, usize)>>,
    /// The tasks of each group, stoppable or not, with the indices of their agents. The key is the
    /// index of the framework, and the id of the group.
    pub gangs: BTreeMap<(usize, u32), Vec<(usize, &'a tepui_export::Task)>>,
    /// The resources of the tasks that the master is stopping for claims, each with its agent.
    pub stopping: Vec<(usize, &'a Resources)>,
    /// How many agents are not marked unreachable. `unresponsive` counts how many of these agents
    /// do not respond.
    pub admitted: usize,
    pub unresponsive: usize,
    pub usage: Usage,
    /// Whether any agent has resources that are reserved for a role rather than for one instance.
    pub has_reservations: bool,
    pub networks: UsedNetworks,
    /// The keys of the volumes whose data is missing.
    pub missing_volumes: BTreeSet<Arc<str>>,
    /// The ids of the apps with a volume that their scheduler has not found yet.
    pub with_unknown_volumes: BTreeSet<PathId>,
    known_volumes: BTreeSet<Arc<str>>,
    /// The volumes on each agent, for each scheduler that spreads new ones.
    pub volume_counts: BTreeMap<FrameworkId, tepui_workload::VolumeCounts>,
    /// The remaining computation budget. See [`STEPS_DEFAULT`].
    pub steps: Cell<u64>,
    /// The random number generator that chooses ports.
    pub rng: Rng,
    /// For each instance of an app: the index of its agent, and the resources that the instance and
    /// its executor use.
    used: BTreeMap<FrameworkId, BTreeMap<TaskId, (usize, Resources)>>,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct Host<'a> {
    pub id: &'a AgentId,
    pub exported: &'a tepui_export::Agent,
    /// The agent, in the form that placement constraints are evaluated against.
    pub agent: Arc<tepui_workload::Agent>,
    pub total: Resources,
    pub free: Resources,
    /// The resources in use, each allocated to its role. The first entry is the anonymous load.
    pub used: Vec<Resources>,
    /// The tasks of frameworks that are not app schedulers, each with the index of its framework.
    pub foreign: Vec<(usize, &'a tepui_export::Task)>,
    /// The tasks that may be preempted. Where no claim is served, only the members of groups.
    pub stoppable: Vec<Stoppable<'a>>,
    /// The sum of `stoppable`; zero where no claim is served.
    pub preemptible: Quantities,
    /// The part of `preemptible` that no guarantee can protect.
    pub yielding: Quantities,
    /// The sum of `free` and `yielding`. Empty unless [`Agents::has_stoppable`] is set.
    pub free_without_yielding: Resources,
    /// Whether the master sends offers for this agent.
    pub is_open: bool,
    /// Whether the agent's tasks are being killed.
    pub is_draining: bool,
    /// Whether apps move their tasks away, because the agent's maintenance is due.
    pub is_evacuated: bool,
    /// Whether the master preempts nothing here, because the agent's maintenance is near.
    pub excludes_claims: bool,
    /// A template for the agent's offers, without a framework, a role or resources.
    blank: Offer,
}

impl<'a> Agents<'a> {
    pub fn of(export: &'a Export) -> Result<Agents<'a>, Error> {
        let all = export
            .agents
            .iter()
            .map(|(id, agent)| Host::of(export, id, agent));
        let states = export.agents.values().map(|agent| agent.state);
        let admitted = states.filter(|state| !matches!(state, AgentState::Unreachable(_)));
        let unresponsive = admitted.clone().filter(|one| *one == AgentState::Silent);
        let mut agents = Agents {
            export,
            all: all.collect::<Result<_, _>>()?,
            by_free_cpus: Vec::new(),
            by_cpus_without_yielding: Vec::new(),
            yielding: Quantities::ZERO,
            has_stoppable: false,
            groups: BTreeMap::new(),
            gangs: BTreeMap::new(),
            stopping: Vec::new(),
            admitted: admitted.count(),
            unresponsive: unresponsive.count(),
            usage: Usage::default(),
            has_reservations: false,
            networks: UsedNetworks::default(),
            missing_volumes: BTreeSet::new(),
            with_unknown_volumes: BTreeSet::new(),
            known_volumes: BTreeSet::new(),
            volume_counts: BTreeMap::new(),
            steps: Cell::new(STEPS_DEFAULT),
            rng: Rng::from_seed(0, "capacity"),
            used: BTreeMap::new(),
        };
        for (index, framework) in export.frameworks.iter().enumerate() {
            agents.add_framework(index, framework);
        }
        Ok(agents)
    }

    fn add_framework(&mut self, index: usize, framework: &'a Framework) {
        let mut executors = BTreeMap::new();
        for executor in &framework.executors {
            executors.insert((&executor.agent_id, &executor.id), &executor.resources);
        }
        let mut instances: BTreeMap<TaskId, (usize, Resources)> = BTreeMap::new();
        for task in &framework.tasks {
            let Some(agent) = self.index(&task.agent_id) else {
                continue;
            };
            if task.is_preempted {
                self.stopping.push((agent, &task.resources));
            }
            if framework.apps().is_none() {
                if let Some(group) = task.group {
                    let members = self.gangs.entry((index, group.id)).or_default();
                    members.push((agent, task));
                }
                self.all[agent].foreign.push((index, task));
                self.all[agent].used.push(task.resources.clone());
                continue;
            }
            let entry = instances.entry(Task::instance_of(&task.id));
            let (_, sum) = entry.or_insert((agent, Resources::EMPTY));
            add(sum, &task.resources);
            let executor = task.executor_id.as_ref();
            if let Some(more) = executor.and_then(|id| executors.remove(&(&task.agent_id, id))) {
                add(sum, more);
            }
        }
        for ((agent_id, _), resources) in executors {
            if let Some(agent) = self.index(agent_id) {
                self.all[agent].used.push(resources.clone());
            }
        }
        self.used
            .extend(framework.info.id.clone().map(|id| (id, instances)));
    }

    /// Frees the resources of an instance that is being killed. Call this before [`Self::sort`].
    pub fn release(&mut self, framework_id: &FrameworkId, task_id: &TaskId) {
        if let Some(instances) = self.used.get_mut(framework_id) {
            instances.remove(task_id);
        }
    }

    /// Adds the volumes that this scheduler already tracks to `known_volumes`, including strays and
    /// volumes that await deletion. Call this before [`Self::sort`].
    pub fn add_known_volumes(&mut self, services: &Services) {
        let known = &mut self.known_volumes;
        known.extend(services.volumes().into_iter().map(|one| one.key));
        known.extend(services.strays().into_iter().map(|one| one.key));
        known.extend(
            services
                .pending_deletions()
                .iter()
                .map(|one| Arc::clone(&one.key)),
        );
    }

    /// Computes the free resources of each agent and the usage of quotas, and sorts the agents by
    /// free CPUs.
    pub fn sort(&mut self) {
        let kept = self.all.iter().flat_map(|host| &host.exported.kept);
        let keys = kept
            .filter(|item| item.kind.volume().is_some())
            .filter_map(reservation_key);
        let unknown = keys.filter(|key| !self.known_volumes.contains(*key));
        self.with_unknown_volumes = unknown.filter_map(|key| PathId::of_volume(key)).collect();
        for (agent, resources) in self.used.values().flat_map(BTreeMap::values) {
            self.all[*agent].used.push(resources.clone());
        }
        for host in &mut self.all {
            if host.is_draining {
                host.used.clear();
            }
            for used in &host.used {
                subtract(&mut host.free, used);
            }
            // Assume that a procedure succeeds, and keep the capacity that its apps will need.
            if let Some(arriving) = self.export.procedures.arriving.get(host.id) {
                subtract(&mut host.free, &plain(arriving));
            }
        }
        let mut items = self.all.iter().flat_map(|host| &host.total);
        self.has_reservations =
            items.any(|one| one.kind.reserved_role().is_some() && reservation_key(one).is_none());
        self.usage = Usage::of(self.export, &self.all);
        let open = (0..self.all.len()).filter(|index| self.all[*index].is_open);
        self.by_free_cpus = open.collect();
        let cpus = |index: &usize| Reverse(self.all[*index].free.scalar("cpus"));
        self.by_free_cpus.sort_by_cached_key(cpus);
        if !self.export.operator.preemptible.is_empty() {
            self.add_stoppable();
        }
    }

    /// Whether these are tasks of an instance that is being killed. Its resources already count as
    /// free.
    fn is_ending(&self, one: &Stoppable<'_>) -> bool {
        let Some(id) = one.framework.apps().and(one.framework.info.id.as_ref()) else {
            return false;
        };
        let instance = Task::instance_of(&one.tasks[0].id);
        self.used_by(id, &instance).is_none()
    }

    fn add_to_its_host(&mut self, one: Stoppable<'a>) {
        let Some(agent) = self.index(&one.tasks[0].agent_id) else {
            return;
        };
        let host = &mut self.all[agent];
        if let Some(group) = &one.victim.group {
            let members = self.groups.entry(group.id).or_default();
            members.push((agent, host.stoppable.len()));
        }
        if host.is_open && !host.excludes_claims {
            host.preemptible.add(&one.victim.amounts);
            if self.export.always_yields(&one.victim.role) {
                host.yielding.add(&one.victim.amounts);
                self.yielding.add(&one.victim.amounts);
            }
            self.has_stoppable = true;
        } else if one.victim.group.is_none() {
            return;
        }
        host.stoppable.push(one);
    }

    fn add_stoppable(&mut self) {
        let export = self.export;
        let mut next_group = 0;
        for framework in &export.frameworks {
            let mut all = stoppable(export, framework);
            all.retain(|one| !self.is_ending(one));
            for one in join_groups(all, &mut next_group) {
                self.add_to_its_host(one);
            }
        }
        if !self.has_stoppable {
            return;
        }
        for host in &mut self.all {
            host.free_without_yielding = host.free.clone();
            add(&mut host.free_without_yielding, &plain(&host.yielding));
        }
        let mut agents = self.by_free_cpus.clone();
        let cpus = |index: &usize| Reverse(self.all[*index].free_without_yielding.scalar("cpus"));
        agents.sort_by_cached_key(cpus);
        self.by_cpus_without_yielding = agents;
    }

    pub fn index(&self, id: &AgentId) -> Option<usize> {
        self.all.binary_search_by(|host| host.id.cmp(id)).ok()
    }

    /// Returns the resources that a task uses, or `None` if the master does not list the task.
    pub fn used_by(&self, framework_id: &FrameworkId, task_id: &TaskId) -> Option<&Resources> {
        let (_, resources) = self.used.get(framework_id)?.get(task_id)?;
        Some(resources)
    }

    pub fn now(&self) -> Now {
        Now {
            mono: Time::ZERO,
            wall: self.export.taken_at,
        }
    }

    pub fn spend(&self, steps: u64) {
        self.steps.set(self.steps.get().saturating_sub(steps));
    }

    pub fn is_spent(&self) -> bool {
        self.steps.get() == 0
    }
}

impl<'a> Host<'a> {
    fn of(
        export: &Export,
        id: &'a AgentId,
        exported: &'a tepui_export::Agent,
    ) -> Result<Host<'a>, Error> {
        let info = &exported.info;
        let machine = export.operator.machine_of(&info.hostname, &info.ip);
        let machine = machine.map(|(_, machine)| machine);
        let is_down = machine.is_some_and(|machine| machine.mode == MachineMode::Down);
        let mark = export.operator.marks.get(id);
        let blank = Offer {
            id: OfferId::new("offer").expect("it is a valid id"),
            framework_id: FrameworkId::new("none").expect("it is a valid id"),
            agent_id: id.clone(),
            hostname: info.hostname.clone(),
            port: info.port,
            role: Role::any(),
            resources: Resources::EMPTY,
            attributes: info.attributes.clone(),
            domain: info.domain.clone(),
            executor_ids: Vec::new(),
            unavailability: machine.map(|machine| machine.unavailability),
        };
        let total = exported.total()?;
        Ok(Host {
            id,
            exported,
            agent: Arc::new(export.described(id, exported)),
            free: total.clone(),
            total,
            used: Vec::from([exported.load.clone()]),
            foreign: Vec::new(),
            stoppable: Vec::new(),
            preemptible: Quantities::ZERO,
            yielding: Quantities::ZERO,
            free_without_yielding: Resources::EMPTY,
            is_open: exported.state == AgentState::Connected && mark.is_none() && !is_down,
            is_draining: is_down || mark.is_some_and(|mark| mark.drain.is_some()),
            is_evacuated: machine
                .is_some_and(|one| is_maintenance_due(one.unavailability, export.taken_at)),
            excludes_claims: machine
                .is_some_and(|one| one.unavailability.excludes_claims(export.taken_at)),
            blank,
        })
    }

    /// Whether this agent's resources can be offered to a framework with the capabilities
    /// `accepts`. The framework must accept remote agents if this agent is remote, and GPUs if this
    /// agent has any.
    pub fn suits(&self, accepts: Accepts) -> bool {
        (accepts.remote || !self.agent.is_remote)
            && (accepts.gpus || self.total.scalar("gpus").is_zero())
    }

    pub fn offer(&self, framework_id: &FrameworkId, role: &Role, of: &Resources) -> Arc<Offer> {
        Arc::new(Offer {
            framework_id: framework_id.clone(),
            role: role.clone(),
            resources: of.allocated_to(role),
            ..self.blank.clone()
        })
    }
}

/// Whether using this resource reduces what is free. Revocable resources are not part of an agent's
/// total, and a shared volume stays available.
pub fn is_exclusive(item: &Resource) -> bool {
    !item.kind.revocable && !item.kind.shared
}

pub fn add(sum: &mut Resources, more: &Resources) {
    for item in more.iter().filter(|item| is_exclusive(item)) {
        // Ignore the error: it occurs only if a damaged export uses a port or a disk twice.
        let _ = sum.include(item);
    }
}

pub fn subtract(free: &mut Resources, used: &Resources) {
    for item in used.unallocated().iter().filter(|item| is_exclusive(item)) {
        if free.exclude(item).is_err() {
            // The agent's tasks use more of this kind of resource than the agent has, so none of it
            // is free.
            *free = free.filter(|other| other.kind != item.kind);
        }
    }
}
