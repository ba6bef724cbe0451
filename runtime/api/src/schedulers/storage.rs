//! What the scheduler of apps reports about volumes and backups.

use super::named::NamedDetails;
use super::protocol::Question;
use super::report::report;
use crate::time::{Moment, span};
use serde::{Deserialize, Serialize};
use tepui_apps::{BackupOrigin, Repository};

/// Asks for the volumes that the caller may see.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ListVolumes {
    /// For one page: the `next` of the previous one, or empty. `None` asks for all volumes.
    pub after: Option<String>,
}

impl Question for ListVolumes {
    const NAME: &'static str = "volumes";
    type Answer = Listed;
}

/// Asks for the backups that the caller may see.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ListBackups {
    /// The apps and named volumes whose backups are wanted. Empty for all.
    pub names: Vec<String>,
    /// See [`ListVolumes::after`].
    pub after: Option<String>,
}

impl Question for ListBackups {
    const NAME: &'static str = "backups";
    type Answer = Backups;
}

report! {
    /// All volumes of one instance, as the scheduler reports them.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "ListedVolume"))]
    #[serde(default)]
    pub struct Volume {
        pub id: String => "id",
        /// Empty for a named volume.
        pub app_id: String => "appId" if any,
        /// The instance's number, if its app has an identity.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub number: Option<u32> => "number" if some,
        /// `used`, `idle`, `kept`, `replaced`, `lost`, `unknown`, `creating` or `spare`. A named
        /// volume can also be `unused`, or `unplaced` until it has an agent and an id.
        pub state: String => "state",
        pub agent_id: String => "agentId",
        pub host: Option<String> => "host",
        pub agent_port: Option<u16> => "agentPort",
        pub role: String => "role",
        pub task_id: Option<String> => "taskId",
        pub kept_since: Option<Moment> => "keptSince",
        pub kept_until: Option<Moment> => "keptUntil",
        pub paths: Vec<Mounted> => "paths",
        /// The full name of a named volume.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub name: Option<String> => "name" if some,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub named: Option<NamedDetails> => "named" if some,
    }
}

report! {
    /// One directory of a [`Volume`].
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "ListedVolumePath"))]
    #[serde(default)]
    pub struct Mounted {
        pub container_path: String => "containerPath",
        pub size_mib: u32 => "sizeMiB",
        pub persistence_id: String => "persistenceId",
        /// The space used. `None` until the agent has measured it.
        pub used_mib: Option<u64> => "usedMiB",
        /// Why the volume's data is missing, if it is.
        pub missing: Option<String> => "missing",
    }
}

impl Volume {
    /// Whether the volume was created for a restore or move, and is not attached yet.
    #[must_use]
    pub fn is_spare(&self) -> bool {
        matches!(&*self.state, "creating" | "spare")
    }

    /// Whether the volume has data but is not attached to an instance.
    #[must_use]
    pub fn is_kept(&self) -> bool {
        !self.is_attached() && !self.is_spare() && self.state != "unplaced"
    }

    /// Whether the volume belongs to an instance of its app.
    #[must_use]
    pub fn is_attached(&self) -> bool {
        matches!(&*self.state, "used" | "idle")
    }

    /// The agent's name, in a form that commands accept.
    #[must_use]
    pub fn place(&self) -> String {
        match &self.host {
            Some(host) => place(host, self.agent_port),
            None => self.agent_id.clone(),
        }
    }
}

pub(crate) fn place(host: &str, port: Option<u16>) -> String {
    match port {
        Some(5051) | None => host.to_owned(),
        Some(port) => format!("{host}:{port}"),
    }
}

report! {
    /// A volume whose deletion is pending on its agent.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "VolumeDeletion"))]
    #[serde(default)]
    pub struct Deletion {
        pub id: String => "id",
        /// Empty for a named volume.
        pub app_id: String => "appId" if any,
        /// The full name of a named volume.
        pub volume: Option<String> => "volume" if some,
        pub host: Option<String> => "host",
        pub agent_id: String => "agentId",
        pub cause: String => "cause",
        pub ordered_at: Moment => "orderedAt",
    }
}

report! {
    /// The volumes of a scheduler.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "VolumePage"))]
    #[serde(default)]
    pub struct Listed {
        /// How long the volumes of a destroyed app are kept.
        pub keep_seconds: u64 => "keepSeconds",
        /// Whether the retained volumes of destroyed apps are deleted early when an app needs their
        /// space.
        pub reclaims_early: bool => "reclaimsEarly",
        /// Always true: a volume that a recovery replaces stays until a user wipes it.
        #[serde(skip_serializing)]
        pub keeps_replaced: bool => "keepsReplaced",
        pub volumes: Vec<Volume> => "volumes",
        pub deleting: Vec<Deletion> => "deleting",
        /// The copies of named volumes.
        pub named_volumes: Vec<Volume> => "namedVolumes" if any,
        pub named_deleting: Vec<Deletion> => "namedDeleting" if any,
        /// The `after` of the next page. Null on the last one.
        pub next: Option<String>,
        /// The scheduler that has answered.
        pub framework_id: String,
    }
}

