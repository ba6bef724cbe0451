use super::instances::{Workload, abbreviated, with_short_id};
use super::{Facts, asks_for_one, named, words, write_json};
use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::find::{Finder, Lookup, exact, find, find_among, nothing, only_similar, several, short};
use crate::list::{
    Column, Format, Kind, ListRequest, Listing, Terms, first, list, number, term, text, wide,
};
use crate::recall;
use crate::session::{Session, encoded};
use crate::table::Cell;
use crate::text::{Tone, age, command, cpus, day_clock, first_line, mib, resources, toned};
use clap::Args;
use tepui_api::model::{Family, Port, TaskState};
use tepui_api::view::{FrameworkRow, TaskDetail, TaskRow};

/// Flags of `tepui tasks`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// A task to show in detail, an app, a pod or a job, or search terms: a full or partial name,
    /// ID, host or port, or a filter such as cpus>4.
    #[arg(value_name = "TASK")]
    words: Vec<String>,
    /// Only list tasks in these states, separated by commas, such as failed, running, live or bad.
    #[arg(long)]
    state: Option<String>,
    /// Only list tasks of frameworks whose name contains this.
    #[arg(long)]
    framework: Option<String>,
    /// Only list tasks in this role.
    #[arg(long)]
    role: Option<String>,
    /// Only list tasks on agents whose name contains this.
    #[arg(long)]
    agent: Option<String>,
    /// Only list tasks that changed since this time, such as 1h or 14:05 (UTC).
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only list tasks with this label.
    #[arg(short, long, value_name = "KEY=VALUE")]
    label: Option<String>,
    #[command(flatten)]
    pub listing: Listing,
    #[command(flatten)]
    pub to: To,
}

/// The maximum length of a task's reason in a list, in columns.
const REASON_MAX: usize = 300;

const COLUMNS: &[Column<TaskRow>] = &[
    text("STATE", |task, _| state(task.state)),
    text("TASK", |task, _| (&*task.task_id).into()),
    text("FRAMEWORK", |task, _| (&*task.framework).into()),
    text("AGENT", |task, _| (&*task.hostname).into()),
    wide(text("FRAMEWORK ID", |task, _| (&*task.framework_id).into())),
    wide(text("ROLE", |task, _| (&*task.role).into())),
    wide(number("CPUS", |task, _| cpus(task.resources.cpus).into())),
    wide(number("MEM", |task, _| mib(task.resources.mem).into())),
    wide(text("PORTS", |task, _| ports(&task.ports).into())),
    number("AGE", |task, now| age(now.since(task.changed_at)).into()),
    text("REASON", |task, _| {
        first_line(reason(task), REASON_MAX).into_owned().into()
    }),
];

pub const KIND: &Kind<TaskRow> = &Kind {
    path: "tasks",
    things: "tasks",
    columns: COLUMNS,
    name: |task| &task.task_id,
};

/// Like [`COLUMNS`], with short ids and the names of hosts.
const SHORT_COLUMNS: &[Column<TaskRow>] = &{
    let mut columns = [COLUMNS[0]; COLUMNS.len()];
    columns.copy_from_slice(COLUMNS);
    columns[1] = text("TASK", |task, _| abbreviated(&task.task_id).into());
    columns[3] = text("AGENT", |task, _| task.shown_host().into());
    columns
};

/// The list for a terminal.
const SHORT_KIND: &Kind<TaskRow> = &Kind {
    path: KIND.path,
    things: KIND.things,
    columns: SHORT_COLUMNS,
    name: KIND.name,
};

pub const FINDER: &Finder<TaskRow> = &Finder {
    kind: KIND,
    thing: "task",
    sort: "task",
    steps: &[
        "task={}",
        "name={} state:live",
        "name={}",
        "task:{} state:live",
        "task:{}",
        "name:{}",
    ],
    fields: &["task", "name", "framework", "agent"],
    names: |task| [&task.task_id, &task.name],
    beside: |task, now| {
        let framework = short(&task.framework);
        let id = short(&task.framework_id);
        let since = age(now.since(task.changed_at));
        format!("{framework} ({id}), {} for {since}", task.state.names()[0])
    },
    whole: &[
        ("task", |task, id| *task.task_id == *id),
        ("name", |task, name| *task.name == *name),
        ("app", |task, app| *task.app == *app),
    ],
    live: "state:live",
    over: "does not run any more",
};

