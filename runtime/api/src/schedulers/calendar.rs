//! Builds the calendar that shows when jobs have run and when they will run.

use super::protocol::Question;
use super::report::report;
use super::{Connection, Run, Scheduler, Stop, counted};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The number of time slots into which the calendar is divided for drawing. Runs in the same slot
/// share one mark.
pub const SLOTS: u64 = 336;

report! {
    /// The jobs that have runs in a given period.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Calendar {
        pub scheduler: Scheduler,
        pub from: Moment,
        pub to: Moment,
        pub jobs: Vec<CalendarRow> => "jobs",
        /// Whether more jobs have runs in this period than are listed.
        pub more: bool => "more",
    }
}

report! {
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct CalendarRow {
        pub name: String => "name",
        /// The scheduled times that are still to come.
        pub due: Vec<Moment> => "due",
        /// Whether the job has more scheduled times than `due` lists.
        pub more: bool => "more",
        /// The active runs.
        pub runs: Vec<Run> => "runs",
        pub results: Vec<Run> => "results",
    }
}

impl CalendarRow {
    /// The times at which marks of one kind are drawn. `kind` is `due` for scheduled times, `open`
    /// for active runs, or the outcome of finished runs.
    fn times(&self, kind: &str) -> Vec<Moment> {
        let results = self.results.iter().filter(|run| run.status == kind);
        match kind {
            "due" => self.due.clone(),
            "open" => self.runs.iter().map(|run| run.due).collect(),
            _ => results.map(|run| run.due).collect(),
        }
    }

    /// A text description of the row's marks.
    #[must_use]
    pub fn summary(&self) -> String {
        let kinds = ["failed", "missed", "skipped", "succeeded", "open"].into_iter();
        let counts = kinds
            .map(|kind| (self.times(kind).len(), kind))
            .filter(|(count, _)| *count > 0);
        let mut parts: Vec<_> = counts.map(|(n, kind)| format!("{n} {kind}")).collect();
        if !self.due.is_empty() {
            let over = if self.more { "over " } else { "" };
            let runs = counted(self.due.len(), "run");
            parts.push(format!("{over}{runs} to come"));
        }
        parts.join(", ")
    }
}

impl Calendar {
    /// The maximum number of jobs in a calendar.
    pub const JOBS_MAX: usize = 100;

    /// The position of a moment, from 0 to [`SLOTS`].
    pub fn slot(&self, at: Moment) -> u64 {
        (at.since(self.from).saturating_mul(SLOTS) / self.to.since(self.from).max(1)).min(SLOTS)
    }

    /// The data of an SVG path with a stroke for each time of one kind. Kinds differ in height as
    /// well as in colour.
    pub fn marks(&self, row: &CalendarRow, kind: &str) -> String {
        let (top, height) = match kind {
            "failed" => (0, 20),
            "missed" | "skipped" => (0, 8),
            "succeeded" => (12, 8),
            _ => (4, 12),
        };
        let times = row.times(kind).into_iter();
        let slots: BTreeSet<u64> = times.map(|at| self.slot(at)).collect();
        let strokes = slots.iter().map(|slot| format!("M{slot} {top}v{height}"));
        let mut path: String = strokes.collect();
        if kind == "due"
            && row.more
            && let Some(last) = slots.last()
        {
            path.push_str(&format!("M{last} 10H{SLOTS}"));
        }
        path
    }
}

/// Asks for the runs in a period.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ShowCalendar {
    pub from: Moment,
    pub to: Moment,
}

impl Question for ShowCalendar {
    const NAME: &'static str = "calendar";
    type Answer = Calendar;
}

pub(crate) fn calendar(
    to: &mut Connection<'_>,
    from: Moment,
    end: Moment,
) -> Result<Calendar, Stop> {
    let mut read = to.query(&ShowCalendar { from, to: end })?;
    read.jobs.truncate(Calendar::JOBS_MAX);
    Ok(Calendar {
        scheduler: to.scheduler().clone(),
        from,
        to: end,
        ..read
    })
}
