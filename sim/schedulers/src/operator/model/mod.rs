//! What an operator sees and orders, and what must then happen to data.

mod approvals;
mod draw;
mod ledger;
#[cfg(test)]
mod requests;

pub use approvals::Approvals;
pub use draw::Operator;
pub use ledger::{Launch, Ledger};

/// The id of the volumes of one instance.
pub type VolumeId = String;

/// The error has the name of the broken promise, and what was found.
pub type Verdict = Result<(), (&'static str, String)>;

/// The kinds of apps. The operator has one app of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workload {
    /// Several instances, with health checks, and in some builds with a canary.
    Web,
    /// One instance on each agent.
    Daemon,
    /// One instance with a volume and a health check.
    Database,
    /// Two instances with volumes, and without health checks.
    Pair,
    /// A pod with a volume.
    Pod,
}

impl Workload {
    /// All kinds.
    pub const ALL: [Workload; 5] = [
        Workload::Web,
        Workload::Daemon,
        Workload::Database,
        Workload::Pair,
        Workload::Pod,
    ];

    /// The id of the group with [`Workload::IN_GROUP`].
    pub const GROUP: &str = "/shop";

    /// The apps of the only group.
    pub const IN_GROUP: [Workload; 2] = [Workload::Web, Workload::Database];

    /// The id of its app.
    #[must_use]
    pub const fn id(self) -> &'static str {
        match self {
            Workload::Web => "/shop/web",
            Workload::Daemon => "/logs",
            Workload::Database => "/shop/db",
            Workload::Pair => "/pair",
            Workload::Pod => "/store",
        }
    }

    /// The kind of the app with this id.
    #[must_use]
    pub fn of(id: &str) -> Option<Workload> {
        Workload::ALL.into_iter().find(|one| one.id() == id)
    }

    /// The most instances that the operator orders.
    #[must_use]
    pub const fn instances_max(self) -> u32 {
        match self {
            Workload::Web => 3,
            Workload::Pair => 2,
            Workload::Daemon | Workload::Database | Workload::Pod => 1,
        }
    }
}

/// One version of an app.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    /// The app.
    pub workload: Workload,
    /// Differs for each build.
    pub number: u64,
    /// Whether its tasks exit soon after their start.
    pub is_broken: bool,
    /// How many instances it has.
    pub instances: u32,
    /// How many canaries an upgrade to it has, if it is of [`Workload::Web`].
    pub canaries: u32,
    /// The memory of a task, in MiB.
    pub memory: u32,
    /// The size of the volume in MiB, if the workload has one.
    pub volume_size: u32,
}

/// What the commands that list apps, volumes and agents show.
#[derive(Clone, Debug, Default)]
pub struct Overview {
    /// The apps that exist.
    pub apps: Vec<AppRow>,
    /// The deployments that have not ended.
    pub deployments: Vec<DeploymentRow>,
    /// All listed volumes.
    pub volumes: Vec<VolumeRow>,
    /// All hosts, whatever their state is.
    pub hosts: Vec<HostRow>,
}

/// An app in an [`Overview`].
#[derive(Clone, Debug)]
pub struct AppRow {
    /// The app.
    pub workload: Workload,
    /// How many instances it should have.
    pub instances: u32,
    /// The [`Build::number`] of its latest version.
    pub build: u64,
    /// Its tasks.
    pub tasks: Vec<TaskRow>,
}

/// A task in an [`AppRow`].
#[derive(Clone, Debug)]
pub struct TaskRow {
    /// Its id.
    pub id: String,
    /// The [`Build::number`] of its version.
    pub build: u64,
    /// Whether it runs and is healthy.
    pub is_serving: bool,
    /// Whether it is unreachable, is being killed, or must move.
    pub is_leaving: bool,
}

/// A deployment in an [`Overview`].
#[derive(Clone, Debug)]
pub struct DeploymentRow {
    /// Its id.
    pub id: String,
    /// The apps that it changes.
    pub apps: Vec<Workload>,
    /// The apps that did not exist before it.
    pub creates: Vec<Workload>,
    /// The apps whose tasks it replaces.
    pub upgrades: Vec<Workload>,
}

