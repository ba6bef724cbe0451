//! [`Services`], the host of the apps and of four machines: [`crate::deployments`],
//! [`crate::volumes`], [`crate::procedures`] and [`crate::routing`].
//!
//! The host passes each request, event and timeout to the apps or machines that it concerns, and
//! applies the machines' orders. No machine calls another. All of them write to one batch, so that
//! a kill and the removal of its route, or a volume's old and new record, are stored together.
//!
//! Every step ends the same way: procedures advance, the touched apps converge towards their
//! definitions, deployments advance, offers are used or declined, and kills are sent.

mod affected;
mod apps;
mod changes;
mod conversion;
mod deployments;
mod effects;
mod evacuation;
mod events;
mod export;
mod images;
mod images_in_use;
mod intents;
mod invariants;
mod lasting;
mod load;
mod named;
mod notices;
mod permissions;
mod placement;
mod pods;
mod procedures;
mod read;
mod recovery;
mod releases;
mod requests;
mod roles;
mod routing;
mod secrets;
mod setup;
mod step_holds;
mod steps;
mod volume_changes;
mod volumes;

use crate::api::{ActionKind, Answer, Change, Notices, Output, ProcedureRequest, Receipt, Request};
use crate::catalog::Catalog;
use crate::definition::PathId;
use crate::deployments::{Deployments, Input as ToDeployments};
use crate::images::Images;
use crate::keys::CALLBACKS;
use crate::procedures::Procedures;
use crate::released_jobs::Handover;
use crate::releases::Releases;
use crate::routing::{Input as ToRouting, Routing};
use crate::service::{self, Service, Shared};
use crate::volumes::{Input as ToVolumes, Volumes};
use crate::{Config, Writes};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::invariant::Invariant;
use tepui_core::message::directives::{Directives, SchedulerReport};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{ClaimStatus, Offer};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated};
use tepui_core::time::{Now, Time};
use tepui_core::wire::{self, DecodeError};
use tepui_workload::RequestResults;

/// The maximum number of tasks that the scheduler launches or kills on its own in one step. The
/// rest follow in later steps.
const TASKS_PER_STEP_MAX: usize = 5_000;
/// How many timers one step handles.
const TIMERS_PER_STEP_MAX: usize = 10_000;

/// The scheduler for long-running apps, and all its state: the catalog of definitions, the
/// deployments, and each app's tasks.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Services {
    deployments: Deployments,
    volumes: Volumes,
    procedures: Procedures,
    routing: Routing,
    handover: Handover,
    images: Images,
    catalog: Catalog,
    /// One for each app and named volume in the catalog, and for each removed app that still
    /// has tasks.
    services: BTreeMap<PathId, Service>,
    /// The apps whose state has changed, and that must converge at the end of the step.
    touched: BTreeSet<PathId>,
    shared: Shared,
    /// See [`service::Context::budget`].
    budget: usize,
    callbacks: BTreeSet<String>,
    framework_id: Option<FrameworkId>,
    roles: roles::Roles,
    /// What agents have reported about the tasks of each app. It is not stored.
    notices: BTreeMap<PathId, Arc<Notices>>,
    /// Whether this leader has yet to finish its first step.
    is_new_leader: bool,
    receipts: RequestResults<Receipt>,
    releases: Releases,
}

impl Serialize for Services {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Services::serialize(self, serializer)
    }
}

/// A flight recording has the state without its indices.
impl<'de> Deserialize<'de> for Services {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Services, D::Error> {
        let mut state = Services::deserialize(deserializer)?;
        let services = state.services.values_mut();
        services.for_each(Service::rebuild_indices);
        state.routing.rebuild_indices(&state.catalog);
        Ok(state)
    }
}

/// The current step: its time, and the writes, calls and outputs that it has produced.
struct Turn<'a> {
    now: Now,
    step: &'a mut Writes,
}

impl Turn<'_> {
    fn emit(&mut self, event: crate::Event) {
        self.step.emit(Output::Event(self.now.wall, event));
    }
}

