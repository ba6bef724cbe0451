//! Durations, probabilities and ranges of seeds as people write them: `1min30s`, `2.5%`, `1..100`.

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A duration in a scenario.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span(pub Duration);

pub(crate) const UNITS: [(&str, u64); 11] = [
    ("ns", 1),
    ("us", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("secs", 1_000_000_000),
    ("min", 60_000_000_000),
    ("mins", 60_000_000_000),
    ("h", 3_600_000_000_000),
    ("hours", 3_600_000_000_000),
    ("d", 86_400_000_000_000),
    ("days", 86_400_000_000_000),
];

/// A string that is not a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is not a duration: write 500ms, 20s, 1.5s, 3min or 1min30s")]
pub struct InvalidDuration {
    /// The rejected input.
    pub text: String,
}

/// Parses `text` as a sum of numbers with units.
///
/// # Errors
/// If `text` is not a duration. The message has examples of valid ones.
pub fn parse_duration(text: &str) -> Result<Duration, InvalidDuration> {
    let invalid = || InvalidDuration { text: text.into() };
    let mut rest = text.trim();
    let mut nanos: u64 = 0;
    if rest.is_empty() {
        return Err(invalid());
    }
    while !rest.is_empty() {
        let digits = rest
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .ok_or_else(invalid)?;
        let (number, tail) = rest.split_at(digits);
        let letters = tail
            .find(|c: char| !c.is_ascii_alphabetic())
            .unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(letters);
        let (_, scale) = UNITS
            .iter()
            .find(|(name, _)| *name == unit)
            .ok_or_else(invalid)?;
        let amount = decimal(number, *scale).ok_or_else(invalid)?;
        nanos = nanos.checked_add(amount).ok_or_else(invalid)?;
        rest = tail.trim_start();
    }
    Ok(Duration::from_nanos(nanos))
}

/// `number * scale`, exactly, for a number with at most nine decimal places.
fn decimal(number: &str, scale: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if fraction.len() > 9 || (whole.is_empty() && fraction.is_empty()) {
        return None;
    }
    let digits = |text: &str| match text {
        "" => Some(0_u64),
        text => text.parse().ok(),
    };
    let part = u128::from(digits(fraction)?) * u128::from(scale)
        / 10_u128.pow(u32::try_from(fraction.len()).ok()?);
    digits(whole)?
        .checked_mul(scale)?
        .checked_add(u64::try_from(part).ok()?)
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Span, D::Error> {
        let text = String::deserialize(deserializer)?;
        parse_duration(&text).map(Span).map_err(de::Error::custom)
    }
}

/// One duration, or the shortest and the longest one, as in `[5s, 10s]`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpanRange(pub Duration, pub Duration);

impl SpanRange {
    /// Draws a duration in this range.
    pub fn draw(self, rng: &mut tepui_core::rng::Rng) -> Duration {
        rng.between(self.0, self.1)
    }
}

struct SpanRangeVisitor;

impl<'de> Visitor<'de> for SpanRangeVisitor {
    type Value = SpanRange;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration such as 5s, or a range such as [5s, 10s]")
    }
    fn visit_str<E: de::Error>(self, text: &str) -> Result<SpanRange, E> {
        let duration = parse_duration(text).map_err(E::custom)?;
        Ok(SpanRange(duration, duration))
    }
    fn visit_seq<A: de::SeqAccess<'de>>(self, mut seq: A) -> Result<SpanRange, A::Error> {
        let mut next = || seq.next_element::<Span>();
        match (next()?, next()?) {
            (Some(low), Some(high)) if low <= high && next()?.is_none() => {
                Ok(SpanRange(low.0, high.0))
            }
            _ => Err(de::Error::custom(
                "a range has two durations, the shorter one first: [5s, 10s]",
            )),
        }
    }
}

impl<'de> Deserialize<'de> for SpanRange {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SpanRange, D::Error> {
        deserializer.deserialize_any(SpanRangeVisitor)
    }
}

/// Formats a duration briefly, such as `1.5s` or `3min`.
#[must_use]
pub fn show_duration(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    if nanos >= 120_000_000_000 && nanos.is_multiple_of(60_000_000_000) {
        format!("{}min", nanos / 60_000_000_000)
    } else if nanos >= 1_000_000_000 {
        let text = format!("{:.3}", duration.as_secs_f64());
        format!("{}s", text.trim_end_matches('0').trim_end_matches('.'))
    } else if nanos >= 1_000_000 {
        let text = format!("{:.2}", nanos as f64 / 1e6);
        format!("{}ms", text.trim_end_matches('0').trim_end_matches('.'))
    } else {
        format!("{}us", nanos / 1_000)
    }
}

/// A probability.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Chance {
    per_billion: u32,
}

