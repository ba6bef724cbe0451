//! The status update manager: stores updates, and sends each until the scheduler acknowledges it.
//! [`super::updates`] decides which state may follow which.

use super::checkpoint::TaskRecord;
use super::executor_run::{ExecutorRun, ExecutorState};
use super::node::{AgentNode, Stage, Timer};
use super::updates::Verdict;
use super::{Context, Notice, Probe, Write};
use crate::ids::{ContainerId, FrameworkId, TaskId, UpdateId};
use crate::message::agent::ToMaster;
use crate::message::executor::Event;
use crate::model::{EndCause, Reason, Source, StatusUpdate, TaskState, TaskStatus, Termination};
use crate::time::{Now, Wall, doubled};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The state, reason and message of an update that the agent itself generates.
pub(super) type FinalStatus<'a> = (TaskState, Reason, &'a str);

impl AgentNode {
    /// An executor sent a task's update. The agent acknowledges the update to the executor once it
    /// is durable.
    pub(super) fn on_update(
        &mut self,
        container_id: &ContainerId,
        mut status: Arc<TaskStatus>,
        cx: &mut Context<'_>,
    ) {
        let run = self
            .runs
            .get(container_id)
            .expect("the caller checked that the run exists");
        let framework_id = run.framework_id.clone();
        let executor_id = run.executor_id.clone();
        let task_id = status.task_id.clone();
        let update_id = status.update_id;
        let task = self.checkpoint.task(&framework_id, &task_id);
        let launched = task.and_then(|task| task.launched.as_ref());
        if launched.is_some_and(|launched| launched.executor_id != executor_id) {
            let what = alloc::format!(
                "executor {executor_id} sent an update for task {task_id}, which it does not run"
            );
            cx.refuse(what);
            return;
        }
        let verdict = match task {
            // Executors may not report states that only masters set. This is checked here because
            // `judge` accepts GONE_BY_OPERATOR: it also replays the journals of older versions,
            // which stored that state.
            _ if status.state.is_set_by_masters() => Verdict::Malformed,
            Some(task) => task.updates.judge(&status),
            // The agent has no record of the task: its terminal update was already acknowledged, or
            // its framework was torn down. So treat the update as a repetition.
            None if update_id.is_some() => Verdict::Repeated,
            None => Verdict::Malformed,
        };
        match verdict {
            Verdict::New => {
                let agent_id = &self.checkpoint.agent_id;
                let is_complete = status.source == Source::Executor
                    && status.agent_id == *agent_id
                    && status.executor_id.as_ref() == Some(&executor_id)
                    && status.timestamp != Wall(0);
                // A built-in executor still holds its status, so a change would copy it.
                if !is_complete {
                    let status = Arc::make_mut(&mut status);
                    status.source = Source::Executor;
                    status.agent_id.clone_from(agent_id);
                    status.executor_id = Some(executor_id);
                    if status.timestamp == Wall(0) {
                        status.timestamp = cx.now.wall;
                    }
                }
                self.take_update(&framework_id, status, cx);
            }
            Verdict::Repeated => cx.probe(Probe::UpdateRepeated),
            Verdict::Illegal => cx.probe(Probe::UpdateIllegal),
            Verdict::Full => return,
            Verdict::Malformed => {
                let what = alloc::format!(
                    "an update of task {task_id} to {} without an id, or to a state that an \
                     executor may not claim",
                    status.state
                );
                cx.refuse(what);
                return;
            }
        }
        if let Some(update_id) = update_id {
            let event = Event::Acknowledged { task_id, update_id };
            self.send_to_executor(container_id, event, cx);
        }
    }

    /// Stores a new status update, and sends it unless an earlier update of the task is still
    /// unacknowledged.
    fn take_update(
        &mut self,
        framework_id: &FrameworkId,
        status: Arc<TaskStatus>,
        cx: &mut Context<'_>,
    ) {
        let status = self.with_drain_reason(status);
        let status = self.with_preemption_reason(framework_id, status);
        let task_id = status.task_id.clone();
        let state = status.state;
        let write = Write::UpdateReceived {
            framework_id: framework_id.clone(),
            status,
        };
        self.persist(write, cx);
        cx.notice(Notice::TaskState {
            framework_id: framework_id.clone(),
            task_id: task_id.clone(),
            state,
        });
        self.forward(framework_id, &task_id, cx);
        if state.is_terminal() {
            self.expect_command_executor_to_exit(cx.now, framework_id, &task_id);
        }
    }

    /// Remembers that the kill that follows is a preemption.
    pub(super) fn on_preempt(&mut self, framework_id: FrameworkId, task: TaskId, message: String) {
        let record = self.checkpoint.task(&framework_id, &task);
        if record.is_some_and(TaskRecord::is_live) {
            self.preempted.insert((framework_id, task), message);
        }
    }

