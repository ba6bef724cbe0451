//! What all commands share: the search budget, progress output, and the result in all its formats.

use super::outputs::Outputs;
use super::verdict::Verdict;
use crate::report::{Headline, Report, words::count};
use serde_json::{Value, json};
use std::cell::Cell;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tepui_plan::PlanError;
use tepui_plan::budget::{Budget, Watch};
use tepui_plan::input::Ask;
use tepui_render::{plain, say};

/// The result of a command: its exit status, or why it failed.
pub(super) type Done = Result<ExitCode, PlanError>;

/// The interval between progress messages. A command that finishes sooner shows none.
const PROGRESS_EVERY: Duration = Duration::from_secs(2);

/// The value of `--budget`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    Steps(u64),
    Time(Duration),
}

impl FromStr for Limit {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Limit, Self::Err> {
        let seconds = |text: &str| Duration::try_from_secs_f64(text.parse().ok()?).ok();
        let limit = match text.strip_suffix('s') {
            Some(number) => seconds(number).map(Limit::Time),
            None => text.replace([',', '_'], "").parse().ok().map(Limit::Steps),
        };
        limit.ok_or("expected a number of steps, or seconds such as 30s")
    }
}

/// The result of a command. Each output format is a closure, so that only the formats requested on
/// the command line are generated.
pub(super) struct Answer<'a> {
    pub(super) headline: Headline,
    /// Whether all requested tasks fit.
    pub(super) fits: bool,
    /// Returns the name of each input, and a description of its contents.
    pub(super) inputs: &'a dyn Fn() -> Vec<(String, String)>,
    pub(super) report: &'a dyn Fn() -> Report,
    pub(super) json: &'a dyn Fn() -> Vec<Value>,
    /// Prints the details, which appear between the headline and the suggested next steps.
    pub(super) details: &'a dyn Fn(),
}

/// The state of one invocation of a planner command: its work budget, its output options and its
/// progress thread.
pub(super) struct Session<'a> {
    pub(super) ask: Ask<'a>,
    pub(super) budget: Budget,
    /// Receives the progress from threads that cannot share the budget.
    pub(super) watch: Arc<Watch>,
    pub(super) outputs: Outputs,
    /// The thread that shows progress and enforces the time limit. It exits when the sender is
    /// dropped.
    watcher: Cell<Option<(Sender<()>, JoinHandle<()>)>>,
}

impl<'a> Session<'a> {
    pub(super) fn start(ask: Ask<'a>, outputs: Outputs) -> Session<'a> {
        let (budget, time) = match outputs.budget {
            None => (Budget::default(), Duration::MAX),
            Some(Limit::Steps(steps)) => (Budget::of(steps), Duration::MAX),
            Some(Limit::Time(time)) => (Budget::of(u64::MAX), time),
        };
        let watch = Arc::new(Watch::default());
        let budget = budget.observed_by(watch.clone());
        budget.tell("reading");
        let (sender, done) = channel();
        let watched = Arc::clone(&watch);
        let should_continue = move |time| done.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
        let watcher = thread::spawn(move || watch_over(&watched, time, should_continue));
        Session {
            ask,
            budget,
            watch,
            outputs,
            watcher: Cell::new(Some((sender, watcher))),
        }
    }

    fn end_progress(&self) {
        if let Some((sender, watcher)) = self.watcher.take() {
            drop(sender);
            // The thread only panics if standard error is closed. The answer must be printed even
            // then.
            let _ = watcher.join();
        }
    }

    /// Writes and prints the answer, and returns its exit status.
    pub(super) fn answer(&self, answer: Answer<'_>) -> Done {
        let verdict = Verdict::of(answer.fits);
        self.show(answer)?;
        Ok(verdict.status())
    }

    /// Writes and prints the answer.
    pub(super) fn show(&self, mut answer: Answer<'_>) -> Result<(), PlanError> {
        let headline = &mut answer.headline;
        let steps = self.budget.used();
        if self.budget.has_ended() {
            headline.notes.push(format!(
                "this is the best answer after {} steps. --budget {steps} repeats it; more steps, \
                 or --budget 60s, may improve it.",
                count(usize::try_from(steps).unwrap_or(usize::MAX)),
            ));
        } else if matches!(self.outputs.budget, Some(Limit::Time(_))) {
            let note = format!("the search ended in time. --budget {steps} repeats this answer.");
            headline.notes.push(note);
        }
        if self.outputs.are_wanted() {
            self.budget.tell("writing the report");
            (self.outputs).write((answer.inputs)(), headline, answer.report)?;
        }
        self.end_progress();
        if self.outputs.json {
            let mut objects = (answer.json)();
            if let Some(first) = objects.first_mut() {
                first["budget"] = json!({ "steps": steps, "used_up": self.budget.has_ended() });
                add_headline(headline, first);
            }
            objects.iter().for_each(|object| say!("{object}"));
        } else {
            say_text(headline, answer.details);
        }
        Ok(())
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.end_progress();
    }
}

/// Prints the answer and the cluster that it is about, then the details, then what to do next.
fn say_text(headline: &Headline, details: &dyn Fn()) {
    say::sentence(&headline.verdict);
    if !headline.baseline.is_empty() {
        say::sentence(&headline.baseline);
    }
    for note in &headline.notes {
        say::sentence(&format!("Note: {note}"));
    }
    say!("");
    details();
    for step in &headline.next {
        say!("\n{}:\n  {}", plain(&step.what), plain(&step.command));
    }
}

fn add_headline(headline: &Headline, object: &mut Value) {
    let next = headline
        .next
        .iter()
        .map(|step| json!({ "what": step.what, "command": step.command }));
    object["verdict"] = json!(headline.verdict);
    object["baseline"] = json!(headline.baseline);
    object["notes"] = json!(headline.notes);
    object["next"] = next.collect();
}

/// Shows progress, and stops the search after `time`. `should_continue` waits, and returns
/// whether the work is still running.
fn watch_over(watch: &Watch, mut time: Duration, should_continue: impl Fn(Duration) -> bool) {
    let began = Instant::now();
    let on_terminal = std::io::stderr().is_terminal();
    // On a terminal, overwrite the same line. Otherwise, such as in a log file, append a new line
    // each time.
    let (clear, end) = if on_terminal {
        ("\r\x1b[K", "")
    } else {
        ("", "\n")
    };
    while should_continue(PROGRESS_EVERY.min(time.saturating_sub(began.elapsed()))) {
        if began.elapsed() >= time {
            watch.stop();
            time = Duration::MAX;
            continue;
        }
        let seconds = began.elapsed().as_secs();
        let progress = watch.progress();
        eprint!("{clear}tepui plan: {seconds} s: {}{end}", plain(&progress));
    }
    eprint!("{clear}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Step;

    #[test]
    fn json_has_the_words_that_people_read() {
        let headline = Headline {
            verdict: "All of it fits.".to_owned(),
            baseline: "Now: 1 machine, 1 task runs.".to_owned(),
            notes: vec!["t.csv: does not read 'Rules'".to_owned()],
            next: vec![Step::new("See more", "tepui plan fit")],
        };
        let mut object = json!({ "fits": true });
        add_headline(&headline, &mut object);
        let expected = json!({
            "fits": true,
            "verdict": "All of it fits.",
            "baseline": "Now: 1 machine, 1 task runs.",
            "notes": ["t.csv: does not read 'Rules'"],
            "next": [{ "what": "See more", "command": "tepui plan fit" }],
        });
        assert_eq!(object, expected);
    }
}