impl Services {
    /// Runs at the end of every step, which is the handling of one event, request or tick. Fires
    /// due timers, converges the apps that have changed, launches tasks on `offers`, starts
    /// restarts for changed secrets, and sends kills and other calls to the master.
    fn end_step(&mut self, offers: &[Arc<Offer>], turn: &mut Turn<'_>) {
        if self.is_new_leader {
            self.recover_releases(turn);
        }
        self.recover_named(turn);
        for _ in 0..TIMERS_PER_STEP_MAX {
            if !self.fire_timer(turn) {
                break;
            }
        }
        self.advance_images(turn);
        self.advance_procedures(turn);
        self.converge(turn);
        if !offers.is_empty() {
            self.use_offers(offers, turn);
            // An offer may have shown that a spare exists.
            self.advance_procedures(turn);
            self.converge(turn);
        }
        self.restart_for_secrets(turn);
        self.advance_releases(turn);
        self.tell_routing(ToRouting::StepEnds, turn);
        self.update_framework(&mut turn.step.calls);
        self.shared.named.publish(turn.step);
        let awaits_volumes = self.volumes.awaits_volumes()
            || self.shared.named.wants_offers()
            || self.procedures.wants_offers()
            || self.images.wants_offers()
            || self.volumes.misses_named_volume(self.apps_for_volumes());
        let shared = &mut self.shared;
        let calls = &mut turn.step.calls;
        let wants_offers = !shared.queue.is_empty() || shared.is_sweeping || awaits_volumes;
        shared.pool.settle(turn.now, wants_offers, calls);
        let first_kill = calls.len();
        shared.kills.settle(turn.now, calls);
        // Use the app's current grace period. It can change without a restart, so the task may have
        // been launched with another one.
        for call in &mut calls[first_kill..] {
            if let Call::Kill { task_id, grace, .. } = call {
                let service = PathId::of_task(task_id).and_then(|id| self.services.get(&id));
                let active = service.and_then(Service::active);
                *grace = active.and_then(|active| active.app.grace_period());
            }
        }
        self.kill_containers(first_kill, calls);
        self.revive_by_role(calls);
        self.budget = TASKS_PER_STEP_MAX;
    }

    /// Fires the earliest timer that is due, and returns whether there was one. For equal deadlines
    /// the apps go first, then the volumes, and then the routing.
    fn fire_timer(&mut self, turn: &mut Turn<'_>) -> bool {
        let next = self.next_timer();
        let Some(at) = next.filter(|at| *at <= turn.now.mono) else {
            return false;
        };
        if let Some(timer) = self.shared.timers.pop_due(at) {
            self.on_timer(timer, turn);
        } else if self.volumes.deadline() == next {
            self.tell_volumes(ToVolumes::Timeout, turn);
        } else {
            self.tell_routing(ToRouting::Timeout, turn);
        }
        true
    }

