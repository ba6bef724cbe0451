//! The rules by which the tasks of one app, job or other framework are placed.

use crate::agents::Agents;
use crate::available::Available;
use crate::named::{NamedVolumes, NewSet, are_rival_writers};
use crate::progress::waits_for;
use crate::{Name, Uncertainty};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::time::Duration;
use tepui_apps::placement::{self, AppPlacement, Reliability, Reservation, UpgradeLimits};
use tepui_apps::{App, HealthCheck, Services, Task, UnreachableStrategy};
use tepui_core::allocator::Accepts;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::resources::{Quantities, Resources, Role, Scalar};
use tepui_core::time::Wall;
use tepui_export::{AgentState, Framework, Gap};
use tepui_workload::{Agent, Census, Constraint, Demand, Needs, Operator};

/// A running task that has not passed its checks after this time counts as failing. Failed checks
/// are not reported during their grace period, so the elapsed time is the only sign of them.
const READY_WITHIN_MS: i64 = 10_000;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct Work {
    pub name: Name,
    pub framework_id: FrameworkId,
    pub role: Role,
    pub principal: Option<String>,
    pub accepts: Accepts,
    pub needs: Needs,
    /// Whether the scheduler claims capacity for tasks that fit nowhere, as Tepui's own do.
    pub makes_claims: bool,
    /// Whether the scheduler of apps runs these tasks.
    pub is_app: bool,
    /// See [`Services::is_claim_paused`].
    pub is_claim_paused: bool,
    /// The name of the claim whose held capacity these tasks would use.
    pub claim_name: Option<String>,
    /// Whether this is an app on the cluster network.
    pub is_on_network: bool,
    /// See [`Services::excluded_agents`].
    pub excluded: BTreeSet<AgentId>,
    /// The task counts that constraints are evaluated against. A [`crate::progress::Progress`]
    /// changes the counts, and restores them when it ends.
    pub census: RefCell<Census>,
    pub wanted: usize,
    pub limits: UpgradeLimits,
    pub canaries: usize,
    pub promotes_itself: bool,
    /// Whether the app runs once in a deployment, and then frees its capacity.
    pub is_step: bool,
    /// Whether the app is a step, or has `dependsOn`.
    pub follows_edges: bool,
    /// The ids of the apps that it waits for.
    pub awaited: BTreeSet<String>,
    /// The current instances, in the order in which they are killed.
    pub instances: Vec<Instance>,
    /// The indices of the instances that are to be replaced.
    pub old: Vec<usize>,
    pub idle: Vec<Reservation>,
    pub additions: Vec<(Reservation, Needs)>,
    /// Why no task can start, regardless of free capacity.
    pub why_blocked: Option<String>,
    /// If set, a verdict of "fits" is replaced by "cannot tell", with this value as the reason.
    pub uncertainty_if_fits: Option<Uncertainty>,
    /// If set, "does not fit" becomes "cannot tell" for this reason.
    pub uncertainty_if_shortfall: Option<Uncertainty>,
    pub is_changing: bool,
    /// See [`AppPlacement::is_restart`].
    pub is_restart: bool,
    /// Whether the app's rolling update is waiting for a user's action. Meanwhile, new tasks are
    /// launched from the previous version.
    pub is_held: bool,
    /// See [`AppPlacement::paused_at`].
    pub paused_at: Option<usize>,
    /// Whether all tasks of this version fail. [`Self::why_blocked`] is then set.
    pub keeps_failing: bool,
    /// Whether the app has instances, and all have run for a long time without passing their
    /// checks.
    pub never_passes_checks: bool,
    pub is_on_every_agent: bool,
    /// For an every-agent app: a host that sends no offers, but has an instance to replace.
    pub closed_host: Option<String>,
    /// How long after its agent is marked unreachable a task is replaced. `None` means never.
    pub replaces_unreachable: Option<Duration>,
    /// Whether the scheduler's own health checks replace a task on an unresponsive agent anyway.
    pub replaces_unhealthy: bool,
    pub has_groups: bool,
    pub is_one_per_host: bool,
    /// Whether the agent chosen for one instance decides how many of the other instances fit.
    pub depends_on_first_choice: bool,
    /// Whether the tasks mount named volumes.
    pub has_mounts: bool,
    /// The agent of those volumes, if one of them has an agent.
    pub volume_host: Option<Arc<Agent>>,
    /// Those of them that must get an agent first.
    pub new_set: Option<Rc<NewSet>>,
    /// Whether the export omits one of them.
    pub has_hidden_volume: bool,
    /// Whether this stands for the volumes of `new_set` themselves, and has no tasks.
    pub is_volume: bool,
}

