//! Generates all published reports, one at a time. A report that was measured for this release is
//! skipped, so running the command again resumes after an interruption.

mod scripts;

use crate::catalog::Requirement::{Binary, External, Installed, Root, Tool};
use crate::catalog::{Entry, MUTANTS, REPORTS, Requirement, SOAK, SOAK_FLAGS, known};
use crate::commands::{Error, at, external_input, mutants, target_directory};
use crate::conditions::{commit_of, record_seconds, recorded_seconds};
use crate::release::is_of_this_release;
use crate::setup::{PUBLISHED, Setup, is_published, uncommitted};
use crate::{overview, topics};
use clap::Args;
use clap::builder::PossibleValuesParser;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use tepui_render::Table;

/// Which reports to generate.
#[derive(Args, Debug)]
pub struct Selection {
    /// Only these reports, in this order [default: all, the tests before the benchmarks].
    #[arg(value_parser = PossibleValuesParser::new(known().map(|report| report.name)))]
    reports: Vec<String>,
    /// Also regenerate reports that were measured for this release.
    #[arg(long)]
    again: bool,
    /// Only list the reports: whether each is stale, what it requires, and how long it last took.
    #[arg(long)]
    list: bool,
    /// Flags to pass to the report. Requires that exactly one report is named.
    #[arg(last = true)]
    flags: Vec<String>,
}

impl Requirement {
    /// What to provide, or `None` if the requirement is met.
    fn missing(self) -> Option<String> {
        match self {
            Root if !nix::unistd::geteuid().is_root() => Some(String::from("root")),
            External(name) if !external_input(name).exists() => {
                Some(format!("$TEPUI_SHARED/{name}"))
            }
            Installed(names) => {
                let missing = names.iter().find(|name| scripts::find(name).is_none())?;
                Some(format!("the program {missing}"))
            }
            Tool(name) if !tools_directory().join(name).exists() => {
                Some(format!("{name} from .ci/tools"))
            }
            _ => None,
        }
    }
}

/// Where `.ci/tools` installs programs.
fn tools_directory() -> PathBuf {
    let tools = std::env::var_os("TEPUI_TOOLS");
    tools.map_or_else(|| target_directory().join("tools"), PathBuf::from)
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
        match commit_of(&text) {
            Some(commit) if is_of_this_release(commit) => None,
            Some(commit) => Some(format!("of {commit}")),
            None => Some(String::from("states no commit")),
        }
    }

    /// Why this command cannot generate the report, or `None` if it can.
    fn reason_to_skip(&self) -> Option<String> {
        let missing = self.requires.iter().find_map(|one| one.missing());
        let missing = missing.or_else(|| self.script?.missing())?;
        Some(format!(
            "skipped: requires {missing}; see reports/README.md"
        ))
    }

    /// How long the report took when it was last generated, in `out` or else for publishing.
    fn last_seconds(&self, out: &Path) -> Option<u64> {
        let published = || recorded_seconds(Path::new(PUBLISHED), self.name);
        recorded_seconds(out, self.name).or_else(published)
    }

    fn command(&self, selection: &Selection, setup: &Setup) -> Result<Command, Error> {
        if let Some(script) = self.script {
            let mut command = script.command(setup)?;
            command.args(&selection.flags);
            return Ok(command);
        }
        let mut command = Command::new(std::env::current_exe()?);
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

    /// Generates the report, and returns how many seconds that took.
    fn make(&self, selection: &Selection, setup: &Setup) -> Result<u64, Error> {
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
        let started = Instant::now();
        let status = at(self.name, command.arg("--out").arg(directory).status())?;
        if !status.success() {
            let directory = directory.display();
            return Err(Error(format!(
                "{status}; partial results are in {directory}"
            )));
        }
        let seconds = started.elapsed().as_secs();
        at(out.display(), fs::create_dir_all(out))?;
        record_seconds(out, self.name, seconds)?;
        if directory == out {
            return Ok(seconds);
        }
        refuse_uncommitted(out)?;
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
        Ok(seconds)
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
    let mut table = Table::new(&["report", "last took", "state"]);
    let mut failed = Vec::new();
    let mut stale = 0;
    let mut stale_seconds = 0;
    for (index, report) in reports.iter().enumerate() {
        let name = report.name;
        let staleness = report.staleness(out);
        let state = match (staleness, report.reason_to_skip()) {
            (None, _) if !selection.again => String::from("current"),
            (Some(why), reason) if selection.list => {
                stale += 1;
                stale_seconds += report.last_seconds(out).unwrap_or(0);
                let next = reason.as_deref().unwrap_or("to be made");
                format!("stale ({why}), {next}")
            }
            (_, Some(reason)) => reason,
            (None, None) if selection.list => String::from("to be made"),
            (_, None) => {
                eprintln!("[{}/{}] {name}", index + 1, reports.len());
                match report.make(selection, setup) {
                    Ok(seconds) => format!("made in {seconds} s"),
                    Err(Error(why)) => {
                        failed.push(name);
                        format!("failed: {why}")
                    }
                }
            }
        };
        let took = report.last_seconds(out).map_or_else(String::new, minutes);
        table.row([name.to_owned(), took, state]);
    }
    print!("{}", table.plain());
    if selection.list {
        println!("{stale} of {} reports are stale.", reports.len());
        if stale_seconds > 0 {
            println!(
                "Those with a recorded time last took {}.",
                minutes(stale_seconds)
            );
        }
        if is_published(out) && !overview::is_current(out) {
            println!("The overview is stale: run `tepui-reports overview`.");
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    Err(Error(format!("not made: {}", failed.join(", "))))
}

fn minutes(seconds: u64) -> String {
    format!("{:.1} min", seconds as f64 / 60.0)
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
