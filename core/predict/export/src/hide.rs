//! Turns tasks and reservations into anonymous load, which uses the same resources and the same
//! share of quotas, but never changes. This hides their details from the user who reads the export,
//! and saves the cost of simulating them.

use crate::{Agent, Apps, Export, Framework, Gap, Scheduler, Task, Viewer};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_apps::{PathId, export};
use tepui_core::access::{Action, Object};
use tepui_core::ids::AgentId;
use tepui_core::model::{AgentInfo, FrameworkInfo, Limits};
use tepui_core::resources::{
    ConversionError, Reservation, ReservationType, Resource, ResourceKind, Resources, Role,
};
use tepui_core::wire::DecodeError;
use tepui_workload::reservation_key;

/// The role name under which anonymous load appears as a reservation. See
/// [`Agent::with_load_reserved`].
const LOAD_ROLE: &str = "other-work";

impl Export {
    /// Turns the tasks for which `keeps` returns false into anonymous load. Executors that are left
    /// without a task become load too.
    pub fn retain_tasks(&mut self, keeps: &dyn Fn(&FrameworkInfo, &Task) -> bool) {
        for framework in &mut self.frameworks {
            let info = &framework.info;
            for task in framework.tasks.extract_if(.., |task| !keeps(info, task)) {
                add_load(&mut self.agents, &task.agent_id, &task.resources);
            }
            let tasks = framework.tasks.iter();
            let used: BTreeSet<_> = tasks
                .filter_map(|task| Some((&task.agent_id, task.executor_id.as_ref()?)))
                .collect();
            let executors = &mut framework.executors;
            for one in executors.extract_if(.., |one| !used.contains(&(&one.agent_id, &one.id))) {
                add_load(&mut self.agents, &one.agent_id, &one.resources);
            }
        }
    }

    /// Removes the frameworks for which `keeps` returns false. The resources of their tasks and
    /// executors stay in the export as anonymous load on their agents.
    pub fn retain_frameworks(&mut self, keeps: &dyn Fn(&Framework) -> bool) {
        for framework in self.frameworks.extract_if(.., |one| !keeps(one)) {
            for task in &framework.tasks {
                add_load(&mut self.agents, &task.agent_id, &task.resources);
            }
            for executor in &framework.executors {
                add_load(&mut self.agents, &executor.agent_id, &executor.resources);
            }
        }
    }

    /// Hides the apps and groups that `keeps` rejects: removes them from their schedulers' entries,
    /// and replaces their tasks and reservations with anonymous resource usage.
    ///
    /// # Errors
    /// If the entries of a scheduler are invalid.
    pub fn retain_apps(&mut self, keeps: &dyn Fn(&PathId) -> bool) -> Result<(), DecodeError> {
        let mut schedulers = BTreeSet::new();
        for framework in &mut self.frameworks {
            let Some(Scheduler::Apps(apps)) = &mut framework.scheduler else {
                continue;
            };
            let selected = export::select(&apps.entries(), keeps)?;
            *apps = Arc::new(Apps::new(apps.config.clone(), selected.entries));
            if selected.has_hidden_apps {
                self.gaps.insert(Gap::HiddenApps);
            }
            let cut_off = selected.cut_off.into_iter();
            self.gaps.extend(cut_off.map(Gap::HiddenDeployment));
            schedulers.insert(framework.info.id.clone());
        }
        self.retain_tasks(&|framework, task| {
            !schedulers.contains(&framework.id)
                || PathId::of_task(&task.id).is_some_and(|id| keeps(&id))
        });
        let is_hidden = |item: &Resource| {
            let app = reservation_key(item).and_then(|key| PathId::of_volume(key));
            app.is_some_and(|id| !keeps(&id))
        };
        self.dissolve(&is_hidden);
        Ok(())
    }

    /// Turns the reservations and volumes that match `is_hidden` into anonymous load, whether or
    /// not they are in use. Tasks that use them become load too.
    fn dissolve(&mut self, is_hidden: &dyn Fn(&Resource) -> bool) {
        let is_dissolved = |item: &Resource| item.kind.is_kept() && is_hidden(item);
        self.retain_tasks(&|_, task| !task.resources.iter().any(is_dissolved));
        for agent in self.agents.values_mut() {
            let dissolved = agent.kept.filter(is_dissolved);
            if dissolved.is_empty() {
                continue;
            }
            agent.kept = agent.kept.filter(|item| !is_dissolved(item));
            agent.load = agent.load.filter(|item| !is_dissolved(item));
            for item in &dissolved {
                agent.add_load(&Resource::new(as_load(&item.kind), item.value.clone()));
            }
        }
    }

