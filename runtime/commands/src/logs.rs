//! `tepui logs`: the output of a task, or of all instances of an application together.

mod source;

use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::find::short;
use crate::list::{ListRequest, first, term};
use crate::recall;
use crate::session::Session;
use crate::text::{Tone, command, plain, plain_line, toned, width};
use crate::things::schedulers::{task_of_app, task_of_job};
use crate::things::tasks::{is_of, newest, one, path};
use clap::Args;
use source::Source;
use std::collections::HashSet;
use std::time::Duration;
use tepui_page::model::Family;
use tepui_page::query::LIMIT_MAX;
use tepui_page::view::{TaskDetail, TaskRow};

/// The maximum number of tasks whose logs are read at once.
const TASKS_MAX: usize = 64;

/// The interval at which tasks are polled for new output.
const PAUSE: Duration = Duration::from_secs(1);

/// The number of polls between two searches for new instances of an app.
const PAUSES: u64 = 5;

/// Flags of `tepui logs`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// A task, an app (shows all its instances), or a job (shows its last run).
    #[arg(value_name = "TASK")]
    name: String,
    /// Keep printing new output as it is written.
    #[arg(short, long)]
    follow: bool,
    /// Show standard error instead of standard output.
    #[arg(long)]
    stderr: bool,
    /// Show this file from the sandbox instead.
    #[arg(long, value_name = "PATH", conflicts_with = "stderr")]
    file: Option<String>,
    /// The number of lines to show from the end of each task's log. `tepui cat` prints a whole
    /// file.
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 100)]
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

/// Translates the name of an app or job into the master's name for its tasks: the app's application
/// name, or the task id of the job's last run. Returns `None` for any other name.
fn scheduled(session: &mut Session<'_, '_>, name: &str) -> Option<String> {
    let Some(task) = task_of_app(session, name) else {
        return task_of_job(session, name);
    };
    Some(one(session, &task, None).ok()?.app.to_string())
}

/// The tasks that match a name.
struct MatchingTasks {
    tasks: Vec<TaskRow>,
    /// Whether the name is that of an app, which can have more than [`TASKS_MAX`] tasks.
    is_app: bool,
    total: usize,
}

fn meant(session: &mut Session<'_, '_>, flags: &Flags) -> Result<MatchingTasks, Failure> {
    if let Some(meant) = named_exactly(session, flags)? {
        return Ok(meant);
    }
    let name = scheduled(session, &flags.name).unwrap_or_else(|| flags.name.clone());
    let renamed = Flags {
        name,
        ..flags.clone()
    };
    if renamed.name != flags.name
        && let Some(meant) = named_exactly(session, &renamed)?
    {
        return Ok(meant);
    }
    let task = one(session, &renamed.name, flags.framework.as_deref());
    task.map(only)
        .or_else(|failure| containers(session, &flags.name).ok_or(failure))
}

/// Returns the containers of a pod instance. The instance itself is not a task: the container `db`
/// of `shop.UUID` is the task `shop.UUID_db`.
fn containers(session: &mut Session<'_, '_>, instance: &str) -> Option<MatchingTasks> {
    let filter = term("task", ':', instance);
    let asked = ListRequest::first(&filter, TASKS_MAX);
    let (mut tasks, _) = first::<TaskRow>(session, "tasks", &asked).ok()?;
    let prefix = format!("{instance}_");
    // Keep only the pod's containers. The task id of an app in a group, such as `shop_web.UUID`,
    // also contains `_`, but has a dot after it.
    tasks.retain(|task| (task.task_id.strip_prefix(&prefix)).is_some_and(|own| !own.contains('.')));
    let total = tasks.len();
    (instance.contains('.') && total > 0).then_some(MatchingTasks {
        tasks,
        is_app: false,
        total,
    })
}

fn only(task: TaskRow) -> MatchingTasks {
    MatchingTasks {
        tasks: vec![task],
        is_app: false,
        total: 1,
    }
}

