//! Communication with executors: subscriptions, events and broken connections.

use super::executor_run::ExecutorState;
use super::node::{AgentNode, Timer};
use super::{Context, Effect, Notice, Probe};
use crate::ids::{ContainerId, FrameworkId, Peer, TaskId};
use crate::message::agent::ToMaster;
use crate::message::executor::{Call, Event, ToAgent};
use crate::model::{TaskInfo, TaskState};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl AgentNode {
    pub(super) fn on_executor(&mut self, peer: Peer, message: ToAgent, cx: &mut Context<'_>) {
        let known = self.runs.get(&message.container_id).is_some_and(|run| {
            run.framework_id == message.framework_id && run.executor_id == message.executor_id
        });
        let subscribes = matches!(message.call, Call::Subscribe { .. });
        let speaks = self.executor_peers.get(&peer) == Some(&message.container_id)
            || self.is_between_streams(&message.container_id);
        if !known || (!subscribes && !speaks) {
            let message = alloc::format!(
                "container {} of executor {}/{} is not one that this agent runs",
                message.container_id,
                message.framework_id,
                message.executor_id
            );
            cx.refuse(message.clone());
            let event = Event::Error { message };
            self.emit_when_durable(Effect::ToExecutor { peer, event }, cx);
            self.executor_peers.remove(&peer);
            self.emit_when_durable(Effect::Close { peer }, cx);
            return;
        }
        match message.call {
            Call::Subscribe {
                unacknowledged_tasks,
                unacknowledged_updates,
            } => {
                self.attach(&message.container_id, peer, cx);
                for status in unacknowledged_updates {
                    self.on_update(&message.container_id, status, cx);
                }
                self.after_subscribe(&message.container_id, &unacknowledged_tasks, cx);
            }
            Call::Update { status } => self.on_update(&message.container_id, status, cx),
            Call::Message { data } => self.on_executor_message(&message.container_id, data, cx),
        }
    }

    /// Whether an executor's event stream is disconnected for the moment. The executor's calls are
    /// still accepted, as in Mesos: over HTTP an executor sends calls on other connections than its
    /// event stream.
    fn is_between_streams(&self, container_id: &ContainerId) -> bool {
        let run = self.runs.get(container_id);
        run.is_some_and(|run| run.state == ExecutorState::Running && run.peer.is_none())
    }

    /// Makes `peer` the executor's event stream and closes an older one.
    fn attach(&mut self, container_id: &ContainerId, peer: Peer, cx: &mut Context<'_>) {
        let run = self
            .runs
            .get_mut(container_id)
            .expect("the caller checked that the run exists");
        let before = run.peer.replace(peer);
        if matches!(
            run.state,
            ExecutorState::Registering | ExecutorState::Reregistering
        ) {
            run.state = ExecutorState::Running;
            self.timers.cancel(&Timer::Executor(container_id.clone()));
        }
        run.started = true;
        let framework_id = run.framework_id.clone();
        let executor_id = run.executor_id.clone();
        if let Some(before) = before.filter(|before| *before != peer) {
            self.executor_peers.remove(&before);
            self.emit_when_durable(Effect::Close { peer: before }, cx);
        }
        self.executor_peers.insert(peer, container_id.clone());
        let record = self.checkpoint.executor(&framework_id, &executor_id);
        let executor = Arc::clone(&record.expect("every run has a record").info);
        let framework = self.checkpoint.frameworks.get(&framework_id);
        let framework = framework.and_then(|framework| framework.info.clone());
        let event = Event::Subscribed {
            executor,
            framework: framework.expect("a framework is stored before its executors"),
            agent: self.described(),
            container_id: container_id.clone(),
        };
        self.emit_when_durable(Effect::ToExecutor { peer, event }, cx);
        cx.notice(Notice::ExecutorSubscribed {
            framework_id,
            executor_id,
        });
    }

    /// Sends a newly subscribed executor what it may have missed: launches that waited or were lost
    /// with an older connection, kills, its own shutdown.
    fn after_subscribe(
        &mut self,
        container_id: &ContainerId,
        seen: &[Arc<TaskInfo>],
        cx: &mut Context<'_>,
    ) {
        let run = self
            .runs
            .get(container_id)
            .expect("the run was just attached");
        let framework_id = run.framework_id.clone();
        let executor_id = run.executor_id.clone();
        if run.state == ExecutorState::Terminating {
            self.send_to_executor(container_id, Event::Shutdown, cx);
            self.finish_recovery_early(cx);
            return;
        }
        let seen: BTreeSet<&TaskId> = seen.iter().map(|task| &task.task_id).collect();
        let live = self.live_tasks_of(&framework_id, &executor_id);
        for task_id in &seen {
            let task = self.checkpoint.task(&framework_id, task_id);
            if !task.is_some_and(|task| task.is_live_on(&executor_id)) {
                let task_id = TaskId::clone(task_id);
                let grace = None;
                self.send_to_executor(container_id, Event::Kill { task_id, grace }, cx);
            }
        }
        let mut unseen = Vec::new();
        for task_id in live {
            let task = self
                .checkpoint
                .task(&framework_id, &task_id)
                .expect("the task was just listed");
            let is_unseen = task.updates.latest() == TaskState::Staging && !seen.contains(&task_id);
            match (is_unseen, task.kill) {
                (true, None) => unseen.push(task_id),
                (true, Some(_)) => self.kill_unlaunched(&framework_id, &task_id, cx),
                (false, Some(kill)) => {
                    let grace = kill.grace;
                    self.send_to_executor(container_id, Event::Kill { task_id, grace }, cx);
                }
                (false, None) => {}
            }
        }
        // Drop the tasks that are no longer live: killing one task of a group above also terminated
        // the group's other tasks that were not launched yet.
        unseen.retain(|task_id| {
            let task = self.checkpoint.task(&framework_id, task_id);
            task.is_some_and(super::checkpoint::TaskRecord::is_live)
        });
        let used = self.runs.get(container_id).is_some_and(|run| run.used);
        if used && !unseen.is_empty() {
            cx.probe(Probe::LaunchRepeated);
        }
        self.hand_over(container_id, &framework_id, &unseen, cx);
        self.end_if_unused(container_id, cx);
        self.finish_recovery_early(cx);
    }

    /// Sends `tasks` to the executor in the container `container_id`, so that it launches them.
    /// Tasks of the same task group are sent together in one event.
    pub(super) fn hand_over(
        &mut self,
        container_id: &ContainerId,
        framework_id: &FrameworkId,
        tasks: &[TaskId],
        cx: &mut Context<'_>,
    ) {
        if let Some(run) = self.runs.get_mut(container_id) {
            run.used |= !tasks.is_empty();
        }
        let mut rest = tasks;
        while let [first, later @ ..] = rest {
            let launch_of = |id| self.checkpoint.task(framework_id, id)?.launched.as_ref();
            let launched = launch_of(first).expect("only accepted tasks are handed over");
            let task = Arc::clone(&launched.info);
            rest = later;
            let event = if launched.group.is_some() {
                let members = later.iter().map_while(launch_of);
                let members = members.take_while(|other| other.group == launched.group);
                let mut tasks = alloc::vec![task];
                tasks.extend(members.map(|member| Arc::clone(&member.info)));
                rest = &later[tasks.len() - 1..];
                Event::LaunchGroup { tasks }
            } else {
                Event::Launch { task }
            };
            self.send_to_executor(container_id, event, cx);
        }
    }

    /// Sends an event to an executor if it is connected.
    pub(super) fn send_to_executor(
        &mut self,
        container_id: &ContainerId,
        event: Event,
        cx: &mut Context<'_>,
    ) {
        if let Some(peer) = self.runs.get(container_id).and_then(|run| run.peer) {
            self.emit_when_durable(Effect::ToExecutor { peer, event }, cx);
        }
    }

    fn on_executor_message(
        &mut self,
        container_id: &ContainerId,
        data: Arc<[u8]>,
        cx: &mut Context<'_>,
    ) {
        let run = self
            .runs
            .get(container_id)
            .expect("the caller checked that the run exists");
        let message = ToMaster::ExecutorMessage {
            framework_id: run.framework_id.clone(),
            executor_id: run.executor_id.clone(),
            data,
        };
        self.send_to_master(message, cx);
    }

    /// Handles a broken connection to an executor. The executor itself may still be alive.
    pub(super) fn on_executor_disconnected(&mut self, peer: Peer) {
        let Some(container_id) = self.executor_peers.remove(&peer) else {
            return;
        };
        let run = self.runs.get_mut(&container_id);
        if let Some(run) = run.filter(|run| run.peer == Some(peer)) {
            run.peer = None;
        }
    }
}
