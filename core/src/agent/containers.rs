//! The lifecycle of executors' containers: launch, shutdown, destruction and exit.

use super::executor_run::{ExecutorRun, ExecutorState};
use super::link::Link;
use super::node::{AgentNode, Timer};
use super::{ContainerLaunch, Context, Effect, Notice, Probe, Write};
use crate::ids::{ContainerId, ExecutorId, FrameworkId, UpdateId};
use crate::message::agent::ToMaster;
use crate::message::executor::Event;
use crate::model::{CommandInfo, EndCause, ExecutorInfo, Reason, TaskInfo, TaskState, Termination};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use core::time::Duration;

impl AgentNode {
    /// Stores a new run of an executor and starts the timeout of its container. The caller must
    /// then call [`launch_container`](Self::launch_container). The container starts only after the
    /// record of the run is durable.
    pub(super) fn launch_executor(
        &mut self,
        executor: &Arc<ExecutorInfo>,
        command: bool,
        cx: &mut Context<'_>,
    ) -> ContainerId {
        let id = UpdateId::draw(&mut self.rng).to_string();
        let container_id = ContainerId::new(&id).expect("a UUID is a valid id");
        let write = Write::ExecutorLaunched {
            executor: Arc::clone(executor),
            container_id: container_id.clone(),
            command,
        };
        self.persist(write, cx);
        let run = ExecutorRun::new(
            &executor.framework_id,
            &executor.executor_id,
            ExecutorState::Registering,
        );
        self.runs.insert(container_id.clone(), run);
        self.timers.set(
            Timer::Executor(container_id.clone()),
            cx.now.mono + self.config.container_start_timeout,
        );
        cx.notice(Notice::ExecutorLaunched {
            framework_id: executor.framework_id.clone(),
            executor_id: executor.executor_id.clone(),
            container_id: container_id.clone(),
        });
        container_id
    }

    /// Requests an executor's container, sized for the executor and its first tasks.
    pub(super) fn launch_container(
        &mut self,
        container_id: &ContainerId,
        executor: &Arc<ExecutorInfo>,
        command: bool,
        tasks: &[Arc<TaskInfo>],
        cx: &mut Context<'_>,
    ) {
        let launch = self
            .describe_launch(container_id, executor, command, tasks)
            .expect("only a registered agent receives launches");
        self.emit_when_durable(Effect::Launch(Arc::new(launch)), cx);
    }

    /// What the driver needs to start an executor's container. `None` if the agent has no id.
    pub(super) fn describe_launch(
        &self,
        container_id: &ContainerId,
        executor: &Arc<ExecutorInfo>,
        command: bool,
        tasks: &[Arc<TaskInfo>],
    ) -> Option<ContainerLaunch> {
        let framework = self.checkpoint.frameworks.get(&executor.framework_id);
        let info = framework.and_then(|framework| framework.info.as_ref());
        let resources = tasks
            .iter()
            .try_fold(executor.resources.unallocated(), |sum, task| {
                sum.checked_add(&task.resources.unallocated())
            });
        let user = executor.command.user.clone();
        Some(ContainerLaunch {
            container_id: container_id.clone(),
            agent_id: self.checkpoint.agent_id.clone()?,
            framework_id: executor.framework_id.clone(),
            executor_id: executor.executor_id.clone(),
            command: (!command).then(|| executor.command.clone()),
            executor: Arc::clone(executor),
            task: if command {
                tasks.first().map(Arc::clone)
            } else {
                None
            },
            user: user.unwrap_or_else(|| info.map(|i| i.user.clone()).unwrap_or_default()),
            resources: resources.unwrap_or_else(|_| executor.resources.clone()),
            checkpoint: info.is_some_and(|info| info.checkpoint),
        })
    }

    /// Stops an executor: with a shutdown event if it is connected, otherwise by destroying its
    /// container.
    pub(super) fn end_executor(&mut self, container_id: &ContainerId, cx: &mut Context<'_>) {
        let timeout = self.shutdown_timeout(container_id);
        self.end_executor_within(container_id, timeout, cx);
    }

