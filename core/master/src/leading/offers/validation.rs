//! Validates tasks before their launch, with the checks and error messages of Mesos' master. A
//! rejected launch changes nothing.

use super::super::Leading;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::TaskId;
use tepui_core::model::{ExecutorInfo, TaskInfo, TaskState, check_resources};
use tepui_core::resources::{Resources, Role};

/// The minimum of CPUs for the executor of a task group, in thousandths.
const GROUP_EXECUTOR_CPUS_MILLI: i64 = 10;
/// The minimum of memory for the executor of a task group, in thousandths of a megabyte.
const GROUP_EXECUTOR_MEM_MILLI: i64 = 32_000;

/// The resources that a task takes from the offers that it is launched with.
pub struct Need {
    /// The task's own resources.
    pub task: Resources,
    /// The executor and its resources, if it is to be started for this task.
    pub executor: Option<(Arc<ExecutorInfo>, Resources)>,
}

/// Where a task or executor is launched: the framework, the agent, and the offers' role.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    pub framework: FrameworkIndex,
    pub agent: AgentIndex,
    pub role: &'a Role,
}

/// Validates resources that were offered to `role`. Returns them without their allocation to the
/// role, as the agent lists them.
fn unmarked(resources: &Resources, role: &Role) -> Result<Resources, String> {
    let marked = |r: &tepui_core::resources::Resource| r.kind.allocation.clone();
    if let Some(other) = resources.iter().filter_map(marked).find(|m| m != role) {
        return Err(format!(
            "the resources are allocated to role '{other}', but were offered to role '{role}'"
        ));
    }
    check_resources(resources).map_err(|error| error.to_string())?;
    if let Some(name) = mixes_revocable(resources) {
        return Err(format!(
            "Cannot use both revocable and non-revocable '{name}' at the same time"
        ));
    }
    Ok(resources.unallocated())
}

/// The name of a resource that is listed both as revocable and as non-revocable, if there is one.
fn mixes_revocable(resources: &Resources) -> Option<&str> {
    // The items are sorted by name first, so all items of one resource are adjacent.
    let mut last: Option<(&str, bool)> = None;
    for item in resources.iter() {
        let this = (item.name(), item.kind.revocable);
        if last.is_some_and(|last| last.0 == this.0 && last.1 != this.1) {
            return Some(this.0);
        }
        last = Some(this);
    }
    None
}

impl Leading {
    /// Checks whether `pool` suffices to launch a task at `place`. Returns what the task needs.
    pub(super) fn check_task(
        &self,
        place: Place<'_>,
        pool: &Resources,
        task: &TaskInfo,
    ) -> Result<Need, String> {
        let own = self.check_description(place, task)?;
        if task.executor.is_some() == task.command.is_some() {
            return Err(String::from(
                "Task should have at least one (but not both) of CommandInfo or ExecutorInfo \
                 present",
            ));
        }
        let mut all = own.clone();
        let mut executor = None;
        if let Some(info) = &task.executor {
            let theirs = self.check_executor(place, info)?;
            let both = own.checked_add(&theirs).map_err(|_| {
                format!(
                    "There are overlapping resources in the task resources {own} and executor \
                     resources {theirs}"
                )
            })?;
            if let Some(name) = mixes_revocable(&both) {
                return Err(format!(
                    "Task and its executor mix revocable and non-revocable resources: Cannot use \
                     both revocable and non-revocable '{name}' at the same time"
                ));
            }
            if !self.runs_executor(place, info) {
                all = both;
                executor = Some((info.clone(), theirs));
            }
        }
        if !pool.contains_single(&all) {
            let all = all.allocated_to(place.role);
            let pool = pool.allocated_to(place.role);
            return Err(format!(
                "Total resources {all} required by task and its executor is more than available \
                 {pool}"
            ));
        }
        let task = own;
        Ok(Need { task, executor })
    }

    /// Checks whether `pool` suffices to launch a task group at `place`. Returns what each task
    /// needs; if the executor must be started, the first task's need includes the executor.
    pub(super) fn check_group(
        &self,
        place: Place<'_>,
        pool: &Resources,
        executor: &Arc<ExecutorInfo>,
        tasks: &[Arc<TaskInfo>],
    ) -> Result<Vec<Need>, String> {
        let mut seen = BTreeSet::new();
        let mut needs = Vec::new();
        for task in tasks {
            let id = &task.task_id;
            let own = if seen.insert(id) {
                self.check_description(place, task)
            } else {
                Err(format!("Task has duplicate ID: {id}"))
            };
            let task = own.map_err(|why| format!("Task '{id}' is invalid: {why}"))?;
            let executor = None;
            needs.push(Need { task, executor });
        }
        let theirs = self.check_executor(place, executor)?;
        let id = &executor.executor_id;
        for task in tasks {
            if task.executor.as_ref().is_some_and(|own| own != executor) {
                return Err(format!(
                    "The `ExecutorInfo` of task '{}' is different from executor '{id}'",
                    task.task_id
                ));
            }
        }
        group_executor(executor, &theirs)?;
        let mut all = theirs.clone();
        for need in &needs {
            let sum = all.checked_add(&need.task);
            all = sum.map_err(|_| {
                String::from(
                    "There are overlapping resources in the task group's task resources and/or \
                     executor resources",
                )
            })?;
        }
        if let Some(name) = mixes_revocable(&all) {
            return Err(format!(
                "Task group and executor mix revocable and non-revocable resources: Cannot use \
                 both revocable and non-revocable '{name}' at the same time"
            ));
        }
        if self.runs_executor(place, executor) {
            let rest = all.checked_sub(&theirs);
            all = rest.expect("just added");
        } else if let Some(first) = needs.first_mut() {
            first.executor = Some((executor.clone(), theirs));
        }
        if !pool.contains_single(&all) {
            let all = all.allocated_to(place.role);
            let pool = pool.allocated_to(place.role);
            return Err(format!(
                "Total resources {all} required by task group and its executor are more than \
                 available {pool}"
            ));
        }
        Ok(needs)
    }