/// The task with this id, or the recent tasks of this application.
fn named_exactly(
    session: &mut Session<'_, '_>,
    flags: &Flags,
) -> Result<Option<MatchingTasks>, Failure> {
    let framework = flags.framework.as_deref();
    let mut read = |filter: String, sort, limit| {
        let asked = ListRequest {
            filter: &filter,
            sort: Some(sort),
            limit: if framework.is_some() {
                LIMIT_MAX
            } else {
                limit
            },
            ..ListRequest::default()
        };
        let (mut tasks, mut total) = first::<TaskRow>(session, "tasks", &asked)?;
        if let Some(framework) = framework {
            tasks.retain(|task| is_of(task, framework));
            total = tasks.len();
            tasks.truncate(limit);
        }
        Ok::<_, Failure>((tasks, total))
    };
    let (exact, _) = read(term("task", '=', &flags.name), "task", 1)?;
    if !exact.is_empty() {
        return Ok(Some(only(one(session, &flags.name, framework)?)));
    }
    let app = term("app", '=', &flags.name);
    let since = term("since", ':', &flags.since);
    // List the most recently stopped tasks first, since they are often why the user reads the logs.
    let ended = format!("{app} state:over {since}");
    let (mut tasks, ended) = read(ended, "-changed", TASKS_MAX / 2)?;
    let (live, running) = read(format!("{app} state:live"), "task", TASKS_MAX - tasks.len())?;
    tasks.extend(live);
    let total = ended + running;
    if tasks.is_empty() {
        return Ok(None);
    }
    // Each `tepui execute` is a separate framework, so several tasks can have the same id. Show
    // only the newest.
    if tasks.len() > 1
        && let Some(task) = newest(session, &tasks, total)?
    {
        return Ok(Some(only(task)));
    }
    Ok(Some(MatchingTasks {
        tasks,
        is_app: true,
        total,
    }))
}

/// Chooses the prefix of each line when several tasks are shown.
#[derive(Clone, Copy)]
struct Names {
    /// Whether the tasks are on several hosts.
    has_host: bool,
    /// Whether the prefix must include the framework, because tasks of different frameworks have
    /// the same task id.
    has_framework: bool,
    wide: usize,
}

impl Names {
    /// Works out how to prefix each log line with the name of its task. Returns `None` if there is
    /// only one task, whose lines need no prefix.
    fn of(sources: &[Source]) -> Option<Names> {
        let [first, rest @ ..] = sources else {
            return None;
        };
        let ids: HashSet<&str> = sources.iter().map(|source| &*source.task.task_id).collect();
        let mut names = Names {
            has_host: rest
                .iter()
                .any(|source| source.task.hostname != first.task.hostname),
            has_framework: ids.len() < sources.len(),
            wide: 0,
        };
        let widths = sources
            .iter()
            .map(|source| width(&names.name(&source.task)));
        names.wide = widths.max().unwrap_or(0).min(60);
        (!rest.is_empty()).then_some(names)
    }

