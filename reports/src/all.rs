//! Makes all published reports, one after another. A report that describes the checkout's code
//! already is not made again, so the same command resumes after an interruption.

use crate::commands::containers::cost::FORMER;
use crate::commands::frameworks::SPARK_HOME;
use crate::commands::{Error, at, target_directory};
use crate::page::commit_of;
use crate::setup::{PUBLISHED, Setup, is_current, uncommitted};
use Need::{Binary, Former, Optimised, Root, Shared};
use clap::Args;
use clap::builder::PossibleValuesParser;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;
use tepui_render::Table;

/// Which reports to make.
#[derive(Args, Debug)]
pub struct Selection {
    /// Only these reports, in this order [default: all, the short and most quoted ones first].
    #[arg(value_parser = PossibleValuesParser::new(REPORTS.map(|report| report.name)))]
    reports: Vec<String>,
    /// Also make reports that are current.
    #[arg(long)]
    again: bool,
    /// Only show which reports are current, what they need and about how long they take.
    #[arg(long)]
    list: bool,
    /// Flags for the report, if only one is named.
    #[arg(last = true)]
    flags: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// It measures `tepui`, so this program need not be optimised.
    Binary,
    /// It runs the measured code in this program.
    Optimised,
    Root,
    /// It compares `tepui` with another binary.
    Former,
    /// Files of other projects, which are not in the repository.
    Shared(&'static str),
}

#[derive(Clone, Copy)]
struct Entry {
    name: &'static str,
    /// An estimate for two cores, without builds.
    minutes: u32,
    needs: &'static [Need],
}

const fn entry(name: &'static str, minutes: u32, needs: &'static [Need]) -> Entry {
    Entry {
        name,
        minutes,
        needs,
    }
}

const OPENB: Need = Shared("../shared/traces/openb");

const REPORTS: [Entry; 23] = [
    entry("failover", 1, &[Binary]),
    entry("append", 1, &[Binary]),
    entry("launch", 2, &[Binary, Shared("../shared/bench")]),
    entry("speed", 1, &[Binary]),
    entry("tasks", 2, &[Binary]),
    entry("recording", 3, &[Binary]),
    entry("containers", 3, &[Binary, Root]),
    entry("launch-cost", 6, &[Binary, Root, Former]),
    entry("state", 2, &[Binary]),
    entry("schedulers", 3, &[Binary]),
    entry("frameworks", 3, &[Binary, Shared(SPARK_HOME)]),
    entry("rehearsal", 3, &[Binary]),
    entry("security", 10, &[Binary]),
    entry("planning", 1, &[Optimised, OPENB]),
    entry("plan-sizes", 4, &[Binary]),
    entry("allocation", 6, &[]),
    entry("clusters", 6, &[Binary]),
    entry("kills", 7, &[Binary, Root]),
    entry("timings", 3, &[Binary, Root]),
    entry("swarm", 15, &[Binary]),
    entry("agent-order", 15, &[Optimised, OPENB]),
    entry("soak", 30, &[Binary]),
    entry(MUTANTS, 120, &[]),
];

/// This report resumes by itself, bug by bug, and keeps the earlier results of other bugs.
const MUTANTS: &str = "mutants";

impl Entry {
    /// Why the report is not made now. `None` if it is.
    fn reason_to_skip(&self, out: &Path, again: bool) -> Option<String> {
        let text = fs::read_to_string(out.join(format!("{}.md", self.name))).unwrap_or_default();
        if !again && self.name != MUTANTS && commit_of(&text).is_some_and(is_current) {
            return Some(String::from("current"));
        }
        self.needs.iter().find_map(|need| match need {
            Root if !nix::unistd::geteuid().is_root() => Some(String::from("skipped: needs root")),
            Former if std::env::var_os(FORMER).is_none() => Some(format!(
                "skipped: needs the path of an earlier tepui in {FORMER}"
            )),
            Shared(path) if !Path::new(path).exists() => Some(format!(
                "skipped: needs {path}, which is not part of the repository"
            )),
            _ => None,
        })
    }

    fn command(&self, selection: &Selection, setup: &Setup) -> Result<Command, Error> {
        let mut command = Command::new(std::env::current_exe()?);
        if self.needs.contains(&Optimised) && cfg!(debug_assertions) {
            command = Command::new("cargo");
            command.args(["run", "--release", "-p", "tepui-reports", "--"]);
        }
        command.arg(self.name).args(&selection.flags);
        if self.needs.contains(&Binary) {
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
        // The checkout may have been edited since the first report, or during this one.
        refuse_uncommitted(out)?;
        // Some reports write partial results. Those must not replace a report, or count as current.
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
        // The Markdown file marks the report as current, so it is copied last.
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

/// Makes the selected reports, and prints what became of each.
///
/// # Errors
/// If the checkout has uncommitted changes, or a report fails. The other reports are still made.
pub fn run(selection: &Selection, setup: &Setup) -> Result<(), Error> {
    if !selection.flags.is_empty() && selection.reports.len() != 1 {
        let flags = selection.flags.join(" ");
        return Err(Error(format!(
            "'{flags}' needs exactly one report: all NAME -- {flags}"
        )));
    }
    let named = |name: &String| REPORTS.into_iter().find(|report| report.name == name);
    let reports: Vec<Entry> = match selection.reports.is_empty() {
        true => REPORTS.to_vec(),
        false => selection.reports.iter().filter_map(named).collect(),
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
    match failed.is_empty() {
        true => Ok(()),
        false => Err(Error(format!("not made: {}", failed.join(", ")))),
    }
}

/// A published figure must come from code that a reader can check out.
fn refuse_uncommitted(out: &Path) -> Result<(), Error> {
    let Some(changes) = uncommitted() else {
        return Err(Error(String::from(
            "git finds no checkout here: run this in its root",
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
