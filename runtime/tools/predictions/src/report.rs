//! Writes the counts as Markdown.

use crate::{RUNS, RUNS_DEFAULT, Results};
use std::fmt::Write;

impl Results {
    /// The report. `command` is the one that has made it.
    #[must_use]
    pub fn report(&self, command: &str) -> String {
        let mut text = String::from(
            "# Predictions beside what happens\n\n\
             | tool | changes | went wrong | false \"Fits\" | false alarms | no verdict |\n\
             |---|---:|---:|---:|---:|---:|\n",
        );
        for (tool, score) in &self.scores {
            let (cases, wrong) = (score.cases, score.wrong);
            let lists = [&score.false_fits, &score.false_alarms, &score.no_verdict];
            let counts = lists.map(|lines| lines.len().to_string()).join(" | ");
            let _ = writeln!(text, "| {tool} | {cases} | {wrong} | {counts} |");
        }
        let _ = write!(
            text,
            "\nEach seed draws a simulated cluster, its history and a change. The tools predict \
             from the master's export, and then the change is carried out in that cluster. No \
             real process runs.\n\n\
             - `rehearse` is the command with {RUNS} runs. If these go well and the change does \
             not, it gets its default of {RUNS_DEFAULT}.\n\
             - `previews` is the calculation behind `--dry-run` and the reserve of `tepui \
             status`, without these commands.\n\
             - `plan what-if` is the command, for the changes that lose a host.\n\
             - The last two promise only room. They are not asked if checks fail, or if an open \
             deployment or a maintenance refuses the change.\n\n\
             | the changes that went wrong had | changes |\n|---|---:|\n"
        );
        for (feature, count) in &self.wrong_with {
            let _ = writeln!(text, "| {feature} | {count} |");
        }
        let _ = writeln!(text, "\nMade by `{command}`.");
        text
    }
}
