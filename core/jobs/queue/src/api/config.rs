//! The settings of the queue.

use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The order in which waiting submissions start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Submissions that have waited for [`Config::ageing`] go first, and then those of the user
    /// with the least usage. Gaps are filled in the order of the time limits, shortest first.
    #[default]
    Fair,
    /// Plain EASY backfilling: submissions start, and fill gaps, in the order of their arrival.
    Arrival,
}

/// The settings of the queue. All instances of one scheduler should have the same settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The order in which waiting submissions start.
    pub order: Order,
    /// The time in which a user's past usage halves.
    pub half_life: Duration,
    /// A submission that has waited for this long goes before the fair order.
    pub ageing: Duration,
    /// The longest time for which the master holds capacity for the first submission. After a
    /// pause, it begins again.
    pub hold: Duration,
    /// How many unfinished submissions may exist.
    pub submissions_max: usize,
    /// How many unfinished submissions one user may have.
    pub submissions_per_user_max: usize,
    /// For how many users the usage is stored. Beyond that, the usage of the lightest user without
    /// unfinished submissions is dropped.
    pub users_max: usize,
    /// How many tasks may run at once.
    pub tasks_max: usize,
    /// How many finished submissions are kept.
    pub history: usize,
    /// The space for all submissions in the masters' store. Above three quarters of it, the oldest
    /// finished submissions are dropped. Above all of it, nothing starts. The other limits on bytes
    /// follow from it.
    pub bytes_max: u64,
}

impl Config {
    /// From this size of all submissions on, no more are accepted. The rest of the space is for the
    /// records of members, without which nothing could start and finish.
    pub(crate) fn accepted_bytes_max(&self) -> u64 {
        self.bytes_max / 8 * 7
    }

    /// From this size of a user's unfinished submissions on, no more of that user are accepted.
    pub(crate) fn accepted_bytes_per_user_max(&self) -> u64 {
        self.bytes_max / 4
    }

    /// From this size of a user's unfinished submissions on, no members of that user start.
    pub(crate) fn bytes_per_user_max(&self) -> u64 {
        self.bytes_max / 2
    }

    /// The size of the definitions of all running tasks. The master keeps one copy for each task.
    pub(crate) fn task_bytes_max(&self) -> u64 {
        self.bytes_max.saturating_mul(8)
    }
}

impl Default for Config {
    fn default() -> Config {
        const HOUR: u64 = 3600;
        Config {
            order: Order::Fair,
            half_life: Duration::from_secs(7 * 24 * HOUR),
            ageing: Duration::from_secs(24 * HOUR),
            hold: Duration::from_secs(6 * HOUR),
            submissions_max: 20_000,
            submissions_per_user_max: 10_000,
            users_max: 10_000,
            tasks_max: 100_000,
            history: 10_000,
            bytes_max: 128 << 20,
        }
    }
}