#[derive(Clone, Debug)]
pub struct Instance {
    pub task: Arc<Task>,
    pub agent: usize,
    pub is_old: bool,
    pub is_counted: bool,
}

impl Work {
    /// Creates work for `count` new tasks, without existing instances or constraints.
    pub fn new(framework: &Framework, id: &str, role: Role, needs: Needs, count: usize) -> Work {
        let info = &framework.info;
        let unnamed = || FrameworkId::new("none").expect("it is a valid id");
        Work {
            name: Name {
                id: id.into(),
                scheduler: info.name.clone(),
            },
            framework_id: info.id.clone().unwrap_or_else(unnamed),
            role,
            principal: info.principal.clone(),
            accepts: Accepts::of(&info.capabilities),
            needs,
            makes_claims: framework.scheduler.is_some() && !id.is_empty(),
            is_app: framework.apps().is_some() && !id.is_empty(),
            is_claim_paused: false,
            claim_name: None,
            is_on_network: false,
            excluded: BTreeSet::new(),
            census: RefCell::default(),
            wanted: count,
            limits: UpgradeLimits {
                capacity: count,
                ..UpgradeLimits::default()
            },
            canaries: 0,
            promotes_itself: false,
            is_step: false,
            follows_edges: false,
            awaited: BTreeSet::new(),
            instances: Vec::new(),
            old: Vec::new(),
            idle: Vec::new(),
            additions: Vec::new(),
            why_blocked: None,
            uncertainty_if_fits: (!framework.is_connected)
                .then(|| Uncertainty::Disconnected(info.name.clone())),
            uncertainty_if_shortfall: None,
            is_changing: false,
            is_restart: false,
            is_held: false,
            paused_at: None,
            keeps_failing: false,
            never_passes_checks: false,
            is_on_every_agent: false,
            closed_host: None,
            replaces_unreachable: Some(Duration::ZERO),
            replaces_unhealthy: false,
            has_groups: false,
            is_one_per_host: false,
            depends_on_first_choice: false,
            has_mounts: false,
            volume_host: None,
            new_set: None,
            has_hidden_volume: false,
            is_volume: false,
        }
    }

    pub fn of_app(
        agents: &Agents<'_>,
        framework: &Framework,
        services: &Services,
        volumes: &NamedVolumes,
        placement: AppPlacement,
    ) -> Work {
        let export = agents.export;
        let app = &placement.definition.app;
        let reliability = services.reliability(app, export.taken_at, &|id| export.answers(id));
        Work::assuming(reliability, agents, framework, services, volumes, placement)
    }

