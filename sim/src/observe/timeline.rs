//! The readable log of a run.

use super::Tracer;
use crate::time::SimTime;
use std::collections::BTreeMap;
use std::fmt;
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::words::counted;
use tepui_explain::Filter;

/// The maximum number of lines that are kept. Later lines are only counted.
const LINES_MAX: usize = 20_000;

/// The name in the lines about outages.
const OUTAGE: &str = "* outage";

/// One line of the timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The simulated time of the event that this line describes.
    pub at: SimTime,
    /// The name of the node; empty for faults and other actions from outside of the cluster.
    pub who: String,
    /// What happened.
    pub text: String,
}

impl Line {
    /// Whether the line is about a fault or an outage, and not about what a node does.
    #[must_use]
    pub fn is_landmark(&self) -> bool {
        self.who.is_empty() || self.who == OUTAGE
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let who = if self.who.is_empty() {
            "* fault"
        } else {
            &self.who
        };
        write!(f, "{}s  {:<12} {}", self.at, who, self.text)
    }
}

/// The text lines that describe the events of a simulation run, in the order in which they
/// happened.
#[derive(Debug, Default)]
pub struct Timeline {
    enabled: bool,
    chatty: bool,
    lines: Vec<Line>,
    dropped: u64,
    filter: Filter,
    /// The apps in the filter that no line has mentioned so far.
    unnamed: Vec<String>,
    /// The last state that each scheduler received for each task, if the timeline shows that state.
    told: BTreeMap<(String, TaskId), TaskState>,
    /// For each scheduler, the index of the line that summarises its repeated reconciliation
    /// responses, and their count.
    folded: BTreeMap<String, (usize, u64)>,
    /// When the first fault or outage began.
    first_trouble: Option<SimTime>,
    first_operation: Option<SimTime>,
    pub(crate) tracer: Tracer,
}

impl Timeline {
    /// A timeline that keeps the important lines if `enabled`, and all lines if `chatty`.
    #[must_use]
    pub fn new(enabled: bool, chatty: bool) -> Timeline {
        Timeline {
            enabled: enabled || chatty,
            chatty,
            ..Timeline::default()
        }
    }

    /// Whether the timeline records minor events too, and not only the important ones.
    #[inline]
    #[must_use]
    pub fn chatty(&self) -> bool {
        self.chatty
    }

    /// Whether the timeline records lines. Callers check this first, to avoid formatting a line
    /// that would be discarded.
    #[inline]
    #[must_use]
    pub fn enabled(&self) -> bool {
        self.enabled
    }

    /// Keeps only the lines that the filter selects.
    pub(crate) fn set_filter(&mut self, filter: Filter) {
        (self.lines).retain(|line| filter.keeps(line.at.0, &line.who, &line.text));
        self.unnamed.clone_from(&filter.apps);
        self.filter = filter;
    }

    /// The apps in the filter that no line has mentioned, even among the lines that the time and
    /// node filters hide.
    pub(crate) fn unnamed_apps(&self) -> &[String] {
        &self.unnamed
    }

    /// Registers the id of a node, so that a filter for the node's name also selects lines that
    /// mention only its id.
    pub(super) fn alias(&mut self, name: &str, id: &str) {
        if self.filter.nodes.iter().any(|node| node == name) {
            self.filter.nodes.push(id.to_owned());
        }
    }

    /// Records `of` as the state of `task` that the timeline last showed for `who`, or forgets that
    /// state if `of` is `None`. Returns whether `of` repeats the previously recorded state.
    pub(super) fn is_repeated(&mut self, who: &str, task: &TaskId, of: Option<TaskState>) -> bool {
        let key = (who.to_owned(), task.clone());
        let is_full = self.lines.len() >= LINES_MAX || self.told.len() >= LINES_MAX;
        match of {
            Some(state) if !is_full => self.told.insert(key, state) == of,
            _ => self.told.remove(&key).is_some() && of.is_some(),
        }
    }

    /// Counts a repeated reconciliation response. All such responses to one scheduler share a line.
    pub(super) fn fold(&mut self, at: SimTime, who: &str, task: &TaskId) {
        if !self.filter.keeps(at.0, who, task.as_str()) || self.lines.len() == LINES_MAX {
            return;
        }
        let (place, count) = self.folded.entry(who.to_owned()).or_insert_with(|| {
            let who = who.to_owned();
            let text = String::new();
            self.lines.push(Line { at, who, text });
            (self.lines.len() - 1, 0)
        });
        *count += 1;
        let answers = counted(count, "answer");
        let until = at.as_secs_f64();
        self.lines[*place].text =
            format!("reconciliation repeats known states: {answers} until {until:.3}s");
    }

    /// Adds a line about an action from outside of the cluster.
    pub fn push(&mut self, at: SimTime, who: String, text: String) {
        self.tracer.with(|trace| match who.as_str() {
            "" => trace.story.action(at.0, &text),
            who => trace.story.report(at.0, &format!("{who}: {text}")),
        });
        self.keep(at, who, text);
    }

    pub(super) fn push_outage(&mut self, at: SimTime, text: String) {
        self.keep(at, OUTAGE.into(), text);
    }

    /// Called when a fault or an outage begins.
    pub(crate) fn on_trouble(&mut self, at: SimTime) {
        self.first_trouble.get_or_insert(at);
    }

    /// Called when a step of the scenario's `operations` is executed.
    pub(crate) fn on_operation(&mut self, at: SimTime) {
        self.first_operation.get_or_insert(at);
    }

    /// The time of the first fault or outage, or else of the first operation.
    #[must_use]
    pub fn first_incident(&self) -> Option<SimTime> {
        self.first_trouble.or(self.first_operation)
    }

    pub(super) fn keep(&mut self, at: SimTime, who: String, text: String) {
        self.unnamed
            .retain(|app| !Filter::names_app(&who, &text, app));
        if !self.enabled || !self.filter.keeps(at.0, &who, &text) {
            return;
        }
        if self.lines.len() < LINES_MAX {
            self.lines.push(Line { at, who, text });
        } else {
            self.dropped += 1;
        }
    }

    /// The lines that the timeline has stored. Lines that were dropped because there were too many
    /// are not included.
    #[must_use]
    pub fn lines(&self) -> &[Line] {
        &self.lines
    }

    /// How many lines were not kept, because there were too many.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_app_counts_as_named_also_in_a_line_that_is_not_shown() {
        let mut timeline = Timeline::new(true, false);
        timeline.set_filter(Filter {
            apps: vec!["/shop".into(), "/shpo".into()],
            from: Some(1),
            ..Filter::default()
        });
        timeline.keep(SimTime::ZERO, "apps".into(), "launches shop.1".into());
        assert!(timeline.lines().is_empty());
        assert_eq!(timeline.unnamed_apps(), ["/shpo"]);
    }
}
