//! The *site*: a group with named volumes, which the operator defines in one file.

use std::collections::{BTreeMap, BTreeSet};

/// The id of the site's group. All names in this module are relative to it.
pub const SITE: &str = "/site";

/// The names that the site's volumes can have.
pub const VOLUME_NAMES: [&str; 5] = ["data", "files", "cache", "logs", "extra"];

/// The volumes that jobs mount.
pub const JOB_VOLUMES: [&str; 2] = ["data", "files"];

/// The path of an app's own volume, relative to its sandbox.
pub const OWN_PATH: &str = "data";

/// A named volume or an app. As the owner of data, an app stands for its own volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the type describes its variants")]
pub enum Owner {
    Volume(String),
    App(String),
}

impl Owner {
    /// The name within the site.
    #[must_use]
    pub fn name(&self) -> &str {
        let (Owner::Volume(name) | Owner::App(name)) = self;
        name
    }

    /// What users type, such as `/site/data`. No app has the name of a volume.
    #[must_use]
    pub fn full_name(&self) -> String {
        format!("{SITE}/{}", self.name())
    }
}

/// The definition of the site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteFile {
    /// The named volumes.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// The apps.
    pub apps: BTreeMap<String, AppSpec>,
}

/// The definition of a named volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeSpec {
    /// `None` for a volume without a size.
    pub size_mib: Option<u64>,
    /// Whether it is backed up on a schedule.
    pub has_backups: bool,
    /// The app that runs its backup command, if it has one.
    pub backup_app: Option<String>,
}

/// The name of the only step. It awaits `db`, and `web` awaits it. It has no instances that last.
pub const STEP: &str = "migrate";

/// The definition of an app. Only the app `proxy` runs on every agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppSpec {
    /// A number that the tasks see, so that changing it replaces them.
    pub build: u64,
    /// Whether the tasks exit soon after they start.
    pub is_broken: bool,
    /// The number of instances.
    pub instances: u32,
    /// Whether the app publishes a domain.
    pub is_routed: bool,
    /// The host that a constraint demands.
    pub only_on: Option<String>,
    /// Where the app keeps data.
    pub storage: Storage,
}

/// Where an app keeps data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// Nowhere.
    None,
    /// In a persistent volume of 10 MiB at [`OWN_PATH`], which is backed up on a schedule.
    Own,
    /// In at least one named volume.
    Mounts(Vec<MountSpec>),
}

/// An app's use of a named volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountSpec {
    /// The volume's name.
    pub volume: String,
    /// A path in the sandbox.
    pub path: String,
    /// What the app may do with the volume.
    pub usage: Usage,
}

/// What a task may do with a volume, in ascending order of strength.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Usage {
    /// `readOnly: true`.
    Reads,
    /// `concurrent: true`.
    Shares,
    /// The task is the only writer among the apps.
    WritesAlone,
}

impl Usage {
    /// Whether two tasks of apps must not use one volume in these ways at the same time.
    #[must_use]
    pub fn excludes(self, other: Usage) -> bool {
        self.min(other) > Usage::Reads && self.max(other) == Usage::WritesAlone
    }
}

impl AppSpec {
    /// The named volumes that the app mounts.
    #[must_use]
    pub fn mounts(&self) -> &[MountSpec] {
        match &self.storage {
            Storage::Mounts(mounts) => mounts,
            Storage::None | Storage::Own => &[],
        }
    }

    /// The app's strongest use of a volume.
    #[must_use]
    pub fn usage(&self, volume: &str) -> Option<Usage> {
        let own = self.mounts().iter().filter(|one| one.volume == volume);
        own.map(|one| one.usage).max()
    }
}

impl SiteFile {
    /// The apps that mount a volume.
    #[must_use]
    pub fn users(&self, volume: &str) -> Vec<(&String, &AppSpec)> {
        let all = self.apps.iter();
        all.filter(|(_, app)| app.usage(volume).is_some()).collect()
    }

    /// The volumes and apps that mounts connect with `start`, including itself.
    #[must_use]
    pub fn set_of(&self, start: &Owner) -> BTreeSet<Owner> {
        let mut set = BTreeSet::new();
        let mut open = vec![start.clone()];
        while let Some(next) = open.pop() {
            if !set.insert(next.clone()) {
                continue;
            }
            match &next {
                Owner::Volume(name) => {
                    for (app, _) in self.users(name) {
                        open.push(Owner::App(app.clone()));
                    }
                }
                Owner::App(name) => {
                    for mount in self.apps.get(name).map_or(&[][..], AppSpec::mounts) {
                        open.push(Owner::Volume(mount.volume.clone()));
                    }
                }
            }
        }
        set
    }

