//! `tepui logs`: the output of a task, or of all instances of an application together.

mod print;
mod select;
pub mod source;

use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::find::short;
use crate::recall;
use crate::session::Session;
use crate::show::instances::label;
use crate::show::tasks::path;
use crate::text::{age, command, first_line, plain, plain_line};
use clap::Args;
use print::{Printer, Times};
use select::{meant, previous};
use source::{Line, Source};
use std::time::Duration;
use tepui_api::model::Family;
use tepui_api::view::{TaskDetail, TaskRow};
use tepui_core::access::{Action, Object};

/// The interval at which tasks are polled for new output.
const PAUSE: Duration = Duration::from_secs(1);

/// The number of polls between two searches for new instances of an app.
const PAUSES: u64 = 5;

/// The maximum length of the reason for a task's end, in columns.
const REASON_MAX: usize = 300;

/// Flags of `tepui logs`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// A task, an app or a pod (shows all its instances), a group or a Compose project (shows all
    /// its apps), a job (shows its last run), or a submission of the queue, as in q12 or q12.3.
    #[arg(value_name = "TASK")]
    name: String,
    /// Keep printing new output as it is written.
    #[arg(short, long)]
    follow: bool,
    /// Show only the instance or run that ended last, for example after a crash.
    #[arg(short, long, conflicts_with_all = ["follow", "since", "framework"])]
    previous: bool,
    /// Show standard output and standard error together, in the order of their times. This is the
    /// default on a terminal.
    #[arg(long, group = "stream")]
    both: bool,
    /// Show only standard output. This is the default for a pipe or a file.
    #[arg(long, group = "stream")]
    stdout: bool,
    /// Show only standard error.
    #[arg(long, group = "stream")]
    stderr: bool,
    /// Show this file from the sandbox instead.
    #[arg(long, value_name = "PATH", group = "stream")]
    file: Option<String>,
    /// Begin each line with the date and time (UTC) at which the task wrote it. A terminal shows
    /// the time of day by default.
    #[arg(short, long, conflicts_with = "file")]
    timestamps: bool,
    /// Show no times on a terminal.
    #[arg(long, conflicts_with = "timestamps")]
    no_timestamps: bool,
    /// The number of lines to show from the end of each task's log. `tepui cat` prints a whole
    /// file.
    #[arg(
        short = 'n',
        long,
        alias = "tail",
        value_name = "COUNT",
        default_value_t = 100
    )]
    lines: usize,
    /// For an app, also include instances that stopped since this time.
    #[arg(long, value_name = "TIME", default_value = "10m")]
    since: String,
    /// Only match tasks of this framework (name or ID). By default, the newest task with the ID is
    /// used.
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,
    #[command(flatten)]
    pub to: To,
}

impl Flags {
    fn files(&self, is_terminal: bool) -> Vec<&str> {
        match &self.file {
            Some(file) => vec![file],
            None if self.stderr => vec!["stderr"],
            None if self.both || is_terminal && !self.stdout => vec!["stdout", "stderr"],
            None => vec!["stdout"],
        }
    }

    fn printer(&self, is_terminal: bool) -> Printer {
        let times = if self.timestamps {
            Times::Full
        } else if is_terminal && !self.no_timestamps && self.file.is_none() {
            Times::Short
        } else {
            Times::Hidden
        };
        Printer::new(times, is_terminal || self.both || self.timestamps)
    }
}

/// The files of one task that are read.
struct Log {
    task: TaskRow,
    sources: Vec<Source>,
    /// Whether an error about reading this task was already shown to the user.
    has_failed: bool,
    /// Whether the task had ended before its files were read, so that nothing can follow.
    is_complete: bool,
}

impl Log {
    fn new(task: TaskRow, files: &[&str]) -> Log {
        let sources = files.iter().map(|file| Source::new(task.clone(), file));
        Log {
            sources: sources.collect(),
            task,
            has_failed: false,
            is_complete: false,
        }
    }

