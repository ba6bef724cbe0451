//! ISO 8601 repeating intervals: `R[n]/START/PERIOD`.

use super::ScheduleError;
use super::zone::{DAY, END, HOUR, MINUTE, Zone, civil, local_of};
use alloc::string::{String, ToString};
use core::time::Duration;
use jiff::civil::Date;
use jiff::fmt::temporal::Pieces;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Repeat {
    /// The total number of runs; `None` for no limit.
    pub(super) count: Option<u64>,
    /// The first scheduled time; `None` means the time at which the job is posted.
    pub(super) start: Option<Start>,
    pub(super) period: Period,
}

impl Repeat {
    pub(super) fn parse(text: &str) -> Result<Repeat, ScheduleError> {
        let mut parts = text.split('/');
        let (Some(count), Some(start), Some(period), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(ScheduleError::Form(text.to_string()));
        };
        let invalid = || ScheduleError::Repeats(count.to_string());
        let count = match count.strip_prefix('R').ok_or_else(invalid)? {
            "" => None,
            digits => Some(number(digits).ok_or_else(invalid)?.unsigned_abs()),
        };
        let start = (!start.is_empty()).then(|| Start::parse(start));
        let repeat = Repeat {
            count,
            start: start.transpose()?,
            period: Period::parse(period)?,
        };
        // A single run never uses its period.
        if repeat.period == Period::default() && count.is_none_or(|count| count > 1) {
            return Err(ScheduleError::ZeroPeriod(period.to_string()));
        }
        Ok(repeat)
    }
}

/// The start time of a schedule as the user wrote it: the local time, and the UTC offset if one was
/// given, both in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) local: i64,
    pub(super) offset: Option<i64>,
}

impl Start {
    pub(super) fn parse(text: &str) -> Result<Start, ScheduleError> {
        let start = Start::read(text).or_else(|| super::joda::start(text));
        let start = start.filter(|start| start.local >= start.offset.unwrap_or(0));
        start.ok_or_else(|| ScheduleError::Time(shortened(text)))
    }

    fn read(text: &str) -> Option<Start> {
        let pieces = Pieces::parse(text).ok()?;
        // Reject a zone in brackets, which would be ignored: the zone has its own field.
        if pieces.time_zone_annotation().is_some() {
            return None;
        }
        let time = pieces.time().unwrap_or(jiff::civil::Time::midnight());
        let local = local_of(pieces.date().to_datetime(time))?;
        let offset = pieces.to_numeric_offset();
        let offset = offset.map(|offset| i64::from(offset.seconds()) * 1000);
        Some(Start { local, offset })
    }

    /// Converts this local time to an instant in `zone`. The offset that was written is used only
    /// to choose if that local time occurs twice.
    pub(super) fn instant(self, zone: &Zone) -> i64 {
        let (first, second) = zone.instants(self.local);
        let is_written = |at: &i64| Some(self.local - at) == self.offset;
        second.filter(is_written).unwrap_or(first)
    }
}

/// A period. Months and days are steps in the calendar, and milliseconds are real time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Period {
    months: i64,
    days: i64,
    millis: i64,
}

impl Period {
    fn parse(text: &str) -> Result<Period, ScheduleError> {
        let period = Period::read(&text.to_ascii_uppercase());
        period.ok_or_else(|| ScheduleError::Period(shortened(text)))
    }

    fn read(text: &str) -> Option<Period> {
        let body = text.strip_prefix('P').filter(|body| !body.is_empty())?;
        let (mut date, mut time) = body.split_once('T').unwrap_or((body, ""));
        if body.ends_with('T') {
            return None;
        }
        let mut whole = |unit| take(&mut date, unit).map_or(Some(0), number);
        let years = whole('Y')?;
        let months = whole('M')?;
        let weeks = whole('W')?;
        let days = whole('D')?;
        let mut millis = 0_i64;
        for (unit, length) in [('H', HOUR), ('M', MINUTE), ('S', 1000)] {
            let part = take(&mut time, unit).map_or(Some(0), |text| scaled(text, length))?;
            millis = millis.checked_add(part)?;
        }
        (date.is_empty() && time.is_empty()).then_some(Period {
            months: years.checked_mul(12)?.checked_add(months)?,
            days: weeks.checked_mul(7)?.checked_add(days)?,
            millis,
        })
    }

    /// Whether the period has a part that follows the zone's clock.
    pub(super) fn is_local(self) -> bool {
        self.months != 0 || self.days != 0
    }

    /// Returns the instant of `start + index x self`, or `None` from [`END`] on. It never decreases
    /// as `index` grows.
    pub(super) fn occurrence(self, start: Start, zone: &Zone, index: u64) -> Option<i64> {
        let index = i64::try_from(index).ok()?;
        let base = if self.is_local() && index > 0 {
            let local = add_months(start.local, self.months.checked_mul(index)?)?;
            let local = local.checked_add(self.days.checked_mul(index)?.checked_mul(DAY)?)?;
            (local < END).then(|| zone.instants(local).0)?
        } else {
            start.instant(zone)
        };
        let at = base.checked_add(self.millis.checked_mul(index)?)?;
        (at < END).then_some(at)
    }
}

/// Reads an ISO 8601 duration such as `PT5M`. A day has 24 hours.
///
/// # Errors
/// If the text is not a duration, or contains years or months.
pub fn parse_duration(text: &str) -> Result<Duration, ScheduleError> {
    let period = Period::parse(text.trim())?;
    if period.months != 0 {
        return Err(ScheduleError::VariableDuration(shortened(text)));
    }
    let millis = period.days.saturating_mul(DAY);
    let millis = millis.saturating_add(period.millis);
    Ok(Duration::from_millis(millis.unsigned_abs()))
}

/// Adds months to a local time. A day that the resulting month lacks becomes its last day.
fn add_months(local: i64, months: i64) -> Option<i64> {
    let from = civil(local);
    let month = (i64::from(from.year()) * 12 + i64::from(from.month()) - 1).checked_add(months)?;
    let year = i16::try_from(month / 12).ok()?;
    let month = i8::try_from(month % 12 + 1).ok()?;
    let day = from
        .day()
        .min(Date::new(year, month, 1).ok()?.days_in_month());
    local_of(Date::new(year, month, day).ok()?.to_datetime(from.time()))
}

/// Removes everything up to and including `unit` from `rest`, and returns the part before it.
fn take<'a>(rest: &mut &'a str, unit: char) -> Option<&'a str> {
    let (before, after) = rest.split_once(unit)?;
    *rest = after;
    Some(before)
}

/// Parses a decimal number. Unlike `str::parse`, this rejects signs.
pub(super) fn number(text: &str) -> Option<i64> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    is_plain.then(|| text.parse().ok())?
}

/// A decimal number times `unit`, rounded down.
pub(super) fn scaled(text: &str, unit: i64) -> Option<i64> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, "0"));
    let digits = u32::try_from(fraction.len()).ok().filter(|n| *n <= 9)?;
    let fraction = number(fraction)? * unit / 10_i64.pow(digits);
    number(whole)?.checked_mul(unit)?.checked_add(fraction)
}

fn shortened(text: &str) -> String {
    text.chars().take(64).collect()
}