    /// Like [`Work::of_app`], whatever the evidence about the app's tasks says.
    pub fn assuming(
        reliability: Reliability,
        agents: &Agents<'_>,
        framework: &Framework,
        services: &Services,
        volumes: &NamedVolumes,
        placement: AppPlacement,
    ) -> Work {
        // No `..` here, so that each new rule of the scheduler must be handled.
        let AppPlacement {
            definition,
            needs,
            role,
            census,
            wanted,
            canaries,
            instances,
            ending: _,
            idle,
            additions,
            is_changing,
            is_restart,
            is_held,
            paused_at,
            why_no_data,
            is_searching,
            may_reclaim,
        } = placement;
        let app = &definition.app;
        let mut work = Work {
            is_claim_paused: services.is_claim_paused(&definition, agents.export.taken_at),
            claim_name: Some(app.id.as_str().into()),
            is_on_network: app.network.is_cluster(),
            excluded: services.excluded_agents(app),
            census: RefCell::new(census),
            limits: UpgradeLimits::of(app, wanted),
            canaries,
            promotes_itself: app.rollout.auto_promote.is_some(),
            is_step: app.is_step(),
            follows_edges: app.follows_edges(),
            awaited: (app.lifecycle.depends_on.keys().chain(&app.dependencies))
                .map(|id| id.as_str().into())
                .collect(),
            idle,
            additions,
            why_blocked: why_no_data,
            is_changing,
            is_restart,
            is_held,
            paused_at,
            is_on_every_agent: app.every_agent && app.instances > 0,
            replaces_unreachable: match app.unreachable {
                UnreachableStrategy::Enabled { inactive_after, .. } => Some(inactive_after),
                UnreachableStrategy::Disabled => None,
            },
            replaces_unhealthy: app.health_checks.iter().any(kills_from_scheduler),
            has_mounts: app.has_mounts(),
            ..Work::new(framework, app.id.as_str(), role, needs, wanted)
        };
        work.apply_constraints(&app.constraints);
        for instance in instances {
            work.add_instance(agents, instance, app, reliability);
        }
        work.apply_reliability(reliability, agents.export.taken_at);
        if work.is_on_every_agent {
            work.want_every_agent(agents);
        }
        // The running deployment may continue or be rolled back. Which of the two happens affects
        // capacity only if the tasks of the old and the new version differ in size.
        let mut instances = work.instances.iter();
        if is_changing
            && instances.any(|instance| differs_in_size(&instance.task.definition.app, app))
        {
            work.uncertainty_if_fits = Some(Uncertainty::OpenDeployment(work.name.clone()));
        }
        // The volumes on the agents that answer are in the export, and are checked below.
        let mut ids = agents.export.agents.keys();
        if is_searching && ids.any(|id| !agents.export.answers(id)) {
            work.uncertainty_if_fits = Some(Uncertainty::Rescued(work.name.clone()));
        }
        if may_reclaim && (work.has_volumes() || !work.needs.disk.is_zero()) {
            work.uncertainty_if_shortfall = Some(Uncertainty::KeptVolumes(work.name.clone()));
        }
        work.check_uncertainties(agents, services, app);
        if work.has_mounts {
            work.apply_mounts(agents, volumes, app);
        }
        work
    }

    /// Applies the rules for an app that mounts named volumes.
    fn apply_mounts(&mut self, agents: &Agents<'_>, volumes: &NamedVolumes, app: &App) {
        // Named volumes have replaced any volumes that the app had of its own.
        self.idle.clear();
        self.additions.clear();
        let mut all = self.instances.iter();
        if all.any(|instance| instance.task.reservation.is_some()) {
            // The model does not free the CPUs and memory that are reserved beside those.
            self.uncertainty_if_shortfall = Some(Uncertainty::OwnVolumes(self.name.clone()));
        }
        let mut old = self.old.iter().map(|index| &self.instances[*index].task);
        if old.any(|task| are_rival_writers(app, &task.definition.app)) {
            // The previous writers stop first, whatever the upgrade strategy says.
            self.limits.min_healthy = 0;
            self.canaries = 0;
        }
        volumes.bind(self, app.mounts(), agents);
    }

    /// Records why no task can start, unless a reason is known.
    pub fn block(&mut self, why: String) {
        self.why_blocked.get_or_insert(why);
    }

    /// Makes either verdict "cannot tell".
    pub fn doubt(&mut self, why: Uncertainty) {
        self.uncertainty_if_fits = Some(why.clone());
        self.uncertainty_if_shortfall = Some(why);
    }