    fn has_more(&self) -> bool {
        self.sources.iter().any(|source| source.has_more)
    }

    /// Reads the last `count` lines. Returns whether the task has written anything.
    fn read_end(
        &mut self,
        session: &mut Session<'_, '_>,
        printer: &mut Printer,
        count: usize,
    ) -> Result<bool, Failure> {
        let mut lines = Vec::new();
        for (index, source) in self.sources.iter_mut().enumerate() {
            match source.end(session, count) {
                Ok(more) => lines.extend(more),
                // A task can delete its `stderr`, which must not hide its `stdout`.
                Err(failure) if index > 0 && failure.code == code::MISSING => {}
                Err(failure) => return Err(failure),
            }
            source.report_missed(session)?;
        }
        // Without times, it is unknown which stream has the last lines, so keep those of both.
        if self.sources.len() > 1 && lines.iter().all(|line| line.time.is_some()) {
            lines.sort_by_key(|line| line.order);
            lines.drain(..lines.len().saturating_sub(count));
        }
        let has_output = !lines.is_empty() || self.sources.iter().any(Source::has_rest);
        printer.add(session, &self.task, lines);
        self.is_complete = has_ended(&self.task);
        Ok(has_output)
    }

    /// Reads at most one chunk of each file. Returns whether there was a new line.
    fn read_new(
        &mut self,
        session: &mut Session<'_, '_>,
        printer: &mut Printer,
    ) -> Result<bool, Failure> {
        let mut has_output = false;
        for source in &mut self.sources {
            let lines = source.new_lines(session)?;
            source.report_missed(session)?;
            has_output |= !lines.is_empty();
            printer.add(session, &self.task, lines);
        }
        Ok(has_output)
    }

    /// Adds the last lines that have no newline.
    fn add_rest(&mut self, session: &Session<'_, '_>, printer: &mut Printer) {
        let rest = self.sources.iter_mut().filter_map(Source::take_rest);
        printer.add(session, &self.task, rest.collect::<Vec<Line>>());
    }

    /// Reports once that a file is missing or the agent is unreachable, so that the other tasks are
    /// still read. Fails if the token was refused or the output was closed, as that lasts.
    fn complain(&mut self, session: &mut Session<'_, '_>, failure: Failure) -> Result<(), Failure> {
        if [code::REFUSED, code::UNREAD].contains(&failure.code) {
            return Err(failure);
        }
        if !self.has_failed {
            self.has_failed = true;
            session.hint(format_args!("tepui: {}", failure.message));
        }
        Ok(())
    }
}

fn has_lost_access(session: &mut Session<'_, '_>, logs: &[Log]) -> bool {
    let rights = crate::act::secrets::own_rights(session);
    let mut apps = logs.iter().filter_map(|log| log.task.app_id.as_deref());
    apps.any(|app| !rights.allows(Action::ViewApps, &Object::app(app)))
}

fn has_ended(task: &TaskRow) -> bool {
    !task.is_live() && matches!(task.state.family(), Family::Over | Family::Bad)
}

fn tasks_of(logs: &[Log]) -> Vec<&TaskRow> {
    logs.iter().map(|log| &log.task).collect()
}

/// Prints the last `lines` lines of one task's output file `file`.
pub fn last(
    session: &mut Session<'_, '_>,
    task: &TaskRow,
    file: &str,
    lines: usize,
) -> Result<(), Failure> {
    let mut printer = Printer::new(Times::Hidden, false);
    Log::new(task.clone(), &[file]).read_end(session, &mut printer, lines)?;
    printer.flush(session)
}

