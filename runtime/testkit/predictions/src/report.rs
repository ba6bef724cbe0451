//! Writes the counts of correct and incorrect predictions as a Markdown report.

use crate::{OPERATED_EVERY, RUNS, RUNS_DEFAULT, Results, SHARING_EVERY, real};
use std::fmt::Write;

/// Where the changes were carried out to test the predictions about them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// The changes were carried out in the simulator.
    Simulated,
    /// The changes were carried out in a cluster of real processes.
    Real,
}

fn method(setting: Setting) -> String {
    match setting {
        Setting::Simulated => format!(
            "Each seed draws a simulated cluster, its history and a change. The tools predict from \
             the master's export, and then the change is carried out in that cluster. For one seed \
             in {OPERATED_EVERY}, the history and the change come from the simulator's random \
             operator. Of the others, one in {SHARING_EVERY} is filled with batch work.\n\n\
             - `rehearse` is the command with {RUNS} runs. If these go well and the change does \
             not, it gets its default of {RUNS_DEFAULT}. With the random operator, outages during \
             a change are not measured, so it gets `--at-least 0`.\n\
             - `--dry-run` is the function that the master calls for it. It counts where it says \
             anything about room.\n\
             - `plan what-if` is the command, for the changes that lose a host.\n\
             - Simulated masters are nodes of their own. The case cuts their power together with \
             an agent's, and writes that relation into the export. No backup is taken.\n"
        ),
        Setting::Real => format!(
            "Each seed draws a cluster, its history and a change. Real masters, agents, load \
             balancers and a scheduler run that history on loopback addresses. The commands \
             predict from the live cluster, and then the change is carried out. The programs of \
             the tasks record their own readiness, and each domain is requested through the load \
             balancers. A change must be done within {} s.\n\n- `rehearse` makes {} runs.\n\
             - `--dry-run` counts where it gives a verdict about capacity.\n- `plan what-if` is \
             run for the changes that lose a host.\n",
            real::WITHIN.as_secs(),
            real::RUNS
        ),
    }
}

impl Results {
    /// The report as Markdown. `command` is the command that generated it.
    #[must_use]
    pub fn report(&self, setting: Setting, command: &str) -> String {
        let place = match setting {
            Setting::Simulated => "in the simulator",
            Setting::Real => "on real processes",
        };
        let mut text = format!(
            "# Predictions beside what happens {place}\n\n\
             | tool | changes | went wrong | false \"Fits\" | false alarms | no verdict | \
             fitted by preemption | of these, unannounced |\n\
             |---|---:|---:|---:|---:|---:|---:|---:|\n",
        );
        for (tool, score) in &self.scores {
            let tool = tool.name();
            let cases = score.cases;
            let wrong = score.wrong;
            let lists = [&score.false_fits, &score.false_alarms, &score.no_verdict];
            let counts = lists.map(|lines| lines.len().to_string()).join(" | ");
            let preempting = format!("{} | {}", score.preempting, score.unannounced.len());
            let _ = writeln!(
                text,
                "| `{tool}` | {cases} | {wrong} | {counts} | {preempting} |"
            );
        }
        let _ = write!(
            text,
            "\n{}- `--dry-run` and `plan what-if` promise that instances get a place, not that \
             enough serve meanwhile. They are not asked about a change that is refused.\n\
             - A change also goes wrong if, at its end, no master leads or a domain has stopped \
             answering.\n\
             - `risks` is its calculation for a lost host. Each statement about the leader or a \
             domain counts once.\n\
             - No change starts a defective program of which no task has run yet: the tools say \
             that they assume a working one.\n\n\
             | the changes that went wrong had | changes |\n|---|---:|\n",
            method(setting)
        );
        for (feature, count) in &self.wrong_with {
            let _ = writeln!(text, "| {feature} | {count} |");
        }
        let _ = writeln!(text, "\nMade by `{command}`.");
        text
    }
}
