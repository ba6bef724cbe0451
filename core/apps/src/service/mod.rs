//! The tasks of one app: their launches, states, checks and kills.
//!
//! Event handlers only record facts. [`Service::converge`] then compares the tasks with the
//! definition, and decides what to launch and kill.

mod approval;
mod autoscale;
mod backoff;
mod checks;
mod claim;
mod completion;
mod context;
mod converge;
mod crash_loop;
mod data_wait;
mod directory;
mod drain;
mod evacuation;
mod every_agent;
mod held;
mod identity;
mod launch;
mod lifecycle;
mod mounts;
mod moves;
mod names;
mod placement;
mod pod;
mod proven;
mod record;
mod reliability;
mod resize;
mod rollout;
mod scratch;
mod secret_rollback;
mod secrets;
mod spec;
mod step_hold;
mod tasks;
mod uptime;
mod volumes;
mod why;

pub use approval::Unapproved;
pub use context::{Context, NetworkAccess, Shared, Timer, VolumeHosts};
pub use data_wait::DataHold;
pub use directory::{Gate, MountWait, MountingTask, NamedVolumes, Site, VolumeStatus};
pub use drain::{Balancers, NETWORK_BALANCER};
pub use evacuation::OpenEvacuation;
pub use pod::outlines;
#[cfg(test)]
pub use record::trace;
pub use record::{
    healthy_task, restore, service_without_messages, settled_service, task_without_messages,
};
pub use rollout::{RolloutPlan, Verdict, why_paused};
pub use scratch::{SCRATCH_MARK, ScratchVolume, is_scratch};
pub use spec::{needs, spare_needs};
pub use step_hold::{StepHold, StepHolds};
pub use volumes::{Detached, Past, named_needs};

use crate::api::{ActionKind, Event, FailedDeployment, Failure, Task};
use crate::definition::{Definition, PathId, Version};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use backoff::Delay;
use core::cmp::Reverse;
use launch::Queued;
use serde::{Deserialize, Serialize};
use tasks::{Class, TaskSet, empty_census};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::EndedTask;
use tepui_core::procedure::ProcedureId;
use tepui_core::time::Time;
use tepui_workload::Census;
use volumes::Reservations;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Service {
    id: PathId,
    /// The version from which tasks are launched. It is older than the latest version until the
    /// app's deployment step starts. `None` for a removed app, whose tasks are all killed.
    active: Option<Arc<Definition>>,
    /// The action that a deployment waits for, and when it began.
    action: Option<(ActionKind, Time)>,
    tasks: TaskSet,
    /// How many more tasks the app may launch now, if its launch backoff is ignored.
    missing: usize,
    /// The state of the app's wait for offers. It is set while the app has too few tasks, and
    /// always for an app that runs on every agent.
    queued: Option<Box<Queued>>,
    /// Whether something has changed so that offers which were declined earlier may now fit this
    /// app's tasks.
    is_woken: bool,
    /// The configurations that never had a ready task, oldest first. Each is identified by its
    /// first version.
    #[serde(rename = "unserved")]
    unproven: Vec<Version>,
    #[serde(with = "backoff::with_end")]
    delay: Option<Delay>,
    last_failure: Option<Arc<Failure>>,
    reservations: Reservations,
    /// The volumes that are being moved, each with its procedure.
    held_volumes: BTreeMap<Arc<str>, ProcedureId>,
    /// For an every-agent app: the agents whose task stopped during a rolling update and has no
    /// replacement yet, each with the time at which the wait for it expires.
    vacancies: BTreeMap<AgentId, Time>,
    /// For each secret, the oldest version that a task may have received.
    secrets: BTreeMap<String, u64>,
    secret_state: secret_rollback::SecretState,
    /// The progress of the current deployment action. Set before the app first converges in that
    /// action.
    #[serde(rename = "rolling")]
    rollout_tracker: Option<Box<rollout::RolloutTracker>>,
    unapproved: Option<Unapproved>,
    /// Whether the app's missing tasks are being launched from its last approved version, instead
    /// of the new version that awaits approval.
    is_refilling: bool,
    #[serde(rename = "setback")]
    failed_deployment: Option<Arc<FailedDeployment>>,
    distrusted: Vec<Version>,
    /// The number of instances that autoscaling has chosen for the app.
    scaled: Option<u32>,
    metrics: autoscale::Metrics,
    moves: moves::Moves,
    #[serde(rename = "room")]
    resize: resize::ResizeState,
    #[serde(default)]
    data_hold: Option<DataHold>,
    numbers: identity::Numbers,
    mounting: mounts::Mounting,
    /// The configuration of the last task that was launched with a writable named volume.
    last_writer: Option<Version>,
    completion: completion::Completion,
    /// The ended tasks that are still to be replaced, with the times of their ends, oldest first.
    #[serde(default)]
    freed: Vec<(EndedTask, Time)>,
}

