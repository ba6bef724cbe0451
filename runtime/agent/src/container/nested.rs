//! Containers without an executor: nested in an executor's container, or standalone. Clients start
//! and stop them through the agent's operator API. They are meant for debugging, so they stop with
//! the agent and leave nothing behind.

use super::Containers;
use super::disk::trash::delete_all;
use super::end::{Ended, Watched, kill, remove};
use super::sandbox::touch;
use super::session::Session;
use super::share::Share;
use super::stop::{DESTROYED, Stop};
use super::tombstone;
use super::tree::Tree;
use rustix::process::Signal;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;
use tepui_core::access::Launch;
use tepui_isolation::cgroup::Group;
use tepui_mesos::v1;
use tokio::sync::watch;

mod launch;
mod table;

pub(super) use launch::token;
pub(super) use table::{Entry, NestedTable};

/// A container's name: the ids of its ancestors, outermost first, and its own id.
pub type Name = Vec<String>;

/// A request to start a container.
#[derive(Debug)]
pub struct LaunchRequest {
    /// The container's name.
    pub name: Name,
    /// The sandbox of the parent container. `None` if the new container is standalone.
    pub around: Option<PathBuf>,
    /// The command to run in the new container.
    pub command: v1::CommandInfo,
    /// The container's `ContainerInfo`.
    pub container: Option<v1::ContainerInfo>,
    /// The user that runs the container's command, unless `command` specifies its own user.
    pub user: String,
    /// Whether the container's input and output go through the agent.
    pub session: bool,
    /// The container's resources. `None` if it shares its parent's limits, or has none.
    pub share: Option<Share>,
    /// A handle through which the container's start can be cancelled.
    pub stop: Stop,
    /// The permissions required to launch the container. Entering it later requires them too.
    pub needs: Arc<Launch>,
}

/// Why a request about a nested container failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NestedError {
    /// There is no such container.
    Unknown,
    /// There is a container of that name already.
    Exists,
    /// The container still runs.
    Running,
    /// Any other failure, with its message.
    Failed(String),
}

/// A container that was started.
#[derive(Debug)]
pub(super) struct Started {
    /// The host-wide ID that names the container's files in the run directory.
    pub(super) id: String,
    pub(super) sandbox: PathBuf,
    pub(super) tree: Tree,
    /// The parent cgroup, whose limits also apply to the container.
    pub(super) outer: Option<Group>,
    pub(super) session: Option<Session>,
    /// The container's resources, if it has its own limits.
    pub(super) share: Option<Share>,
    /// Whether the container belongs to a task. Otherwise an API client started it.
    pub(super) is_task: bool,
    pub(super) watched: Watched,
}

/// All nested and standalone containers.
#[derive(Clone, Debug)]
pub struct Nested {
    containers: Containers,
}

impl Nested {
    /// Creates the interface for nested and standalone containers. `containers` manages the
    /// containers of the agent's executors, which do not count as nested.
    #[must_use]
    pub fn new(containers: Containers) -> Nested {
        Nested { containers }
    }

    fn table(&self) -> &NestedTable {
        self.containers.nested()
    }

    fn entry(&self, name: &[String]) -> Result<Entry, NestedError> {
        self.table().get(name)
    }

    /// The sandbox of the container of this name, if there is one.
    #[must_use]
    pub fn sandbox(&self, name: &[String]) -> Option<PathBuf> {
        self.entry(name).ok().map(|entry| entry.sandbox)
    }

    /// The [`LaunchRequest::needs`] of the container of this name, if there is one.
    #[must_use]
    pub fn needs(&self, name: &[String]) -> Option<Arc<Launch>> {
        self.entry(name).ok().map(|entry| entry.needs)
    }

    /// The running containers that clients of the API have started, each with its first process.
    #[must_use]
    pub fn running(&self) -> Vec<(Name, u32)> {
        self.table().running()
    }

    /// Starts a container, and blocks the calling thread while doing so.
    ///
    /// # Errors
    /// When the name is in use, or the container cannot be started.
    pub fn launch(&self, wanted: &LaunchRequest) -> Result<(), NestedError> {
        let needs = Arc::clone(&wanted.needs);
        let entered = self.enter(&wanted.name, &wanted.stop, needs, || self.start(wanted));
        entered.map(drop).map_err(|error| match error {
            NestedError::Failed(why) => {
                NestedError::Failed(format!("Failed to launch container: {why}"))
            }
            other => other,
        })
    }

    /// Reserves the name, starts the container with `start`, and adds it to the table. `stop`
    /// cancels the launch. Blocks.
    pub(super) fn enter(
        &self,
        name: &Name,
        stop: &Stop,
        needs: Arc<Launch>,
        start: impl FnOnce() -> Result<Started, String>,
    ) -> Result<Entry, NestedError> {
        self.table().reserve(name, stop)?;
        // Check the parent only after reserving the name: from then on, the parent's exit cancels
        // the launch.
        let started = match self.has_parent(name) {
            true => start(),
            false => Err(String::from("its parent container is not running")),
        };
        let started = started.map_err(|error| {
            self.table().cancel(name);
            NestedError::Failed(error)
        })?;
        let (end, ended) = watch::channel(None);
        let entry = Entry {
            sandbox: started.sandbox.clone(),
            tree: started.tree.clone(),
            began: Instant::now(),
            ended,
            session: started.session.clone(),
            share: started.share.clone(),
            is_task: started.is_task,
            id: started.id.clone(),
            needs,
        };
        let is_wanted = self.table().fill(name, &entry);
        let nested = self.clone();
        let own = name.clone();
        tepui_spawn::spawn(async move {
            let ended = nested.until_end(&own, started, is_wanted).await;
            // Sending fails if no caller is waiting for the container's exit.
            let _ = end.send(Some(ended));
        });
        if !is_wanted {
            self.table().cancel(name);
            tepui_spawn::spawn(kill(entry.tree));
            return Err(NestedError::Failed(String::from(DESTROYED)));
        }
        Ok(entry)
    }

