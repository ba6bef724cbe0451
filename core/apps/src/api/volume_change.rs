//! What users order for volumes, backups and their procedures, and what such an order would do.

use super::{
    AgentReport, Backup, ProcedureOrder, ReplacedVolume, Retention, StrayView, VolumePlan,
    VolumeState, VolumeView,
};
use crate::definition::PathId;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::procedure::{Kind, ProcedureId};
use tepui_core::time::Wall;

/// The maximum number of volumes or backups that one [`VolumeChange`] names.
pub const CHANGED_VOLUMES_MAX: usize = 10_000;

/// A change of volumes or backups. It is applied as a whole, or not at all.
///
/// An `owner` is an app or a named volume. The volumes and backups of any other owner count as
/// missing, so a permission on one app never reaches the data of another.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum VolumeChange {
    /// Attaches the detached `volumes` in place of the attached volumes `replace`. If that is
    /// empty, the scheduler chooses them. `agents` has the masters' reports about
    /// [`crate::Services::agents_to_recover`].
    TakeBack {
        owner: PathId,
        volumes: BTreeSet<Arc<str>>,
        replace: BTreeSet<Arc<str>>,
        agents: Vec<AgentReport>,
    },
    /// See [`super::Request::Wipe`].
    Delete {
        owner: PathId,
        volumes: BTreeSet<Arc<str>>,
    },
    /// See [`super::Request::SetAside`].
    SetAside { owner: PathId, volume: Arc<str> },
    /// Requests a backup of each attached volume of this owner.
    BackUp(PathId),
    /// Has the backups with these ids read in full.
    VerifyBackups(BTreeSet<Arc<str>>),
    /// Deletes the backups with these ids.
    DeleteBackups {
        owner: PathId,
        backups: BTreeSet<Arc<str>>,
    },
    /// Starts a procedure. The intent's `force` takes the place of the order's.
    Start(Arc<ProcedureOrder>),
    /// Controls the procedure with this id.
    Control(ProcedureId, ProcedureControl),
}

/// An order for an existing procedure. [`super::ProcedureRequest`] describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the requests have the same names")]
pub enum ProcedureControl {
    Cancel,
    Abandon,
    Renew,
    Uploaded,
}

/// One effect of a [`VolumeChange`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeEffect {
    /// A detached volume is attached.
    Recover(VolumeCopy),
    /// The recovered volume goes to an instance with another number.
    Renumber {
        /// The number that it had.
        from: u32,
        /// The number that it gets.
        to: u32,
    },
    /// The recovered volume has no number, and gets the lowest free one.
    AssignNumber,
    /// An attached volume is detached, and kept.
    Replace(ReplacedVolume),
    /// The unused copy of a named volume becomes an earlier one.
    ReplaceUnused,
    /// The app has more volumes than instances, so the replacement of this one may get no task.
    MayStayIdle(Arc<str>),
    /// The owner does not exist, and is created with its last definition.
    Recreate,
    /// The change does not wait for a deployment of the owner.
    OverrideDeployment,
    /// A volume is deleted, with its data.
    Delete(VolumeCopy),
    /// A named volume has further copies, which stay.
    KeepOtherCopies,
    /// A volume is kept until a user wipes it, and its app continues without it.
    SetAside(VolumeCopy),
    /// What the owner's tasks use after a deletion, or after a volume was set aside.
    Continue(Successor),
    /// Each attached volume gets a backup.
    BackUp,
    /// This many backups are read.
    VerifyBackups(usize),
    /// A backup is deleted.
    DeleteBackup {
        /// The backup.
        backup: Arc<Backup>,
        /// Whether its files stay until their host responds again.
        is_unreachable: bool,
    },
    /// The number of the owner's backups that remain.
    KeepBackups(usize),
    /// A procedure starts.
    Start(Arc<VolumePlan>),
    /// The order repeats the start of this procedure, and changes nothing.
    AlreadyStarted(ProcedureId),
    /// A procedure gets its [`ProcedureControl`].
    Control {
        /// What the procedure does.
        kind: Kind,
        /// The apps and named volumes that it is about.
        subjects: Vec<String>,
        /// Tells it from an earlier procedure with the same id.
        started_at: Wall,
    },
    /// A move or a conversion waits for these running steps.
    AwaitSteps(Vec<PathId>),
    /// The data that the apps get may lack the work of these steps. Each comes after the steps
    /// that it depends on.
    UndoSteps(Vec<PathId>),
}