    /// Checks what an app needs besides capacity, such as volumes, networks and secrets. Records an
    /// uncertainty if the export does not show whether such a need is met.
    fn check_uncertainties(&mut self, agents: &Agents<'_>, services: &Services, app: &App) {
        if self.has_volumes() {
            // While the update waits for approval, new tasks use the previous version. They cannot
            // use a volume on which the new version has already run.
            if self.is_held {
                self.uncertainty_if_fits = Some(Uncertainty::OpenDeployment(self.name.clone()));
            }
            if agents.with_unknown_volumes.contains(&app.id) {
                self.uncertainty_if_fits = Some(Uncertainty::UnknownVolume(self.name.clone()));
            }
            // Even after a scale-down, the scheduler may keep the instance on the unresponsive
            // agent and stop a different instance instead.
            let view = services.app(&app.id);
            let mut tasks = view.iter().flat_map(|view| view.tasks.values());
            if let Some(task) = tasks.find(|task| !agents.export.answers(&task.agent.id)) {
                let host = task.agent.hostname.clone();
                self.uncertainty_if_fits =
                    Some(Uncertainty::UnresponsiveHost(self.name.clone(), host));
            }
            // The prediction is uncertain if the app scales down while some of its instances have
            // no task: the scheduler may keep an instance that is still waiting for its volume.
            let before = view.map_or(0, |view| view.instances as usize);
            if !self.old.is_empty() && self.wanted < before && self.instances.len() < before {
                self.uncertainty_if_fits = Some(Uncertainty::ChoiceOfVolume(self.name.clone()));
            }
        }
        if let Some(uncertainty) = agents.networks.uncertainty(app) {
            self.uncertainty_if_fits = Some(uncertainty);
        }
        if self.is_on_network && services.network().settings().is_none() {
            let why = "The cluster network is disabled: see `tepui network`.";
            self.why_blocked.get_or_insert(why.into());
        }
        let hidden = Gap::HiddenDeployment(app.id.clone());
        if agents.export.gaps.contains(&hidden) {
            self.uncertainty_if_fits = Some(Uncertainty::Gap(hidden));
        }
        if agents.export.procedures.held.contains(&app.id) {
            self.doubt(Uncertainty::Operation(app.id.to_string()));
        }
        self.check_secrets(agents, app.secret_names());
        self.check_gaps(agents);
    }

    pub fn apply_constraints(&mut self, constraints: &[Constraint]) {
        let is_about_hosts = |one: &Constraint| matches!(&*one.field, "hostname" | "@hostname");
        let mut limited_fields = 0;
        for constraint in constraints {
            match constraint.operator {
                Operator::GroupBy => self.has_groups = true,
                Operator::Cluster if constraint.value.as_deref().is_none_or(str::is_empty) => {
                    self.depends_on_first_choice = true;
                }
                Operator::Unique | Operator::MaxPer if !is_about_hosts(constraint) => {
                    limited_fields += 1;
                }
                Operator::Unique => self.is_one_per_host = true,
                _ => {}
            }
        }
        self.depends_on_first_choice |= limited_fields > 1;
    }

    fn apply_reliability(&mut self, reliability: Reliability, now: Wall) {
        let mut all = self.instances.iter();
        self.never_passes_checks =
            !self.instances.is_empty() && all.all(|instance| is_late(&instance.task, now));
        let id = &self.name.id;
        match reliability {
            Reliability::Works => {}
            Reliability::Mixed => {
                self.uncertainty_if_fits = Some(Uncertainty::Failures(self.name.clone()));
            }
            Reliability::Fails => {
                self.keeps_failing = true;
                let why = format!("The tasks of this version keep failing: see `tepui why {id}`.");
                self.why_blocked.get_or_insert(why);
            }
        }
    }

