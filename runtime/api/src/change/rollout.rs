//! Promotes, pauses and resumes deployments, and describes how a rolling update will proceed.

use super::{Change, Done, NAMED, Plan};
use crate::answer::Refusal;
use crate::link::encoded;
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
            "The remaining instances are replaced according to the app's upgradeStrategy.",
        ),
        Change::Pause { .. } => (
            ["Pause", "Paused"],
            "pause",
            "No more instances are replaced until you resume it. Lost instances restart with the \
             last working version.",
        ),
        _ => (
            ["Resume", "Resumed"],
            "resume",
            "It continues from where it was paused.",
        ),
    };
    let path = format!("/v2/deployments/{}/{verb}", encoded(&one.id));
    let mut plan = Plan::new(words, &one.subject(), Call::new("POST", path, None));
    plan.say(effect);
    for app in one.current.apps.iter().take(NAMED) {
        plan.say(format!("Now {}: {}.", app.id, app.summary()));
    }
    if matches!(change, Change::Promote { .. }) && one.has_phase("paused") {
        // Do not wait for the deployment: it cannot finish until someone resumes it.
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

/// Finds the deployment whose id is `name`, or else the only deployment of the app or group `name`.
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
        Err(_) => ("Several deployments are", "Specify one app."),
    };
    Err(Refusal::NotFound(format!("{count} in progress for {id}."), next.to_string()).into())
}

/// Describes how the definition's `rollout` affects the replacement of its instances.
pub(super) fn say_course(plan: &mut Plan, id: &str, definition: &Value) {
    let rollout = &definition["rollout"];
    let time = |key: &str| rollout[key].as_f64().map(seconds);
    if let Some(count @ 1..) = rollout["canaries"].as_u64() {
        let then = match time("autoPromoteSeconds") {
            Some(time) => format!("follows once they have been ready for {time}"),
            None => format!("waits for `{}`", command(["promote", id])),
        };
        let count = counted(count, "new instance");
        plan.say(format!("Starts with canaries: {count}. The rest {then}."));
    }
    say_deadline(plan, definition);
}

pub(super) fn say_deadline(plan: &mut Plan, definition: &Value) {
    let rollout = &definition["rollout"];
    if let Some(time) = rollout["deadlineSeconds"].as_f64().map(seconds) {
        let then = if rollout["autoRevert"] == false {
            "the remaining old instances keep running"
        } else {
            "the app is rolled back to the last working version"
        };
        plan.say(format!(
            "Fails if {time} pass without another new instance becoming ready. Then {then}."
        ));
    }
}