    fn with_preemption_reason(
        &mut self,
        framework_id: &FrameworkId,
        status: Arc<TaskStatus>,
    ) -> Arc<TaskStatus> {
        let is_kill = matches!(status.state, TaskState::Killing | TaskState::Killed);
        if !is_kill && self.preempted.is_empty() {
            return status;
        }
        let record = self.checkpoint.task(framework_id, &status.task_id);
        let stored = record.and_then(|record| record.preemption.as_ref());
        // The kill of a task that has not reached its executor is not stored.
        let key = (framework_id.clone(), status.task_id.clone());
        let message = stored.or(self.preempted.get(&key));
        let preempted = message.and_then(|message| status.as_preempted(message));
        if status.state.is_terminal() {
            self.preempted.remove(&key);
        }
        preempted.map_or(status, Arc::new)
    }

    /// While the agent is drained, the reason in `TASK_KILLING` and `TASK_KILLED` updates is always
    /// `REASON_AGENT_DRAINING`.
    fn with_drain_reason(&self, status: Arc<TaskStatus>) -> Arc<TaskStatus> {
        let ends = matches!(status.state, TaskState::Killing | TaskState::Killed);
        if !ends || self.drain.is_none() {
            return status;
        }
        Arc::new(TaskStatus {
            reason: Some(Reason::AgentDraining),
            ..TaskStatus::clone(&status)
        })
    }

    /// A command executor normally exits after its task. This sets a timer that destroys its
    /// container if it does not.
    fn expect_command_executor_to_exit(&mut self, now: Now, f: &FrameworkId, task: &TaskId) {
        let launched = self
            .checkpoint
            .task(f, task)
            .and_then(|task| task.launched.as_ref());
        let record = launched.and_then(|l| self.checkpoint.executor(f, &l.executor_id));
        let Some(container_id) = record.filter(|r| r.command).map(|r| r.container_id.clone())
        else {
            return;
        };
        let running = |run: &ExecutorRun| run.state == ExecutorState::Running;
        if self.runs.get(&container_id).is_some_and(running) {
            let deadline = now.mono + self.config.executor_shutdown_grace;
            self.timers.set(Timer::Executor(container_id), deadline);
        }
    }

    /// Generates a task's terminal update. Does nothing if the task already has one.
    pub(super) fn end_task(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        (state, reason, message): FinalStatus<'_>,
        cx: &mut Context<'_>,
    ) {
        let why = Termination::new(reason, message);
        self.end_task_as(framework_id, task_id, state, &why, cx);
    }

    /// Like [`AgentNode::end_task`], but takes the reason and the message of the task's terminal
    /// update as a complete `Termination`.
    pub(super) fn end_task_as(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        state: TaskState,
        why: &Termination,
        cx: &mut Context<'_>,
    ) {
        assert!(
            state.is_terminal(),
            "the agent generates only terminal updates"
        );
        let task = self.checkpoint.task(framework_id, task_id);
        let executor_id = task.and_then(|t| Some(t.launched.as_ref()?.executor_id.clone()));
        let status = TaskStatus {
            task_id: task_id.clone(),
            state,
            source: Source::Agent,
            reason: Some(why.reason),
            message: why.message.clone(),
            agent_id: self.checkpoint.agent_id.clone(),
            executor_id,
            timestamp: cx.now.wall,
            update_id: Some(UpdateId::draw(&mut self.rng)),
            healthy: None,
            data: Arc::from([]),
            unreachable_at: None,
            verbatim: Arc::clone(&why.details),
            end_cause: Some(why.end_cause),
        };
        let task = self.checkpoint.task(framework_id, task_id);
        if task.is_none_or(|task| task.updates.judge(&status) == Verdict::New) {
            self.take_update(framework_id, Arc::new(status), cx);
        }
    }

    /// Reports a task as dropped if the master has a record of it but the agent does not, which
    /// means that its launch was lost. The update is sent once and not stored, since the master
    /// asks again while it has the task. A stored update could reach a later leader, after the
    /// scheduler was already told that the task is unknown.
    pub(super) fn answer_unknown(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        cx: &mut Context<'_>,
    ) {
        let known = self.checkpoint.task(framework_id, task_id).is_some();
        if known || self.is_torn_down(framework_id) || self.stage != Stage::Serving {
            return;
        }
        cx.probe(Probe::TaskUnknown);
        let state = TaskState::Dropped.visible_to(self.is_partition_aware(framework_id));
        let message = "the agent does not know the task";
        let status = (state, Reason::Reconciliation, message);
        self.send_unstored(framework_id, task_id, status, cx);
    }

    /// Sends the terminal update of a task that has no record. The update has no id, so it is sent
    /// once and is not acknowledged.
    pub(super) fn send_unstored(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        (state, reason, message): FinalStatus<'_>,
        cx: &mut Context<'_>,
    ) {
        let cause = match reason {
            Reason::Reconciliation => EndCause::NotOnAgent,
            _ => EndCause::of_reason(reason),
        };
        let status = TaskStatus {
            task_id: task_id.clone(),
            state,
            source: Source::Agent,
            reason: Some(reason),
            message: String::from(message),
            agent_id: self.checkpoint.agent_id.clone(),
            executor_id: None,
            timestamp: cx.now.wall,
            update_id: None,
            healthy: None,
            data: Arc::from([]),
            unreachable_at: None,
            verbatim: Arc::default(),
            end_cause: Some(cause),
        };
        let update = StatusUpdate {
            framework_id: framework_id.clone(),
            status: Arc::new(status),
            latest_state: state,
        };
        self.send_to_master(ToMaster::Update(update), cx);
    }

