//! Writes figures for people, and reads them back.

use tepui_render::Cell;

const MILLION: f64 = 1e6;
const BILLION: f64 = 1e9;
const KIB: f64 = 1024.0;

/// A measured value, rounded to three significant digits: `0.864`, `491,000`, `1.21 million`.
pub(crate) fn rounded(value: f64) -> String {
    if value == 0.0 || !value.is_finite() {
        return value.to_string();
    }
    let digits = value.abs().log10().floor() as i32 + 1;
    let step = 10_f64.powi(digits - 3);
    let value = (value / step).round() * step;
    if value >= BILLION {
        return format!("{} billion", rounded(value / BILLION));
    }
    if value >= MILLION {
        return format!("{} million", rounded(value / MILLION));
    }
    let decimals = (3 - digits).max(0) as usize;
    let text = Cell::number(value, decimals).shown();
    if decimals == 0 {
        return text;
    }
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// An exact count: `46,000`, `2 million`, `2,000,001`.
pub(crate) fn count(value: impl TryInto<u64>) -> String {
    let value = value.try_into().unwrap_or(u64::MAX) as f64;
    if value >= MILLION && value % MILLION == 0.0 {
        return rounded(value);
    }
    Cell::number(value, 0).shown()
}

/// A duration that is given in milliseconds: `20.4 ms`, `9.5 s`, `22.2 min`.
pub(crate) fn ms(value: f64) -> String {
    if value < 999.5 {
        format!("{} ms", rounded(value))
    } else if value < 300e3 {
        format!("{} s", rounded(value / 1e3))
    } else {
        format!("{} min", rounded(value / 60e3))
    }
}

/// A duration that is given in seconds.
pub(crate) fn seconds(value: f64) -> String {
    ms(value * 1e3)
}

/// An amount of memory that is given in bytes: `1.8 KiB`, `2.24 GiB`.
pub(crate) fn bytes(mut value: f64) -> String {
    for unit in ["bytes", "KiB", "MiB"] {
        if value < KIB {
            return format!("{} {unit}", rounded(value));
        }
        value /= KIB;
    }
    format!("{} GiB", rounded(value))
}

/// The figure at the start of `text`. Durations are returned in ms, and memory in bytes.
pub(crate) fn parse(text: &str) -> Option<f64> {
    let mut words = text.split(' ');
    let number: f64 = words.next()?.replace(',', "").parse().ok()?;
    let factor = match words.next() {
        Some("s") => 1e3,
        Some("min") => 60e3,
        Some("million") => MILLION,
        Some("billion") => BILLION,
        Some("KiB") => KIB,
        Some("MiB") => KIB.powi(2),
        Some("GiB") => KIB.powi(3),
        _ => 1.0,
    };
    Some(number * factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short_and_counts_are_exact() {
        for (shown, expected) in [
            (rounded(491_482.0), "491,000"),
            (rounded(999_700.0), "1 million"),
            (rounded(0.086_44), "0.0864"),
            (rounded(99.99), "100"),
            (rounded(0.0), "0"),
            (count(2_000_000), "2 million"),
            (count(2_000_001), "2,000,001"),
            (ms(20.0), "20 ms"),
            (ms(999.7), "1 s"),
            (seconds(1_334.0), "22.2 min"),
            (bytes(1_843.0), "1.8 KiB"),
        ] {
            assert_eq!(shown, expected);
        }
    }

    #[test]
    fn figures_with_different_units_can_be_compared() {
        assert_eq!(parse("9.5 s"), Some(9_500.0));
        assert_eq!(parse("20 ms"), Some(20.0));
        assert_eq!(parse("1,290 a second"), Some(1_290.0));
        assert_eq!(parse("2 KiB"), Some(2_048.0));
        assert_eq!(parse("not measured"), None);
    }
}
