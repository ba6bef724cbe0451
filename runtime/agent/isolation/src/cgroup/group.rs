//! The control group of one container.

use super::event::{MemoryPressure, OutOfMemory};
use super::folder::Folder;
use super::hierarchy::{Controller, Version};
use super::limits::Limits;
use super::memory::{self, Limitation};
use super::statistics::Statistics;
use super::{device_program, kill};
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

/// One container's control group. Store it with the container: a restarted agent goes on with the
/// stored one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The container's own folders. The first one tracks its processes.
    pub(super) folders: Vec<Folder>,
    /// Files to enter folders that other containers are in too, such as those of the outer one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) shared: Vec<PathBuf>,
    /// The file that keeps the program attached which restricts the container's devices.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) device_program: Option<PathBuf>,
}

impl Group {
    /// The files into which the container's first process writes `0`, to enter the group. It must
    /// have only one thread.
    #[must_use]
    pub fn procs_files(&self) -> Vec<PathBuf> {
        let mut own = Vec::from_iter(&self.folders);
        // The first allocations in a new memory group are slow, so that is entered last.
        own.sort_by_key(|folder| folder.version == Version::One && folder.has(Controller::Memory));
        let own = own.into_iter().map(Folder::entry);
        own.chain(self.shared.iter().cloned()).collect()
    }

    /// Changes the limits of a running container. Its memory limit is only ever raised, and its
    /// devices stay as they are.
    ///
    /// # Errors
    /// When the kernel refuses a value.
    pub fn update(&self, limits: &Limits) -> Result<(), String> {
        let mut folders = self.folders.iter();
        folders.try_for_each(|folder| limits.apply(folder, false))
    }

    /// Whether the group exists.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.tracker().is_some_and(|folder| folder.path.exists())
    }

    /// Whether the group contains a process that is not a zombie. Nested containers count.
    #[must_use]
    pub fn is_populated(&self) -> bool {
        self.tracker().is_some_and(Folder::is_populated)
    }

    /// Sends SIGKILL to all processes at once, also to those of nested containers. Does not wait.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn kill(&self) -> Result<(), String> {
        self.tracker().map_or(Ok(()), kill::kill)
    }

    /// Kills all processes and waits until they have ended.
    ///
    /// # Errors
    /// When some are left after `timeout`, for example because they hang in the kernel.
    pub fn end(&self, timeout: Duration) -> Result<(), String> {
        let tracker = self.tracker();
        tracker.map_or(Ok(()), |folder| kill::end(folder, timeout))
    }

    /// Removes the group and those of nested containers. A missing group is no error.
    ///
    /// # Errors
    /// When a process is still in it.
    pub fn remove(&self) -> Result<(), String> {
        // The folder that tracks processes goes last. As long as it exists, a restarted agent can
        // find what is left.
        let removed: Vec<_> = self.folders.iter().rev().map(Folder::remove).collect();
        removed.into_iter().collect::<Result<(), String>>()?;
        self.device_program
            .as_deref()
            .map_or(Ok(()), device_program::detach)
    }

    /// What the container uses. `limits` are reported with it.
    #[must_use]
    pub fn statistics(&self, limits: &Limits) -> Statistics {
        let mut statistics = Statistics::of_limits(limits);
        for folder in &self.folders {
            statistics.add(folder);
        }
        let processes = self.tracker().map(|folder| folder.processes().len());
        statistics.processes = processes.and_then(|count| u64::try_from(count).ok());
        statistics
    }

    /// Whether the kernel killed processes because memory ran out. Call this after the container's
    /// end and before [`Group::remove`].
    #[must_use]
    pub fn limitation(&self) -> Option<Limitation> {
        self.with(Controller::Memory).and_then(memory::limitation)
    }

    /// Watches for the moment when the container reaches its memory limit. The caller must then
    /// end it. `None` if there is no limit, or if the kernel ends the whole container itself
    /// (version 2).
    ///
    /// Events before the call are not reported, so a restarted agent must also look at
    /// [`Group::limitation`].
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn out_of_memory(&self) -> Result<Option<OutOfMemory>, String> {
        let folder = self.with_events();
        folder
            .map(|folder| OutOfMemory::watch(&folder.path))
            .transpose()
    }

    /// Counts from now on how often the container's memory was scarce. `None` in version 2.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn memory_pressure(&self) -> Result<Option<MemoryPressure>, String> {
        let folder = self.with_events();
        folder
            .map(|folder| MemoryPressure::watch(&folder.path))
            .transpose()
    }

    /// The id by which the kernel names the group of the container's own processes. `None` without
    /// version 2.
    #[must_use]
    pub fn id(&self) -> Option<u64> {
        let mut folders = self.folders.iter();
        let entry = folders
            .find(|folder| folder.version == Version::Two)?
            .entry();
        Some(entry.parent()?.metadata().ok()?.ino())
    }

    /// The pids of all its processes, also those of nested containers.
    #[must_use]
    pub fn processes(&self) -> Vec<i32> {
        self.tracker().map(Folder::processes).unwrap_or_default()
    }

    pub(super) fn tracker(&self) -> Option<&Folder> {
        self.folders.first()
    }

    pub(super) fn with(&self, controller: Controller) -> Option<&Folder> {
        self.folders.iter().find(|folder| folder.has(controller))
    }

    fn with_events(&self) -> Option<&Folder> {
        let folder = self.with(Controller::Memory);
        folder.filter(|folder| folder.version == Version::One)
    }
}