    /// Renames the roles that the reader may not see to `other-1`, `other-2` and so on. Only the
    /// quota guarantees of these roles are kept, because they decide how much is left for the
    /// reader's own tasks.
    pub fn hide_roles(&mut self, viewer: &dyn Viewer) -> Result<(), DecodeError> {
        let may = |action, role: &Role| viewer.may(action, &Object::role(role.as_str()));
        let is_visible = |role: &Role| may(Action::ViewRoles, role) && may(Action::GetQuotas, role);
        self.hide_marks(&is_visible);
        let mut named = self.roles();
        if named.iter().all(is_visible) {
            return Ok(());
        }
        let own = self.roles_of_visible_work()?;
        for role in own.iter().filter(|role| !may(Action::GetQuotas, role)) {
            if self.operator.quotas.remove(role).is_some() {
                self.gaps.insert(Gap::HiddenQuota(role.clone()));
            }
        }
        let taken = named.clone();
        named.retain(|role| !role.is_any() && !own.contains(role) && !is_visible(role));
        let free = (1..)
            .filter_map(|number| Role::new(&format!("other-{number}")).ok())
            .filter(|role| !taken.contains(role));
        let names: BTreeMap<Role, Role> = named.into_iter().zip(free).collect();
        let is_hidden = |role: &Role| names.contains_key(&role.top());
        self.dissolve(&|item| item.kind.reserved_role().is_some_and(is_hidden));
        for agent in self.agents.values_mut() {
            agent.load = renamed(&agent.load, &names);
            Arc::make_mut(&mut agent.info).resources = renamed(&agent.info.resources, &names);
        }
        for framework in &mut self.frameworks {
            let info = Arc::make_mut(&mut framework.info);
            info.roles.retain(|role| !is_hidden(role));
            info.wants.retain(|role, _| !is_hidden(role));
        }
        let rename = |role: &Role| names.get(&role.top()).unwrap_or(role).clone();
        for claim in &mut self.claims {
            claim.role = rename(&claim.role);
            for items in claim.reserved.values_mut() {
                *items = renamed(items, &names);
            }
        }
        for (role, amounts) in core::mem::take(&mut self.waiting_by_role) {
            let sum = self.waiting_by_role.entry(rename(&role)).or_default();
            crate::waiting::add_up_to_max(sum, &amounts, 1);
        }
        self.operator
            .weights
            .retain(|role, _| may(Action::ViewRoles, role));
        for (role, name) in &names {
            if let Some(mut quota) = self.operator.quotas.remove(role) {
                quota.limits = Limits::NONE;
                if !quota.is_default() {
                    self.operator.quotas.insert(name.clone(), quota);
                }
            }
        }
        Ok(())
    }

    /// All top-level roles that the export names.
    fn roles(&self) -> BTreeSet<Role> {
        let mut roles: BTreeSet<Role> = self.operator.quotas.keys().cloned().collect();
        roles.extend(self.operator.weights.keys().map(Role::top));
        roles.extend(self.claims.iter().map(|claim| claim.role.top()));
        roles.extend(self.waiting_by_role.keys().map(Role::top));
        for framework in &self.frameworks {
            roles.extend(framework.info.roles.iter().map(Role::top));
        }
        for agent in self.agents.values() {
            for item in [&agent.info.resources, &agent.kept, &agent.load]
                .into_iter()
                .flatten()
            {
                let named = item.kind.reserved_role().into_iter();
                roles.extend(named.chain(&item.kind.allocation).map(Role::top));
            }
        }
        roles
    }