    /// The scheduler acknowledged an update. Only the head of the task's stream, its oldest
    /// unacknowledged update, can be acknowledged.
    pub(super) fn on_acknowledge(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        update_id: UpdateId,
        cx: &mut Context<'_>,
    ) {
        let task = self.checkpoint.task(framework_id, task_id);
        let head = task.and_then(|task| task.updates.head()?.update_id);
        if head != Some(update_id) {
            cx.probe(Probe::AcknowledgementIgnored);
            return;
        }
        let has_next = task.is_some_and(|task| task.updates.pending().nth(1).is_some());
        let write = Write::UpdateAcknowledged {
            framework_id: framework_id.clone(),
            task_id: task_id.clone(),
            update_id,
        };
        self.persist(write, cx);
        if has_next {
            self.send_head((framework_id.clone(), task_id.clone()), 0, cx);
        } else {
            self.stop_flight(framework_id, task_id);
        }
    }

    /// Sends a task's oldest unacknowledged update, unless it was sent already or there is no
    /// leader.
    pub(super) fn forward(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        cx: &mut Context<'_>,
    ) {
        let key = (framework_id.clone(), task_id.clone());
        if self.registration.registered().is_none() || self.flights.contains_key(&key) {
            return;
        }
        self.send_head(key, 0, cx);
    }

    fn send_head(&mut self, key: (FrameworkId, TaskId), attempt: u32, cx: &mut Context<'_>) {
        let task = self.checkpoint.task(&key.0, &key.1);
        let Some((head, latest_state)) =
            task.and_then(|task| Some((task.updates.head()?, task.updates.latest())))
        else {
            return;
        };
        let update = StatusUpdate {
            framework_id: key.0.clone(),
            status: Arc::clone(head),
            latest_state,
        };
        let config = &self.config;
        let wait = doubled(config.update_retry, attempt, config.update_retry_max);
        let timer = Timer::Update(key.0.clone(), key.1.clone());
        self.timers.set(timer, cx.now.mono + wait);
        let id = head
            .update_id
            .expect("only updates with an id are accepted");
        self.flights.insert(key, (id, attempt));
        self.send_to_master(ToMaster::Update(update), cx);
    }

    /// Sends a task's status update again, because it was not acknowledged in time.
    pub(super) fn on_update_timer(&mut self, key: (FrameworkId, TaskId), cx: &mut Context<'_>) {
        if let Some((_, attempt)) = self.flights.remove(&key) {
            self.send_head(key, attempt.saturating_add(1), cx);
        }
    }

    /// Resends the unacknowledged status updates of a framework whose scheduler has reconnected and
    /// may have missed them. The next regular retry could be minutes away.
    pub(super) fn repeat_updates(&mut self, framework_id: &FrameworkId, cx: &mut Context<'_>) {
        let framework = self.checkpoint.frameworks.get(framework_id);
        let tasks = framework.iter().flat_map(|framework| &framework.tasks);
        let waiting: Vec<_> = tasks
            .filter(|(_, task)| task.updates.head().is_some())
            .map(|(task_id, _)| (framework_id.clone(), task_id.clone()))
            .collect();
        for key in waiting {
            self.send_head(key, 0, cx);
        }
        self.repeat_operations(framework_id, cx);
    }

    pub(super) fn stop_flight(&mut self, framework_id: &FrameworkId, task_id: &TaskId) {
        let key = (framework_id.clone(), task_id.clone());
        self.flights.remove(&key);
        self.timers.cancel(&Timer::Update(key.0, key.1));
    }

    /// Stops resending status updates and the outcomes of operations. Called when the agent has no
    /// leader to send them to.
    pub(super) fn pause_updates(&mut self) {
        for (framework_id, task_id) in core::mem::take(&mut self.flights).into_keys() {
            self.timers.cancel(&Timer::Update(framework_id, task_id));
        }
        self.pause_operations();
    }

    /// Call this when the agent has registered again. Sends the oldest unacknowledged update of
    /// every task, even if it was sent before.
    pub(super) fn resume_updates(&mut self, cx: &mut Context<'_>) {
        let waiting: Vec<_> = self
            .checkpoint
            .tasks()
            .filter(|(_, _, task)| task.updates.head().is_some())
            .map(|(framework_id, task_id, _)| (framework_id.clone(), task_id.clone()))
            .collect();
        for (framework_id, task_id) in waiting {
            self.forward(&framework_id, &task_id, cx);
        }
        self.resume_operations(cx);
    }
}
