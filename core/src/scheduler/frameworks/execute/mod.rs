//! The framework behind `tepui execute`. It accepts the first offer that fits, waits for its task
//! to end, and exits with the task's exit status.
//!
//! A task is launched again, under a new id, only if it is certain that it never ran: its launch
//! was dropped, or its agent is registered and never received it.

mod config;
mod invariants;

pub use config::Config;

use super::Room;
use super::context::Context;
use super::offers::{Interest, answer};
use crate::ids::{AgentId, TaskId};
use crate::invariant::Invariant;
use crate::message::scheduler::Call;
use crate::model::{EndCause, Filters, Offer, Reason, TaskInfo, TaskState, TaskStatus};
use crate::outbox::Outbox;
use crate::scheduler::{Action, ConfigError, Event, Exit, KillCause, Logic, Notice};
use crate::time::{Now, Time};
use crate::wire::{self, DecodeError};
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// If a master reports a task's end without the exit status, wait this long for the agent's own
/// update. Agents repeat an unacknowledged update after 10 s, and again after 20 s.
pub const EXIT_STATUS_WAIT: Duration = Duration::from_secs(35);

/// The state of one instance of the command that this framework executes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Standing")]
pub enum InstanceState {
    /// Waits for an offer.
    Waiting,
    /// Launched, and possibly running.
    Launched {
        /// The task's id.
        task_id: TaskId,
        /// The agent on which the task was launched.
        agent_id: AgentId,
        /// The agent's host name.
        hostname: String,
        /// The task's state in its latest status update.
        state: TaskState,
        /// Whether any update showed that the task started.
        started: bool,
    },
    /// The instance has reached its final state, and will not be launched again.
    Over {
        /// The final state.
        state: TaskState,
        /// The exit status that `tepui execute` returns for this task.
        code: u8,
        /// The message of the last update, for operators.
        message: String,
    },
}

/// The framework logic behind `tepui execute`: it launches the instances of one task, and tracks
/// them until they have ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Execute {
    config: Config,
    instances: Vec<InstanceState>,
    /// The number of the last launch. Numbers never repeat, because they are part of the task ids.
    serial: u64,
    interest: Interest,
    /// Whether the execution was cancelled. Then no more tasks are launched.
    cancelled: bool,
    /// Tasks that a master has reported as ended, without their exit status. The agent's own update
    /// contains the exit status. Each entry has the time until which that update is awaited, and
    /// the master's status, which is used if the update does not arrive.
    #[serde(skip)]
    unexplained: BTreeMap<TaskId, (Time, Arc<TaskStatus>)>,
}

/// A request to the `Execute` framework while it runs its tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Kill all tasks, and launch no more. The execution ends when all tasks have ended.
    Cancel,
}

impl Execute {
    /// Creates the framework's logic from `config`, with all instances waiting to be launched.
    ///
    /// # Errors
    /// If a setting is invalid. The error identifies that setting.
    pub fn new(config: Config) -> Result<Execute, ConfigError> {
        config.validate()?;
        Ok(Execute {
            instances: vec![InstanceState::Waiting; config.instances as usize],
            config,
            serial: 0,
            interest: Interest::default(),
            cancelled: false,
            unexplained: BTreeMap::new(),
        })
    }

    /// The state of each instance.
    #[must_use]
    pub fn instances(&self) -> &[InstanceState] {
        &self.instances
    }

    /// How many tasks were launched, including those that never ran.
    #[must_use]
    pub fn launches(&self) -> u64 {
        self.serial
    }

    fn waiting(&self) -> bool {
        self.instances.contains(&InstanceState::Waiting)
    }

    fn on_offers(&mut self, offers: &[Arc<Offer>], cx: &mut Context<'_>) {
        let mut tasks = Vec::with_capacity(offers.len());
        for offer in offers {
            tasks.push(self.place(offer, cx));
        }
        if tasks.iter().any(|tasks| !tasks.is_empty()) {
            cx.persist(self);
        }
        answer(offers, tasks, Filters::DEFAULT, cx.fx);
        self.update_interest(cx);
    }