    /// Adds an existing instance of the app. `app` is the definition from which new tasks are
    /// launched. A failing instance keeps its resources, but does not count as a working instance.
    fn add_instance(
        &mut self,
        agents: &Agents<'_>,
        of: placement::Instance,
        app: &App,
        reliability: Reliability,
    ) {
        let task = of.task;
        let is_like_new = || app.same_tasks(&task.definition.app);
        let fails = reliability == Reliability::Fails && is_like_new();
        let index = agents.index(&task.agent.id);
        let host = index.map(|index| &agents.all[index]);
        let is_reachable =
            host.is_some_and(|host| !matches!(host.exported.state, AgentState::Unreachable(_)));
        let is_unresponsive = host.is_some_and(|host| host.exported.state == AgentState::Silent);
        let stays_lost =
            !is_reachable && self.replaces_unreachable.is_none() && !self.has_volumes();
        if is_late(&task, agents.export.taken_at) && is_reachable && !fails && is_like_new() {
            self.uncertainty_if_fits = Some(Uncertainty::Failures(self.name.clone()));
        }
        let lacks_data = task
            .reservation
            .as_ref()
            .is_some_and(|key| agents.missing_volumes.contains(key));
        let is_usable = is_reachable && !fails && !(lacks_data && task.started_at.is_none());
        if !is_reachable && self.has_volumes() && of.is_old {
            // The old task cannot be stopped, so the rolling update cannot finish.
            self.why_blocked = Some(waits_for(&task.agent.hostname));
        }
        if is_unresponsive || stays_lost {
            let host = task.agent.hostname.to_string();
            self.uncertainty_if_fits = Some(Uncertainty::UnresponsiveHost(self.name.clone(), host));
        }
        match index {
            Some(agent) if is_usable && !agents.all[agent].is_draining => {
                // Check the agent too, because a restored scheduler only learns of maintenance from
                // the master.
                let is_old =
                    of.is_old || (agents.all[agent].is_evacuated && !self.is_tied_to_agents());
                if is_old {
                    self.old.push(self.instances.len());
                }
                self.instances.push(Instance {
                    task,
                    agent,
                    is_old,
                    is_counted: of.is_counted,
                });
            }
            _ => {
                if of.is_counted {
                    self.census
                        .get_mut()
                        .remove_as(&task.agent, task.is_misplaced);
                }
                if let Some(reservation) = Reservation::of(&task) {
                    self.additions.retain(|(one, _)| one.key != reservation.key);
                    self.idle.insert(0, reservation);
                }
            }
        }
    }

    /// Sets the wanted number of an every-agent app: one task on each agent that sends offers and
    /// satisfies the constraints.
    fn want_every_agent(&mut self, agents: &Agents<'_>) {
        let mut offers = Vec::new();
        for host in agents.all.iter().filter(|host| host.is_open) {
            if host.suits(self.accepts) && !self.excluded.contains(host.id) {
                let usable = host.total.allocatable_to(&self.role);
                offers.push(host.offer(&self.framework_id, &self.role, &usable));
            }
        }
        let before = self.census.borrow().clone();
        for index in &self.old {
            let task = &self.instances[*index].task;
            self.census
                .get_mut()
                .remove_as(&task.agent, task.is_misplaced);
        }
        let nothing = Needs::default();
        let demand = Demand::new(&nothing, offers.len());
        let vacant = Available::new(agents).choose(offers, self, &demand).len();
        self.census = RefCell::new(before);
        // A rolling update also stops the task on an agent that sends no offers, and then waits for
        // an offer from it.
        let old = self.old.iter().map(|index| &self.instances[*index]);
        let is_closed = |id: &AgentId| !agents.export.takes_tasks(id) || self.excluded.contains(id);
        let closed = Vec::from_iter(old.filter(|instance| is_closed(&instance.task.agent.id)));
        self.closed_host = closed
            .first()
            .map(|instance| instance.task.agent.hostname.clone());
        self.wanted = (self.instances.len() - self.old.len() + vacant + closed.len()).max(1);
        // Each task is replaced in place, so the upgrade strategy needs no extra capacity.
        self.canaries = 0;
        self.limits = UpgradeLimits {
            capacity: self.wanted,
            ..UpgradeLimits::default()
        };
    }

