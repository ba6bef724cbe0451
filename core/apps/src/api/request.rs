//! The requests that the scheduler accepts, and its replies.

use super::{DataChanges, Hint, Intent, Plan, Receipt, VolumeDifference};
use super::{Deployment, DeploymentId, Error, ProbeResult, Problem, Task, Traffic};
use crate::definition::{App, Definition, GroupVolume, PathId, Ratio, Version};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::Rights;
use tepui_core::ids::{AgentId, TaskId};
use tepui_workload::{Basis, RequestKey, SecretVersions, TaskSpec};

/// A request to the scheduler. A rejected request changes nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Asks for [`crate::Services::plan`]. The answer is [`Reply::Planned`].
    Plan {
        /// What the caller wants.
        intent: Intent,
        /// The caller's permissions.
        rights: Arc<Rights>,
    },
    /// Plans an intent, and applies it in the same step. The answer is [`Reply::Applied`] or
    /// [`Reply::Repeated`].
    Apply {
        /// What the caller wants.
        intent: Intent,
        /// The caller's permissions. Immediately before this step, the driver must check them for
        /// the new tasks in [`crate::Services::affected`].
        rights: Arc<Rights>,
        /// The basis of the plan that the caller has confirmed, for [`Error::Stale`].
        basis: Option<Basis>,
        /// A request with the key of an accepted one gets its result, and changes nothing.
        key: Option<RequestKey>,
    },
    /// Kills tasks, which are then replaced. The answer is [`Reply::Killed`].
    Kill {
        /// The tasks.
        tasks: Selection,
        /// Whether to destroy the killed tasks' persistent volumes too. With [`Selection::App`],
        /// this includes the app's volumes that no task uses.
        wipe: bool,
    },
    /// Resets the backoff of an app, for the driver. Users send [`super::Command::ResetDelay`].
    ResetDelay(PathId),
    /// Stores a URL that receives all events.
    Subscribe(String),
    /// Removes a subscribed URL, if it is stored.
    Unsubscribe(String),
    /// Registers a load balancer for 30 seconds. Before the scheduler kills a task with ports, it
    /// waits until the load balancer confirms that it no longer sends requests to that task.
    Balancer {
        /// A name that identifies the load balancer.
        name: String,
        /// The tasks in the state `Killing` that the load balancer no longer sends new requests to.
        removed: Vec<TaskId>,
    },
    /// The result of a [`super::Probe`].
    Probed(ProbeResult),
    /// The versions of the masters' secrets. The driver sends them to each new leader, and after
    /// a deletion.
    Secrets(SecretVersions),
    /// For each app, how many of its next tasks go to which agent, regardless of its constraints.
    /// The simulator uses this for the placed instances of a scenario, and for exports from release
    /// 0.2.0. It is not stored, and no API exposes it.
    Prescribe(BTreeMap<PathId, BTreeMap<AgentId, usize>>),
    /// The CPU usage of the tasks in [`crate::Services::measured_tasks`], in thousandths of a CPU.
    CpuUse(Vec<(TaskId, u64)>),
    /// Reports the traffic that a registered load balancer has measured for each app. If a sleeping
    /// app has received a request, the scheduler wakes it.
    Traffic {
        /// The name of the load balancer that reports the traffic.
        name: String,
        /// The traffic of each app.
        apps: Vec<(PathId, Traffic)>,
    },
    /// Moves each task to the given agent, or to any other one. The request expires after 60
    /// seconds unless it is repeated.
    Move(Vec<(TaskId, Option<AgentId>)>),
    /// Creates empty volumes for one instance of an app. The answer is [`Reply::Spare`].
    Spare(PathId, AgentId),
    /// Destroys the volumes with this key, unless a task uses them, or they are a named volume
    /// that an app's definition mounts.
    Wipe(Arc<str>),
    /// Lets an app continue without the volumes with this key. The volumes remain until they are
    /// wiped. Only allowed if the volumes are unknown or lost, or belong to an instance that is not
    /// running.
    SetAside(Arc<str>),
    /// Stores the leader's [`crate::Config`], so that the masters can export it. The driver sends
    /// this to each new leader.
    StoreSettings,
    /// Stores the keys of all volumes whose agents report that their data is missing, so that the
    /// masters can export them.
    StoreMissingVolumes(BTreeSet<Arc<str>>),
    /// Stores [`crate::Services::moving_tasks`], so that an export shows that their replacements
    /// need capacity. A new leader does not continue these moves.
    StoreMoves,
    /// A request about the cluster network, the load balancers or certificates.
    Routing(super::RoutingRequest),
    /// A request about backups of volumes.
    Backups(super::BackupRequest),
    /// Only the secrets that were set since the previous list. It is ignored before the first
    /// [`Request::Secrets`].
    ChangedSecrets(SecretVersions),
    /// A request about the procedures that move and restore volumes.
    Procedures(super::ProcedureRequest),
    /// A request about the restore of all volumes after the loss of all hosts.
    Recovery(super::RecoveryRequest),
    /// A request about the images that the cluster keeps.
    Images(super::ImageRequest),
}

