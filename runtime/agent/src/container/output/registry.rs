//! The sandboxes whose output is watched. Supervisors add them, or the agent for the containers of
//! Docker Engine. The watchdog removes them.
//!
//! Each has a file in the `output` directory of the [`RunDir`], named after the sandbox's device
//! and inode. Containers started by a release without rotation have no entry, and keep all output.

use super::STREAMS;
use super::index::old_name;
use super::limits::Limit;
use super::times::{self, times_name};
use crate::container::directory::enter_directory;
use crate::container::launch::Containers;
use crate::container::record;
use crate::container::run_dir::RunDir;
use crate::container::sandbox::open_output;
use crate::container::user::User;
use rustix::fs::{CWD, Stat, fstat};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use tepui_isolation::spec::Registration;

/// How many bytes a fast writer may be ahead of the rotation before the excess counts towards its
/// container's disk quota.
const BACKLOG_BYTES_MAX: u64 = 4 << 30;

/// A sandbox whose output is rotated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The host-wide ID that names the container's files in the run directory.
    pub(super) id: String,
    /// The outermost parent container, whose disk usage includes this sandbox.
    pub(super) outermost: String,
    pub(super) sandbox: PathBuf,
    /// The rotation limit for each of the output files in [`STREAMS`].
    pub(super) limits: [Limit; 2],
}

/// The directory with one entry for each sandbox whose output is rotated.
#[derive(Clone, Debug)]
pub(in crate::container) struct Registry {
    pub(super) directory: PathBuf,
}

impl Registry {
    pub(in crate::container) fn of(run_dir: &RunDir) -> Registry {
        Registry {
            directory: run_dir.root().join("output"),
        }
    }

    fn path(&self, sandbox: &OwnedFd) -> io::Result<PathBuf> {
        let found = fstat(sandbox)?;
        let name = format!("{}-{}", found.st_dev, found.st_ino);
        Ok(self.directory.join(name))
    }

    /// Creates the directory that stores this registry's entries, unless it already exists.
    pub(super) fn create(&self) -> io::Result<()> {
        match fs::create_dir(&self.directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    }

    fn registration(&self, sandbox: &OwnedFd, entry: &Entry) -> io::Result<Registration> {
        self.create()?;
        Ok(Registration {
            path: self.path(sandbox)?,
            contents: serde_json::to_string(entry)?,
        })
    }

    /// The maximum number of bytes of the file `name` in `directory` that count as rotated output.
    /// These bytes do not count towards the container's disk quota.
    pub(in crate::container) fn allowance(
        &self,
        directory: &OwnedFd,
        name: &str,
        file: &Stat,
    ) -> u64 {
        let is_of = |stream: &&str| name.trim_start_matches('.').split('.').next() == Some(*stream);
        let Some(place) = STREAMS.iter().position(is_of) else {
            return 0;
        };
        if name == times_name(STREAMS[place]) {
            return times::FILE_BYTES_MAX;
        }
        let entry = self
            .path(directory)
            .ok()
            .and_then(|path| record::read::<Entry>(&path).ok()?);
        let limit = entry.map(|entry| entry.limits[place]).unwrap_or_default();
        let stream = STREAMS[place];
        let is_old = || (0..=limit.old_files).any(|number| name == old_name(stream, number));
        let bytes = match (limit.file_bytes, file.st_nlink) {
            // A file is not rotated if its limit is 0 or it has several hard links.
            (0, _) | (_, 2..) => 0,
            (most, _) if name == stream => {
                most.max(file.st_size.unsigned_abs().min(BACKLOG_BYTES_MAX))
            }
            (most, _) if is_old() => most,
            _ => 0,
        };
        // Double the allowance, because XFS may preallocate as much space again as the file's
        // length.
        bytes.saturating_mul(2)
    }
}

impl Containers {
    /// The limits for the output of a container with these `variables`. Values that are ignored are
    /// reported in the `stderr` of its sandbox, so call this before the container starts.
    pub(in crate::container) fn output_limits(
        &self,
        variables: &[(String, String)],
        sandbox: &Path,
        user: &User,
    ) -> [Limit; 2] {
        let settings = self.settings();
        let Some(rotation) = settings.output else {
            return Default::default();
        };
        let all: Vec<_> = settings
            .variables
            .iter()
            .chain(variables)
            .map(|(name, value)| (&**name, &**value))
            .collect();
        let (limits, ignored) = rotation.limits(&all);
        for line in ignored {
            // Ignore errors: the container can run even if this message cannot be written.
            if let Ok(mut file) = open_output(&sandbox.join("stderr"), user) {
                let _ = writeln!(file, "{line}");
            }
        }
        limits
    }

    /// Registers the container `id` of Docker Engine for the rotation and the timestamps of its
    /// output. Call this once the container has its file in the [`RunDir`].
    pub(in crate::container) fn rotate_output(&self, id: &str, sandbox: &Path, limits: [Limit; 2]) {
        let registration = self.output_registration(id, &[], sandbox, sandbox, limits);
        if let Some(Err(error)) = registration.as_ref().map(Registration::write) {
            warn(id, &error);
        }
    }

    /// The file that registers the container `id` for the rotation and the timestamps of its
    /// output. `inside` is a path to its `sandbox` that tasks cannot redirect. Logs a failure.
    pub(in crate::container) fn output_registration(
        &self,
        id: &str,
        name: &[String],
        sandbox: &Path,
        inside: &Path,
        limits: [Limit; 2],
    ) -> Option<Registration> {
        let entry = Entry {
            id: id.to_owned(),
            outermost: name.first().map_or(id, String::as_str).to_owned(),
            sandbox: sandbox.to_owned(),
            limits,
        };
        let registry = Registry::of(&self.settings().run_dir);
        // Append `.`, because `inside` may itself be a link in `/proc`, and a link in the last
        // component is not followed.
        let directory = enter_directory(CWD, inside.join(".")).map_err(io::Error::from);
        let registration = directory.and_then(|found| registry.registration(&found, &entry));
        registration.inspect_err(|error| warn(id, error)).ok()
    }
}

fn warn(id: &str, error: &io::Error) {
    tracing::warn!(%id, "the output of a container is not rotated: {error}");
}
