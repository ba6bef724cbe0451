//! Updates a running executor's container for new tasks: links their volumes into its sandbox, and
//! raises its limits.

use super::launch::Containers;
use super::share::Share;
use super::volumes;
use crate::node::history::ExecutorEntry;
use std::path::Path;
use std::slice;
use std::sync::Arc;
use tepui_core::ids::ContainerId;
use tepui_core::message::executor::Event;
use tepui_core::model::{ExecutorInfo, TaskInfo};
use tepui_mesos::v1::executor_info::Type;

/// An executor that receives tasks while it runs.
struct RunningExecutor {
    container_id: ContainerId,
    /// Whether this is a custom executor. Tasks of a built-in executor have their own sandboxes and
    /// volumes.
    is_custom: bool,
    /// The name of the user that owns the executor's sandbox.
    user: String,
    /// The combined resources of the executor and of all its tasks that have not exited.
    needed: Share,
    /// If one of the executor's tasks has an invalid description, the reason why it is invalid.
    invalid: Option<String>,
}

/// The tasks that an event starts. All of them have the same executor.
fn tasks_in(event: &Event) -> &[Arc<TaskInfo>] {
    match event {
        Event::Launch { task } => slice::from_ref(task),
        Event::LaunchGroup { tasks } => tasks.as_slice(),
        _ => &[],
    }
}

impl Containers {
    /// Whether [`Containers::update`] has anything to do before an executor receives `event`.
    #[must_use]
    pub fn needs_update(&self, event: &Event) -> bool {
        let tasks = tasks_in(event);
        let has_volumes = tasks.iter().any(|task| volumes::are_in(&task.resources));
        // A command task has no `executor` field, and needs no update: its container was created
        // for it alone.
        let executor = tasks.first().and_then(|task| task.executor.as_ref());
        let running = executor.and_then(|executor| self.running_executor(executor));
        running.is_some_and(|running| {
            has_volumes
                || self
                    .table()
                    .needs_more(&running.container_id, &running.needed)
        })
    }

    /// Adapts the container of an executor that is about to receive `event`. Blocks for as long as
    /// the host needs to look up a user, to create a link and to change a limit.
    ///
    /// # Errors
    /// Returns the container that cannot be adapted, and why.
    pub fn update(&self, event: &Event) -> Result<(), (ContainerId, String)> {
        let tasks = tasks_in(event);
        let executor = tasks.first().and_then(|task| task.executor.as_ref());
        let Some(running) = executor.and_then(|executor| self.running_executor(executor)) else {
            return Ok(());
        };
        let linked = match (running.is_custom, &running.invalid) {
            // A custom executor would receive the invalid task with an empty description, so fail
            // the whole container. A built-in executor fails only that task.
            (true, Some(problem)) => Err(problem.clone()),
            (true, None) => self.link_volumes(tasks, &running),
            (false, _) => Ok(()),
        };
        let updated = linked.and_then(|()| self.raise_limits(&running));
        updated.map_err(|error| (running.container_id, error))
    }

    fn link_volumes(
        &self,
        tasks: &[Arc<TaskInfo>],
        running: &RunningExecutor,
    ) -> Result<(), String> {
        let with_volumes = |task: &&Arc<TaskInfo>| volumes::are_in(&task.resources);
        let mut with_volumes = tasks.iter().filter(with_volumes).peekable();
        let sandbox = self.table().sandbox(&running.container_id);
        let (Some(sandbox), Some(_)) = (sandbox, with_volumes.peek()) else {
            return Ok(());
        };
        let settings = self.settings();
        if settings.roots.has(running.container_id.as_str()) {
            return with_volumes.try_for_each(|task| are_mounted(&sandbox, task));
        }
        let user = settings.isolation.user(Some(&running.user))?;
        let needed = [running.needed.requested.clone()];
        with_volumes.try_for_each(|task| {
            volumes::add(&settings.volumes, &sandbox, &task.resources, &needed, &user)?;
            self.show_volumes(&running.container_id, &task.resources)
        })
    }

