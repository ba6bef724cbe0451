//! Rules by which the scheduler acts by itself: it undoes an upgrade, or changes the instances.

use super::Ratio;
use core::ops::RangeInclusive;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// What guards a deployment of an app. The default has no effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The deployment fails if no further task begins to serve for this long.
    pub deadline: Option<Duration>,
    /// Whether the apps of a failed deployment return to the last versions that served.
    pub auto_revert: bool,
    /// How many new tasks start before the deployment is promoted; 0 needs no promotion.
    pub canaries: u32,
    /// It is promoted when all canaries have served for this long.
    pub auto_promote: Option<Duration>,
    /// Overrides [`crate::Config::min_uptime`].
    #[serde(default)]
    pub min_uptime: Option<Duration>,
}

/// How the number of instances follows the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autoscale {
    /// With 0, an app without requests sleeps.
    pub min: u32,
    /// At least 1.
    pub max: u32,
    /// The wanted use of a task, as a share of its `cpus`.
    pub cpu: Option<Ratio>,
    /// The wanted requests per second of a task.
    pub requests: Option<Ratio>,
    /// Fewer instances must have been enough for this long.
    pub down_after: Duration,
    /// The time without requests before the app sleeps.
    pub sleep_after: Duration,
}

impl Autoscale {
    /// The default of [`Self::down_after`].
    pub const DOWN_AFTER: Duration = Duration::from_secs(300);
    /// The default of [`Self::sleep_after`].
    pub const SLEEP_AFTER: Duration = Duration::from_secs(900);

    /// The numbers of instances of an app that is awake.
    #[must_use]
    pub fn awake(&self) -> RangeInclusive<u32> {
        self.min.max(1)..=self.max
    }

    /// The nearest number in [`Self::awake`].
    #[must_use]
    pub fn bounded(&self, instances: u32) -> u32 {
        instances.min(self.max).max(*self.awake().start())
    }
}
