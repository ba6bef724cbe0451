//! Checks the task states that frameworks receive against the processes that really run on the
//! hosts.

use super::Broken;
use crate::framework::Finished;
use crate::node::NodeIndex;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ids::{FrameworkId, TaskId, UpdateId};
use tepui_core::message::scheduler::{Call, ToMaster};
use tepui_core::model::TaskState;

/// A task, by its framework.
pub type TaskKey = (FrameworkId, TaskId);

/// What is known of one task.
#[derive(Clone, Copy, Debug, Default)]
struct Task {
    /// How many processes of the task run now.
    processes: u32,
    /// The host on which the task was started last.
    host: Option<NodeIndex>,
    /// The last state of the task that its scheduler received.
    told: Option<TaskState>,
    /// How far the task has progressed according to its agent; see [`step_of`].
    step: u8,
    /// Whether a scheduler has launched the task.
    launched: bool,
    /// Whether the task's scheduler has ever received FINISHED for it.
    finished: bool,
    /// Whether the task's scheduler has acknowledged FINISHED.
    finish_acknowledged: bool,
    /// Whether the task's scheduler has lost its disk, and with it all records of the task.
    forgotten: bool,
    /// Whether the task's scheduler has received an update and not acknowledged it yet. If the
    /// scheduler dies now, the state in this update may not be on its disk.
    unacknowledged: bool,
    /// Whether the last state came from a master alone. Such a state is never acknowledged.
    is_from_master: bool,
    /// Whether the scheduler has restarted after such a state ended the task. If it had not stored
    /// the end, it asks again, and a later master may have no record of the task.
    may_ask_again: bool,
    /// Whether the scheduler has returned to a backup since the launch. Without a record, it may
    /// never ask about the task again.
    may_be_unrecorded: bool,
}

/// All tasks of a run.
#[derive(Debug, Default)]
pub struct TaskChecker {
    tasks: BTreeMap<TaskKey, Task>,
    running_told: usize,
    running: usize,
    /// How often each instance or job was started. The key is the task's id without the serial
    /// after the last dot.
    launches: BTreeMap<(FrameworkId, String), u32>,
    restarts: u64,
    /// How often a scheduler received a state of a task that differs from the state before.
    changes: u64,
    /// Updates that a master has acknowledged to the agent, and that the agent has not deleted yet.
    acknowledged: BTreeSet<UpdateId>,
    /// Hosts that were taken down for maintenance, until their agents register as new ones. Their
    /// tasks are reported as GONE before the agents have ended them.
    down: BTreeSet<NodeIndex>,
}

impl TaskChecker {
    /// Called when an operator takes a host down for maintenance.
    pub fn on_host_down(&mut self, host: NodeIndex) {
        self.down.insert(host);
    }

    /// Called when an agent registers as a new one. It has ended all tasks that ran on its host
    /// before.
    pub fn on_host_admitted(&mut self, host: NodeIndex) {
        self.down.remove(&host);
    }

    /// Called when a master acknowledges an update to the agent.
    pub fn on_acknowledge(&mut self, task: &TaskKey, update: UpdateId) {
        self.acknowledged.insert(update);
        if let Some(task) = self.tasks.get_mut(task) {
            task.finish_acknowledged |= task.told == Some(TaskState::Finished);
        }
    }

    /// Called when an agent deletes an update, because it was acknowledged.
    ///
    /// # Errors
    /// If no master has acknowledged the update.
    pub fn on_acknowledged(&mut self, update: UpdateId) -> Result<(), Broken> {
        let known = self.acknowledged.remove(&update);
        Broken::unless(known, "tasks.updates-until-acknowledged", || {
            format!("update {update} is forgotten, but nobody has acknowledged it")
        })
    }

    /// Called when a scheduler loses its disk. For tasks that had not ended, it may then receive
    /// any state again.
    pub fn on_forgotten(&mut self, framework: &FrameworkId) {
        let own = self
            .tasks
            .iter_mut()
            .filter(|((owner, _), _)| owner == framework);
        own.for_each(|(_, task)| task.forgotten = true);
        self.on_restarted(framework);
    }

    /// Called when a scheduler receives the state of a task. It must acknowledge an update
    /// (`is_update`), but not the answer to a reconciliation.
    pub fn on_update(&mut self, framework: &FrameworkId, id: &TaskId, is_update: bool) {
        if let Some(task) = self.tasks.get_mut(&(framework.clone(), id.clone())) {
            task.unacknowledged |= is_update;
            task.is_from_master = !is_update;
        }
    }