impl Service {
    /// Creates the state of an app that has no active version and no tasks yet.
    pub fn new(id: PathId) -> Service {
        Service {
            id,
            active: None,
            action: None,
            tasks: TaskSet::default(),
            missing: 0,
            queued: None,
            is_woken: false,
            unproven: Vec::new(),
            delay: None,
            last_failure: None,
            reservations: Reservations::default(),
            held_volumes: BTreeMap::new(),
            vacancies: BTreeMap::new(),
            secrets: BTreeMap::new(),
            secret_state: secret_rollback::SecretState::default(),
            rollout_tracker: None,
            unapproved: None,
            is_refilling: false,
            failed_deployment: None,
            distrusted: Vec::new(),
            scaled: None,
            metrics: autoscale::Metrics::default(),
            moves: moves::Moves::default(),
            resize: resize::ResizeState::default(),
            data_hold: None,
            numbers: identity::Numbers::default(),
            mounting: mounts::Mounting::default(),
            last_writer: None,
            completion: completion::Completion::default(),
            freed: Vec::new(),
        }
    }

    pub fn active(&self) -> Option<&Arc<Definition>> {
        self.active.as_ref()
    }

    pub fn action(&self) -> Option<ActionKind> {
        self.action.map(|(kind, _)| kind)
    }

    pub fn tasks(&self) -> &TaskSet {
        &self.tasks
    }

    pub fn missing(&self) -> usize {
        self.missing
    }

    pub fn last_failure(&self) -> Option<&Arc<Failure>> {
        self.last_failure.as_ref()
    }

    /// Formats the parts of the app's state that must survive a failover, so that simulations can
    /// compare them before and after one. See [`crate::Services::lasting_state`].
    pub fn lasting_state(&self) -> String {
        let active = self.active.as_ref().map(|definition| definition.version);
        let unapproved = self.unapproved.as_ref().map(|unapproved| {
            (
                unapproved.approved.version,
                unapproved.config,
                unapproved.is_paused,
            )
        });
        let versions = (
            active,
            unapproved,
            &self.unproven,
            &self.distrusted,
            self.last_writer,
            &self.completion,
        );
        let secrets = (&self.secrets, &self.secret_state);
        let scaling = (self.scaled, self.metrics.reporters());
        let delay = (self.delay.map(Delay::stored), self.crash_loop());
        let reservations = (
            &self.reservations,
            self.numbers.of_volumes(),
            self.numbers.order(),
        );
        let vacant = self.vacancies.keys();
        format!("{versions:?} {secrets:?} {scaling:?} {delay:?} {reservations:?} {vacant:?}")
    }

    /// Returns each version that this app keeps alive in the archive of definitions, once for each
    /// reference: those of its tasks, the active version, and the last approved one. An invariant
    /// check compares these with the archive's reference counts.
    pub fn references(&self) -> impl Iterator<Item = Version> {
        let tasks = self.tasks.all().values().map(|task| &task.definition);
        let approved = self
            .unapproved
            .iter()
            .map(|unapproved| &unapproved.approved);
        let all = tasks.chain(&self.active).chain(approved);
        all.map(|definition| definition.version)
    }

    /// Continues an action that a previous leader started.
    pub fn resume(&mut self, action: ActionKind, now: Time) {
        self.action = Some((action, now));
    }

    /// Clears the app's deployment action, because another deployment takes over the app. The list
    /// of vacant agents (those whose task is being replaced) is kept for that deployment.
    pub fn hand_over(&mut self) {
        self.action = None;
        self.rollout_tracker = None;
    }

