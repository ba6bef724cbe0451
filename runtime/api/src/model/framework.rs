use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum FrameworkState {
    /// Its scheduler is subscribed.
    Connected,
    /// Its scheduler disconnected, and can reconnect until `ends_at`.
    Away,
    /// Reported only by its agents: its scheduler has not subscribed since the last election.
    Recovered,
    Ended,
}

impl FrameworkState {
    /// The state's display name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            FrameworkState::Connected => "Connected",
            FrameworkState::Away => "Away",
            FrameworkState::Recovered => "Not back yet",
            FrameworkState::Ended => "Ended",
        }
    }

    /// The state's names in filters.
    #[must_use]
    pub const fn names(self) -> &'static [&'static str] {
        match self {
            FrameworkState::Connected => &["connected", "live"],
            FrameworkState::Away => &["away", "live"],
            FrameworkState::Recovered => &["recovered", "away", "live"],
            FrameworkState::Ended => &["ended"],
        }
    }
}

/// A framework, running or ended.
#[derive(Clone, Debug, PartialEq)]
pub struct Framework {
    pub id: Arc<str>,
    pub name: Arc<str>,
    pub user: Arc<str>,
    pub principal: Arc<str>,
    /// The name of the host on which the framework's scheduler runs.
    pub hostname: Arc<str>,
    /// The URL of the framework's own web UI. It is often empty.
    pub webui_url: Arc<str>,
    /// The API at `webui_url`. Only set for the schedulers whose leader the masters elect.
    pub api: Option<crate::schedulers::Api>,
    /// The resources that its next task needs, such as `cpus:1;mem:64`. Empty unless the framework
    /// announces them in a label.
    pub asks_for: Arc<str>,
    /// Whether the framework reports that its API listens beyond loopback without authentication.
    pub is_exposed: bool,
    pub roles: Arc<[Arc<str>]>,
    /// The roles in which it suppressed offers.
    pub suppressed: Arc<[Arc<str>]>,
    /// The framework's capabilities under their Mesos names, such as `GPU_RESOURCES`.
    pub capabilities: Arc<[Arc<str>]>,
    pub state: FrameworkState,
    /// When the framework entered this state.
    pub since: Moment,
    pub registered_at: Moment,
    /// When its tasks are killed unless its scheduler reconnects.
    pub ends_at: Option<Moment>,
    pub offers: OfferHistory,
}

/// The offers made to a framework, and their outcomes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OfferHistory {
    pub last_offered_at: Option<Moment>,
    /// Offers that were used, at least in part.
    pub used: u64,
    pub refused: u64,
    /// The last few offers that the framework received, in chronological order.
    pub newest: Arc<[PastOffer]>,
    /// Whether the framework's latest offer that has ended was not answered in time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_timing_out: bool,
}

/// A past offer and its outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PastOffer {
    pub at: Moment,
    pub agent_id: Arc<str>,
    pub hostname: Arc<str>,
    pub role: Arc<str>,
    pub resources: super::Amounts,
    /// What the framework did with the offer, such as `refused for 2 min`.
    pub outcome: Arc<str>,
}
