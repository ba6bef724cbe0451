//! `tepui check`: reports conditions that need an operator, for Nagios and compatible tools.

use crate::attention;
use crate::contexts::{To, target};
use crate::failure::{Failure, code};
use crate::leader::{self, State};
use crate::session::{Session, TIMEOUT};
use crate::status::sentence;
use crate::text::{counted, plain};
use crate::world::Environment;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use std::fmt::Write;
use std::time::Duration;
use tepui_api::problems::notes::{NOTES, UNCHECKED};
use tepui_api::problems::{Fault, NO_LEADER, Severity, meanings, merge};

/// How long the check waits for a scheduler's list of apps or jobs. It is short because monitoring
/// tools often time out after 10 s.
const SCHEDULER_TIMEOUT: Duration = Duration::from_secs(4);

/// Flags of `tepui check`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// The conditions to check [default: all except the notes].
    #[arg(value_name = "CONDITION", value_parser = conditions())]
    conditions: Vec<String>,
    /// Conditions to ignore.
    #[arg(long, value_name = "CONDITION", value_parser = conditions(), value_delimiter = ',')]
    ignore: Vec<String>,
    /// Notes that count as warnings. Other notes are shown, but do not change the exit code.
    #[arg(long, value_name = "NOTE", value_parser = values(NOTES.iter().copied()),
          value_delimiter = ',')]
    also: Vec<String>,
    #[command(flatten)]
    pub to: To,
}

fn conditions() -> PossibleValuesParser {
    values(meanings().chain(NOTES.iter().copied()))
}

fn values(all: impl Iterator<Item = (&'static str, &'static str)>) -> PossibleValuesParser {
    PossibleValuesParser::new(all.map(|(id, meaning)| PossibleValue::new(id).help(meaning)))
}

impl Flags {
    /// Whether a condition or a note counts for the exit code.
    fn wants(&self, id: &str) -> bool {
        let is_usual = self.conditions.is_empty() && NOTES.iter().all(|(note, _)| *note != id);
        self.names(id) || (is_usual && !self.ignore.iter().any(|own| own == id))
    }

    /// Whether the user asks for this by name. Only then does a note count, even one from a later
    /// release.
    fn names(&self, id: &str) -> bool {
        let has = |ids: &[String]| ids.iter().any(|own| own == id);
        (has(&self.conditions) || has(&self.also)) && !has(&self.ignore)
    }
}

/// The result for monitoring tools: an exit code and a status word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Ok = 0,
    Warning = 1,
    Critical = 2,
    Unknown = 3,
}

impl Level {
    const fn word(self) -> &'static str {
        match self {
            Level::Ok => "OK",
            Level::Warning => "WARNING",
            Level::Critical => "CRITICAL",
            Level::Unknown => "UNKNOWN",
        }
    }

    fn of(faults: &[Fault]) -> Level {
        let levels = faults.iter().map(|fault| match fault.severity {
            Severity::Critical => Level::Critical,
            Severity::Warning => Level::Warning,
        });
        levels.max().unwrap_or(Level::Ok)
    }
}

/// Checks, and returns the exit code. Errors are written to standard output too, because that is
/// all that monitoring tools show.
pub fn run(around: &mut Environment<'_>, flags: &Flags) -> u8 {
    let checked = target(&flags.to, around).and_then(|target| {
        let mut session = Session {
            around: &mut *around,
            target,
            timeout: TIMEOUT,
        };
        check(&mut session, flags)
    });
    let (level, text) = checked.unwrap_or_else(|Failure { message, code, .. }| {
        let is_down = code == code::NO_MASTER;
        (
            if is_down {
                Level::Critical
            } else {
                Level::Unknown
            },
            message,
        )
    });
    // Ignore write errors: the exit code is still correct.
    let _ = writeln!(around.out, "TEPUI {} - {text}", level.word());
    let _ = around.out.flush();
    level as u8
}

fn check(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(Level, String), Failure> {
    let State {
        mut view, absence, ..
    } = leader::overview(session)?;
    if flags.wants(NO_LEADER)
        && let Some(absence) = absence
    {
        return Err(absence.failure);
    }
    let coverage = attention::complete(session, &mut view, SCHEDULER_TIMEOUT)?;
    let unchecked = coverage
        .unchecked(true)
        .filter(|id| flags.wants(id))
        .count();
    // A caller without a scheduler's password has never had its conditions checked.
    let is_unknown = coverage.unchecked(false).any(|id| flags.wants(id))
        && !flags.ignore.iter().any(|id| id == UNCHECKED);
    let now = session.now();
    let all = view.faults.iter().chain(&view.notes);
    let problems = view.faults.iter().filter(|one| flags.wants(&one.id));
    let notes = view.notes.iter().filter(|one| flags.names(&one.id));
    let mut faults: Vec<Fault> = problems.chain(notes).cloned().collect();
    merge(&mut faults);
    // In Nagios' format, `|` separates the text from the performance data.
    let text = |fault: &Fault| sentence(fault, now).replace('|', "/");
    let mut out = match &*faults {
        [] if unchecked > 0 => format!("{} could not be checked", counted(unchecked, "conditions")),
        [] => "no condition needs an operator".to_string(),
        [one] => text(one),
        [first, rest @ ..] => format!("{}; and {} more", text(first), rest.len()),
    };
    out += " |";
    for (id, _) in meanings()
        .chain(NOTES.iter().copied())
        .filter(|(id, _)| flags.wants(id))
    {
        let same = all.clone().filter(|fault| fault.id == id);
        let count: usize = same.map(|fault| fault.count).sum();
        let _ = write!(out, " {id}={count};;;0");
    }
    let resources = &view.resources;
    for (name, used, total) in [
        ("cpus_used", resources.used.cpus, resources.total.cpus),
        ("mem_used", resources.used.mem, resources.total.mem),
    ] {
        let share = if total > 0 {
            used as f64 * 100.0 / total as f64
        } else {
            0.0
        };
        let _ = write!(out, " {name}={share:.0}%;;;0;100");
    }
    let live: u32 = view
        .tasks
        .iter()
        .filter(|(state, _)| state.is_live())
        .map(|(_, count)| count)
        .sum();
    let _ = write!(out, " tasks={live};;;0");
    if faults.len() > 1 {
        for fault in &faults {
            let _ = write!(out, "\n{}", text(fault));
        }
    }
    if flags.conditions.is_empty() {
        for note in &view.notes {
            if !flags.names(&note.id) && !flags.ignore.contains(&note.id) {
                let _ = write!(out, "\nNote: {}", text(note));
            }
        }
    }
    let level = match Level::of(&faults) {
        Level::Ok if is_unknown => Level::Unknown,
        level => level,
    };
    Ok((level, plain_lines(&out)))
}

/// Removes control characters, except newlines.
fn plain_lines(text: &str) -> String {
    let lines: Vec<_> = text.lines().map(plain).collect();
    lines.join("\n")
}
