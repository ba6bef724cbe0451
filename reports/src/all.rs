//! Generates all published reports, one at a time. A report that is up to date with the checkout's
//! code is skipped, so running the command again resumes after an interruption.

use crate::catalog::Requirement::{Baseline, Binary, External, Optimised, Root, Script, Spark};
use crate::catalog::{Entry, MUTANTS, REPORTS, SOAK, SOAK_FLAGS, known};
use crate::commands::containers::cost::BASELINE_VARIABLE;
use crate::commands::frameworks::spark_home;
use crate::commands::{Error, at, external_input, mutants, target_directory};
use crate::inputs::Inputs;
use crate::page::commit_of;
use crate::setup::{Setup, is_published, uncommitted};
use crate::{overview, topics};
use clap::Args;
use clap::builder::PossibleValuesParser;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;
use tepui_render::Table;

/// Which reports to generate.
#[derive(Args, Debug)]
pub struct Selection {
    /// Only these reports, in this order [default: all, the short and most quoted ones first].
    #[arg(value_parser = PossibleValuesParser::new(known().map(|report| report.name)))]
    reports: Vec<String>,
    /// Also regenerate reports that are up to date.
    #[arg(long)]
    again: bool,
    /// Only list the reports: whether each is stale, what it requires, and roughly how long it
    /// takes.
    #[arg(long)]
    list: bool,
    /// Flags to pass to the report. Requires that exactly one report is named.
    #[arg(last = true)]
    flags: Vec<String>,
}

impl Entry {
    /// Why the report is not up to date, or `None` if it is.
    fn staleness(&self, out: &Path) -> Option<String> {
        if self.name == MUTANTS {
            return mutants::outstanding(out).unwrap_or_else(|Error(why)| Some(why));
        }
        let Some(text) = topics::read(out, self.name) else {
            return Some(String::from("missing"));
        };
        let inputs = Inputs::of_report(Path::new("."), self.name);
        match commit_of(&text) {
            Some(commit) if inputs.are_unchanged_since(commit) => None,
            Some(commit) => Some(format!("of {commit}")),
            None => Some(String::from("states no commit")),
        }
    }

    /// Why this command cannot generate the report, or `None` if it can.
    fn reason_to_skip(&self) -> Option<String> {
        self.requires
            .iter()
            .find_map(|requirement| match requirement {
                Root if !nix::unistd::geteuid().is_root() => {
                    Some(String::from("skipped: requires root"))
                }
                Baseline if std::env::var_os(BASELINE_VARIABLE).is_none() => Some(format!(
                    "skipped: requires the path of an earlier tepui in {BASELINE_VARIABLE}"
                )),
                External(name) if !external_input(name).exists() => Some(format!(
                    "skipped: requires $TEPUI_SHARED/{name}; see reports/README.md"
                )),
                Spark if !spark_home().exists() => Some(format!(
                    "skipped: requires Spark in {}; run .ci/tools to install it",
                    spark_home().display()
                )),
                Script(path) => Some(format!("skipped: run {path}; see reports/README.md")),
                _ => None,
            })
    }

    fn command(&self, selection: &Selection, setup: &Setup) -> Result<Command, Error> {
        let mut command = Command::new(std::env::current_exe()?);
        if self.requires.contains(&Optimised) && cfg!(debug_assertions) {
            command = Command::new("cargo");
            command.args(["run", "--release", "-p", "tepui-reports", "--"]);
        }
        command.arg(self.name).args(&selection.flags);
        if self.requires.contains(&Binary) {
            command.arg("--binary").arg(setup.tepui()?);
            command.args(
                setup
                    .flags
                    .profile
                    .iter()
                    .map(|name| format!("--profile={name}")),
            );
        }
        if self.name == SOAK && selection.flags.is_empty() {
            command.args(SOAK_FLAGS);
        }
        if self.name == MUTANTS && !selection.again {
            command.arg("--resume");
        }
        Ok(command)
    }

