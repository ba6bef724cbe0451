use super::Plain;
use askama::filters::Safe;
use std::fmt;
use tepui_api::model::{AgentState, Amounts, milli};
use tepui_api::text::{self, separated};

/// A whole number with separators, as in `10,000`.
#[must_use]
#[expect(
    clippy::needless_pass_by_value,
    reason = "templates pass numbers and references"
)]
pub fn count(number: impl ToString) -> Safe<String> {
    Safe(separated(&number.to_string()))
}

/// Formats thousandths of a CPU with at most one decimal place, or as many as needed below 1.
#[must_use]
pub fn cpus(milli: impl Plain<i64>) -> Safe<String> {
    Safe(separated(&text::cpus(milli.plain())))
}

/// Formats a count with its noun, as in `1 task`. `thing` is not escaped, so it must not contain
/// markup.
#[must_use]
pub fn counted(number: impl fmt::Display, thing: &'static str) -> Safe<String> {
    Safe(text::counted(number, thing))
}

/// Formats thousandths of a CPU with the unit, as in `1 CPU`.
#[must_use]
pub fn of_cpus(milli: impl Plain<i64>) -> Safe<String> {
    Safe(text::of_cpus(milli.plain()))
}

/// Formats an amount given in thousandths of a MiB, in the unit that needs the fewest digits, as in
/// `1.5 GiB`.
#[must_use]
pub fn mib(milli: impl Plain<i64>) -> Safe<String> {
    unbroken(&text::mib(milli.plain()))
}

/// Formats `part` as a percentage of `total`, as in `61 %`.
#[must_use]
pub fn percent(part: impl Plain<i64>, total: impl Plain<i64>) -> Safe<String> {
    let share = text::percent(part.plain() as f64, total.plain() as f64);
    unbroken(&share.replace('<', "&lt; "))
}

/// Prevents a line break between a number and its unit.
fn unbroken(amount: &str) -> Safe<String> {
    Safe(text::unbroken(amount))
}

/// Formats an amount given in MiB, in the unit that needs the fewest digits.
#[must_use]
pub fn units(mib: impl Plain<f64>) -> Safe<String> {
    self::mib(milli(mib.plain()))
}

/// A size in bytes, as in `3.4 GiB`.
#[must_use]
pub fn bytes(size: impl Plain<u64>) -> Safe<String> {
    unbroken(&text::bytes(size.plain()))
}

/// Formats a fraction from 0 to 1 as a percentage, as in `12 %`.
#[must_use]
pub fn share(share: impl Plain<f64>) -> Safe<String> {
    percent((share.plain() * 1e6) as i64, 1_000_000)
}

/// The CSS class of an agent's cell in the cluster map. It shows the agent's state, or how full the
/// agent is.
#[must_use]
pub fn cell(state: &AgentState, given: &Amounts, total: &Amounts) -> &'static str {
    match state {
        AgentState::InUse => {
            let fills = ["f1", "f2", "f3", "f4", "f5"];
            fills[(given.share(total) * 5.0).clamp(0.0, 4.0) as usize]
        }
        state => state.family().class(),
    }
}

/// A stacked bar. Widths are SVG attributes, because the Content Security Policy forbids inline
/// styles.
#[derive(Clone, Debug)]
pub struct Bar {
    parts: Vec<(&'static str, f64)>,
}

/// Draws a stacked bar whose full width is `total`. Each part is a CSS class and an amount.
#[must_use]
pub fn bar(total: impl Plain<i64>, parts: &[(&'static str, i64)]) -> Safe<Bar> {
    let total = total.plain();
    let sum = parts.iter().map(|(_, part)| (*part).max(0)).sum::<i64>();
    let total = total.max(sum).max(1) as f64;
    let parts = parts
        .iter()
        .map(|(class, part)| (*class, (*part).max(0) as f64 * 100.0 / total));
    Safe(Bar {
        parts: parts.collect(),
    })
}

impl fmt::Display for Bar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"<svg class="bar" viewBox="0 0 100 1" preserveAspectRatio="none" "#)?;
        f.write_str(r#"aria-hidden="true"><rect class="b-rest" width="100" height="1"/>"#)?;
        let mut x: f64 = 0.0;
        for (class, width) in &self.parts {
            if *width > 0.0 {
                // Keep even a tiny part visible.
                let width = width.max(0.5);
                let x_shown = x.min(100.0 - width);
                write!(
                    f,
                    r#"<rect class="b-{class}" x="{x_shown:.2}" width="{width:.2}" height="1"/>"#
                )?;
            }
            x += width;
        }
        f.write_str("</svg>")
    }
}
