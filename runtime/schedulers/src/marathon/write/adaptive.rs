//! Formats the state of `rollout` and `autoscale`.

use super::{Number, Object, Timestamp};
use std::time::Duration;
use tepui_services::{
    AppView, DeploymentId, FailedDeployment, LoadView, Outcome, Phase, RolloutView,
};

/// Writes the rollout and autoscaling keys of an app's `tepui` object.
pub fn status(
    json: &mut Object<'_>,
    view: &AppView,
    rollout: Option<&RolloutView>,
    load: Option<&LoadView>,
) {
    if let Some(rollout) = rollout {
        json.object("rollout", |json| progress(json, rollout));
    }
    if let Some(last) = &view.failed_deployment {
        json.object("setback", |json| failed_deployment(json, view, last));
    }
    let Some(load) = load else { return };
    let cpus = view.definition.app.cpus.milli() as f64;
    let share = |milli: u64| Number((milli as f64 / cpus * 100.0).round() / 100.0);
    json.object("autoscale", |json| {
        json.put("instances", view.instances);
        json.put("definedInstances", view.definition.app.instances);
        json.put("sleeping", load.is_sleeping);
        json.put("cpu", load.cpu_milli.map(share));
        let rate = load.rate_milli.map(|milli| Number(milli as f64 / 1000.0));
        json.put("requestsPerSecond", rate);
        json.put("why", &load.sentence);
    });
}

fn progress(json: &mut Object<'_>, view: &RolloutView) {
    let phase = match view.phase {
        Phase::Canaries => "canaries",
        Phase::AwaitingPromotion => "awaitingPromotion",
        Phase::Paused => "paused",
        Phase::Rolling => "rolling",
        Phase::RollingBack => "returning",
    };
    let seconds = |time: Duration| Number(time.as_secs_f64().ceil());
    json.put("phase", phase);
    json.put("canaries", view.canaries);
    json.put("canariesServing", view.canaries_ready);
    json.put("secondsLeft", view.time_left.map(seconds));
    json.put("promotesInSeconds", view.promotes_in.map(seconds));
}

fn failed_deployment(json: &mut Object<'_>, view: &AppView, last: &FailedDeployment) {
    let (outcome, to) = match last.outcome {
        Outcome::Failed => ("failed", None),
        Outcome::Reverted(to) => ("reverted", Some(Timestamp::from(to))),
        Outcome::Cancelled => ("cancelled", None),
        Outcome::Superseded => ("superseded", None),
    };
    json.put("deploymentId", last.deployment.as_str());
    json.put("version", Timestamp::from(last.version));
    json.put("outcome", outcome);
    json.put("reason", &last.why);
    json.put("at", Timestamp(last.at));
    json.put("revertedTo", to);
    json.put(
        "successorId",
        last.successor.as_ref().map(DeploymentId::as_str),
    );
    json.put("isCurrent", last.is_current(view.definition.version));
    json.put_some("secretWarning", view.secret_warning.as_ref());
}

/// Whether the app has an unresolved failure. That is the case if its last deployment failed and
/// the app has not been changed since, or if a secret caused a failure and has not been corrected.
pub fn has_failed_deployment(view: &AppView) -> bool {
    let is_open = view.failed_deployment.iter().any(|last| {
        let has_failed = matches!(last.outcome, Outcome::Failed | Outcome::Reverted(_));
        has_failed && last.is_current(view.definition.version)
    });
    is_open || view.secret_warning.is_some()
}
