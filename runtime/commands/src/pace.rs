//! Decides how soon a waiting command queries the cluster again.

use std::time::Duration;
use tokio::time::Instant;

/// The first wait after new output. Each further one is twice as long. It grows with the command's
/// age, so that one that writes for hours costs the masters little.
const OUTPUT_WAIT_MIN: Duration = Duration::from_millis(10);
const OUTPUT_WAIT_MAX: Duration = Duration::from_millis(100);
const AGE_PER_WAIT: u32 = 20;

/// A busy cluster changes all the time. So a command follows a burst of changes at once, and after
/// that one in each interval. In between, it polls.
const BURST: u32 = 20;
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Pace {
    began: Instant,
    /// Each early wake-up moves this time ahead by [`INTERVAL`].
    spent_until: Instant,
    /// The limit for the next wait.
    limit: Duration,
}

impl Pace {
    pub const fn new(now: Instant) -> Pace {
        Pace {
            began: now,
            spent_until: now,
            limit: Duration::MAX,
        }
    }

    pub fn may_wake_early(&mut self, now: Instant) -> bool {
        self.spent_until = self.spent_until.max(now);
        self.spent_until < now + INTERVAL * BURST
    }

    pub fn woke_early(&mut self) {
        self.spent_until += INTERVAL;
    }

    pub fn expect_output(&mut self, now: Instant) {
        let age = now.duration_since(self.began);
        self.limit = (age / AGE_PER_WAIT).clamp(OUTPUT_WAIT_MIN, OUTPUT_WAIT_MAX);
    }

    /// The length of the next wait, which is at most `time`.
    pub fn shortened(&mut self, time: Duration) -> Duration {
        let limit = self.limit;
        self.limit = limit.saturating_mul(2);
        time.min(limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_cluster_wakes_a_command_only_so_often() {
        let now = Instant::now();
        let mut pace = Pace::new(now);
        for _ in 0..BURST {
            assert!(pace.may_wake_early(now));
            pace.woke_early();
        }
        assert!(!pace.may_wake_early(now));
        assert!(pace.may_wake_early(now + INTERVAL));
    }

    #[test]
    fn waits_grow_again_when_output_stops() {
        let now = Instant::now();
        let mut pace = Pace::new(now);
        pace.expect_output(now);
        let waits = [(); 7].map(|()| pace.shortened(Duration::from_millis(250)).as_millis());
        assert_eq!(waits, [10, 20, 40, 80, 160, 250, 250]);
    }
}