    /// How long an executor may take to shut down before its container is destroyed. A built-in
    /// executor first gets the longest grace period of its live tasks.
    pub(super) fn shutdown_timeout(&self, container_id: &ContainerId) -> Duration {
        let default = self.config.executor_shutdown_grace;
        let Some(run) = self.runs.get(container_id) else {
            return default;
        };
        let Some(record) = self
            .checkpoint
            .executor(&run.framework_id, &run.executor_id)
        else {
            return default;
        };
        // The built-in executor for task groups is described without a command.
        let has_no_command = record.info.command == CommandInfo::default();
        let mut longest = Duration::ZERO;
        for task_id in self.live_tasks_of(&run.framework_id, &run.executor_id) {
            if let Some(task) = self.checkpoint.task(&run.framework_id, &task_id)
                && let Some(launched) = &task.launched
                && (record.command || (has_no_command && launched.group.is_some()))
            {
                let own = launched.info.kill_grace.unwrap_or(self.config.kill_grace);
                let of_kill = task.kill.and_then(|kill| kill.grace).unwrap_or_default();
                longest = longest.max(own).max(of_kill);
            }
        }
        longest.saturating_add(record.info.shutdown_grace.unwrap_or(default))
    }

    /// Like [`Self::end_executor`], with a [`Self::shutdown_timeout`] that was determined earlier.
    pub(super) fn end_executor_within(
        &mut self,
        container_id: &ContainerId,
        timeout: Duration,
        cx: &mut Context<'_>,
    ) {
        let Some(run) = self.runs.get_mut(container_id) else {
            return;
        };
        if run.state == ExecutorState::Terminating {
            return;
        }
        run.state = ExecutorState::Terminating;
        let polite = run.peer.is_some();
        let write = Write::ExecutorTerminating {
            framework_id: run.framework_id.clone(),
            executor_id: run.executor_id.clone(),
        };
        self.persist(write, cx);
        if polite {
            self.send_to_executor(container_id, Event::Shutdown, cx);
            let timer = Timer::Executor(container_id.clone());
            self.timers.set(timer, cx.now.mono + timeout);
        } else {
            self.destroy(container_id, cx);
        }
    }

    /// Destroys a container. Repeated by a timer until the container has exited.
    pub(super) fn destroy(&mut self, container_id: &ContainerId, cx: &mut Context<'_>) {
        if let Some(run) = self.runs.get_mut(container_id) {
            run.state = ExecutorState::Terminating;
            let timer = Timer::Executor(container_id.clone());
            self.timers
                .set(timer, cx.now.mono + self.config.destroy_retry);
        }
        let container_id = container_id.clone();
        self.emit_when_durable(Effect::Destroy { container_id }, cx);
    }

    /// Destroys a container: it did not start in time, its executor did not register or shut down
    /// in time, or it has not exited since it was last destroyed.
    pub(super) fn on_executor_timer(&mut self, container_id: &ContainerId, cx: &mut Context<'_>) {
        let Some(run) = self.runs.get_mut(container_id) else {
            return;
        };
        if run.state == ExecutorState::Registering {
            let message = match run.started {
                true => "the executor did not register in time",
                false => "the executor's container did not start in time",
            };
            let why = Termination::new(Reason::ExecutorRegistrationTimeout, message);
            run.why = Some(why);
        }
        self.destroy(container_id, cx);
    }

    /// Stops an executor that has no live task, so that a kill before its first task leaves nothing
    /// behind (MESOS-7863). A framework's custom executor keeps running if it ever had a task,
    /// because the framework may use it again.
    pub(super) fn end_if_unused(&mut self, container_id: &ContainerId, cx: &mut Context<'_>) {
        let Some(run) = self.runs.get(container_id) else {
            return;
        };
        let framework_id = &run.framework_id;
        let executor_id = &run.executor_id;
        let record = self.checkpoint.executor(framework_id, executor_id);
        let single = record.is_some_and(|record| record.command);
        if (single || !run.used) && !self.has_live_task(framework_id, executor_id) {
            self.end_executor(container_id, cx);
        }
    }

    /// Handles the start of a container by starting the timeout within which its executor must
    /// register. If the agent no longer tracks an executor for this container, it destroys the
    /// container at once.
    pub(super) fn on_container_started(
        &mut self,
        container_id: &ContainerId,
        cx: &mut Context<'_>,
    ) {
        if let Some(run) = self.runs.get_mut(container_id) {
            let was_started = core::mem::replace(&mut run.started, true);
            if run.state == ExecutorState::Registering && !was_started {
                let at = cx.now.mono + self.config.executor_registration_timeout;
                self.timers.set(Timer::Executor(container_id.clone()), at);
            }
            return;
        }
        cx.probe(Probe::OrphanDestroyed);
        let container_id = container_id.clone();
        self.emit_when_durable(Effect::Destroy { container_id }, cx);
    }

