//! An exercise: this scheduler should keep one primary running, and never two. It has a bug that
//! shows only after a failure.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tepui_sim::author::wire::{self, DecodeError};
use tepui_sim::author::{
    Action, AgentId, Event, Filters, Interest, Logic, Now, Offer, Outbox, Room, Simulated, TaskId,
    TaskInfo, TaskState, TaskTemplate, answer,
};

/// The settings that a scenario can change. This scheduler has none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Config {}

/// The logic of the exercise's scheduler, which should keep one primary task running, and never
/// two.
#[derive(Debug)]
pub struct Primary {
    template: TaskTemplate,
    current: Option<(TaskId, AgentId)>,
    runs: bool,
    started: u64,
    interest: Interest,
}

impl Primary {
    /// The scheduler in its initial state.
    #[must_use]
    pub fn new(_config: &Config) -> Primary {
        Primary {
            template: TaskTemplate::default(),
            current: None,
            runs: false,
            started: 0,
            interest: Interest::default(),
        }
    }

    fn start_on(&mut self, offer: &Offer) -> Vec<Arc<TaskInfo>> {
        if self.current.is_some() {
            return Vec::new();
        }
        let Some(resources) = Room::new(&offer.resources).take(&self.template.resources) else {
            return Vec::new();
        };
        self.started += 1;
        let task_id = self.template.task_id(0, self.started);
        self.current = Some((task_id.clone(), offer.agent_id.clone()));
        let command = self.template.command.clone();
        vec![self.template.task(task_id, command, offer, resources)]
    }

    fn is_current(&self, task_id: &TaskId) -> bool {
        self.current
            .as_ref()
            .is_some_and(|(current, _)| current == task_id)
    }
}

impl Logic for Primary {
    fn on_event(&mut self, _now: Now, event: &Event, out: &mut Outbox<Action>) {
        match event {
            Event::Offers(offers) => {
                let tasks = offers.iter().map(|offer| self.start_on(offer)).collect();
                out.push(Action::Persist(self.snapshot()));
                answer(offers, tasks, Filters::DEFAULT, out);
            }
            Event::Update { status } if self.is_current(&status.task_id) => {
                self.runs = status.state == TaskState::Running;
                let is_lost = status.state == TaskState::Unreachable;
                if is_lost || status.state.is_over() {
                    self.current = None;
                }
                out.push(Action::Persist(self.snapshot()));
            }
            Event::LaunchDropped { .. } => {
                self.current = None;
                out.push(Action::Persist(self.snapshot()));
            }
            _ => {}
        }
        self.interest.update(self.current.is_none(), out);
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let current = self.current.iter().cloned();
        current
            .map(|(task_id, agent_id)| (task_id, Some(agent_id)))
            .collect()
    }

    fn snapshot(&self) -> Vec<u8> {
        wire::encode(&(&self.current, self.runs, self.started))
    }

    fn restore(&mut self, _now: Now, snapshot: &[u8]) -> Result<(), DecodeError> {
        (self.current, self.runs, self.started) = wire::decode(snapshot)?;
        Ok(())
    }
}

impl Simulated for Primary {
    fn missing(&self) -> Option<String> {
        (!self.runs).then(|| "the primary does not run".to_owned())
    }

    fn check_running(running: &[&TaskId]) -> Result<(), String> {
        if running.len() > 1 {
            return Err(format!("{} primaries run at once", running.len()));
        }
        Ok(())
    }
}
