//! Tracks, for each job, the wall-clock time at which the scheduler must next process it.

use crate::JobName;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Now, Time, Wall};
use tepui_core::timers::Timers;

/// The longest time that the scheduler sleeps before it reads the wall clock again, because that
/// clock can be changed at any moment.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// A timer for each job. The timers hold milliseconds since 1970 in place of monotonic time, so
/// their values must not leave this type.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Agenda(Timers<JobName>);

impl Agenda {
    pub(super) fn set(&mut self, name: &JobName, at: Option<Wall>) {
        match at {
            Some(at) => self.0.set(name.clone(), ticks(at)),
            None => self.0.cancel(name),
        }
    }

    pub(super) fn contains(&self, name: &JobName) -> bool {
        self.0.at(name).is_some()
    }

    pub(super) fn pop_due(&mut self, now: Wall) -> Option<JobName> {
        self.0.pop_due(ticks(now))
    }

    pub(super) fn deadline(&self, now: Now) -> Option<Time> {
        let next = self.0.next()?.as_nanos();
        let wall = ticks(now.wall).as_nanos();
        Some(now.mono + Duration::from_millis(next.saturating_sub(wall)).min(SLEEP_MAX))
    }
}

fn ticks(at: Wall) -> Time {
    Time::from_nanos(at.0.max(0).unsigned_abs())
}
