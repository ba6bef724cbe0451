//! The additional time formats that Chronos accepts through Joda-Time: numbers without leading
//! zeros, dates without a day, days of the year, week dates, and times without a date.

use super::iso::{Start, number, scaled};
use super::zone::{HOUR, MINUTE, local_of};
use alloc::vec::Vec;
use jiff::civil::{Date, ISOWeekDate, Time, Weekday};

pub(super) fn start(text: &str) -> Option<Start> {
    let text = text.to_ascii_uppercase();
    let (day, time) = text.split_once('T').unwrap_or((&text, ""));
    let (clock, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let day = if day.is_empty() && !clock.is_empty() {
        date("1970")?
    } else {
        date(day)?
    };
    Some(Start {
        local: local_of(day.to_datetime(Time::midnight()))? + since_midnight(clock)?,
        offset: match zone {
            "" => None,
            "Z" => Some(0),
            _ => Some(offset(zone)?),
        },
    })
}

fn date(text: &str) -> Option<Date> {
    let parts: Vec<&str> = text.split('-').collect();
    // Require four digits for the year. A shorter first part is probably the day or the month of
    // another date format.
    if parts[0].len() != 4 {
        return None;
    }
    let year = i16::try_from(number(parts[0])?).ok()?;
    let small = |index: usize, skipped: usize| match parts.get(index) {
        Some(part) => i8::try_from(number(&part[skipped..])?).ok(),
        None => Some(1),
    };
    match parts[1..] {
        [week] | [week, _] if week.starts_with('W') => {
            let day = Weekday::from_monday_one_offset(small(2, 0)?).ok()?;
            Some(ISOWeekDate::new(year, small(1, 1)?, day).ok()?.date())
        }
        [day] if day.len() == 3 => {
            let day = i16::try_from(number(day)?).ok()?;
            Date::new(year, 1, 1)
                .ok()?
                .with()
                .day_of_year(day)
                .build()
                .ok()
        }
        [] | [_] | [_, _] => Date::new(year, small(1, 0)?, small(2, 0)?).ok(),
        _ => None,
    }
}

/// Parses a time of day, `H[:M[:S]]`, into milliseconds since midnight. The last part may have a
/// fraction.
fn since_midnight(text: &str) -> Option<i64> {
    if text.is_empty() {
        return Some(0);
    }
    let parts: Vec<&str> = text.split(':').collect();
    let units = [(HOUR, 24), (MINUTE, 60), (1000, 60)];
    let mut millis = 0;
    for (index, part) in parts.iter().enumerate() {
        let (unit, count) = *units.get(index)?;
        let part = if index + 1 == parts.len() {
            scaled(part, unit)?
        } else {
            number(part)?.checked_mul(unit)?
        };
        millis += Some(part).filter(|part| *part < unit * count)?;
    }
    Some(millis)
}

/// Parses a UTC offset of the form `+HH`, `+HH:MM` or `+HHMM`, or the same with `-`. Returns it in
/// milliseconds.
fn offset(text: &str) -> Option<i64> {
    let (sign, rest) = text.split_at_checked(1)?;
    let (hours, rest) = rest.split_at_checked(2)?;
    let minutes = match rest.trim_prefix(':') {
        "" => 0,
        minutes => number(minutes).filter(|number| minutes.len() == 2 && *number < 60)?,
    };
    let millis = number(hours).filter(|hours| *hours < 24)? * HOUR + minutes * MINUTE;
    match sign {
        "+" => Some(millis),
        "-" => Some(-millis),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::{format_utc, parse_time};

    #[test]
    fn the_forms_of_joda_time_are_read() {
        for (text, utc) in [
            ("2026-3-8T2:5:7Z", "2026-03-08T02:05:07"),
            ("2026-3-08t2:00+0130", "2026-03-08T00:30:00"),
            ("2026-03-8T20-05", "2026-03-09T01:00:00"),
            ("2026-03-08T10.5Z", "2026-03-08T10:30:00"),
            ("2026-03-08TZ", "2026-03-08T00:00:00"),
            ("2026-03", "2026-03-01T00:00:00"),
            ("2026", "2026-01-01T00:00:00"),
            ("2026-060T01:00Z", "2026-03-01T01:00:00"),
            ("2026-W02-3T01:00Z", "2026-01-07T01:00:00"),
            ("T10:00:00Z", "1970-01-01T10:00:00"),
        ] {
            let read = format_utc(parse_time(text).unwrap());
            assert!(read.starts_with(utc), "{text}: {read}");
        }
        for text in [
            "",
            "T",
            "26-3-8",
            "2026-2-30",
            "2026-366",
            "2026-W54",
            "2026-1-1T24:00",
            "2026-1-1T1:2:3:4",
            "2026-1-1T1.5:2",
            "2026-1-1T1Z0",
            "2026-1-1T1+1",
            "2026-1-1-1",
        ] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }
}
