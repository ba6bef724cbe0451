//! Timestamps, and their formats in JSON and on pages.

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, date};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use tepui_core::time::Wall;

pub const SECOND: u64 = 1000;
pub const MINUTE: u64 = 60 * SECOND;
pub const HOUR: u64 = 60 * MINUTE;
pub const DAY: u64 = 24 * HOUR;

/// The end of the year 9999, in milliseconds. Later times are clamped to this value for display.
const LAST: u64 = 253_402_300_799_999;

const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// Milliseconds since 1970 in UTC. Written as RFC 3339, as in `2026-12-17T14:06:41.052Z`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment(pub u64);

impl Moment {
    /// The time from `earlier` to this moment, in milliseconds; zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Moment) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    fn civil(self) -> DateTime {
        EPOCH + SignedDuration::from_millis(self.0.min(LAST) as i64)
    }

    /// Formats the time of day, as in `14:06:41`.
    #[must_use]
    pub fn clock(self) -> String {
        format!("{:.0}", self.civil().time())
    }

    /// Formats as `17 Dec 14:06`, omitting today's date and the current year.
    #[must_use]
    pub fn near(self, now: Moment) -> String {
        let at = self.civil();
        let today = now.civil();
        let format = match at.year() == today.year() {
            true if at.date() == today.date() => "%H:%M",
            true => "%-d %b %H:%M",
            false => "%-d %b %Y",
        };
        at.strftime(format).to_string()
    }

    /// Reads RFC 3339 in UTC. Also accepts `2026-12-17T14:06Z` and a bare date.
    #[must_use]
    pub fn parse(text: &str) -> Option<Moment> {
        let (date, clock) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
        let clock = clock.trim_end_matches('Z');
        let mut date = date.splitn(3, '-').map(|part| part.parse::<u64>().ok());
        let year = date.next()??;
        let month = date.next()??;
        let day = date.next()??;
        if !(1970..=9999).contains(&year) || !(1..=12).contains(&month) || !(1..=31).contains(&day)
        {
            return None;
        }
        // A day past the end of its month rolls over into the next month.
        let first = Date::new(year as i16, month as i8, 1).ok()?;
        let first = first.duration_since(EPOCH.date()).as_millis() as u64;
        Some(Moment(first + (day - 1) * DAY + clock_millis(clock)?))
    }
}

/// Parses a time of day, such as `14:06`, `14:06:41` or `14:06:41.052`, into milliseconds since
/// midnight.
#[must_use]
pub fn clock_millis(text: &str) -> Option<u64> {
    let mut parts = text.splitn(3, ':');
    let hour: u64 = parts.next()?.parse().ok()?;
    let minute: u64 = parts.next()?.parse().ok()?;
    let second: f64 = parts.next().unwrap_or("0").parse().ok()?;
    let valid = hour < 24 && minute < 60 && (0.0..60.0).contains(&second);
    valid.then(|| hour * HOUR + minute * MINUTE + (second * 1000.0).round() as u64)
}

impl From<Wall> for Moment {
    /// A time before 1970 becomes the start of that year.
    fn from(wall: Wall) -> Moment {
        Moment(u64::try_from(wall.0).unwrap_or(0))
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.civil();
        let digits = if at.millisecond() > 0 { 3 } else { 0 };
        write!(f, "{at:.digits$}Z")
    }
}

impl Serialize for Moment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Moment {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Moment, D::Error> {
        let text = String::deserialize(deserializer)?;
        Moment::parse(&text).ok_or_else(|| de::Error::custom(format!("not a time: {text:?}")))
    }
}

/// Formats a duration in its largest unit, as in `40 s`, `6 min`, `3 h` or `12 days`.
#[must_use]
pub fn span(millis: u64) -> String {
    match millis {
        0..MINUTE => format!("{} s", millis / SECOND),
        MINUTE..HOUR => format!("{} min", millis / MINUTE),
        // Below two days, hours are clearer than "1 day".
        HOUR..172_800_000 => format!("{} h", millis / HOUR),
        _ => format!("{} days", millis / DAY),
    }
}

/// Parses a duration such as `90s`, `10m`, `10min`, `1h`, `2d` or `1w`.
#[must_use]
pub fn parse_span(text: &str) -> Option<u64> {
    let unit = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
    let amount: f64 = text[..unit].parse().ok()?;
    let millis = match &text[unit..] {
        "ms" => 1,
        "s" | "secs" => SECOND,
        "m" | "min" | "mins" => MINUTE,
        "h" | "hrs" => HOUR,
        "d" | "days" => DAY,
        "w" | "weeks" => 7 * DAY,
        _ => return None,
    };
    Some((amount * millis as f64) as u64)
}

#[cfg(test)]
mod tests;
