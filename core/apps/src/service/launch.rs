//! Places the missing tasks of an app on offers.

use super::claim::Pace;
use super::tasks::empty_census;
use super::{Context, Service, Shared, Timer, names, pod, record, spec};
use crate::api::{Event, Health, Task};
use crate::definition::{App, Definition, Version};
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId, UpdateId};
use tepui_core::model::{NamedVolume, Offer, TaskState};
use tepui_core::time::Time;
use tepui_workload::{Agent, Census, Demand, Fit, Needs, Placement, Reason, Waiting};

/// An app that needs offers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Queued {
    since: Time,
    pub needs: Needs,
    pub waiting: Waiting,
    /// The number of missing tasks for which offers were last requested.
    requested: usize,
    /// The configuration from which `needs` was computed.
    config: Version,
    /// Since when no offer has fit the app.
    pub short_since: Option<Time>,
    /// For an app that runs on every agent: the agents on which it claims capacity.
    #[serde(default)]
    pub agents_without_task: BTreeSet<AgentId>,
    #[serde(default)]
    pub pace: Pace,
}

impl Service {
    /// Whether all the app's secrets and images exist, and neither a [`super::DataHold`] nor a
    /// procedure keeps it stopped.
    pub(super) fn has_prerequisites(&self, shared: &Shared) -> bool {
        self.has_its_secrets(&shared.secrets)
            && !self.awaits_image(shared)
            && self.data_hold.is_none()
            && self.held_by().is_none()
    }

    pub(super) fn awaits_image(&self, shared: &Shared) -> bool {
        let missing = &shared.restored_images;
        let mut images = self.active.iter().flat_map(|one| one.app.pinned_images());
        !missing.is_empty() && images.any(|id| missing.contains(&id.canonical()))
    }

    /// Whether a new task may start now.
    fn can_start(&self, shared: &Shared) -> bool {
        self.has_prerequisites(shared) && self.may_mount(shared) && self.step_hold().is_none()
    }

    /// Adds the app to the queue of apps that wait for offers, or removes it, and asks the master
    /// for new offers if declined ones may fit now. `active` is the version to launch. Call this
    /// after `self.missing` was computed.
    ///
    /// An app needs offers if tasks are missing, if it runs on every agent, if it looks for the
    /// volume of an unreachable task, or if a reservation must grow.
    pub(super) fn update_queue(&mut self, active: &Definition, cx: &mut Context<'_>) {
        self.follow_volumes(&active.app, cx.shared);
        // `is_woken` says that offers which were declined before may fit now.
        let is_woken = core::mem::take(&mut self.is_woken);
        let is_every_agent = active.app.every_agent && active.app.instances > 0;
        // The volume of an unreachable task may be offered under another agent id.
        let seeks_volume = active.app.is_resident() && self.tasks.unreachable() > 0;
        let seeks_capacity = !self.undersized_reservations().is_empty();
        self.review_freed(cx.now);
        if self.missing == 0 && !is_every_agent && !seeks_volume && !seeks_capacity {
            self.dequeue(cx.shared);
            self.keep_freed(active, cx);
            return;
        }
        let config = active.last_config_change_at;
        // The entry caches the resources that a task needs, so a new configuration needs a new
        // entry.
        if self
            .queued
            .as_ref()
            .is_some_and(|queued| queued.config != config)
        {
            self.dequeue(cx.shared);
        }
        // Build and cache the task counts for the constraints now, because read-only queries need
        // them but cannot modify the cache.
        self.census();
        let is_delayed = !self.delay_left(cx.now).is_zero();
        let can_start = self.can_start(cx.shared);
        let is_new = self.queued.is_none();
        let queued = self.queued.get_or_insert_with(|| {
            Box::new(Queued {
                since: cx.now.mono,
                needs: spec::needs(active, &cx.shared.config),
                waiting: Waiting::new(cx.now),
                requested: 0,
                config,
                short_since: None,
                agents_without_task: BTreeSet::new(),
                pace: Pace::default(),
            })
        });
        let queue_key = (queued.since, self.id.clone());
        let has_grown = self.missing > queued.requested;
        queued.requested = self.missing;
        if is_new || is_woken {
            self.find_agents_without_task(&active.app, &cx.shared.pool);
        }
        if can_start && !is_delayed {
            self.update_claim(active, cx);
        } else {
            self.keep_freed(active, cx);
        }
        // During a backoff, leave the offers to other apps, unless they are needed to keep
        // vacancies from expiring.
        if !can_start || (is_delayed && self.vacancies.is_empty()) {
            cx.shared.queue.remove(&queue_key);
            return;
        }
        let is_added = cx.shared.queue.insert(queue_key);
        if is_added || is_new || is_woken || has_grown {
            cx.shared.pool.wake();
        }
    }

