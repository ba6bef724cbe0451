//! Simulates executors, and the processes of tasks.

use super::{Delivery, Payload, World};
use crate::host::{STUBBORN_LABEL, TaskProcess, script_of};
use crate::machine::SimNode;
use crate::node::NodeIndex;
use crate::replicated::{Cue, Happening, Program};
use crate::time::SimTime;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::executor::{CheckKind, Effect, Input, Watch};
use tepui_core::ids::TaskId;
use tepui_core::machine::Machine as _;
use tepui_core::message::executor::{Call, Event};
use tepui_core::model::{TaskInfo, TaskState};

/// The exit statuses of a process that a signal ended: 128 + SIGTERM, 128 + SIGKILL.
const TERMINATED: i32 = 143;
const KILLED: i32 = 137;

fn add_details(call: &mut Call, details: &Arc<[u8]>) {
    let statuses = match call {
        Call::Subscribe {
            unacknowledged_updates,
            ..
        } => &mut unacknowledged_updates[..],
        Call::Update { status } => std::slice::from_mut(status),
        Call::Message { .. } => return,
    };
    for status in statuses {
        if status.state == TaskState::Running {
            Arc::make_mut(status).verbatim = Arc::clone(details);
        }
    }
}

impl World {
    /// Converts a delivery to an executor input. Returns `None` if the delivery is about a process
    /// that has exited.
    fn executor_input(&mut self, index: NodeIndex, delivery: Delivery) -> Option<Input> {
        Some(match delivery {
            Delivery::Tick => Input::Tick,
            Delivery::Connected { peer } => Input::Connected { peer },
            Delivery::Disconnected { peer } => Input::Disconnected { peer },
            Delivery::Message {
                peer,
                payload: Payload::AgentToExecutor(event),
            } => {
                if let Event::Kill { task_id, .. } = &event
                    && let Some(process) = self.executor_mut(index).process(task_id)
                {
                    process.is_kill_requested = true;
                }
                Input::FromAgent { peer, event }
            }
            Delivery::ProcessStarted { task_id } => {
                let executor = self.executor_mut(index);
                executor.process(&task_id)?.has_started = true;
                let agent = executor.agent;
                let pid = self.nodes[agent.slot()].host.next_pid();
                Input::ProcessStarted { task_id, pid }
            }
            Delivery::ProcessExited {
                task_id,
                serial,
                status,
            } => {
                let executor = self.executor_mut(index);
                let process = *executor.process(&task_id)?;
                if process.serial != serial {
                    return None;
                }
                executor.processes.retain(|(id, _)| *id != task_id);
                let framework = executor.framework_id().clone();
                let observer = &mut self.observer;
                // A process that succeeds just after its time limit has still exceeded that limit.
                if !process.is_signalled || process.is_kill_requested {
                    observer.exits.on_exit(index, &framework, &task_id, status);
                }
                observer.on_process_end(self.now, index, &framework, &task_id);
                self.report_process_end(&framework, &task_id, Some(status));
                Input::ProcessExited {
                    task_id,
                    status: Some(status),
                    message: String::new(),
                    is_signal: None,
                }
            }
            Delivery::Watch { task_id, watch } => Input::Watch {
                task_id,
                watch: *watch,
            },
            Delivery::Checked { task_id, failure } => Input::Checked {
                task_id,
                kind: CheckKind::Health,
                passed: failure.is_none(),
                seen: Arc::default(),
                cause: failure.unwrap_or_default().into(),
            },
            other => unreachable!("an executor never receives {other:?}"),
        })
    }

    pub(super) fn step_executor(&mut self, index: NodeIndex, delivery: Delivery) {
        let Some(input) = self.executor_input(index, delivery) else {
            return;
        };
        let node = &mut self.nodes[index.slot()];
        let now = node.clock.read(self.now);
        let Some(SimNode::Executor(executor)) = &mut node.machine else {
            unreachable!("the caller checked the node's role");
        };
        self.recorder.input(index, now, &input);
        executor.node.handle(now, input, &mut self.executor_fx);
        let mut effects = std::mem::take(&mut self.executor_scratch);
        self.executor_fx.swap_into(&mut effects);
        for effect in effects.drain(..) {
            if self.nodes[index.slot()].machine.is_none() {
                // The node has halted, so its remaining effects are not executed.
                break;
            }
            self.trace.value(&effect);
            self.recorder.effect(index, &effect);
            self.on_executor_effect(index, effect);
        }
        self.executor_scratch = effects;
    }

