//! When a job is due: ISO 8601 repeats and cron lines, in a time zone.
//!
//! A [`Schedule`] is what the user wrote. A [`Calendar`] adds the zone's rules and the time of the
//! post, and computes scheduled times. A [`Cursor`] is the first scheduled time that is not spent
//! yet.
//!
//! Scheduled time `k` of `Rn/START/PERIOD` is `START + k x PERIOD`, always counted from the first
//! start. Years, months, weeks and days are added to the local date; hours, minutes and seconds are
//! real time. A local time that does not exist moves forward by the gap. Of a local time that
//! exists twice, the first counts.

mod calendar;
mod cron;
mod iso;
mod joda;
#[cfg(test)]
mod tests;
mod zone;

pub use calendar::Calendar;
pub(crate) use calendar::{Cursor, Spent};
pub use iso::parse_duration;
pub(crate) use zone::Zones;
pub use zone::{format_utc, parse_time, zone_rules_version};

use alloc::string::{String, ToString};
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;
use thiserror::Error;

/// The maximum length of a schedule, in bytes.
const TEXT_BYTES_MAX: usize = 512;

/// Why a string is not a valid schedule, time or duration.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ScheduleError {
    #[error(
        "{0:?} is not a schedule: write R[n]/START/PERIOD, such as R/2026-01-02T03:00:00Z/P1D, or \
         a cron line, such as 0 3 * * MON-FRI"
    )]
    Form(String),
    #[error("a schedule of {0} bytes is too long: at most {TEXT_BYTES_MAX}")]
    Long(usize),
    #[error("{0:?} is not a number of runs: write R for no limit, or R5 for five runs")]
    Repeats(String),
    #[error("{0:?} is not a time from 1970 to 9998: write it as 2026-01-02T03:04:05Z")]
    Time(String),
    #[error("{0:?} is not an ISO 8601 duration: write it as PT30S, PT1H30M or P1D")]
    Period(String),
    #[error(
        "the period {0:?} is shorter than 1 ms: use R1 with a period such as PT24H to run once"
    )]
    ZeroPeriod(String),
    #[error("{0:?} has no fixed length: use days or smaller units, such as P30D")]
    VariableDuration(String),
    #[error("{0:?} is not a known time zone: use a name such as America/New_York")]
    Zone(String),
    #[error("{text:?} is not valid as the {field} of a cron line: use values from {min} to {max}")]
    CronField {
        field: &'static str,
        text: String,
        min: u8,
        max: u8,
    },
    #[error("the cron line {0:?} never matches: none of its months has one of its days")]
    CronNever(String),
}

/// A valid schedule, as the user wrote it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    text: String,
    zone: Option<String>,
    rule: Rule,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Rule {
    Repeat(iso::Repeat),
    Cron(cron::Line),
}

impl Schedule {
    /// Reads `R[n]/START/PERIOD` or a cron line of five fields. `Rn` means n runs in all. An empty
    /// START is the time at which the job is posted.
    ///
    /// `zone` is a name such as `Europe/Berlin`, or empty. With a zone, START is a local time
    /// there, whatever offset it has. Without one, START's offset holds forever; UTC is the
    /// default.
    ///
    /// # Errors
    /// If the text is neither of the two forms, or the zone is unknown.
    pub fn parse(text: &str, zone: &str) -> Result<Schedule, ScheduleError> {
        let text = text.trim();
        if text.len() > TEXT_BYTES_MAX {
            return Err(ScheduleError::Long(text.len()));
        }
        let rule = if text.starts_with('R') {
            Rule::Repeat(iso::Repeat::parse(text)?)
        } else {
            Rule::Cron(cron::Line::parse(text)?)
        };
        Ok(Schedule {
            text: text.to_string(),
            zone: zone::canonical_name(zone.trim())?,
            rule,
        })
    }

    /// Returns a schedule with a single run at `at`, the time at which the job was posted. Because
    /// the time differs for each request, each request causes a run. In contrast, posting
    /// `R1//PT24H` a second time changes nothing.
    ///
    /// # Errors
    /// If `at` is not from 1970 to 9998.
    pub fn once(at: Wall) -> Result<Schedule, ScheduleError> {
        let mut schedule = Schedule::parse(&alloc::format!("R1/{}/PT24H", format_utc(at)), "")?;
        schedule.text = String::from("R1//PT24H");
        Ok(schedule)
    }

    /// Whether the text has no START, so that the first run is scheduled for the time at which the
    /// job is posted.
    #[must_use]
    pub fn starts_at_post(&self) -> bool {
        matches!(self.rule, Rule::Repeat(_)) && self.text.contains("//")
    }

    /// The schedule's text as it was posted. [`crate::JobStatus::schedule_text`] shows the part of
    /// the schedule that has not run yet.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The name of the time zone; empty if there is none.
    #[must_use]
    pub fn zone(&self) -> &str {
        self.zone.as_deref().unwrap_or_default()
    }
}
