//! Generates all published reports, one at a time. A report that is up to date with the checkout's
//! code is skipped, so running the command again resumes after an interruption.

use crate::commands::containers::cost::BASELINE_VARIABLE;
use crate::commands::frameworks::SPARK_HOME;
use crate::commands::{Error, KTH, LAUNCH_DRIVER, OPENB, at, external_input, target_directory};
use crate::page::commit_of;
use crate::setup::{PUBLISHED, Setup, is_current, uncommitted};
use Requirement::{Baseline, Binary, External, Optimised, Root, Spark};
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
    #[arg(value_parser = PossibleValuesParser::new(REPORTS.map(|report| report.name)))]
    reports: Vec<String>,
    /// Also regenerate reports that are up to date.
    #[arg(long)]
    again: bool,
    /// Only list the reports: whether each is up to date, what it requires, and roughly how long it
    /// takes.
    #[arg(long)]
    list: bool,
    /// Flags to pass to the report. Requires that exactly one report is named.
    #[arg(last = true)]
    flags: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Requirement {
    /// The report measures a separate `tepui` binary, so this program can be an unoptimised build.
    Binary,
    /// The measured code runs inside this program, so this program must be an optimised build.
    Optimised,
    Root,
    /// The report compares `tepui` with another binary.
    Baseline,
    /// The report reads this directory of `$TEPUI_SHARED`, which is not part of the repository.
    External(&'static str),
    /// The report runs Spark, which `.ci/tools` installs.
    Spark,
}

#[derive(Clone, Copy)]
struct Entry {
    name: &'static str,
    /// The estimated run time on two cores, without builds.
    minutes: u32,
    requires: &'static [Requirement],
}

const fn entry(name: &'static str, minutes: u32, requires: &'static [Requirement]) -> Entry {
    Entry {
        name,
        minutes,
        requires,
    }
}

const REPORTS: [Entry; 27] = [
    entry("failover", 1, &[Binary]),
    entry("append", 1, &[Binary]),
    entry("launch", 2, &[Binary, External(LAUNCH_DRIVER)]),
    entry("speed", 1, &[Binary]),
    entry("tasks", 2, &[Binary]),
    entry("recording", 3, &[Binary]),
    entry("containers", 3, &[Binary, Root]),
    entry("launch-cost", 6, &[Binary, Root, Baseline]),
    entry("state", 2, &[Binary]),
    entry("schedulers", 3, &[Binary]),
    entry("graphs", 3, &[Binary]),
    entry("frameworks", 3, &[Binary, Spark]),
    entry("rehearsal", 3, &[Binary]),
    entry("security", 10, &[Binary]),
    entry("planning", 1, &[Optimised, External(OPENB)]),
    entry("plan-sizes", 4, &[Binary]),
    entry("allocation", 6, &[]),
    entry("clusters", 6, &[Binary]),
    entry("kills", 7, &[Binary, Root]),
    entry("timings", 3, &[Binary, Root]),
    entry("queue-waits", 10, &[External(KTH)]),
    entry("colocation", 5, &[Binary, Root]),
    entry("sharing", 1, &[External(OPENB)]),
    entry("swarm", 15, &[Binary]),
    entry("agent-order", 15, &[Optimised, External(OPENB)]),
    entry("soak", 30, &[Binary]),
    entry(MUTANTS, 120, &[]),
];

/// The name of the mutation testing report. It is never skipped as a whole: it skips individual
/// bugs that it has already found, and keeps their earlier results.
const MUTANTS: &str = "mutants";

impl Entry {
    /// Why the report is skipped, or `None` if it should be generated.
    fn reason_to_skip(&self, out: &Path, again: bool) -> Option<String> {
        let text = fs::read_to_string(out.join(format!("{}.md", self.name))).unwrap_or_default();
        if !again && self.name != MUTANTS && commit_of(&text).is_some_and(is_current) {
            return Some(String::from("current"));
        }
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
                Spark if !Path::new(SPARK_HOME).exists() => Some(format!(
                    "skipped: requires Spark in {SPARK_HOME}; run .ci/tools to install it"
                )),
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
    let named = |name: &String| REPORTS.into_iter().find(|report| report.name == name);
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
    for (index, report) in reports.iter().enumerate() {
        let Entry { name, minutes, .. } = *report;
        let state = match report.reason_to_skip(out, selection.again) {
            Some(reason) => reason,
            None if selection.list => String::from("to be made"),
            None => {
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
    let resolved = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path));
    if changes.is_empty() || resolved(out)? != resolved(Path::new(PUBLISHED))? {
        return Ok(());
    }
    Err(Error(format!(
        "reports are not published from uncommitted changes:\n{changes}\nCommit them, or write \
         the reports elsewhere with --out."
    )))
}
