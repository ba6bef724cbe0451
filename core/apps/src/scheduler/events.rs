//! Handles the master's events, and timeouts.

use super::{Services, Turn};
use crate::api::{self, Task};
use crate::definition::PathId;
use crate::routing::Input as ToRouting;
use crate::service::{Service, Timer, is_scratch};
use crate::volumes::{Input as ToVolumes, Volumes};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Filters, InverseOffer, TaskState, TaskStatus};
use tepui_core::scheduler::Event;

/// How long deployments wait for reconciliation. A new master reports no tasks of an agent until
/// that agent has re-registered, which may take minutes.
const RECONCILIATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a task's timeout is postponed while reconciliation is in progress.
const POSTPONED: Duration = Duration::from_secs(1);
/// How soon the scheduler asks the master to repeat an inverse offer. The repetition is needed
/// because the master does not report a cancelled maintenance: it only stops sending inverse offers
/// for it.
const ASKED_AGAIN_AFTER: Duration = Duration::from_secs(10);
const STAY_AFTER: Duration = Duration::from_secs(60);
/// How often to look for unowned reservations. Agents that were absent during one sweep are covered
/// by a later one.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

impl Services {
    /// Passes one event from the master to the handler for its type.
    pub(super) fn handle_event(&mut self, event: &Event, turn: &mut Turn<'_>) {
        match event {
            Event::Subscribed {
                framework_id,
                master,
            } => {
                let again = self.framework_id.replace(framework_id.clone()).is_some();
                self.shared.is_reconciled = false;
                let end = turn.now.mono + RECONCILIATION_TIMEOUT;
                self.shared.timers.set(Timer::Reconciliation, end);
                // A new subscription includes only the scheduler's own role, so tell the master
                // about the roles of the app groups again.
                self.roles.announce(self.shared.pool.has_region());
                self.tell_volumes(ToVolumes::Subscribed, turn);
                // Look for leftover reservations, if the scheduler's roles can have any.
                if !self.shared.config.role.is_any() || self.roles.have_volumes() {
                    self.shared.sweep(turn.now);
                }
                turn.emit(api::Event::Registered {
                    framework_id: framework_id.clone(),
                    master: master.clone(),
                    again,
                });
            }
            Event::Disconnected => {
                self.shared.is_reconciled = false;
                self.shared.timers.cancel(&Timer::Reconciliation);
                turn.emit(api::Event::Disconnected);
            }
            Event::Reconciled => self.on_reconciled(),
            Event::Update { status } => self.on_status(status, turn),
            Event::LaunchDropped { task_ids } => {
                let why = "The launch was not sent: the connection to the master had ended.";
                for task_id in task_ids {
                    if is_scratch(task_id) {
                        self.procedures.on_scratch_dropped(task_id);
                    } else if let Some(id) = PathId::of_task(task_id) {
                        self.touch_service(&id, turn, |service, cx| {
                            service.give_up(
                                &Task::instance_of(task_id),
                                TaskState::Dropped,
                                why,
                                cx,
                            );
                        });
                    }
                }
            }
            Event::InverseOffers(offers) => self.on_inverse_offers(offers, turn),
            Event::Message {
                agent_id,
                executor_id,
                data,
            } => turn.emit(api::Event::Message {
                agent_id: agent_id.clone(),
                executor_id: executor_id.clone(),
                data: Arc::clone(data),
            }),
            Event::Operation { status } => {
                self.tell_volumes(ToVolumes::OperationStatus(status), turn);
            }
            Event::Failure {
                agent_id,
                executor_id: None,
                ..
            } => self.on_agent_lost(agent_id, turn),
            // The pool handles offers within the same step. The tasks of a failed executor get
            // their own statuses.
            Event::Offers(_)
            | Event::Rescind { .. }
            | Event::RescindInverseOffer { .. }
            | Event::Failure { .. } => {}
        }
    }

