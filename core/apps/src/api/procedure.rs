//! The procedures about volumes: how they are started, previewed and shown.

use super::{Backup, CopyFailure, VolumeSet};
use crate::definition::PathId;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::procedure::{Kind, Phase, ProcedureId, ProcedureView, Start};
use tepui_workload::Agent;

/// How long an upload continues without a [`ProcedureRequest::Renew`].
pub const UPLOAD_LEASE: Duration = Duration::from_secs(30);

/// A request about the procedures that move, restore, import and convert volumes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ProcedureRequest {
    /// Starts a procedure. The answer to a dry run is [`super::Reply::Plan`].
    Start(Arc<ProcedureOrder>),
    /// Starts the next restore test that is [due](crate::Services::has_due_test), on one of these
    /// agents.
    StartDueTest(Vec<AgentReport>),
    /// Undoes a procedure that has not swapped its volumes yet.
    Cancel(ProcedureId),
    /// Stops waiting for an agent to undo the exchange of a conversion that has ended. The
    /// original volume can then be used if it has the data. The new one is kept.
    Abandon(ProcedureId),
    /// The client is still uploading.
    Renew(ProcedureId),
    /// The agent has accepted the client's upload.
    Uploaded(ProcedureId),
    /// The result of a [`super::Transfer`].
    Transferred {
        /// The key of the transfer's spare.
        spare: Arc<str>,
        /// The transfer's [`super::TransferStep::phase`].
        phase: Phase,
        /// Whether it has succeeded.
        result: Result<(), CopyFailure>,
    },
}

/// Everything that decides how a procedure starts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProcedureOrder {
    /// The id, the author and the deadline.
    pub start: Start,
    /// What to do.
    pub work: VolumeWork,
    /// The time limit for each wait: for the new volume, for the task to stop, and for the new task
    /// to be ready.
    pub wait: Duration,
    /// Whether to start even while the app is being deployed.
    pub force: bool,
    /// Whether only to return the plan.
    pub dry_run: bool,
    /// Whether the copied files keep their set-user-id and set-group-id bits. Only for an author
    /// who is an administrator.
    pub keeps_set_id: bool,
    /// What the masters report about the agents of [`crate::Services::agents_to_plan`]. If
    /// [`VolumeWork::chooses_agent`], further candidates follow. An agent that is left out is no
    /// longer in the cluster.
    pub agents: Vec<AgentReport>,
    /// The keys of the volumes whose agents report that their data is missing.
    pub missing: BTreeSet<Arc<str>>,
}

/// What a procedure is to do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum VolumeWork {
    /// Moves an attached volume to another agent. A named volume takes its whole set along.
    Move {
        /// The volume's key.
        volume: Arc<str>,
        /// The new agent.
        to: AgentId,
    },
    /// Moves the set of a named volume, which may have no data yet.
    MoveNamed {
        /// The volume's id.
        volume: PathId,
        /// The new agent.
        to: AgentId,
    },
    /// Gives the data of an app's volumes, or of a named volume, to new named volumes.
    Convert {
        /// The app or the named volume.
        from: PathId,
        /// One entry for each of its volumes.
        to: Vec<ConvertedVolume>,
        /// Whether the new volumes have no size, and so need no free space.
        is_unsized: bool,
    },
    /// Replaces a volume with earlier data.
    Restore {
        /// The app or the named volume.
        app: PathId,
        /// Where the data comes from.
        from: RestoreSource,
        /// The agent for the new volume. `None` lets the scheduler choose.
        agent: Option<AgentId>,
        /// The key of the volume to replace, or no key if the app has no volume. `None` lets the
        /// scheduler choose.
        replace: Option<Vec<Arc<str>>>,
    },
    /// Runs the [`crate::RestoreTest`] of an app or a named volume.
    Test(PathId),
}

/// A named volume that a conversion creates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConvertedVolume {
    /// The path of the app's volume that it continues. Not needed if there is only one.
    pub path: Option<String>,
    /// The id of the new named volume.
    pub id: PathId,
}

/// Where the data of a restore comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreSource {
    /// The newest backup of the replaced volume.
    NewestBackup,
    /// The backup with this id. It may be of another app.
    Backup(Arc<str>),
    /// A saved volume that the client sends to the agent.
    Upload,
    /// Any tar file that the client sends to the agent.
    Import,
}

impl RestoreSource {
    /// Whether the client sends the data.
    #[must_use]
    pub const fn is_uploaded(&self) -> bool {
        matches!(self, RestoreSource::Upload | RestoreSource::Import)
    }
}

impl VolumeWork {
    /// The kind of its procedure.
    #[must_use]
    pub const fn kind(&self) -> Kind {
        match self {
            VolumeWork::Move { .. } | VolumeWork::MoveNamed { .. } => Kind::Move,
            VolumeWork::Convert { .. } => Kind::Convert,
            VolumeWork::Restore {
                from: RestoreSource::Import,
                ..
            } => Kind::Import,
            VolumeWork::Restore { .. } => Kind::Restore,
            VolumeWork::Test(_) => Kind::TestRestore,
        }
    }

    /// Whether it restores a backup that the user need not upload.
    pub(crate) const fn reads_backup(&self) -> bool {
        matches!(self, VolumeWork::Restore { from, .. } if !from.is_uploaded())
    }

    /// The id of the backup that the user has chosen for a restore.
    pub(crate) fn backup_id(&self) -> Option<&str> {
        match self {
            VolumeWork::Restore {
                from: RestoreSource::Backup(id),
                ..
            } => Some(id),
            _ => None,
        }
    }