    /// Handles a failure to change a running container's limits for additional tasks. Destroys the
    /// container, as Mesos does.
    pub(super) fn on_container_update_failed(
        &mut self,
        container_id: &ContainerId,
        message: String,
        cx: &mut Context<'_>,
    ) {
        let run = self.runs.get_mut(container_id);
        if let Some(run) = run.filter(|run| run.state != ExecutorState::Terminating) {
            run.why = Some(Termination::new(Reason::ContainerUpdateFailed, message));
            self.destroy(container_id, cx);
        }
    }

    /// Handles the exit of a container: marks its tasks as terminal and frees its resources.
    pub(super) fn on_container_exited(
        &mut self,
        container_id: &ContainerId,
        status: Option<i32>,
        message: &str,
        cx: &mut Context<'_>,
    ) {
        let Some(run) = self.runs.remove(container_id) else {
            return;
        };
        self.timers.cancel(&Timer::Executor(container_id.clone()));
        if let Some(peer) = run.peer {
            self.executor_peers.remove(&peer);
            self.emit_when_durable(Effect::Close { peer }, cx);
        }
        let why = run.why.clone().unwrap_or_else(|| {
            if run.started {
                Termination {
                    end_cause: status.map_or(EndCause::Other, EndCause::ExecutorExited),
                    ..Termination::new(Reason::ExecutorTerminated, exit_message(status, message))
                }
            } else {
                Termination::new(Reason::ContainerLaunchFailed, message)
            }
        });
        self.forget_executor(&run.framework_id, &run.executor_id, &why, status, cx);
        self.finish_recovery_early(cx);
        self.exit_if_ended(cx);
    }

    /// Stops a running container. Its tasks report `why` in their terminal updates.
    pub(super) fn on_end(
        &mut self,
        container_id: &ContainerId,
        why: Termination,
        cx: &mut Context<'_>,
    ) {
        let run = self.runs.get_mut(container_id);
        if let Some(run) = run.filter(|run| run.state != ExecutorState::Terminating) {
            run.why = Some(why);
            self.destroy(container_id, cx);
        }
    }

    /// Generates terminal updates for the tasks of an executor that has exited, and removes its
    /// record.
    pub(super) fn forget_executor(
        &mut self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        why: &Termination,
        status: Option<i32>,
        cx: &mut Context<'_>,
    ) {
        for task_id in self.live_tasks_of(framework_id, executor_id) {
            let task = self.checkpoint.task(framework_id, &task_id);
            let killed = task.is_some_and(|task| task.kill.is_some());
            let state = match (killed, why.reason) {
                (true, _) => TaskState::Killed,
                (
                    false,
                    Reason::AgentRestarted
                    | Reason::ContainerUpdateFailed
                    | Reason::ContainerPreempted,
                ) => TaskState::Gone.visible_to(self.is_partition_aware(framework_id)),
                (false, _) => why.state(),
            };
            self.end_task_as(framework_id, &task_id, state, why, cx);
        }
        let record = self.checkpoint.executor(framework_id, executor_id);
        let is_command = record.is_some_and(|record| record.command);
        let torn_down = self.is_torn_down(framework_id);
        let write = Write::ExecutorExited {
            framework_id: framework_id.clone(),
            executor_id: executor_id.clone(),
        };
        self.persist(write, cx);
        cx.notice(Notice::ExecutorExited {
            framework_id: framework_id.clone(),
            executor_id: executor_id.clone(),
            status,
        });
        if !is_command && !torn_down {
            let message = ToMaster::ExecutorExited {
                framework_id: framework_id.clone(),
                executor_id: executor_id.clone(),
                status: status.unwrap_or(-1),
            };
            match self.registration.link {
                Link::Asking(_) => self.registration.untold_exits.push(message),
                _ => self.send_to_master(message, cx),
            }
        }
        self.report_if_drained(cx);
    }
}

/// The message for the tasks of an executor that has exited. `cause` is what the host reported.
fn exit_message(status: Option<i32>, cause: &str) -> String {
    let mut message = match status {
        Some(status) => alloc::format!("the executor ended with status {status}"),
        None => String::from("the executor ended"),
    };
    let cause = cause.trim();
    if !cause.is_empty() {
        message.push_str(": ");
        message.push_str(cause);
    }
    message
}
