use super::{CheckKind, Config, Context, Effect, ExecutorDriver, Identity, Input};
use crate::ids::{AgentId, TaskId, UpdateId};
use crate::machine::Machine;
use crate::message::executor::Event;
use crate::model::{EndCause, Reason, TaskInfo, TaskState, Termination};
use crate::outbox::Outbox;
use crate::rng::Rng;
use crate::time::{Now, Time, earliest};
use crate::timers::Timers;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};

mod resume;
mod status;
mod watch;

pub use resume::ResumedTask;
use status::{ended_with, killed_with};
use watch::Watched;

/// Which tasks an executor runs, and when it exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Runs one command task, and exits when the task has ended.
    Single,
    /// Runs groups of tasks, and exits when all tasks have ended, as Mesos' default executor does.
    Groups,
    /// The executor runs any number of tasks, and exits only when it is told to shut down.
    Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The executor has asked its driver to start the task's process, which is not running yet.
    Starting,
    /// The task's process runs.
    Running,
    /// The task has ended, and its terminal update is not acknowledged yet.
    Ended,
}

#[derive(Clone, Debug)]
struct Task {
    info: Arc<TaskInfo>,
    phase: Phase,
    /// Set once a kill of the task was requested: the time at which SIGKILL is sent.
    kill: Option<Time>,
    /// Identifies the task's group. If one task of a group fails or is killed, the others are
    /// killed.
    group: Option<u64>,
    /// Whether the task was killed only because another task of its group ended.
    ends_with_group: bool,
    last_update: Option<UpdateId>,
    /// The monitoring state of the task, if it is monitored. It is boxed to save memory, because
    /// most tasks are not monitored, and a simulated cluster has a million tasks.
    watched: Option<Box<Watched>>,
    /// Set if the task's container exceeded a resource limit. It describes that limit as the reason
    /// for the task's termination.
    termination: Option<Termination>,
    /// The cause that the task's terminal update reports.
    end_cause: EndCause,
    /// The last state of the task that the agent had received before this executor was resumed.
    reported: TaskState,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// Sends SIGKILL if the task has not ended after SIGTERM.
    Force(TaskId),
    /// The next check of a task.
    Check(TaskId, CheckKind),
    /// Fires when the task has run for its maximum completion time, which limits how long it may
    /// take to finish.
    Completion(TaskId),
    /// The time limit for the shutdown of all tasks.
    Shutdown,
    /// Limits how long the executor waits for its last status updates to be acknowledged.
    Linger,
}

/// The agent's own executor. Each task is one process, which the driver starts.
#[derive(Clone, Debug)]
pub struct CommandExecutor {
    config: Config,
    identity: Identity,
    mode: Mode,
    rng: Rng,
    driver: ExecutorDriver,
    /// The tasks are boxed because a `BTreeMap` node allocates space for eleven entries, and most
    /// executors run only one task.
    tasks: BTreeMap<TaskId, Box<Task>>,
    timers: Timers<Timer>,
    agent_id: Option<AgentId>,
    tells_killing: bool,
    shutdown_grace: Duration,
    groups: u64,
    /// Whether a task was ever launched.
    used: bool,
    /// Whether a task was killed because of failed health checks. If so, the terminal updates of
    /// all tasks of this executor report the failed checks, as in Mesos, because the other tasks
    /// are stopped for the same reason (MESOS-8543).
    unhealthy: bool,
    shutting_down: bool,
    over: bool,
}

impl CommandExecutor {
    /// Creates an executor, which subscribes when it handles its first tick. The ids of its status
    /// updates are derived from `rng` and its container id, so any two executors must differ in at
    /// least one of these.
    #[must_use]
    pub fn new(
        config: Config,
        identity: Identity,
        mode: Mode,
        rng: &Rng,
        now: Now,
    ) -> CommandExecutor {
        let rng = rng.fork(identity.container_id.as_str());
        let driver = ExecutorDriver::new(config.clone(), identity.clone(), rng.fork("driver"), now);
        CommandExecutor {
            shutdown_grace: config.shutdown_grace,
            config,
            identity,
            mode,
            rng: rng.fork("updates"),
            driver,
            tasks: BTreeMap::new(),
            timers: Timers::default(),
            agent_id: None,
            tells_killing: false,
            groups: 0,
            used: false,
            unhealthy: false,
            shutting_down: false,
            over: false,
        }
    }