    pub(super) fn dequeue(&mut self, shared: &mut Shared) {
        if let Some(queued) = self.queued.take() {
            shared.queue.remove(&(queued.since, self.id.clone()));
        }
        // A claim that is made again counts as new, and would wait before it is sent.
        if self.freed.is_empty() {
            shared.pool.withdraw(self.id.as_str());
            shared.timers.cancel(&Timer::Claim(self.id.clone()));
        }
    }

    /// Launches as many missing tasks as fit on `offers`, which must be in the pool: first on the
    /// app's idle volumes, then on the target agents of requested moves, then anywhere. Returns
    /// whether it launched a task or enlarged a reservation, in which case the app must converge
    /// again.
    pub fn place(&mut self, offers: &[Arc<Offer>], cx: &mut Context<'_>) -> bool {
        // A rolling update of an every-agent app waits for *vacant* agents, whose old task has no
        // replacement yet. An offer from such an agent restarts its timeout.
        if !self.vacancies.is_empty() {
            for offer in offers {
                self.renew_vacancy(&offer.agent_id, cx);
            }
        }
        // Check again, because the app may not have converged since one of its secrets was deleted.
        if !self.can_start(cx.shared) || !self.delay_left(cx.now).is_zero() {
            return false;
        }
        // While a rolling update waits for approval, lost tasks start in the previous version.
        let Some(active) = self.refill_version().or(self.active.as_ref()).cloned() else {
            return false;
        };
        let Some(mut queued) = self.queued.take() else {
            return false;
        };
        // Remember the step's budget. Each launch spends one unit of it, so a lower budget
        // afterwards shows that something was launched.
        let before = *cx.budget;
        if active.app.is_step() && !(self.is_step_due() && self.tasks.all().is_empty()) {
            // The step may not have converged since its launch or the end of its deployment.
            self.missing = 0;
        }
        let is_enlarged = self.enlarge_reservations(&queued.needs, cx);
        if self.is_resident() {
            self.number_volumes(cx);
        }
        let on_volumes = self.relaunch(&active, &queued.needs, cx);
        let mut count = if active.app.every_agent {
            offers.len()
        } else {
            self.missing - on_volumes
        };
        if active.app.is_only_writer() {
            count = count.min(1);
        }
        // Replacements for moved tasks go to their target agents first. All other tasks may go to
        // any agent that no task is leaving.
        let sources = self.move_sources();
        let mut awaited = 0;
        for (task_id, target) in self.move_targets() {
            let is_offered = count > 0 && offers.iter().any(|offer| offer.agent_id == target);
            let is_target = |agent: &Agent| agent.id == target;
            if is_offered && self.launch_on(&is_target, 1, &active, &mut queued, cx) > 0 {
                self.reach_target(&task_id);
                count -= 1;
            } else if !sources.is_empty() {
                // Hold this replacement back until its target agent sends an offer.
                awaited += 1;
            }
        }
        let is_other = |agent: &Agent| !sources.contains(&agent.id);
        let count = count.saturating_sub(awaited);
        self.launch_on(&is_other, count, &active, &mut queued, cx);
        let has_acted = *cx.budget < before || is_enlarged;
        if let Some(host) = &self.mounting.host
            && offers.iter().any(|offer| offer.agent_id == host.id)
        {
            self.mounting.is_cramped = !has_acted && self.missing > 0;
        }
        Service::track_shortage(&mut queued, !has_acted, cx);
        self.queued = Some(queued);
        self.note_offers_without_task(&active.app, offers, &cx.shared.pool);
        // If the app has acted, it converges again, and only then knows what it still lacks.
        if !has_acted {
            self.update_claim(&active, cx);
        }
        cx.shared.pool.keep_held(self.id.as_str());
        has_acted
    }