/// A change to the desired state. It is applied atomically.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Creates or updates apps.
    Apps {
        /// The apps, each at most once.
        apps: Vec<(PathId, AppChange)>,
        /// Whether the apps must not exist yet, must exist already, or are created if necessary.
        mode: Mode,
    },
    /// Removes an app and kills its tasks.
    DeleteApp(PathId),
    /// Replaces all tasks of an app with new ones, following the app's upgrade strategy.
    Restart(PathId),
    /// Kills tasks, and scales their apps down by the same number.
    KillAndScale(Selection),
    /// Creates or updates a group.
    Group {
        /// The desired state of the group.
        group: GroupUpdate,
        /// Specifies whether the group must already exist for this change to be accepted.
        mode: Mode,
    },
    /// Multiplies the instances of all apps in a group, rounded up.
    ScaleGroup(PathId, Ratio),
    /// Reverts a group to an earlier version.
    RevertGroup(PathId, Version),
    /// Removes a group with everything in it. The root group is emptied.
    DeleteGroup(PathId),
    /// Cancels a deployment and undoes its changes. Always forced.
    Rollback(DeploymentId),
    /// The automatic rollback of a failed deployment. Unlike [`Change::Rollback`], it restores the
    /// last versions that had ready tasks, and removes no app.
    #[serde(rename = "Return")]
    AutoRevert(DeploymentId),
    /// Attaches kept volumes to their app. If the app was removed, it is created again.
    Attach {
        /// The keys of the volumes.
        volumes: BTreeSet<Arc<str>>,
        /// The keys of attached volumes to replace. Their tasks are killed, and the volumes are
        /// kept until a user decides about them.
        replace: BTreeSet<Arc<str>>,
    },
    /// Deploys the definitions of a project's release with this number again. It runs no step.
    RestoreRelease(PathId, u32),
}

/// Whether the target of a change must exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// The target of the change must not exist yet (`POST`).
    Create,
    /// The target is created if it does not exist yet (`PUT`).
    Put,
    /// The target of the change must already exist (`PATCH`).
    Update,
}

/// The new definition of one app. The id in [`Change::Apps`] overrides the id in the definition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum AppChange {
    /// Replaces the app's whole definition with this one.
    Replace(Arc<App>),
    /// A partial update that the driver could not apply. The request is rejected with these
    /// problems, together with those of its other apps.
    Invalid(Vec<Problem>),
    /// Scales the app to this number of instances, and leaves the rest of its definition unchanged.
    /// If that is all that an intent does, it also replaces the number that autoscaling has chosen.
    Scale(u32),
    /// Reverts the app to the definition that it had in this earlier version.
    Revert(Version),
}

/// The desired state of a group. A field that is `None` is left unchanged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupUpdate {
    /// The id of the group to update.
    pub id: PathId,
    /// The complete list of the group's own apps: unlisted ones are removed. The list may also
    /// contain apps of subgroups.
    pub apps: Option<Vec<App>>,
    /// The complete list of direct subgroups: unlisted ones are removed. The list may also contain
    /// more deeply nested groups.
    pub groups: Option<Vec<GroupUpdate>>,
    /// Apps and groups that are deployed before everything in this group.
    pub dependencies: Option<Vec<PathId>>,
    /// Like `apps`, for the pods. Each of the two lists removes only its own kind.
    pub pods: Option<Vec<App>>,
    /// See [`crate::Group::enforce_role`]. Apps that exist keep their role.
    pub enforce_role: Option<bool>,
    /// The complete list of the group's own named volumes. Unlisted ones become unused, and keep
    /// their data.
    #[serde(default)]
    pub volumes: Option<Vec<GroupVolume>>,
}

impl GroupUpdate {
    /// The ids of [`Self::members`].
    pub(crate) fn member_ids(&self) -> Vec<&PathId> {
        self.members().into_iter().map(|app| &app.id).collect()
    }

