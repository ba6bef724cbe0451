use super::Wants;
use crate::ids::FrameworkId;
use crate::resources::Role;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The capabilities that a framework declares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools)]
pub struct Capabilities {
    /// Whether the framework receives specific task states, such as `TASK_UNREACHABLE`,
    /// `TASK_DROPPED` and `TASK_GONE`, instead of `TASK_LOST`.
    pub partition_aware: bool,
    /// May subscribe to several roles.
    pub multi_role: bool,
    /// Whether the framework accepts offers from agents that have GPUs.
    pub gpu_resources: bool,
    /// Whether the framework supports the task state `TASK_KILLING`.
    pub task_killing_state: bool,
    /// Accepts revocable resources.
    pub revocable_resources: bool,
    /// Supports refined reservations.
    pub reservation_refinement: bool,
    /// Whether the framework accepts offers of shared persistent volumes.
    pub shared_resources: bool,
    /// Accepts offers of agents in other regions.
    pub region_aware: bool,
    /// Whether the framework's tasks run until they are killed, so that no claim waits for them.
    #[serde(default)]
    pub long_running: bool,
    /// Whether the master treats the framework's `REQUEST` calls as claims.
    #[serde(default)]
    pub requests_are_claims: bool,
}

/// A framework's description, sent when it subscribes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FrameworkInfo {
    /// The framework's permanent id, assigned by the master; `None` on the first subscription.
    pub id: Option<FrameworkId>,
    /// The user that runs the framework's tasks, unless a task names another.
    pub user: String,
    /// The framework's name, which is used only for display.
    pub name: String,
    /// The roles in which the framework receives offers: one, or any number with
    /// [`Capabilities::multi_role`].
    pub roles: Vec<Role>,
    /// How long the framework's tasks continue to run while its scheduler is disconnected.
    pub failover_timeout: Duration,
    /// Whether the framework's executors survive a restart of the agent.
    pub checkpoint: bool,
    /// The capabilities that the framework declares.
    pub capabilities: Capabilities,
    /// The principal that the framework authenticated as.
    pub principal: Option<String>,
    /// The host on which the framework's scheduler runs.
    pub hostname: String,
    /// The URL of the framework's web interface.
    pub webui_url: Option<String>,
    /// Which agents are offered to the framework, and the minimum size of offers.
    pub wants: Wants,
    /// The original description in Mesos' v1 protobuf form, which the core does not read. It
    /// preserves the fields that the core does not use. Empty if there is no original.
    #[serde(with = "crate::wire::bytes")]
    pub verbatim: Arc<[u8]>,
}