    /// Launches up to `count` tasks on the agents that `is_allowed` accepts, and reserves new
    /// volumes if the app needs them. Returns how many it launched.
    ///
    /// The *census* counts the instances on each agent, for checking placement constraints.
    fn launch_on(
        &mut self,
        is_allowed: &dyn Fn(&Agent) -> bool,
        count: usize,
        definition: &Arc<Definition>,
        queued: &mut Queued,
        cx: &mut Context<'_>,
    ) -> usize {
        // Each launch spends one unit of the step's budget, so the difference is their number.
        let before = *cx.budget;
        let excluded = cx.network.excluded_agents(&definition.app);
        let exclude = |agent: &Agent| {
            if is_allowed(agent) && !excluded.contains(&agent.id) {
                None
            } else {
                Some(Reason::UnfulfilledConstraint)
            }
        };
        let numbers = self.new_numbers(count.min(before));
        let count = numbers.as_ref().map_or(count.min(before), Vec::len);
        let mut numbers = numbers.into_iter().flatten();
        let numbered_volumes = self.numbers.of_volumes().len();
        let id = self.id.clone();
        let demand = Demand {
            exclude: &exclude,
            claim: Some(id.as_str()),
            ..Demand::new(&queued.needs, count)
        };
        let mut outdated_census = self.census_of_outdated(definition);
        let pool = &mut cx.shared.pool;
        let placements = match cx.shared.prescribed.get_mut(&self.id) {
            // The simulator has prescribed the agents, regardless of the constraints.
            Some(agents) if !agents.is_empty() && !definition.app.has_mounts() => {
                Some(pool.place_on(&demand, agents))
            }
            _ => outdated_census
                .as_mut()
                .or_else(|| self.census())
                .map(|census| pool.place(cx.now, &demand, census, &mut queued.waiting)),
        };
        for placement in placements.into_iter().flatten() {
            if cx.shared.pool.is_spent() {
                break;
            }
            let task_id = self.new_task_id(cx.shared);
            if queued.needs.volumes.is_empty() {
                self.launch(task_id, definition, &placement, None, numbers.next(), cx);
                continue;
            }
            // Use the task's id as the reservation's key. The id contains the app's name, so the
            // key shows which app the reservation belongs to.
            let key: Arc<str> = Arc::from(task_id.as_str());
            let principal = cx.shared.config.principal.as_deref();
            if let Some(reserved) =
                cx.shared
                    .pool
                    .reserve(placement, &queued.needs, &key, principal)
            {
                let number = numbers.next();
                if let Some(number) = number {
                    self.numbers.assign(&key, number);
                }
                self.launch(task_id, definition, &reserved, Some(key), number, cx);
            }
        }
        if self.numbers.of_volumes().len() > numbered_volumes {
            self.store(cx);
        }
        before - *cx.budget
    }

    /// Returns the counts of tasks per agent (the census) against which constraints are checked
    /// when a task of an outdated version is launched, as happens while a rolling update waits for
    /// approval. That version has its own constraints, which count only the outdated tasks. Returns
    /// `None` if the app's normal census applies.
    pub(super) fn census_of_outdated(&self, definition: &Definition) -> Option<Census> {
        if !self.outdates(definition) || definition.app.is_resident() {
            return None;
        }
        let mut census = empty_census(&definition.app);
        census.pin(self.mounting.host.as_ref().map(|host| host.id.clone()));
        let tasks = self.tasks.all().values();
        let counted = tasks.filter(|task| task.is_outdated && !task.is_inactive);
        for task in counted {
            census.add(&task.agent);
        }
        Some(census)
    }

    /// Launches missing tasks on the app's idle reservations, so that they get their existing
    /// volumes. A reservation is used if its agent matches the constraints, and it is offered and
    /// can be resized to `needs`. Returns how many of the missing tasks belong on such
    /// reservations, whether or not they were launched, so that the caller does not place them
    /// elsewhere.
    fn relaunch(&mut self, active: &Arc<Definition>, needs: &Needs, cx: &mut Context<'_>) -> usize {
        // The previous version may have no volumes, if the app is gaining its first one.
        if needs.volumes.is_empty() {
            return 0;
        }
        let idle = self.next_volumes();
        for (key, agent) in &idle {
            if cx.shared.pool.is_spent() {
                break;
            }
            if self.held_volumes.contains_key(key) {
                continue;
            }
            // The census evaluates the app's placement constraints.
            let is_allowed = self
                .tasks
                .census()
                .is_some_and(|census| census.matches(agent));
            if is_allowed
                && self.is_offered(key, &agent.id, needs, &cx.shared.pool)
                && matches!(
                    self.fit(key, &agent.id, needs, cx),
                    Fit::Exact | Fit::Changed
                )
                && let Some(placement) = cx.shared.pool.reuse(key, &agent.id, needs)
            {
                let task_id = self.new_task_id(cx.shared);
                let number = self.number_of(key);
                self.launch(
                    task_id,
                    active,
                    &placement,
                    Some(Arc::clone(key)),
                    number,
                    cx,
                );
            }
        }
        idle.len()
    }

