//! What a user wants, and what the scheduler would do about it.

use super::{
    Change, Changed, Control, DeploymentId, Error, Reply, Request, SetupChange, SetupEffect,
};
use crate::definition::{PathId, Version};
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::Rights;
use tepui_core::ids::TaskId;
use tepui_workload::Basis;

/// Changes that are planned together and stored in one step, or one command.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Intent {
    /// At most [`Intent::CHANGES_MAX`] changes, which share one deployment. That first stops all
    /// removed apps. Then the apps of each change wait for those of the previous one, unless an
    /// app of an earlier change depends on them.
    ///
    /// With several changes, the path of each [`super::Problem`] of one change starts with its
    /// index. Rollbacks, [`Change::RevertGroup`], [`Change::KillAndScale`] and [`Change::Attach`]
    /// must be the only change.
    pub changes: Vec<Change>,
    /// A command instead of changes.
    pub command: Option<Command>,
    /// Whether the changes may cancel the deployments that lock their apps.
    pub force: Force,
    /// The named volumes, and the apps for their own volumes, that may start empty although the
    /// changes leave data behind. See [`super::DataChanges::unconfirmed`].
    pub start_empty: BTreeSet<PathId>,
    /// Whether to delete the volumes of the removed apps instead of keeping them. Named volumes
    /// stay. All changes must be removals.
    pub wipe: bool,
    /// Makes the changes a release. It may take over the deployments of the same project's
    /// releases without `force`, unless they are paused or wait for a promotion.
    pub release: Option<Box<super::ReleaseOrder>>,
    /// How tags get their digests.
    pub pulls: super::Pulls,
}

/// Something that changes no definition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Pauses, resumes or promotes a deployment.
    Control(DeploymentId, Control),
    /// Stops a deployment without undoing it.
    Cancel(DeploymentId),
    /// Resets the backoff of an app.
    ResetDelay(PathId),
    /// Changes volumes or backups. Only a recovery defines something: the app of its volumes.
    Volumes(super::VolumeChange),
    /// Changes the cluster network, a load balancer, the ACME account or the place for backups.
    Setup(Box<SetupChange>),
}

/// When changes may cancel the deployments that lock their apps. A rollback always may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Force {
    /// The changes are refused with [`Error::Locked`].
    #[default]
    Never,
    /// If the only change removes or suspends an app, or removes a group, because the deployment of
    /// an app that cannot start never ends. A deployment that includes other apps is cancelled only
    /// for an app that is down. Other changes of a locked app are refused, even without an effect.
    ToStop,
    /// In any case.
    Always,
}

impl From<bool> for Force {
    fn from(force: bool) -> Force {
        if force { Force::Always } else { Force::Never }
    }
}

impl Intent {
    /// The maximum number of changes in one intent.
    pub const CHANGES_MAX: usize = 10_000;

    /// An intent with one change.
    #[must_use]
    pub fn of(change: Change, force: bool) -> Intent {
        Intent {
            changes: vec![change],
            force: force.into(),
            ..Intent::default()
        }
    }
}

impl From<Command> for Intent {
    fn from(command: Command) -> Intent {
        Intent {
            command: Some(command),
            ..Intent::default()
        }
    }
}

impl Request {
    /// An administrator's request to apply `intent`, without a basis or a key.
    #[must_use]
    pub fn apply(intent: Intent) -> Request {
        Request::apply_as(intent, Rights::all())
    }

    /// Like [`Request::apply`], for a caller with these permissions.
    #[must_use]
    pub fn apply_as(intent: Intent, rights: Rights) -> Request {
        Request::Apply {
            intent,
            rights: Arc::new(rights),
            basis: None,
            key: None,
        }
    }

    /// An administrator's request to apply a command.
    #[must_use]
    pub fn command(command: Command) -> Request {
        Request::apply(command.into())
    }

    /// An administrator's request to plan `intent`.
    #[must_use]
    pub fn plan(intent: Intent) -> Request {
        let rights = Arc::new(Rights::all());
        Request::Plan { intent, rights }
    }
}

/// What an [`Intent`] does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The fingerprint of the versions, the locks and the data that the plan depends on. It leaves
    /// out the numbers of tasks, which change without a user.
    pub basis: Basis,
    /// The effects on deployments, apps and groups. They have no secret values.
    pub effects: Vec<Effect>,
    /// For changes: their deployment, their named volumes and the fate of data. It has whole
    /// definitions. The deployment's id is empty until the plan is applied.
    pub changed: Option<Changed>,
    /// Why the plan cannot be applied yet: [`Error::Locked`] or [`Error::TooManyDeployments`].
    pub blocked_by: Option<Error>,
}

