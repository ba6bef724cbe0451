//! Adds to a preview whether the change fits, and the command that rehearses it.

use super::{Change, Plan};
use crate::act::fit::{NewTasks, Part, TASKS_MAX};
use crate::model::{Amounts, Task, app_of};
use crate::schedulers::volumes::persistent;
use crate::schedulers::{Connection, absolute, counted};
use serde_json::Value;

/// `current` is the app that the change names, or null. `replaces` is whether its instances are
/// replaced. Call this after the scheduler's dry run, which limits the size of constraints.
pub(super) fn of_app(
    plan: &mut Plan,
    to: &Connection<'_>,
    change: &Change,
    (current, replaces): (&Value, bool),
) {
    let id = absolute(change.name());
    let (arguments, app, count) = match change {
        Change::Scale { instances, .. } => {
            let arguments = vec!["--scale".into(), format!("{id}={instances}")];
            (arguments, current, Some(u64::from(*instances)))
        }
        Change::Restart { .. } => (vec!["--restart".into(), id.clone()], current, None),
        Change::PutApp { definition } => (vec!["FILE".into()], definition, None),
        Change::PutGroup { .. } | Change::PutPod { .. } => {
            return rehearse(plan, to, vec!["FILE".into()]);
        }
        _ => return,
    };
    rehearse(plan, to, arguments);
    // The arithmetic cannot place persistent volumes, and takes each task for an instance.
    if !persistent(app).is_empty() || app["tepui"]["pod"] == true {
        return;
    }
    let count = count.or(app["instances"].as_u64()).unwrap_or(1);
    let mut agents = to.cluster().agents().values();
    // The planner lets a task use all reservations of its role.
    let chooses_roles =
        app["acceptedResourceRoles"][0].is_string() && agents.any(|one| !one.reserved.is_empty());
    if chooses_roles || app["labels"]["TEPUI_EVERY_AGENT"] == "true" || count > TASKS_MAX {
        return;
    }
    let Some(tasks) = new_tasks(to, app, [1.0, 128.0, 0.0]) else {
        return;
    };
    let share = app["upgradeStrategy"]["minimumHealthCapacity"].as_f64();
    let least = (count * (share.unwrap_or(1.0) * 1e3).round() as u64).div_ceil(1000);
    if let Some(verdict) = verdict(to, (&id, &tasks), count, replaces.then_some(least)) {
        plan.planned.preview.say_fit(verdict);
    }
}

/// `least` is how many instances must serve while all are replaced; `None` if the old ones stay.
fn verdict(
    to: &Connection<'_>,
    (id, tasks): (&str, &NewTasks<'_>),
    count: u64,
    least: Option<u64>,
) -> Option<(bool, String)> {
    let (cluster, framework) = (to.cluster(), &to.framework().id);
    let is_own = |task: &Task| {
        task.framework_id == *framework && app_of(&task.id).is_some_and(|app| app == id)
    };
    let own = cluster.tasks().of_framework(framework);
    let running = own.filter(|task| task.occupies && is_own(task)).count() as u64;
    let (kept, own_part) = match least {
        Some(_) => (0, Part::Ends),
        None => (running, Part::Counts),
    };
    let missing = count.checked_sub(kept).filter(|missing| *missing > 0)?;
    let part = |task: &Task| if is_own(task) { own_part } else { Part::Stays };
    let all = counted(count, "instance");
    if let Err((fit, why)) = tasks.place(missing, cluster, &part) {
        let text = format!("Does not fit: there is room for {} of {all}", kept + fit);
        return Some((false, format!("{text} ({why}).")));
    }
    if least.is_some_and(|least| least >= running)
        && let Err((_, why)) = tasks.place(1, cluster, &|_| Part::Stays)
    {
        let text = "Does not fit: no old instance may end before a new one serves, and there is \
                    no room for a new one";
        return Some((false, format!("{text} ({why}).")));
    }
    Some((true, format!("Fits: there is room for {all}.")))
}

pub(super) fn of_job(plan: &mut Plan, to: &Connection<'_>, job: &Value) {
    rehearse(plan, to, vec!["FILE".into()]);
    // The scheduler has not checked the job yet, and a pattern can take long to compile.
    let is_small = job["constraints"].to_string().len() <= 200;
    let tasks = is_small.then(|| new_tasks(to, job, [0.1, 128.0, 256.0]));
    if let Some(tasks) = tasks.flatten() {
        let verdict = match tasks.place(1, to.cluster(), &|_| Part::Stays) {
            Ok(()) => (true, "Fits: there is room for a run now.".into()),
            Err((_, why)) => (
                false,
                format!("Does not fit now: a run would wait ({why})."),
            ),
        };
        plan.planned.preview.say_fit(verdict);
    }
}

fn rehearse(plan: &mut Plan, to: &Connection<'_>, mut arguments: Vec<String>) {
    arguments.insert(0, "rehearse".into());
    let selector = &to.scheduler().selector;
    arguments.extend((!selector.is_empty()).then(|| format!("--framework={selector}")));
    plan.planned.preview.rehearse = arguments;
}

/// The last argument has the scheduler's defaults. `None` if a constraint is invalid.
fn new_tasks<'a>(
    to: &Connection<'a>,
    definition: &Value,
    [cpus, mem, disk]: [f64; 3],
) -> Option<NewTasks<'a>> {
    let amount = |key: &str, default| definition[key].as_f64().unwrap_or(default).clamp(0.0, 1e9);
    let constraint = |parts: &Value| {
        let text = |part: &Value| part.as_str().map_or_else(|| part.to_string(), Into::into);
        let parts: Vec<String> = parts.as_array()?.iter().map(text).collect();
        parts.join(":").parse().ok()
    };
    let constraints = definition["constraints"].as_array().into_iter().flatten();
    Some(NewTasks {
        each: Amounts::new(
            amount("cpus", cpus),
            amount("mem", mem),
            amount("disk", disk),
            amount("gpus", 0.0),
        ),
        role: to.framework().roles.first().map_or("*", |role| role),
        constraints: constraints.map(constraint).collect::<Option<_>>()?,
    })
}