    fn name(self, task: &TaskRow) -> String {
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

fn write(
    session: &mut Session<'_, '_>,
    source: &mut Source,
    lines: &[String],
    names: Option<Names>,
) -> Result<(), Failure> {
    if let missed @ 1.. = std::mem::take(&mut source.missed) {
        session.around.out.flush()?;
        let id = short(&source.task.task_id);
        session.hint(format_args!(
            "tepui: {id}: missed {missed} bytes of output that are no longer kept"
        ));
    }
    for line in lines {
        let line = plain_line(line);
        let Some(names) = names else {
            session.say(format_args!("{line}"))?;
            continue;
        };
        let name = names.name(&source.task);
        let gap = names.wide.saturating_sub(width(&name));
        let name = format!("{name}{:gap$} |", "");
        let name = toned(&name, Tone::Quiet, session.around.has_colour);
        session.say(format_args!("{name} {line}"))?;
    }
    Ok(())
}

/// Prints the last `lines` lines of one task's output file `file`.
pub fn last(
    session: &mut Session<'_, '_>,
    task: &TaskRow,
    file: &str,
    lines: usize,
) -> Result<(), Failure> {
    let mut source = Source::new(task.clone(), file);
    let lines = source.end(session, lines)?;
    write(session, &mut source, &lines, None)
}

/// Reports once that a task's file is missing or its agent is unreachable. The other tasks are
/// still read.
fn complain(session: &mut Session<'_, '_>, source: &mut Source, failure: &Failure) {
    if !source.has_failed {
        source.has_failed = true;
        session.hint(format_args!("tepui: {}", failure.message));
    }
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let file = match &flags.file {
        Some(file) => file,
        None if flags.stderr => "stderr",
        None => "stdout",
    };
    let mut all = meant(session, flags)?;
    if all.is_app && recall::instances(session, &all.tasks[0], &flags.since) {
        all = meant(session, flags)?;
    }
    let tasks = all.tasks;
    let is_app = all.is_app;
    let total = all.total;
    if total > tasks.len() {
        let shown = tasks.len();
        let name = plain(&flags.name).into_owned();
        session.hint(format_args!("{shown} of {total} tasks of {name}"));
    }
    let mut sources: Vec<Source> = tasks
        .into_iter()
        .map(|task| Source::new(task, file))
        .collect();
    let mut names = Names::of(&sources);
    let mut has_output = false;
    for source in &mut sources {
        match source.end(session, flags.lines) {
            Ok(lines) => {
                has_output |= !lines.is_empty() || !source.rest.is_empty();
                write(session, source, &lines, names)?;
            }
            Err(failure) if names.is_none() && !(flags.follow && source.task.is_live()) => {
                return Err(failure);
            }
            Err(failure) => complain(session, source, &failure),
        }
        has_output |= source.has_failed;
    }
    if let ([source], false) = (&*sources, has_output || flags.follow) {
        let text = nothing_written(source);
        session.hint(format_args!("{text}"));
    }
    if flags.follow && (is_app || sources.len() > 1) {
        follow_app(session, flags, &mut sources, file, &mut names)?;
    } else if let (true, [source]) = (flags.follow, &mut *sources) {
        follow(session, source)?;
    }
    for source in &mut sources {
        let rest = std::mem::take(&mut source.rest);
        if !rest.is_empty() {
            write(session, source, &[rest], names)?;
        }
    }
    Ok(())
}

/// Returns a hint for a task with no output. The cause of a failure is often in another file.
fn nothing_written(source: &Source) -> String {
    let task = &source.task;
    let id = short(&task.task_id);
    let file = short(&source.file);
    match task.state.family() {
        Family::Bad if file == "stdout" => {
            let errors = command(&["logs", &id, "--stderr"]);
            format!("{id} wrote nothing to stdout: see `{errors}`")
        }
        Family::Bad => {
            let all = command(&["tasks", &id]);
            format!("{id} wrote nothing to {file}: see `{all}`")
        }
        _ if task.is_live() => format!("{id} has written nothing to {file} yet"),
        _ => format!("{id} wrote nothing to {file}"),
    }
}

/// Writes the new output of one task until it has ended.
fn follow(session: &mut Session<'_, '_>, source: &mut Source) -> Result<(), Failure> {
    let task = path(&source.task);
    for pauses in 1_u64.. {
        session.around.out.flush()?;
        // A busy task writes more than one chunk per poll, so only sleep once caught up.
        if !source.has_more {
            session.around.world.sleep(PAUSE);
        }
        // Report a read error but continue polling, because the task may not have started yet, or a
        // new leader may still be recovering.
        let lines = source.new_lines(session).unwrap_or_else(|failure| {
            complain(session, source, &failure);
            Vec::new()
        });
        write(session, source, &lines, None)?;
        if !pauses.is_multiple_of(PAUSES) || !lines.is_empty() {
            continue;
        }
        match session.view::<TaskDetail>(&task) {
            Ok(newest) if newest.row.is_live() => {}
            Ok(newest) => {
                // The task has finished, so read the rest of its output. If it never wrote
                // anything, this read fails with the reason.
                source.task = newest.row;
                loop {
                    let lines = source.new_lines(session)?;
                    write(session, source, &lines, None)?;
                    if !source.has_more {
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
    sources: &mut Vec<Source>,
    file: &str,
    names: &mut Option<Names>,
) -> Result<(), Failure> {
    for pauses in 1_u64.. {
        session.around.out.flush()?;
        if !sources.iter().any(|source| source.has_more) {
            session.around.world.sleep(PAUSE);
        }
        for source in &mut *sources {
            match source.new_lines(session) {
                Ok(lines) => write(session, source, &lines, *names)?,
                Err(failure) => complain(session, source, &failure),
            }
        }
        if !pauses.is_multiple_of(PAUSES) {
            continue;
        }
        let Ok(MatchingTasks { tasks, .. }) = meant(session, flags) else {
            continue;
        };
        let is_same = |source: &Source, task: &TaskRow| {
            source.task.task_id == task.task_id && source.task.framework_id == task.framework_id
        };
        // Drop the instances that are gone, since they produce no more output.
        sources.retain(|source| tasks.iter().any(|task| is_same(source, task)));
        for task in tasks {
            if !sources.iter().any(|source| is_same(source, &task)) {
                sources.push(Source::new(task, file));
            }
        }
        // Keep prefixing each log line with its task's name, even when only one of the app's tasks
        // is left.
        *names = Names::of(sources).or(*names);
    }
    Ok(())
}