    /// Ends the action (such as a scale or restart) that a deployment was waiting for, because it
    /// is finished or the deployment was cancelled.
    ///
    /// A *resident* app is one with persistent volumes.
    pub fn end_action(&mut self, cx: &mut Context<'_>) {
        // Resources that were reserved for the rolling update may be left over. A sweep (a period
        // of requesting offers) finds and releases them.
        if self.action() == Some(ActionKind::Restart) && self.is_resident() {
            cx.shared.sweep(cx.now);
        }
        // Clear the action, and stop waiting for agents whose old task has no replacement yet.
        self.hand_over();
        self.clear_vacancies(cx);
    }

    /// Makes `definition` the version from which tasks are launched, and starts the deployment's
    /// `action`, if any. A `definition` of `None` means that the app was removed. Tasks that become
    /// outdated are only replaced if the action is `Restart`.
    pub fn activate(
        &mut self,
        definition: Option<Arc<Definition>>,
        action: Option<ActionKind>,
        cx: &mut Context<'_>,
    ) {
        self.action = action.map(|kind| (kind, cx.now.mono));
        self.rollout_tracker = None;
        // Before the app switches to the new definition, record whether the previous one has ever
        // had a ready task.
        self.review_active_config(cx.now, &cx.shared.config);
        if let Some(after) = &definition {
            cx.archive.retain(&self.id, after.version);
        }
        let before = core::mem::replace(&mut self.active, definition);
        if let Some(before) = &before {
            cx.archive.release(&self.id, before.version, cx.step);
        }
        self.adapt_autoscaling(before.as_deref());
        self.review_number_order();
        self.review_completion(before.as_deref());
        let config = |definition: &Arc<Definition>| definition.last_config_change_at;
        if before.as_ref().map(config) != self.active.as_ref().map(config) {
            self.on_new_config(before, cx);
        }
        self.review_approval(cx);
        // Renew the deadlines of unreachable tasks and the readiness of all tasks, because the new
        // definition may have another unreachable strategy or readiness check.
        let tasks: Vec<Arc<Task>> = self.tasks.all().values().cloned().collect();
        for task in tasks {
            if task.unreachable_since.is_some() {
                self.set_deadline(&task, cx.now, cx.shared);
            }
            self.renew_readiness(&task, cx);
        }
        // Offers that were declined before may fit now.
        self.is_woken = true;
        self.store(cx);
    }

    /// Handles the activation of a version that launches different tasks than `before`. Emits the
    /// events for changed health checks, resets the backoff and the cached placement state, and
    /// recomputes which tasks are outdated or break a constraint. The *census* is that cached
    /// state: the counts of tasks by agent for placement constraints.
    fn on_new_config(&mut self, before: Option<Arc<Definition>>, cx: &mut Context<'_>) {
        let has_checks = |definition: &Arc<Definition>| !definition.app.health_checks.is_empty();
        if let Some(before) = before.filter(has_checks) {
            cx.emit(Event::HealthChecksRemoved(before));
        }
        if let Some(after) = self.active.clone().filter(has_checks) {
            cx.emit(Event::HealthChecksAdded(after));
        }
        self.delay = None;
        self.resize = resize::ResizeState::default();
        self.dequeue(cx.shared);
        self.tasks.drop_census();
        // Comparing definitions is expensive, so do it once for each version.
        let mut outdated_by_version = BTreeMap::new();
        let mut changed: Vec<(TaskId, bool)> = Vec::new();
        for task in self.tasks.all().values() {
            let is_outdated = *outdated_by_version
                .entry(task.definition.version)
                .or_insert_with(|| self.outdates(&task.definition));
            if task.is_outdated != is_outdated {
                changed.push((task.id.clone(), is_outdated));
            }
        }
        for (task_id, is_outdated) in changed {
            self.tasks
                .modify(&task_id, |task| task.is_outdated = is_outdated);
        }
        self.mark_misplaced(cx);
    }