/// Builds the coloured table cell for a task's state. The state is spelled as in filters.
pub fn state(state: TaskState) -> Cell {
    let tone = match state.family() {
        Family::Running => Tone::Plain,
        Family::Coming => Tone::Coming,
        Family::Ending => Tone::Warning,
        Family::Over => Tone::Quiet,
        Family::Bad => Tone::Bad,
        Family::Unseen => Tone::Unseen,
    };
    Cell::new(state.names()[0], tone)
}

/// The reason for the task's state. Healthy running tasks have none.
fn reason(task: &TaskRow) -> &str {
    match task.healthy {
        Some(false) if task.state == TaskState::Running => "not healthy",
        _ if task.state == TaskState::Running => "",
        _ => task.why(),
    }
}

fn ports(ports: &[Port]) -> String {
    let ports: Vec<String> = ports.iter().map(|port| port.number.to_string()).collect();
    ports.join(",")
}

impl Flags {
    fn terms(&self, words: &[String]) -> Terms {
        Terms::of(words, &self.listing)
            .with("state", ':', self.state.as_ref())
            .with("framework", ':', self.framework.as_ref())
            .with("role", '=', self.role.as_ref())
            .with("agent", ':', self.agent.as_ref())
            .with("since", ':', self.since.as_ref())
            .with("label", ':', self.label.as_ref())
    }
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let is_table = flags.listing.output.format() == Format::Table;
    let kind = if is_table && session.around.screen.is_some() {
        SHORT_KIND
    } else {
        KIND
    };
    if let [word] = &flags.words[..]
        && let Some(filter) = filter_for(session, word)?
    {
        return list(session, kind, &flags.listing, &flags.terms(&[filter]));
    }
    let words = words(session, FINDER, &flags.words)?;
    let terms = flags.terms(&words);
    // Any argument besides the name means that the user wants a list.
    let one = asks_for_one(&flags.words, &flags.listing);
    if let Some(word) = one.filter(|word| terms.text() == *word) {
        let mut task = named(session, FINDER, word);
        let is_unknown = match &task {
            // The id of a job's task contains colons, so it was mistaken for a filter term.
            Ok(task) => task.is_none() && word.starts_with("ct:"),
            Err(failure) => failure.code == code::MISSING,
        };
        if is_unknown && recall::tasks(session, word) {
            task = named(session, FINDER, word);
        }
        if let Some(task) = task? {
            return show(session, &task, flags.listing.output.is_json());
        }
    }
    list(session, kind, &flags.listing, &terms)
}

/// The filter for the id of an app or a pod, or for the short id of a pod's container. Other names
/// are parts of task ids, which a search finds.
fn filter_for(session: &mut Session<'_, '_>, word: &str) -> Result<Option<String>, Failure> {
    if word.contains('/') {
        return Ok(Workload::find(session, word)?.map(|workload| workload.filter));
    }
    Ok(match &with_short_id(session, word)?[..] {
        [task] if !task.task_id.contains(word) => Some(term("task", '=', &task.task_id)),
        _ => None,
    })
}

/// Whether a task belongs to the framework that a user names: by its name, its id, or the last part
/// of its id.
pub fn is_of(task: &TaskRow, framework: &str) -> bool {
    let id = task.framework_id.strip_suffix(framework);
    task.framework.eq_ignore_ascii_case(framework)
        || id.is_some_and(|rest| rest.is_empty() || rest.ends_with('-'))
}

/// Resolves a task name for a read-only command. If several tasks have the same id, picks the
/// newest, unless `--framework` or `FRAMEWORK/TASK` selects one. For an app, a pod or a job, picks
/// one of its tasks.
pub fn one(
    session: &mut Session<'_, '_>,
    name: &str,
    framework: Option<&str>,
) -> Result<TaskRow, Failure> {
    let search = |session: &mut Session<'_, '_>| match framework {
        None => find(session, FINDER, name),
        Some(framework) => {
            let test = |task: &TaskRow| is_of(task, framework);
            find_among(session, FINDER, name, Some(&test))
        }
    };
    let mut found = search(session)?;
    // Unless the match is exact, search the agents too. Otherwise `cart.10` would be chosen for
    // `cart.1` if only an agent still has a record of `cart.1`.
    let is_whole = |task: &TaskRow| (FINDER.names)(task).contains(&name);
    let is_sure = match &found {
        Lookup::Nothing => false,
        Lookup::One(task) => is_whole(task),
        Lookup::Several(tasks, _) => tasks.iter().any(is_whole),
    };
    let is_id = |task: &TaskRow| *task.task_id == *name;
    let is_task = match &found {
        Lookup::Nothing => false,
        Lookup::One(_) => is_sure,
        Lookup::Several(tasks, _) => tasks.iter().any(is_id),
    };
    if !is_task
        && framework.is_none()
        && let Some(task) = by_other_name(session, name)?
    {
        return Ok(task);
    }
    if !is_sure && recall::tasks(session, name) {
        found = search(session)?;
    }
    let (rows, total) = match (found, framework) {
        (Lookup::One(task), _) => return Ok(task),
        (Lookup::Several(rows, total), _) => (rows, total),
        (Lookup::Nothing, Some(framework)) => {
            let text = format!("there is no task {} of {}", short(name), short(framework));
            return Err(Failure::missing(text + ": see `tepui tasks`"));
        }
        // Try the name as `FRAMEWORK/TASK`. Split at the first slash, because task ids can contain
        // slashes but framework names rarely do.
        (Lookup::Nothing, None) => {
            return match name.split_once('/') {
                Some(("", _)) => Err(nothing("task of an app", "apps", name)),
                Some((framework, task)) => one(session, task, Some(framework)),
                None => {
                    let no_task = || nothing(FINDER.thing, KIND.path, name);
                    Err(super::queue::unknown(session, name).unwrap_or_else(no_task))
                }
            };
        }
    };
    if let Some(task) = newest(session, &rows, total)? {
        return Ok(task);
    }
    Err(ambiguous(session, name, &rows, total))
}

