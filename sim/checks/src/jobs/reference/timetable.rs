//! Schedules with a fixed period, and their scheduled times. Times are milliseconds since 1970.

use crate::jobs::series::MINUTE;
use tepui_core::time::Wall;
use tepui_jobs::{Schedule, format_utc};

/// How a schedule specifies its first scheduled time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::jobs) enum Start {
    At(i64),
    /// The schedule has an empty start time, so it starts when the job is posted to the scheduler.
    Post,
    /// The job has no schedule. The value is the time at which the scheduler received the request
    /// that posted the job.
    Once(i64),
    /// A cron line. The period is a number of minutes.
    Cron,
}

/// A schedule, as the parameters from which its string is generated.
#[derive(Clone, Copy, Debug)]
pub(in crate::jobs) struct Plan {
    pub start: Start,
    pub period: i64,
    pub count: Option<u64>,
    pub zone: &'static str,
    /// The UTC offset of the zone, or of the written start time if there is no zone.
    pub offset: i64,
}

/// Writes a time with an offset, as in `2026-01-01T05:30:00.000+05:30`.
pub(in crate::jobs) fn local_text(at: i64, offset: i64) -> String {
    let text = format_utc(Wall(at + offset));
    if offset == 0 {
        return text;
    }
    let sign = if offset < 0 { '-' } else { '+' };
    let minutes = offset.abs() / MINUTE;
    let local = text.trim_end_matches('Z');
    format!("{local}{sign}{:02}:{:02}", minutes / 60, minutes % 60)
}

impl Plan {
    pub fn text(self) -> String {
        let start = match self.start {
            Start::Cron => return format!("*/{} * * * *", self.period / MINUTE),
            Start::Post => String::new(),
            Start::At(at) | Start::Once(at) => local_text(at, self.offset),
        };
        let count = self.count.map(|count| count.to_string());
        let period = match self.period / 1000 {
            86_400 => String::from("PT24H"),
            seconds => format!("PT{seconds}S"),
        };
        format!("R{}/{start}/{period}", count.unwrap_or_default())
    }

    pub fn schedule(self) -> Schedule {
        let schedule = match self.start {
            Start::Once(at) => Schedule::once(Wall(at)),
            _ => Schedule::parse(&self.text(), self.zone),
        };
        schedule.expect("this is a schedule")
    }
}

/// A job's schedule as it was posted to the scheduler, and how many of its scheduled times have
/// been used up.
#[derive(Clone, Copy, Debug)]
pub(in crate::jobs) struct Timetable {
    pub plan: Plan,
    first: i64,
    pub spent: u64,
}

impl Timetable {
    pub fn new(plan: Plan, now: i64) -> Timetable {
        let first = match plan.start {
            Start::At(at) | Start::Once(at) => at,
            Start::Post => now,
            Start::Cron => (now + plan.period - 1) / plan.period * plan.period,
        };
        Timetable {
            plan,
            first,
            spent: 0,
        }
    }

    /// The scheduled time with this index, ignoring any limit on the number of runs.
    pub fn time_of(&self, index: u64) -> i64 {
        self.first + self.plan.period * index.cast_signed()
    }

    pub fn nth(&self, index: u64) -> Option<i64> {
        let exists = self.plan.count.is_none_or(|count| index < count);
        exists.then(|| self.time_of(index))
    }

    pub fn next(&self) -> Option<i64> {
        self.nth(self.spent)
    }

    /// How many scheduled times lie before `until`, whether or not they have been consumed.
    pub fn count_before(&self, until: i64) -> u64 {
        let span = (until - self.first).max(0).unsigned_abs();
        let count = span.div_ceil(self.plan.period.unsigned_abs());
        count.min(self.plan.count.unwrap_or(u64::MAX))
    }

    pub fn first_from(&self, from: i64) -> Option<i64> {
        self.nth(self.count_before(from))
    }

    /// The schedule that the API is expected to return once its first `spent` scheduled times have
    /// been used up.
    pub fn shown(&self, spent: u64) -> Plan {
        if self.plan.start == Start::Cron {
            return self.plan;
        }
        Plan {
            start: Start::At(self.time_of(spent)),
            count: self.plan.count.map(|count| count - spent),
            ..self.plan
        }
    }

    /// Whether `posted` equals this schedule, or a form of it that the API returned earlier.
    pub fn is_continued_by(&self, posted: Plan) -> bool {
        if (posted.zone, posted.period) != (self.plan.zone, self.plan.period) {
            return false;
        }
        match posted.start {
            Start::Post | Start::Cron => {
                (posted.start, posted.count) == (self.plan.start, self.plan.count)
            }
            Start::At(at) | Start::Once(at) => {
                let shown = self.shown(self.count_before(at).min(self.spent));
                (shown.start, shown.count) == (Start::At(at), posted.count)
            }
        }
    }
}
