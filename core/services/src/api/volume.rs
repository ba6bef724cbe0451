//! Persistent volumes as users see them.

use crate::definition::Definition;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::resources::Scalar;
use tepui_core::time::Wall;
use tepui_workload::Agent;

/// What the volumes of one instance are there for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeState {
    /// They belong to an app.
    Attached,
    /// Their app was removed.
    Kept,
    /// Other volumes have taken their place.
    Replaced,
    /// They were made to be filled and attached.
    Spare,
}

/// All volumes of one instance.
#[derive(Clone, Debug, PartialEq)]
pub struct VolumeView {
    /// The key of the reservation. The volume with the index `N` has the persistence id `KEY.N`.
    pub key: Arc<str>,
    /// The version with their paths and sizes.
    pub definition: Arc<Definition>,
    /// The sizes that they have got, in MiB. Empty until a task has used them.
    pub sizes: Vec<Scalar>,
    /// What they are there for.
    pub state: VolumeState,
    /// Where they are.
    pub agent_id: AgentId,
    /// `None` while a spare is being made.
    pub agent: Option<Arc<Agent>>,
    /// The task that uses them. It may be ending on volumes that are not attached any more.
    pub task_id: Option<TaskId>,
    /// Unless they are attached: since when they are kept, and until when.
    pub kept: Option<(Wall, Wall)>,
}
