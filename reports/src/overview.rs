//! The page of headline figures. It measures nothing: each figure is read from a published report.

use crate::commands::{Error, at};
use crate::setup::is_published;
use crate::{conditions, markdown, page, topics, units};
use std::fs;
use std::path::Path;
use tepui_render::{Plot, Shape, Table};

const PAGE: &str = "README.md";
const PICTURE: &str = "overview.svg";

/// The project's README, and the lines in it between which the result of `nomad` stands.
const MAIN_README: &str = "README.md";
const NOMAD_MARKERS: [&str; 2] = ["<!-- nomad -->\n", "<!-- /nomad -->"];

/// The words of that result that link to the report.
const NOMAD_LINK: &str = "On the same host";

/// A cell of a report's table. A row is named by the start of its first cell.
#[derive(Clone, Copy)]
struct Place {
    row: &'static str,
    column: &'static str,
}

/// The figure of another system, in the same report.
struct Other {
    system: &'static str,
    place: Place,
    /// The label of the ratio in the picture. The name before the comma selects the bar's colour.
    bar: &'static str,
}

struct Figure {
    what: &'static str,
    report: &'static str,
    place: Place,
    /// Whether the cell is a number per second. Then more is better, and otherwise less.
    is_rate: bool,
    others: &'static [Other],
}

const fn figure(
    what: &'static str,
    report: &'static str,
    row: &'static str,
    column: &'static str,
) -> Figure {
    Figure {
        what,
        report,
        place: Place { row, column },
        is_rate: false,
        others: &[],
    }
}

const fn other(
    system: &'static str,
    row: &'static str,
    column: &'static str,
    bar: &'static str,
) -> Other {
    let place = Place { row, column };
    Other { system, place, bar }
}

impl Figure {
    const fn rate(self) -> Figure {
        Figure {
            is_rate: true,
            ..self
        }
    }

    const fn beside(self, others: &'static [Other]) -> Figure {
        Figure { others, ..self }
    }

    fn shown(&self, cell: &str) -> String {
        let unit = if self.is_rate { " a second" } else { "" };
        format!("{cell}{unit}")
    }
}

const NOMAD_EXEC: &str = "Nomad (`exec` driver, no image)";
const NOMAD_DEFAULTS: &str = "Nomad (defaults)";
const ETCD: &str = "etcd (through its API)";
const CONTAINERS: &str = "1,000 command tasks, 64";
const SHARED: &str = "1,000 tasks on a shared";
const LOST_INIT: &str = "a lost host, `tepui init`";
const LOST_FLAGS: &str = "a lost host, default flags";
const QUEUE_CPU: &str = "CPU time";

const FIGURES: &[Figure] = &[
    figure(
        "Start of an isolated task",
        "containers",
        "start of a program",
        "median",
    ),
    figure(
        "CPU time for that task",
        "launch-cost",
        "total",
        "one at a time",
    ),
    figure("Start of an app's instance", "nomad", "start one", "Tepui").beside(&[other(
        NOMAD_EXEC,
        "start one",
        "Nomad",
        "Nomad, start of an instance",
    )]),
    figure(
        "CPU time for that instance, with the servers",
        "nomad",
        "CPU",
        "Tepui",
    )
    .beside(&[other(
        NOMAD_EXEC,
        "CPU",
        "Nomad",
        "Nomad, CPU for an instance",
    )]),
    figure(
        "Memory of an idle agent",
        "nomad",
        "memory of an idle",
        "Tepui",
    )
    .beside(&[other(
        "Nomad",
        "memory of an idle",
        "Nomad",
        "Nomad, idle agent's memory",
    )]),
    figure(
        "One write through the API",
        "nomad",
        "one acknowledged",
        "Tepui",
    )
    .beside(&[other(
        "Nomad",
        "one acknowledged",
        "Nomad",
        "Nomad, one write",
    )]),
    figure(
        "Lost host replaced, in a cluster from `tepui init`",
        "nomad",
        LOST_INIT,
        "Tepui",
    )
    .beside(&[other(
        NOMAD_DEFAULTS,
        LOST_INIT,
        "Nomad",
        "Nomad, lost host (tepui init)",
    )]),
    figure(
        "The same with the default flags of `tepui master`",
        "nomad",
        LOST_FLAGS,
        "Tepui",
    )
    .beside(&[other(
        NOMAD_DEFAULTS,
        LOST_FLAGS,
        "Nomad",
        "Nomad, lost host (flags)",
    )]),
    figure(
        "New leader after `kill -9`",
        "failover",
        "new leader",
        "Tepui",
    )
    .beside(&[other("Mesos", "new leader", "Mesos", "Mesos, new leader")]),
    figure(
        "1,000 tasks, each in a container",
        "launch",
        CONTAINERS,
        "tasks a second",
    )
    .rate()
    .beside(&[other("Mesos", CONTAINERS, "Mesos", "Mesos, 1,000 tasks")]),
    figure(
        "1,000 tasks on a shared executor",
        "launch",
        SHARED,
        "tasks a second",
    )
    .rate()
    .beside(&[other("Mesos", SHARED, "Mesos", "Mesos, shared executor")]),
    figure(
        "Durable writes to the masters' log, 64 writers",
        "append",
        "64",
        "writes a second",
    )
    .rate()
    .beside(&[other(ETCD, "64", "etcd", "etcd, beside the log alone")]),
    figure(
        "CPU time for an array of trivial jobs",
        "queue-cost",
        "Tepui",
        QUEUE_CPU,
    )
    .beside(&[
        other("Slurm", "Slurm", QUEUE_CPU, "Slurm, CPU for an array"),
        other(
            "HyperQueue",
            "HyperQueue",
            QUEUE_CPU,
            "HyperQueue, CPU for an array",
        ),
    ]),
    figure(
        "Tasks on one master, with simulated agents",
        "tasks",
        "Tepui",
        "tasks",
    ),
    figure("Time to launch them", "tasks", "Tepui", "time"),
    figure(
        "CPU cost of the flight recorder",
        "recording",
        "master's CPU",
        "change",
    ),
    figure(
        "Simulated events, on one core",
        "speed",
        "a whole cluster",
        "events a second",
    )
    .rate(),
];

