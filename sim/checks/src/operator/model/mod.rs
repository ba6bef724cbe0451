//! A model of the operator: the operator's view of the cluster, the commands (orders), and their
//! required effects on data.

mod approvals;
mod backups;
mod draw;
mod draw_file;
mod draw_site;
mod ledger;
mod operations;
mod rules;
mod site;

pub use approvals::Approvals;
pub use backups::{BACKUPS_KEPT, BackupLedger};
pub use draw::Operator;
pub use ledger::{Launch, Ledger};
pub use operations::{DataSource, LONG_TIMEOUT, MEDIUM_TIMEOUTS, OperationOrder, TaskMove, Work};
pub use rules::Expectation;
pub use site::{
    AppSpec, CopyRow, CopyState, JOB_VOLUMES, MountSpec, OWN_PATH, Owner, SITE, STEP, SiteFile,
    SiteOrder, SiteTask, SiteView, Storage, Usage, VOLUME_NAMES, VolumeSpec,
};

/// The id that all volumes of one app instance share.
pub type VolumeId = String;

/// The role of the operator's apps.
pub const APPS_ROLE: &str = "services";

/// The role of the batch work beside the apps.
pub const BATCH_ROLE: &str = "batch";

/// The result of a check. The error holds the name of the violated invariant, and what was found.
pub type Verdict = Result<(), (&'static str, String)>;

/// The kinds of apps. The operator has one app of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workload {
    /// An app with several instances and health checks. Some of its builds are deployed with a
    /// canary.
    Web,
    /// An app that runs one instance on each agent.
    Daemon,
    /// One instance with a volume and a health check.
    Database,
    /// Two instances with volumes, and without health checks.
    Pair,
    /// A pod with a volume.
    Pod,
    /// A step, which `Web` may await.
    Migration,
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

    /// The id of the group that contains the apps in [`Workload::IN_GROUP`].
    pub const GROUP: &str = "/shop";

    /// The apps of the only group.
    pub const IN_GROUP: [Workload; 2] = [Workload::Web, Workload::Database];

    /// The id of this workload's app.
    #[must_use]
    pub const fn id(self) -> &'static str {
        match self {
            Workload::Web => "/shop/web",
            Workload::Daemon => "/logs",
            Workload::Database => "/shop/db",
            Workload::Pair => "/pair",
            Workload::Pod => "/store",
            Workload::Migration => "/shop/migrate",
        }
    }

    /// Returns the workload whose app has this id, if there is one.
    #[must_use]
    pub fn of(id: &str) -> Option<Workload> {
        let mut all = Workload::ALL.into_iter().chain([Workload::Migration]);
        all.find(|one| one.id() == id)
    }

    /// The maximum number of instances that the operator requests.
    #[must_use]
    pub const fn instances_max(self) -> u32 {
        match self {
            Workload::Web => 3,
            Workload::Pair => 2,
            Workload::Daemon | Workload::Database | Workload::Pod | Workload::Migration => 1,
        }
    }
}

/// One version of an app.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    /// The app of which this build is a version.
    pub workload: Workload,
    /// A unique number for this build.
    pub number: u64,
    /// Whether the build's tasks exit soon after they start.
    pub is_broken: bool,
    /// The number of instances that the app should run with this build.
    pub instances: u32,
    /// The number of canaries in a rolling update to this build. Only for [`Workload::Web`].
    pub canaries: u32,
    /// The memory of a task, in MiB.
    pub memory: u32,
    /// The size of the volume in MiB, if the workload has one.
    pub volume_size: u32,
    /// Whether the app is on the cluster network.
    pub is_on_network: bool,
    /// Draws the app's `publish`, `allowFrom` and `timeouts`. `None` leaves them out.
    pub routing_seed: Option<u64>,
    /// Whether the app's volumes are backed up on a schedule, if it is an app with volumes.
    pub has_backups: bool,
    /// Whether the app has `dependsOn`.
    pub awaits: bool,
}

/// The state of the cluster as an operator sees it in the output of the commands that list apps,
/// volumes and agents.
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
    /// The ids of the listed backups of volumes.
    pub backups: Vec<String>,
    /// The group with named volumes. The fields above leave it out.
    pub site: SiteView,
    /// The ids of the operations that are running, or whose undoing is not confirmed.
    pub operations: Vec<String>,
    /// The ids of the running agents that are deactivated, or whose drain is complete.
    pub inactive_agents: Vec<String>,
}

