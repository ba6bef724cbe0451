//! The only place that reads the host's clocks for a state machine.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tepui_core::time::{Now, Time, Wall};

/// The host's clocks, counted from this process' start.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    epoch: Instant,
}

impl Clock {
    /// Creates a clock whose monotonic time starts at zero now.
    #[must_use]
    pub fn start() -> Clock {
        Clock {
            epoch: Instant::now(),
        }
    }

    /// The current time. The monotonic part never goes backwards; the wall clock may.
    #[must_use]
    pub fn now(&self) -> Now {
        let mono = u64::try_from(self.epoch.elapsed().as_nanos()).unwrap_or(u64::MAX);
        Now {
            mono: Time::from_nanos(mono),
            wall: Clock::wall(),
        }
    }

    /// The time of the host's wall clock.
    #[must_use]
    pub fn wall() -> Wall {
        Wall(match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(since) => i64::try_from(since.as_millis()).unwrap_or(i64::MAX),
            Err(before) => i64::try_from(before.duration().as_millis()).map_or(i64::MIN, |ms| -ms),
        })
    }

    /// Converts `deadline` from the node's monotonic time to an `Instant` of the host's clock.
    #[must_use]
    pub fn instant(&self, deadline: Time) -> Instant {
        /// Deadlines are capped at a year from now, because the host's clock cannot represent times
        /// very far in the future.
        const FAR: Duration = Duration::from_secs(365 * 24 * 3_600);
        let after = Duration::from_nanos(deadline.as_nanos()).min(self.epoch.elapsed() + FAR);
        self.epoch + after
    }
}
