//! The containers of executors, and the stage that each has reached.
//!
//! The lock is private and covers lookups only. Every method returns what its caller needs to act
//! on, so that the lock is never held during another call or a wait.

use super::share::Share;
use super::stop::Stop;
use super::tree::Tree;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::path::PathBuf;
use tepui_core::executor::CommandExecutor;
use tepui_core::ids::ContainerId;
use tepui_isolation::cgroup::Group;
use tepui_process::driver::Handle;

/// The stage that a container has reached.
#[derive(Clone, Debug)]
pub(super) enum Run {
    /// The container has no process yet.
    Starting(Stop),
    /// The container's first process was started.
    Running(Tree),
    /// The container's executor is built in, and runs inside the agent's process.
    Own {
        executor: Handle<CommandExecutor>,
        /// The processes of the executor's task, if the executor runs a single task. Otherwise each
        /// task has its own nested container.
        processes: Option<Tree>,
        /// The cgroup under which the nested containers of this executor's tasks are created.
        group: Option<Group>,
    },
}

impl Run {
    fn tree(&self) -> Option<&Tree> {
        match self {
            Run::Starting(_) => None,
            Run::Running(tree) => Some(tree),
            Run::Own { processes, .. } => processes.as_ref(),
        }
    }

    fn group(&self) -> Option<&Group> {
        match self {
            Run::Own {
                group: Some(group), ..
            } => Some(group),
            _ => self.tree()?.group.as_ref(),
        }
    }
}

#[derive(Debug)]
struct Container {
    sandbox: PathBuf,
    run: Run,
    /// The container's share of resources, from which its current limits were set.
    granted: Share,
}

/// The containers of an agent's executors.
#[derive(Debug, Default)]
pub(super) struct Table {
    containers: Mutex<BTreeMap<ContainerId, Container>>,
}

impl Table {
    fn containers(&self) -> MutexGuard<'_, BTreeMap<ContainerId, Container>> {
        self.containers.lock()
    }

    /// Adds a container, whose limits will allow `granted`.
    ///
    /// # Panics
    /// When there is already a container with that id.
    pub(super) fn open(&self, id: &ContainerId, sandbox: PathBuf, run: Run, granted: Share) {
        let container = Container {
            sandbox,
            run,
            granted,
        };
        let previous = self.containers().insert(id.clone(), container);
        assert!(previous.is_none(), "{id:?} was launched twice");
    }

    /// Stores a container's first process. Returns false if the container was stopped in the
    /// meantime, in which case the caller must kill it.
    #[must_use]
    pub(super) fn set_running(&self, id: &ContainerId, tree: Tree) -> bool {
        match self.containers().get_mut(id) {
            None => false,
            Some(known) => {
                // Store the processes even if the container was stopped, because the caller kills
                // them through the table.
                let is_to_end = matches!(&known.run, Run::Starting(stop) if stop.is_requested());
                known.run = Run::Running(tree);
                !is_to_end
            }
        }
    }

    /// Stores the processes of a built-in executor's only task. Returns false if the container is
    /// gone, in which case the caller must kill them.
    #[must_use]
    pub(super) fn set_processes(&self, id: &ContainerId, tree: &Tree) -> bool {
        let mut containers = self.containers();
        match containers.get_mut(id).map(|container| &mut container.run) {
            Some(Run::Own { processes, .. }) => {
                *processes = Some(tree.clone());
                true
            }
            _ => false,
        }
    }

    /// Stores the parent cgroup of a built-in executor's tasks. If one is already stored, returns
    /// that one.
    pub(super) fn set_group(&self, id: &ContainerId, new: Group) -> Group {
        let mut containers = self.containers();
        match containers.get_mut(id).map(|container| &mut container.run) {
            Some(Run::Own { group, .. }) => group.get_or_insert(new).clone(),
            _ => new,
        }
    }

    /// The processes of a container.
    pub(super) fn tree(&self, id: &ContainerId) -> Option<Tree> {
        self.containers().get(id)?.run.tree().cloned()
    }

    /// The cgroup of a container. For a built-in task group executor, this is the parent cgroup of
    /// its tasks.
    pub(super) fn group(&self, id: &ContainerId) -> Option<Group> {
        self.containers().get(id)?.run.group().cloned()
    }

    /// The current lifecycle stage of the container `id`, or `None` if the container is unknown.
    pub(super) fn get(&self, id: &ContainerId) -> Option<Run> {
        Some(self.containers().get(id)?.run.clone())
    }

    /// Like [`Table::get`], for a container that is to be killed. If it has no process yet, cancels
    /// its launch.
    pub(super) fn stop(&self, id: &ContainerId) -> Option<Run> {
        // Keep the table locked until the launch is cancelled. Otherwise the launch could proceed
        // between the lookup and the cancellation.
        let containers = self.containers();
        let run = &containers.get(id)?.run;
        if let Run::Starting(stop) = run {
            stop.request();
        }
        Some(run.clone())
    }

    /// Removes a container, and returns its sandbox.
    pub(super) fn close(&self, id: &ContainerId) -> Option<PathBuf> {
        Some(self.containers().remove(id)?.sandbox)
    }

    /// The ids of all containers in the table.
    pub(super) fn ids(&self) -> Vec<ContainerId> {
        self.containers().keys().cloned().collect()
    }

    /// The sandbox of a container.
    pub(super) fn sandbox(&self, id: &ContainerId) -> Option<PathBuf> {
        Some(self.containers().get(id)?.sandbox.clone())
    }

    /// Whether a running container's limits must be raised for these resources. The agent enforces
    /// disk quotas itself, even without a cgroup.
    pub(super) fn needs_more(&self, id: &ContainerId, needed: &Share) -> bool {
        let containers = self.containers();
        let container = containers.get(id);
        container.is_some_and(|container| needed.exceeds(&container.granted))
    }

    /// Returns the resources that the container's limits currently allow it to use, or `None` if
    /// the container is unknown.
    pub(super) fn granted(&self, id: &ContainerId) -> Option<Share> {
        Some(self.containers().get(id)?.granted.clone())
    }

    /// Stores the resources that the limits of a container allow now.
    pub(super) fn grant(&self, id: &ContainerId, share: Share) {
        if let Some(container) = self.containers().get_mut(id) {
            container.granted = share;
        }
    }
}
