//! Determines who owns a container and its sandbox, for permission checks.
//!
//! A sandbox outlives the agent's records, so its owners are also stored in an extended attribute
//! of its directory.

use super::launch::Containers;
use crate::node::history::{AgentHistory, ExecutorEntry, FrameworkEntry, TaskEntry};
use rustix::fs::{XattrFlags, fgetxattr, setxattr};
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};
use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;
use tepui_core::ids::ContainerId;
use tepui_core::model::FrameworkInfo;
use tepui_process::access::objects::{Owner, Work};
use tepui_process::http::amounts::role_of;

/// The maximum size of the extended attribute that records a sandbox's owners. File systems such as
/// ext4 store no more than this per file.
const ATTRIBUTE_BYTES_MAX: usize = 4_096;

/// The attributes of a task or executor that permission checks need. The default value has no
/// specific owner, so access to it requires cluster-wide permission.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ownership {
    id: String,
    role: Option<String>,
    /// The user that the task or executor actually runs as.
    pub user: String,
    principal: Option<String>,
}

impl Ownership {
    /// Returns the app, job or role that the task belongs to, for permission checks.
    #[must_use]
    pub fn work(&self) -> Work<'_> {
        let owner = Owner {
            user: &self.user,
            principal: self.principal.as_deref(),
        };
        owner.work(&self.id, self.role.as_deref(), None)
    }
}

/// The name of the extended attribute that records a sandbox's owners. A root agent uses a
/// `trusted` attribute, which only root can change. For other agents a `user` attribute is enough,
/// because tasks run as the agent's user and can read all sandboxes anyway.
fn attribute() -> &'static str {
    match geteuid().is_root() {
        true => "trusted.tepui.owners",
        false => "user.tepui.owners",
    }
}

impl AgentHistory {
    /// The executor of this container, even if it has exited.
    #[must_use]
    pub fn run_in(&self, container_id: &str) -> Option<(&FrameworkEntry, &ExecutorEntry)> {
        if let Some(running) = self.executor_in(&ContainerId::new(container_id).ok()?) {
            return Some((self.frameworks.get(&running.info.framework_id)?, running));
        }
        let completed = self.completed_frameworks.iter().map(|(_, entry)| entry);
        let mut frameworks = self.frameworks.values().chain(completed);
        frameworks.find_map(|framework| {
            let mut exited = framework.completed_executors.iter();
            let found = exited.find(|executor| executor.container_id.as_str() == container_id)?;
            Some((framework, found))
        })
    }
}

impl Containers {
    /// The owners of an executor's container, never empty. Its tasks share the sandbox, so a caller
    /// needs permission for every one of them.
    #[must_use]
    pub fn owners(&self, info: Option<&FrameworkInfo>, executor: &ExecutorEntry) -> Vec<Ownership> {
        let tasks = executor.tasks.values().chain(&executor.completed_tasks);
        let mut owners =
            Vec::from_iter(tasks.map(|task| self.owner_of(info, executor, Some(task))));
        owners.dedup_by(|one, other| one.work().object() == other.work().object());
        if owners.is_empty() {
            owners.push(self.owner_of(info, executor, None));
        }
        owners
    }

    /// The first of [`Containers::owners`]. Its cost does not depend on the number of tasks.
    #[must_use]
    pub fn first_owner(&self, info: Option<&FrameworkInfo>, executor: &ExecutorEntry) -> Ownership {
        let mut tasks = executor.tasks.values().chain(&executor.completed_tasks);
        self.owner_of(info, executor, tasks.next())
    }

    /// The owner of a task, or without one, of its executor.
    fn owner_of(
        &self,
        info: Option<&FrameworkInfo>,
        executor: &ExecutorEntry,
        task: Option<&TaskEntry>,
    ) -> Ownership {
        let of_executor = self.user_name(&executor.info.command, info.map_or("", |own| &own.user));
        let (id, resources) = match task {
            Some(task) => (task.info.task_id.as_str(), &task.info.resources),
            None => (executor.info.executor_id.as_str(), &executor.info.resources),
        };
        // Ignore the task's command if the executor is a custom one. Such an executor runs all its
        // tasks itself, so they have the executor's user.
        let command = match task {
            Some(task) if !executor.is_custom() => task.info.command.as_ref(),
            _ => None,
        };
        let user = command.and_then(|command| command.user.as_deref());
        Ownership {
            id: id.to_owned(),
            role: role_of(resources).map(str::to_owned),
            user: named(user.unwrap_or(of_executor)).to_owned(),
            principal: info.and_then(|info| info.principal.clone()),
        }
    }

    /// Stores the owners of a new sandbox, in a secure cluster.
    pub(super) fn store_owners(&self, container_id: &str, sandbox: &Path) {
        if !tepui_http::secure::is_on() {
            return;
        }
        let Some(owners) = self.recorded_owners(container_id) else {
            return;
        };
        let bytes = serde_json::to_vec(&owners).expect("strings serialize to JSON");
        if let Err(error) = setxattr(sandbox, attribute(), &bytes, XattrFlags::empty()) {
            // Without the attribute, access requires cluster-wide permission once the agent's
            // record is gone.
            tracing::debug!("cannot store the owners of {}: {error}", sandbox.display());
        }
    }

    fn recorded_owners(&self, container_id: &str) -> Option<Vec<Ownership>> {
        let history = self.settings().history.lock();
        let (framework, executor) = history.run_in(container_id)?;
        Some(self.owners(framework.info.as_deref(), executor))
    }

    /// The owners of an open sandbox, regardless of the path that opened it. Never empty.
    #[must_use]
    pub fn owners_of_sandbox(&self, sandbox: &OwnedFd) -> Vec<Ownership> {
        let recorded = || {
            let real = fs::read_link(format!("/proc/self/fd/{}", sandbox.as_raw_fd())).ok()?;
            self.recorded_owners(real.file_name()?.to_str()?)
        };
        let stored = || {
            let mut bytes = [0; ATTRIBUTE_BYTES_MAX];
            let length = fgetxattr(sandbox, attribute(), &mut bytes).ok()?;
            serde_json::from_slice(&bytes[..length]).ok()
        };
        let owners = recorded().or_else(stored).filter(|all| !all.is_empty());
        owners.unwrap_or_else(|| vec![Ownership::default()])
    }
}

/// The user name for permission checks. An empty name means the agent's own user, which the checks
/// must treat as root.
fn named(user: &str) -> &str {
    if user.is_empty() { "root" } else { user }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schema_only_grows() {
        let mut tracer = tepui_schema::Tracer::json("");
        tracer.trace::<Vec<Ownership>>("owners");
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/container/ownership");
        tracer.schema(None).pin(directory);
    }
}
