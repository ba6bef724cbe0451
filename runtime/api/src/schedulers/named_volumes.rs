//! Named volumes, as `/tepui/v1`, the commands and the web UI show them.

use super::storage::{self, Backup};
use super::{Scheduler, absolute};
use crate::problems::Fault;
use crate::problems::notes::VOLUME_UNUSED;
use crate::query::start;
use crate::rights::Object;
use crate::text::{counted, mib};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The maximum number of copies that are read from one response.
pub(super) const COPIES_MAX: usize = 10_000;

/// The maximum number of mounts, and of jobs, that are kept of one volume.
const USERS_MAX: usize = 100;

/// The maximum number of unused volumes that get a note each.
const NOTED_MAX: usize = 5;

/// One copy of a named volume. A move or a restore leaves an earlier copy with the same name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NamedVolume {
    /// The full name, such as `/shop/data`.
    pub name: String,
    /// The id of this copy. Empty until the volume has an agent.
    pub id: String,
    /// The states of an app's volume, or `unused` if its group no longer defines it, or `unplaced`
    /// until it has an agent.
    pub state: String,
    /// Whether this is the copy that the name stands for.
    pub current: bool,
    pub agent_id: String,
    pub host: Option<String>,
    /// `None` if only the disk limits the volume.
    pub size_mib: Option<u64>,
    /// `None` until the agent has measured the volume.
    pub used_mib: Option<u64>,
    /// Why the volume has no agent, or needs attention.
    pub why: Option<String>,
    pub kept_until: Option<Moment>,
    /// The mounts in the definitions of apps.
    pub mounts: Vec<VolumeMount>,
    /// The jobs and one-off commands that mount the volume now.
    pub jobs: Vec<String>,
}

/// An app's mount of a named volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VolumeMount {
    pub app: String,
    pub path: String,
    pub read_only: bool,
}

/// The job in a task id such as `ct:DUE:ATTEMPT:JOB:`. Any other id is returned as it is.
fn job_of(task_id: &str) -> &str {
    let parts = task_id.strip_prefix("ct:");
    let job = parts.and_then(|parts| parts.split(':').nth(2));
    job.unwrap_or(task_id)
}

impl From<&storage::Volume> for NamedVolume {
    fn from(row: &storage::Volume) -> NamedVolume {
        let details = row.named.clone().unwrap_or_default();
        let path = row.paths.first();
        let mounts = details.apps.into_iter().map(|mount| VolumeMount {
            app: mount.id,
            path: mount.path,
            read_only: mount.read_only,
        });
        let tasks = details.other_tasks.iter().take(USERS_MAX);
        let jobs: BTreeSet<&str> = tasks.map(|task| job_of(&task.task_id)).collect();
        NamedVolume {
            name: row.owner().to_string(),
            id: row.id.clone(),
            state: row.state.clone(),
            current: details.current,
            agent_id: row.agent_id.clone(),
            host: row.host.clone(),
            size_mib: details.size_mib,
            used_mib: path.and_then(|path| path.used_mib),
            why: details.why.or_else(|| path?.missing.clone()),
            kept_until: row.kept_until,
            mounts: mounts.take(USERS_MAX).collect(),
            jobs: jobs.into_iter().map(String::from).collect(),
        }
    }
}

/// Formats a number of MiB from a scheduler.
pub(crate) fn size(count: u64) -> String {
    mib(i64::from(u32::try_from(count).unwrap_or(u32::MAX)) * 1000)
}

impl NamedVolume {
    /// Whether its group defines the volume, and this copy has its data.
    #[must_use]
    pub fn is_attached(&self) -> bool {
        matches!(&*self.state, "used" | "idle")
    }

    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.state == "unused"
    }

    /// Whether this is an earlier copy that a user can recover or delete.
    #[must_use]
    pub fn is_recoverable(&self) -> bool {
        matches!(&*self.state, "kept" | "replaced")
    }

    /// The apps that mount the volume, each once.
    #[must_use]
    pub fn apps(&self) -> BTreeSet<&str> {
        self.mounts.iter().map(|mount| &*mount.app).collect()
    }

    /// The apps and jobs that mount the volume, such as `/shop/db, job export`.
    #[must_use]
    pub fn users(&self) -> String {
        let apps = self.apps().into_iter().map(String::from);
        let jobs = self.jobs.iter().map(|job| format!("job {job}"));
        Vec::from_iter(apps.chain(jobs)).join(", ")
    }

    /// The usage and the host, such as `39 MiB of 10 GiB used, on host-7`.
    #[must_use]
    pub fn text(&self) -> String {
        let space = match (self.used_mib.map(size), self.size_mib.map(size)) {
            (Some(used), Some(all)) => format!("{used} of {all} used"),
            (Some(used), None) => format!("{used} used, no size"),
            (None, Some(all)) => all,
            (None, None) => String::from("no size"),
        };
        match &self.host {
            Some(host) => format!("{space}, on {}", start(host, 100)),
            None => space,
        }
    }
}

impl storage::Volume {
    /// The name of a named volume, and otherwise the app.
    #[must_use]
    pub fn owner(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.app_id)
    }

    /// Whether this is the copy that the name of a named volume stands for.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.named.as_ref().is_some_and(|named| named.current)
    }
}

impl Backup {
    /// The name of a named volume, and otherwise the app.
    #[must_use]
    pub fn owner(&self) -> &str {
        self.volume.as_deref().unwrap_or(&self.app_id)
    }
}

/// The group of an app or a named volume. Empty for the root.
#[must_use]
pub fn group_of(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(group, _)| group)
}

/// The object of the permissions on a named volume: all apps of its group.
#[must_use]
pub fn object(name: &str) -> Object {
    Object::App(format!("{}/%", group_of(&absolute(name))))
}

/// The URL at which the web UI shows a named volume.
#[must_use]
pub fn page(scheduler: &Scheduler, name: &str) -> String {
    scheduler.link(&["apps"], &[("q", name)])
}

/// The notes about the volumes that no group defines any more.
#[must_use]
pub fn notes(all: &[NamedVolume], scheduler: &Scheduler) -> Vec<Fault> {
    let note = |text: &str, name: &str| {
        let mut fault = Fault::warning(VOLUME_UNUSED, text, &["volumes"]);
        fault.page = page(scheduler, name);
        if !name.is_empty() {
            fault.command.push(name.to_string());
        }
        if !scheduler.selector.is_empty() {
            (fault.command).push(format!("--framework={}", scheduler.selector));
        }
        fault
    };
    let mut unused = all.iter().filter(|one| one.is_unused());
    let mut notes = Vec::new();
    for one in unused.by_ref().take(NOTED_MAX) {
        let name = start(&one.name, 300);
        let text = format!("No group defines the volume {name} ({})", one.text());
        notes.push(note(&text, name));
    }
    let count = unused.count();
    if count > 0 {
        let text = counted(count, "more unused volume");
        notes.push(Fault {
            count,
            ..note(&text, "")
        });
    }
    notes
}
