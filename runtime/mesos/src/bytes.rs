//! Parses and formats sizes in bytes, with the units that Mesos uses.

/// Mesos' units. The largest comes first, because `format` uses the first one that fits.
const UNITS: [(&str, u64); 5] = [
    ("TB", 1 << 40),
    ("GB", 1 << 30),
    ("MB", 1 << 20),
    ("KB", 1 << 10),
    ("B", 1),
];

/// A string is not a size, or the size does not fit in 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a size is a whole number and one of B, KB, MB, GB, TB, for example 2GB")]
pub struct InvalidSize;

/// Parses a size as Mesos writes it: `2GB`, `512MB`.
///
/// # Errors
/// If the number or the unit is invalid.
pub fn parse(text: &str) -> Result<u64, InvalidSize> {
    let upper = text.trim().to_ascii_uppercase();
    let found = UNITS.iter().find_map(|(unit, size)| {
        let number: u64 = upper.strip_suffix(unit)?.trim().parse().ok()?;
        number.checked_mul(*size)
    });
    found.ok_or(InvalidSize)
}

/// Writes a size as Mesos does: in the largest unit in which it is a whole number.
#[must_use]
pub fn format(bytes: u64) -> String {
    let fitting = UNITS
        .iter()
        .find(|(_, size)| bytes >= *size && bytes.is_multiple_of(*size));
    let (unit, size) = fitting.unwrap_or(&("B", 1));
    format!("{}{unit}", bytes / size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_those_of_mesos() {
        for (text, bytes) in [
            ("2GB", 2 << 30),
            ("0B", 0),
            ("1536KB", 1536 << 10),
            ("7B", 7),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
            assert_eq!(format(bytes), text);
        }
        assert_eq!(parse("10mb"), Ok(10 << 20));
        for bad in ["2", "GB", "1.5GB", "-1B", "99999999999TB", "2GiB"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