    fn place(&mut self, offer: &Offer, cx: &mut Context<'_>) -> Vec<Arc<TaskInfo>> {
        let mut room = Room::new(&offer.resources);
        let mut tasks = Vec::new();
        for (number, instance) in self.instances.iter_mut().enumerate() {
            if *instance != InstanceState::Waiting {
                continue;
            }
            let template = &self.config.task;
            let Some(resources) = room.take(&template.resources) else {
                break;
            };
            self.serial += 1;
            let task_id = template.task_id(number as u64, self.serial);
            *instance = InstanceState::Launched {
                task_id: task_id.clone(),
                agent_id: offer.agent_id.clone(),
                hostname: offer.hostname.clone(),
                state: TaskState::Staging,
                started: false,
            };
            cx.launching(&task_id, offer);
            tasks.push(template.task(task_id, template.command.clone(), offer, resources));
        }
        tasks
    }

    fn cancel(&mut self, cx: &mut Context<'_>) {
        self.cancelled = true;
        for instance in &mut self.instances {
            if *instance == InstanceState::Waiting {
                *instance = never_started();
            }
        }
        cx.persist(self);
        self.kill_all(cx);
        self.update_interest(cx);
        self.finish_when_over(cx);
    }

    fn kill_all(&self, cx: &mut Context<'_>) {
        for (task_id, agent_id) in self.tasks() {
            let killed = task_id.clone();
            let why = KillCause::Requested;
            cx.notice(Notice::Killing {
                task_id: killed,
                why,
            });
            cx.call(Call::Kill {
                task_id,
                agent_id,
                grace: None,
            });
        }
    }

    fn update_interest(&mut self, cx: &mut Context<'_>) {
        let waiting = self.waiting();
        self.interest.update(waiting, cx.fx);
    }

    fn find(&mut self, task_id: &TaskId) -> Option<&mut InstanceState> {
        let (number, _) = self.config.task.parse(task_id)?;
        let instance = self.instances.get_mut(usize::try_from(number).ok()?)?;
        let is_current = match instance {
            InstanceState::Launched {
                task_id: current, ..
            } => current == task_id,
            _ => false,
        };
        is_current.then_some(instance)
    }

    fn on_update(&mut self, status: &Arc<TaskStatus>, cx: &mut Context<'_>) {
        let task_id = &status.task_id;
        if !self.cancelled && lacks_exit_status(status) && self.find(task_id).is_some() {
            let until = cx.now.mono + EXIT_STATUS_WAIT;
            let waiting = self.unexplained.entry(task_id.clone());
            waiting.or_insert_with(|| (until, Arc::clone(status)));
            return;
        }
        self.accept_update(status, cx);
    }

    fn accept_update(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        if status.state.is_over() {
            self.unexplained.remove(&status.task_id);
        }
        let again = !self.cancelled && self.serial < self.config.launches_max();
        let Some(instance) = self.find(&status.task_id) else {
            return;
        };
        let InstanceState::Launched { state, started, .. } = instance else {
            return;
        };
        if *state == status.state {
            return;
        }
        use TaskState as S;
        *state = status.state;
        *started |= matches!(
            status.state,
            S::Starting | S::Running | S::Killing | S::Finished | S::Failed
        );
        // An agent that is gone or unknown may have run the task without reporting it.
        let never_arrived = match status.state {
            S::Dropped => true,
            S::Gone => matches!(
                status.cause(),
                EndCause::NotOnAgent | EndCause::NeverStarted
            ),
            _ => false,
        };
        if never_arrived && !*started && again {
            *instance = InstanceState::Waiting;
        } else if status.state.is_over() {
            *instance = InstanceState::Over {
                state: status.state,
                code: exit_code(status),
                message: status.message.clone(),
            };
        }
        cx.notice(Notice::task(status));
        cx.persist(self);
        self.update_interest(cx);
        self.finish_when_over(cx);
    }

    /// Stops the framework if all instances have ended. The framework's exit status is the first
    /// one that is not 0, or else 0.
    fn finish_when_over(&self, cx: &mut Context<'_>) {
        let mut exit = Exit::SUCCESS;
        for instance in &self.instances {
            let InstanceState::Over {
                state,
                code,
                message,
            } = instance
            else {
                return;
            };
            if *code != 0 && exit.code == 0 {
                exit = Exit {
                    code: *code,
                    message: alloc::format!("{state}: {message}"),
                };
            }
        }
        cx.push(Action::Stop {
            teardown: true,
            exit,
        });
    }
}