    /// Whether a new task of `app` must pass a readiness check. As in Marathon, that is required
    /// during a deployment. It is also required whenever Tepui scales the app or routes to it.
    fn checks_readiness(&self, app: &App, shared: &Shared) -> bool {
        let is_routed = app.is_routed() || !shared.balancers.is_empty();
        !app.readiness_checks.is_empty()
            && (self.action.is_some() || app.autoscale.is_some() || is_routed)
    }

    fn new_task_id(&self, shared: &mut Shared) -> TaskId {
        let text = format!("{}.{}", self.id.flat(), UpdateId::draw(&mut shared.rng));
        TaskId::new(&text).expect("an app's id and a UUID form a valid task id")
    }

    /// Launches one task or pod instance at `placement`, on the volumes of `reservation` if given.
    /// The task is stored in the same step, so it never runs without a record. `number` is that of
    /// the instance or of its volumes.
    fn launch(
        &mut self,
        task_id: TaskId,
        definition: &Arc<Definition>,
        placement: &Placement,
        reservation: Option<Arc<str>>,
        number: Option<u32>,
        cx: &mut Context<'_>,
    ) {
        let app = &definition.app;
        let task = Arc::new(Task {
            id: task_id.clone(),
            definition: Arc::clone(definition),
            agent: Arc::clone(&placement.agent),
            host_ports: placement.host_ports.clone(),
            ip_addresses: Vec::new(),
            reported: TaskState::Staging,
            staged_at: cx.now.wall,
            started_at: None,
            health: vec![Health::default(); app.health_checks.len()],
            passed_readiness_check: !self.checks_readiness(app, cx.shared),
            readiness: None,
            awaits_min_uptime: self.needs_min_uptime(app, &cx.shared.config),
            kill: None,
            unreachable_since: None,
            is_inactive: false,
            is_outdated: self.outdates(definition),
            is_abandoned: false,
            is_evacuating: false,
            is_misplaced: false,
            reservation,
            number: number.filter(|_| self.numbers_tasks()),
            check: None,
            containers: pod::staged(app, cx.now.wall),
        });
        record::store_task(&task, cx.step);
        cx.archive.retain(&self.id, definition.version);
        if let Some(key) = &task.reservation {
            self.use_reservation(key, &task, &placement.resources, cx);
        }
        self.record_writer(definition, cx);
        self.record_run(&task, cx);
        // A rolling update of an every-agent app may be waiting for this launch on the agent.
        self.remove_vacancy(&task.agent.id, cx);
        self.add_task(Arc::clone(&task), cx.now, cx.shared);
        // These labels select previous values of secrets, after a rollback.
        let pins = self.secret_pins(definition, &cx.shared.secrets);
        if let Some(mut group) = pod::group(&task, &cx.shared.config) {
            for member in &mut group.members {
                member.spec.labels.extend_from_slice(&pins);
                names::add(&mut member.spec, app, number);
            }
            if app.network.is_cluster() {
                group.network = cx.network.joining_network(app);
                for member in &mut group.members {
                    member.spec.network.clone_from(&group.network);
                }
            }
            let (executor, tasks) = group.into_tasks(placement);
            cx.shared.pool.launch_group(placement, executor, tasks);
        } else {
            let mut spec = spec::task(&task, &cx.shared.config);
            spec.labels.extend(pins);
            let named = &cx.shared.named;
            let is_resolved = spec.resolve_mounts(&|mount| named.row(&mount.volume));
            let is_there = |row: &NamedVolume| row.is_open && row.agent_id == task.agent.id;
            assert!(
                is_resolved && spec.mounted.iter().all(is_there),
                "a task starts only beside its open volumes"
            );
            names::add(&mut spec, app, number);
            if app.network.is_cluster() {
                spec.join_cluster_network(cx.network.joining_network(app));
            }
            cx.shared
                .pool
                .launch(placement, spec.into_task(task_id, placement));
        }
        cx.shared.launched += 1;
        *cx.budget = cx.budget.saturating_sub(1);
        let message = String::new();
        cx.emit(Event::Status { task, message });
    }
}