    /// Waits for a container to exit, and ends those nested in it. `is_in_table` is false if its
    /// launch was cancelled.
    async fn until_end(&self, name: &Name, started: Started, is_in_table: bool) -> Ended {
        let Started {
            id,
            tree,
            outer,
            watched,
            ..
        } = started;
        let within = || self.table().end(name);

        let ended = self
            .containers
            .ended(&id, &tree, outer.as_ref(), watched, within)
            .await;
        tree.group.iter().for_each(remove);
        self.containers.dismantle(&id).await;
        if let Some(session) = &started.session {
            // Close the session. Otherwise the container's stdin pipe would stay open until the
            // container is removed.
            session.end();
        }
        // A task's run files are needed until its exit has been reported. They are deleted with
        // those of its executor, which finds its tasks in the table.
        if !(started.is_task && is_in_table) {
            let settings = self.containers.settings();
            tombstone::replace_run_files(&settings.work_dir, &settings.run_dir, &id);
        }
        if name.len() == 1 {
            // If the sandbox still exists when the agent restarts, its age for deletion counts from
            // now.
            touch(&started.sandbox);
        }
        ended
    }

    /// Removes an exited container from the table, so that a new one can reuse its name.
    pub(super) fn forget_ended(&self, name: &Name) {
        if self.entry(name).is_ok_and(|entry| entry.has_ended()) {
            self.table().remove(name);
        }
    }

    /// Whether the parent of the container `name` is running. Always true for a standalone
    /// container.
    fn has_parent(&self, name: &[String]) -> bool {
        let around = name.split_last().map_or(name, |(_, around)| around);
        let Some(outermost) = around.first() else {
            return true;
        };
        // Check whether the parent container runs. If the parent is not in the table of nested
        // containers, it is an executor's container.
        let runs = self.table().runs(around);
        runs.unwrap_or_else(|| self.containers.is_in_use(outermost))
    }

    /// Waits for a container to end.
    ///
    /// # Errors
    /// When there is no such container.
    pub async fn wait(&self, name: &[String]) -> Result<Ended, NestedError> {
        let mut ended = self.entry(name)?.ended;
        let found = ended.wait_for(Option::is_some).await;
        found
            .ok()
            .and_then(|ended| ended.clone())
            .ok_or_else(|| NestedError::Failed(String::from("its exit was not observed")))
    }

    /// Signals a container. SIGKILL ends all its processes. Any signal cancels a container that has
    /// no process yet.
    ///
    /// # Errors
    /// When there is no such container.
    pub fn kill(&self, name: &[String], signal: i32) -> Result<(), NestedError> {
        let Some(entry) = self.table().stop(name)?.filter(|entry| !entry.has_ended()) else {
            return Ok(());
        };
        let signal = Signal::from_named_raw(signal)
            .ok_or_else(|| NestedError::Failed(format!("there is no signal {signal}")))?;
        if signal == Signal::KILL {
            tepui_spawn::spawn(kill(entry.tree));
        } else {
            entry.tree.signal(signal);
        }
        Ok(())
    }

    /// Removes an exited container and its sandbox. Blocks.
    ///
    /// # Errors
    /// When it still runs, or when not all of its sandbox can be deleted. Then it can be removed
    /// later.
    pub fn remove(&self, name: &[String]) -> Result<(), NestedError> {
        let entry = match (self.entry(name), name) {
            (Err(NestedError::Unknown), [own]) => return self.remove_leftovers(own),
            (entry, _) => entry?,
        };
        if !entry.has_ended() {
            return Err(NestedError::Running);
        }
        self.delete(&entry.sandbox)?;
        // This also removes the containers that were nested in it, which exited together with it.
        self.table().remove(name);
        Ok(())
    }

    /// Deletes the sandbox of a standalone container from before the agent's restart, if there is
    /// one.
    fn remove_leftovers(&self, own: &str) -> Result<(), NestedError> {
        let sandbox = self.containers.settings().work_dir.standalone().join(own);
        let deleted = self
            .table()
            .while_unused(&[own.to_owned()], || self.delete(&sandbox));
        deleted.unwrap_or(Err(NestedError::Running))
    }

    fn delete(&self, sandbox: &Path) -> Result<(), NestedError> {
        let delete = || {
            let parts = sandbox.parent().zip(sandbox.file_name());
            let (around, name) = parts.ok_or(io::ErrorKind::InvalidInput)?;
            delete_all(&self.containers.settings().work_dir.enter(around)?, name)
        };
        match delete() {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                let message = format!("cannot remove its sandbox: {error}");
                Err(NestedError::Failed(message))
            }
            _ => Ok(()),
        }
    }

    /// The input and output of a container.
    ///
    /// # Errors
    /// When there is no such container, or its output goes into files.
    pub fn session(&self, name: &[String]) -> Result<Session, NestedError> {
        let entry = self.entry(name);
        let id = match (&entry, name) {
            (Ok(entry), _) => Some(&entry.id),
            // No nested container has this name. A name with a single part may be the id of an
            // executor's container, so try that.
            (Err(_), [own]) => Some(own),
            (Err(_), _) => None,
        };
        if let Some(terminal) = id.and_then(|id| self.containers.terminals().get(id)) {
            return Ok(terminal);
        }
        entry?.session.ok_or_else(|| {
            NestedError::Failed(String::from("its input and output are not attached"))
        })
    }
}