    /// The top-level roles in which the listed tasks, apps and jobs run.
    fn roles_of_visible_work(&self) -> Result<BTreeSet<Role>, DecodeError> {
        let mut roles: Vec<Role> = Vec::new();
        for framework in &self.frameworks {
            let items = framework.tasks.iter().flat_map(|task| &task.resources);
            roles.extend(items.filter_map(|item| item.kind.allocation.clone()));
            match &framework.scheduler {
                Some(Scheduler::Apps(apps)) => {
                    roles.push(apps.config.role.clone());
                    roles.extend(apps.restore(self.taken_at)?.roles_of_groups());
                }
                Some(Scheduler::Jobs(_)) => roles.extend_from_slice(&framework.info.roles),
                None => {}
            }
        }
        Ok(roles.iter().map(Role::top).collect())
    }
}

impl Agent {
    /// Returns a copy of the agent in which the load is a reservation for a role that no framework
    /// has. That role is a child of the role that uses the load, so it counts against the same
    /// quota.
    ///
    /// # Errors
    /// If the load is not part of the agent's resources, which only happens in a damaged export.
    pub fn with_load_reserved(&self) -> Result<Agent, ConversionError> {
        let mut free = self.total()?;
        let mut flags = Resources::default();
        for item in &self.load {
            let mut used = item.clone();
            let role = used.kind.allocation.take();
            // If the free resources do not contain this item, retry with it in the form that the
            // agent's flags would give it. A task that is being launched can use a reservation that
            // is not recorded yet.
            if free.exclude(&used).is_err() {
                used.kind = as_flag(&used.kind).into();
                free.exclude(&used)?;
            }
            used.kind = as_flag(&used.kind).into();
            used.kind.reservations = Vec::from([Reservation::fixed(load_role(role.as_ref()))]);
            flags.include(&used)?;
        }
        for item in &free {
            flags.include(&Resource::new(as_flag(&item.kind), item.value.clone()))?;
        }
        Ok(Agent {
            info: Arc::new(AgentInfo {
                resources: flags,
                ..AgentInfo::clone(&self.info)
            }),
            kept: free.kept(),
            state: self.state,
            load: Resources::default(),
        })
    }

    fn add_load(&mut self, item: &Resource) {
        // Skip revocable resources, which are not part of the agent's total, and shared volumes,
        // which stay available while they are in use.
        if !item.kind.revocable && !item.kind.shared {
            // Ignore the error: it occurs only if a damaged export uses a port or a disk twice.
            let _ = self.load.include(item);
        }
    }
}

pub(crate) fn add_load(
    agents: &mut BTreeMap<AgentId, Agent>,
    agent_id: &AgentId,
    used: &Resources,
) {
    if let Some(agent) = agents.get_mut(agent_id) {
        used.iter().for_each(|item| agent.add_load(item));
    }
}

/// Returns the underlying resource kind of a reservation or a volume, allocated to the role that
/// owns it.
fn as_load(kept: &ResourceKind) -> ResourceKind {
    ResourceKind {
        allocation: kept.reserved_role().cloned(),
        ..as_flag(kept)
    }
}

fn load_role(user: Option<&Role>) -> Role {
    let name = match user {
        Some(role) if !role.is_any() => format!("{}/{LOAD_ROLE}", role.top()),
        _ => LOAD_ROLE.into(),
    };
    Role::new(&name).unwrap_or_else(|_| load_role(None))
}

/// Returns the resource kind, as declared in the agent's flags, from which a reservation or a
/// volume was created.
fn as_flag(kept: &ResourceKind) -> ResourceKind {
    let mut kind = kept.clone();
    kind.reservations
        .retain(|level| level.kind == ReservationType::Static);
    kind.shared = false;
    if let Some(disk) = &mut kind.disk {
        disk.volume = None;
    }
    kind.disk.take_if(|disk| disk.source.is_none());
    kind
}

fn renamed(resources: &Resources, names: &BTreeMap<Role, Role>) -> Resources {
    let mut all = Resources::default();
    for item in resources {
        let mut item = item.clone();
        let kind = &mut *item.kind;
        let levels = kind.reservations.iter_mut();
        for role in levels
            .map(|level| &mut level.role)
            .chain(&mut kind.allocation)
        {
            if let Some(name) = names.get(&role.top()) {
                *role = name.clone();
            }
        }
        // This cannot fail: distinct resources of one agent stay distinct after renaming.
        let _ = all.include(&item);
    }
    all
}
