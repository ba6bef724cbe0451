//! Observes schedulers: the messages that they receive, and the calls that they send.

use super::{Observer, Occurrence};
use crate::node::NodeIndex;
use crate::time::SimTime;
use std::sync::Arc;
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::message::scheduler::{Call, Event, ToMaster, ToScheduler};
use tepui_core::model::{OfferOperation, Reason, TaskInfo, TaskState, TaskStatus};

/// The timeline shows launches only while fewer tasks than this are running.
const FEW_TASKS: usize = 20;

impl Observer {
    /// Called when a scheduler receives a message.
    pub fn on_scheduler_event(&mut self, at: SimTime, node: NodeIndex, message: &ToScheduler) {
        self.ends.on_reply(node, message);
        let ToScheduler::Event(event) = message else {
            return;
        };
        match event {
            Event::Subscribed { framework_id, .. } => {
                self.on_subscribed(at, node, framework_id);
            }
            Event::Update { status } => {
                let Some(framework) = self.frameworks.get(&node).cloned() else {
                    return;
                };
                self.on_told(at, node, &framework, status);
                let is_update = status.update_id.is_some();
                self.tasks.on_update(&framework, &status.task_id, is_update);
            }
            Event::UpdateOperationStatus { status } if self.timeline.chatty() => {
                let id = status
                    .operation_id
                    .as_ref()
                    .map_or("nameless", |id| id.as_str());
                let agent = status
                    .agent_id
                    .as_ref()
                    .map_or("no agent", |id| id.as_str());
                let text = format!("is told that {id} on {agent} is {}", status.state);
                self.note(at, node, &text);
            }
            _ => {}
        }
    }

    fn on_subscribed(&mut self, at: SimTime, node: NodeIndex, framework: &FrameworkId) {
        (self.timeline).alias(&self.names[node.slot()].0, framework.as_str());
        let before = self.frameworks.insert(node, framework.clone());
        if before.is_some_and(|before| before != *framework) {
            self.probe("scheduler.became-another-framework");
        }
        let twice = self
            .frameworks
            .iter()
            .any(|(other, id)| *other != node && id == framework);
        if twice {
            let found = format!("{framework} was given to two schedulers");
            self.violate(at, node, "frameworks.one-identity", found);
        }
        self.occur(Occurrence::Cluster {
            name: "subscribed",
            node,
        });
    }

    fn on_told(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        framework: &FrameworkId,
        status: &TaskStatus,
    ) {
        let task = &status.task_id;
        let state = status.state;
        let result = self.tasks.on_told(framework, task, state);
        self.record_check(at, node, result);
        let result = self.exits.on_told(framework, task, state);
        self.record_check(at, node, result);
        self.witness_state(at, framework, task, state);
        self.count_state(at, node, task, state);
        self.occur(Occurrence::Task { node, state });
        let rare = matches!(
            state,
            TaskState::Lost
                | TaskState::Gone
                | TaskState::Dropped
                | TaskState::Unreachable
                | TaskState::Unknown
                | TaskState::Error
        );
        // For a custom scheduler, also show every terminal state in the timeline, because its
        // author needs to see why the scheduler acts.
        let rare = rare || state.is_over() && self.custom_checks.contains_key(&node);
        if self.timeline.enabled() && !self.timeline.chatty() {
            let who = &self.names[node.slot()].0;
            let shown = rare.then_some(state);
            let is_answer = status.reason == Some(Reason::Reconciliation);
            if self.timeline.is_repeated(who, task, shown) && is_answer {
                return self.timeline.fold(at, who, task);
            }
        }
        if self.timeline.enabled() && (rare || self.timeline.chatty()) {
            // A reconciliation response can repeat the terminal state of a task. The line must say
            // so, or it would look as if the task had terminated twice.
            let why = match status.reason {
                Some(Reason::Reconciliation) => ", in response to reconciliation",
                _ => "",
            };
            // Bypass the tracer, which already has this text as the event's input.
            let text = format!("is told that {task} is {state}{why}");
            self.timeline.keep(at, self.name(node).to_owned(), text);
        }
    }

    fn count_state(&mut self, at: SimTime, node: NodeIndex, task: &TaskId, state: TaskState) {
        let tallies = &mut self.tallies;
        let (tally, count) = match state {
            TaskState::Lost | TaskState::Gone | TaskState::Dropped => {
                (&mut tallies.tasks_lost, "tasks_lost")
            }
            TaskState::Unreachable => (&mut tallies.tasks_unreachable, "tasks_unreachable"),
            TaskState::Failed | TaskState::Error => (&mut tallies.tasks_failed, "tasks_failed"),
            TaskState::Killed => (&mut tallies.tasks_killed, "tasks_killed"),
            TaskState::Finished => (&mut tallies.tasks_finished, "tasks_finished"),
            _ => return,
        };
        *tally += 1;
        self.witness(count, at, node, || {
            format!("is told that {task} is {state}")
        });
    }

    /// Called when a scheduler's process starts.
    pub fn on_scheduler_start(&mut self, node: NodeIndex) {
        self.receipts.on_start(node);
        if let Some(framework) = self.frameworks.get(&node) {
            self.tasks.on_restarted(framework);
        }
    }

    /// Called when a scheduler sends a call.
    pub fn on_scheduler_call(&mut self, at: SimTime, node: NodeIndex, message: &ToMaster) {
        self.tallies.calls += 1;
        let result = self.receipts.on_call(node, &message.call);
        self.record_check(at, node, result);
        self.ends.on_call(node, message);
        self.tasks.on_call(message);
        if let Call::Accept { operations, .. } = &message.call {
            for operation in operations {
                match operation {
                    OfferOperation::Resources { operation, .. } => self.volumes.on_asked(operation),
                    OfferOperation::Launch(tasks) => self.on_launches(at, node, tasks),
                    _ => {}
                }
            }
        }
    }

    /// Checks that the ids of launched tasks are new. If few tasks run, adds a line for each launch
    /// to the timeline.
    fn on_launches(&mut self, at: SimTime, node: NodeIndex, tasks: &[Arc<TaskInfo>]) {
        if let Some(framework) = self.frameworks.get(&node).cloned() {
            for task in tasks {
                let result = self.tasks.on_launch(&framework, &task.task_id);
                self.record_check(at, node, result);
            }
        }
        let few = self.tasks.running_told() < FEW_TASKS;
        if self.timeline.enabled() {
            for task in tasks {
                let id = &task.task_id;
                let agent = &task.agent_id;
                self.report(
                    at,
                    node,
                    few,
                    &format_args!("launches {id} on agent {agent}"),
                );
                (self.timeline.tracer).with(|trace| trace.launches.extend([(id.clone(), at)]));
            }
        }
    }
}
