//! Durations as text, in Mesos' units.

use std::time::Duration;

/// Mesos' units. The largest comes first, because `format` uses the first one that fits.
const UNITS_NANOS: [(&str, f64); 8] = [
    ("weeks", 604_800e9),
    ("days", 86_400e9),
    ("hrs", 3_600e9),
    ("mins", 60e9),
    ("secs", 1e9),
    ("ms", 1e6),
    ("us", 1e3),
    ("ns", 1.0),
];

/// Short names of units, which other programs use. They are tried last: otherwise the `s` of
/// `5ms` would be taken as the unit, and `5m` as the number.
const SHORT_NANOS: [(&str, f64); 5] = [
    ("min", 60e9),
    ("d", 86_400e9),
    ("h", 3_600e9),
    ("m", 60e9),
    ("s", 1e9),
];

/// Why a string is not a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDuration {
    /// The unit is missing or unknown.
    #[error("a duration is a number and one of ns, us, ms, secs, mins, hrs, days, weeks: 15secs")]
    Unit,
    /// The number is negative or malformed.
    #[error("'{0}' is not a number of zero or more")]
    Number(String),
}

/// Parses a duration as Mesos writes it: `15secs`, `1.5mins`, `500ms`; also `15s`, `3m`.
///
/// # Errors
/// If the number or the unit is invalid.
pub fn parse(text: &str) -> Result<Duration, InvalidDuration> {
    let text = text.trim();
    let found = UNITS_NANOS
        .iter()
        .chain(&SHORT_NANOS)
        .find_map(|(unit, nanos)| text.strip_suffix(unit).map(|number| (number, nanos)));
    let Some((number, nanos)) = found else {
        return Err(InvalidDuration::Unit);
    };
    match number.trim().parse::<f64>() {
        Ok(value) if value.is_finite() && value >= 0.0 => {
            let nanos = (value * nanos).min(u64::MAX as f64);
            Ok(Duration::from_nanos(nanos as u64))
        }
        _ => Err(InvalidDuration::Number(number.to_owned())),
    }
}

/// Formats a duration as Mesos does: in the largest unit in which its value is at least 1.
#[must_use]
pub fn format(duration: Duration) -> String {
    let nanos = duration.as_nanos() as f64;
    let unit = UNITS_NANOS.iter().find(|(_, size)| nanos >= *size);
    let (unit, size) = unit.unwrap_or(&("ns", 1.0));
    format!("{}{unit}", nanos / size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_mesos() {
        assert_eq!(parse("15secs"), Ok(Duration::from_secs(15)));
        assert_eq!(parse("1.5mins"), Ok(Duration::from_secs(90)));
        assert_eq!(parse("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse("0ns"), Ok(Duration::ZERO));
        assert_eq!(parse("15s"), Ok(Duration::from_secs(15)));
        assert_eq!(parse("2m"), Ok(Duration::from_secs(120)));
        for bad in ["15", "secs", "-1secs", "NaNsecs", "1 fortnight", ""] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn durations_are_written_as_they_are_read() {
        for text in [
            "15secs", "1.5mins", "10mins", "1days", "2weeks", "0ns", "500ms", "75secs",
        ] {
            let duration = parse(text).unwrap();
            assert_eq!(parse(&format(duration)), Ok(duration), "{text}");
        }
        assert_eq!(format(Duration::from_secs(600)), "10mins");
    }

    #[test]
    fn durations_are_written_in_the_unit_that_mesos_chooses() {
        let of = |millis| format(Duration::from_millis(millis));
        assert_eq!(of(5_000), "5secs");
        assert_eq!(of(900_000), "15mins");
        assert_eq!(of(90_000), "1.5mins");
        assert_eq!(of(500), "500ms");
        assert_eq!(of(0), "0ns");
        assert_eq!(of(604_800_000), "1weeks");
    }
}
