//! Lists the kinds of tasks that could use idle resources. An idle resource that none of these
//! kinds can use is stranded.

use super::Fragmented;
use crate::report::words::{count, first_of};
use crate::report::{Columns, Part};
use tepui_plan::cluster::shape_in_words;
use tepui_plan::fit::stranded::Kind;
use tepui_render::Table;

/// The maximum number of task kinds that the report's table shows.
const SHOWN_MAX: usize = 30;

/// The column headers of the table of task kinds on the HTML page. `COLUMNS` has the headers for
/// the CSV file.
const HEADERS: [&str; 4] = [
    "tasks of",
    "each requests",
    "tasks",
    "machines with capacity",
];
pub(super) const COLUMNS: [&str; 4] = ["applications", "shape", "tasks", "machines_with_room"];

/// The maximum number of application names that the report lists for one kind of task.
const NAMED_MAX: usize = 3;

impl Fragmented<'_> {
    pub(super) fn kinds(&self) -> Part {
        let mut text = vec![
            "A resource is stranded if it stays idle on a machine with any mix of these running \
             and arriving tasks. Tasks of one kind request the same resources, and may run on \
             the same machines. Constraints, limits and reservations count."
                .to_owned(),
        ];
        if self.kinds.len() > SHOWN_MAX {
            text.push(format!(
                "The {SHOWN_MAX} most frequent; --csv writes all {}.",
                count(self.kinds.len())
            ));
        }
        Part {
            heading: "The tasks that count".to_owned(),
            text,
            figures: Vec::new(),
            tables: vec![self.table_of_kinds(&HEADERS, SHOWN_MAX)],
        }
    }

    /// Builds a table of the most frequent kinds of tasks, with at most `most` rows.
    pub(super) fn table_of_kinds(&self, headers: &[&str; 4], most: usize) -> Table {
        Columns::of(self.kinds.iter().take(most))
            .with(headers[0], applications)
            .with(headers[1], |kind| shape_in_words(&kind.shape))
            .with(headers[2], |kind| kind.tasks)
            .with(headers[3], |kind| kind.machines)
            .table()
    }
}

/// Lists the names of the applications whose tasks are of this kind, skipping unnamed ones. A long
/// list is shortened with "and N more".
fn applications(kind: &Kind) -> String {
    let names = kind.applications.iter().filter(|name| !name.is_empty());
    first_of(names, NAMED_MAX, |more| {
        format!(" and {} more", count(more))
    })
}
