//! Plans the changes that a user requests for a job.

use super::{Change, Plan, REPLACES, compare};
use crate::answer::Refusal;
use crate::link::encoded;
use crate::schedulers::jobs::{due, found, job, status_of};
use crate::schedulers::{Call, ChangeReport, Connection, Stop, counted};
use serde::Deserialize;
use serde_json::{Value, json};
use tepui_core::time::Wall;

/// The part of a job's status that only a preview reads.
#[derive(Deserialize)]
struct Status {
    basis: compare::Basis,
}

pub(super) fn plan(change: &Change, to: &mut Connection<'_>) -> Result<Plan, Stop> {
    let name = change.name();
    let what = format!("job {}", change.name());
    if let Change::PutJob { definition } = change {
        return define(to, name, definition);
    }
    let current = job(to, name)?;
    let open = counted(current.runs.len(), "active run");
    let own = format!("/scheduler/job/{}", encoded(name));
    let mut plan;
    match change {
        Change::RunJob { .. } => {
            let call = Call::new("POST", format!("{own}/runs"), None);
            plan = Plan::new(["Run", "Started"], &what, call);
            plan.say("It runs once, now. Its schedule is unchanged.");
            if !current.children.is_empty() {
                let children = current.children.join(", ");
                plan.say(format!("The result can trigger its children: {children}."));
            }
        }
        Change::Abort { .. } if current.runs.is_empty() => {
            return Err(Refusal::Invalid(format!("Job {name} has no active run.")).into());
        }
        Change::Abort { .. } => {
            let path = format!("/scheduler/task/kill/{}", encoded(name));
            let what = format!("the runs of {what}");
            plan = Plan::new(["Kill", "Killed"], &what, Call::new("DELETE", path, None));
            plan.say(format!(
                "Kills {open} without retrying. Later runs start as usual."
            ));
            plan.planned.preview.ends = current.runs.len();
        }
        Change::Release { .. } if !current.row.is_held() => {
            return Err(Refusal::Invalid(format!("Job {name} has no held run.")).into());
        }
        Change::Release { .. } => {
            let call = Call::new("POST", format!("{own}/release"), None);
            plan = Plan::new(["Release", "Released"], &what, call);
            plan.say("Starts the runs that were due before the restore. They may have run before.");
        }
        Change::DeleteJob { .. } => {
            require_other_parents(to, name, &current.children)?;
            plan = Plan::new(["Delete", "Deleted"], &what, Call::new("DELETE", own, None));
            plan.say("Its definition and its history are removed.");
            if !current.runs.is_empty() {
                plan.say(format!("Kills {open}."));
            }
            plan.planned.preview.typed = Some(name.to_string());
        }
        _ => {
            let disables = matches!(change, Change::Disable { .. });
            let mut definition = current.definition.clone();
            definition["disabled"] = json!(disables);
            let (words, effect) = match disables {
                true => (
                    ["Disable", "Disabled"],
                    "No new run starts until it is enabled.",
                ),
                false => (
                    ["Enable", "Enabled"],
                    "It runs again at its scheduled times.",
                ),
            };
            plan = Plan::new(words, &what, put(&definition));
            plan.say(effect);
        }
    }
    plan.expect(&settings(&current.definition));
    Ok(plan)
}

/// Fails if the scheduler would refuse to delete the job `name`, because a child has no other
/// parent.
fn require_other_parents(
    to: &mut Connection<'_>,
    name: &str,
    children: &[String],
) -> Result<(), Stop> {
    if children.is_empty() {
        return Ok(());
    }
    let replies = to.ask_all(children.iter().map(|child| status_of(child)).collect())?;
    for (child, reply) in children.iter().zip(replies) {
        // The scheduler still decides about a child that the caller may not see.
        if let Ok(Some(job)) = found(to, reply)
            && job.row.parents == [name]
        {
            let text = format!(
                "Job {name} is the only parent of {child}. Change or delete that job first."
            );
            return Err(Refusal::Invalid(text).into());
        }
    }
    Ok(())
}

fn put(definition: &Value) -> Call {
    let list = json!([definition]);
    Call::new("POST", "/scheduler/jobs".to_string(), Some(&list))
}

/// Lists a job definition's fields as `key=value` strings. The schedule is left out, because its
/// text changes with each run.
fn settings(definition: &Value) -> Vec<String> {
    let keys = definition
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(key, _)| *key != "schedule");
    keys.map(|(key, value)| format!("{key}={value}")).collect()
}

fn define(to: &mut Connection<'_>, name: &str, definition: &Value) -> Result<Plan, Stop> {
    let mut calls = vec![status_of(name)];
    // Send the extra request to `/scheduler/check` only if the job has one of the settings below,
    // because the scheduler returns hints about no others.
    let has = |key: &str| !crate::schedulers::editor::is_empty(&definition[key]);
    let options = tepui_formats::options::KEYS.into_iter();
    let mut keys = options.chain(["container", "fetch", "secrets"]);
    if keys.any(|key| key != "command" && has(key)) {
        calls.push(Call::new(
            "POST",
            "/scheduler/check".to_string(),
            Some(definition),
        ));
    }
    let replies = to.ask_all(calls)?;
    let current = found(to, replies[0])?.map(|job| job.definition);
    let words = match current {
        Some(_) => ["Change", "Changed"],
        None => ["Create", "Created"],
    };
    let mut plan = Plan::new(words, &format!("job {name}"), put(definition));
    let checked = replies.get(1).and_then(|reply| reply.parse().ok());
    let checked: ChangeReport = checked.unwrap_or_default();
    if let Some(current) = &current {
        plan.say(REPLACES);
        let basis = replies[0].parse().ok().map(|Status { basis }| basis);
        let now = Wall(to.now().0.cast_signed());
        if let Some([old, new]) = compare::jobs(current, definition, basis, now) {
            plan.say_differences([&old, &new], definition);
        }
    }
    plan.warn(&checked.hints);
    let text = |key: &str| definition[key].as_str().unwrap_or_default();
    let parents: Vec<&str> = definition["parents"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect();
    if !text("schedule").is_empty() {
        plan.planned.next_runs = due(to, text("schedule"), text("scheduleTimeZone"))?;
    }
    let effect = match plan.planned.next_runs.first() {
        _ if definition["disabled"] == true => "It is disabled, and does not run.".to_string(),
        Some(first) => format!("Its next run is at {first}."),
        None if !text("schedule").is_empty() => {
            "Its schedule has no later scheduled time.".to_string()
        }
        None if !parents.is_empty() => format!("It runs after {}.", parents.join(", ")),
        None if definition["manual"] == true => "It runs only on request.".to_string(),
        None => "It has neither a schedule nor parents: it runs once, now.".to_string(),
    };
    plan.say(effect);
    super::fit::of_job(&mut plan, to, definition);
    plan.expect(&current.as_ref().map(settings));
    Ok(plan)
}
