//! Measures every command of `tepui plan` once, on clusters of any sizes. The published figures are
//! in the `growth` report.

use super::growth::planner::{self, CLUSTERS, QUESTIONS};
use super::{Error, NO_TASKS};
use crate::{Report, Setup};
use clap::Args;

/// The flags of the `plan-sizes` report.
#[derive(Args, Debug)]
pub struct Options {
    /// The number of hosts in each cluster. A cluster has ten tasks per host.
    #[arg(long, value_delimiter = ',', default_value = "500,5000")]
    hosts: Vec<usize>,
}

/// Measures and writes `plan-sizes.md`.
///
/// # Errors
/// If `tepui` cannot be run, or rejects a command.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let binary = setup.tepui()?;
    let mut table = planner::table();
    for &hosts in &options.hosts {
        eprintln!("{hosts} hosts");
        for question in QUESTIONS {
            table.row(question.cells(hosts, &question.ask(binary, hosts)?));
        }
    }
    let mut report = Report::new("The planner on large clusters", NO_TASKS);
    report.result("The table has the cost and the answer of each command of `tepui plan`.");
    report.method(
        "Each command runs once, and the time includes reading the input files. CPU is the sum \
         over all threads, which is the time on one core.",
    );
    report.table(table);
    report.method(CLUSTERS);
    report.write(setup, "plan-sizes")
}