/// The task with the short id `name`, or one of the tasks of the app, pod, job or submission
/// `name`.
fn by_other_name(session: &mut Session<'_, '_>, name: &str) -> Result<Option<TaskRow>, Failure> {
    if let Ok([task]) = <[TaskRow; 1]>::try_from(with_short_id(session, name)?) {
        return Ok(Some(task));
    }
    match Workload::find(session, name)? {
        Some(workload) => workload.choose(session),
        None => match super::queue::task_of(session, name)? {
            // The scheduler's answer is untrusted, so make sure that this recursion ends.
            Some(task_id) if task_id.starts_with("ct:") => one(session, &task_id, None).map(Some),
            _ => Ok(None),
        },
    }
}

/// Like [`by_other_name`], but never chooses.
///
/// # Errors
/// If `name` stands for several tasks, or only for tasks that have ended.
fn exactly_by_other_name(
    session: &mut Session<'_, '_>,
    name: &str,
) -> Result<Option<TaskRow>, Failure> {
    // Tasks that have ended count too, so that repeating a command cannot kill another task.
    let mut tasks = with_short_id(session, name)?;
    if tasks.is_empty() {
        let Some(workload) = Workload::find(session, name)? else {
            return Ok(None);
        };
        tasks = workload.tasks(session, "state:live")?;
    }
    match &tasks[..] {
        [task] if task.is_live() => Ok(tasks.pop()),
        [] | [_] => Err(Failure::missing(format!("{} {}", short(name), FINDER.over))),
        _ => Err(ambiguous(session, name, &tasks, tasks.len())),
    }
}

/// Finds the one running task that a command should change. `name` is the task's full or short id,
/// its name, or its app or job. As in [`one`], `framework` selects among tasks that have the same
/// id.
pub fn exactly_one(
    session: &mut Session<'_, '_>,
    name: &str,
    framework: Option<&str>,
) -> Result<TaskRow, Failure> {
    let found = match framework {
        None => exact(session, FINDER, name, None)?,
        Some(framework) => {
            // One framework's name can equal another's id. If a framework has this id, match only
            // by id.
            let filter = term("id", '=', framework);
            let asked = ListRequest::first(&filter, 1);
            let (with_id, _) = first::<FrameworkRow>(session, "frameworks", &asked)?;
            let is_id = with_id.iter().any(|row| *row.framework_id == *framework);
            let test = |task: &TaskRow| match is_id {
                true => *task.framework_id == *framework,
                false => *task.framework == *framework,
            };
            exact(session, FINDER, name, Some(&test))?
        }
    };
    if matches!(found, Lookup::Nothing)
        && framework.is_none()
        && let Some(task) = exactly_by_other_name(session, name)?
    {
        return Ok(task);
    }
    match (found, framework, name.split_once('/')) {
        (Lookup::Nothing, None, Some(("", _))) => Err(nothing("task of an app", "apps", name)),
        (Lookup::One(task), ..) => Ok(task),
        (Lookup::Several(rows, total), ..) => Err(ambiguous(session, name, &rows, total)),
        (Lookup::Nothing, None, Some((framework, task))) => {
            exactly_one(session, task, Some(framework))
        }
        (Lookup::Nothing, ..) => Err(only_similar(session, FINDER, name)?),
    }
}

