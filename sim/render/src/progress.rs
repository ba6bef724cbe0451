//! Progress bars for long runs.

use indicatif::{ProgressBar, ProgressStyle};
use std::io::IsTerminal;

/// A progress bar on standard error. It is hidden if standard error is not a terminal. `what` is
/// the label of the bar, and `units` is the plural of what `count` counts.
#[must_use]
pub fn bar(what: &str, count: u64, units: &str) -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new(count);
    let template =
        format!("{{msg}} [{{bar:40}}] {{pos}}/{{len}} {units}, {{per_sec}}, {{eta}} left");
    if let Ok(style) = ProgressStyle::with_template(&template) {
        bar.set_style(style.progress_chars("=> "));
    }
    bar.set_message(what.to_owned());
    bar
}