    /// Whether the executor has ended and handles no more inputs.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.over
    }

    /// The executor's ids.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    fn on_event(&mut self, event: Event, cx: &mut Context<'_>) {
        match event {
            Event::Subscribed {
                executor,
                framework,
                agent,
                ..
            } => {
                self.agent_id.clone_from(&agent.id);
                self.tells_killing = framework.capabilities.task_killing_state;
                if let Some(grace) = executor.shutdown_grace {
                    self.shutdown_grace = grace;
                }
            }
            Event::Launch { task } => self.launch(task, None, cx),
            Event::LaunchGroup { tasks } => {
                self.groups += 1;
                let group = Some(self.groups);
                for task in tasks {
                    self.launch(task, group, cx);
                }
            }
            Event::Kill { task_id, grace } => self.kill(&task_id, grace, cx),
            Event::Acknowledged { task_id, update_id } => {
                let over =
                    |task: &Task| task.phase == Phase::Ended && task.last_update == Some(update_id);
                if self.tasks.get(&task_id).is_some_and(|task| over(task)) {
                    self.tasks.remove(&task_id);
                }
            }
            Event::Shutdown => self.shutdown(cx),
            Event::Error { .. } | Event::Message { .. } | Event::Heartbeat => {}
        }
    }

    fn launch(&mut self, info: Arc<TaskInfo>, group: Option<u64>, cx: &mut Context<'_>) {
        if self.tasks.contains_key(&info.task_id) {
            return;
        }
        let task = Task {
            info: Arc::clone(&info),
            phase: Phase::Starting,
            kill: None,
            group,
            last_update: None,
            watched: None,
            termination: None,
            end_cause: EndCause::Other,
            ends_with_group: false,
            reported: TaskState::Staging,
        };
        let task_id = info.task_id.clone();
        self.tasks.insert(task_id.clone(), Box::new(task));
        let refused = if self.shutting_down {
            Some("the executor is shutting down")
        } else if self.mode == Mode::Single && self.used {
            Some("this executor runs a single task")
        } else {
            None
        };
        self.used = true;
        if let Some(why) = refused {
            self.end(&task_id, TaskState::Failed, None, String::from(why), cx);
            return;
        }
        self.send_status(&task_id, TaskState::Starting, None, String::new(), cx);
        cx.push(Effect::Start { task: info });
    }

    fn on_started(&mut self, task_id: &TaskId, cx: &mut Context<'_>) {
        let Some(task) = self.tasks.get_mut(task_id) else {
            return;
        };
        if task.phase != Phase::Starting {
            return;
        }
        task.phase = Phase::Running;
        let is_reported = task.reported == TaskState::Running;
        match task.kill {
            None => {
                if !is_reported {
                    self.send_status(task_id, TaskState::Running, None, String::new(), cx);
                }
                self.start_watching(cx.now, task_id);
            }
            // The task was killed before its process started, so signal the process now.
            Some(deadline) => {
                let task_id = task_id.clone();
                let force = deadline <= cx.now.mono;
                cx.push(Effect::Signal { task_id, force });
            }
        }
    }

    fn on_exited(
        &mut self,
        task_id: &TaskId,
        status: Option<i32>,
        is_signal: Option<bool>,
        message: &str,
        cx: &mut Context<'_>,
    ) {
        let Some(task) = self.tasks.get_mut(task_id) else {
            return;
        };
        if task.phase == Phase::Ended {
            return;
        }
        let killed = task.kill.is_some();
        let overdue = task.watched.as_ref().is_some_and(|watched| watched.overdue);
        // The tasks of a group share a resource limit. The exit of the task that exceeded the limit
        // may be reported after the exit of another task, which has already triggered a kill.
        let is_requested = killed && !task.ends_with_group;
        if !is_requested && let Some(termination) = &task.termination {
            let message = termination.message.clone();
            let state = termination.state();
            let reason = Some(termination.reason);
            task.end_cause = termination.end_cause;
            self.end(task_id, state, reason, message, cx);
            return;
        }
        if let Some(status) = status {
            task.end_cause = EndCause::of_process(status, is_signal);
        }
        let (state, reason, message) = match status {
            Some(status) if overdue => {
                let reason = Some(Reason::MaxCompletionTimeReached);
                (TaskState::Failed, reason, ended_with(task, status))
            }
            Some(status) if killed => (TaskState::Killed, None, killed_with(task, status)),
            Some(0) => (TaskState::Finished, None, ended_with(task, 0)),
            Some(status) => (TaskState::Failed, None, ended_with(task, status)),
            None if killed => (TaskState::Killed, None, String::from(message)),
            None if task.phase == Phase::Running => {
                (TaskState::Failed, None, String::from(message))
            }
            None => {
                let reason = Some(Reason::ContainerLaunchFailed);
                let text = format!("Failed to launch container: {message}");
                (TaskState::Failed, reason, text)
            }
        };
        self.end(task_id, state, reason, message, cx);
    }

    /// A task has ended: sends its terminal update. Unless it finished successfully, the rest of
    /// its group is killed.
    fn end(
        &mut self,
        task_id: &TaskId,
        state: TaskState,
        reason: Option<Reason>,
        message: String,
        cx: &mut Context<'_>,
    ) {
        self.timers.cancel(&Timer::Force(task_id.clone()));
        self.stop_watching(task_id);
        self.send_status(task_id, state, reason, message, cx);
        let Some(task) = self.tasks.get_mut(task_id) else {
            return;
        };
        task.phase = Phase::Ended;
        if state == TaskState::Finished {
            return;
        }
        let Some(group) = task.group else {
            return;
        };
        let others: alloc::vec::Vec<_> = self
            .tasks
            .iter_mut()
            .filter(|(_, task)| task.group == Some(group) && task.phase != Phase::Ended)
            .map(|(task_id, task)| {
                task.ends_with_group |= task.kill.is_none();
                task_id.clone()
            })
            .collect();
        for task_id in others {
            self.kill(&task_id, None, cx);
        }
    }

    fn kill(&mut self, task_id: &TaskId, grace: Option<Duration>, cx: &mut Context<'_>) {
        let Some(task) = self.tasks.get_mut(task_id) else {
            return;
        };
        if task.phase == Phase::Ended {
            return;
        }
        let grace = grace.or(task.info.kill_grace);
        let deadline = cx.now.mono + grace.unwrap_or(self.config.kill_grace);
        let first = task.kill.is_none();
        // A second kill may shorten the grace period but not extend it.
        let deadline = task.kill.map_or(deadline, |before| before.min(deadline));
        task.kill = Some(deadline);
        let running = task.phase == Phase::Running;
        let overdue = task.watched.as_ref().is_some_and(|watched| watched.overdue);
        let is_reported = task.reported == TaskState::Killing;
        let timer = Timer::Force(task_id.clone());
        self.timers.set(timer, deadline);
        self.stop_watching(task_id);
        // Send no `TASK_KILLING` for a task that exceeded its maximum completion time (`overdue`):
        // such a task counts as failed, not as killed.
        if first && self.tells_killing && !overdue && !is_reported {
            self.send_status(task_id, TaskState::Killing, None, String::new(), cx);
        }
        if first {
            let task_id = task_id.clone();
            let force = deadline <= cx.now.mono;
            if running {
                cx.push(Effect::Signal { task_id, force });
            } else {
                // The process has not started yet, so there is nothing to signal.
                cx.push(Effect::Cancel { task_id });
            }
        }
    }

    fn force(&mut self, task_id: &TaskId, cx: &mut Context<'_>) {
        let Some(task) = self.tasks.get(task_id) else {
            return;
        };
        if task.phase == Phase::Running {
            let task_id = task_id.clone();
            cx.push(Effect::Signal {
                task_id,
                force: true,
            });
        }
        if task.phase != Phase::Ended {
            // SIGKILL may not work at once: a process that is blocked in the kernel dies only when
            // its system call returns. So it is sent again.
            let again = cx.now.mono + self.config.kill_grace.max(Duration::from_secs(1));
            self.timers.set(Timer::Force(task_id.clone()), again);
        }
    }

    fn shutdown(&mut self, cx: &mut Context<'_>) {
        if self.shutting_down {
            return;
        }
        self.shutting_down = true;
        // A kill that is under way keeps its grace period.
        let unasked = self.tasks.iter().filter(|(_, task)| task.kill.is_none());
        let unasked: alloc::vec::Vec<_> = unasked.map(|(task_id, _)| task_id.clone()).collect();
        for task_id in unasked {
            self.kill(&task_id, None, cx);
        }
        let live = self
            .tasks
            .values()
            .filter(|task| task.phase != Phase::Ended);
        let last_kill = live
            .filter_map(|task| task.kill)
            .fold(cx.now.mono, Time::max);
        self.timers
            .set(Timer::Shutdown, last_kill + self.shutdown_grace);
    }

    /// Kills all processes and exits, without waiting for acknowledgements.
    fn exit(&mut self, cx: &mut Context<'_>) {
        for (task_id, task) in &self.tasks {
            if task.phase == Phase::Running {
                let task_id = task_id.clone();
                cx.push(Effect::Signal {
                    task_id,
                    force: true,
                });
            }
        }
        self.over = true;
        self.timers = Timers::default();
        cx.push(Effect::Exit);
    }

    fn on_tick(&mut self, cx: &mut Context<'_>) {
        let due = self.timers.len();
        for _ in 0..due {
            match self.timers.pop_due(cx.now.mono) {
                None => return,
                Some(Timer::Force(task_id)) => self.force(&task_id, cx),
                Some(Timer::Check(task_id, kind)) => self.run_check(task_id, kind, cx),
                Some(Timer::Completion(task_id)) => self.overdue(&task_id, cx),
                Some(Timer::Shutdown | Timer::Linger) => {
                    self.exit(cx);
                    return;
                }
            }
        }
    }

    /// Exits if no more tasks are expected and all updates are acknowledged, or if the executor has
    /// given up on reaching the agent.
    fn settle(&mut self, cx: &mut Context<'_>) {
        if self.over {
            return;
        }
        if self.driver.has_given_up() {
            self.exit(cx);
            return;
        }
        let ends = self.shutting_down || (self.mode != Mode::Shared && self.used);
        if !ends || self.tasks.values().any(|task| task.phase != Phase::Ended) {
            return;
        }
        if self.driver.is_flushed() {
            self.exit(cx);
        } else if self.timers.at(&Timer::Linger).is_none() {
            let deadline = cx.now.mono + self.config.recovery_timeout;
            self.timers.set(Timer::Linger, deadline);
        }
    }
}