/// An app in an [`Overview`].
#[derive(Clone, Debug)]
pub struct AppRow {
    /// Which of the simulated apps this row describes.
    pub workload: Workload,
    /// The target number of instances.
    pub instances: u32,
    /// The [`Build::number`] of the app's latest version.
    pub build: u64,
    /// The app's tasks.
    pub tasks: Vec<TaskRow>,
}

/// A task in an [`AppRow`].
#[derive(Clone, Debug)]
pub struct TaskRow {
    /// The task's unique id.
    pub id: String,
    /// The [`Build::number`] of the task's version.
    pub build: u64,
    /// Whether the task is running and healthy.
    pub is_serving: bool,
    /// Whether the task is unreachable, is being killed, or must move.
    pub is_leaving: bool,
}

/// A deployment in an [`Overview`].
#[derive(Clone, Debug)]
pub struct DeploymentRow {
    /// The deployment's unique id.
    pub id: String,
    /// The apps that the deployment changes.
    pub apps: Vec<Workload>,
    /// The apps that the deployment creates.
    pub creates: Vec<Workload>,
    /// The apps whose tasks the deployment replaces.
    pub upgrades: Vec<Workload>,
}

/// A volume in an [`Overview`].
#[derive(Clone, Debug)]
pub struct VolumeRow {
    /// The volume's unique id.
    pub id: VolumeId,
    /// The app that owns the volume.
    pub workload: Workload,
    /// The id of the volume's agent.
    pub agent_id: String,
    /// The host of the volume's agent, or `None` while a spare volume is being created.
    pub host: Option<String>,
    /// Whether the volume belongs to an instance.
    pub is_attached: bool,
    /// Whether the app is waiting for the operator to decide about this volume.
    pub is_disputed: bool,
    /// The task that uses the volume.
    pub task: Option<String>,
}

/// A host in an [`Overview`].
#[derive(Clone, Debug)]
pub struct HostRow {
    /// The host name.
    pub name: String,
    /// The most recent id of the host's agent. A clone initially has the id of its original.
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

/// A command about the cluster network, load balancers or certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "these are the names of commands and their arguments"
)]
pub enum RoutingOrder {
    EnableNetwork { mtu: u16 },
    DisableNetwork,
    ForgetHost(String),
    AddBalancer { agent_id: String },
    RemoveBalancer { agent_id: String },
    EnableAcme,
    DisableAcme,
    RetryOrder,
}

/// A command about backups of volumes. For the scheduler, their restore is [`Order::Restore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupOrder {
    /// Requests a backup of each instance.
    Make(Workload),
    /// Deletes the backup with this id.
    Wipe(String),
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
    /// Scales the apps in [`Workload::IN_GROUP`] to `percent` of their instances, rounded up.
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
    /// Moves a volume to the host `to` by copying it. If `interrupted_after` is set, the command is
    /// interrupted after that many steps.
    MoveVolume {
        volume: VolumeId,
        to: String,
        interrupted_after: Option<usize>,
    },
    /// Creates a volume on the host `on`, fills it from a file, and uses it in place of `volume`.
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
    /// Boots the host `to` from a copy of another host's disk. A later `ReplaceDisk` order removes
    /// the clone.
    CloneHost {
        of: String,
        to: String,
    },
    /// Restarts a host without the disk that has its volumes.
    Unmount(String),
    Mount(String),
    Route(RoutingOrder),
    Site(SiteOrder),
    Start(OperationOrder),
    /// Cancels an operation. `reactivate` matters only if it has deactivated agents.
    Cancel {
        id: String,
        reactivate: bool,
    },
    /// `tepui operations cancel --force`, for an operation about volumes.
    GiveUp(String),
    VolumeBackup(BackupOrder),
    SetPreemptible {
        role: &'static str,
        preemptible: bool,
    },
    Teardown,
    Backup,
    /// Restores the masters from the last backup.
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

    /// The order that attaches a volume to its app, replacing another volume if every instance
    /// already has one.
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
