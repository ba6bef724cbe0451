//! Settings for what the scheduler does automatically: rollbacks, promotions and autoscaling.

use super::Ratio;
use core::ops::RangeInclusive;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The safeguards for an app's deployments. The default disables all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The deployment fails if this much time passes without another task becoming ready.
    pub deadline: Option<Duration>,
    /// Whether a failed deployment is rolled back to the last versions that had ready tasks.
    pub auto_revert: bool,
    /// How many new tasks start before the deployment waits for a promotion; 0 disables canaries.
    pub canaries: u32,
    /// The deployment is promoted automatically once all canaries have been ready for this long.
    pub auto_promote: Option<Duration>,
    /// How long a task that replaces another one must run before it counts as ready. Overrides
    /// [`crate::Config::min_uptime`] for this app.
    #[serde(default)]
    pub min_uptime: Option<Duration>,
    /// Whether a task gets no traffic until it has reached its minimum uptime.
    #[serde(default)]
    pub warms_up: bool,
}

/// The autoscaling settings of an app, which adjust its number of instances to its load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Autoscale {
    /// The minimum number of instances. With 0, an app without requests scales to zero.
    pub min: u32,
    /// The maximum number of instances; at least 1.
    pub max: u32,
    /// The target CPU usage of each task, as a share of its `cpus`.
    pub cpu: Option<Ratio>,
    /// The target number of requests per second for each task.
    pub requests: Option<Ratio>,
    /// The app scales down only after fewer instances would have been enough for this long.
    pub down_after: Duration,
    /// The time without requests before the app sleeps.
    pub sleep_after: Duration,
}

impl Autoscale {
    /// The default of [`Self::down_after`].
    pub const DOWN_AFTER: Duration = Duration::from_secs(300);
    /// The default of [`Self::sleep_after`].
    pub const SLEEP_AFTER: Duration = Duration::from_secs(900);

    /// The allowed numbers of instances while the app is not sleeping.
    #[must_use]
    pub fn awake(&self) -> RangeInclusive<u32> {
        self.min.max(1)..=self.max
    }

    /// Clamps `instances` to the range that is allowed while the app is not sleeping; see
    /// [`Self::awake`].
    #[must_use]
    pub fn bounded(&self, instances: u32) -> u32 {
        instances.min(self.max).max(*self.awake().start())
    }
}
