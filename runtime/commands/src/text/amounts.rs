//! Formats resource amounts compactly, for table columns.

use tepui_api::text;

/// A whole number with separators, as in `99,812`.
pub fn count(number: u64) -> String {
    text::separated(&number.to_string())
}

/// Formats a count with its noun: `1 task`, `3 tasks`. `things` is the plural, ending in `s`.
pub fn counted(number: usize, things: &str) -> String {
    text::counted(number, things.trim_suffix('s'))
}

/// Formats an amount given in thousandths of a MiB, in the unit that needs the fewest digits, as in
/// `1.5G`.
pub fn mib(milli: i64) -> String {
    match milli {
        ..=0 => "0".to_string(),
        _ => short(&text::mib(milli)),
    }
}

/// A size in bytes, as in `3.4G`.
pub fn bytes(size: u64) -> String {
    short(&text::bytes(size))
}

/// Abbreviates a size, such as `1.5 GiB` to `1.5G`.
fn short(size: &str) -> String {
    size.replace([' ', 'i', 'B'], "")
}
