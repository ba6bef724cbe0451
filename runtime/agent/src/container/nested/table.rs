//! The nested and standalone containers of an agent, by their names.

use super::{Name, NestedError};
use crate::container::end::Ended;
use crate::container::session::Session;
use crate::container::share::Share;
use crate::container::stop::Stop;
use crate::container::tree::Tree;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;
use tepui_core::access::Launch;
use tepui_core::ids::ContainerId;
use tokio::sync::watch;

/// The maximum number of containers in the table, including exited ones that have not been removed.
/// When the table is full, a new container replaces the oldest nested container that has exited. If
/// none has exited, the new container is refused.
const CONTAINERS_MAX: usize = 10_000;

/// One container that was started.
#[derive(Clone, Debug)]
pub(in crate::container) struct Entry {
    pub(in crate::container) sandbox: PathBuf,
    pub(in crate::container) tree: Tree,
    pub(super) began: Instant,
    pub(in crate::container) ended: watch::Receiver<Option<Ended>>,
    pub(super) session: Option<Session>,
    /// The container's resources, if it has its own limits.
    pub(in crate::container) share: Option<Share>,
    /// Whether the container belongs to a task.
    pub(super) is_task: bool,
    /// The host-wide ID that names the container's files in the run directory.
    pub(in crate::container) id: String,
    /// The permissions that were required to launch the container.
    pub(super) needs: Arc<Launch>,
}

impl Entry {
    /// Whether the container has exited, with all its processes.
    pub(in crate::container) fn has_ended(&self) -> bool {
        self.ended.borrow().is_some()
    }
}

/// The stage that a container has reached.
#[derive(Debug)]
enum Stage {
    /// The container has no process yet. If it is stopped now, the launching thread cancels the
    /// launch and removes this entry.
    Starting(Stop),
    /// No container has this name. The sandbox of an earlier one with this name is being deleted.
    Deleting,
    /// The container's first process runs.
    Running(Entry),
    /// The container's first process has exited, and the others are being killed. No more
    /// containers can start inside it.
    Ending(Entry),
}

impl Stage {
    fn entry(&self) -> Option<&Entry> {
        match self {
            Stage::Starting(_) | Stage::Deleting => None,
            Stage::Running(entry) | Stage::Ending(entry) => Some(entry),
        }
    }
}

/// All nested and standalone containers. The lock is never held while a container is started or
/// ended.
#[derive(Debug, Default)]
pub(in crate::container) struct NestedTable {
    stages: Mutex<BTreeMap<Name, Stage>>,
}

impl NestedTable {
    fn stages(&self) -> MutexGuard<'_, BTreeMap<Name, Stage>> {
        self.stages.lock()
    }

    /// A container that was started.
    pub(super) fn get(&self, name: &[String]) -> Result<Entry, NestedError> {
        let stages = self.stages();
        let found = stages.get(name).and_then(Stage::entry).cloned();
        found.ok_or(NestedError::Unknown)
    }

    /// Returns the entry of the container `name`, or `None` if that container is unknown or has
    /// exited.
    pub(in crate::container) fn living(&self, name: &[String]) -> Option<Entry> {
        self.get(name).ok().filter(|entry| !entry.has_ended())
    }

    /// The first processes of a container and of those nested in it.
    pub(in crate::container) fn roots_in(&self, name: &[String]) -> Vec<u32> {
        self.living_in(name, |entry| entry.tree.root)
    }

    /// The ids of a container and of those nested in it.
    pub(in crate::container) fn ids_in(&self, name: &[String]) -> Vec<String> {
        self.living_in(name, |entry| entry.id.clone())
    }

    fn living_in<T>(&self, name: &[String], value: impl Fn(&Entry) -> T) -> Vec<T> {
        let stages = self.stages();
        let entries = within(&stages, name).filter_map(|(_, stage)| stage.entry());
        let living = entries.filter(|entry| !entry.has_ended());
        living.map(value).collect()
    }

    /// Whether the first process of a container runs; `None` if there is no such container.
    pub(super) fn runs(&self, name: &[String]) -> Option<bool> {
        let stages = self.stages();
        let stage = stages.get(name)?;
        Some(matches!(stage, Stage::Running(_)))
    }

    /// Like [`NestedTable::get`], for a container that is to be killed. If it has no process yet,
    /// cancels its launch and returns `None`.
    pub(super) fn stop(&self, name: &[String]) -> Result<Option<Entry>, NestedError> {
        match self.stages().get(name) {
            None | Some(Stage::Deleting) => Err(NestedError::Unknown),
            Some(Stage::Starting(stop)) => {
                stop.request();
                Ok(None)
            }
            Some(Stage::Running(entry) | Stage::Ending(entry)) => Ok(Some(entry.clone())),
        }
    }

    /// Reserves a name, so that only one container is started under it. `stop` cancels the start.
    pub(super) fn reserve(&self, name: &Name, stop: &Stop) -> Result<(), NestedError> {
        self.add(name, Stage::Starting(stop.clone()))
    }

    fn add(&self, name: &Name, stage: Stage) -> Result<(), NestedError> {
        let mut stages = self.stages();
        match stages.get(name) {
            None => {}
            Some(Stage::Deleting) => {
                let message = "the sandbox of an earlier container with this id is being deleted; \
                               try again";
                return Err(NestedError::Failed(message.into()));
            }
            Some(_) => return Err(NestedError::Exists),
        }
        if stages.len() >= CONTAINERS_MAX {
            let oldest = oldest_that_ended(&stages).ok_or_else(|| {
                let message = format!("there are {CONTAINERS_MAX} containers already");
                NestedError::Failed(message)
            })?;
            stages.remove(&oldest);
        }
        stages.insert(name.clone(), stage);
        Ok(())
    }

    /// Removes the table entry that reserved `name` for a container which was not started.
    pub(super) fn cancel(&self, name: &[String]) {
        self.stages().remove(name);
    }

    /// Runs `work` while no container of this name can be started. Returns `None`, without running
    /// it, if there is such a container already.
    pub(in crate::container) fn while_unused<T>(
        &self,
        name: &[String],
        work: impl FnOnce() -> T,
    ) -> Option<T> {
        self.add(&name.to_vec(), Stage::Deleting).ok()?;
        let done = work();
        self.cancel(name);
        Some(done)
    }

    /// Adds a container under its reserved name. Returns false if the container was stopped in the
    /// meantime, in which case the caller must kill it.
    #[must_use]
    pub(super) fn fill(&self, name: &[String], entry: &Entry) -> bool {
        let mut stages = self.stages();
        let stage = stages.get(name);
        let is_stopped = matches!(stage, Some(Stage::Starting(stop)) if stop.is_requested());
        if !is_stopped {
            stages.insert(name.to_vec(), Stage::Running(entry.clone()));
        }
        !is_stopped
    }

    /// Records that the first process of a container has exited, so that no more containers are
    /// started in it. Returns the processes of all containers nested in it, innermost first.
    pub(super) fn end(&self, name: &[String]) -> Vec<Tree> {
        let mut trees = Vec::new();
        let mut stages = self.stages();
        let later = stages.range_mut(name.to_vec()..);
        for (other, stage) in later.take_while(|(other, _)| other.starts_with(name)) {
            match stage {
                Stage::Starting(stop) => stop.request(),
                Stage::Running(entry) | Stage::Ending(entry) if other.len() > name.len() => {
                    trees.push(entry.tree.clone());
                }
                Stage::Running(entry) => *stage = Stage::Ending(entry.clone()),
                Stage::Ending(_) | Stage::Deleting => {}
            }
        }
        trees.reverse();
        trees
    }

    /// Removes an exited container, and those nested in it.
    pub(super) fn remove(&self, name: &[String]) {
        let mut stages = self.stages();
        remove_within(&mut stages, name);
    }

    /// The running containers that clients of the API have started, each with its first process.
    pub(super) fn running(&self) -> Vec<(Name, u32)> {
        let stages = self.stages();
        let started = stages
            .iter()
            .filter_map(|(name, stage)| Some((name, stage.entry()?)));
        let running = started.filter(|(_, entry)| !entry.has_ended() && !entry.is_task);
        running
            .map(|(name, entry)| (name.clone(), entry.tree.root))
            .collect()
    }

    /// Removes and returns the containers that are nested in an executor's container, after that
    /// container has exited. Some of them may still be running.
    pub(in crate::container) fn close(&self, executor: &ContainerId) -> Vec<Entry> {
        let name = [executor.to_string()];
        let mut stages = self.stages();
        for (_, stage) in within(&stages, &name) {
            if let Stage::Starting(stop) = stage {
                stop.request();
            }
        }
        remove_within(&mut stages, &name)
    }
}

