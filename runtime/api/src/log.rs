//! An app's log: stdout and stderr of its tasks, merged by time.
//!
//! The server stores nothing between requests. Each response has a cursor, with which the client
//! asks for the lines that follow.

mod cursor;

pub(crate) use cursor::Cursor;

use crate::answer::{Place, Text};
use crate::model::{Cluster, Family, Task, TaskState, app_of, short_id};
use crate::text::{bytes, shortened, symbol};
use crate::time::{Moment, SECOND};
use cursor::{Position, Stage};
use serde::Serialize;
use std::cmp::Reverse;
use std::sync::Arc;

/// The maximum number of tasks in a log, and of stopped tasks among them.
const TASKS_MAX: usize = 20;
const STOPPED_MAX: usize = 8;

/// The maximum number of lines in a response. The newest ones are kept.
const LINES_MAX: usize = 1000;

/// Longer lines are truncated to this many bytes.
const LINE_BYTES_MAX: usize = 2000;

/// How many bytes of output one request reads from all streams together, and from each of them.
/// A search reads more, because it returns few lines.
const BUDGET: Budget = Budget {
    total: 1 << 20,
    each: 128 << 10,
};
const SEARCH_BUDGET: Budget = Budget {
    total: 8 << 20,
    each: 1 << 20,
};

/// How long a line without a line break is held back, because the task may still complete it.
const INCOMPLETE_LINE_WAIT: u64 = 2 * SECOND;

struct Budget {
    total: u64,
    each: u64,
}

/// Where a line comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "LogStream"))]
#[serde(rename_all = "snake_case")]
pub enum Stream {
    Stdout,
    Stderr,
    /// A remark about a task, such as that it has stopped.
    Note,
    /// The remark that a task has failed.
    Failure,
}

impl Stream {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Stream::Stdout => "stdout",
            Stream::Stderr => "stderr",
            Stream::Note => "note",
            Stream::Failure => "failure",
        }
    }
}

/// A request for the newest output of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputQuery {
    pub task_id: Arc<str>,
    pub stream: Stream,
    pub file: Place,
    /// The offset up to which the client has the stream. `None` on its first request.
    pub after: Option<u64>,
    /// The most bytes to read. If there are more, the oldest ones are skipped.
    pub bytes_max: u64,
    /// Whether the task had stopped before the read. Only then is the result known to be complete.
    pub had_stopped: bool,
}

/// The result of an [`OutputQuery`].
#[derive(Clone, Debug)]
pub struct Output {
    pub query: OutputQuery,
    /// Consecutive parts of the file. Without new output, there is one empty part at its end.
    pub parts: Result<Vec<Text>, String>,
}

/// A line of an app's log.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "LogLine"))]
pub struct Line {
    /// When the task wrote the line. `None` if its agent has not recorded that.
    pub at: Option<Moment>,
    /// The task's short name.
    pub instance: String,
    pub stream: Stream,
    /// The text, without colours, and with symbols in place of control characters.
    pub text: String,
    /// `at`, or an estimate of it.
    #[serde(skip)]
    order: Moment,
}

/// One response of an app's log.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Log {
    /// The lines, oldest first.
    pub lines: Vec<Line>,
    /// The number of older lines that were read, but are not in `lines`.
    pub lines_omitted: usize,
    /// The number of running tasks whose output is not read.
    pub tasks_omitted: usize,
    /// One sentence for each task whose output cannot be read now.
    pub problems: Vec<String>,
    /// The value of the parameter `after` that asks for the following lines.
    pub next: String,
}

/// A task's short name: its short id, followed by the container's name if the task is part of a
/// pod.
#[must_use]
pub fn instance_name(task_id: &str) -> String {
    let short = short_id(task_id);
    match task_id.rsplit_once('_') {
        Some((_, container)) if short != task_id && !container.contains('.') => {
            format!("{short}/{container}")
        }
        _ => short.to_string(),
    }
}

/// The tasks whose output an app's log shows.
pub(crate) struct Tasks<'a> {
    /// The running tasks, followed by those that stopped most recently.
    pub shown: Vec<&'a Task>,
    /// The number of running tasks beyond the limit.
    pub omitted: usize,
}