    pub fn check_secrets<'n>(
        &mut self,
        agents: &Agents<'_>,
        of: impl IntoIterator<Item = &'n str>,
    ) {
        let Some(why) = agents.export.secrets.why_waiting(of) else {
            return;
        };
        self.why_blocked.get_or_insert(why);
        if agents.export.gaps.contains(&Gap::HiddenSecrets) {
            self.uncertainty_if_shortfall = Some(Uncertainty::Gap(Gap::HiddenSecrets));
        }
    }

    pub fn check_gaps(&mut self, agents: &Agents<'_>) {
        for gap in &agents.export.gaps {
            let matters = match gap {
                Gap::Described => true,
                Gap::HiddenQuota(role) => *role == self.role.top(),
                // The scheduler's flags are unknown, and one of them can restrict apps to only
                // reserved or only unreserved resources.
                Gap::SchedulerSettings(name) => {
                    *name == self.name.scheduler
                        && self.is_app
                        && agents.has_reservations
                        && self.needs.accepted_roles.is_empty()
                }
                // These gaps matter only in specific cases: when hidden load is lost, for one
                // particular app, or when a secret is missing. The code for each case handles its
                // gap.
                Gap::HiddenApps
                | Gap::HiddenJobs
                | Gap::HiddenDeployment(_)
                | Gap::HiddenSecrets
                | Gap::HiddenPreemptible
                | Gap::NotRecorded(_) => false,
            };
            if matters {
                self.uncertainty_if_fits = Some(Uncertainty::Gap(gap.clone()));
            }
        }
    }

    pub fn is_same_app(&self, other: &Work) -> bool {
        self.name == other.name
            && self.framework_id == other.framework_id
            && self.is_volume == other.is_volume
    }

    pub fn has_volumes(&self) -> bool {
        !self.needs.volumes.is_empty()
    }

    pub fn is_tied_to_agents(&self) -> bool {
        self.has_volumes() || self.has_mounts || self.is_on_every_agent
    }

    /// The scalar resources of one task, including its volumes.
    pub fn amounts(&self) -> Quantities {
        let volumes = self
            .needs
            .volumes
            .iter()
            .map(|(_, one)| u32::try_from(one.size_mib).unwrap_or(u32::MAX));
        let disk = volumes.fold(self.needs.disk, |sum, mib| {
            sum.saturating_add(Scalar::from_units(mib))
        });
        let mut amounts = Quantities::ZERO;
        for (name, amount) in [
            ("cpus", self.needs.cpus),
            ("mem", self.needs.mem),
            ("disk", disk),
            ("gpus", Scalar::from_units(self.needs.gpus)),
        ] {
            amounts.add_milli(&Arc::from(name), amount.milli());
        }
        amounts
    }
}

pub fn is_late(task: &Task, now: Wall) -> bool {
    let has_passed = task.passed_readiness_check
        && task
            .health
            .iter()
            .all(|health| health.first_success.is_some());
    !has_passed
        && task
            .started_at
            .is_some_and(|start| now.0 - start.0 > READY_WITHIN_MS)
}

pub fn kills_from_scheduler(check: &HealthCheck) -> bool {
    !check.protocol.is_by_agent() && check.max_consecutive_failures > 0
}

fn differs_in_size(old: &Arc<App>, new: &Arc<App>) -> bool {
    !Arc::ptr_eq(old, new)
        && (old.constraints != new.constraints
            || old.mounts() != new.mounts()
            || placement::needs_by_default(old) != placement::needs_by_default(new))
}

/// What a task of another framework is assumed to need when it starts again.
pub fn needs_of(used: &Resources) -> Needs {
    let ports = tepui_core::placement::Shape::of(used).ports;
    Needs {
        cpus: used.scalar("cpus"),
        mem: used.scalar("mem"),
        disk: used.scalar("disk"),
        gpus: u32::try_from(used.scalar("gpus").milli() / 1000).unwrap_or(u32::MAX),
        ports: alloc::vec![0; ports.clamp(0, i64::from(u16::MAX)) as usize],
        ..Needs::default()
    }
}