/// The container `name`, and those nested in it.
fn within<'a>(
    stages: &'a BTreeMap<Name, Stage>,
    name: &'a [String],
) -> impl Iterator<Item = (&'a Name, &'a Stage)> {
    let later = stages.range(name.to_vec()..);
    later.take_while(move |(other, _)| other.starts_with(name))
}

/// Removes and returns the containers [`within`] `name` that were started.
fn remove_within(stages: &mut BTreeMap<Name, Stage>, name: &[String]) -> Vec<Entry> {
    let started = within(stages, name).filter(|(_, stage)| stage.entry().is_some());
    let names: Vec<Name> = started.map(|(name, _)| name.clone()).collect();
    let removed = names.iter().filter_map(|name| stages.remove(name));
    removed.filter_map(|stage| stage.entry().cloned()).collect()
}

/// The oldest nested container that has exited, which is evicted when the table is full. A
/// long-running executor can accumulate thousands that no client removes.
fn oldest_that_ended(stages: &BTreeMap<Name, Stage>) -> Option<Name> {
    let nested = stages.iter().filter(|(name, _)| name.len() > 1);
    let ended = nested.filter_map(|(name, stage)| {
        let entry = stage.entry().filter(|entry| entry.has_ended())?;
        Some((entry.began, name))
    });
    ended.min().map(|(_, name)| name.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_containers_within_a_name_are_visited() {
        let table = NestedTable::default();
        let name = |text: &str| Vec::from_iter(text.split('/').map(String::from));
        let names = ["a/x", "b", "b/x", "b/x/y", "b1/x", "c"];
        let stops = names.map(|text| {
            let stop = Stop::default();
            table.reserve(&name(text), &stop).unwrap();
            stop
        });
        assert_eq!(within(&table.stages(), &name("b/x")).count(), 2);
        table.close(&ContainerId::new("b").unwrap());
        table.end(&name("a"));
        let stopped = stops.map(|stop| stop.is_requested());
        assert_eq!(stopped, [true, true, true, true, false, false]);
    }

    /// The error must not be `Exists`, which clients treat as success.
    #[test]
    fn a_container_is_refused_while_its_old_sandbox_is_deleted() {
        let table = NestedTable::default();
        let name = vec![String::from("c")];
        let start = || table.reserve(&name, &Stop::default());
        let during = table.while_unused(&name, start);
        assert!(matches!(during, Some(Err(NestedError::Failed(_)))));
        assert!(start().is_ok());
        assert!(matches!(start(), Err(NestedError::Exists)));
        assert!(table.while_unused(&name, || ()).is_none());
    }
}