/// How many characters of an id the table shows. Commands accept any unique start of an id.
pub const SHORT_ID: usize = 8;

report! {
    /// A backup of a volume. In events, it has no `state`.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Backup {
        pub id: String => "id",
        /// Empty for a named volume.
        pub app_id: String => "appId" if any,
        /// The full name of a named volume.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub volume: Option<String> => "volume" if some,
        pub volume_id: String => "volumeId",
        /// Empty for a backup outside the cluster, like `host`.
        pub agent_id: String => "agentId",
        pub host: String => "host",
        pub agent_port: u16 => "agentPort",
        /// For a backup outside the cluster: its repository's path below the place.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub repository: Option<String> => "repository" if some,
        pub taken_at: Moment => "takenAt",
        pub bytes: u64 => "bytes",
        /// `scheduled`, `manual` or `found`.
        pub origin: String => "origin",
        /// `available`, `unknown`, `unreachable`, `missing`, `damaged` or `deleting`.
        pub state: String => "state" if any,
        /// When it was last read in full, without an error.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub verified_at: Option<Moment> => "verifiedAt" if some,
        /// Whether it is about to be read, on request.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub verifying: bool => "verifying" if set,
        /// Why it is damaged, or why it could not be read the last time.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub problem: Option<String> => "problem" if some,
    }
}

impl From<&tepui_apps::Backup> for Backup {
    fn from(backup: &tepui_apps::Backup) -> Backup {
        let origin = match backup.origin {
            BackupOrigin::Scheduled => "scheduled",
            BackupOrigin::Manual => "manual",
            BackupOrigin::Found => "found",
        };
        let host = backup.repository.is_none().then_some(&backup.agent);
        let (app_id, volume) = match &backup.owner {
            tepui_apps::Owner::Volume(name) => (String::new(), Some(name.to_string())),
            tepui_apps::Owner::App(id) => (id.to_string(), None),
        };
        Backup {
            id: backup.label.id.to_string(),
            app_id,
            volume,
            volume_id: backup.label.volume.to_string(),
            agent_id: host.map(|agent| agent.id.to_string()).unwrap_or_default(),
            host: host.map(|agent| agent.hostname.clone()).unwrap_or_default(),
            agent_port: host.map_or(0, |agent| agent.port),
            repository: backup.repository.as_ref().map(Repository::name),
            taken_at: backup.label.taken_at.into(),
            bytes: backup.bytes,
            origin: origin.into(),
            ..Backup::default()
        }
    }
}

impl Backup {
    #[must_use]
    pub fn short_id(&self) -> String {
        self.id.chars().take(SHORT_ID).collect()
    }

    #[must_use]
    pub fn place(&self) -> String {
        match &self.repository {
            Some(_) => String::from("the storage outside the cluster"),
            None => place(&self.host, Some(self.agent_port)),
        }
    }

    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.state == "deleting"
    }

    /// When the backup was taken, and how long ago that is.
    #[must_use]
    pub fn age(&self, now: Moment) -> String {
        let age = span(now.since(self.taken_at));
        format!("{} UTC, {age} old", self.taken_at.near(now))
    }
}

report! {
    /// The state of the backups of one attached volume.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct BackupStatus {
        pub id: String => "id",
        /// Empty for a named volume.
        pub app_id: String => "appId" if any,
        /// The full name of a named volume.
        pub volume: Option<String> => "volume" if some,
        pub newest_backup: Option<String> => "newestBackup",
        pub requested: bool => "requested",
        pub failure: Option<String> => "failure",
        /// What the backup that is due does or waits for, in words that can follow "the backup".
        pub activity: Option<String> => "activity" if some,
        /// What `tepui status` says about the backups of its app.
        pub warning: Option<String> => "warning" if some,
        /// Whether its definition asks for restore tests.
        pub tested: bool => "tested" if set,
        pub test_passed_at: Option<Moment> => "testPassedAt" if some,
    }
}

impl BackupStatus {
    /// The name of a named volume, and otherwise the app.
    #[must_use]
    pub fn owner(&self) -> &str {
        self.volume.as_deref().unwrap_or(&self.app_id)
    }
}

/// The backups of apps and of named volumes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "BackupPage"))]
pub struct Backups {
    pub backups: Vec<Backup>,
    /// The attached volumes that have or need backups.
    pub volumes: Vec<BackupStatus>,
    /// The `after` of the next page. Null on the last one.
    pub next: Option<String>,
}

impl Backups {
    /// Keeps only those of named volumes, or else only those of apps. Both can have the same name.
    #[must_use]
    pub fn of_kind(mut self, is_named: bool) -> Backups {
        self.backups.retain(|one| one.volume.is_some() == is_named);
        self.volumes.retain(|one| one.volume.is_some() == is_named);
        self
    }

    /// The backups of an app or a named volume, except those that are being deleted.
    pub fn of_owner<'b>(&'b self, name: &'b str) -> impl Iterator<Item = &'b Backup> {
        let all = self.backups.iter();
        all.filter(move |one| one.owner() == name && !one.is_deleted())
    }
}