    fn make(&self, selection: &Selection, setup: &Setup) -> Result<(), Error> {
        let out = &setup.flags.out;
        // Check again before each report, because the checkout may have been edited since the
        // command started.
        refuse_uncommitted(out)?;
        // Generate into a draft directory. Some reports write partial results, which must not
        // replace the published report or count as up to date.
        let draft = target_directory().join("reports").join(self.name);
        if draft.exists() {
            at(draft.display(), fs::remove_dir_all(&draft))?;
        }
        let directory = if self.name == MUTANTS { out } else { &draft };
        let mut command = self.command(selection, setup)?;
        let status = at(self.name, command.arg("--out").arg(directory).status())?;
        if !status.success() {
            let directory = directory.display();
            return Err(Error(format!(
                "{status}; partial results are in {directory}"
            )));
        }
        if directory == out {
            return Ok(());
        }
        refuse_uncommitted(out)?;
        at(out.display(), fs::create_dir_all(out))?;
        let mut files =
            at(draft.display(), fs::read_dir(&draft))?.collect::<Result<Vec<_>, _>>()?;
        // The Markdown file marks the report as up to date, so it is copied last.
        files.sort_by_key(|file| file.path().extension().is_some_and(|ending| ending == "md"));
        for file in files {
            at(
                out.display(),
                fs::copy(file.path(), out.join(file.file_name())),
            )?;
        }
        if is_published(out) {
            overview::update(out)?;
        }
        Ok(())
    }
}

/// Generates the selected reports, and prints the outcome of each.
///
/// # Errors
/// If the checkout has uncommitted changes, or a report fails. The other reports still run.
pub fn run(selection: &Selection, setup: &Setup) -> Result<(), Error> {
    if !selection.flags.is_empty() && selection.reports.len() != 1 {
        let flags = selection.flags.join(" ");
        return Err(Error(format!(
            "'{flags}' requires exactly one report: all NAME -- {flags}"
        )));
    }
    let named = |name: &String| known().find(|report| report.name == name);
    let reports: Vec<Entry> = if selection.reports.is_empty() {
        REPORTS.to_vec()
    } else {
        selection.reports.iter().filter_map(named).collect()
    };
    let out = &setup.flags.out;
    if !selection.list {
        refuse_uncommitted(out)?;
    }
    let mut table = Table::new(&["report", "about minutes", "state"]);
    let mut failed = Vec::new();
    let mut stale = 0;
    for (index, report) in reports.iter().enumerate() {
        let Entry { name, minutes, .. } = *report;
        let staleness = report.staleness(out);
        let state = match (staleness, report.reason_to_skip()) {
            (None, _) if !selection.again => String::from("current"),
            (Some(why), reason) if selection.list => {
                stale += 1;
                let next = reason.as_deref().unwrap_or("to be made");
                format!("stale ({why}), {next}")
            }
            (_, Some(reason)) => reason,
            (None, None) if selection.list => String::from("to be made"),
            (_, None) => {
                eprintln!(
                    "[{}/{}] {name}, about {minutes} min",
                    index + 1,
                    reports.len()
                );
                let started = Instant::now();
                match report.make(selection, setup) {
                    Ok(()) => format!("made in {} s", started.elapsed().as_secs()),
                    Err(Error(why)) => {
                        failed.push(name);
                        format!("failed: {why}")
                    }
                }
            }
        };
        table.row([name.to_owned(), minutes.to_string(), state]);
    }
    print!("{}", table.plain());
    if selection.list {
        println!("{stale} of {} reports are stale.", reports.len());
        if is_published(out) && !overview::is_current(out) {
            println!("The overview is stale: run `tepui-reports overview`.");
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    Err(Error(format!("not made: {}", failed.join(", "))))
}

/// Fails if the checkout has uncommitted changes, because a published figure must come from code
/// that a reader can check out.
fn refuse_uncommitted(out: &Path) -> Result<(), Error> {
    let Some(changes) = uncommitted() else {
        return Err(Error(String::from(
            "not a git checkout: run this command in the root of the repository",
        )));
    };
    if changes.is_empty() || !is_published(out) {
        return Ok(());
    }
    Err(Error(format!(
        "reports are not published from uncommitted changes:\n{changes}\nCommit them, or write \
         the reports elsewhere with --out."
    )))
}
