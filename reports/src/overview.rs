//! The page of headline figures. It measures nothing: each figure is read from a published report.

use crate::commands::{Error, at};
use crate::page::commit_of;
use crate::{markdown, topics};
use Source::{Cell, Quotient, Sentences};
use std::fs;
use std::path::Path;
use tepui_render::{Plot, Shape, Table};

const PAGE: &str = "README.md";
const PICTURE: &str = "overview.svg";

/// Where a figure is in its report. A row is named by the start of its first cell.
#[derive(Clone, Copy)]
enum Source {
    /// A row and a column.
    Cell(&'static str, &'static str),
    /// Two rows and a column. The figure is the first row's number divided by the second's.
    Quotient(&'static str, &'static str, &'static str),
    /// This many sentences from the start of the report.
    Sentences(usize),
}

struct Figure {
    what: &'static str,
    report: &'static str,
    source: Source,
}

const fn figure(what: &'static str, report: &'static str, source: Source) -> Figure {
    Figure {
        what,
        report,
        source,
    }
}

const SPEEDS: &[Figure] = &[
    figure(
        "Start of an isolated task, ms",
        "containers",
        Cell("a program of the host", "p50"),
    ),
    figure(
        "CPU time for that task, ms",
        "launch-cost",
        Cell("total", "measured"),
    ),
    figure("Tasks on one master", "tasks", Cell("Tepui", "tasks")),
    figure(
        "Seconds to launch them on simulated agents",
        "tasks",
        Cell("Tepui", "seconds"),
    ),
    figure(
        "Durable writes per second, 64 writers",
        "append",
        Cell("64", "appends/s"),
    ),
    figure(
        "New leader after `kill -9`, ms",
        "failover",
        Cell("new leader", "Tepui p50"),
    ),
    figure(
        "CPU cost of the flight recorder",
        "recording",
        Cell("master's CPU", "cost"),
    ),
    figure(
        "Simulated events per second",
        "speed",
        Cell("whole-cluster", "events/s"),
    ),
];

const RESULTS: &[Figure] = &[
    figure("Growth", "growth", Sentences(1)),
    figure("Faults in a real cluster", "soak", Sentences(1)),
    figure("Bad input", "fuzz", Sentences(1)),
    figure("Planted bugs", "mutants", Sentences(3)),
];

/// Ratios for which more than 1 favours Tepui. The name before the comma selects a bar's colour.
const COMPARISONS: &[Figure] = &[
    figure(
        "Mesos, new leader",
        "failover",
        Cell("new leader", "times faster (p50)"),
    ),
    figure(
        "Mesos, 1,000 tasks",
        "launch",
        Cell("1,000 command tasks, at most", "times"),
    ),
    figure(
        "Mesos, shared executor",
        "launch",
        Cell("1,000 tasks on one shared", "times"),
    ),
    figure(
        "Nomad, start of a task",
        "nomad",
        Cell("start one task", "ratio"),
    ),
    figure(
        "Nomad, CPU for a task",
        "nomad",
        Cell("CPU for each", "ratio"),
    ),
    figure(
        "Nomad, one write",
        "nomad",
        Cell("one acknowledged write", "ratio"),
    ),
    figure(
        "Nomad, idle agent's memory",
        "nomad",
        Cell("memory of an idle agent", "ratio"),
    ),
    figure(
        "Nomad, lost host (defaults)",
        "nomad",
        Cell("a host is lost, default", "ratio"),
    ),
    figure("etcd, 64 writers", "append", Cell("64", "times etcd")),
    figure(
        "Slurm, CPU for an array",
        "queue-cost",
        Quotient("Slurm", "Tepui", QUEUE_CPU),
    ),
    figure(
        "HyperQueue, CPU for an array",
        "queue-cost",
        Quotient("HyperQueue", "Tepui", QUEUE_CPU),
    ),
];

const QUEUE_CPU: &str = "CPU, all processes";

fn number(text: &str) -> Option<f64> {
    text.replace(',', "").parse().ok()
}

impl Source {
    fn read(self, report: &str) -> Option<String> {
        match self {
            Cell(row, column) => markdown::cell(report, row, column).map(String::from),
            Quotient(first, second, column) => {
                let value = |row| number(markdown::cell(report, row, column)?);
                Some(format!("{:.2}", value(first)? / value(second)?))
            }
            Sentences(count) => {
                let paragraph = report.split("\n\n").nth(1)?.replace('\n', " ");
                let text: String = paragraph.split_inclusive(". ").take(count).collect();
                Some(text.trim().to_owned())
            }
        }
    }
}

/// The page and its picture.
struct Overview {
    text: String,
    bars: Vec<(String, f64)>,
    /// The figures that a published report does not contain.
    missing: Vec<String>,
}

impl Overview {
    fn of(directory: &Path) -> Overview {
        let mut overview = Overview {
            text: String::from(
                "# Tepui in figures\n\nEach figure is copied from the linked report, which has the \
                 method, the host and the command that repeats it. [The list of all \
                 reports](../README.md) has more.\n\n",
            ),
            bars: Vec::new(),
            missing: Vec::new(),
        };
        overview.add_table(directory, "speed and size", SPEEDS);
        overview.add_table(directory, "tests", RESULTS);
        overview.text += "## Beside other systems\n\nA ratio above 1 favours Tepui, and a ratio \
            below 1 favours the other system. The systems do not give the same guarantees or \
            isolation. Each report lists the differences.\n\n";
        for (what, value) in overview.add_table(directory, "compared with", COMPARISONS) {
            overview
                .bars
                .extend(number(&value).map(|value| (what.to_owned(), value)));
        }
        if !overview.bars.is_empty() {
            overview.text += &format!("![The ratios as bars]({PICTURE})\n\n");
        }
        overview.text += "Made by `tepui-reports overview`.\n";
        overview
    }

