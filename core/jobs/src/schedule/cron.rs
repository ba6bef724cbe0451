//! Cron lines of five fields: minute, hour, day of the month, month, day of the week.
//!
//! As in crontab(5), a day matches if either of the two day fields does, unless one of them starts
//! with `*`. When the clock is set back, an hour of local time occurs twice. A line that matches
//! every hour runs in both occurrences. All other lines run only in the first.

use super::ScheduleError;
use super::iso::number;
use super::zone::{DAY, END, HOUR, MINUTE, Zone, civil};
use alloc::string::ToString;
use alloc::vec::Vec;
use jiff::civil::Date;
use serde::{Deserialize, Serialize};

/// The largest single change of any zone's clock.
const CHANGE_MAX: i64 = 3 * HOUR;

/// How many days ahead to search for the next time that matches a cron line. Even the rarest line,
/// 29 February on one particular weekday, matches within 40 years.
const SEARCH_DAYS_MAX: i64 = 41 * 366;

const ALL_HOURS: u64 = (1 << 24) - 1;

struct Field {
    name: &'static str,
    min: u8,
    max: u8,
    /// The names of the values, starting at `min`.
    names: &'static str,
}

const FIELDS: [Field; 5] = [
    Field::new("minute", 0, 59, ""),
    Field::new("hour", 0, 23, ""),
    Field::new("day of the month", 1, 31, ""),
    Field::new(
        "month",
        1,
        12,
        "jan feb mar apr may jun jul aug sep oct nov dec",
    ),
    Field::new("day of the week", 0, 7, "sun mon tue wed thu fri sat"),
];

impl Field {
    const fn new(name: &'static str, min: u8, max: u8, names: &'static str) -> Field {
        Field {
            name,
            min,
            max,
            names,
        }
    }

    /// The values that `text` matches, one bit each.
    fn parse(&self, text: &str) -> Result<u64, ScheduleError> {
        let mut items = text.split(',');
        let bits = items.try_fold(0, |bits, item| Some(bits | self.item(item)?));
        bits.ok_or_else(|| ScheduleError::CronField {
            field: self.name,
            text: text.to_string(),
            min: self.min,
            max: self.max,
        })
    }

    fn item(&self, text: &str) -> Option<u64> {
        let (range, step) = match text.split_once('/') {
            Some((range, step)) => (range, Some(u8::try_from(number(step)?).ok()?)),
            None => (text, None),
        };
        let (first, mut last) = match range.split_once('-') {
            _ if range == "*" => (self.min, self.max),
            Some((first, last)) => (self.value(first)?, self.value(last)?),
            None if step.is_some() => (self.value(range)?, self.max),
            None => (self.value(range)?, self.value(range)?),
        };
        // Sunday is both 0 and 7, so SAT-SUN is a valid range.
        if self.max == 7 && last == 0 && first > 0 {
            last = 7;
        }
        let step = step.unwrap_or(1);
        if first > last || step == 0 || step > self.max + 1 {
            return None;
        }
        let values = (first..=last).step_by(usize::from(step));
        Some(values.fold(0, |bits, value| bits | 1 << value))
    }

    fn value(&self, text: &str) -> Option<u8> {
        let mut names = self.names.split_whitespace().zip(self.min..);
        match names.find(|(name, _)| name.eq_ignore_ascii_case(text)) {
            Some((_, value)) => Some(value),
            None => u8::try_from(number(text)?).ok(),
        }
        .filter(|value| (self.min..=self.max).contains(value))
    }
}

/// A parsed cron expression. Each numeric field is a bit mask with one bit for each value that
/// matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Line {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    either_day: bool,
}

impl Line {
    pub(super) fn parse(text: &str) -> Result<Line, ScheduleError> {
        let expanded = match text {
            "@hourly" => "0 * * * *",
            "@daily" | "@midnight" => "0 0 * * *",
            "@weekly" => "0 0 * * 0",
            "@monthly" => "0 0 1 * *",
            "@yearly" | "@annually" => "0 0 1 1 *",
            text => text,
        };
        let fields: Vec<&str> = expanded.split_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = fields[..] else {
            return Err(ScheduleError::Form(text.to_string()));
        };
        let mut line = Line {
            minutes: FIELDS[0].parse(minutes)?,
            hours: FIELDS[1].parse(hours)?,
            days: FIELDS[2].parse(days)?,
            months: FIELDS[3].parse(months)?,
            weekdays: FIELDS[4].parse(weekdays)?,
            either_day: !days.starts_with('*') && !weekdays.starts_with('*'),
        };
        line.weekdays |= line.weekdays >> 7;
        let mut lengths = (1..)
            .zip([31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31])
            .filter(|(month, _)| has(line.months, *month));
        let has_day = lengths.any(|(_, length)| line.days.trailing_zeros() <= length);
        if !has_day && !line.either_day {
            return Err(ScheduleError::CronNever(text.to_string()));
        }
        Ok(line)
    }

