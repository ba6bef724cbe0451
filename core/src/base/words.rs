//! Helpers that phrase numbers, times and lists in sentences for users.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;

/// A list in a sentence has at most this many names.
const NAMED_MAX: usize = 5;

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

/// Formats a length of time in one unit, rounded up, as in `17 s` or `3 min`.
#[must_use]
pub fn rounded_up(length: Duration) -> String {
    match length.as_millis().div_ceil(1000) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds.div_ceil(60)),
        seconds @ ..172_800 => format!("{} h", seconds.div_ceil(3_600)),
        seconds => format!("{} days", seconds.div_ceil(86_400)),
    }
}

/// A prefix of `text`, at most `bytes` long.
#[must_use]
pub fn start(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Shortens `text` to at most `bytes`.
pub fn cut(text: &mut String, bytes: usize) {
    text.truncate(start(text, bytes).len());
}

/// Joins the first few names, and counts the rest, as in `a, b, c, d, e and 2 more`.
pub fn some_of<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    let mut names = names.into_iter();
    let first = Vec::from_iter(names.by_ref().take(NAMED_MAX));
    let text = Vec::from_iter(first.iter().map(T::as_ref)).join(", ");
    match names.count() {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}

#[test]
fn times_are_never_understated() {
    let shown = [16_001, 119_000, 121_000, 7_200_001, 172_800_000];
    let shown = shown.map(|millis| rounded_up(Duration::from_millis(millis)));
    assert_eq!(shown, ["17 s", "119 s", "3 min", "3 h", "2 days"]);
}

#[test]
fn only_one_is_singular() {
    let shown = ["0", "1", "1.5", "1,000"].map(|number| counted(&number, "CPU"));
    assert_eq!(shown, ["0 CPUs", "1 CPU", "1.5 CPUs", "1,000 CPUs"]);
}