    /// Stops rolling updates of every-agent apps from waiting to launch a replacement on an agent
    /// that was lost. The agent's tasks get their own statuses. Such an app runs one task on each
    /// agent. A *vacancy* is an agent whose old task was killed and whose new task is not launched
    /// yet. On a lost agent, it would stall the deployment.
    fn on_agent_lost(&mut self, agent_id: &AgentId, turn: &mut Turn<'_>) {
        self.tell_volumes(ToVolumes::AgentLost(agent_id), turn);
        let waiting = self.deployments.awaited_apps();
        let is_vacant = |id: &&PathId| {
            self.services
                .get(*id)
                .is_some_and(|service| service.is_vacant(agent_id))
        };
        for id in waiting.filter(is_vacant).cloned().collect::<Vec<_>>() {
            self.touch_service(&id, turn, |service, cx| {
                service.remove_vacancy(agent_id, cx);
            });
        }
    }

    /// Handles the end of reconciliation, or its timeout. All apps then converge, because they may
    /// now kill tasks. Reconciliation follows each subscription: the master reports the current
    /// state of all tasks, which the scheduler's records may lack until then.
    fn on_reconciled(&mut self) {
        self.shared.timers.cancel(&Timer::Reconciliation);
        if !self.shared.is_reconciled {
            self.shared.is_reconciled = true;
            self.touched.extend(self.services.keys().cloned());
        }
    }

    /// Routes a task status to the task's app. A status for a made-up task answers a query about an
    /// agent's state. Any other task is unknown, and is killed if it is still running.
    fn on_status(&mut self, status: &TaskStatus, turn: &mut Turn<'_>) {
        let task_id = &status.task_id;
        if is_scratch(task_id) {
            return self.on_scratch_status(status, turn.now);
        }
        let instance = Task::instance_of(task_id);
        if let Some(task) = self.task(&instance).cloned() {
            self.take_notice(&task, status, turn.now.wall);
            self.touch_service(task.app_id(), turn, |service, cx| {
                if instance == *task_id {
                    service.on_status(status, cx);
                } else {
                    // The status is for one container of a pod instance.
                    service.on_container_status(&instance, status, cx);
                }
            });
            self.tell_volumes(ToVolumes::TaskStatus(&task, status), turn);
            return;
        }
        self.tell_volumes(ToVolumes::OtherStatus(status), turn);
        if Volumes::is_probe(task_id) {
            return;
        }
        let is_running = !status.state.is_over() && status.state != TaskState::Unreachable;
        self.shared.named.on_unknown_task(status, is_running);
        if status.state.is_terminal() {
            turn.emit(api::Event::UnknownTaskEnded(task_id.clone(), status.state));
        } else if is_running {
            // Tasks are stored before they are launched, so an unknown task is one that the
            // scheduler has given up on. Kill it.
            let agent_id = status.agent_id.clone();
            self.shared
                .kills
                .add(task_id.clone(), agent_id, turn.now.mono);
        }
    }

    /// Handles inverse offers, by which the master announces the maintenance of agents. Starts
    /// moving an agent's tasks away if its maintenance is near. Accepts an inverse offer if all
    /// tasks can leave its agent, and declines it otherwise.
    fn on_inverse_offers(&mut self, offers: &[Arc<InverseOffer>], turn: &mut Turn<'_>) {
        let mut accepted = Vec::new();
        let mut declined = Vec::new();
        for offer in offers {
            let is_due = tepui_workload::is_maintenance_due(offer.unavailability, turn.now.wall);
            // If no further inverse offer arrives, this timer cancels the evacuation.
            let timer = Timer::Stay(offer.agent_id.clone());
            self.shared.timers.set(timer, turn.now.mono + STAY_AFTER);
            if self.evacuate(&offer.agent_id, is_due, turn) {
                accepted.push(offer.id.clone());
            } else {
                declined.push(offer.id.clone());
            }
        }
        let filters = Filters {
            refuse: ASKED_AGAIN_AFTER,
        };
        if !accepted.is_empty() {
            let offer_ids = accepted;
            turn.step
                .call(Call::AcceptInverseOffers { offer_ids, filters });
        }
        if !declined.is_empty() {
            let offer_ids = declined;
            turn.step
                .call(Call::DeclineInverseOffers { offer_ids, filters });
        }
    }

