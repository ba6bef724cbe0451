//! Handles the master's events, and timeouts.

use super::{Services, Turn};
use crate::api::{self, Task};
use crate::definition::PathId;
use crate::deployments::Running;
use crate::service::{Hosts, Service, Timer};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Filters, InverseOffer, TaskState, TaskStatus};
use tepui_core::scheduler::Event;

/// A new master reports no task of an agent that has not registered again, which may take minutes.
/// Deployments do not wait that long.
const RECONCILIATION_PATIENCE: Duration = Duration::from_secs(10);
/// How long a task's timeout is postponed while the states of tasks are missing.
const POSTPONED: Duration = Duration::from_secs(1);
/// The master does not report that a maintenance was cancelled, but it stops asking.
const ASKED_AGAIN_AFTER: Duration = Duration::from_secs(10);
const STAY_AFTER: Duration = Duration::from_secs(60);
/// Reservations on agents that were away during the last search are found by the next one.
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

impl Services {
    pub(super) fn handle_event(&mut self, event: &Event, turn: &mut Turn<'_>) {
        match event {
            Event::Subscribed {
                framework_id,
                master,
            } => {
                let again = self.framework_id.replace(framework_id.clone()).is_some();
                self.shared.is_informed = false;
                let end = turn.now.mono + RECONCILIATION_PATIENCE;
                self.shared.timers.set(Timer::Informed, end);
                self.roles.announce();
                self.forget_sent_deletions();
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
                self.shared.is_informed = false;
                self.shared.timers.cancel(&Timer::Informed);
                turn.emit(api::Event::Disconnected);
            }
            Event::Reconciled => self.on_informed(),
            Event::Update { status } => self.on_status(status, turn),
            Event::LaunchDropped { task_ids } => {
                let why = "The launch was not sent: the connection to the master had ended.";
                for task_id in task_ids {
                    if let Some(id) = PathId::of_task(task_id) {
                        self.touch(&id, turn, |service, cx| {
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
            Event::Operation { status } => self.on_operation_status(status, turn),
            Event::Failure {
                agent_id,
                executor_id: None,
                ..
            } => self.on_agent_lost(agent_id, turn),
            // Offers are in the pool, and are answered within their step. The tasks of an executor
            // have statuses of their own.
            Event::Offers(_)
            | Event::Rescind { .. }
            | Event::RescindInverseOffer { .. }
            | Event::Failure { .. } => {}
        }
    }

    /// Ends the wait of upgrades for this agent. Its tasks have statuses of their own.
    fn on_agent_lost(&mut self, agent_id: &AgentId, turn: &mut Turn<'_>) {
        let waiting = self.deployments.iter().flat_map(Running::open);
        let is_vacant = |id: &&PathId| {
            self.services
                .get(*id)
                .is_some_and(|one| one.is_vacant(agent_id))
        };
        for id in waiting.filter(is_vacant).cloned().collect::<Vec<_>>() {
            self.touch(&id, turn, |service, cx| {
                service.remove_vacancy(agent_id, cx);
            });
        }
    }

    fn on_informed(&mut self) {
        self.shared.timers.cancel(&Timer::Informed);
        if !core::mem::replace(&mut self.shared.is_informed, true) {
            self.touched = self.services.keys().cloned().collect();
        }
    }

    fn on_status(&mut self, status: &TaskStatus, turn: &mut Turn<'_>) {
        let task_id = &status.task_id;
        let instance = Task::instance_of(task_id);
        if let Some(task) = self.task(&instance).cloned() {
            self.touch(task.app_id(), turn, |service, cx| {
                match instance == *task_id {
                    true => service.on_status(status, cx),
                    false => service.on_container_status(&instance, status, cx),
                }
            });
            self.note_status_on_volume(&task, status, turn);
            return;
        }
        if Hosts::is_probe(task_id) {
            return self.on_host_answer(status, turn);
        }
        self.extend_search(turn.now);
        if status.state.is_terminal() {
            turn.emit(api::Event::UnknownTaskEnded(task_id.clone(), status.state));
        } else if !matches!(status.state, TaskState::Unreachable | TaskState::Unknown) {
            // Tasks are stored before they are launched, so this one was given up.
            let agent_id = status.agent_id.clone();
            (self.shared.kills).add(task_id.clone(), agent_id, turn.now.mono);
        }
    }

    fn on_inverse_offers(&mut self, offers: &[Arc<InverseOffer>], turn: &mut Turn<'_>) {
        let mut accepted = Vec::new();
        let mut declined = Vec::new();
        for offer in offers {
            let is_due = tepui_workload::is_maintenance_due(offer.unavailability, turn.now.wall);
            let timer = Timer::Stay(offer.agent_id.clone());
            self.shared.timers.set(timer, turn.now.mono + STAY_AFTER);
            match self.evacuate(&offer.agent_id, is_due, turn) {
                true => accepted.push(offer.id.clone()),
                false => declined.push(offer.id.clone()),
            }
        }
        let filters = Filters {
            refuse: ASKED_AGAIN_AFTER,
        };
        if !accepted.is_empty() {
            let offer_ids = accepted;
            (turn.step).call(Call::AcceptInverseOffers { offer_ids, filters });
        }
        if !declined.is_empty() {
            let offer_ids = declined;
            (turn.step).call(Call::DeclineInverseOffers { offer_ids, filters });
        }
    }

    /// Returns whether all tasks can leave the agent.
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
                let result = self.touch(&id, turn, |service, _| service.evacuate(task_id, is_due));
                can_leave &= result != Some(false);
            }
        }
        can_leave
    }

    pub(super) fn on_timer(&mut self, timer: Timer, turn: &mut Turn<'_>) {
        if matches!(timer, Timer::Task(_)) && !self.shared.is_informed {
            // What the timeout waits for may have happened, and is reported soon.
            return self.shared.timers.set(timer, turn.now.mono + POSTPONED);
        }
        match timer {
            Timer::Task(task_id) => {
                if let Some(id) = PathId::of_task(&task_id) {
                    self.touch(&id, turn, |service, cx| service.on_task_timer(&task_id, cx));
                }
            }
            Timer::Check(task_id, check) => {
                if let Some(id) = PathId::of_task(&task_id) {
                    self.touch(&id, turn, |one, cx| one.on_check_timer(&task_id, check, cx));
                }
            }
            Timer::Delay(id) => {
                self.touch(&id, turn, |service, _| service.wake());
            }
            Timer::Rollout(id) => {
                self.touch(&id, turn, |_, _| ());
            }
            Timer::Moves(id) => {
                self.touch(&id, turn, Service::expire_moves);
            }
            Timer::Kept(key) => self.expire(&key, turn),
            Timer::Hosts => self.probe_hosts(turn),
            Timer::Forget(key) => self.forget_volume(&key, turn),
            Timer::Search => self.on_search_timer(turn),
            Timer::Vacancies(id) => {
                self.touch(&id, turn, Service::expire_vacancies);
            }
            Timer::Reservation(id, key) => {
                if self.touch(&id, turn, |one, cx| one.on_reservation_timer(&key, cx)) == Some(true)
                {
                    self.abandon(&id, &key, turn);
                }
            }
            Timer::Stay(agent_id) => {
                self.evacuate(&agent_id, false, turn);
            }
            Timer::Balancer(name) => self.shared.expire_balancer(&name, turn.now, turn.step),
            Timer::Informed => self.on_informed(),
            Timer::Sweep if self.shared.is_sweeping => {
                self.shared.is_sweeping = false;
                self.forget_unused_hosts(turn);
                let next = turn.now.mono + SWEEP_INTERVAL;
                self.shared.timers.set(Timer::Sweep, next);
            }
            Timer::Sweep => self.shared.sweep(turn.now),
        }
    }
}