/// The reports whose first sentence the page repeats, each with the text of its link.
const RESULTS: [(&str, &str); 6] = [
    ("swarm", "Simulated faults"),
    ("soak", "Real faults"),
    ("fuzz", "Bad input"),
    ("mutants", "Planted bugs"),
    ("predictions", "Rehearsals"),
    ("growth", "Growth"),
];

/// The page and its picture.
#[derive(Default)]
struct Overview {
    text: String,
    bars: Vec<(String, f64)>,
    /// The figures that a published report does not contain.
    missing: Vec<String>,
}

/// The text of a report, unless it is missing or in the layout of an earlier release.
fn read(directory: &Path, report: &str) -> Option<String> {
    topics::read(directory, report).filter(|text| conditions::are_moved(text))
}

impl Overview {
    fn of(directory: &Path) -> Overview {
        let mut overview = Overview::default();
        let mut table = Table::new(&["Measure", "Tepui", "Compared with"]);
        for figure in FIGURES {
            let Some(text) = read(directory, figure.report) else {
                continue;
            };
            match overview.row(figure, &text) {
                Some(row) => table.row(row),
                None => (overview.missing).push(format!("'{}' in {}", figure.what, figure.report)),
            }
        }
        let mut paragraphs = vec![
            String::from("# Tepui in figures"),
            String::from(
                "Each figure links to its report, which has the method. The other systems do not \
                 give the same guarantees or isolation, and the reports list the differences. \
                 Mesos and etcd were measured once, on the same kind of host, and the others in \
                 the same run as Tepui.",
            ),
            table.markdown(),
        ];
        if !overview.bars.is_empty() {
            paragraphs.push(format!("![Tepui beside other systems]({PICTURE})"));
        }
        paragraphs.extend([String::from("## Tests"), results(directory)]);
        paragraphs.push(String::from("## Conditions"));
        paragraphs.push(format!(
            "The host: {}. Each report ends with its commit and its command, and \
             [{file}]({file}) has its build and the host's load. \
             [The list of all reports](../README.md) says how to repeat them.",
            conditions::hosts(directory).join("; or "),
            file = conditions::FILE
        ));
        paragraphs.retain(|paragraph| !paragraph.is_empty());
        overview.text = markdown::join(&paragraphs);
        overview
    }

    /// The cells of a figure's row. Also adds its ratios to the picture.
    fn row(&mut self, figure: &Figure, report: &str) -> Option<[String; 3]> {
        let cell = |place: Place| markdown::cell(report, place.row, place.column);
        let ours = cell(figure.place)?;
        let mut compared = Vec::new();
        for other in figure.others {
            let theirs = cell(other.place)?;
            compared.push(format!("{}: {}", other.system, figure.shown(theirs)));
            let ratio = units::parse(theirs)? / units::parse(ours)?;
            let ratio = if figure.is_rate { 1.0 / ratio } else { ratio };
            self.bars.push((other.bar.to_owned(), ratio));
        }
        let link = format!("[{}]({})", figure.what, topics::link(figure.report, report));
        Some([link, figure.shown(ours), compared.join("; ")])
    }
}

