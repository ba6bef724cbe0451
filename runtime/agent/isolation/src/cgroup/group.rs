//! The cgroup of one container.

use super::Error;
use super::directory::Directory;
use super::event::{MemoryPressure, OutOfMemory};
use super::hierarchy::{Controller, Version};
use super::limits::Limits;
use super::memory::{self, Limitation};
use super::statistics::Statistics;
use super::{device_program, kill};
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

/// One container's cgroup. Store it with the container, so that a restarted agent can keep using
/// it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The container's own directories. The first one tracks its processes.
    #[serde(rename = "folders")]
    pub(super) directories: Vec<Directory>,
    /// The files through which a process enters the cgroups that this container shares with others,
    /// such as its parent's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) shared: Vec<PathBuf>,
    /// The pin of the BPF program that restricts the container's devices.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) device_program: Option<PathBuf>,
}

impl Group {
    /// The files into which the container's first process writes `0` to enter the cgroup. That
    /// process must be single-threaded.
    #[must_use]
    pub fn procs_files(&self) -> Vec<PathBuf> {
        let mut own = Vec::from_iter(&self.directories);
        // Enter the v1 memory cgroup last, because the first allocations in a new memory cgroup are
        // slow.
        own.sort_by_key(|directory| {
            directory.version == Version::One && directory.has(Controller::Memory)
        });
        let own = own.into_iter().map(Directory::entry);
        own.chain(self.shared.iter().cloned()).collect()
    }

    /// Changes the limits of a running container. Its memory limit is only ever raised, and its
    /// devices stay as they are.
    ///
    /// # Errors
    /// When the kernel refuses a value.
    pub fn update(&self, limits: &Limits) -> Result<(), Error> {
        let mut directories = self.directories.iter();
        directories
            .try_for_each(|directory| limits.apply(directory, false))
            .map_err(Error::Update)
    }

    /// Whether the cgroup exists.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.tracker()
            .is_some_and(|directory| directory.path.exists())
    }

    /// Whether the cgroup contains a process that is not a zombie. Nested containers count.
    #[must_use]
    pub fn is_populated(&self) -> bool {
        self.tracker().is_some_and(Directory::is_populated)
    }

    /// Sends SIGKILL to all processes at once, including those of nested containers. Does not wait.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn kill(&self) -> Result<(), Error> {
        self.tracker()
            .map_or(Ok(()), kill::kill)
            .map_err(Error::Kill)
    }

    /// Kills all processes and waits until they have ended.
    ///
    /// # Errors
    /// When some are left after `timeout`, for example because they hang in the kernel.
    pub fn end(&self, timeout: Duration) -> Result<(), Error> {
        let tracker = self.tracker();
        tracker
            .map_or(Ok(()), |directory| kill::end(directory, timeout))
            .map_err(Error::Kill)
    }

    /// Removes the cgroup and those of nested containers, if they exist.
    ///
    /// # Errors
    /// If a process is still in it.
    pub fn remove(&self) -> Result<(), Error> {
        // Remove the directory that tracks processes last. While it exists, a restarted agent can
        // find what is left.
        let removed: Vec<_> = self
            .directories
            .iter()
            .rev()
            .map(Directory::remove)
            .collect();
        removed
            .into_iter()
            .collect::<Result<(), String>>()
            .map_err(Error::Remove)?;
        self.device_program
            .as_deref()
            .map_or(Ok(()), device_program::detach)
            .map_err(Error::Remove)
    }

    /// The container's resource usage. The result also reports the given `limits`.
    #[must_use]
    pub fn statistics(&self, limits: &Limits) -> Statistics {
        let mut statistics = Statistics::of_limits(limits);
        for directory in &self.directories {
            statistics.add(directory);
        }
        let processes = self.tracker().map(|directory| directory.processes().len());
        statistics.processes = processes.and_then(|count| u64::try_from(count).ok());
        statistics
    }

    /// Whether the kernel killed processes because memory ran out. Call this after the container's
    /// exit and before [`Group::remove`].
    #[must_use]
    pub fn limitation(&self) -> Option<Limitation> {
        self.with(Controller::Memory).and_then(memory::limitation)
    }

    /// Watches for the container to reach its memory limit, at which point the caller must kill it.
    /// `None` if there is no limit, or on cgroup v2, where the kernel kills the whole container.
    ///
    /// Earlier events are not reported, so a restarted agent must also check [`Group::limitation`].
    ///
    /// # Errors
    /// If the watch cannot be set up.
    pub fn out_of_memory(&self) -> Result<Option<OutOfMemory>, Error> {
        let directory = self.with_events();
        directory
            .map(|directory| OutOfMemory::watch(&directory.path).map_err(Error::Watch))
            .transpose()
    }

    /// Starts counting the container's memory pressure events. `None` on cgroup v2.
    ///
    /// # Errors
    /// If the watch cannot be set up.
    pub fn memory_pressure(&self) -> Result<Option<MemoryPressure>, Error> {
        let directory = self.with_events();
        directory
            .map(|directory| MemoryPressure::watch(&directory.path).map_err(Error::Watch))
            .transpose()
    }

    /// The kernel's id for the v2 cgroup that holds the container's own processes. `None` without
    /// cgroup v2.
    #[must_use]
    pub fn id(&self) -> Option<u64> {
        let mut directories = self.directories.iter();
        let entry = directories
            .find(|directory| directory.version == Version::Two)?
            .entry();
        Some(entry.parent()?.metadata().ok()?.ino())
    }

    /// The pids of all its processes, including those of nested containers.
    #[must_use]
    pub fn processes(&self) -> Vec<i32> {
        self.tracker().map(Directory::processes).unwrap_or_default()
    }

    pub(super) fn tracker(&self) -> Option<&Directory> {
        self.directories.first()
    }

    pub(super) fn with(&self, controller: Controller) -> Option<&Directory> {
        self.directories
            .iter()
            .find(|directory| directory.has(controller))
    }

    fn with_events(&self) -> Option<&Directory> {
        let directory = self.with(Controller::Memory);
        directory.filter(|directory| directory.version == Version::One)
    }
}