/// One thing that a [`Plan`] does. An app that it leaves as it is has no effect, even if the
/// deployment waits for it.
///
/// Numbers of instances are those that the app wants, after autoscaling. `running` counts the tasks
/// that run when the plan is made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are explained above")]
pub enum Effect {
    /// Creates an app. For a step that runs, [`Effect::RunStep`] follows.
    Create { app: PathId, instances: u32 },
    /// Stores a new definition of an app, which differs in more than its number of instances.
    Update(PathId),
    /// Changes the number of an app's instances without replacing any.
    Scale {
        app: PathId,
        from: u32,
        to: u32,
        running: u32,
    },
    /// Starts a rolling update. `outdated` counts the running tasks that it replaces.
    Replace {
        app: PathId,
        from: u32,
        to: u32,
        running: u32,
        outdated: u32,
        limits: RollingLimits,
    },
    /// Runs a step once.
    RunStep(PathId),
    /// Stops all tasks of an app, and removes it.
    Remove { app: PathId, running: u32 },
    /// Kills a task that the change has selected.
    Kill(TaskId),
    /// Ends the backups of an app or a named volume. The existing ones stay.
    EndBackups(PathId),
    /// Makes the existing backups of an app or a named volume expire sooner: when each has `keep`
    /// newer ones.
    ShortenBackups { owner: PathId, keep: u32 },
    /// Creates a group.
    CreateGroup(PathId),
    /// Changes a group's dependencies, or whether it enforces its role.
    UpdateGroup(PathId),
    /// Removes a group.
    RemoveGroup(PathId),
    /// Stops a deployment where it is, because the changes need its apps.
    TakeOver(DeploymentId),
    /// Stops a deployment, which the changes undo.
    RollBack(DeploymentId),
    /// Stops a deployment, and keeps its definitions.
    Cancel(DeploymentId),
    /// Pauses a deployment that is not paused.
    Pause(DeploymentId),
    /// Continues a deployment that is paused.
    Resume(DeploymentId),
    /// Promotes the canaries of an app.
    Promote(PathId),
    /// Resets the backoff of an app.
    ResetDelay(PathId),
    /// An effect of [`Command::Volumes`], which has no other kind.
    Volume(Box<super::VolumeEffect>),
    /// The only effect of a [`Command::Setup`].
    Setup(SetupEffect),
    /// Stops all tasks of an app while a step writes to its volume, even if the app is unchanged.
    StopForStep { app: PathId, step: PathId },
}

/// How many tasks an app has during a rolling update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollingLimits {
    /// No ready task is killed unless more than this many are ready.
    pub least_ready: u32,
    /// The most tasks that exist at the same time.
    pub most: u32,
    /// Whether the only instance must stop before its replacement starts, because of its volumes or
    /// its identity.
    pub has_downtime: bool,
}

/// What the scheduler stores about an applied intent, for a request that repeats its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The deployment that the changes have started, with its version.
    pub deployment: Option<(DeploymentId, Version)>,
    /// The first [`Receipt::APPS_MAX`] apps that the deployment starts, scales or restarts.
    pub apps: Vec<PathId>,
    /// The release that the changes have made, or have repeated.
    #[serde(default)]
    pub release: Option<super::PlannedRelease>,
}

impl Receipt {
    /// The maximum length of [`Receipt::apps`].
    pub const APPS_MAX: usize = 10;

    /// The receipt of a plan that was applied.
    #[must_use]
    pub fn of(plan: &Plan) -> Receipt {
        let Some(changed) = &plan.changed else {
            return Receipt::default();
        };
        let deployment = &changed.deployment;
        let staying = deployment.apps.iter().filter(|app| app.after.is_some());
        let apps = staying.take(Receipt::APPS_MAX).map(|app| app.id.clone());
        Receipt {
            deployment: Some((deployment.id.clone(), deployment.version)),
            apps: apps.collect(),
            release: changed.release.clone(),
        }
    }
}

impl Reply {
    /// The result of the changes that were planned or applied. `None` for any other reply.
    #[must_use]
    pub fn changed(&self) -> Option<&Changed> {
        match self {
            Reply::Planned(plan) | Reply::Applied(plan) => plan.changed.as_ref(),
            _ => None,
        }
    }

    /// Like [`Reply::changed`], without a copy.
    #[must_use]
    pub fn into_changed(self) -> Option<Changed> {
        match self {
            Reply::Planned(plan) | Reply::Applied(plan) => plan.changed,
            _ => None,
        }
    }
}
