//! The records that a service keeps on disk.

use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};

/// One change of the service's state, as it is stored on disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record {
    /// The tasks of these service instances are being launched.
    Launched(Vec<Launch>),
    /// An instance's task has ended.
    Ended { instance: u32, serial: u64 },
    /// The master reported a task that the scheduler had given up on, and that task is now the
    /// current task of its service instance.
    Adopted(Launch),
    /// The number of instances was changed.
    Scaled { instances: u32 },
    /// An unwanted task has ended. Without this record, a restarted scheduler would assume that the
    /// task still runs, and kill it again.
    #[serde(rename = "StrayEnded")]
    UnwantedEnded { task_id: TaskId },
    /// A task must be killed, and no other record implies that. A restarted scheduler must ask the
    /// master about the task: if the task ended in the meantime, the scheduler might otherwise
    /// never receive an update.
    #[serde(rename = "StrayFound")]
    UnwantedFound {
        task_id: TaskId,
        agent_id: Option<AgentId>,
    },
}

/// The record of a task that was launched for one instance of the service, with the agent that runs
/// it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Launch {
    pub(super) instance: u32,
    pub(super) serial: u64,
    pub(super) agent_id: AgentId,
    pub(super) hostname: String,
    /// The value of the attribute by which instances are spread.
    pub(super) group: String,
}

/// The complete persistent state of the service framework.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(super) wanted: u32,
    pub(super) serial: u64,
    pub(super) runs: Vec<Launch>,
    /// Tasks that are not wanted any more, and are being killed.
    #[serde(rename = "strays")]
    pub(super) unwanted: Vec<(TaskId, Option<AgentId>)>,
}

/// An operator's requests to a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Change the number of instances.
    Scale {
        /// The new number of instances.
        instances: u32,
    },
    /// Restart an instance: its task is killed, and another one follows.
    Restart {
        /// The number of the service instance whose task is restarted.
        instance: u32,
    },
}
