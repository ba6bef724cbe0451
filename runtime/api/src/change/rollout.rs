//! Promotes, pauses and resumes deployments, and describes how a rolling update will proceed.

use super::{Change, Done, NAMED, Plan};
use crate::answer::Refusal;
use crate::link::encoded;
use crate::schedulers::deployments::DEPLOYMENTS;
use crate::schedulers::rollout::seconds;
use crate::schedulers::{Call, Connection, Deployment, Stop, absolute, counted};
use crate::text::command;
use tepui_services::App;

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
            "`tepui apps` shows the state of each app. For a host, use `tepui reactivate`.",
        ),
        Err(_) => ("Several deployments are", "Specify one app."),
    };
    Err(Refusal::NotFound(format!("{count} in progress for {id}."), next.to_string()).into())
}

/// Describes how an app's `rollout` affects the replacement of its instances.
pub(super) fn say_course(plan: &mut Plan, app: &App) {
    let rollout = &app.rollout;
    if rollout.canaries > 0 {
        let then = match rollout.auto_promote.map(|time| seconds(time.as_secs_f64())) {
            Some(time) => format!("follows once they have been ready for {time}"),
            None => format!("waits for `{}`", command(["promote", app.id.as_str()])),
        };
        let count = counted(rollout.canaries, "new instance");
        plan.say(format!("Starts with canaries: {count}. The rest {then}."));
    }
    say_deadline(plan, app);
}

pub(super) fn say_deadline(plan: &mut Plan, app: &App) {
    if let Some(time) = app.rollout.deadline.map(|time| seconds(time.as_secs_f64())) {
        let then = if app.rollout.auto_revert {
            "the app is rolled back to the last working version"
        } else {
            "the remaining old instances keep running"
        };
        plan.say(format!(
            "Fails if {time} pass without another new instance becoming ready. Then {then}."
        ));
    }
}