    /// Whether the app exists, and has a volume of its own.
    #[must_use]
    pub fn has_own_volume(&self, app: &str) -> bool {
        let app = self.apps.get(app);
        app.is_some_and(|app| app.storage == Storage::Own)
    }
}

/// The state of the site, as the commands show it.
#[derive(Clone, Debug, Default)]
pub struct SiteView {
    /// The latest definitions.
    pub file: SiteFile,
    /// All listed copies of named volumes and of the apps' own volumes.
    pub copies: Vec<CopyRow>,
    /// The tasks of the apps that exist.
    pub tasks: Vec<SiteTask>,
    /// The id of the deployment that changes each app, for the apps that have one.
    pub deployments: BTreeMap<String, String>,
    /// The id and the owner of each backup that is not being deleted.
    pub backups: Vec<(String, Owner)>,
    /// The administrator's limit on the total size of the named volumes.
    pub limit_mib: Option<u64>,
}

/// A volume on a host.
#[derive(Clone, Debug)]
pub struct CopyRow {
    /// The id that `tepui volumes` shows.
    pub key: String,
    /// Whose data it has.
    pub owner: Owner,
    /// What it is used for.
    pub state: CopyState,
    /// The id of its agent.
    pub agent_id: String,
    /// `None` while a spare is being created.
    pub host: Option<String>,
    /// The reserved size, which is 1 for a volume without a size.
    pub size_mib: u64,
    /// Whether an agent has confirmed that size.
    pub is_confirmed: bool,
}

/// What a [`CopyRow`] is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// Tasks use it.
    Current,
    /// Its owner has left the definition.
    Unused,
    /// Another copy has taken its place, or it was set aside.
    Replaced,
    /// An operation has created it.
    Spare,
    /// Its owner waits for the operator's decision.
    Disputed,
}

/// A task of one of the site's apps.
#[derive(Clone, Debug)]
pub struct SiteTask {
    /// The task's id.
    pub id: String,
    /// The name of its app.
    pub app: String,
    /// Its host.
    pub host: String,
    /// Whether it is ready.
    pub is_serving: bool,
}

impl SiteView {
    /// The copy with this key.
    #[must_use]
    pub fn copy(&self, key: &str) -> Option<&CopyRow> {
        self.copies.iter().find(|one| one.key == key)
    }

    /// The copy on which the owner's tasks would start. That of an unused named volume returns when
    /// the volume is defined again.
    #[must_use]
    pub fn home(&self, owner: &Owner) -> Option<&CopyRow> {
        let state = match owner {
            Owner::Volume(name) if !self.file.volumes.contains_key(name) => CopyState::Unused,
            Owner::Volume(_) | Owner::App(_) => CopyState::Current,
        };
        let mut all = self.copies.iter();
        all.find(|one| one.owner == *owner && one.state == state)
    }

    /// Whether the owner waits for the operator to choose its data.
    #[must_use]
    pub fn is_disputed(&self, owner: &Owner) -> bool {
        let mut all = self.copies.iter();
        all.any(|one| one.owner == *owner && one.state == CopyState::Disputed)
    }
}

/// A command about the site, other than an operation. Volumes are given by their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteOrder {
    /// Deploys the whole file, which may be invalid.
    Deploy {
        /// The new definition.
        file: SiteFile,
        /// Whether to cancel running deployments.
        force: bool,
        /// Whether to add `--start-empty` for each volume that needs it.
        start_empty: bool,
    },
    /// Rolls back the deployment with this id.
    Rollback(String),
    /// Removes the app with this name.
    DestroyApp(String),
    /// Removes the group.
    Destroy,
    /// Kills the task with this id.
    Kill(String),
    /// Deletes a volume.
    Wipe(String),
    /// Lets the volume's owner continue without it.
    SetAside(String),
    /// Attaches a volume to its owner.
    Undelete {
        /// The volume.
        key: String,
        /// The owner's current volume, if it has one.
        replace: Option<String>,
    },
    /// Requests a backup.
    MakeBackup(Owner),
    /// Deletes the backup with this id.
    WipeBackup(String),
}
