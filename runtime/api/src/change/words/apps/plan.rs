//! The app scheduler's plan for changes of apps, pods, groups and deployments.

use crate::change::differences::Setting;
use crate::schedulers::{FailedDeployment, GroupOutline, StepApp};
use serde::{Deserialize, Serialize};
use tepui_apps::{DataFate, PathId};

/// What an order would do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Plan {
    pub basis: String,
    /// One for each change of the order.
    pub parts: Vec<Part>,
    /// Whether the deployment begins paused, or stays so.
    pub is_paused: bool,
    /// The number of load balancers.
    pub balancers: usize,
}

/// What one change would do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    pub subject: Subject,
    /// Whether the subject does not exist yet.
    pub is_new: bool,
    /// Whether the scheduler already has this definition.
    pub is_unchanged: bool,
    /// Whether the change stops a deployment that is in progress.
    pub takes_over: bool,
    /// For an app or a pod: how many instances it should have now, and after the change. Both
    /// follow its autoscaling.
    pub instances: [u32; 2],
    /// Whether the app or pod is autoscaled after the change.
    pub is_autoscaled: bool,
    /// For a revert: the full name of the version.
    pub version: String,
    /// For a revert: that version without its programs, for the capacity check. Exports lack the
    /// versions that no task runs.
    pub reverted: Option<serde_json::Value>,
    /// For the rollback of a project: the release to which it returns, unless it undoes the one in
    /// progress.
    pub restored: Option<u32>,
    pub settings: Vec<Setting>,
    /// The effect on each app of the deployment, in the order of its steps.
    pub effects: Vec<(String, Effect)>,
    pub remarks: Vec<Remark>,
    /// For a group: each address that it publishes, with its app.
    pub public: Vec<(String, String)>,
    /// For a group: the apps that cannot move to another host.
    pub bound: Vec<String>,
    /// For a group that is the only change: what it has now.
    pub current: Option<GroupOutline>,
    /// Whether a definition needs a load balancer.
    pub uses_balancers: bool,
    pub data: Data,
    pub hints: Vec<String>,
    /// For an unchanged app that has not recovered: its last deployment.
    pub failed_before: Option<FailedDeployment>,
}

/// What a change is about.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum Subject {
    #[default]
    App,
    Pod,
    Group,
    Deployment {
        /// The first of its apps.
        app: String,
        app_count: usize,
    },
}

/// What happens to the instances of one app.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Effect {
    /// No instance starts or stops, but the deployment waits until they are ready.
    Awaited,
    /// The app is a step, and runs once.
    Run,
    Start(u32),
    /// Fewer instances are wanted. Holds the number of running tasks that stop.
    Stop(u32),
    Replace {
        /// The number of running tasks that are replaced.
        outdated: u32,
        /// The number of running tasks beyond the new number of instances.
        surplus: u32,
        /// `None` if the app has no instance afterwards.
        pace: Option<Pace>,
    },
    Remove {
        running: u32,
    },
    /// The app is down while a step writes to its volume. It may have another effect too.
    StopForStep,
}

/// How a rolling update replaces instances.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Pace {
    /// The only instance stops before its replacement starts.
    StopsFirst,
    Within {
        ready_min: usize,
        running_max: usize,
        /// What `running_max` instances use, in thousandths of a CPU.
        cpus: i64,
        /// Likewise, in thousandths of a MiB.
        mem: i64,
    },
}

/// A further consequence of a change of one app or deployment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Remark {
    BackupsEnd,
    /// Existing backups expire sooner. Holds the number of backups that are kept.
    BackupsExpire(u32),
    /// A remark about this member of a group.
    OfMember(String, Box<Remark>),
    LeavesNetwork,
    /// The reservations of instances with volumes get another size.
    Resized,
    GainsVolume,
    /// The new definition lacks a volume, which the replaced instances keep.
    KeepsAddedVolume,
    /// Likewise, if no instance is replaced.
    KeepsAddedVolumeSettings,
    KeepsGrownVolume,
    Canaries {
        count: u32,
        /// When they are promoted automatically.
        promote_seconds: Option<f64>,
    },
    Deadline {
        seconds: f64,
        rolls_back: bool,
    },
    /// A suspended app does not wake on a request.
    StaysAsleep,
    /// The autoscaler may override the new number of instances.
    Autoscaled,
    /// The volumes of a destroyed app can be recovered for this time.
    VolumesKept {
        seconds: u64,
        reclaims_early: bool,
    },
    VolumesWiped,
    /// The scheduler keeps no volumes of destroyed apps.
    VolumesNotKept,
    /// This many volumes that a destroyed app had given up for others stay on their disks.
    ReplacedVolumesStay(usize),
    /// An app in the current step of the deployment.
    Progress(Box<StepApp>),
}

/// What a change means for volumes and their data.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Data {
    pub defined: Vec<DefinedVolume>,
    pub left: Vec<LeftData>,
    pub empty: Vec<EmptyData>,
    /// The named volumes that a destroyed app has mounted.
    pub staying: Vec<PathId>,
}

/// A named volume that a change adds to its group, changes or removes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DefinedVolume {
    pub name: String,
    pub change: VolumeChange,
}

/// Sizes are in MiB, and `None` if only the disk limits the volume.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum VolumeChange {
    Add(Option<u64>),
    Change { from: Option<u64>, to: Option<u64> },
    Remove,
}

/// Data that its apps no longer use after a change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeftData {
    /// The named volume, or the app whose own volumes these are.
    pub owner: PathId,
    pub paths: Vec<String>,
    pub hosts: Vec<String>,
    /// The number of volumes, such as one for each instance of an app.
    pub copies: usize,
    pub fate: DataFate,
}

/// A volume without data that a change defines or mounts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EmptyData {
    /// The named volume, or the app whose own volumes these are.
    pub owner: PathId,
    pub paths: Vec<String>,
    /// Whether the change is refused unless the order's `start_empty` names the owner.
    pub needs_order: bool,
    pub earlier: Option<EarlierData>,
}

/// Data that an earlier change has left behind, and that an empty volume may be meant to continue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum EarlierData {
    /// An unused named volume of the same group.
    Unused(PathId),
    /// A kept volume with the same paths.
    Kept { app: PathId, id: String },
}

/// The deployment that an applied order has started or continued.
#[derive(Clone, Debug)]
pub struct Started {
    pub deployment: String,
    pub version: String,
    pub release: Option<crate::schedulers::releases::ReleaseName>,
}