impl<'a> Tasks<'a> {
    pub fn of_app(cluster: &'a Cluster, framework_id: &str, app: &str) -> Tasks<'a> {
        let prefix = format!("{}.", app.trim_start_matches('/').replace('/', "_"));
        // The prefix rejects most tasks without an allocation.
        let is_own =
            |task: &&Task| task.id.starts_with(&prefix) && app_of(&task.id).as_deref() == Some(app);
        let own = cluster.tasks().of_framework(framework_id).filter(is_own);
        let (mut shown, mut stopped): (Vec<&Task>, Vec<&Task>) =
            own.partition(|task| task.state.is_live());
        stopped.sort_by_key(|task| (Reverse(task.changed_at), &task.id));
        stopped.truncate(STOPPED_MAX);
        shown.sort_by_key(|task| &task.id);
        let running = shown.len();
        shown.truncate(TASKS_MAX - stopped.len());
        let omitted = running - shown.len();
        shown.extend(stopped);
        Tasks { shown, omitted }
    }
}

/// Builds one response of a log.
pub(crate) struct Reader<'a> {
    pub cluster: &'a Cluster,
    pub tasks: &'a [&'a Task],
    pub cursor: Cursor,
    /// Only lines that contain this text, in any case, are returned.
    pub search: &'a str,
    pub now: Moment,
}

impl Reader<'_> {
    /// The streams that may have output after the cursor.
    pub fn queries(&self) -> Vec<OutputQuery> {
        let budget = if self.search.is_empty() {
            BUDGET
        } else {
            SEARCH_BUDGET
        };
        let streams = 2 * self.tasks.len().max(1) as u64;
        let mut queries = Vec::new();
        for task in self.tasks {
            let position = self.cursor.get(&instance_name(&task.id));
            // A staging task has no files yet.
            if position.stage == Stage::Complete || task.state == TaskState::Staging {
                continue;
            }
            for (stream, after) in [
                (Stream::Stdout, position.stdout),
                (Stream::Stderr, position.stderr),
            ] {
                queries.push(OutputQuery {
                    task_id: task.id.clone(),
                    stream,
                    file: Place::of(task, stream.name().to_string()),
                    after,
                    bytes_max: budget.each.min(budget.total / streams),
                    had_stopped: !task.state.is_live(),
                });
            }
        }
        queries
    }

    /// Merges the results of [`Reader::queries`].
    pub fn log(&self, outputs: &[Output]) -> Log {
        let mut log = Log::default();
        let mut next = Cursor::default();
        for task in self.tasks {
            let own: Vec<&Output> = outputs
                .iter()
                .filter(|output| output.query.task_id == task.id)
                .collect();
            let name = instance_name(&task.id);
            let position = self.add_task(&mut log, task, &name, &own);
            next.set(name, position);
        }
        // The sort is stable, so lines with the same time keep their order.
        log.lines.sort_by_key(|line| line.order);
        log.lines_omitted = log.lines.len().saturating_sub(LINES_MAX);
        log.lines.drain(..log.lines_omitted);
        log.next = next.to_string();
        log
    }

    fn add_task(&self, log: &mut Log, task: &Task, name: &str, outputs: &[&Output]) -> Position {
        let mut position = self.cursor.get(name);
        let mut lines = Vec::new();
        let mut problem = None;
        for Output { query, parts } in outputs {
            match (parts, query.stream) {
                (Err(reason), _) => problem = Some(reason),
                (Ok(parts), Stream::Stdout) => {
                    position.stdout = self.add_stream(&mut lines, task, query, parts);
                }
                (Ok(parts), _) => position.stderr = self.add_stream(&mut lines, task, query, parts),
            }
        }
        if outputs.iter().any(|output| output.query.had_stopped) {
            if position.stage == Stage::Running && self.search.is_empty() {
                let last = lines.iter().map(|line| line.order).max();
                lines.push(end_of(task, last.unwrap_or_default()));
            }
            position.stage = match problem {
                Some(_) => Stage::Stopped,
                None => Stage::Complete,
            };
        }
        if let Some(reason) = problem {
            let host = self.cluster.name(&task.agent_id);
            let reason = shortened(reason, 200);
            let text = format!("The output of {name} on {host} cannot be read: {reason}");
            log.problems.push(cleaned(&text));
        }
        log.lines.extend(lines);
        position
    }

    /// Adds the lines of one stream, and returns the offset at which the next request continues.
    fn add_stream(
        &self,
        lines: &mut Vec<Line>,
        task: &Task,
        query: &OutputQuery,
        parts: &[Text],
    ) -> Option<u64> {
        let (Some(first), Some(last)) = (parts.first(), parts.last()) else {
            return query.after;
        };
        let mut end = last.offset.saturating_add(last.length);
        let mut read = joined(parts);
        let skipped = first.offset.saturating_sub(query.after.unwrap_or(0));
        // After a gap, the first line has lost its beginning.
        if skipped > 0 && read.len() > 1 {
            read.remove(0);
        }
        if let Some((at, text)) = read.last()
            && !query.had_stopped
            && self.may_continue(*at, text)
        {
            end = end.saturating_sub(text.len() as u64);
            read.pop();
        }
        // Lines without a time are older than the others, unless they have just been written.
        let known = read.iter().find_map(|(at, _)| *at);
        let mut order = known.unwrap_or(match query.after {
            Some(_) => self.now,
            None => task.changed_at,
        });
        let instance = instance_name(&task.id);
        let line = |at, stream, text, order| Line {
            at,
            instance: instance.clone(),
            stream,
            text,
            order,
        };
        if skipped > 0 {
            let text = gap_note(query, skipped, !self.search.is_empty());
            lines.push(line(None, Stream::Note, text, order));
        }
        let search = self.search.to_lowercase();
        for (at, text) in read {
            // A stream keeps its order, even if its host's clock was set back.
            order = order.max(at.unwrap_or_default());
            let text = cleaned(&text);
            if search.is_empty() || text.to_lowercase().contains(&search) {
                lines.push(line(at, query.stream, truncated(text), order));
            }
        }
        Some(end)
    }

    /// Whether the last line that was read should be left for the next request.
    fn may_continue(&self, at: Option<Moment>, text: &str) -> bool {
        // With invalid UTF-8, the length of the text is not that of its bytes in the file.
        let has_exact_length = !text.contains(char::REPLACEMENT_CHARACTER);
        let is_recent = at.is_none_or(|at| self.now.since(at) < INCOMPLETE_LINE_WAIT);
        !text.ends_with('\n') && text.len() < LINE_BYTES_MAX && has_exact_length && is_recent
    }
}

