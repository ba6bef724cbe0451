//! Tasks: executes the leader's commands to run, kill and drain.

use super::executor_run::ExecutorState;
use super::limit::TOO_MANY_TASKS;
use super::node::{AgentNode, Drain, Stage, Timer};
use super::status::FinalStatus;
use super::{Context, Notice, Probe, Write};
use crate::ids::{ExecutorId, FrameworkId, TaskId};
use crate::message::agent::{ToAgent, ToMaster};
use crate::message::executor::Event;
use crate::model::{DrainConfig, ExecutorInfo, FrameworkInfo, Reason, TaskInfo, TaskState};
use crate::resources::Resources;
use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

/// The error for a task that has both an executor and a read-only volume. Such a task gets its
/// volumes as links while the executor's container is running, and a link cannot prevent writes.
const READ_ONLY: &str = "Failed to launch container: disk.volume.mode: this agent cannot make a \
                         persistent volume read-only (RO)";

impl AgentNode {
    /// Executes a command of the leader that the agent is registered with.
    pub(super) fn on_leader_command(&mut self, message: ToAgent, cx: &mut Context<'_>) {
        match message {
            ToAgent::Acknowledge {
                framework_id,
                task_id,
                update_id,
            } => self.on_acknowledge(&framework_id, &task_id, update_id, cx),
            ToAgent::AcknowledgeOperation { uuid, update_id } => {
                self.on_operation_acknowledged(uuid, update_id, cx);
            }
            _ if self.stage != Stage::Serving => {
                cx.refuse("the agent is shutting down".into());
            }
            ToAgent::Run {
                framework,
                tasks,
                group,
            } => self.on_run(&framework, &tasks, group, cx),
            ToAgent::Kill {
                framework_id,
                task_id,
                grace,
            } => self.on_kill(&framework_id, &task_id, grace, cx),
            ToAgent::ShutdownExecutor {
                framework_id,
                executor_id,
            } => {
                let record = self.checkpoint.executor(&framework_id, &executor_id);
                if let Some(container_id) = record.map(|record| record.container_id.clone()) {
                    self.end_executor(&container_id, cx);
                }
            }
            ToAgent::ShutdownFramework { framework_id } => {
                self.on_shutdown_framework(&framework_id, cx);
            }
            ToAgent::UpdateFramework { framework } => {
                let known = |id: &&FrameworkId| self.checkpoint.frameworks.contains_key(*id);
                if let Some(framework_id) = framework.id.as_ref().filter(known) {
                    self.store_framework(&framework, cx);
                    self.repeat_updates(framework_id, cx);
                }
            }
            ToAgent::FrameworkMessage {
                framework_id,
                executor_id,
                data,
            } => {
                let record = self.checkpoint.executor(&framework_id, &executor_id);
                if let Some(container_id) = record.map(|record| record.container_id.clone()) {
                    self.send_to_executor(&container_id, Event::Message { data }, cx);
                }
            }
            ToAgent::Drain { config } => self.on_drain(config, cx),
            ToAgent::Preempt {
                framework_id,
                task_id,
                message,
            } => self.on_preempt(framework_id, task_id, message),
            ToAgent::Operate {
                uuid,
                operation_id,
                framework_id,
                operation,
            } => self.on_operation(uuid, operation_id, framework_id, operation, cx),
            ToAgent::NotLeading { .. }
            | ToAgent::Registered { .. }
            | ToAgent::Reregistered { .. }
            | ToAgent::Ping { .. }
            | ToAgent::Alive { .. }
            | ToAgent::Refused { .. }
            | ToAgent::Shutdown { .. } => {
                cx.probe(Probe::NotObeyed);
            }
        }
    }

    /// Stores a framework's description if it has changed.
    fn store_framework(&mut self, framework: &Arc<FrameworkInfo>, cx: &mut Context<'_>) {
        let Some(framework_id) = framework.id.clone() else {
            return;
        };
        let record = self.checkpoint.frameworks.get(&framework_id);
        let stored = record.and_then(|record| record.info.as_ref());
        if stored.is_some_and(|stored| Arc::ptr_eq(stored, framework) || stored == framework) {
            return;
        }
        let info = Arc::clone(framework);
        self.persist(Write::FrameworkSeen { framework_id, info }, cx);
    }

