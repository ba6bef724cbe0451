//! Parses and checks amounts that users write, with their units.

/// Splits `$0.096 hourly` into what stands before the number, the number, and its unit.
#[must_use]
pub fn split_unit(text: &str) -> (&str, &str, &str) {
    let start = text.find(|c: char| c.is_ascii_digit() || "+-.".contains(c));
    let (before, rest) = text.split_at(start.unwrap_or(text.len()));
    let is_in_number = |c: char| c.is_ascii_digit() || c.is_whitespace() || "+-.,'".contains(c);
    let (number, unit) = rest.split_at(rest.find(|c| !is_in_number(c)).unwrap_or(rest.len()));
    match rest.trim().parse::<f64>() {
        // The `E` of `1.5E+06` is not a unit.
        Ok(_) => (before.trim(), rest.trim(), ""),
        Err(_) => (before.trim(), number.trim(), unit.trim()),
    }
}

/// The number of MiB in one `unit`. GB is read as GiB, because memory is sold in GiB.
#[must_use]
pub fn mib_in(unit: &str) -> Option<f64> {
    let power = match &*unit.to_ascii_lowercase() {
        "bytes" => -2,
        "k" | "kb" | "ki" | "kib" => -1,
        "m" | "mb" | "mi" | "mib" => 0,
        "g" | "gb" | "gi" | "gib" => 1,
        "t" | "tb" | "ti" | "tib" => 2,
        _ => return None,
    };
    Some(libm::ldexp(1.0, 10 * power))
}

/// The number of thousandths of a cpu in one `unit`.
#[must_use]
pub fn milli_in(unit: &str) -> Option<f64> {
    match unit.to_ascii_lowercase().trim_end_matches('s') {
        "cpu" | "vcpu" | "core" | "vcore" | "thread" => Some(1e3),
        "milli" | "millicore" | "millicpu" => Some(1.0),
        _ => (unit == "m").then_some(1.0),
    }
}

fn parse(text: &str, factor: impl Fn(&str) -> Option<f64>) -> Option<f64> {
    match split_unit(text) {
        ("", number, "") => number.parse().ok(),
        ("", number, unit) => Some(number.parse::<f64>().ok()? * factor(unit)?),
        _ => None,
    }
}

/// Parses an amount into MiB: `2048`, `2048MB`, `2GB`, `1.5 TiB`, `15031208Ki`.
#[must_use]
pub fn parse_mib(text: &str) -> Option<f64> {
    parse(text, mib_in)
}

/// Parses a number of cpus: `1.5`, `3920m`, `4 vCPUs`.
#[must_use]
pub fn parse_cpus(text: &str) -> Option<f64> {
    parse(text, |unit| Some(milli_in(unit)? / 1e3))
}

/// Whether the amount of memory was probably given in GiB instead of MiB: it is below 24 MiB for
/// each cpu. Real values lie between 24 MiB and 24 GiB for each cpu.
#[must_use]
pub fn is_doubtful(cpu_milli: i64, memory_mib: i64) -> bool {
    memory_mib > 0 && memory_mib.saturating_mul(1000) < cpu_milli.saturating_mul(24)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units() {
        let sizes = ["2048", "2048MB", "2GB", "2 gib", "1.5T"].map(parse_mib);
        let expected = [2048.0, 2048.0, 2048.0, 2048.0, 1_572_864.0].map(Some);
        assert_eq!(sizes, expected);
        assert_eq!(["2XB", "GB", "", "2b"].map(parse_mib), [None; 4]);
        assert!(is_doubtful(2_000, 8) && !is_doubtful(100, 16));
    }
}
