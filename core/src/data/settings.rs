//! The settings and limits of a leading master, which exports and predictions need too.

use crate::allocator::AgentOrder;
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A framework hoards an offer that it has not answered for this long.
pub const HOARDING_AFTER: Duration = Duration::from_secs(10);

/// How many replicated schedulers a cluster may have. All replicas must use the same number.
pub const SCHEDULERS_MAX: usize = 16;

/// A rate limit: at most `permits` in every `per`, evenly spread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RateLimit {
    /// How many events are allowed within each period of length `per`.
    pub permits: u32,
    /// The period that `permits` refers to.
    pub per: Duration,
}

impl RateLimit {
    /// The time between two actions that this rate limit permits.
    #[must_use]
    pub fn interval(&self) -> Duration {
        self.per / self.permits.max(1)
    }
}

/// A leading master's timeouts and limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// How often an agent is pinged, and how long it may take to answer.
    pub agent_ping_timeout: Duration,
    /// How many pings in a row may stay unanswered before the agent is marked unreachable.
    pub max_agent_ping_timeouts: u32,
    /// How long agents of the registry may take to re-register after an election.
    pub agent_reregister_timeout: Duration,
    /// The rate at which agents are marked unreachable; `None` for no limit.
    pub agent_removal_rate_limit: Option<RateLimit>,
    /// The percentage of agents that may be missing after an election. If more are missing, the
    /// master steps down instead of marking them unreachable.
    pub recovery_agent_removal_limit_percent: u8,
    /// The time between two regular allocation cycles. After a change, a cycle runs earlier, for
    /// example if resources became free or a framework subscribed. Also the minimum duration of a
    /// filter.
    pub allocation_interval: Duration,
    /// In which order agents are offered: at random, or by a placement policy.
    pub agent_order: AgentOrder,
    /// How long changes are collected before they trigger an allocation cycle.
    pub allocation_delay: Duration,
    /// If any role has a quota, a new leader makes no offers until this percentage of agents is
    /// back, because unmet guarantees are unknown until then.
    pub quota_recovery_agents_percent: u8,
    /// The longest time that a new leader waits for `quota_recovery_agents_percent`.
    pub quota_recovery_timeout: Duration,
    /// How long an offer is valid; `None` for as long as its agent and framework are connected.
    pub offer_timeout: Option<Duration>,
    /// How often subscribed frameworks receive a heartbeat.
    pub heartbeat_interval: Duration,
    /// The most by which each change of leader may extend a framework's failover timeout. A
    /// scheduler's absence is stored in the registry once it has lasted this long. While any
    /// scheduler is absent, the clock for these timeouts (the total time that masters have led) is
    /// stored at this interval.
    pub failover_precision: Duration,
    /// How many ended frameworks are kept for display.
    pub max_completed_frameworks: usize,
    /// How many ended tasks of each framework are kept for display.
    pub max_completed_tasks_per_framework: usize,
    /// The maximum number of tasks on unreachable agents that the leader remembers for each
    /// framework.
    pub max_unreachable_tasks_per_framework: usize,
    /// The masters' region, as named in agents' domains. Agents in other regions are offered only
    /// to region-aware frameworks.
    pub region: Option<String>,
    /// Shortens `agent_reregister_timeout` after a change of leader, unless the masters have all
    /// just started or more than half of the agents are missing.
    #[serde(default)]
    pub agent_failover_timeout: Option<Duration>,
    /// If more than half of the agents stop answering, the leader waits this long before it marks
    /// any of them unreachable.
    #[serde(default)]
    pub mass_failure_timeout: Option<Duration>,
    /// How long capacity is held, as it becomes free, for a claim that cannot preempt and names no
    /// time of its own. With `None`, nothing is gathered for such claims.
    #[serde(default)]
    pub hold_timeout: Option<Duration>,
}

impl Config {
    /// How long an agent may leave pings unanswered before it is marked unreachable.
    #[must_use]
    pub fn agent_timeout(&self) -> Duration {
        self.agent_ping_timeout * self.max_agent_ping_timeouts
    }

    /// The `agent_failover_timeout` that suits the settings for pings.
    #[must_use]
    pub fn automatic_failover_timeout(&self) -> Duration {
        // Very short pings would leave running agents too little time to find a new leader.
        self.agent_timeout().max(Duration::from_secs(10))
    }

    /// How long agents may take to re-register after a change of leader, provided that most agents
    /// have re-registered.
    #[must_use]
    pub fn failover_timeout(&self) -> Duration {
        match self.agent_failover_timeout {
            Some(timeout) => timeout.min(self.agent_reregister_timeout),
            None => self.agent_reregister_timeout,
        }
    }
}

impl Default for Config {
    fn default() -> Config {
        let mut config = Config {
            agent_ping_timeout: Duration::from_secs(3),
            agent_order: AgentOrder::USUAL,
            offer_timeout: Some(Duration::from_secs(30)),
            mass_failure_timeout: Some(Duration::from_mins(10)),
            hold_timeout: Some(Duration::from_mins(5)),
            ..Config::of_mesos()
        };
        config.agent_failover_timeout = Some(config.automatic_failover_timeout());
        config
    }
}

impl Config {
    /// The settings with which a master behaves as Mesos does.
    #[must_use]
    pub fn of_mesos() -> Config {
        Config {
            agent_ping_timeout: Duration::from_secs(15),
            max_agent_ping_timeouts: 5,
            agent_reregister_timeout: Duration::from_secs(10 * 60),
            agent_removal_rate_limit: None,
            recovery_agent_removal_limit_percent: 100,
            allocation_interval: Duration::from_secs(1),
            agent_order: AgentOrder::default(),
            allocation_delay: Duration::from_millis(2),
            quota_recovery_agents_percent: 80,
            quota_recovery_timeout: Duration::from_secs(10 * 60),
            offer_timeout: None,
            heartbeat_interval: Duration::from_secs(15),
            failover_precision: Duration::from_secs(30),
            max_completed_frameworks: 50,
            max_completed_tasks_per_framework: 1_000,
            max_unreachable_tasks_per_framework: 1_000,
            region: None,
            agent_failover_timeout: None,
            mass_failure_timeout: None,
            hold_timeout: None,
        }
    }
}