    /// Called when a scheduler sends a call. If the call acknowledges an update, the scheduler has
    /// stored the task's state before.
    pub fn on_call(&mut self, message: &ToMaster) {
        if let (Call::Acknowledge { task_id, .. }, Some(framework)) =
            (&message.call, &message.framework_id)
            && let Some(task) = self.tasks.get_mut(&(framework.clone(), task_id.clone()))
        {
            task.unacknowledged = false;
        }
    }

    /// Called when a scheduler has restarted. It may then receive any state again for two kinds of
    /// tasks. The first are tasks that had not ended when it lost its disk, because it no longer
    /// stores their states. The second are tasks whose end it had not acknowledged: if their agent
    /// is gone for good, the end is not reported again.
    pub fn on_restarted(&mut self, framework: &FrameworkId) {
        let own = self
            .tasks
            .iter_mut()
            .filter(|((owner, _), _)| owner == framework);
        for (_, task) in own {
            let is_over = task.told.is_some_and(TaskState::is_terminal);
            task.may_ask_again |= is_over && task.is_from_master;
            let is_lost = if is_over {
                task.unacknowledged
            } else {
                task.forgotten
            };
            if is_lost {
                self.running_told -= usize::from(task.told == Some(TaskState::Running));
                task.told = None;
            }
        }
    }

    /// Called when a scheduler starts from a backup. It then asks about tasks whose ends it had
    /// received, and a master that no longer has them answers with another state. It has no record
    /// of later tasks, so it does not ask about those.
    pub fn on_restored_from_backup(&mut self, framework: &FrameworkId) {
        for ((owner, _), task) in &mut self.tasks {
            if owner != framework {
                continue;
            }
            task.may_be_unrecorded = true;
            if task.told.take() == Some(TaskState::Running) {
                self.running_told -= 1;
            }
        }
    }

    /// How many processes of tasks run now.
    #[must_use]
    pub fn running(&self) -> usize {
        self.running
    }