    fn raise_limits(&self, running: &RunningExecutor) -> Result<(), String> {
        let id = &running.container_id;
        let sum = running.needed.clone();
        if !self.table().needs_more(id, &sum) {
            return Ok(());
        }
        let settings = self.settings();
        let lacks_gpus = settings.isolation.gpus().lacks(id.as_str(), sum.gpus()?);
        if lacks_gpus && settings.roots.has(id.as_str()) {
            return Err(String::from(
                "gpus: an executor with an image only has the GPUs of its first tasks",
            ));
        }
        self.reclaim_gpus(&sum);
        let _turn = self.limits_turn();
        self.set_limits(id, &sum)?;
        self.table().grant(id, sum);
        Ok(())
    }

    fn set_limits(&self, id: &ContainerId, share: &Share) -> Result<(), String> {
        let group = self.table().group(id);
        let isolation = &self.settings().isolation;
        isolation.update(id.as_str(), group.as_ref(), share)
    }

    /// Sets the limits of a container that a previous agent has started. That agent may have
    /// stopped before it raised them for the last task.
    pub(super) fn restore_limits(&self, id: &ContainerId) {
        let _turn = self.limits_turn();
        let needed = self.settings().history.lock().executor_in(id).map(needs);
        let Some(needed) = needed else {
            return;
        };
        match self.set_limits(id, &needed) {
            Ok(()) => self.table().grant(id, needed),
            Err(error) => tracing::warn!(%id, "cannot set the limits of a container: {error}"),
        }
    }

    /// Reclaims GPUs from executors whose GPU tasks have finished, because the master offers those
    /// GPUs again. Call this before allocating GPUs to a container with this share.
    pub(super) fn reclaim_gpus(&self, share: &Share) {
        if share.gpus() == Ok(0) {
            return;
        }
        let _turn = self.limits_turn();
        let holders = self.settings().isolation.gpus().holders().into_iter();
        for id in holders.filter_map(|id| ContainerId::new(&id).ok()) {
            let history = self.settings().history.lock();
            // The processes of an executor that is being shut down may still use its GPUs.
            let living = history.executor_in(&id).filter(|found| !found.terminating);
            let needed = living.map(needs);
            let Some(needed) = needed.filter(|needed| needed.gpus() == Ok(0)) else {
                continue;
            };
            // Record the smaller share before unlocking the history, so that the executor's next
            // task sees that GPUs must be allocated again.
            self.table().grant(&id, needed.clone());
            drop(history);
            if let Err(error) = self.set_limits(&id, &needed) {
                tracing::warn!(%id, "cannot reclaim the GPUs of a container: {error}");
            }
        }
    }

    /// The combined resources of an executor and all its tasks. `None` if the executor has exited.
    pub(super) fn needed(&self, executor: &ExecutorInfo) -> Option<Share> {
        Some(self.running_executor(executor)?.needed)
    }

    /// The current state of an executor. `None` if it has exited.
    fn running_executor(&self, executor: &ExecutorInfo) -> Option<RunningExecutor> {
        let history = self.settings().history.lock();
        let framework = history.frameworks.get(&executor.framework_id)?;
        let running = framework.executors.get(&executor.executor_id)?;
        let of_framework = framework.info.as_ref().map_or("", |info| &info.user);
        let user = self.user_name(&running.info.command, of_framework);
        Some(RunningExecutor {
            container_id: running.container_id.clone(),
            is_custom: running.kind != Some(Type::Default),
            user: user.to_owned(),
            needed: needs(running),
            invalid: running.needs().invalid().cloned(),
        })
    }
}

/// The combined resources of an executor and of all its tasks that have not exited.
fn needs(running: &ExecutorEntry) -> Share {
    running.needs().share()
}

/// Checks that a task's volumes are already mounted in an executor with an image. Such an executor
/// gets its mounts only when it starts.
fn are_mounted(sandbox: &Path, task: &TaskInfo) -> Result<(), String> {
    let volumes = task.resources.iter().filter_map(|item| item.kind.volume());
    for volume in volumes {
        let path = &*volume.container_path;
        if path.starts_with('/') || !sandbox.join(path).is_dir() {
            return Err(format!(
                "volume '{path}': an executor with an image only has the volumes with relative \
                 paths of its first task"
            ));
        }
    }
    Ok(())
}
