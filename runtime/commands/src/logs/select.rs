//! Finds the tasks whose logs the user wants to read.

use super::Flags;
use crate::failure::Failure;
use crate::find::short;
use crate::list::{ListRequest, first, term};
use crate::session::Session;
use crate::show::instances::{Workload, with_short_id};
use crate::show::schedulers::{task_of_app, task_of_job};
use crate::show::tasks::{is_of, newest, one};
use tepui_api::query::LIMIT_MAX;
use tepui_api::view::TaskRow;
use tepui_formats::TaskIdParts;

/// The maximum number of tasks whose logs are read at once.
const TASKS_MAX: usize = 64;

/// Translates the name of an app or job into the master's name for its tasks: the app's application
/// name, or the task id of the job's last run. Returns `None` for any other name.
fn scheduled(session: &mut Session<'_, '_>, name: &str) -> Option<String> {
    let Some(task) = task_of_app(session, name) else {
        return task_of_job(session, name);
    };
    Some(one(session, &task, None).ok()?.app.to_string())
}

/// The tasks that match a name.
pub struct MatchingTasks {
    pub tasks: Vec<TaskRow>,
    /// Whether the name is that of an app, which can have more than [`TASKS_MAX`] tasks.
    pub is_app: bool,
    pub total: usize,
}

pub fn meant(session: &mut Session<'_, '_>, flags: &Flags) -> Result<MatchingTasks, Failure> {
    if let Some(meant) = named_exactly(session, flags)? {
        return Ok(meant);
    }
    if let Some(workload) = Workload::find(session, &flags.name)?
        && !workload.is_job
        && let Some(meant) = recent(session, flags, &workload.filter)?
    {
        return Ok(meant);
    }
    let tasks = with_short_id(session, &flags.name)?;
    if tasks.len() > 1 {
        return Ok(MatchingTasks {
            total: tasks.len(),
            tasks,
            is_app: false,
        });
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
    if renamed.name == flags.name
        && let Some(meant) = of_group(session, flags)?
    {
        return Ok(meant);
    }
    let task = one(session, &renamed.name, flags.framework.as_deref());
    task.map(only)
        .or_else(|failure| containers(session, &flags.name).ok_or(failure))
}

/// The recent tasks of all apps in a group.
fn of_group(
    session: &mut Session<'_, '_>,
    flags: &Flags,
) -> Result<Option<MatchingTasks>, Failure> {
    let segments = Vec::from_iter(flags.name.trim_matches('/').split('/'));
    let prefix = format!("{}_", segments.join("_"));
    let Some(mut all) = recent(session, flags, &term("task", ':', &prefix))? else {
        return Ok(None);
    };
    let listed = all.tasks.len();
    // The filter also matches the middle of an id.
    all.tasks.retain(|task| {
        let parts = TaskIdParts::parse(&task.task_id);
        parts.is_some_and(|parts| parts.flat_app_id.starts_with(&prefix))
    });
    all.total -= listed - all.tasks.len();
    Ok((!all.tasks.is_empty()).then_some(all))
}

/// The task of an app, a pod or a job that ended last.
pub fn previous(session: &mut Session<'_, '_>, flags: &Flags) -> Result<MatchingTasks, Failure> {
    let name = short(&flags.name);
    let Some(workload) = Workload::find(session, &flags.name)? else {
        let text = format!("--previous needs an app, a pod or a job, and none has tasks as {name}");
        return Err(Failure::missing(text + ": see `tepui apps`"));
    };
    match workload.tasks(session, "state:over")?.into_iter().next() {
        Some(task) => Ok(only(task)),
        None => Err(Failure::missing(format!("no task of {name} has ended"))),
    }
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

/// The requested tasks, without those of other frameworks than `--framework`, and their total.
fn listed(
    session: &mut Session<'_, '_>,
    flags: &Flags,
    asked: ListRequest<'_>,
) -> Result<(Vec<TaskRow>, usize), Failure> {
    let Some(framework) = &flags.framework else {
        return first(session, "tasks", &asked);
    };
    let all = ListRequest {
        limit: LIMIT_MAX,
        ..asked
    };
    let (mut tasks, _) = first::<TaskRow>(session, "tasks", &all)?;
    tasks.retain(|task| is_of(task, framework));
    let total = tasks.len();
    tasks.truncate(asked.limit);
    Ok((tasks, total))
}

/// The task with this id, or the recent tasks of this application.
fn named_exactly(
    session: &mut Session<'_, '_>,
    flags: &Flags,
) -> Result<Option<MatchingTasks>, Failure> {
    let filter = term("task", '=', &flags.name);
    let (exact, _) = listed(session, flags, ListRequest::first(&filter, 1).by("task"))?;
    if !exact.is_empty() {
        let task = one(session, &flags.name, flags.framework.as_deref())?;
        return Ok(Some(only(task)));
    }
    recent(session, flags, &term("app", '=', &flags.name))
}

/// The tasks that match the filter `app`, and run or ended after `--since`.
fn recent(
    session: &mut Session<'_, '_>,
    flags: &Flags,
    app: &str,
) -> Result<Option<MatchingTasks>, Failure> {
    let since = term("since", ':', &flags.since);
    // List the most recently stopped tasks first, since they are often why the user reads the logs.
    let ended = format!("{app} state:over {since}");
    let asked = ListRequest::first(&ended, TASKS_MAX / 2).by("-changed");
    let (mut tasks, ended) = listed(session, flags, asked)?;
    let live = format!("{app} state:live");
    let asked = ListRequest::first(&live, TASKS_MAX - tasks.len()).by("task");
    let (live, running) = listed(session, flags, asked)?;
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
