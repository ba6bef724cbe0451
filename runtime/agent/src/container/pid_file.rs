//! The file by which a restarted agent finds a container that still runs.
//!
//! The container's supervisor writes it before it starts any other process, so a running container
//! always has its file. [`tepui_isolation::spec::PidFile`] tells what happens if the agent dies in
//! the meantime.

use super::common::Common;
use super::environment::mark;
use super::proc_fs::{self, Process};
use super::record::{self, RecordVersion};
use super::run_dir::ANNOUNCED;
use super::tree::Tree;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_isolation::cgroup::Group;

/// The data that the agent stores in a container's pid file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fields {
    /// The container's name in the agent's API: the ids of the parent containers, outermost first,
    /// and its own.
    pub name: Vec<String>,
    /// The container's cgroup, if it has one.
    pub group: Option<Group>,
    /// The parent cgroup, if the container is a task of an executor.
    pub outer: Option<Group>,
    /// Whether the container keeps running for a while after its agent stops, so that a restarted
    /// agent can recover it.
    pub outlives_agent: bool,
    /// The container's directory.
    pub sandbox: PathBuf,
    /// The settings for programs that join the container later.
    #[serde(default)]
    pub common: Common,
    /// The version of the pid file's format.
    #[serde(default = "RecordVersion::first")]
    pub version: RecordVersion,
    /// The grace period, if the container is a task of a built-in executor.
    #[serde(default)]
    pub grace: Option<Duration>,
}

/// The contents of a container's PID file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PidFile {
    /// The container's supervisor.
    pub pid: u32,
    /// When that process started, to detect a reused pid (MESOS-9501).
    pub start_ticks: u64,
    /// The host's boot id at the time when the process started.
    pub boot_id: String,
    /// The agent's own data about the container.
    #[serde(flatten)]
    pub fields: Fields,
}

impl PidFile {
    /// Reads the file. `None` if it is missing, or is only the placeholder of a starting container.
    ///
    /// # Errors
    /// If the file cannot be read. The container may still be running.
    pub(crate) fn read(path: &Path) -> Result<Option<PidFile>, String> {
        // A placeholder is empty while it is being written. After a power failure the file may
        // contain only zeros, because it is not synced, but then the container is gone too.
        let is_record = |bytes: &Vec<u8>| {
            bytes.iter().any(|byte| *byte != 0) && !bytes.starts_with(ANNOUNCED.as_bytes())
        };
        let bytes = record::bytes(path)?.filter(is_record);
        bytes.map(|bytes| record::decode(path, &bytes)).transpose()
    }

    /// Writes the file, for a container that has no supervisor.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub(crate) fn write(&self, path: &Path) -> Result<(), String> {
        let bytes = serde_json::to_vec(self).map_err(|error| error.to_string())?;
        let new = path.with_extension("new");
        fs::write(&new, bytes)
            .and_then(|()| fs::rename(&new, path))
            .map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    /// All processes of the container `id`.
    #[must_use]
    pub fn tree(&self, id: &str) -> Tree {
        Tree {
            root: self.pid,
            root_start_ticks: self.start_ticks,
            marker: mark(id),
            group: self.fields.group.clone(),
        }
    }

    /// Whether the container was started since the host's last boot. Pids from an earlier boot are
    /// meaningless.
    #[must_use]
    pub fn is_of_this_boot(&self) -> bool {
        proc_fs::boot_id().is_ok_and(|boot_id| boot_id == self.boot_id)
    }

    /// The container's supervisor, if it still runs.
    #[must_use]
    pub fn process(&self) -> Option<Process> {
        if !self.is_of_this_boot() {
            return None;
        }
        Process::read(self.pid)
            .filter(|process| process.start_ticks == self.start_ticks && !process.zombie)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_very_same_process_is_found_again() {
        let me = Process::read(std::process::id()).unwrap();
        let fields = Fields {
            name: vec![String::from("c1")],
            group: None,
            outer: None,
            outlives_agent: true,
            sandbox: PathBuf::from("/s"),
            common: Common::default(),
            version: RecordVersion::default(),
            grace: Some(Duration::from_secs(60)),
        };
        let mut json = serde_json::to_value(&fields).unwrap();
        json["pid"] = me.pid.into();
        json["start_ticks"] = me.start_ticks.into();
        json["boot_id"] = proc_fs::boot_id().unwrap().into();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("c1");
        fs::write(&path, json.to_string()).unwrap();
        let read = PidFile::read(&path).unwrap().unwrap();
        assert_eq!((&read.fields, read.process()), (&fields, Some(me)));
        let reused = PidFile {
            start_ticks: me.start_ticks - 1,
            ..read.clone()
        };
        let rebooted = PidFile {
            boot_id: String::from("another"),
            ..read
        };
        assert!(reused.process().is_none() && rebooted.process().is_none());
    }

    #[test]
    fn files_of_other_releases_are_read_and_an_unreadable_one_is_not_missing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("c1");
        assert_eq!(PidFile::read(&path), Ok(None));
        let read = |text: &str| {
            fs::write(&path, text).unwrap();
            PidFile::read(&path)
        };
        let with = |more: &str| {
            let first = r#""pid":7,"start_ticks":8,"boot_id":"b","name":["c1"],"group":null,
                "outer":null,"outlives_agent":true,"sandbox":"/s""#;
            read(&format!("{{{first}{more}}}")).unwrap().unwrap()
        };
        assert_eq!(with("").fields.version, RecordVersion::first());
        assert_eq!(with(r#","version":9,"later":[1]"#).pid, 7);
        let plain = r#","common":{"has_root":false,"user":"Unchanged","has_terminal":false,
            "environment":[["A","b"]]}"#;
        let variables = [(String::from("A"), String::from("b"))];
        assert_eq!(with(plain).fields.common.environment, variables);
        assert!(read("{").unwrap_err().contains("c1 is damaged"));
        let later = read(r#"{"version":9}"#).unwrap_err();
        assert!(later.contains("c1 has version 9"), "{later}");
    }

    #[test]
    fn a_file_that_a_power_cut_filled_with_zeros_is_no_record() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), [0; 300]).unwrap();
        assert!(PidFile::read(file.path()).unwrap().is_none());
    }
}
