//! Reads the columns of a trace that say when each task arrives, and how long it runs.

use super::grid::Row;
use super::table::{Kept, Table};
use crate::PlanError;
use crate::input::given::Lifetime;
use crate::input::texts::AMOUNT_MAX;

/// The further columns of a list of tasks that are read if [`super::Mapping::reads_times`] is set.
pub(super) const TRACE_COLUMNS: [(&str, Kept); 4] = [
    ("creation_time", Kept::Optional),
    ("scheduled_time", Kept::Optional),
    ("deletion_time", Kept::Optional),
    ("qos", Kept::Optional),
];

impl Table {
    /// The index of a standard column among the requested ones, if the file has that column.
    fn column(&self, usual: &str) -> Option<usize> {
        let column = self.usual.iter().position(|name| *name == usual)?;
        self.places[column].map(|_| column)
    }

    fn seconds(&self, row: &Row, usual: &str) -> Result<Option<i64>, PlanError> {
        match self.column(usual) {
            Some(column) if !self.text(row, column).is_empty() => {
                self.amount(row, column, AMOUNT_MAX).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// The task's class of service; empty if the list has none.
    pub(super) fn qos<'a>(&self, row: &'a Row) -> &'a str {
        self.column("qos")
            .map_or("", |column| self.text(row, column))
    }

    /// Whether the trace shows that a task never started, so that its run time is unknown.
    pub(super) fn never_ran(&self, row: &Row) -> bool {
        self.column("scheduled_time")
            .is_some_and(|column| self.text(row, column).is_empty())
    }

    /// Returns `None` for a task without times.
    pub(super) fn lifetime(&self, row: &Row) -> Result<Option<Lifetime>, PlanError> {
        let created = self.seconds(row, "creation_time")?;
        let scheduled = self.seconds(row, "scheduled_time")?;
        let deleted = self.seconds(row, "deletion_time")?;
        let Some(arrives_s) = created.or(scheduled) else {
            if deleted.is_some() {
                return Err(self.wrong(row, "it has a deletion_time, but no creation_time"));
            }
            return Ok(None);
        };
        let started = scheduled.unwrap_or(arrives_s);
        if let Some(deleted) = deleted
            && deleted < started
        {
            let text = format!("it ends at {deleted}, before it starts at {started}");
            return Err(self.wrong(row, text));
        }
        Ok(Some(Lifetime {
            arrives_s,
            runs_s: deleted.map(|deleted| deleted - started),
        }))
    }
}