/// A volume in an [`Overview`].
#[derive(Clone, Debug)]
pub struct VolumeRow {
    /// Its id.
    pub id: VolumeId,
    /// Its app.
    pub workload: Workload,
    /// Its agent.
    pub agent_id: String,
    /// The host of its agent; `None` while a spare is being made.
    pub host: Option<String>,
    /// Whether it belongs to an instance.
    pub is_attached: bool,
    /// Whether its app waits for a decision about it.
    pub is_disputed: bool,
    /// The task that uses it.
    pub task: Option<String>,
}

/// A host in an [`Overview`].
#[derive(Clone, Debug)]
pub struct HostRow {
    /// Its name.
    pub name: String,
    /// The last id that its agent has had. A clone has that of its original at first.
    pub agent_id: Option<String>,
    /// Whether the agent's process runs.
    pub is_running: bool,
}

/// What to do with a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "these are the names of commands")]
pub enum Steering {
    Pause,
    Resume,
    Promote,
    Cancel,
    Rollback,
}

/// One command of an operator. Hosts are given by their names.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "these are the names of commands and their arguments"
)]
pub enum Order {
    Deploy {
        build: Build,
        force: bool,
    },
    Scale {
        workload: Workload,
        instances: u32,
    },
    Restart(Workload),
    Destroy {
        workload: Workload,
        wipe: bool,
    },
    /// Multiplies the instances of [`Workload::IN_GROUP`], rounded up.
    ScaleGroup {
        percent: u32,
    },
    DestroyGroup,
    Steer(String, Steering),
    Kill {
        task: String,
        wipe: bool,
    },
    KillAndScale(String),
    MoveTask(String),
    ResetDelay(Workload),
    /// Copies a volume to another host. An interrupted move ends after this many of its steps.
    MoveVolume {
        volume: VolumeId,
        to: String,
        interrupted_after: Option<usize>,
    },
    /// Fills a new volume on a host from a file, in place of a volume.
    Restore {
        volume: VolumeId,
        on: String,
    },
    TakeBack {
        volume: VolumeId,
        replace: Option<VolumeId>,
    },
    SetAside(VolumeId),
    Wipe(VolumeId),
    Drain {
        agent_id: String,
    },
    Deactivate {
        agent_id: String,
    },
    Reactivate {
        agent_id: String,
    },
    MarkGone {
        agent_id: String,
    },
    BeginMaintenance(String),
    EndMaintenance(String),
    PowerOff(String),
    PowerOn(String),
    ReplaceDisk(String),
    /// Boots the host `to` from a copy of another host's disk. `ReplaceDisk` ends that clone.
    CloneHost {
        of: String,
        to: String,
    },
    /// Restarts a host without the disk that has its volumes.
    Unmount(String),
    Mount(String),
    Teardown,
    Backup,
    /// Returns the masters to the last backup.
    Rescue,
}

impl Overview {
    /// The volume with this id.
    #[must_use]
    pub fn volume(&self, id: &str) -> Option<&VolumeRow> {
        self.volumes.iter().find(|one| one.id == id)
    }

    /// The volumes of an app's instances.
    pub fn attached(&self, workload: Workload) -> impl Iterator<Item = &VolumeRow> {
        (self.volumes.iter()).filter(move |one| one.workload == workload && one.is_attached)
    }

    /// The app of this kind, if it exists.
    #[must_use]
    pub fn app(&self, workload: Workload) -> Option<&AppRow> {
        self.apps.iter().find(|one| one.workload == workload)
    }

    /// The deployment that changes the app of this kind.
    #[must_use]
    pub fn deployment_of(&self, workload: Workload) -> Option<&DeploymentRow> {
        (self.deployments.iter()).find(|one| one.apps.contains(&workload))
    }

    /// The order that gives a volume to its app, in place of another one if there is no room.
    #[must_use]
    pub fn take_back(&self, volume: &VolumeRow) -> Order {
        let instances = self.app(volume.workload).map_or(0, |app| app.instances);
        let attached: Vec<&VolumeRow> = self.attached(volume.workload).collect();
        let replace = match attached.last() {
            Some(last) if attached.len() >= instances as usize => Some(last.id.clone()),
            _ => None,
        };
        Order::TakeBack {
            volume: volume.id.clone(),
            replace,
        }
    }
}
