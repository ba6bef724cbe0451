//! Prints the lines of several tasks and streams, with their times and the names of their tasks.

use super::source::Line;
use crate::failure::Failure;
use crate::session::Session;
use crate::show::instances::{abbreviated, label};
use crate::text::{Tone, plain, plain_line, toned, width};
use std::collections::HashSet;
use tepui_api::time::{DAY, Moment};
use tepui_api::view::TaskRow;

/// The width of a time in the format of RFC 3339, and of a time of day.
const FULL_TIME_COLUMNS: usize = 24;
const CLOCK_COLUMNS: usize = 8;

/// How the time of each line is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Times {
    Hidden,
    /// The time of day, and the date unless it is today.
    Short,
    /// RFC 3339, with milliseconds.
    Full,
}

/// Chooses the prefix of each line when several tasks are shown.
#[derive(Clone, Copy)]
struct Names {
    /// Whether the prefix is only the short id.
    is_short: bool,
    /// Whether the tasks belong to several apps.
    has_app: bool,
    /// Whether the tasks are on several hosts.
    has_host: bool,
    /// Whether the prefix must include the framework, because tasks of different frameworks have
    /// the same task id.
    has_framework: bool,
    wide: usize,
}

impl Names {
    /// Returns `None` if there is only one task, whose lines need no prefix.
    fn of(tasks: &[&TaskRow], is_terminal: bool) -> Option<Names> {
        let [first, rest @ ..] = tasks else {
            return None;
        };
        let ids: HashSet<&str> = tasks.iter().map(|task| &*task.task_id).collect();
        let labels: HashSet<String> = ids.iter().map(|id| label(id)).collect();
        let is_shorter = label(&first.task_id) != *first.task_id;
        let mut names = Names {
            is_short: is_terminal && is_shorter && labels.len() == tasks.len(),
            has_app: rest.iter().any(|task| task.app != first.app),
            has_host: rest.iter().any(|task| task.hostname != first.hostname),
            has_framework: ids.len() < tasks.len(),
            wide: 0,
        };
        let widths = tasks.iter().map(|task| width(&names.name(task)));
        names.wide = widths.max().unwrap_or(0).min(60);
        (!rest.is_empty()).then_some(names)
    }

    fn name(self, task: &TaskRow) -> String {
        if self.is_short && self.has_app {
            return plain(&abbreviated(&task.task_id)).into_owned();
        } else if self.is_short {
            return plain(&label(&task.task_id)).into_owned();
        }
        let mut name = plain(&task.task_id).into_owned();
        let more = [
            (self.has_framework, &task.framework_id),
            (self.has_host, &task.hostname),
        ];
        for (_, text) in more.into_iter().filter(|(is_shown, _)| *is_shown) {
            name += &format!(" {}", plain(text));
        }
        name
    }
}

/// A line as a terminal would leave it, with its colours if `has_colour`. Other control characters
/// become symbols, so that a task cannot forge the prefix of a line.
fn readable(line: &str, has_colour: bool) -> String {
    // A progress bar overwrites its line.
    let mut rest = line
        .rsplit('\r')
        .find(|part| !part.is_empty())
        .unwrap_or_default();
    let mut shown = String::new();
    let mut is_coloured = false;
    while let Some((before, after)) = rest.split_once("\x1b[") {
        shown += &plain_line(before);
        let tail = after.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
        rest = if let Some(next) = tail.strip_prefix('m') {
            if has_colour {
                shown += "\x1b[";
                shown += &after[..after.len() - next.len()];
                is_coloured = true;
            }
            next
        } else {
            shown += &plain_line("\x1b[");
            after
        };
    }
    shown += &plain_line(rest);
    if is_coloured {
        shown += "\x1b[0m";
    }
    shown
}

pub struct Printer {
    times: Times,
    /// Whether lines are sorted by their times. Otherwise each task's lines stay together.
    pub is_merged: bool,
    names: Option<Names>,
    /// The lines that were added since the last flush, each with the time that it is sorted by.
    pending: Vec<(Moment, String)>,
}

impl Printer {
    pub fn new(times: Times, is_merged: bool) -> Printer {
        Printer {
            times,
            is_merged,
            names: None,
            pending: Vec::new(),
        }
    }

    /// Chooses prefixes that tell `tasks` apart.
    pub fn name(&mut self, session: &Session<'_, '_>, tasks: &[&TaskRow]) {
        // Keep the prefixes when only one of an app's tasks is left.
        self.names = Names::of(tasks, session.around.screen.is_some()).or(self.names);
    }

    pub fn add(&mut self, session: &Session<'_, '_>, task: &TaskRow, lines: Vec<Line>) {
        let name = self.names.map_or_else(String::new, |names| {
            let name = names.name(task);
            let gap = names.wide.saturating_sub(width(&name));
            format!("{name}{:gap$} |", "")
        });
        let now = session.now();
        for line in lines {
            let time = self.time(line.time, now);
            let prefix = match (time.is_empty(), name.is_empty()) {
                (false, false) => format!("{time} {name}"),
                _ => time + &name,
            };
            let text = match session.around.screen {
                None if prefix.is_empty() => line.text,
                // Scripts get all text, even what a terminal would overwrite.
                None => plain_line(&line.text).into(),
                Some(_) => readable(&line.text, session.around.has_colour),
            };
            let shown = if prefix.is_empty() {
                text
            } else {
                let prefix = toned(&prefix, Tone::Quiet, session.around.has_colour);
                format!("{prefix} {text}")
            };
            self.pending.push((line.order, shown));
        }
    }

    fn time(&self, time: Option<Moment>, now: Moment) -> String {
        match (self.times, time) {
            (Times::Hidden, _) => String::new(),
            (Times::Full, Some(time)) => time.to_string(),
            (Times::Full, None) => format!("{:FULL_TIME_COLUMNS$}", "-"),
            (Times::Short, Some(time)) if time.0 / DAY == now.0 / DAY => time.clock(),
            (Times::Short, Some(time)) => {
                let full = time.to_string();
                let date = full.split('T').next().unwrap_or_default();
                format!("{date} {}", time.clock())
            }
            (Times::Short, None) => format!("{:CLOCK_COLUMNS$}", "-"),
        }
    }

    pub fn flush(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        if self.is_merged {
            self.pending.sort_by_key(|(order, _)| *order);
        }
        for (_, line) in self.pending.drain(..) {
            session.say(format_args!("{line}"))?;
        }
        Ok(session.around.out.flush()?)
    }
}

#[test]
fn colours_are_shown_or_stripped_and_other_sequences_stay_symbols() {
    let line = "10%\r\x1b[1;31mfailed\x1b[m \x1b[2J\r";
    assert_eq!(readable(line, false), "failed \u{241b}[2J");
    assert_eq!(
        readable(line, true),
        "\x1b[1;31mfailed\x1b[m \u{241b}[2J\x1b[0m"
    );
}
