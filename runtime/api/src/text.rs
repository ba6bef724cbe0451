//! Text formatting shared by the web UI and the command line.

pub use tepui_render::{is_plain, plain, symbol};

use crate::model::Amounts;
use tepui_formats::short::quoted;

/// Formats a `tepui` command that can be pasted into a shell. Words that contain spaces or shell
/// metacharacters are quoted.
pub fn command(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut line = String::from("tepui");
    for word in words {
        line.push(' ');
        line.push_str(&quoted(word.as_ref()));
    }
    line
}

/// Adds separators to the whole part of a number, as in `10,000.5`.
#[must_use]
pub fn separated(number: &str) -> String {
    let start = usize::from(number.starts_with('-'));
    let end = number.find('.').unwrap_or(number.len());
    let mut out = String::with_capacity(number.len() * 4 / 3);
    for (at, digit) in number.char_indices() {
        if start < at && at < end && (end - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats a count with its noun: `1 task`, `1,000 tasks`. The plural is formed by appending `s` to
/// `thing`.
#[must_use]
pub fn counted(number: impl std::fmt::Display, thing: &str) -> String {
    let number = separated(&number.to_string());
    format!("{number} {thing}{}", if number == "1" { "" } else { "s" })
}

/// Returns the first line of `text`, truncated to about `bytes`. It is cut between words if
/// possible, because half a flag or path would mislead.
#[must_use]
pub fn shortened(text: &str, bytes: usize) -> String {
    let line = text
        .trim_start()
        .lines()
        .next()
        .unwrap_or_default()
        .trim_end();
    if line.len() <= bytes {
        return line.to_string();
    }
    let start = crate::query::start(line, bytes);
    let space = start.rfind(' ').filter(|at| *at > bytes / 2);
    format!("{}\u{2026}", &start[..space.unwrap_or(start.len())])
}

/// Appends a full stop to `text`, unless it already ends with sentence punctuation.
#[must_use]
pub fn ended(text: &str) -> String {
    let text = text.trim_end_matches([' ', ':', '\n']);
    let stop = if text.ends_with(['.', '!', '?', '\u{2026}']) {
        ""
    } else {
        "."
    };
    format!("{text}{stop}")
}

/// Formats an amount given in thousandths of a CPU. Amounts of 1 CPU or more get at most one
/// decimal place, and smaller ones as many as they need.
#[must_use]
pub fn cpus(milli: i64) -> String {
    let sign = if milli < 0 { "-" } else { "" };
    let milli = milli.unsigned_abs();
    let decimals = match milli {
        ..1_000 => format!("{:03}", milli % 1000),
        1_000..100_000 => format!("{}", milli % 1000 / 100),
        _ => String::new(),
    };
    let decimals = decimals.trim_end_matches('0');
    let point = if decimals.is_empty() { "" } else { "." };
    format!("{sign}{}{point}{decimals}", milli / 1000)
}

/// Formats thousandths of a CPU with the unit, as in `1 CPU`.
#[must_use]
pub fn of_cpus(milli: i64) -> String {
    counted(cpus(milli), "CPU")
}

/// Prevents a line break between a number and its unit.
#[must_use]
pub fn unbroken(amount: &str) -> String {
    amount.replace(' ', "\u{a0}")
}

/// Formats an amount given in thousandths of a MiB, in the unit that needs the fewest digits, as in
/// `1.5 GiB`.
#[must_use]
pub fn mib(milli: i64) -> String {
    let mut amount = milli.max(0) as f64 / 1000.0;
    let mut unit = "MiB";
    for larger in ["GiB", "TiB", "PiB"] {
        if amount < 1024.0 {
            break;
        }
        amount /= 1024.0;
        unit = larger;
    }
    let decimals = usize::from(amount < 100.0 && (amount * 10.0).round() % 10.0 != 0.0);
    format!("{amount:.decimals$} {unit}")
}

/// A size in bytes, as in `3.4 GiB`.
#[must_use]
pub fn bytes(size: u64) -> String {
    match size {
        ..1024 => format!("{size} B"),
        1024..1_048_576 => format!("{} KiB", size / 1024),
        _ => mib(i64::try_from(size / 1024 * 1000 / 1024).unwrap_or(i64::MAX)),
    }
}

/// All amounts that are not zero, as in `1 CPU, 512 MiB`.
#[must_use]
pub fn resources(amounts: &Amounts) -> String {
    let mut parts = Vec::new();
    if amounts.cpus != 0 {
        parts.push(counted(cpus(amounts.cpus), "CPU"));
    }
    if amounts.gpus != 0 {
        parts.push(counted(cpus(amounts.gpus), "GPU"));
    }
    if amounts.mem > 0 {
        parts.push(mib(amounts.mem));
    }
    if amounts.disk > 0 {
        parts.push(format!("{} of disk", mib(amounts.disk)));
    }
    if parts.is_empty() {
        return "nothing".to_string();
    }
    parts.join(", ")
}

/// Formats a percentage, as in `61 %`. Rounding never gives 0 or 100 unless that is exact.
#[must_use]
pub fn percent(part: f64, total: f64) -> String {
    let share = part * 100.0 / total;
    match share {
        _ if total <= 0.0 || !share.is_finite() => "-".to_string(),
        ..=0.0 => "0 %".to_string(),
        ..1.0 => "<1 %".to_string(),
        _ if part < total => format!("{:.0} %", share.min(99.0)),
        _ => format!("{share:.0} %"),
    }
}

#[test]
fn sentences_have_whole_words_and_one_stop() {
    assert_eq!(
        shortened("start it with --mesos_user\nmore", 20),
        "start it with\u{2026}"
    );
    assert_eq!(shortened("short\nmore", 20), "short");
    assert_eq!(shortened("ééééé", 5), "éé\u{2026}");
    assert_eq!(["no!", "no.", "no: "].map(ended), ["no!", "no.", "no."]);
    assert_eq!(
        [1, 1000].map(|n| counted(n, "CPU")),
        ["1 CPU", "1,000 CPUs"]
    );
}