/// Prints the last `count` lines of both outputs of a task of `app` on standard error.
pub fn quote(
    session: &mut Session<'_, '_>,
    app: &str,
    task_id: &str,
    count: usize,
) -> Result<(), Failure> {
    let task = crate::show::tasks::one(session, task_id, None)?;
    let mut lines = Vec::new();
    for file in ["stdout", "stderr"] {
        let mut source = Source::new(task.clone(), file);
        lines.extend(source.end(session, count)?);
        lines.extend(source.take_rest());
    }
    lines.sort_by_key(|line| line.order);
    if !lines.is_empty() {
        session.hint(format_args!("The output of {}:", session.shown(app)));
    }
    for line in lines {
        session.hint(format_args!("  | {}", plain_line(&line.text)));
    }
    Ok(())
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let is_terminal = session.around.screen.is_some();
    let files = flags.files(is_terminal);
    let find = if flags.previous { previous } else { meant };
    let mut all = find(session, flags)?;
    if all.is_app && recall::instances(session, &all.tasks[0], &flags.since) {
        all = meant(session, flags)?;
    }
    if all.total > all.tasks.len() {
        let shown = all.tasks.len();
        let name = plain(&flags.name).into_owned();
        session.hint(format_args!("{shown} of {} tasks of {name}", all.total));
    }
    let mut logs = Vec::from_iter(all.tasks.into_iter().map(|task| Log::new(task, &files)));
    let is_alone = logs.len() == 1;
    let mut printer = flags.printer(is_terminal);
    printer.name(session, &tasks_of(&logs));
    let mut has_output = false;
    for log in &mut logs {
        match log.read_end(session, &mut printer, flags.lines) {
            Ok(has_written) => has_output |= has_written,
            Err(failure) if is_alone && !(flags.follow && log.task.is_live()) => {
                return Err(failure);
            }
            Err(failure) => log.complain(session, failure)?,
        }
        has_output |= log.has_failed;
        if !printer.is_merged {
            printer.flush(session)?;
        } else if log.is_complete || !flags.follow {
            log.add_rest(session, &mut printer);
        }
    }
    printer.flush(session)?;
    if is_alone && !has_output && !flags.follow {
        let text = nothing_written(&logs[0].task, &files);
        session.hint(format_args!("{text}"));
    }
    if is_terminal || flags.previous {
        report_last_end(session, &logs, flags.previous);
    }
    if flags.follow && (all.is_app || !is_alone) {
        follow_app(session, flags, &mut logs, &mut printer)?;
    } else if flags.follow {
        follow(session, &mut logs[0], &mut printer)?;
    }
    for log in &mut logs {
        log.add_rest(session, &mut printer);
    }
    printer.flush(session)
}

/// Tells the user which of the tasks failed last, and why. With `includes_stops`, a task that
/// finished or was killed counts too.
fn report_last_end(session: &mut Session<'_, '_>, logs: &[Log], includes_stops: bool) {
    let tasks = logs.iter().map(|log| &log.task);
    let ended = tasks.filter(|task| includes_stops || task.state.family() == Family::Bad);
    if let Some(task) = ended.max_by_key(|task| task.changed_at) {
        report_end(session, task, logs.len() > 1);
    }
}

fn report_end(session: &mut Session<'_, '_>, task: &TaskRow, is_among_others: bool) {
    let id = short(&label(&task.task_id));
    let ago = age(session.now().since(task.changed_at));
    let mut text = format!("{id} ended {ago} ago as {}", task.state.names()[0]);
    if !task.why().is_empty() {
        text += &format!(": {}", plain(&first_line(task.why(), REASON_MAX)));
    }
    if is_among_others {
        text += &format!("\nFor its log alone: {}", command(&["logs", &id]));
    }
    session.hint(format_args!("{text}"));
}

