//! Checks that a subscriber to the event stream sees the same state as a client that queries the
//! leader. This requires a leader without faults, because events may be lost at the end of a term.

use crate::operator::model::Verdict;
use std::collections::{BTreeMap, BTreeSet};
use tepui_apps::{AppView, DeploymentId, Event, Services};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;

const PROMISE: &str = "services.events-tell-the-state";

#[derive(Debug, Default)]
pub(crate) struct Subscriber {
    states: BTreeMap<TaskId, TaskState>,
    health: BTreeMap<TaskId, bool>,
    /// The deployments that have started and not finished.
    deployments: BTreeSet<DeploymentId>,
}

impl Subscriber {
    pub fn on_event(&mut self, event: &Event) {
        match event {
            Event::Status { task, .. } => {
                self.states.insert(task.id.clone(), task.state());
            }
            Event::HealthChanged { task, alive } => {
                self.health.insert(task.id.clone(), *alive);
            }
            Event::StepStarted(deployment, _) => {
                self.deployments.insert(deployment.id.clone());
            }
            Event::DeploymentSucceeded(deployment) | Event::DeploymentFailed(deployment, _) => {
                self.deployments.remove(&deployment.id);
            }
            _ => {}
        }
    }

    /// Compares the state built from events with the leader's. Call this only when the leader has
    /// released all its outputs.
    pub fn compare(&mut self, leader: &Services, views: &[AppView]) -> Verdict {
        for task in views.iter().flat_map(|view| view.tasks.values()) {
            let told = (self.states.get(&task.id), self.health.get(&task.id));
            let shown = (Some(&task.state()), task.is_healthy());
            if (told.0, told.1.copied()) != shown {
                let found = format!("{} is {shown:?}, but its events say {told:?}", task.id);
                return Err((PROMISE, found));
            }
        }
        self.states.retain(|_, state| !state.is_over());
        for (id, state) in &self.states {
            // An unreachable task need not be listed any more: when the scheduler gives a task up,
            // the last event about it reports it as unreachable.
            if *state != TaskState::Unreachable && leader.task(id).is_none() {
                return Err((PROMISE, format!("{id} has ended without an event")));
            }
        }
        let open: BTreeSet<_> = leader
            .deployments()
            .into_iter()
            .map(|view| view.deployment.id.clone())
            .collect();
        if open != self.deployments {
            let found = format!("{open:?} are open, but events say {:?}", self.deployments);
            return Err((PROMISE, found));
        }
        Ok(())
    }
}
