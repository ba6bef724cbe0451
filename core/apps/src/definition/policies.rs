//! An app's scheduling policies. Tasks cannot see them, so changing them replaces no task.

use super::Ratio;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The limits on an app's number of tasks during a rolling update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeStrategy {
    /// The share of `instances` that stays healthy, from 0 to 1.
    pub minimum_health_capacity: Ratio,
    /// The share of `instances` that may run in addition, from 0 to 1.
    pub maximum_over_capacity: Ratio,
}

impl UpgradeStrategy {
    /// Starts all new tasks before it kills old ones.
    pub const DEFAULT: UpgradeStrategy = UpgradeStrategy {
        minimum_health_capacity: Ratio::ONE,
        maximum_over_capacity: Ratio::ONE,
    };

    /// The default upgrade strategy for apps with persistent volumes.
    pub const RESIDENT: UpgradeStrategy = UpgradeStrategy {
        minimum_health_capacity: Ratio::percent(50),
        maximum_over_capacity: Ratio::ZERO,
    };

    /// The strategy of apps whose instances have an identity. Such an app cannot have an extra
    /// task, so one instance at a time is not ready.
    pub const ONE_AT_A_TIME: UpgradeStrategy = UpgradeStrategy {
        minimum_health_capacity: Ratio::ONE,
        maximum_over_capacity: Ratio::ZERO,
    };

    /// How many of an app's `instances` must stay healthy during a rolling update.
    #[must_use]
    pub fn min_healthy(self, instances: usize) -> usize {
        self.minimum_health_capacity.ceil(instances as u64) as usize
    }

    /// The maximum number of tasks that an app with this many instances may have at once. If that
    /// number does not exceed [`Self::min_healthy`], a rolling update needs one task beyond it to
    /// make progress.
    #[must_use]
    pub fn capacity(self, instances: usize) -> usize {
        instances + self.maximum_over_capacity.floor(instances as u64) as usize
    }
}

/// How long launches are delayed after tasks have failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backoff {
    /// The delay after the first failure.
    pub first: Duration,
    /// Each further failure multiplies the delay by this factor, which is at least 1.
    pub factor: Ratio,
    /// The longest delay.
    pub max: Duration,
}

impl Backoff {
    /// The default launch backoff, with the same values as in Marathon.
    pub const DEFAULT: Backoff = Backoff {
        first: Duration::from_secs(1),
        factor: Ratio::percent(115),
        max: Duration::from_secs(300),
    };

    /// Returns the delay after another failure, given the `previous` delay, if any.
    #[must_use]
    pub fn next(self, previous: Option<Duration>) -> Duration {
        let grown = |delay: Duration| {
            let nanos = u64::try_from(delay.as_nanos()).unwrap_or(u64::MAX);
            Duration::from_nanos(self.factor.floor(nanos))
        };
        previous.map_or(self.first, grown).min(self.max)
    }
}

/// Which task is killed if several are equally useful.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KillSelection {
    /// Kill the task that was launched last.
    #[default]
    YoungestFirst,
    /// The task that was launched earliest is killed first.
    OldestFirst,
}

/// What happens to a task whose agent is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnreachableStrategy {
    /// A task on an unreachable agent is never replaced. This is the default for apps with
    /// persistent volumes.
    Disabled,
    /// The task is replaced after a timeout.
    Enabled {
        /// How long the task may be unreachable before the scheduler starts a replacement.
        inactive_after: Duration,
        /// Once the task has been unreachable for this long, the scheduler forgets it, and kills it
        /// if it returns.
        expunge_after: Duration,
    },
}

impl UnreachableStrategy {
    /// The default strategy, which replaces a task as soon as it becomes unreachable.
    pub const DEFAULT: UnreachableStrategy = UnreachableStrategy::Enabled {
        inactive_after: Duration::ZERO,
        expunge_after: Duration::ZERO,
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_delay_reaches_its_limit_at_the_42nd_failure() {
        let next = |delay: &Duration| Some(Backoff::DEFAULT.next(Some(*delay)));
        let delays = core::iter::successors(Some(Backoff::DEFAULT.next(None)), next);
        let millis: alloc::vec::Vec<_> = delays.take(43).map(|d| d.as_millis()).collect();
        assert_eq!(millis[..4], [1000, 1150, 1322, 1520]);
        assert!(millis[40] < 300_000);
        assert_eq!(millis[41..], [300_000; 2]);
    }
}