    /// The tasks of a framework that have a running process.
    pub fn running_of<'a>(
        &'a self,
        framework: &'a FrameworkId,
    ) -> impl Iterator<Item = &'a TaskId> {
        let running = self.of(framework).filter(|(_, task)| task.processes > 0);
        running.map(|((_, id), _)| id)
    }

    fn of(&self, framework: &FrameworkId) -> impl Iterator<Item = (&TaskKey, &Task)> + use<'_> {
        // Ids are not empty, and have no control characters.
        let least = TaskId::new(" ").expect("a space is an id");
        let framework = framework.clone();
        let from = self.tasks.range((framework.clone(), least)..);
        from.take_while(move |((owner, _), _)| *owner == framework)
    }

    /// The tasks of a framework that have finished.
    #[must_use]
    pub fn finished_of(&self, framework: &FrameworkId) -> Finished<'_> {
        let mut finished = Finished::default();
        for ((_, id), task) in self.of(framework) {
            if task.finished {
                finished.told.push(id);
            }
            if task.finish_acknowledged && !task.forgotten {
                finished.acknowledged.push(id);
            }
        }
        finished
    }

    /// How many tasks run according to the last state that their schedulers received.
    #[must_use]
    pub fn running_told(&self) -> usize {
        self.running_told
    }

    /// How many starts of instances and jobs were not their first one.
    #[must_use]
    pub fn restarts(&self) -> u64 {
        self.restarts
    }

    /// How often a scheduler received a state of a task that differs from the state before.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Describes the tasks about which their scheduler is wrong: a task without a process is
    /// reported as running, or a task with a process as unreachable, as ended, or not at all. Only
    /// frameworks for which `alive` returns `true` are checked.
    #[must_use]
    pub fn disagreements(&self, alive: impl Fn(&FrameworkId) -> bool) -> Vec<String> {
        let differs = |task: &Task| match task.told {
            Some(TaskState::Running) => task.processes == 0 && !task.may_be_unrecorded,
            Some(TaskState::Unreachable) => task.processes > 0,
            Some(state) if state.is_terminal() => task.processes > 0,
            None => task.processes > 0,
            _ => false,
        };
        let found = self.tasks.iter().filter(|(_, task)| differs(task));
        found
            .filter(|((framework, _), _)| alive(framework))
            .map(|((framework, id), task)| {
                let told = task.told.map_or("nothing", TaskState::name);
                let runs = if task.processes > 0 {
                    "runs"
                } else {
                    "does not run"
                };
                format!("{framework}/{id} {runs}, its scheduler was told {told}")
            })
            .collect()
    }

    /// The name of a task that still runs although its framework has ended; `has_ended` tells this
    /// for each framework.
    #[must_use]
    pub fn left_behind(&self, has_ended: impl Fn(&FrameworkId) -> bool) -> Option<String> {
        let mut running = self.tasks.iter().filter(|(_, task)| task.processes > 0);
        let left = running.find(|((framework, _), _)| has_ended(framework));
        left.map(|((framework, id), _)| format!("{framework}/{id}"))
    }

    /// Called when a scheduler launches a task.
    ///
    /// # Errors
    /// If the scheduler has launched another task with the same id.
    pub fn on_launch(&mut self, framework: &FrameworkId, id: &TaskId) -> Result<(), Broken> {
        let key = (framework.clone(), id.clone());
        let task = self.tasks.entry(key).or_default();
        let is_new = !std::mem::replace(&mut task.launched, true) || task.forgotten;
        Broken::unless(is_new, "scheduler.task-ids-are-new", || {
            format!("{framework} launches {id}, but an earlier task had this id")
        })
    }

    /// Called when a process of a task starts.
    ///
    /// # Errors
    /// If another process of the same task runs, or its scheduler has received a final state.
    pub fn on_start(
        &mut self,
        host: NodeIndex,
        framework: &FrameworkId,
        id: &TaskId,
    ) -> Result<(), Broken> {
        self.count_launch(framework, id);
        let task = self
            .tasks
            .entry((framework.clone(), id.clone()))
            .or_default();
        task.processes += 1;
        task.host = Some(host);
        self.running += 1;
        let processes = task.processes;
        let told = task.told;
        Broken::unless(processes == 1, "tasks.never-two-live-runs", || {
            format!("{processes} processes of {framework}/{id} run at once")
        })?;
        // The host may have been taken down after the launch was sent.
        let is_ending = told == Some(TaskState::Gone) && self.down.contains(&host);
        Broken::unless(
            is_ending || !told.is_some_and(is_final),
            "tasks.terminal-is-final",
            || {
                let told = told.map_or("nothing", TaskState::name);
                format!("{framework}/{id} starts after its scheduler was told {told}")
            },
        )
    }

    fn count_launch(&mut self, framework: &FrameworkId, id: &TaskId) {
        // The tasks of an app end in a UUID, and have no numbered instances.
        let numbered = id.as_str().rsplit_once('.');
        let Some((instance, _)) = numbered.filter(|(_, last)| last.len() != 36) else {
            return;
        };
        let key = (framework.clone(), instance.to_owned());
        let launches = self.launches.entry(key).or_default();
        *launches += 1;
        self.restarts += u64::from(*launches > 1);
    }

    /// Called when a process of a task has ended.
    pub fn on_end(&mut self, framework: &FrameworkId, id: &TaskId) {
        let key = (framework.clone(), id.clone());
        let task = self.tasks.get_mut(&key).expect("what ends has started");
        assert!(task.processes > 0, "a process ends once");
        task.processes -= 1;
        self.running -= 1;
    }

    /// Called when a scheduler receives the state of a task.
    ///
    /// # Errors
    /// If another state follows a final one, if states arrive out of order, or if the task is
    /// reported as ended while its process runs.
    pub fn on_told(
        &mut self,
        framework: &FrameworkId,
        id: &TaskId,
        state: TaskState,
    ) -> Result<(), Broken> {
        let task = self
            .tasks
            .entry((framework.clone(), id.clone()))
            .or_default();
        let lacks_record = matches!(
            state,
            TaskState::Unknown | TaskState::Unreachable | TaskState::GoneByOperator
        );
        // No agent has a record of a task that never started, so a later master answers GONE.
        let lacks_record = lacks_record || (state == TaskState::Gone && task.host.is_none());
        if lacks_record && task.may_ask_again && task.told.is_some_and(is_final) {
            return Ok(());
        }
        // A scheduler that has returned to a backup asks about ends that it had acknowledged.
        let is_forgotten = task.may_be_unrecorded && (lacks_record || state == TaskState::Gone);
        if is_forgotten && task.told.is_some_and(is_final) {
            return Ok(());
        }
        let before = task.told.replace(state);
        task.finished |= state == TaskState::Finished;
        self.changes += u64::from(before != Some(state));
        self.running_told += usize::from(state == TaskState::Running);
        self.running_told -= usize::from(before == Some(TaskState::Running));
        if let Some(before) = before {
            let stays = !is_final(before) || before == state;
            Broken::unless(stays, "tasks.terminal-is-final", || {
                format!("{framework}/{id}: {state} after {before}")
            })?;
        }
        if let Some(step) = step_of(state) {
            let before = std::mem::replace(&mut task.step, step);
            Broken::unless(step >= before, "tasks.updates-in-order", || {
                format!("{framework}/{id} is called {state} after something later")
            })?;
        }
        let runs = task.processes > 0;
        let is_down = task.host.is_some_and(|host| self.down.contains(&host));
        let is_ending = state == TaskState::Gone && is_down;
        Broken::unless(
            is_ending || !(is_final(state) && runs),
            "tasks.no-false-terminal",
            || format!("{framework}/{id} is called {state}, but its process runs"),
        )
    }
}