    /// Checks that no other task of the framework has the id.
    pub(in super::super) fn check_id(
        &self,
        framework: FrameworkIndex,
        id: &TaskId,
    ) -> Result<(), String> {
        let Some(known) = self.tasks.find(framework, id) else {
            return Ok(());
        };
        let known = &self.tasks[known];
        if known.agent.is_some() {
            return Err(format!("Task has duplicate ID: {id}"));
        }
        // The id of a lost task may be reused. If the old task's agent returns, the old task is
        // killed.
        if known.state != TaskState::Lost {
            return Err(format!("Task reuses the ID of an unreachable task: {id}"));
        }
        Ok(())
    }

    /// Checks the task's own description, without its executor. Returns the task's resources.
    fn check_description(&self, place: Place<'_>, task: &TaskInfo) -> Result<Resources, String> {
        let host = &self.agents[place.agent];
        self.check_id(place.framework, &task.task_id)?;
        if task.agent_id != host.id {
            return Err(format!(
                "Task uses invalid agent {} while agent {} is expected",
                task.agent_id, host.id
            ));
        }
        if task.resources.is_empty() {
            return Err(String::from("Task uses no resources"));
        }
        let own = unmarked(&task.resources, place.role);
        own.map_err(|why| format!("Invalid task resources: {why}"))
    }

    /// Checks whether an executor may run for the framework, role and agent in `place`. Returns the
    /// executor's resources.
    fn check_executor(
        &self,
        place: Place<'_>,
        info: &Arc<ExecutorInfo>,
    ) -> Result<Resources, String> {
        let framework_id = &self.frameworks[place.framework].id;
        if info.framework_id != *framework_id {
            return Err(format!(
                "ExecutorInfo has an invalid FrameworkID (Actual: {} vs Expected: {framework_id})",
                info.framework_id
            ));
        }
        let own = unmarked(&info.resources, place.role)
            .map_err(|why| format!("Invalid executor resources: {why}"))?;
        let key = (place.framework, info.executor_id.clone());
        if let Some(running) = self.agents[place.agent].executors.get(&key)
            && !(is_compatible(&running.info, info) && running.info.resources.unallocated() == own)
        {
            return Err(format!(
                "ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID \
                 '{}'",
                info.executor_id
            ));
        }
        if own.iter().any(|item| item.kind.shared) {
            return Err(format!(
                "Executor resources {own} should not contain any shared resources"
            ));
        }
        Ok(own)
    }

    fn runs_executor(&self, place: Place<'_>, info: &ExecutorInfo) -> bool {
        let key = (place.framework, info.executor_id.clone());
        let executors = &self.agents[place.agent].executors;
        executors.contains_key(&key)
    }
}

/// Whether two descriptions of an executor are equal, apart from the resources.
fn is_compatible(one: &ExecutorInfo, other: &ExecutorInfo) -> bool {
    // All fields are listed, so that the compiler rejects a new field until it is considered here.
    let ExecutorInfo {
        executor_id,
        framework_id,
        command,
        resources: _,
        name,
        data,
        shutdown_grace,
        verbatim,
    } = one;
    *executor_id == other.executor_id
        && *framework_id == other.framework_id
        && *command == other.command
        && *name == other.name
        && *data == other.data
        && *shutdown_grace == other.shutdown_grace
        && *verbatim == other.verbatim
}

/// Checks that the executor of a task group has the minimum resources that it needs for its own
/// work.
fn group_executor(info: &ExecutorInfo, resources: &Resources) -> Result<(), String> {
    let id = &info.executor_id;
    let least = [
        ("cpus", "CPUs", GROUP_EXECUTOR_CPUS_MILLI, "0.01"),
        ("mem", "memory", GROUP_EXECUTOR_MEM_MILLI, "32MB"),
    ];
    for (name, what, milli, text) in least {
        let own = resources.scalar(name);
        if own.milli() < milli {
            return Err(format!(
                "Executor '{id}' uses less {what} ({own}) than the minimum required ({text})"
            ));
        }
    }
    if resources.scalar("disk").is_zero() {
        return Err(format!("Executor '{id}' uses no disk"));
    }
    Ok(())
}