fn results(directory: &Path) -> String {
    let mut list = String::new();
    for (report, what) in RESULTS {
        if let Some(text) = read(directory, report)
            && let Some(result) = markdown::result(&text)
        {
            // A further sentence may say that planted bugs were missed.
            let count = if report == "mutants" { 2 } else { 1 };
            let start: String = result.split_inclusive(". ").take(count).collect();
            let link = topics::link(report, &text);
            list += &format!("- [{what}]({link}): {}\n", start.trim());
        }
    }
    list
}

/// Whether the page has the figures of the reports as they are.
pub(crate) fn is_current(directory: &Path) -> bool {
    let page = fs::read_to_string(directory.join(PAGE)).unwrap_or_default();
    let overview = Overview::of(directory);
    page == overview.text && overview.missing.is_empty()
}

/// Merges new reports into their pages, and writes the page of headline figures. For the published
/// reports, it also writes the comparison with Nomad into the project's README.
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
        at(
            PICTURE,
            fs::write(directory.join(PICTURE), page::picture(&plot)?),
        )?;
    }
    at(PAGE, fs::write(directory.join(PAGE), overview.text))?;
    if !is_published(directory) {
        return Ok(());
    }
    topics::remove_unused_pictures(directory)?;
    if let Some(report) = read(directory, "nomad") {
        let readme = at(MAIN_README, fs::read_to_string(MAIN_README))?;
        let Some(readme) = with_nomad(&readme, &report) else {
            return Err(Error(format!(
                "{MAIN_README} lacks the lines {NOMAD_MARKERS:?}"
            )));
        };
        at(MAIN_README, fs::write(MAIN_README, readme))?;
    }
    Ok(())
}

/// The project's README with the first paragraph of the report between its markers.
fn with_nomad(readme: &str, report: &str) -> Option<String> {
    let [start, end] = NOMAD_MARKERS;
    let (before, rest) = readme.split_once(start)?;
    let (_, after) = rest.split_once(end)?;
    let link = format!("[{NOMAD_LINK}](reports/published/nomad.md)");
    let result = report.split("\n\n").nth(1)?.replacen(NOMAD_LINK, &link, 1);
    Some(format!("{before}{start}{result}\n{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_published_reports_have_all_headline_figures() {
        let published = Path::new(env!("CARGO_MANIFEST_DIR")).join("published");
        assert_eq!(Overview::of(&published).missing, [""; 0]);
    }

    #[test]
    fn a_ratio_above_one_favours_tepui_for_times_and_for_rates() {
        let directory = tempfile::tempdir().unwrap();
        for (name, table) in [
            (
                "failover",
                "| until | Tepui | Mesos |\n|-|\n| new leader | 20 ms | 9.5 s |",
            ),
            (
                "append",
                "| writers | writes a second | etcd |\n|-|\n| 64 | 8,000 | 4,000 |",
            ),
        ] {
            let text = format!("# A\n\n{table}\n\nMeasured at commit abc by `a`.\n");
            fs::write(directory.path().join(format!("{name}.md")), text).unwrap();
        }
        let overview = Overview::of(directory.path());
        let ratios = Vec::from_iter(overview.bars.iter().map(|(_, ratio)| *ratio));
        assert_eq!(ratios, [475.0, 2.0]);
        for row in [
            "| 20 ms | Mesos: 9.5 s |",
            "| 8,000 a second | etcd (through its API): 4,000 a second |",
        ] {
            assert!(overview.text.contains(row), "{}", overview.text);
        }
    }

    #[test]
    fn the_main_readme_gets_a_short_comparison_with_nomad() {
        let template = Path::new(env!("CARGO_MANIFEST_DIR")).join("nomad/template.md");
        // Each placeholder becomes a number and a unit.
        let report = fs::read_to_string(template).unwrap().replace('{', "1 {");
        let readme = with_nomad("a\n<!-- nomad -->\nold\n<!-- /nomad -->\nb", &report).unwrap();
        let result = readme.strip_prefix("a\n<!-- nomad -->\n").unwrap();
        let result = result.strip_suffix("\n<!-- /nomad -->\nb").unwrap();
        assert!(result.starts_with("[On the same host]("), "{result}");
        assert!(result.split_whitespace().count() <= 55, "{result}");
    }
}
