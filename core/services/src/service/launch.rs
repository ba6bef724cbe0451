//! Places the missing tasks of an app on offers.

use super::tasks::empty_census;
use super::{Context, Service, Shared, pod, record, spec};
use crate::api::{Event, Health, Task};
use crate::definition::{Definition, Version};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{TaskId, UpdateId};
use tepui_core::model::{Offer, TaskState};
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
    /// The configuration with these needs.
    config: Version,
    /// Since when no offer has suited.
    pub short_since: Option<Time>,
}

impl Service {
    /// Whether a new task would have its secrets and the right data.
    pub(super) fn can_start(&self, shared: &Shared) -> bool {
        self.has_its_secrets(&shared.secrets) && self.data_hold.is_none()
    }

    /// Call this after `missing` was computed.
    pub(super) fn update_queue(&mut self, active: &Definition, cx: &mut Context<'_>) {
        let is_woken = core::mem::take(&mut self.is_woken);
        let is_everywhere = active.app.every_agent && active.app.instances > 0;
        // The volume of an unreachable task may be offered under another agent id.
        let seeks_volume = active.app.is_resident() && self.tasks.unreachable() > 0;
        let seeks_room = !self.too_small().is_empty();
        if self.missing == 0 && !is_everywhere && !seeks_volume && !seeks_room {
            self.dequeue(cx.shared);
            return;
        }
        let config = active.last_config_change_at;
        if self.queued.as_ref().is_some_and(|one| one.config != config) {
            self.dequeue(cx.shared);
        }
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
            })
        });
        let place = (queued.since, self.id.clone());
        let has_grown = core::mem::replace(&mut queued.requested, self.missing) < self.missing;
        // During a backoff the offers are left to others, unless vacant agents need them.
        if !can_start || (is_delayed && self.vacancies.is_empty()) {
            cx.shared.queue.remove(&place);
        } else if cx.shared.queue.insert(place) || is_new || is_woken || has_grown {
            cx.shared.pool.wake();
        }
    }

    pub(super) fn dequeue(&mut self, shared: &mut Shared) {
        if let Some(queued) = self.queued.take() {
            shared.queue.remove(&(queued.since, self.id.clone()));
        }
    }

    /// Launches as many missing tasks as fit on `offers`, which are in the pool. Returns whether
    /// the app must be steered.
    pub fn place(&mut self, offers: &[Arc<Offer>], cx: &mut Context<'_>) -> bool {
        if !self.vacancies.is_empty() {
            for offer in offers {
                self.renew_vacancy(&offer.agent_id, cx);
            }
        }
        // The app may not have been steered since its secret was deleted.
        let active = self
            .refill()
            .or(self.active.as_ref())
            .cloned()
            .filter(|_| self.can_start(cx.shared));
        let Some(active) = active.filter(|_| self.delay_left(cx.now).is_zero()) else {
            return false;
        };
        let Some(mut queued) = self.queued.take() else {
            return false;
        };
        let before = *cx.budget;
        let is_enlarged = self.enlarge(&queued.needs, cx);
        let pinned = self.relaunch(&active, &queued.needs, cx);
        let mut count = match active.app.every_agent {
            true => offers.len(),
            false => self.missing - pinned,
        };
        let sources = self.sources();
        let mut awaited = 0;
        for (task_id, target) in self.targets() {
            let is_offered = count > 0 && offers.iter().any(|offer| offer.agent_id == target);
            let is_target = |agent: &Agent| agent.id == target;
            if is_offered && self.launch_on(&is_target, 1, &active, &mut queued, cx) > 0 {
                self.reach_target(&task_id);
                count -= 1;
            } else if !sources.is_empty() {
                awaited += 1;
            }
        }
        let is_other = |agent: &Agent| !sources.contains(&agent.id);
        let count = count.saturating_sub(awaited);
        self.launch_on(&is_other, count, &active, &mut queued, cx);
        let has_acted = *cx.budget < before || is_enlarged;
        Service::note_shortage(&mut queued, !has_acted, cx);
        self.queued = Some(queued);
        has_acted
    }

    /// Launches up to `count` tasks on some agents, with new volumes. Returns how many.
    fn launch_on(
        &mut self,
        is_allowed: &dyn Fn(&Agent) -> bool,
        count: usize,
        definition: &Arc<Definition>,
        queued: &mut Queued,
        cx: &mut Context<'_>,
    ) -> usize {
        let before = *cx.budget;
        let demand = Demand {
            exclude: &|agent| (!is_allowed(agent)).then_some(Reason::UnfulfilledConstraint),
            ..Demand::new(&queued.needs, count.min(before))
        };
        let mut former = self.census_of_former(definition);
        let pool = &mut cx.shared.pool;
        let placements = match cx.shared.prescribed.get_mut(&self.id) {
            Some(agents) if !agents.is_empty() => Some(pool.place_on(&demand, agents)),
            _ => (former.as_mut().or_else(|| self.census()))
                .map(|all| pool.place(cx.now, &demand, all, &mut queued.waiting)),
        };
        for placement in placements.into_iter().flatten() {
            if cx.shared.pool.is_spent() {
                break;
            }
            let task_id = self.new_task_id(cx.shared);
            if queued.needs.volumes.is_empty() {
                self.launch(task_id, definition, &placement, None, cx);
                continue;
            }
            // The key tells to which app a reservation belongs, as a task's id does.
            let key: Arc<str> = Arc::from(task_id.as_str());
            let principal = cx.shared.config.principal.as_deref();
            if let Some(reserved) =
                (cx.shared.pool).reserve(placement, &queued.needs, &key, principal)
            {
                self.launch(task_id, definition, &reserved, Some(key), cx);
            }
        }
        before - *cx.budget
    }

    /// An outdated version has constraints of its own, which count the outdated tasks.
    fn census_of_former(&self, definition: &Definition) -> Option<Census> {
        if !self.outdates(definition) || definition.app.is_resident() {
            return None;
        }
        let mut census = empty_census(&definition.app);
        let tasks = self.tasks.all().values();
        let counted = tasks.filter(|task| task.is_outdated && !task.is_inactive);
        counted.for_each(|task| census.add(&task.agent));
        Some(census)
    }

    /// Launches tasks on the app's idle reservations. Returns how many of the missing tasks belong
    /// there, whether they were launched or not.
    fn relaunch(&mut self, active: &Arc<Definition>, needs: &Needs, cx: &mut Context<'_>) -> usize {
        let idle = self.next_idle();
        for (key, agent) in &idle {
            if cx.shared.pool.is_spent() {
                break;
            }
            let is_allowed = self.tasks.census().is_some_and(|one| one.matches(agent));
            if is_allowed
                && self.is_offered(key, &agent.id, needs, &cx.shared.pool)
                && matches!(
                    self.fit((key, &agent.id), needs, cx),
                    Fit::Exact | Fit::Changed
                )
                && let Some(placement) = cx.shared.pool.reuse(key, &agent.id, needs)
            {
                let task_id = self.new_task_id(cx.shared);
                self.launch(task_id, active, &placement, Some(Arc::clone(key)), cx);
            }
        }
        idle.len()
    }

    fn new_task_id(&self, shared: &mut Shared) -> TaskId {
        let text = format!("{}.{}", self.id.flat(), UpdateId::draw(&mut shared.rng));
        TaskId::new(&text).expect("an app's id is short, and has only letters that ids may have")
    }

    /// The task is stored in the same step, so it is never launched without an owner.
    fn launch(
        &mut self,
        task_id: TaskId,
        definition: &Arc<Definition>,
        placement: &Placement,
        reservation: Option<Arc<str>>,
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
            is_ready: (self.action.is_none() && app.autoscale.is_none())
                || app.readiness_checks.is_empty(),
            readiness: None,
            is_on_trial: self.needs_trial(app, &cx.shared.config),
            kill: None,
            unreachable_since: None,
            is_inactive: false,
            is_outdated: self.outdates(definition),
            is_abandoned: false,
            is_evacuating: false,
            is_misplaced: false,
            reservation,
            check: None,
            containers: pod::staged(app, cx.now.wall),
        });
        record::store_task(&task, cx.step);
        cx.archive.retain(&self.id, definition.version);
        if let Some(key) = &task.reservation {
            self.use_reservation(key, (&task, &placement.resources), cx);
        }
        self.remove_vacancy(&task.agent.id, cx);
        self.add_task(Arc::clone(&task), cx.now, cx.shared);
        let pins = self.secret_pins(definition, &cx.shared.secrets);
        if let Some(mut group) = pod::group(&task, &cx.shared.config) {
            for member in &mut group.members {
                member.spec.labels.extend_from_slice(&pins);
            }
            (cx.shared.pool).launch_group(placement, group.into_tasks(placement));
        } else {
            let mut spec = spec::task(&task, &cx.shared.config);
            spec.labels.extend(pins);
            (cx.shared.pool).launch(placement, spec.into_task(task_id, placement));
        }
        cx.shared.launched += 1;
        *cx.budget = cx.budget.saturating_sub(1);
        let message = String::new();
        cx.emit(Event::Status { task, message });
    }
}