/// Returns a hint for a task with no output. The cause of a failure is often in another file.
fn nothing_written(task: &TaskRow, files: &[&str]) -> String {
    let id = short(&task.task_id);
    let file = short(&files.join(" or "));
    let errors = command(&["logs", &id, "--stderr"]);
    match task.state.family() {
        Family::Bad if file == "stdout" => format!("{id} wrote nothing to stdout: see `{errors}`"),
        Family::Bad => {
            let all = command(&["tasks", &id]);
            format!("{id} wrote nothing to {file}: see `{all}`")
        }
        _ if task.is_live() && file == "stdout" => {
            format!("{id} has written nothing to stdout yet: see `{errors}`")
        }
        _ if task.is_live() => format!("{id} has written nothing to {file} yet"),
        _ => format!("{id} wrote nothing to {file}"),
    }
}

/// Writes the new output of one task until it has ended.
fn follow(
    session: &mut Session<'_, '_>,
    log: &mut Log,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let task = path(&log.task);
    for pauses in 1_u64.. {
        // A busy task writes more than one chunk per poll, so only sleep once caught up.
        if !log.has_more() {
            session.around.world.sleep(PAUSE);
        }
        let read = log.read_new(session, printer);
        printer.flush(session)?;
        match read {
            Ok(true) => continue,
            Ok(false) => {}
            // Continue polling, because the task may not have started yet, or a new leader may
            // still be recovering.
            Err(failure) => log.complain(session, failure)?,
        }
        if !pauses.is_multiple_of(PAUSES) {
            continue;
        }
        match session.view::<TaskDetail>(&task) {
            Ok(newest) if newest.row.is_live() => {}
            Ok(newest) => {
                // The task has finished, so read the rest of its output. If it never wrote
                // anything, this read fails with the reason.
                for source in &mut log.sources {
                    source.task = newest.row.clone();
                }
                loop {
                    let read = log.read_new(session, printer);
                    printer.flush(session)?;
                    read?;
                    if !log.has_more() {
                        return Ok(());
                    }
                }
            }
            Err(failure) if failure.code == code::MISSING => return Ok(()),
            Err(_) => {}
        }
    }
    Ok(())
}

/// Follows the output of all instances of an app, including those that start later, until the
/// command is interrupted.
fn follow_app(
    session: &mut Session<'_, '_>,
    flags: &Flags,
    logs: &mut Vec<Log>,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let is_terminal = session.around.screen.is_some();
    for pauses in 1_u64.. {
        if !logs.iter().any(Log::has_more) {
            session.around.world.sleep(PAUSE);
        }
        let mut failed = Vec::new();
        for log in logs.iter_mut().filter(|log| !log.is_complete) {
            match log.read_new(session, printer) {
                Ok(_) if has_ended(&log.task) && !log.has_more() => {
                    log.is_complete = true;
                    log.add_rest(session, printer);
                    if is_terminal && log.task.state.family() == Family::Bad {
                        failed.push(log.task.clone());
                    }
                }
                Ok(_) => {}
                Err(failure) => log.complain(session, failure)?,
            }
        }
        printer.flush(session)?;
        for task in &failed {
            report_end(session, task, false);
        }
        if !pauses.is_multiple_of(PAUSES) {
            continue;
        }
        let tasks = match meant(session, flags) {
            Ok(all) => all.tasks,
            Err(failure) if failure.code == code::REFUSED => return Err(failure),
            // An app that the caller may no longer see looks like one that was destroyed.
            Err(failure) if failure.code == code::MISSING && has_lost_access(session, logs) => {
                let text =
                    "you no longer have the permission to read this output: see `tepui whoami`";
                return Err(Failure::new(code::REFUSED, text));
            }
            Err(_) => continue,
        };
        let is_same = |log: &Log, task: &TaskRow| {
            log.task.task_id == task.task_id && log.task.framework_id == task.framework_id
        };
        // Drop the instances that are gone, since they produce no more output.
        logs.retain(|log| tasks.iter().any(|task| is_same(log, task)));
        for task in tasks {
            match logs.iter_mut().find(|log| is_same(log, &task)) {
                Some(log) => log.task = task,
                None => logs.push(Log::new(task, &flags.files(is_terminal))),
            }
        }
        printer.name(session, &tasks_of(logs));
    }
    Ok(())
}