    /// The first due instant at or after `from`.
    pub(super) fn first_from(&self, zone: &Zone, from: i64) -> Option<i64> {
        // Near a clock change, a later local time can be an earlier instant. So search the local
        // times for both UTC offsets, the one before and the one after the change.
        let offsets = |at: i64| (zone.offset(at - CHANGE_MAX), zone.offset(at + CHANGE_MAX));
        let from = from.clamp(0, END);
        let (before, after) = offsets(from);
        let mut local = from + before.min(after);
        let mut best: Option<i64> = None;
        let mut limit = END;
        while let Some(found) = self.first_local(local).filter(|found| *found < limit) {
            let (first, second) = zone.instants(found);
            // When the clock is set back, a local time occurs twice. Only a line that matches every
            // hour also runs at the second occurrence.
            let second = if self.hours == ALL_HOURS {
                second
            } else {
                None
            };
            let at = [Some(first), second].into_iter().flatten();
            if let Some(at) = at.filter(|at| *at >= from).chain(best).min() {
                let (before, after) = offsets(at);
                best = Some(at);
                limit = at + before.max(after);
            }
            local = found + MINUTE;
        }
        best
    }

    /// Returns how many scheduled instants lie in `from..until`, and the last of them. The running
    /// time is proportional to the number of days.
    pub(super) fn count(&self, zone: &Zone, mut from: i64, until: i64) -> (u64, Option<i64>) {
        let mut count = 0;
        let mut last = None;
        while let Some(at) = self.first_from(zone, from).filter(|at| *at < until) {
            let offset = zone.offset(at);
            let midnight = (at + offset).div_euclid(DAY) * DAY - offset;
            let end = midnight + DAY;
            let is_steady =
                zone.offset(at - CHANGE_MAX) == offset && zone.offset(end + CHANGE_MAX) == offset;
            if is_steady && end <= until {
                let hour = (at - midnight) / HOUR;
                let minute = (at - midnight) % HOUR / MINUTE;
                let later_hours = (self.hours >> (hour + 1)).count_ones();
                let this_hour = (self.minutes >> minute).count_ones();
                count += u64::from(later_hours * self.minutes.count_ones() + this_hour);
                let hour = self.hours.ilog2();
                let minute = self.minutes.ilog2();
                last = Some(midnight + i64::from(hour) * HOUR + i64::from(minute) * MINUTE);
                from = end;
            } else {
                (count, last, from) = (count + 1, Some(at), at + 1);
            }
        }
        (count, last)
    }

    /// The first matching local time at or after `from`.
    fn first_local(&self, from: i64) -> Option<i64> {
        let from = (from + MINUTE - 1).div_euclid(MINUTE) * MINUTE;
        let first_day = from.div_euclid(DAY);
        let mut day = first_day;
        while day < first_day + SEARCH_DAYS_MAX && day * DAY < END {
            let midnight = day * DAY;
            let date = civil(midnight).date();
            if !has(self.months, date.month().into()) {
                day += i64::from(date.days_in_month() - date.day()) + 1;
                continue;
            }
            if self.matches_day(date)
                && let Some(time) = self.first_in_day((from - midnight).max(0))
            {
                return Some(midnight + time);
            }
            day += 1;
        }
        None
    }

    fn first_in_day(&self, from: i64) -> Option<i64> {
        let hour = from / HOUR;
        let minute = from % HOUR / MINUTE;
        let in_this_hour = if has(self.hours, hour) {
            first_bit(self.minutes, minute)
        } else {
            None
        };
        match in_this_hour {
            Some(minute) => Some(hour * HOUR + minute * MINUTE),
            None => {
                let hour = first_bit(self.hours, hour + 1)?;
                Some(hour * HOUR + first_bit(self.minutes, 0)? * MINUTE)
            }
        }
    }

    /// Whether the two fields for the day match. The month is not checked.
    fn matches_day(&self, date: Date) -> bool {
        let day = has(self.days, date.day().into());
        let weekday = has(self.weekdays, date.weekday().to_sunday_zero_offset().into());
        if self.either_day {
            day || weekday
        } else {
            day && weekday
        }
    }
}

fn has(bits: u64, value: i64) -> bool {
    bits >> value & 1 == 1
}

/// The lowest value in `bits` that is at least `from`.
fn first_bit(bits: u64, from: i64) -> Option<i64> {
    let rest = bits >> from;
    (rest != 0).then(|| from + i64::from(rest.trailing_zeros()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipping_months_finds_the_same_day_as_visiting_each_day() {
        for text in [
            "0 3 29 2 *",
            "0 3 31 1,12 *",
            "0 3 1 3 mon",
            "0 3 * 2,8 sun",
        ] {
            let line = Line::parse(text).unwrap();
            let matches = |day: &i64| {
                let date = civil(day * DAY).date();
                has(line.months, date.month().into()) && line.matches_day(date)
            };
            for first in (20_000..21_500).step_by(7) {
                let day = (first..first + SEARCH_DAYS_MAX).find(matches).unwrap();
                assert_eq!(line.first_local(first * DAY), Some(day * DAY + 3 * HOUR));
            }
        }
    }
}
