//! Promotes, pauses and resumes deployments, and says how an upgrade will proceed.

use super::{Change, Done, NAMED, Plan};
use crate::answer::Refusal;
use crate::html::link::encoded;
use crate::schedulers::deployments::DEPLOYMENTS;
use crate::schedulers::rollout::seconds;
use crate::schedulers::{Call, Connection, Deployment, Stop, absolute, counted};
use crate::text::command;
use serde_json::Value;

pub(super) fn plan(change: &Change, to: &mut Connection<'_>) -> Result<Plan, Stop> {
    let one = find(to, change.name())?;
    let (words, verb, effect) = match change {
        Change::Promote { early, .. } => (
            ["Promote", "Promoted"],
            if *early {
                "promote?force=true"
            } else {
                "promote"
            },
            "The remaining instances are replaced, as the upgrade strategy allows.",
        ),
        Change::Pause { .. } => (
            ["Pause", "Paused"],
            "pause",
            "No further instance is replaced until you resume it. Lost instances start from the \
             last version that served.",
        ),
        _ => (
            ["Resume", "Resumed"],
            "resume",
            "It goes on where it was paused.",
        ),
    };
    let path = format!("/v2/deployments/{}/{verb}", encoded(&one.id));
    let mut plan = Plan::new(words, &one.subject(), Call::new("POST", path, None));
    plan.say(effect);
    for app in one.current.apps.iter().take(NAMED) {
        plan.say(format!("Now {}: {}.", app.id, app.summary()));
    }
    if matches!(change, Change::Promote { .. }) && one.has_phase("paused") {
        // To wait for its end would be to wait for another command.
        let resume = command(["resume", change.name()]);
        plan.say(format!("It stays paused until `{resume}`."));
    } else if !matches!(change, Change::Pause { .. }) {
        plan.apps = one.remaining().take(NAMED).collect();
        plan.continued = Done {
            deployment: Some(one.id),
            version: Some(one.version),
            ..Done::default()
        };
    }
    plan.expect(&());
    Ok(plan)
}

/// The deployment with this id, or the only one of this app or group.
fn find(to: &mut Connection<'_>, name: &str) -> Result<Deployment, Stop> {
    let id = absolute(name);
    let below = format!("{id}/");
    let is_named = |app: &String| *app == id || app.starts_with(&below);
    let mut all: Vec<Deployment> = to.get(DEPLOYMENTS.to_string())?;
    all.retain(|one| one.id == name || one.apps.iter().any(is_named));
    let (count, next) = match <[Deployment; 1]>::try_from(all) {
        Ok([one]) => return Ok(one),
        Err(none) if none.is_empty() => (
            "No deployment is",
            "`tepui apps` shows the state of each app.",
        ),
        Err(_) => ("Several deployments are", "Name one app."),
    };
    Err(Refusal::NotFound(format!("{count} under way for {id}."), next.to_string()).into())
}

/// Says what the `rollout` of a definition does when its instances are replaced.
pub(super) fn say_course(plan: &mut Plan, id: &str, definition: &Value) {
    let rollout = &definition["rollout"];
    let time = |key: &str| rollout[key].as_f64().map(seconds);
    if let Some(count @ 1..) = rollout["canaries"].as_u64() {
        let then = match time("autoPromoteSeconds") {
            Some(time) => format!("follows when they have served for {time}"),
            None => format!("waits for `{}`", command(["promote", id])),
        };
        let count = counted(count, "new instance");
        plan.say(format!("Begins with canaries: {count}. The rest {then}."));
    }
    say_deadline(plan, definition);
}

pub(super) fn say_deadline(plan: &mut Plan, definition: &Value) {
    let rollout = &definition["rollout"];
    if let Some(time) = rollout["deadlineSeconds"].as_f64().map(seconds) {
        let then = match rollout["autoRevert"] == false {
            true => "the old instances that are left stay",
            false => "the last version that served returns",
        };
        plan.say(format!(
            "Fails if no further new instance begins to serve for {time}. Then {then}."
        ));
    }
}