    fn next_timer(&self) -> Option<Time> {
        let deadlines = [
            self.shared.timers.next(),
            self.volumes.deadline(),
            self.routing.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Converges each app whose state has changed (is "touched"), which kills and queues tasks as
    /// its definition requires, and then advances its deployment. Stops when the step's budget of
    /// launches and kills is spent; the remaining apps continue in the next step.
    ///
    /// The loop terminates because an app is only touched again when a deployment enters its next
    /// step, is promoted or fails, or when one of its named volumes changes.
    fn converge(&mut self, turn: &mut Turn<'_>) {
        // Apps that wait for their deployment step go last, because converging the others may start
        // that step. Converging them earlier would kill tasks as surplus that the step needs.
        let mut waiting = BTreeSet::new();
        while self.budget > 0 {
            self.touched.append(&mut self.shared.named.woken);
            let id = match self.touched.pop_first() {
                Some(id) if self.is_waiting(&id) => {
                    waiting.insert(id);
                    continue;
                }
                next => next.or_else(|| waiting.pop_first()),
            };
            let Some(id) = id else { break };
            if id.is_named_volume() {
                self.converge_volume(&id, turn);
                continue;
            }
            self.tell_deployments(ToDeployments::Converging(&id), turn);
            self.review_step_holds(&id, turn);
            // Decide whether the app must launch nothing because the state of its volumes is
            // unclear.
            self.tell_volumes(ToVolumes::Converging(&id), turn);
            let is_finished = self.with_service(&id, turn, Service::converge) == Some(true);
            self.publish(&id, turn);
            if self.budget == 0 {
                // The work budget of this step is used up. The app may have more to do, so queue it
                // for the next step.
                self.touched.insert(id);
                break;
            }
            if is_finished {
                self.tell_deployments(ToDeployments::ActionFinished(&id), turn);
            } else {
                self.evaluate_rollout(&id, turn);
            }
            // If the app waits for volumes, query the master about their agents.
            self.tell_volumes(ToVolumes::Converged(&id), turn);
            // A rollback may just have ordered the app to stop, and waits for that action to end.
            if !self.touched.contains(&id) {
                self.remove_if_terminated(&id, turn);
            }
        }
        self.touched.extend(waiting);
        self.touched.append(&mut self.shared.named.woken);
    }

    /// Whether a deployment locks the app, but has no action for it at the moment.
    fn is_waiting(&self, id: &PathId) -> bool {
        let has_action = self.services.get(id).and_then(Service::action).is_some();
        !has_action && self.deployments.plan_locking(id).is_some()
    }

    /// Deletes all state of a removed app once its last task has stopped.
    fn remove_if_terminated(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let is_empty =
            |service: &Service| service.active().is_none() && service.tasks().all().is_empty();
        if !self.services.get(id).is_some_and(is_empty) || self.catalog.app(id).is_some() {
            return;
        }
        self.tell_volumes(ToVolumes::AppEnded(id), turn);
        self.notices.remove(id);
        self.with_service(id, turn, Service::terminate);
        self.services.remove(id);
    }

    /// Launches the missing tasks of all queued apps on `offers`. The app that has waited longest
    /// chooses first, after those that get back what their own tasks have freed. An app that does
    /// not fit leaves the offers to the next one.
    fn use_offers(&mut self, offers: &[Arc<Offer>], turn: &mut Turn<'_>) {
        self.tell_volumes(ToVolumes::Offers(offers), turn);
        // A reservation may have become idle.
        self.converge(turn);
        let mut queue: Vec<PathId> = self.shared.queue.iter().map(|(_, id)| id.clone()).collect();
        let replacing = self.shared.pool.ready_replacements();
        queue.sort_by_key(|id| !replacing.contains(id.as_str()));
        // Record whether there are unattached ("kept") volumes that may be deleted to free disk
        // space. Then create the spares: empty volumes that users have requested ahead of time.
        self.shared.has_kept_volumes = self.volumes.may_reclaim(self.apps_for_volumes());
        self.tell_volumes(ToVolumes::Placing, turn);
        // The statuses of named volumes are only current if everything has converged.
        if self.touched.is_empty() {
            self.place_named_volumes(turn);
        }
        for id in &queue {
            if self.budget == 0 {
                break;
            }
            // An app is refilling if it replaces lost tasks from its previous version, while its
            // rolling update waits for approval.
            let is_refilling = self
                .services
                .get(id)
                .and_then(Service::refill_version)
                .is_some();
            if self.place(id, offers, turn) && is_refilling {
                // The offers went to tasks of the app's previous version. If that version keeps
                // crashing, it would take the next offers too, so try to place the canaries now.
                self.converge(turn);
                self.place(id, offers, turn);
            }
        }
        // Delete unattached volumes early if a waiting app needs their disk space.
        self.tell_volumes(ToVolumes::Placed(&queue), turn);
        // This step has reached its limit on launches and kills, so request new offers for the apps
        // that were not handled yet.
        if self.budget == 0 {
            self.shared.pool.wake();
        }
    }

    /// Launches an app's missing tasks on `offers`. Returns whether it used any of them. If so, the
    /// app is marked to converge again, because its tasks or reservations have changed.
    fn place(&mut self, id: &PathId, offers: &[Arc<Offer>], turn: &mut Turn<'_>) -> bool {
        let has_acted =
            self.with_service(id, turn, |service, cx| service.place(offers, cx)) == Some(true);
        if has_acted {
            self.touched.insert(id.clone());
        }
        has_acted
    }
}

impl tepui_core::scheduler::replicated::Recordable for Services {}

impl Replicated for Services {
    type Config = Config;
    type Request = Request;
    type Answer = Answer;
    type Output = Output;

    /// Rebuilds the scheduler from the stored entries when this master becomes the leader. Running
    /// deployments resume their current step, and all apps converge in the first step.
    fn restore(
        config: &Config,
        now: Now,
        term: u64,
        rng: Rng,
        entries: &Entries,
    ) -> Result<Services, DecodeError> {
        let stored = crate::export::stored_conventions(entries);
        let config = &Config {
            earlier_conventions: stored.unwrap_or(config.earlier_conventions),
            ..config.clone()
        };
        let mut catalog = Catalog::restore(config, entries)?;
        let mut shared = Shared::new(config, term, &rng);
        shared.restore_balancers(now, entries);
        let mut deployments = Deployments::restore(entries, &mut catalog.archive)?;
        let mut services = service::restore(now, entries, &mut catalog.archive, &mut shared)?;
        deployments.restore_edges(&catalog, &services);
        for action in deployments.current_actions() {
            match services.get_mut(&action.app) {
                Some(service) => service.resume(action.kind, now.mono),
                // The app was removed and has no tasks left, but its deployment step is still
                // waiting for other apps.
                None => {
                    let mut service = Service::new(action.app.clone());
                    service.resume(ActionKind::Stop, now.mono);
                    services.insert(action.app.clone(), service);
                }
            }
        }
        let volumes = Volumes::restore(now, entries, &mut catalog.archive)?;
        let releases = Releases::restore(entries, &mut catalog.archive)?;
        let procedures = Procedures::restore(now, entries)?;
        for (app, key, procedure) in procedures.holds() {
            if let Some(service) = services.get_mut(app) {
                service.hold_volume(key, procedure);
            }
        }
        let apps = routing::view(&catalog, &services, &shared, &deployments);
        let routing = Routing::restore(now, term, entries, apps)?;
        let touched = services.keys().chain(routing.apps_with_address());
        let callbacks = entries.get(CALLBACKS).map(|bytes| wire::decode(bytes));
        let mut all = Services {
            touched: touched.cloned().collect(),
            deployments,
            volumes,
            procedures,
            routing,
            handover: Handover::restore(now, entries)?,
            images: Images::restore(config, term, entries)?,
            catalog,
            services,
            shared,
            budget: TASKS_PER_STEP_MAX,
            callbacks: callbacks.transpose()?.unwrap_or_default(),
            framework_id: None,
            roles: roles::Roles::restore(entries)?,
            notices: BTreeMap::new(),
            is_new_leader: true,
            receipts: RequestResults::restore(entries)?,
            releases,
        };
        all.restore_named(now, entries)?;
        Ok(all)
    }

    /// Handles one event from the master, and then finishes the step. If the event contains offers,
    /// they are used while the step is finished.
    fn on_event(&mut self, now: Now, event: &Event, step: &mut Writes) {
        let turn = &mut Turn { now, step };
        self.begin_turn(turn);
        self.shared.pool.on_event(now, event);
        self.shared.kills.on_event(event);
        self.tell_images(event);
        self.handle_event(event, turn);
        match event {
            Event::Offers(offers) => self.end_step(offers, turn),
            _ => self.end_step(&[], turn),
        }
    }

    /// Handles one request, and then finishes the step. A rejected request returns early.
    fn on_request(&mut self, now: Now, request: Request, step: &mut Writes) -> Answer {
        let turn = &mut Turn { now, step };
        self.begin_turn(turn);
        let reply = self.handle_request(request, turn)?;
        self.end_step(&[], turn);
        Ok(reply)
    }

    /// Whether a request may add to the stored state. Such requests are rejected while the state is
    /// at its size limit, but others, such as deletions, are still handled.
    fn grows_state(request: &Request) -> bool {
        match request {
            Request::Apply { intent, .. } if intent.starts_procedure() => true,
            Request::Apply { intent, .. } if intent.release.is_some() => true,
            Request::Apply { intent, .. } => intent.changes.iter().any(|change| {
                matches!(
                    change,
                    Change::Apps { .. }
                        | Change::Group { .. }
                        | Change::ScaleGroup(..)
                        | Change::RevertGroup(..)
                )
            }),
            Request::Procedures(ProcedureRequest::Start(order)) => !order.dry_run,
            Request::Procedures(ProcedureRequest::StartDueTest(_)) => true,
            Request::Images(crate::ImageRequest::Change { change, .. }) => {
                !matches!(change.action, crate::ImageAction::Remove(_))
            }
            other => matches!(other, Request::Subscribe(_) | Request::Spare(..)),
        }
    }

    fn on_region(&mut self, region: Option<&str>) {
        self.shared.pool.set_region(region);
    }

    fn on_directives(&mut self, now: Now, directives: &Directives, step: &mut Writes) {
        self.follow_directives(now, directives, step);
    }

    fn report_progress(&self, now: Now, _: &Directives) -> SchedulerReport {
        self.report_to_master(now)
    }

    fn on_claims(&mut self, now: Now, statuses: &[ClaimStatus], step: &mut Writes) {
        self.shared.pool.on_claims(statuses);
        self.on_tick(now, step);
    }

    fn on_tick(&mut self, now: Now, step: &mut Writes) {
        let turn = &mut Turn { now, step };
        self.begin_turn(turn);
        self.end_step(&[], turn);
    }

    /// Returns when the scheduler next needs a tick: for its earliest timer, offer or kill.
    fn deadline(&self) -> Option<Time> {
        let shared = &self.shared;
        if !self.touched.is_empty() {
            // The last step ran out of budget, so the next one is due immediately.
            return Some(Time::ZERO);
        }
        let deadlines = [
            self.next_timer(),
            self.procedures.deadline(),
            self.releases.deadline(),
            self.images_deadline(),
            shared.pool.deadline(),
            shared.kills.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns the Mesos tasks to reconcile with the master, each with its agent: those of all
    /// apps, and unknown tasks that are being killed.
    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let mut tasks = Vec::new();
        for (agent_id, on_agent) in &self.shared.by_agent {
            let ids = on_agent
                .iter()
                .filter_map(|id| self.task(id))
                .flat_map(|task| task.mesos_ids());
            tasks.extend(ids.map(|id| (id, Some(agent_id.clone()))));
        }
        let scratch = self.procedures.scratch_tasks();
        tasks.extend(scratch.filter(|(task_id, _)| !self.shared.kills.contains(task_id)));
        let kills = self.shared.kills.tasks();
        tasks.extend(kills.filter(|(task_id, _)| self.task(task_id).is_none()));
        tasks
    }

    const INVARIANTS: &'static [Invariant<Services>] = invariants::INVARIANTS;
}
