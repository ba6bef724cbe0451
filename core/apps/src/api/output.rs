//! The outputs of the app scheduler: events for subscribers, and work that its driver must carry
//! out, such as health check probes.

use super::{Backup, Deletion, DeletionCause, Deployment, Probe, Task};
use crate::definition::{Definition, PathId, Version};
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, ExecutorId, FrameworkId, TaskId};
use tepui_core::model::{MasterInfo, TaskState};
use tepui_core::time::Wall;

/// What the scheduler passes to its driver.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Output {
    /// An event, with the time at which it happened.
    Event(Wall, Event),
    /// A probe that the driver must send.
    Probe(Probe),
    /// A call about images that the driver must make.
    Images(super::ImageCall),
}

/// What happened. The names in the descriptions are Marathon's event types.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// `status_update_event` and `instance_changed_event`: [`Task::state`] has changed.
    Status {
        /// The task after the change.
        task: Arc<Task>,
        /// The message of the status.
        message: String,
    },
    /// The health of a task has changed. Published as Marathon's `health_status_changed_event` and
    /// `instance_health_changed_event`.
    HealthChanged {
        /// The task after the change.
        task: Arc<Task>,
        /// Whether all of its checks pass.
        alive: bool,
    },
    /// A health check of a task failed. Published as Marathon's `failed_health_check_event`.
    HealthCheckFailed {
        /// The task.
        task: Arc<Task>,
        /// The index among the health checks of [`Task::definition`].
        check: usize,
    },
    /// A task is being killed because it is unhealthy. Published as Marathon's
    /// `unhealthy_instance_kill_event`.
    UnhealthyKill {
        /// The task.
        task: Arc<Task>,
        /// The cause of the last failure.
        reason: String,
    },
    /// `add_health_check_event`, for each health check of this definition.
    HealthChecksAdded(Arc<Definition>),
    /// `remove_health_check_event`, for each health check of this definition.
    HealthChecksRemoved(Arc<Definition>),
    /// Marathon's event `group_change_success`: this group was changed, and now has this version.
    GroupChanged(PathId, Version),
    /// `deployment_info`: the step with this index has started.
    StepStarted(Arc<Deployment>, usize),
    /// `deployment_step_success`.
    StepSucceeded(Arc<Deployment>, usize),
    /// `deployment_step_failure`: the deployment was cancelled in this step.
    StepFailed(Arc<Deployment>, usize),
    /// Marathon's event `deployment_success`: the deployment has completed all its steps.
    DeploymentSucceeded(Arc<Deployment>),
    /// Marathon's event `deployment_failed`: this deployment has failed, for this reason.
    DeploymentFailed(Arc<Deployment>, String),
    /// `app_terminated_event`: the last task of a removed app has ended.
    AppTerminated(PathId),
    /// `unknown_instance_terminated_event`: a task without an owner has ended in this state.
    UnknownTaskEnded(TaskId, TaskState),
    /// `scheduler_registered_event`, or `scheduler_reregistered_event`.
    Registered {
        /// The framework id under which the scheduler is subscribed.
        framework_id: FrameworkId,
        /// The leading master.
        master: MasterInfo,
        /// Whether this scheduler instance has already subscribed once since it became the
        /// scheduler's leader.
        again: bool,
    },
    /// The scheduler has lost its connection to the master. Published as Marathon's
    /// `scheduler_disconnected_event`.
    Disconnected,
    /// An executor sent a message to the scheduler (Marathon's `framework_message_event`).
    Message {
        /// The executor's agent.
        agent_id: AgentId,
        /// The executor that sent the message.
        executor_id: ExecutorId,
        /// The payload.
        data: Arc<[u8]>,
    },
    /// `volume_deleted_event`, which Marathon does not have. If the agent is absent, it deletes the
    /// data when it returns.
    VolumeDeleted(Arc<Deletion>),
    /// `routes_changed_event`, which Marathon does not have: load balancers must read this app
    /// again, or all apps.
    RoutesChanged(Option<PathId>),
    /// [`crate::Services::network_update`] has new changes. It is not published to clients.
    NetworkChanged,
    /// `backup_made_event`, which Marathon does not have: this backup is complete.
    BackupMade(Arc<Backup>),
    /// `backup_deleted_event`, which Marathon does not have. If the agent is absent, it deletes the
    /// data when it returns.
    BackupDeleted(Arc<Backup>, DeletionCause),
    /// [`crate::Services::transfers`] has changed. It is not published to clients.
    TransfersChanged,
}