    pub(super) fn executor_mut(&mut self, index: NodeIndex) -> &mut crate::host::ExecutorSim {
        let Some(SimNode::Executor(executor)) = &mut self.nodes[index.slot()].machine else {
            unreachable!("only executors run tasks");
        };
        executor
    }

    fn on_executor_effect(&mut self, index: NodeIndex, effect: Effect) {
        if self.nodes[index.slot()].machine.is_none() {
            return;
        }
        match effect {
            Effect::Connect { peer } => {
                let agent = self.executor_mut(index).agent;
                self.dial_node(index, peer, Some(agent), true);
            }
            Effect::Close { peer } => self.close_stream(index, peer),
            Effect::ToAgent { peer, mut message } => {
                if let Some(details) = &self.executor_mut(index).status_details {
                    add_details(&mut message.call, details);
                }
                self.send_stream(index, peer, Payload::ExecutorToAgent(message));
            }
            Effect::Start { task } => self.start_process(index, &task),
            Effect::Signal { task_id, force } => self.signal(index, &task_id, force),
            Effect::Check { task_id, .. } => self.check_health(index, task_id),
            // There is no download to cancel, because simulated executors fetch no files.
            Effect::Cancel { .. } => {}
            Effect::Exit => self.end_container(index, Some(0)),
        }
    }

    pub(super) fn start_process(&mut self, index: NodeIndex, task: &Arc<TaskInfo>) {
        let script = script_of(task.command.as_ref());
        let stubborn = task.labels.iter().any(|label| label.key == STUBBORN_LABEL);
        let executor = self.executor_mut(index);
        executor.serial += 1;
        let serial = executor.serial;
        let process = TaskProcess {
            serial,
            stubborn,
            has_started: false,
            is_kill_requested: false,
            is_signalled: false,
        };
        executor.add_process(&task.task_id, process);
        let framework = executor.framework_id().clone();
        let host = executor.agent;
        self.observer
            .on_process_start(self.now, index, host, &framework, &task.task_id);
        let delay = self.hosts.spawn + self.lateness();
        self.report_process_start(index, host, framework, task, serial, delay);
        let started = self.now + delay;
        let task_id = task.task_id.clone();
        let mut exit = (script.runs_for).map(|after| (started + after, script.exit_code.into()));
        if let Some((_, program)) = self.program_of(index, &task_id) {
            exit = (program.exit).map(|(at, status)| (SimTime::ZERO + at, status));
            if program.watch != Watch::default() {
                let task_id = task_id.clone();
                let watch = Box::new(program.watch.clone());
                self.plan_local(self.now, index, Delivery::Watch { task_id, watch });
            }
        }
        let start = Delivery::ProcessStarted {
            task_id: task_id.clone(),
        };
        self.plan_local(started, index, start);
        if let Some((at, status)) = exit {
            let end = Delivery::ProcessExited {
                task_id,
                serial,
                status,
            };
            self.plan_local(at, index, end);
        }
    }

    /// The program that the simulated users have set for a task, if any, together with the task's
    /// scheduler.
    fn program_of(&mut self, index: NodeIndex, task_id: &TaskId) -> Option<(usize, Arc<Program>)> {
        let framework_id = self.executor_mut(index).framework_id().clone();
        let group = self.group_with(&framework_id)?;
        let process = self.groups[group].processes().get(task_id)?;
        Some((group, process.program.clone()?))
    }

    fn check_health(&mut self, index: NodeIndex, task_id: TaskId) {
        let Some((_, program)) = self.program_of(index, &task_id) else {
            return;
        };
        let (takes, failure) = match self.now.since(SimTime::ZERO) {
            now if now >= program.healthy.end => (program.check_timeout, Some("timed out")),
            now if now < program.healthy.start => (Duration::ZERO, Some("connection refused")),
            _ => (Duration::ZERO, None),
        };
        let at = self.now + self.hosts.spawn + takes;
        self.plan_local(at, index, Delivery::Checked { task_id, failure });
    }

    fn signal(&mut self, index: NodeIndex, task_id: &TaskId, force: bool) {
        let mut at = self.now + self.hosts.die;
        if let Some((group, program)) = self.program_of(index, task_id) {
            at = if force { at } else { at + program.stops_after };
            self.inform_users(group, Happening::Cue(Cue::Signalled(task_id)));
        }
        let Some(process) = self.executor_mut(index).process(task_id) else {
            return;
        };
        process.is_signalled = true;
        let process = *process;
        if process.stubborn && !force {
            return;
        }
        let end = Delivery::ProcessExited {
            task_id: task_id.clone(),
            serial: process.serial,
            status: if force { KILLED } else { TERMINATED },
        };
        self.plan_local(at, index, end);
    }
}