    /// Marks the tasks on an agent to be moved away because its maintenance is near, or unmarks
    /// them if `is_due` is false. Returns whether all of them can leave the agent without loss. The
    /// caller accepts the master's inverse offer, which requests the agent back, only if the result
    /// is true.
    fn evacuate(&mut self, agent_id: &AgentId, is_due: bool, turn: &mut Turn<'_>) -> bool {
        let tasks: Vec<TaskId> = self
            .shared
            .by_agent
            .get(agent_id)
            .into_iter()
            .flatten()
            .cloned()
            .collect();
        let mut can_leave = true;
        for task_id in &tasks {
            if let Some(id) = PathId::of_task(task_id) {
                let result =
                    self.touch_service(&id, turn, |service, _| service.evacuate(task_id, is_due));
                can_leave &= result != Some(false);
            }
        }
        can_leave
    }

    /// Passes an expired timer of the apps to the handler for its kind. Task timers are postponed
    /// until reconciliation is complete.
    pub(super) fn on_timer(&mut self, timer: Timer, turn: &mut Turn<'_>) {
        // After a pause of the process, timers fire late and in the order of their deadlines. Do
        // not postpone one of them for a reconciliation that has timed out meanwhile.
        let timeout = self.shared.timers.at(&Timer::Reconciliation);
        if timeout.is_some_and(|at| at <= turn.now.mono) {
            self.on_reconciled();
        }
        // A trial cluster must not probe before reconciliation: it lists the real cluster's tasks.
        let is_foreign = matches!(timer, Timer::Check(..)) && self.shared.config.is_trial;
        if (matches!(timer, Timer::Task(_)) || is_foreign) && !self.shared.is_reconciled {
            // The task may already have reached the awaited state. Wait for reconciliation to
            // report it.
            return self.shared.timers.set(timer, turn.now.mono + POSTPONED);
        }
        match timer {
            Timer::Task(task_id) => {
                if let Some(id) = PathId::of_task(&task_id) {
                    self.touch_service(&id, turn, |service, cx| {
                        service.on_task_timer(&task_id, cx);
                    });
                }
            }
            Timer::Check(task_id, check) => {
                if let Some(id) = PathId::of_task(&task_id) {
                    self.touch_service(&id, turn, |service, cx| {
                        service.on_check_timer(&task_id, check, cx);
                    });
                }
            }
            Timer::Delay(id) => {
                self.touch_service(&id, turn, |service, _| service.wake());
            }
            Timer::Rollout(id) | Timer::Claim(id) => {
                // The closure is empty because `touch_service` converges the app anyway, which
                // checks whether its rollout is overdue or due for promotion, and makes its claim.
                self.touch_service(&id, turn, |_, _| ());
            }
            Timer::Moves(id) => {
                self.touch_service(&id, turn, Service::expire_moves);
            }
            Timer::Vacancies(id) => {
                self.touch_service(&id, turn, Service::expire_vacancies);
            }
            Timer::Reservation(id, key) => {
                let is_lost = self.touch_service(&id, turn, |service, cx| {
                    service.on_reservation_timer(&key, cx)
                });
                if is_lost == Some(true) {
                    self.tell_volumes(ToVolumes::RequestLost(&id, &key), turn);
                }
            }
            // The master no longer announces maintenance of this agent, so its tasks stay.
            Timer::Stay(agent_id) => {
                self.evacuate(&agent_id, false, turn);
            }
            Timer::Balancer(name) => {
                self.shared.expire_balancer(&name, turn.now, turn.step);
                self.tell_routing(ToRouting::BalancerExpired(&name), turn);
            }
            Timer::Reconciliation => self.on_reconciled(),
            // A sweep (a period of requesting offers to find leftover reservations) ends. The same
            // timer starts the next one.
            Timer::Sweep if self.shared.is_sweeping => {
                self.shared.is_sweeping = false;
                self.tell_volumes(ToVolumes::SweepEnded, turn);
                let next = turn.now.mono + SWEEP_INTERVAL;
                self.shared.timers.set(Timer::Sweep, next);
            }
            Timer::Sweep => self.shared.sweep(turn.now),
        }
    }
}