/// Splits parts into lines. A line may span several parts.
fn joined(parts: &[Text]) -> Vec<(Option<Moment>, String)> {
    let mut lines: Vec<(Option<Moment>, String)> = Vec::new();
    for (at, piece) in parts.iter().flat_map(Text::timed_lines) {
        match lines.last_mut() {
            Some((_, text)) if !text.ends_with('\n') => text.push_str(piece),
            _ => lines.push((at, piece.to_string())),
        }
    }
    lines
}

fn gap_note(query: &OutputQuery, skipped: u64, is_search: bool) -> String {
    let size = bytes(skipped);
    let stream = query.stream.name();
    match (query.after, is_search) {
        (None, true) => format!("The first {size} of {stream} were not searched."),
        (None, false) => format!("The first {size} of {stream} are not shown."),
        (Some(_), _) => format!("{size} of {stream} were skipped here."),
    }
}

/// The line that says how a task has stopped. It follows the task's last line, written at `last`.
fn end_of(task: &Task, last: Moment) -> Line {
    let word = task.state.word();
    let message = task.explanation().map_or("", |status| &status.message);
    let text = match shortened(message, LINE_BYTES_MAX) {
        message if message.is_empty() => word.to_string(),
        message => format!("{word}: {message}"),
    };
    Line {
        at: Some(task.changed_at),
        instance: instance_name(&task.id),
        stream: match task.state.family() {
            Family::Bad => Stream::Failure,
            _ => Stream::Note,
        },
        text: cleaned(&text),
        order: last.max(task.changed_at),
    }
}

/// Removes the line break and colours, and replaces other control characters by symbols.
fn cleaned(line: &str) -> String {
    let mut text = String::with_capacity(line.len());
    let mut rest = line.trim_end_matches(['\n', '\r']);
    while let Some(c) = rest.chars().next() {
        let after_colour = rest.strip_prefix("\x1b[").and_then(|code| {
            let end = code.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
            end.strip_prefix('m')
        });
        if let Some(after) = after_colour {
            rest = after;
            continue;
        }
        text.push(match c {
            '\t' => c,
            _ => symbol(c).unwrap_or(c),
        });
        rest = &rest[c.len_utf8()..];
    }
    text
}

fn truncated(text: String) -> String {
    if text.len() <= LINE_BYTES_MAX {
        return text;
    }
    format!("{}\u{2026}", crate::query::start(&text, LINE_BYTES_MAX))
}