fn never_started() -> InstanceState {
    InstanceState::Over {
        state: TaskState::Killed,
        code: 1,
        message: String::from("it was never started"),
    }
}

/// Whether this status is a master's answer to a reconciliation, which only repeats that the task
/// has ended. The agent's update, which contains the exit status, may arrive later.
fn lacks_exit_status(status: &TaskStatus) -> bool {
    status.reason == Some(Reason::Reconciliation)
        && matches!(status.state, TaskState::Failed | TaskState::Killed)
}

/// The exit status that `tepui execute` returns for a task: that of its command, or else that of
/// its executor, or else 1. It is 0 only if the task has finished.
fn exit_code(status: &TaskStatus) -> u8 {
    match (status.command_exit(), status.cause()) {
        (Some(code), _) => code,
        (None, EndCause::ExecutorExited(code)) if !status.is_preemption() => {
            u8::try_from(code).unwrap_or(1).max(1)
        }
        (None, _) => 1,
    }
}

impl Logic for Execute {
    fn on_event(&mut self, now: Now, event: &Event, out: &mut Outbox<Action>) {
        let cx = &mut Context { now, fx: out };
        match event {
            Event::Offers(offers) => self.on_offers(offers, cx),
            Event::Update { status } => self.on_update(status, cx),
            Event::LaunchDropped { task_ids } => {
                let cancelled = self.cancelled;
                for task_id in task_ids {
                    if let Some(instance) = self.find(task_id) {
                        *instance = match cancelled {
                            true => never_started(),
                            false => InstanceState::Waiting,
                        };
                    }
                }
                cx.persist(self);
                self.update_interest(cx);
                self.finish_when_over(cx);
            }
            Event::Subscribed { .. } => {
                if self.cancelled {
                    // The previous leader may not have received the kills, so repeat them.
                    self.kill_all(cx);
                }
                // Stop the framework if all its tasks have already terminated. The previous
                // scheduler process may have exited after the last task terminated, but before it
                // could stop the framework.
                self.finish_when_over(cx);
            }
            Event::Disconnected
            | Event::Rescind { .. }
            | Event::Message { .. }
            | Event::Failure { .. }
            | Event::InverseOffers(_)
            | Event::RescindInverseOffer { .. }
            | Event::Operation { .. }
            | Event::Reconciled => {}
        }
    }

    fn on_tick(&mut self, now: Now, out: &mut Outbox<Action>) {
        let cx = &mut Context { now, fx: out };
        let waiting = self.unexplained.values();
        let due: Vec<_> = waiting
            .filter(|(until, _)| *until <= now.mono)
            .map(|(_, status)| Arc::clone(status))
            .collect();
        for status in due {
            self.accept_update(&status, cx);
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.unexplained.values().map(|(until, _)| *until).min()
    }

    fn on_request(&mut self, now: Now, body: &[u8], out: &mut Outbox<Action>) {
        let cx = &mut Context { now, fx: out };
        match wire::decode(body) {
            Ok(Request::Cancel) => self.cancel(cx),
            Err(error) => {
                cx.refuse(error.to_string());
            }
        }
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let launched = self.instances.iter().filter_map(|instance| match instance {
            InstanceState::Launched {
                task_id, agent_id, ..
            } => Some((task_id.clone(), Some(agent_id.clone()))),
            _ => None,
        });
        launched.collect()
    }

    fn snapshot(&self) -> Vec<u8> {
        wire::encode(self)
    }

    fn restore(&mut self, _now: Now, snapshot: &[u8]) -> Result<(), DecodeError> {
        let read: Execute = wire::decode(snapshot)?;
        if read.instances.len() != self.instances.len() {
            return Err(DecodeError::Malformed {
                expected: "Execute",
                why: "another number of instances than is configured".to_string(),
            });
        }
        *self = Execute {
            config: self.config.clone(),
            interest: Interest::default(),
            ..read
        };
        Ok(())
    }

    fn replay(&mut self, now: Now, record: &[u8]) -> Result<(), DecodeError> {
        // An execution has only a few tasks, so every record contains its whole state.
        self.restore(now, record)
    }

    const INVARIANTS: &'static [Invariant<Execute>] = invariants::INVARIANTS;
}