    /// The app or named volume that the work is about. `None` if the key of a move names neither.
    #[must_use]
    pub fn app(&self) -> Option<PathId> {
        match self {
            VolumeWork::Move { volume, .. } => PathId::of_volume(volume),
            VolumeWork::MoveNamed { volume: id, .. }
            | VolumeWork::Convert { from: id, .. }
            | VolumeWork::Restore { app: id, .. }
            | VolumeWork::Test(id) => Some(id.clone()),
        }
    }

    /// Whether the new volume may go to any agent.
    #[must_use]
    pub fn chooses_agent(&self) -> bool {
        match self {
            VolumeWork::Move { .. } | VolumeWork::MoveNamed { .. } | VolumeWork::Convert { .. } => {
                false
            }
            VolumeWork::Test(_) => true,
            VolumeWork::Restore {
                app, from, agent, ..
            } => {
                // A named volume may need an agent before it has any data.
                agent.is_none() && (!from.is_uploaded() || app.is_named_volume())
            }
        }
    }
}

/// What the masters report about an agent. Offers do not show this: they leave out what tasks use,
/// and what is offered to others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AgentReport {
    /// The agent's id, host name and attributes.
    pub agent: Arc<Agent>,
    /// The agent's name in messages.
    pub name: String,
    /// Whether it can get a volume, and whether it responds.
    pub presence: Presence,
    /// Its state, in words that can follow "is".
    pub state: String,
    /// The resources that no task or executor uses.
    pub unused: UnusedResources,
}

/// Whether an agent takes part in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    /// It responds, and sends offers.
    InUse,
    /// It responds, but gets no new work, for example because it is drained.
    Inactive,
    /// It is disconnected, unreachable, down or gone.
    Absent,
}

/// Amounts of resources, in thousandths of a CPU, a GPU or a MiB.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "these are the names of resources")]
pub struct UnusedResources {
    pub cpus: i64,
    pub mem: i64,
    pub disk: i64,
    pub gpus: i64,
}

/// What a procedure would do. An order that names these choices does exactly that, or is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumePlan {
    /// The agent of the new volumes.
    pub target: AgentId,
    /// That agent's name in messages.
    pub target_name: String,
    /// One entry for each new volume. Empty if the volume of a move is on the target already.
    pub copies: Vec<PlannedCopy>,
    /// The backup that a restore uses for the volume that it is about.
    pub backup: Option<Arc<Backup>>,
    /// The apps that stop and start again because they mount, or will mount, one of the volumes.
    pub apps: Vec<PathId>,
    /// For a conversion: sentences about the user's file, and about existing backups.
    pub advice: Option<String>,
    /// What the user should know before confirming.
    pub warnings: Vec<PlanWarning>,
}

/// One new volume of a [`VolumePlan`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedCopy {
    /// The app or named volume that gets the data.
    pub app: PathId,
    /// The backup that it gets.
    pub backup: Option<Arc<Backup>>,
    /// `None` if the app has no volume yet.
    pub replaced: Option<ReplacedVolume>,
    /// Whether an instance runs on the new volume afterwards.
    pub has_instance: bool,
}

/// An attached volume that a procedure replaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedVolume {
    /// The volume's key.
    pub key: Arc<str>,
    /// The volume's agent.
    pub agent: Arc<Agent>,
    /// Whether a task uses the volume, and is stopped.
    pub has_task: bool,
    /// If the agent is absent: its state, in words that can follow "is".
    pub absence: Option<String>,
    /// How long the volume is kept afterwards. `None` until a user decides.
    pub kept_for: Option<Duration>,
    /// Whether it is deleted earlier if an app needs its disk space.
    pub may_be_reclaimed: bool,
}

/// Something about a [`VolumePlan`] that may surprise the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanWarning {
    /// The target has another instance of the app, on the volume with this key.
    SharesHost(Arc<str>),
    /// The app has more volumes than instances, so the replacement of this one may stay idle.
    MayStayIdle(Arc<str>),
    /// The chosen backup is of the current volume, which may have started empty. This is the newest
    /// backup of the app's earlier volumes.
    EarlierData(Arc<Backup>),
    /// The app has lost this many volumes, and each needs its own restore.
    SeveralLost(usize),
    /// The app has a spare with this key, which uses disk space.
    OtherSpare(Arc<str>),
    /// The apps use these secrets, which were set after the backup. The data may have an earlier
    /// password.
    ChangedSecrets(Vec<String>),
}

/// Why a request about a procedure is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefusalReason {
    /// The app, the backup or the procedure does not exist.
    Missing,
    /// The app has several volumes, and the request must name one.
    Ambiguous,
    /// A deployment locks the app, and the request is not forced.
    Deploying,
    /// Another procedure is in the way, or the procedure is in another phase.
    Conflict,
    /// An agent or a backup is out of reach, or the agent gets no new work.
    Unavailable,
    /// The agent lacks resources or attributes, or the volume does not suit the request.
    Unfit,
}

/// A procedure about volumes, as users see it.
#[derive(Clone, Debug, PartialEq)]
pub struct VolumeProcedure {
    /// What all kinds of procedures have.
    pub view: ProcedureView,
    /// The apps and named volumes whose data it changes, or that are in the same set.
    pub apps: Vec<PathId>,
    /// The apps that mount those named volumes.
    pub mounting: Vec<PathId>,
    /// The backup that it restores.
    pub backup: Option<Arc<Backup>>,
    /// The agent of the new volumes.
    pub target: AgentId,
    /// The key of each new volume, with that of the volume that it replaces.
    pub volumes: Vec<(Arc<str>, Option<Arc<str>>)>,
    /// Where the client must send its file now.
    pub upload: Option<VolumeSet>,
    /// Whether only the free space of the disk limits that file.
    pub is_unsized: bool,
    /// Whether it is not known which volume of a conversion has the data. This can outlast the
    /// procedure: see [`ProcedureRequest::Abandon`].
    pub is_unsettled: bool,
}
