//! Handles the status updates of the service's tasks.

use super::record::{Launch, Record};
use super::{Run, Service, Timer};
use core::time::Duration;
use tepui_core::frameworks::Context;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{TaskState, TaskStatus};
use tepui_core::scheduler::{KillCause, Notice};
use tepui_core::time::{Now, doubled};

impl Service {
    pub(super) fn on_update(&mut self, status: &TaskStatus, cx: &mut Context<'_>) {
        let over = status.state.is_over();
        let Some((number, serial)) = self.current(&status.task_id) else {
            self.on_foreign(status, over, cx);
            return;
        };
        if !self.note_state(cx.now, number, status.state) {
            return;
        }
        cx.notice(Notice::task(status));
        if over {
            self.end(number, serial, &status.task_id, cx);
        }
    }

    /// If this task is the current task of a service instance, returns that instance's number and
    /// the task's serial number.
    fn current(&self, task_id: &TaskId) -> Option<(u32, u64)> {
        let (number, serial) = self.config.task.parse(task_id)?;
        let number = u32::try_from(number).ok()?;
        let run = self.instances.get(&number)?.run.as_ref()?;
        (run.serial == serial).then_some((number, serial))
    }

    /// Stores a new state of the instance's task. Returns false if the state is not new.
    fn note_state(&mut self, now: Now, number: u32, state: TaskState) -> bool {
        use TaskState as S;
        let instance = self.instances.get_mut(&number);
        let Some(run) = instance.and_then(|instance| instance.run.as_mut()) else {
            return false;
        };
        // A master's answer to a reconciliation may contain an older state. Ignore it.
        let behind = matches!(run.state, S::Running | S::Killing)
            && matches!(state, S::Staging | S::Starting);
        if run.state == state || behind {
            return false;
        }
        let before = core::mem::replace(&mut run.state, state);
        if state == S::Running && run.running_since.is_none() {
            run.running_since = Some(now.mono);
        }
        self.running += u32::from(state == S::Running);
        self.running -= u32::from(before == S::Running);
        if state == S::Unreachable {
            let at = now.mono + self.config.unreachable_replace_after;
            self.timers.set(Timer::Replace(number), at);
        } else {
            self.timers.cancel(&Timer::Replace(number));
        }
        true
    }

    /// Handles the exit of an instance's task, and schedules the next launch: immediately if the
    /// task ran long enough, otherwise after a delay.
    fn end(&mut self, number: u32, serial: u64, task_id: &TaskId, cx: &mut Context<'_>) {
        // If an operator has requested the restart, the task's end is not a failure.
        let asked_for = self.unwanted.contains(task_id);
        let Some(run) = self.take_run(number, serial) else {
            return;
        };
        self.counters.ended += 1;
        cx.persist(&Record::Ended {
            instance: number,
            serial,
        });
        let wait = self.back_off(cx.now, number, &run, asked_for);
        if wait.is_zero() {
            self.waiting.insert(number);
            return;
        }
        self.timers.set(Timer::Start(number), cx.now.mono + wait);
        cx.notice(Notice::BackingOff {
            task_id: task_id.clone(),
            wait,
        });
    }

    /// How long to wait after the end of `run` before the instance's next start.
    fn back_off(&mut self, now: Now, number: u32, run: &Run, asked_for: bool) -> Duration {
        let config = &self.config;
        let Some(instance) = self.instances.get_mut(&number) else {
            return Duration::ZERO;
        };
        let settled = run
            .running_since
            .is_some_and(|since| now.mono.since(since) >= config.settled_after);
        if settled || asked_for {
            instance.failures = 0;
            return Duration::ZERO;
        }
        let failures = instance.failures;
        instance.failures = failures.saturating_add(1);
        let first = config.restart_backoff_factor;
        doubled(first, failures, config.restart_backoff_max)
    }

    /// Handles a launch that was never sent to a master. The service instance may then be launched
    /// again without a delay.
    pub(super) fn on_dropped(&mut self, task_id: &TaskId, cx: &mut Context<'_>) {
        let Some((number, serial)) = self.current(task_id) else {
            return;
        };
        self.take_run(number, serial);
        self.waiting.insert(number);
        cx.persist(&Record::Ended {
            instance: number,
            serial,
        });
    }

    /// Handles an update for a task that is not the current one of any instance. The task was
    /// replaced, or its instance was removed, or it was launched before the scheduler lost its
    /// disk.
    fn on_foreign(&mut self, status: &TaskStatus, over: bool, cx: &mut Context<'_>) {
        let task_id = &status.task_id;
        if over && self.unwanted.remove(task_id) {
            let task_id = task_id.clone();
            cx.persist(&Record::UnwantedEnded { task_id });
        }
        if status.state == TaskState::Unreachable {
            self.unwanted.lose(task_id);
        }
        if over || status.state == TaskState::Unreachable {
            return;
        }
        if self.unwanted.contains(task_id) || self.adopt(status, cx) {
            return;
        }
        let ours = self.config.task.parse(task_id);
        let known = ours.is_some_and(|(_, serial)| serial <= self.serial);
        // Advance the launch counter past this task's serial. A scheduler that has lost its disk
        // has no other record that the serial was used.
        self.serial = self.serial.max(ours.map_or(0, |(_, serial)| serial));
        let why = if known {
            KillCause::Replaced
        } else {
            KillCause::Unknown
        };
        self.kill(task_id.clone(), status.agent_id.clone(), why, cx);
    }

    /// Records a task as unwanted, and kills it.
    pub(super) fn kill(
        &mut self,
        task_id: TaskId,
        agent_id: Option<AgentId>,
        why: KillCause,
        cx: &mut Context<'_>,
    ) {
        let record = Record::UnwantedFound {
            task_id: task_id.clone(),
            agent_id: agent_id.clone(),
        };
        cx.persist(&record);
        self.unwanted.add(task_id, agent_id, why);
    }

    /// Makes the running task in `status` the current task of its service instance again, if that
    /// instance has no other task. Returns whether it did.
    fn adopt(&mut self, status: &TaskStatus, cx: &mut Context<'_>) -> bool {
        let Some((number, serial)) = self.config.task.parse(&status.task_id) else {
            return false;
        };
        let Ok(instance) = u32::try_from(number) else {
            return false;
        };
        let free = self
            .instances
            .get(&instance)
            .filter(|instance| instance.run.is_none());
        let (Some(free), Some(agent_id)) = (free, &status.agent_id) else {
            return false;
        };
        let known = free.given_up.as_ref().filter(|run| run.serial == serial);
        let (hostname, group) = known
            .map(|run| (run.hostname.clone(), run.group.clone()))
            .unwrap_or_default();
        let launch = Launch {
            instance,
            serial,
            agent_id: agent_id.clone(),
            hostname,
            group,
        };
        cx.persist(&Record::Adopted(launch.clone()));
        self.place_run(launch);
        self.note_state(cx.now, instance, status.state);
        self.counters.adopted += 1;
        let task_id = status.task_id.clone();
        cx.notice(Notice::Adopted { task_id });
        true
    }
}