    fn on_run(
        &mut self,
        framework: &Arc<FrameworkInfo>,
        tasks: &[Arc<TaskInfo>],
        group: bool,
        cx: &mut Context<'_>,
    ) {
        // Masters send no tasks to an agent that is being drained. So receiving a task means that
        // the drain is over.
        self.drain = None;
        let Some(framework_id) = framework.id.clone() else {
            cx.refuse("a framework without an id wants to run tasks".into());
            return;
        };
        if tasks.is_empty() || self.is_torn_down(&framework_id) {
            return;
        }
        // A framework's record is removed with its last task, so it must not be added without one.
        if self.checkpoint.frameworks.contains_key(&framework_id) || self.stores_rejections() {
            self.store_framework(framework, cx);
        }
        if group {
            self.run_together(&framework_id, tasks, true, cx);
        } else {
            for task in tasks {
                self.run_together(&framework_id, core::slice::from_ref(task), false, cx);
            }
        }
    }

    /// Accepts tasks that run on one executor: all of them or none.
    fn run_together(
        &mut self,
        framework_id: &FrameworkId,
        tasks: &[Arc<TaskInfo>],
        group: bool,
        cx: &mut Context<'_>,
    ) {
        let known = |task: &Arc<TaskInfo>| {
            let task = self.checkpoint.task(framework_id, &task.task_id);
            task.is_some()
        };
        if tasks.iter().any(known) {
            cx.probe(Probe::RunRepeated);
            return;
        }
        self.warn_of_load(tasks.len(), cx);
        let (executor, command) = match self.executor_for(framework_id, tasks, group) {
            Ok(executor) => executor,
            Err(told) => {
                for task in tasks {
                    self.reject_task(framework_id, &task.task_id, told, cx);
                }
                return;
            }
        };
        let running = self
            .checkpoint
            .executor(framework_id, &executor.executor_id)
            .map(|record| record.container_id.clone());
        let container_id = match &running {
            Some(container_id) => container_id.clone(),
            None => self.launch_executor(&executor, command, cx),
        };
        for task in tasks {
            let write = Write::TaskLaunched {
                framework_id: framework_id.clone(),
                task: Arc::clone(task),
                executor_id: executor.executor_id.clone(),
                group: group.then(|| tasks[0].task_id.clone()),
            };
            self.persist(write, cx);
            cx.notice(Notice::TaskAccepted {
                framework_id: framework_id.clone(),
                task_id: task.task_id.clone(),
            });
        }
        if running.is_none() {
            self.launch_container(&container_id, &executor, command, tasks, cx);
        } else if self
            .runs
            .get(&container_id)
            .is_some_and(|run| run.peer.is_some())
        {
            let ids: Vec<_> = tasks.iter().map(|task| task.task_id.clone()).collect();
            self.hand_over(&container_id, framework_id, &ids, cx);
        }
    }

    /// Why the agent cannot run these tasks now; `None` if it can.
    fn obstacle(&self, tasks: &[Arc<TaskInfo>]) -> Option<(Reason, &'static str)> {
        let is_other = |task: &Arc<TaskInfo>| Some(&task.agent_id) != self.agent_id();
        let is_missing = |task: &Arc<TaskInfo>| !self.has_kept(&task.resources);
        let why = if self.checkpoint.task_count() + tasks.len() > self.config.tasks_max {
            TOO_MANY_TASKS
        } else if tasks.iter().any(is_other) {
            return Some((Reason::AgentUnknown, "the task is meant for another agent"));
        } else if tasks.iter().any(is_missing) {
            "the agent has no such reservation or volume"
        } else if tasks
            .iter()
            .any(|task| self.may_still_be_used(&task.resources))
        {
            "a task of a removed framework is still stopping, and may use the volume"
        } else if self.full {
            "the agent has too little free space on its disk to start tasks"
        } else {
            return None;
        };
        Some((Reason::ResourcesUnknown, why))
    }