    /// Adds the figures whose reports are published, and returns them.
    fn add_table(
        &mut self,
        directory: &Path,
        header: &str,
        figures: &[Figure],
    ) -> Vec<(&'static str, String)> {
        let mut table = Table::new(&[header, "result", "report", "commit"]);
        let mut values = Vec::new();
        for &Figure {
            what,
            report,
            source,
        } in figures
        {
            let Some(text) = topics::read(directory, report) else {
                continue;
            };
            let Some(value) = source.read(&text) else {
                self.missing.push(format!("'{what}' in {report}"));
                continue;
            };
            let link = format!("[{report}]({})", topics::link(report, &text));
            table.row([
                what,
                &value,
                &link,
                commit_of(&text).unwrap_or("not stated"),
            ]);
            values.push((what, value));
        }
        self.text += &table.markdown();
        self.text.push('\n');
        values
    }
}

/// Whether the page has the figures of the reports as they are.
pub(crate) fn is_current(directory: &Path) -> bool {
    let page = fs::read_to_string(directory.join(PAGE)).unwrap_or_default();
    let overview = Overview::of(directory);
    page == overview.text && overview.missing.is_empty()
}

/// Merges new reports into their pages, and writes the page of headline figures.
///
/// # Errors
/// If a file cannot be written.
pub fn update(directory: &Path) -> Result<(), Error> {
    topics::merge(directory)?;
    let overview = Overview::of(directory);
    for figure in &overview.missing {
        eprintln!("warning: the overview cannot find {figure}: see reports/src/overview.rs");
    }
    if !overview.bars.is_empty() {
        let plot = Plot {
            title: String::from("Tepui beside other systems"),
            x: String::from("ratio: bars to the right favour Tepui, to the left the other system"),
            y: String::new(),
            shape: Shape::Ratios(overview.bars),
        };
        let svg = at(PICTURE, plot.svg())?;
        at(PICTURE, fs::write(directory.join(PICTURE), svg))?;
    }
    at(PAGE, fs::write(directory.join(PAGE), overview.text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_published_reports_have_all_headline_figures() {
        let published = Path::new(env!("CARGO_MANIFEST_DIR")).join("published");
        let overview = Overview::of(&published);
        assert_eq!(overview.missing, [""; 0]);
        assert_eq!(overview.bars.len(), COMPARISONS.len());
    }
}