fn ambiguous(session: &Session<'_, '_>, name: &str, rows: &[TaskRow], total: usize) -> Failure {
    let mut failure = several(FINDER, name, rows, total, session.now());
    if has_one_id(rows) {
        failure.message += "\nChoose one with --framework ID.";
    }
    failure
}

fn has_one_id(tasks: &[TaskRow]) -> bool {
    tasks.iter().all(|task| task.task_id == tasks[0].task_id)
}

/// If all these tasks have the same id, returns the newest, and tells the user how to select
/// another.
pub fn newest(
    session: &mut Session<'_, '_>,
    tasks: &[TaskRow],
    total: usize,
) -> Result<Option<TaskRow>, Failure> {
    if !has_one_id(tasks) {
        return Ok(None);
    }
    let mut newest = tasks.iter().max_by_key(|task| task.changed_at).cloned();
    if total > tasks.len() {
        let filter = term("task", '=', &tasks[0].task_id);
        let asked = ListRequest::first(&filter, 1).by("-changed");
        let (mut rows, same) = first(session, KIND.path, &asked)?;
        newest = if same >= total { rows.pop() } else { None };
    }
    if let Some(task) = &newest {
        let id = short(&task.task_id);
        let framework = short(&task.framework_id);
        let list = command(&["tasks", &id, "--wide"]);
        session.hint(format_args!(
            "Showing the newest of {total} tasks with the ID {id}, from framework {framework}. \
             For another, add --framework ID: `{list}` lists them."
        ));
    }
    Ok(newest)
}

/// A task's id as it is printed: short on a terminal, and whole for scripts.
pub fn shown_id(session: &Session<'_, '_>, task_id: &str) -> String {
    match session.around.screen {
        Some(_) => abbreviated(task_id),
        None => task_id.to_owned(),
    }
}

/// The API path of a task's details.
pub fn path(task: &TaskRow) -> String {
    format!(
        "tasks/{}/{}",
        encoded(&task.framework_id),
        encoded(&task.task_id)
    )
}

/// Prints the details of one task.
pub fn show(session: &mut Session<'_, '_>, task: &TaskRow, is_json: bool) -> Result<(), Failure> {
    let body = session.get(&path(task))?;
    if is_json {
        return write_json(session, &body);
    }
    let detail: TaskDetail = session.parsed(&body)?;
    let row = &detail.row;
    let now = session.now();
    let Cell { text: word, tone } = state(row.state);
    let word = toned(&word, tone, session.around.has_colour);
    let since = age(now.since(row.changed_at));
    let mut facts = Facts::new(format!("{}: {word} for {since}", short(&row.task_id)));
    let reason = row.why().trim();
    facts.add("reason", reason.lines().next().unwrap_or_default());
    facts.add(
        "framework",
        format!("{}, role {}", short(&row.framework), short(&row.role)),
    );
    facts.add(
        "agent",
        format!("{} ({})", short(&row.hostname), detail.agent_address),
    );
    facts.add("resources", resources(&row.resources));
    let used = detail.used.as_ref().map(resources);
    facts.add("really uses", used.unwrap_or_default());
    facts.add("ports", ports(&row.ports));
    facts.add(
        "health",
        match row.healthy {
            Some(true) => "healthy",
            Some(false) => "not healthy",
            None => "",
        },
    );
    let statuses = detail
        .statuses
        .iter()
        .map(|status| format!("{} {}", day_clock(status.at, now), status.state.names()[0]));
    facts.add("history", statuses.collect::<Vec<_>>().join(", "));
    let labels = detail
        .labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    facts.add("labels", labels.collect::<Vec<_>>().join(", "));
    let runs = detail.runs.iter().take(4).map(|run| {
        let id = short(&shown_id(session, &run.task_id));
        format!("{id} {}", run.state.names()[0])
    });
    facts.add("others", runs.collect::<Vec<_>>().join(", "));
    let flags: &[&str] = match row.state.family() {
        Family::Bad => &["--stderr"],
        _ => &[],
    };
    let id = shown_id(session, &row.task_id);
    let logs = tepui_api::view::arguments("logs", &id, flags);
    facts.add("output", command(&logs));
    // The row has only the message's first line, so take the full message from the statuses. Mesos
    // appends statistics to some messages, which must not push the rest off the screen.
    let mut statuses = detail.statuses.iter().rev();
    let rest = statuses.find_map(|status| {
        let (first, rest) = status.message.split_once('\n')?;
        (first.trim() == reason).then_some(rest)
    });
    facts.add("message", rest.unwrap_or_default());
    facts.write(session)
}
