//! How an executor monitors a task.

use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The start of the message in the update for a failed health check. The cause follows.
pub const HEALTH_CHECK_FAILED: &str = "Health check failed: ";

/// The kind of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CheckKind {
    /// Whether the task is healthy. It is killed after too many failures in a row.
    Health,
    /// A general check, whose result only the scheduler interprets.
    Check,
}

/// When a task's health is checked, and how failures count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthPolicy {
    /// Wait before the first check.
    pub delay: Duration,
    /// Time from the end of one check to the start of the next.
    pub interval: Duration,
    /// Time after the task's start in which failures before the first success do not count.
    pub grace: Duration,
    /// The task is killed after this many failures in a row.
    pub failures_max: u32,
}

/// When a task is checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckPolicy {
    /// Wait before the first check.
    pub delay: Duration,
    /// Time from the end of one check to the start of the next.
    pub interval: Duration,
    /// The check result in the task's updates before the first check has completed.
    #[serde(with = "crate::wire::bytes")]
    pub unknown: Arc<[u8]>,
}

/// How a task is monitored. `None` disables that kind of monitoring.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// The health checks.
    pub health: Option<HealthPolicy>,
    /// The general check.
    pub check: Option<CheckPolicy>,
    /// The maximum completion time.
    pub completion: Option<Duration>,
}
