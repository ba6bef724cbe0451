//! A container's cgroup directory in one hierarchy.

use super::files::text;
use super::hierarchy::{Controller, Version};
use super::memory;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The name of the subdirectory of a container's cgroup that holds the cgroups of its nested
/// containers, as in Mesos.
const NESTED: &str = "mesos";

/// The leaf cgroup that holds a container's processes on cgroup v2. The kernel does not allow
/// processes in a cgroup whose children have limits.
pub(super) const LEAF: &str = "leaf";

/// The maximum number of cgroups that one container may have. A container with access to cgroups
/// can create some of its own.
const INNER_MAX: usize = 100_000;

/// The modes of cgroup directories. A container can read its own directories, and can traverse
/// their parents without listing other containers.
const READABLE: u32 = 0o755;
const PASSABLE: u32 = 0o011;

/// A cgroup's directory in one hierarchy. With cgroup v1, a cgroup has a directory in each of
/// several hierarchies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Folder")]
pub struct Directory {
    pub path: PathBuf,
    pub version: Version,
    /// The controllers that apply to this directory. May be empty in cgroup v2: the directory then
    /// only tracks processes.
    pub controllers: Vec<Controller>,
}

impl Directory {
    pub fn has(&self, controller: Controller) -> bool {
        self.controllers.contains(&controller)
    }

    /// The file into which a process writes `0` to enter the cgroup.
    pub fn entry(&self) -> PathBuf {
        match self.version {
            // Use `tasks`, which moves only the writing thread. A write to `cgroup.procs` makes the
            // kernel block all forks on the host, which takes several ms.
            Version::One => self.path.join("tasks"),
            Version::Two => self.path.join(LEAF).join("cgroup.procs"),
        }
    }

    /// The directory of this name within this one.
    pub fn child(&self, name: &str) -> Directory {
        Directory {
            path: self.path.join(name),
            ..self.clone()
        }
    }

    /// The subdirectory that holds the cgroups of all nested containers.
    pub fn between(&self) -> PathBuf {
        self.path.join(NESTED)
    }

    /// The directory of a nested container.
    pub fn nested(&self, id: &str) -> Directory {
        self.child(NESTED).child(id)
    }

    /// Creates the directory. An old one without processes is replaced, because its counters would
    /// be wrong.
    ///
    /// # Errors
    /// When a system call fails, or when a cgroup with processes has the same path.
    pub(crate) fn create(&self) -> Result<(), String> {
        let failed = |error| format!("cannot create {}: {error}", self.path.display());
        if let Err(error) = fs::create_dir(&self.path) {
            if error.kind() == io::ErrorKind::AlreadyExists {
                self.remove()?;
            } else {
                // The parent directory may be missing. The parent of nested cgroups is created only
                // with the first of them, and systemd can remove the parent of top-level cgroups
                // while it is empty.
                let parent = self.path.parent();
                parent.map_or(Err(error), make).map_err(failed)?;
            }
            fs::create_dir(&self.path).map_err(failed)?;
        }
        make_readable(&self.path);
        if self.version == Version::Two {
            let leaf = self.path.join(LEAF);
            fs::create_dir(&leaf).map_err(failed)?;
            make_readable(&leaf);
        }
        Ok(())
    }

    /// Whether a process that is not a zombie is in the directory or below it.
    pub fn is_populated(&self) -> bool {
        match self.version {
            Version::One => !self.processes().is_empty(),
            Version::Two => {
                let events = text(&self.path.join("cgroup.events"));
                events.is_ok_and(|events| events.lines().any(|line| line == "populated 1"))
            }
        }
    }

    /// The pids in the directory and below it.
    pub fn processes(&self) -> Vec<i32> {
        let mut pids = Vec::new();
        for directory in with_inner(&self.path) {
            let text = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
            // A process outside this PID namespace is listed as 0.
            let found = text.lines().filter_map(|line| line.parse().ok());
            pids.extend(found.filter(|pid: &i32| *pid > 0));
        }
        pids
    }

    /// Removes the directory and everything below it, if it exists.
    ///
    /// # Errors
    /// If it still contains a process.
    pub(crate) fn remove(&self) -> Result<(), String> {
        let was_protected = self.version == Version::Two && memory::is_protected(&self.path);
        self.remove_directories()?;
        if was_protected {
            memory::update_parent(&self.path);
        }
        Ok(())
    }

    fn remove_directories(&self) -> Result<(), String> {
        if self.version == Version::Two {
            // Fast path: most cgroups have no subdirectory except the leaf, so they need not be
            // listed. If this fails, the removal below reports the error.
            let _ = fs::remove_dir(self.path.join(LEAF));
        }
        match fs::remove_dir(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {}
            _ => return Ok(()),
        }
        // Remove only the directories. The kernel removes their control files with them.
        for directory in with_inner(&self.path).iter().rev() {
            match fs::remove_dir(directory) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(format!("cannot remove {}: {error}", directory.display()));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Creates a directory unless it already exists, and sets its permissions to `PASSABLE`.
pub fn make(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        other => other?,
    }
    permit(path, PASSABLE);
    Ok(())
}

/// Sets read permissions on a cgroup directory that this process has just created, so that the
/// container can read its limits.
fn make_readable(path: &Path) {
    // Ignore errors: the limits apply even if the container cannot read them.
    let _ = fs::set_permissions(path, fs::Permissions::from_mode(READABLE));
}

/// Adds the permission bits `added` to a directory, because the agent's umask may have removed
/// them.
fn permit(path: &Path, added: u32) {
    let mode = fs::metadata(path).map(|found| found.permissions().mode());
    if let Some(mode) = mode.ok().filter(|mode| mode & added != added) {
        // Ignore errors: the directory may belong to another user, and its limits apply even if the
        // container cannot read them.
        let _ = fs::set_permissions(path, fs::Permissions::from_mode(mode | added));
    }
}

/// The names of the cgroups in a directory.
pub fn names(path: &Path) -> Vec<String> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let directories = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let names = directories.filter_map(|entry| entry.file_name().into_string().ok());
    names.take(INNER_MAX).collect()
}

/// The directory and all its subdirectories, parents before their children.
fn with_inner(path: &Path) -> Vec<PathBuf> {
    let mut found = vec![path.to_owned()];
    let mut next = 0;
    while next < found.len() && found.len() < INNER_MAX {
        let inner = names(&found[next]);
        let inner: Vec<PathBuf> = inner.iter().map(|name| found[next].join(name)).collect();
        found.extend(inner);
        next += 1;
    }
    found
}