impl Machine for CommandExecutor {
    type Input = Input;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>) {
        let cx = &mut Context { now, fx };
        if self.over {
            return;
        }
        match &input {
            Input::ProcessStarted { task_id, .. } => self.on_started(task_id, cx),
            Input::ProcessExited {
                task_id,
                status,
                message,
                is_signal,
            } => self.on_exited(task_id, *status, *is_signal, message, cx),
            Input::Limited {
                task_id,
                termination,
            } => {
                if let Some(task) = self.tasks.get_mut(task_id) {
                    task.termination = Some(termination.clone());
                }
            }
            Input::Watch { task_id, watch } => self.watch(cx.now, task_id, watch.clone()),
            Input::Checked {
                task_id,
                kind,
                passed,
                seen,
                cause,
            } => self.on_checked(task_id, *kind, *passed, seen, cause, cx),
            Input::Tick => self.on_tick(cx),
            Input::Connected { .. } | Input::Disconnected { .. } | Input::FromAgent { .. } => {}
        }
        if self.over {
            return;
        }
        if let Some(event) = self.driver.handle(cx.now, input, cx.fx) {
            self.on_event(event, cx);
        }
        self.settle(cx);
    }

    fn deadline(&self) -> Option<Time> {
        if self.over {
            return None;
        }
        let deadlines = [self.driver.deadline(), self.timers.next()];
        earliest(&deadlines)
    }
}
