//! Time as data. The core never reads a clock: drivers pass the time with every input.

use core::ops::Add;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Monotonic nanoseconds since this node's own epoch (its process start, or the start of the
/// simulation). Never comparable between nodes.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Time(u64);

impl Time {
    /// The starting point of the node's monotonic clock.
    pub const ZERO: Time = Time(0);
    /// The latest time: a deadline that never comes.
    pub const MAX: Time = Time(u64::MAX);

    /// Creates a time from nanoseconds since the epoch. Only drivers should call this.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Time {
        Time(nanos)
    }

    /// Nanoseconds since the epoch.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// How long after `earlier` this time is; zero if it is not later.
    #[must_use]
    pub const fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// The addition saturates instead of overflowing, so a huge timeout never expires instead of
/// expiring immediately (MESOS-1575).
impl Add<Duration> for Time {
    type Output = Time;
    fn add(self, duration: Duration) -> Time {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Time(self.0.saturating_add(nanos))
    }
}

/// The earliest of the deadlines that are set.
// Drivers ask for deadlines after every input, and `flatten().min()` on an array is much slower.
#[must_use]
#[inline]
pub fn earliest(deadlines: &[Option<Time>]) -> Option<Time> {
    let mut first = Time::MAX;
    let mut is_any_set = false;
    for deadline in deadlines {
        first = first.min(deadline.unwrap_or(Time::MAX));
        is_any_set |= deadline.is_some();
    }
    is_any_set.then_some(first)
}

/// The wait before a retry: `first`, doubled `times` times, but at most `most`.
#[must_use]
pub fn doubled(first: Duration, times: u32, most: Duration) -> Duration {
    // Double at most 16 times. More doublings would exceed any sensible `most`, and could overflow.
    first.saturating_mul(1 << times.min(16)).min(most)
}

/// Milliseconds since the Unix epoch, for time stamps that people and frameworks read. It may jump,
/// so timeouts use [`Time`]. Only the removal of old agents from the registry, after weeks, depends
/// on it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Wall(pub i64);

/// The time at which an input is handled, on both the monotonic clock and the wall clock. The
/// driver passes it with every input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Now {
    /// The monotonic time, for all timeouts and for ordering.
    pub mono: Time,
    /// The wall-clock time, for timestamps and for the age of old agents in the registry.
    pub wall: Wall,
}

impl Now {
    /// Converts the monotonic time `at` to wall-clock time, assuming that the clock is not adjusted
    /// in between.
    #[must_use]
    pub fn wall_at(self, at: Time) -> Wall {
        let millis = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
        let later = at.since(self.mono);
        let earlier = self.mono.since(at);
        let wall = self.wall.0.saturating_add(millis(later));
        Wall(wall.saturating_sub(millis(earlier)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_deadline_ignores_those_that_are_not_set() {
        assert_eq!(earliest(&[None, None]), None);
        assert_eq!(earliest(&[None, Some(Time::MAX)]), Some(Time::MAX));
        let deadlines = [Some(Time(7)), None, Some(Time(3)), Some(Time(5))];
        assert_eq!(earliest(&deadlines), Some(Time(3)));
    }
}
