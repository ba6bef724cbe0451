//! The record of a framework, and the data that is kept after its removal.

use super::super::tasks::Ended;
use crate::Subscriber;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::{FrameworkId, Peer};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Role;
use tepui_core::time::{Time, Wall};

/// A framework that has not ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Framework {
    pub id: FrameworkId,
    pub info: Arc<FrameworkInfo>,
    /// The framework's event stream; `None` while its scheduler is disconnected.
    pub peer: Option<Peer>,
    /// Whether a scheduler has subscribed to this leader; false if only agents reported the
    /// framework.
    pub has_subscribed: bool,
    /// The user that the scheduler named in its subscription, if the framework has kept another.
    /// The scheduler is not told of that, so it names this user in its updates too.
    pub ignored_user: Option<String>,
    /// The principal and permissions of the last scheduler that subscribed; `None` if it did not
    /// have to authenticate.
    pub subscriber: Option<Arc<Subscriber>>,
    /// When the framework's scheduler disconnected; valid only while `ends_at` is set.
    pub away_since: Time,
    /// When the framework ends unless its scheduler returns; `None` while it is subscribed.
    pub ends_at: Option<Time>,
    /// Whether the framework's scheduler requested the state of all its tasks while agents were
    /// missing. The tasks on these agents are reported when the agents return.
    pub asks_all: bool,
    pub suppressed: BTreeSet<Role>,
    /// How many tasks and executors the framework has on each agent.
    pub presence: BTreeMap<AgentIndex, u32>,
    pub registered_at: Wall,
    pub subscribed_at: Wall,
    pub disconnected_at: Option<Wall>,
}

impl Framework {
    /// The principal and permissions of the framework's scheduler; `None` if the scheduler has all
    /// permissions.
    pub fn restricted(&self) -> Option<&Subscriber> {
        let subscriber = self.subscriber.as_deref();
        subscriber.filter(|subscriber| !subscriber.rights.is_admin())
    }

    pub fn partition_aware(&self) -> bool {
        self.info.capabilities.partition_aware
    }
}

/// A framework that ended, kept for display.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EndedFramework {
    pub info: Arc<FrameworkInfo>,
    pub tasks: VecDeque<Arc<Ended>>,
    pub registered_at: Wall,
    pub subscribed_at: Wall,
    pub ended_at: Wall,
}