/// The data on which an app continues without one of its volumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Successor {
    /// All instances run on other volumes already.
    NotNeeded,
    /// An idle volume, or a new one if other instances need all of those.
    IdleOrEmpty,
    /// A new volume.
    Empty,
    /// A new volume, once none of the app's volumes is unknown.
    EmptyOnceDecided,
}

/// The volumes of one instance, or one copy of a named volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeCopy {
    /// The key of the reservation.
    pub key: Arc<str>,
    /// Its state, as users see it.
    pub condition: VolumeCondition,
    /// The agent that has it.
    pub agent_id: AgentId,
    /// That agent's name, in a form that commands accept.
    pub place: String,
    /// The number of the instance that has or had it.
    pub number: Option<u32>,
    /// When it was detached or found. `None` if it is attached.
    pub kept_since: Option<Wall>,
    /// Whether a task uses it. On a detached volume, that task is stopping or unreachable.
    pub has_task: bool,
}

/// The state of a volume, as users see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeCondition {
    /// Attached, with a task.
    Used,
    /// Attached, without a task.
    Idle,
    /// The current copy of a named volume that no group defines.
    Unused,
    /// Its app was destroyed.
    Kept,
    /// Another volume took its place, or a user set it aside.
    Replaced,
    /// It was detached while its agent was absent.
    Lost,
    /// Its app waits until a user decides about it.
    Unknown,
    /// A spare that its agent has not created yet.
    Creating,
    /// See [`VolumeState::Spare`].
    Spare,
}

impl VolumeCondition {
    /// The name in lists and in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            VolumeCondition::Used => "used",
            VolumeCondition::Idle => "idle",
            VolumeCondition::Unused => "unused",
            VolumeCondition::Kept => "kept",
            VolumeCondition::Replaced => "replaced",
            VolumeCondition::Lost => "lost",
            VolumeCondition::Unknown => "unknown",
            VolumeCondition::Creating => "creating",
            VolumeCondition::Spare => "spare",
        }
    }

    /// Whether the volume belongs to an instance, or to a defined named volume.
    #[must_use]
    pub const fn is_attached(self) -> bool {
        matches!(self, VolumeCondition::Used | VolumeCondition::Idle)
    }
}

impl VolumeView {
    /// Never [`VolumeCondition::Unused`], which depends on the other copies.
    #[must_use]
    pub const fn condition(&self) -> VolumeCondition {
        match (self.state, self.retention) {
            (VolumeState::Attached, _) if self.task_id.is_some() => VolumeCondition::Used,
            (VolumeState::Attached, _) => VolumeCondition::Idle,
            (_, Retention::Disputed) => VolumeCondition::Unknown,
            (_, Retention::Lost | Retention::Returned(_)) => VolumeCondition::Lost,
            (VolumeState::Kept, _) => VolumeCondition::Kept,
            (VolumeState::Replaced, _) => VolumeCondition::Replaced,
            (VolumeState::Spare, _) if self.agent.is_none() => VolumeCondition::Creating,
            (VolumeState::Spare, _) => VolumeCondition::Spare,
        }
    }
}

impl StrayView {
    /// The state that users see.
    #[must_use]
    pub const fn condition(&self) -> VolumeCondition {
        match self.is_disputed {
            true => VolumeCondition::Unknown,
            false => VolumeCondition::Kept,
        }
    }
}