/// The order of the states that agents report. States that only masters report, such as
/// UNREACHABLE, are not ordered.
fn step_of(state: TaskState) -> Option<u8> {
    match state {
        TaskState::Staging => Some(1),
        TaskState::Starting => Some(2),
        TaskState::Running => Some(3),
        TaskState::Killing => Some(4),
        state if is_final(state) => Some(5),
        _ => None,
    }
}

/// Whether a state is final: the task has ended, and its state never changes again. `LOST` and
/// `GONE_BY_OPERATOR` may change.
fn is_final(state: TaskState) -> bool {
    state.is_terminal() && !matches!(state, TaskState::Lost | TaskState::GoneByOperator)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::ids::AgentId;
    use tepui_core::message::scheduler::CallId;

    /// Simulates a scheduler that receives FINISHED, acknowledges it or not, and restarts. Then it
    /// receives `GONE_BY_OPERATOR`, because the agent has left for good.
    fn told_gone_after_death(acknowledges: bool) -> Result<(), Broken> {
        let framework = FrameworkId::new("etl").unwrap();
        let task_id = TaskId::new("etl.1").unwrap();
        let agent_id = AgentId::new("S1").unwrap();
        let mut tasks = TaskChecker::default();
        tasks.on_told(&framework, &task_id, TaskState::Finished)?;
        tasks.on_update(&framework, &task_id, true);
        if acknowledges {
            tasks.on_call(&ToMaster {
                id: CallId(1),
                framework_id: Some(framework.clone()),
                call: Call::Acknowledge {
                    agent_id,
                    task_id: task_id.clone(),
                    update_id: UpdateId([7; 16]),
                },
            });
        }
        tasks.on_restarted(&framework);
        tasks.on_told(&framework, &task_id, TaskState::GoneByOperator)
    }

    #[test]
    fn a_task_that_a_master_has_ended_may_be_unknown_only_after_a_restart() {
        let framework = FrameworkId::new("etl").unwrap();
        let id = TaskId::new("1").unwrap();
        let follows_gone = |restarts, state| {
            let mut tasks = TaskChecker::default();
            tasks.on_told(&framework, &id, TaskState::Gone).unwrap();
            tasks.on_update(&framework, &id, false);
            if restarts {
                tasks.on_restarted(&framework);
            }
            tasks.on_told(&framework, &id, state).is_ok()
        };
        assert!(follows_gone(true, TaskState::Unknown));
        assert!(!follows_gone(true, TaskState::Running));
        assert!(!follows_gone(false, TaskState::Unknown));
    }

    #[test]
    fn only_a_task_that_never_started_may_be_gone_after_another_end() {
        let framework = FrameworkId::new("etl").unwrap();
        let id = TaskId::new("1").unwrap();
        let is_gone_allowed = |restarts, host| {
            let mut tasks = TaskChecker::default();
            tasks.on_told(&framework, &id, TaskState::Dropped).unwrap();
            tasks.on_update(&framework, &id, false);
            tasks.tasks.values_mut().for_each(|task| task.host = host);
            if restarts {
                tasks.on_restarted(&framework);
            }
            tasks.on_told(&framework, &id, TaskState::Gone).is_ok()
        };
        assert!(is_gone_allowed(true, None));
        assert!(!is_gone_allowed(false, None));
        assert!(!is_gone_allowed(true, Some(NodeIndex(0))));
    }

    #[test]
    fn a_task_id_is_used_once() {
        let framework = FrameworkId::new("etl").unwrap();
        let [first, second] = ["etl.1", "etl.2"].map(|id| TaskId::new(id).unwrap());
        let mut tasks = TaskChecker::default();
        let mut is_new = |id| tasks.on_launch(&framework, id).is_ok();
        assert!(is_new(&first) && is_new(&second) && !is_new(&first));
    }

    #[test]
    fn only_an_acknowledged_end_is_final_for_a_scheduler_that_dies() {
        assert!(told_gone_after_death(true).is_err());
        assert!(told_gone_after_death(false).is_ok());
    }
}