    /// Whether tasks that were launched from `definition` must be replaced under the active
    /// version.
    fn outdates(&self, definition: &Definition) -> bool {
        let Some(active) = &self.active else {
            return true;
        };
        !active.adopts(definition) || self.secret_state.rejects(definition, active)
    }

    /// Recomputes and stores which tasks are *misplaced*: they break a placement constraint, and
    /// must move. Of two conflicting tasks, the more ready and then the older one stays. A launch
    /// never breaks a constraint, but a task that was not counted at the time may count again
    /// later, for example when it returns from being unreachable.
    fn mark_misplaced(&mut self, cx: &mut Context<'_>) {
        let Some(app) = self.active.as_ref().map(|active| &active.app) else {
            return;
        };
        // Include tasks that are being killed, because placement still counts them.
        let is_counted = |task: &&Arc<Task>| !task.is_outdated && !task.is_inactive;
        let mut tasks: Vec<_> = self.tasks.all().values().filter(is_counted).collect();
        if tasks.is_empty() || app.is_resident() {
            return;
        }
        tasks.sort_by_key(|task| (Reverse(Class::of(task).condition), task.staged_at));
        let mut census = empty_census(app);
        let mut changed = Vec::new();
        for task in tasks {
            let is_misplaced = !census.admits(&task.agent);
            if !is_misplaced {
                census.add(&task.agent);
            }
            if is_misplaced != task.is_misplaced {
                changed.push(task.id.clone());
            }
        }
        for task_id in changed {
            self.update(&task_id, cx, |task| task.is_misplaced = !task.is_misplaced);
        }
    }

    /// Whether the task's agent breaks a placement constraint, given the app's other tasks. It is a
    /// cheap test for whether [`Self::mark_misplaced`] must run, which matters when many
    /// unreachable tasks return at once. The counts are the same afterwards. Call this for a task
    /// that counts as an instance again after it was unreachable.
    fn breaks_constraint(&mut self, task: &Task) -> bool {
        assert!(!task.is_inactive, "an inactive task is not in the census");
        let is_counted = !task.is_outdated && task.reservation.is_none();
        let Some(census) = self.census() else {
            return false;
        };
        if !is_counted {
            return false;
        }
        // Temporarily remove the task from the census, to check whether the constraints would allow
        // placing it on its current agent.
        census.remove_as(&task.agent, task.is_misplaced);
        let is_admitted = census.admits(&task.agent);
        census.add_as(&task.agent, task.is_misplaced);
        !is_admitted
    }

    /// Returns the census: the counts of the app's instances by agent, which placement constraints
    /// are checked against. Builds it on first use. `None` only if there is no active version.
    fn census(&mut self) -> Option<&mut Census> {
        if self.tasks.census().is_none() {
            // An app with volumes counts its reservations instead of its tasks.
            let agents = self.agents_of_resident_instances();
            let census = self.tasks.build_census(&self.active.as_ref()?.app);
            agents.iter().for_each(|agent| census.add(agent));
        }
        let census = self.tasks.census_mut()?;
        census.pin(self.mounting.host.as_ref().map(|host| host.id.clone()));
        Some(census)
    }

    /// Changes a task and stores it. Returns the changed task, or `None` if the app has no such
    /// task. Unlike a plain `TaskSet::modify`, the change survives a failover.
    fn update(
        &mut self,
        task_id: &TaskId,
        cx: &mut Context<'_>,
        change: impl FnOnce(&mut Task),
    ) -> Option<Arc<Task>> {
        let task = self.tasks.modify(task_id, change)?;
        record::store_task(&task, cx.step);
        Some(task)
    }

    /// Deletes what is stored about a removed app whose last task has ended, and which has no
    /// volumes any more. Also cancels its timers and emits the final event. The scheduler then
    /// forgets the app.
    pub fn terminate(&mut self, cx: &mut Context<'_>) {
        assert!(
            self.reservations().next().is_none(),
            "volumes need an owner"
        );
        self.clear_vacancies(cx);
        self.dequeue(cx.shared);
        cx.shared.timers.cancel(&Timer::Delay(self.id.clone()));
        record::delete_service(&self.id, cx.step);
        if !self.id.is_named_volume() {
            cx.emit(Event::AppTerminated(self.id.clone()));
        }
    }
}