    /// Whether a torn-down framework may still write to an exclusive volume in `resources`. The
    /// master offers such volumes at once, and the agent no longer knows which task had which.
    fn may_still_be_used(&self, resources: &Resources) -> bool {
        let mut volumes = resources.iter().map(|item| &item.kind);
        volumes.any(|kind| {
            let mut frameworks = self.checkpoint.frameworks.values();
            let could_use = |info: &Arc<FrameworkInfo>| {
                (info.roles.iter()).any(|role| kind.is_allocatable_to(role))
            };
            kind.volume().is_some()
                && !kind.shared
                && frameworks.any(|one| one.torn_down && one.info.as_ref().is_some_and(could_use))
        })
    }

    /// The executor for these tasks, and whether it is the agent's own command executor.
    fn executor_for(
        &self,
        framework_id: &FrameworkId,
        tasks: &[Arc<TaskInfo>],
        group: bool,
    ) -> Result<(Arc<ExecutorInfo>, bool), FinalStatus<'static>> {
        let invalid = |why| Err((TaskState::Error, Reason::TaskInvalid, why));
        let dropped = |reason, why| {
            let state = TaskState::Dropped.visible_to(self.is_partition_aware(framework_id));
            Err((state, reason, why))
        };
        if let Some((reason, why)) = self.obstacle(tasks) {
            return dropped(reason, why);
        }
        let first = &tasks[0];
        let ids = tasks.iter().map(|task| &task.task_id);
        if group && ids.collect::<BTreeSet<_>>().len() < tasks.len() {
            return invalid("the group contains a task twice");
        }
        let of_executor = first.executor.iter().map(|executor| &executor.resources);
        let mut all = tasks.iter().map(|task| &task.resources).chain(of_executor);
        if first.executor.is_some() && all.any(Resources::has_read_only) {
            let state = TaskState::Failed;
            let reason = Reason::ContainerLaunchFailed;
            return Err((state, reason, READ_ONLY));
        }
        let (executor, command) = match (&first.executor, &first.command) {
            (Some(executor), _) => (Arc::clone(executor), false),
            (None, Some(_)) if !group => (command_executor(framework_id, first), true),
            (None, Some(_)) => return invalid("a group needs an executor"),
            (None, None) => return invalid("the task has neither a command nor an executor"),
        };
        if executor.framework_id != *framework_id {
            return invalid("the executor belongs to another framework");
        }
        let same = |task: &Arc<TaskInfo>| {
            let id = task.executor.as_ref().map(|executor| &executor.executor_id);
            command || id == Some(&executor.executor_id)
        };
        if !tasks.iter().all(same) {
            return invalid("all tasks of a group must have the same executor");
        }
        let Some(record) = self
            .checkpoint
            .executor(framework_id, &executor.executor_id)
        else {
            return Ok((executor, command));
        };
        let run = self.runs.get(&record.container_id);
        if record.terminating || run.is_none_or(|run| run.state == ExecutorState::Terminating) {
            return dropped(Reason::ExecutorTerminated, "the executor is shutting down");
        }
        if command || record.command {
            return invalid("another executor with that id is already running");
        }
        Ok((executor, false))
    }

    fn on_kill(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        grace: Option<Duration>,
        cx: &mut Context<'_>,
    ) {
        let Some(task) = self.checkpoint.task(framework_id, task_id) else {
            self.answer_unknown(framework_id, task_id, cx);
            return;
        };
        if !task.is_live() {
            return;
        }
        let Some(launched) = &task.launched else {
            return;
        };
        let executor_id = launched.executor_id.clone();
        let before = task.kill;
        let own_grace = launched.info.kill_grace;
        let record = self
            .checkpoint
            .executor(framework_id, &executor_id)
            .expect("a live task has its executor");
        let container_id = record.container_id.clone();
        let command = record.command;
        let run = self.runs.get(&container_id);
        let run = run.expect("an executor's record has its run");
        if run.state == ExecutorState::Registering {
            self.kill_unlaunched(framework_id, task_id, cx);
            self.end_if_unused(&container_id, cx);
            return;
        }
        let connected = run.peer.is_some();
        let is_running = run.state == ExecutorState::Running;
        if before.is_none_or(|before| before.grace != grace) {
            let key = (framework_id.clone(), task_id.clone());
            let write = Write::KillRequested {
                framework_id: framework_id.clone(),
                task_id: task_id.clone(),
                grace,
                preemption: self.preempted.get(&key).cloned(),
            };
            self.persist(write, cx);
        }
        let task_id = task_id.clone();
        if connected {
            self.send_to_executor(&container_id, Event::Kill { task_id, grace }, cx);
        }
        if command && is_running {
            // The executor sends SIGKILL by itself after the grace period. If it hangs, this timer
            // destroys its container. As in the executor, a second kill may shorten the wait but
            // not extend it.
            let timeout = grace.or(own_grace).unwrap_or(self.config.kill_grace);
            let timeout = timeout.saturating_add(self.config.executor_shutdown_grace);
            let timer = Timer::Executor(container_id);
            let mut deadline = cx.now.mono + timeout;
            if before.is_some()
                && let Some(previous) = self.timers.at(&timer)
            {
                deadline = deadline.min(previous);
            }
            self.timers.set(timer, deadline);
        }
    }

    /// Kills a task that was not sent to an executor yet, and the other tasks of its group.
    pub(super) fn kill_unlaunched(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        cx: &mut Context<'_>,
    ) {
        cx.probe(Probe::KilledBeforeLaunch);
        let index = self.live_tasks();
        let mut together = alloc::vec![task_id.clone()];
        together.extend(index.rest_of_group(&self.checkpoint, framework_id, task_id));
        for task_id in together {
            let told = (
                TaskState::Killed,
                Reason::TaskKilledDuringLaunch,
                "killed before it was launched",
            );
            self.end_task(framework_id, &task_id, told, cx);
        }
    }

    /// An operator drains the agent: kills every task, with at most the drain's grace period. A
    /// kill that is already under way continues, unless its grace period is longer than that.
    fn on_drain(&mut self, config: DrainConfig, cx: &mut Context<'_>) {
        let since = self.drain.map_or(cx.now.wall, |drain| drain.since);
        self.drain = Some(Drain { config, since });
        if config.mark_gone != self.checkpoint.is_leaving {
            self.persist(Write::Leaving(config.mark_gone), cx);
        }
        let tasks = self.checkpoint.tasks();
        let live: Vec<_> = tasks
            .filter(|(_, _, task)| task.is_live())
            .filter_map(|(framework_id, task_id, task)| {
                let own = task.launched.as_ref()?.info.kill_grace;
                let said = task.kill.and_then(|kill| kill.grace).or(own);
                let max = config.max_grace_period;
                let grace = max.filter(|max| said.is_none_or(|said| said > *max));
                if task.kill.is_some() && (grace.is_none() || said.is_none()) {
                    return None;
                }
                Some((framework_id.clone(), task_id.clone(), grace))
            })
            .collect();
        for (framework_id, task_id, grace) in live {
            self.on_kill(&framework_id, &task_id, grace, cx);
        }
        if let Some(max) = config.max_grace_period {
            self.hasten_shutdowns(max, cx);
        }
        self.report_if_drained(cx);
    }

    /// Limits the grace period in executors that are shutting down. After a teardown their tasks
    /// have no records, so no kill reaches them.
    fn hasten_shutdowns(&mut self, grace: Duration, cx: &mut Context<'_>) {
        let deadline = cx.now.mono + grace + self.config.executor_shutdown_grace;
        for (container_id, run) in &self.runs {
            let timer = Timer::Executor(container_id.clone());
            let is_later = self.timers.at(&timer).is_some_and(|at| at > deadline);
            if run.state == ExecutorState::Terminating && is_later {
                self.timers.set(timer, deadline);
            }
        }
    }

    /// Reports to the master that no executor is left on a drained agent. The master cannot find
    /// this out from its tasks: it has already removed those of a torn-down framework, while their
    /// processes may take long to end.
    pub(super) fn report_if_drained(&mut self, cx: &mut Context<'_>) {
        if self.drain.is_some() && self.checkpoint.executors().next().is_none() {
            self.send_to_master(ToMaster::Empty, cx);
        }
    }

    /// A framework was torn down: removes its tasks and updates at once (MESOS-9434), and ends its
    /// executors.
    fn on_shutdown_framework(&mut self, f: &FrameworkId, cx: &mut Context<'_>) {
        let Some(framework) = self.checkpoint.frameworks.get(f) else {
            return;
        };
        let tasks: Vec<_> = framework.tasks.keys().cloned().collect();
        // The timeouts depend on the tasks, whose records are about to be removed.
        let containers: Vec<_> = framework
            .executors
            .values()
            .map(|e| {
                (
                    e.container_id.clone(),
                    self.shutdown_timeout(&e.container_id),
                )
            })
            .collect();
        for task_id in &tasks {
            self.stop_flight(f, task_id);
            self.preempted.remove(&(f.clone(), task_id.clone()));
        }
        let framework_id = f.clone();
        self.persist(Write::FrameworkTornDown { framework_id }, cx);
        for (container_id, timeout) in containers {
            self.end_executor_within(&container_id, timeout, cx);
        }
    }

    pub(super) fn is_torn_down(&self, framework_id: &FrameworkId) -> bool {
        let framework = self.checkpoint.frameworks.get(framework_id);
        framework.is_some_and(|framework| framework.torn_down)
    }

    /// Whether the framework is partition-aware. Unknown frameworks count as partition-aware: the
    /// master translates the states for those that are not.
    pub(super) fn is_partition_aware(&self, framework_id: &FrameworkId) -> bool {
        let framework = self.checkpoint.frameworks.get(framework_id);
        framework
            .and_then(|framework| framework.info.as_ref())
            .is_none_or(|info| info.capabilities.partition_aware)
    }
}

