//! Helpers that phrase numbers in sentences for users.

use alloc::format;
use alloc::string::{String, ToString};

/// Formats a count with its noun, as in `1 task` or `3 tasks`. The plural of `thing` must be formed
/// by appending `s`.
pub fn counted(number: &dyn ToString, thing: &str) -> String {
    let ending = by_number(number, "", "s");
    format!("{} {thing}{ending}", number.to_string())
}

/// The form of a word that agrees with a number, such as `is` or `are`.
pub fn by_number<'a>(number: &dyn ToString, one: &'a str, many: &'a str) -> &'a str {
    if number.to_string() == "1" { one } else { many }
}

#[test]
fn only_one_is_singular() {
    let shown = ["0", "1", "1.5", "1,000"].map(|number| counted(&number, "CPU"));
    assert_eq!(shown, ["0 CPUs", "1 CPU", "1.5 CPUs", "1,000 CPUs"]);
}