impl Chance {
    /// Never.
    pub const NEVER: Chance = Chance { per_billion: 0 };
    /// Always.
    pub const ALWAYS: Chance = Chance {
        per_billion: 1_000_000_000,
    };

    /// `per_million` out of a million.
    #[must_use]
    pub const fn per_million(per_million: u32) -> Chance {
        assert!(per_million <= 1_000_000, "a probability is at most 1");
        Chance {
            per_billion: per_million * 1_000,
        }
    }

    /// The probability as a number out of a billion.
    #[must_use]
    pub const fn per_billion(self) -> u32 {
        self.per_billion
    }

    fn from_share(share: f64) -> Result<Chance, String> {
        if !(0.0..=1.0).contains(&share) {
            return Err(format!(
                "{share} is not a probability: write 0.01 or 1%, from 0 to 1"
            ));
        }
        Ok(Chance {
            per_billion: (share * 1e9).round() as u32,
        })
    }

    /// Draws a random number, and returns `true` with this probability.
    #[inline]
    pub fn draw(self, rng: &mut tepui_core::rng::Rng) -> bool {
        // With a probability of zero, do not consume a random number, so that later draws are not
        // affected.
        self.per_billion != 0 && rng.below(1_000_000_000) < u64::from(self.per_billion)
    }
}

struct ChanceVisitor;

impl Visitor<'_> for ChanceVisitor {
    type Value = Chance;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a probability such as 0.01 or 1%")
    }
    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Chance, E> {
        Chance::from_share(value).map_err(E::custom)
    }
    fn visit_u64<E: de::Error>(self, value: u64) -> Result<Chance, E> {
        self.visit_f64(value as f64)
    }
    fn visit_i64<E: de::Error>(self, value: i64) -> Result<Chance, E> {
        self.visit_f64(value as f64)
    }
    fn visit_str<E: de::Error>(self, text: &str) -> Result<Chance, E> {
        let number = text
            .trim()
            .strip_suffix('%')
            .and_then(|n| n.trim().parse::<f64>().ok());
        match number {
            Some(percent) => self.visit_f64(percent / 100.0),
            None => Err(E::custom(format!(
                "'{text}' is not a probability: write 0.01 or 1%"
            ))),
        }
    }
}

impl<'de> Deserialize<'de> for Chance {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Chance, D::Error> {
        deserializer.deserialize_any(ChanceVisitor)
    }
}

/// A string that is not a usable range of seeds.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSeeds {
    /// The input does not have the form `A..B`.
    #[error("'{0}' is not a range of seeds: write 1..100")]
    Syntax(String),
    /// The last seed is less than the first.
    #[error("'{0}' has no seed: the last is less than the first")]
    Empty(String),
}

/// Reads a range of seeds. Both ends are included, as in `tepui plan`: `1..100` is a hundred seeds.
///
/// # Errors
/// When the text is not a range, or the range is empty.
pub fn parse_seeds(text: &str) -> Result<RangeInclusive<u64>, InvalidSeeds> {
    let wrong = || InvalidSeeds::Syntax(text.into());
    let (first, last) = text.split_once("..").ok_or_else(wrong)?;
    let first: u64 = first.trim().parse().map_err(|_| wrong())?;
    let last: u64 = last.trim().parse().map_err(|_| wrong())?;
    if first > last {
        return Err(InvalidSeeds::Empty(text.into()));
    }
    Ok(first..=last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_seeds_are_checked() {
        assert_eq!(parse_seeds("1..100"), Ok(1..=100));
        assert_eq!(parse_seeds("5..5"), Ok(5..=5));
        for bad in ["1", "1..", "a..b", "9..1", "-1..3"] {
            assert!(parse_seeds(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn durations_read_as_people_write_them() {
        let cases = [
            ("20s", 20_000_000_000),
            ("500ms", 500_000_000),
            ("1.5s", 1_500_000_000),
            ("1min30s", 90_000_000_000),
            ("3min", 180_000_000_000),
            ("2h", 7_200_000_000_000),
            ("0.000000001s", 1),
        ];
        for (text, nanos) in cases {
            assert_eq!(
                parse_duration(text),
                Ok(Duration::from_nanos(nanos)),
                "{text}"
            );
        }
        for bad in [
            "",
            "20",
            "s",
            "5 parsecs",
            "-1s",
            "1..2s",
            "99999999999d",
            "1.0000000001s",
        ] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn probabilities_are_bounded() {
        assert_eq!(
            serde_json::from_str::<Chance>("0.25")
                .unwrap()
                .per_billion(),
            250_000_000
        );
        assert_eq!(
            serde_json::from_str::<Chance>("\"2.5%\"")
                .unwrap()
                .per_billion(),
            25_000_000
        );
        for bad in ["1.5", "-0.1", "\"often\"", "\"130%\""] {
            assert!(serde_json::from_str::<Chance>(bad).is_err(), "{bad}");
        }
    }
}
