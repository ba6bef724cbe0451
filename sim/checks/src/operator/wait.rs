//! Measures how long due work has waited, against a limit that can change meanwhile.

use std::time::Duration;

/// The wait for one piece of work.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// The time that counts towards `limit`.
    counted: Duration,
    limit: Duration,
}

impl Wait {
    /// Starts a wait that may last for `limit`.
    #[must_use]
    pub const fn new(limit: Duration) -> Wait {
        let counted = Duration::ZERO;
        Wait { counted, limit }
    }

    /// Adds `passed` to the wait. `limit` is the one that applies now.
    pub fn advance(&mut self, passed: Duration, limit: Duration) {
        self.counted += passed;
        // A request or a shorter period ends the delay before a retry, which was allowed until
        // now. So a shorter limit counts from now, but it never postpones the deadline.
        let shortened_by = self.limit.saturating_sub(limit);
        self.counted = self.counted.saturating_sub(shortened_by);
        self.limit = limit;
    }

    /// The time that counts towards the limit, if it exceeds the limit.
    #[must_use]
    pub fn overdue_after(&self) -> Option<Duration> {
        (self.counted > self.limit).then_some(self.counted)
    }
}