/// The executor of a command task: the agent's own one. Its id is the task's id, as in Mesos.
fn command_executor(framework_id: &FrameworkId, task: &TaskInfo) -> Arc<ExecutorInfo> {
    let id = ExecutorId::new(task.task_id.as_str());
    Arc::new(ExecutorInfo {
        executor_id: id.expect("a valid task id is also a valid executor id"),
        framework_id: framework_id.clone(),
        command: task.command.clone().unwrap_or_default(),
        resources: Resources::default(),
        name: command_executor_name(task),
        data: Arc::default(),
        shutdown_grace: None,
        verbatim: Arc::default(),
    })
}

/// The name of a command task's executor as in Mesos, whose web pages and tools rely on it.
fn command_executor_name(task: &TaskInfo) -> String {
    /// The maximum number of characters of the command in the executor's name. Longer commands are
    /// truncated, as in Mesos.
    const SHOWN_MAX: usize = 15;
    let command = task.command.as_ref();
    let (before, text, after) = match command {
        Some(command) if command.shell => ("sh -c '", Cow::from(&command.value), "'"),
        Some(command) => {
            let text = alloc::format!("[{}, {}]", command.value, command.arguments.join(", "));
            ("", Cow::from(text), "")
        }
        None => ("", Cow::from(""), ""),
    };
    let start_of = |character| text.char_indices().nth(character).map(|(at, _)| at);
    let (shown, dots) = match (start_of(SHOWN_MAX - 3), start_of(SHOWN_MAX)) {
        (Some(end), Some(_)) => (&text[..end], "..."),
        _ => (&text[..], ""),
    };
    let id = task.task_id.as_str();
    let start = "Command Executor (Task: ";
    [start, id, ") (Command: ", before, shown, dots, after, ")"].concat()
}
