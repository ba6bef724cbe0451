//! The latest result for each planted bug, and the report on them.

use super::{Mutant, PATCHES};
use crate::commands::{Error, SIMULATED};
use crate::release::is_of_this_release;
use crate::setup::git;
use crate::units::count;
use crate::{Report, Setup, csv};
use std::collections::BTreeMap;
use std::path::Path;
use tepui_render::{Cell, Table};

/// The stem of the data file, which also keeps the results between runs.
const DATA: &str = "mutants";

const FOUND: &str = "found";
const MISSED: &str = "missed";

/// The parts of Tepui, each with the start of its files' paths. The first match counts.
const AREAS: [(&str, &str); 7] = [
    ("core/master/src/log/", "the masters' log"),
    ("core/master/src/", "the master"),
    ("core/src/allocator/", "the master"),
    ("core/src/agent/", "the agent"),
    ("core/apps/", "the app scheduler"),
    ("core/jobs/", "jobs and the queue"),
    ("", "other parts"),
];

/// The latest result for one bug.
pub(super) struct Row {
    /// Whether every search found the bug.
    pub is_found: bool,
    /// The median number of seeds until the bug was found.
    pub median: Option<u64>,
    pub range: String,
    /// The invariants that were violated.
    pub by: String,
    pub commit: String,
    pub shrunk_lines: Option<usize>,
}

/// The results by the names of the bugs.
pub(super) type Rows = BTreeMap<String, Row>;

impl Row {
    /// Whether the bug was searched for this release, with its current patch and scenario.
    pub(super) fn is_current(&self, mutant: &Mutant) -> bool {
        let patch = format!("{PATCHES}/{}.patch", mutant.name);
        let differs = [
            "diff",
            "--quiet",
            &self.commit,
            "--",
            &patch,
            &mutant.scenario,
        ];
        is_of_this_release(&self.commit) && git(&differs).is_some()
    }
}

pub(super) fn read(out: &Path) -> Rows {
    let mut rows = Rows::new();
    for record in csv::read(&out.join(format!("{DATA}.csv"))) {
        let cell = |column: &str| record.get(column).cloned().unwrap_or_default();
        let result = cell("result");
        if result != FOUND && result != MISSED {
            continue;
        }
        let row = Row {
            is_found: result == FOUND,
            median: cell("seeds").parse().ok(),
            range: cell("range"),
            by: cell("found by"),
            commit: cell("commit"),
            shrunk_lines: cell("lines when shrunk").parse().ok(),
        };
        rows.insert(cell("patch"), row);
    }
    rows
}

/// Writes the report. The results of bugs that are not in `all` are dropped.
pub(super) fn write(all: &[Mutant], rows: &Rows, setup: &Setup) -> Result<(), Error> {
    let results = Vec::from_iter(all.iter().filter_map(|mutant| rows.get(&mutant.name)));
    let found = results.iter().filter(|row| row.is_found).count();
    let mut result = format!("The simulator found {found} of {} planted bugs.", all.len());
    if found < all.len() {
        let missed = results.len() - found;
        let not_run = all.len() - results.len();
        result += &format!(" It missed {missed}, and {not_run} have not been run.");
    }
    let mut report = Report::new("Planted bugs", SIMULATED);
    report.build("any: a seed gives the same run in every build");
    report.result(result);
    report.table(summary(all, rows));
    report.method(
        "Each bug is a patch in `sim/mutants`, and names a scenario. A search runs that scenario \
         with one seed after another, with only this bug active, until a check fails that passes \
         without the bug. A patch whose name starts with `cure` removes the protection that its \
         scenario was written for. Names such as `MESOS-947` are other projects' tickets about a \
         similar bug. Each result holds for the commit in its row.",
    );
    report.data(DATA, data(all, rows));
    report.write(setup, "mutants")
}

fn summary(all: &[Mutant], rows: &Rows) -> Table {
    let area_of = |mutant: &Mutant| {
        let file = mutant.files.first().map_or("", String::as_str);
        let found = AREAS.iter().find(|(start, _)| file.starts_with(start));
        found.expect("the last area matches every path").1
    };
    let mut areas = AREAS.map(|(_, area)| area).to_vec();
    areas.dedup();
    let mut table = Table::new(&["bugs in", "found", "median seeds needed", "most"]);
    for area in areas {
        let bugs = Vec::from_iter(all.iter().filter(|mutant| area_of(mutant) == area));
        let results = bugs.iter().filter_map(|mutant| rows.get(&mutant.name));
        let found = results.filter(|row| row.is_found);
        let mut seeds = Vec::from_iter(found.filter_map(|row| row.median));
        seeds.sort_unstable();
        let shown = |seeds: Option<&u64>| seeds.map_or_else(String::new, |seeds| count(*seeds));
        table.row([
            area.to_owned(),
            format!("{} of {}", seeds.len(), bugs.len()),
            shown(seeds.get(seeds.len() / 2)),
            shown(seeds.last()),
        ]);
    }
    table
}

fn data(all: &[Mutant], rows: &Rows) -> Table {
    let columns = [
        "patch",
        "bug",
        "breaks",
        "scenario",
        "result",
        "seeds",
        "range",
        "found by",
        "lines when shrunk",
        "commit",
    ];
    let mut table = Table::new(&columns);
    for mutant in all {
        let described = [&mutant.name, &mutant.what, &mutant.breaks, &mutant.scenario];
        let mut cells = described.map(String::clone).to_vec();
        match rows.get(&mutant.name) {
            None => cells.push(String::from("not run")),
            Some(row) => cells.extend([
                String::from(if row.is_found { FOUND } else { MISSED }),
                row.median.map_or_else(String::new, |n| n.to_string()),
                row.range.clone(),
                row.by.clone(),
                row.shrunk_lines.map_or_else(String::new, |n| n.to_string()),
                row.commit.clone(),
            ]),
        }
        cells.resize(columns.len(), String::new());
        table.row(cells.into_iter().map(Cell::from));
    }
    table
}
