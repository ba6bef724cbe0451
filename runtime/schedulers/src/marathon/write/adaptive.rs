//! Reports the state of `rollout` and `autoscale`.

use std::time::Duration;
use tepui_api::schedulers::{Autoscale, FailedDeployment, Rollout};
use tepui_apps::{AppView, LoadView, Outcome, Phase, RolloutView};

pub fn autoscale(view: &AppView, load: &LoadView) -> Autoscale {
    let cpus = view.definition.app.cpus.milli() as f64;
    let share = |milli: u64| (milli as f64 / cpus * 100.0).round() / 100.0;
    Autoscale {
        instances: view.instances,
        defined_instances: Some(view.definition.app.instances),
        sleeping: load.is_sleeping,
        cpu: load.cpu_milli.map(share),
        requests_per_second: load.rate_milli.map(|milli| milli as f64 / 1000.0),
        why: Some(load.sentence.clone()),
    }
}

pub fn rollout(view: &RolloutView) -> Rollout {
    let phase = match view.phase {
        Phase::Canaries => "canaries",
        Phase::AwaitingPromotion => "awaitingPromotion",
        Phase::Paused => "paused",
        Phase::Rolling => "rolling",
        Phase::RollingBack => "returning",
    };
    let seconds = |time: Duration| time.as_secs_f64().ceil();
    Rollout {
        phase: phase.into(),
        canaries: view.canaries as u32,
        canaries_serving: view.canaries_ready as u32,
        seconds_left: view.time_left.map(seconds),
        promotes_in_seconds: view.promotes_in.map(seconds),
    }
}

pub fn failed_deployment(view: &AppView) -> Option<FailedDeployment> {
    let last = view.failed_deployment.as_ref()?;
    let (outcome, reverted_to) = match last.outcome {
        Outcome::Failed => ("failed", None),
        Outcome::Reverted(to) => ("reverted", Some(to.to_string())),
        Outcome::Cancelled => ("cancelled", None),
        Outcome::Superseded => ("superseded", None),
    };
    Some(FailedDeployment {
        deployment_id: last.deployment.as_str().into(),
        version: last.version.to_string(),
        outcome: outcome.into(),
        reason: Some(last.why.clone()),
        failed_in: last.failed_in().map(String::from),
        at: last.at.into(),
        reverted_to,
        successor_id: last.successor.as_ref().map(|id| id.as_str().into()),
        is_current: last.is_current(view.definition.version),
        secret_warning: view.secret_warning.clone(),
    })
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