    /// The apps and pods in this group and in all its subgroups.
    pub(crate) fn members(&self) -> Vec<&App> {
        let mut members = Vec::new();
        let mut groups = Vec::from([self]);
        while let Some(group) = groups.pop() {
            members.extend(group.apps.iter().chain(&group.pods).flatten());
            groups.extend(group.groups.iter().flatten());
        }
        members
    }
}

/// Tasks to kill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    /// One task, which must exist and belong to the app.
    Task(PathId, TaskId),
    /// Tasks of any apps. Unknown ids are skipped.
    Tasks(Vec<TaskId>),
    /// The tasks of an app.
    App {
        /// The id of the app whose tasks are selected.
        id: PathId,
        /// If set, selects only the tasks on this host.
        host: Option<String>,
    },
}

/// The answer to a [`Request`].
pub type Answer = Result<Reply, Error>;

/// The answer to a request that was accepted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    /// These tasks are being killed.
    Killed(Vec<Arc<Task>>),
    /// The request has no other result.
    Done,
    /// Spare volumes are being created. Contains the key that identifies them.
    Spare(Arc<str>),
    /// The work for backups whose results have not been reported yet.
    BackupJobs(Vec<super::BackupJob>),
    /// What a procedure would do.
    Plan(Arc<super::VolumePlan>),
    /// What an intent would do.
    Planned(Box<Plan>),
    /// What an intent has done.
    Applied(Box<Plan>),
    /// An earlier request with the same key has applied the intent.
    Repeated(Receipt),
}

/// The result of the changes of an [`Intent`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Changed {
    /// The deployment. If nothing changed, it has no steps, is already finished, and has the
    /// version that was current before.
    pub deployment: Arc<Deployment>,
    /// For [`Change::Apps`]: the definitions as they are stored now, in the order of the request.
    pub apps: Vec<Arc<Definition>>,
    /// Whether the group, or one of the apps of [`Change::Apps`], did not exist before.
    pub created: bool,
    /// Warnings about things in the request that are valid, but probably unintended.
    pub hints: Vec<Hint>,
    /// Whether the deployment starts paused, because it takes over a paused rolling update.
    pub is_paused: bool,
    /// Whether the request matched what was already stored.
    pub is_unchanged: bool,
    /// The named volumes that differ, ordered by id. They are not part of the deployment.
    pub volumes: Vec<VolumeDifference>,
    /// The data that the change leaves behind, and the volumes that start empty.
    pub data: DataChanges,
    /// Set if the intent is a release.
    pub release: Option<super::PlannedRelease>,
}

/// Something that a [`Change`] would affect. The caller must have the permission for it.
#[derive(Clone, Debug)]
pub enum Affected {
    /// The change selects roles. Roles have quotas and reservations, so a team must not be able to
    /// pick or leave one.
    Roles,
    /// The change creates, changes or removes an app, or cancels its deployment.
    App {
        /// The id of the app.
        id: PathId,
        /// The specs of the app's new tasks, with one for each container of a pod. Empty if the app
        /// is only scaled or removed, or its deployment is cancelled.
        outlines: Vec<TaskSpec>,
        /// The secrets with the certificates that load balancers will serve for the app. Empty in
        /// the same cases as `outlines`.
        certificates: Vec<String>,
    },
    /// The change defines, changes, removes or mounts the named volume with this full name. That
    /// needs [`Rights::may_mount`].
    Volume(String),
    /// The change can lead to the deletion of an app's data.
    Data {
        /// The id of the app or of the named volume.
        id: PathId,
        /// What the change would do, in words that "of APP" completes.
        effect: &'static str,
    },
}

impl Change {
    /// Calls `act` with each complete app definition in the change.
    ///
    /// Tools that simulate a change use this to inspect or edit its apps first. Changes without a
    /// definition, such as scaling, are skipped.
    pub fn each_app(&mut self, act: &mut dyn FnMut(&mut App)) {
        match self {
            Change::Group { group, .. } => group.each_app(act),
            Change::Apps { apps, .. } => {
                for (_, change) in apps {
                    if let AppChange::Replace(app) = change {
                        act(Arc::make_mut(app));
                    }
                }
            }
            _ => {}
        }
    }
}

impl GroupUpdate {
    /// Calls `act` with each app and pod in this group and in all its subgroups.
    fn each_app(&mut self, act: &mut dyn FnMut(&mut App)) {
        let members = self.apps.iter_mut().chain(&mut self.pods);
        members.flatten().for_each(&mut *act);
        for inner in self.groups.iter_mut().flatten() {
            inner.each_app(act);
        }
    }
}
