//! Cancels or rolls back the deployments that fail, and records why.

use super::{Apps, Deployments, Order, Turn};
use crate::api::{ActionKind, AppDifference, Change, Deployment, FailedDeployment, Outcome};
use crate::definition::PathId;
use crate::service::Service;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::time::Now;

/// A deployment that has failed, and has not ended yet.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    plan: Arc<Deployment>,
    pub why: String,
    /// The apps that a rollback restores, ordered by id.
    pub targets: Vec<AppDifference>,
    pub is_of_release: bool,
    with_failed_secrets: BTreeSet<PathId>,
}

impl Deployments {
    /// Fails the deployment of `app`, which missed its deadline or kept crashing, as `cause` says.
    /// `state` describes the app's tasks. The outcome is recorded in all apps of the deployment.
    ///
    /// Without `autoRevert`, the deployment is only cancelled. Otherwise this returns its rollback,
    /// which the host must submit immediately, and answer with [`super::Input::Reverted`].
    /// If the app is optional, the deployment continues without it instead. `of_release` has what
    /// the rollback restores, if the deployment belongs to a release.
    #[must_use]
    pub fn fail(
        &mut self,
        app: &PathId,
        cause: &str,
        state: Option<String>,
        of_release: Option<Vec<AppDifference>>,
        turn: &mut Turn<'_>,
    ) -> Option<Change> {
        let plan = Arc::clone(&self.locking(app)?.plan);
        let service = &turn.apps().services[app];
        if service.is_optional() {
            self.skip_failed(app, cause, turn);
            return None;
        }
        let why = why_failed(service, app, cause, state);
        let is_rolling_update = service.action() == Some(ActionKind::Restart);
        // Whether the active configuration comes from a restart for changed secrets. This stays
        // true after the restart has failed, so it can also apply to a later deployment.
        let has_unproven_secrets = service.is_secret_restart();
        let mut reverts = self.should_auto_revert(app, turn.apps());
        // Without a deadline, only a step can fail, and its author has not chosen to keep it.
        let has_deadline = service
            .active()
            .is_some_and(|one| one.app.rollout.deadline.is_some());
        let of_release = of_release.filter(|_| reverts || !has_deadline);
        let is_of_release = of_release.is_some();
        reverts |= is_of_release;
        // Distrust the configuration only after a failed rolling update. One that merely failed to
        // scale up is still good.
        if is_rolling_update && let Some(config) = service.config() {
            turn.order(app, Order::Distrust(config));
        }
        let running = self.locking(app)?;
        let targets = if let Some(targets) = of_release {
            targets
        } else if running.follows_edges {
            running.targets_after_failure(app, reverts, turn.now, turn.apps())
        } else {
            turn.apps().auto_revert_targets(&plan, turn.now)
        };
        if targets.is_empty() {
            // No app has a good version to roll back to.
            reverts = false;
        }
        let needs_rollback = reverts || (running.follows_edges && !targets.is_empty());
        if is_rolling_update && has_unproven_secrets {
            turn.order(app, Order::DistrustSecrets { reverts });
        }
        let mut with_failed_secrets = BTreeSet::new();
        if has_unproven_secrets {
            with_failed_secrets.insert(app.clone());
        }
        // The other apps may be in the middle of a restart for changed secrets. If such an app is
        // crashing, the rollback must not use the new values.
        for other in plan.apps.iter().filter(|other| other.id != *app) {
            let service = turn.apps().services.get(&other.id);
            if service.is_some_and(Service::crashes_with_new_secrets) {
                turn.order(&other.id, Order::DistrustSecrets { reverts });
                with_failed_secrets.insert(other.id.clone());
            }
        }
        let id = plan.id.clone();
        // With this, `cancel` reports the failure instead of a plain cancellation.
        self.failure = Some(Failure {
            plan,
            why,
            targets,
            is_of_release,
            with_failed_secrets,
        });
        if needs_rollback {
            return Some(Change::AutoRevert(id));
        }
        self.end_failed(None, turn);
        None
    }

    /// Why the deployment has failed whose rollback is being submitted.
    pub fn cause_of_failure(&self) -> Option<&str> {
        Some(&self.failure.as_ref()?.why)
    }

    /// Ends the deployment that has just failed, and records the outcome in all of its apps.
    pub(super) fn end_failed(&mut self, rollback: Option<&Deployment>, turn: &mut Turn<'_>) {
        let failure = self.failure.clone().expect("a deployment has failed");
        let Failure { plan, targets, .. } = &failure;
        // This has no effect if the rollback has already cancelled the deployment.
        self.cancel(&plan.id, None, turn);
        self.failure = None;
        for id in plan.apps.iter().map(|app| &app.id) {
            let mut outcome = Outcome::Failed;
            // Do not report the app as rolled back if it still receives the secret value that made
            // it fail.
            let keeps_cause =
                failure.with_failed_secrets.contains(id) && !has_reverted_secrets(id, turn.apps());
            if rollback.is_some()
                && !keeps_cause
                && let Ok(index) = targets.binary_search_by(|target| target.id.cmp(id))
                && let Some(target) = &targets[index].before
            {
                outcome = Outcome::Reverted(target.version);
            }
            let record = failed_deployment(plan, rollback, outcome, failure.why.clone(), turn.now);
            turn.order(id, Order::SetFailure(record));
        }
    }

    /// Whether the deployment is rolled back automatically if it fails in this app.
    fn should_auto_revert(&self, id: &PathId, apps: Apps<'_>) -> bool {
        let service = &apps.services[id];
        let running = self.locking(id);
        let before = running.and_then(|running| running.difference(id)?.before.as_ref());
        // If the deployment scales the app up from zero, a rollback would only suspend it again.
        let is_resumed = service.action() == Some(ActionKind::Scale)
            && before.is_some_and(|before| before.app.instances == 0);
        !is_resumed && service.active().is_some_and(|a| a.app.rollout.auto_revert)
    }
}

/// Whether the app's latest version gets the previous value of every secret that failed.
fn has_reverted_secrets(id: &PathId, apps: Apps<'_>) -> bool {
    let (Some(service), Some(latest)) = (apps.services.get(id), apps.catalog.app(id)) else {
        return false;
    };
    service.has_reverted_secrets(latest, apps.secrets)
}

/// How the message for a failed deployment begins. An app's id and a colon follow. Stored messages
/// have no other record of that app, so these words must not change.
const FAILED_IN: &str = "The deployment failed in ";

impl FailedDeployment {
    /// The id of the app that made the deployment fail. `None` if a user ended the deployment.
    #[must_use]
    pub fn failed_in(&self) -> Option<&str> {
        let (id, _) = self.why.strip_prefix(FAILED_IN)?.split_once(':')?;
        Some(id)
    }
}

/// Builds the message for a failed deployment from its cause, the state of the app's tasks, and
/// any changed secrets.
fn why_failed(service: &Service, id: &PathId, cause: &str, state: Option<String>) -> String {
    let mut sentences = alloc::vec![format!("{FAILED_IN}{id}: {cause}.")];
    sentences.extend(state);
    for name in service.changed_secrets() {
        sentences.push(if service.is_secret_restart() {
            format!("It began because the secret {name} changed.")
        } else {
            format!("The secret {name} has changed too, and a rollback does not undo that.")
        });
    }
    sentences.join(" ")
}

/// Dismisses the warning about a failed deployment for each app whose current definition
/// `change` submits again. Submitting the definition again shows that the user accepts the
/// app's present state.
pub(super) fn dismiss(change: &Change, turn: &mut Turn<'_>) {
    let ids = match change {
        Change::Apps { apps, .. } => apps.iter().map(|(id, _)| id).collect(),
        Change::Group { group, .. } => group.member_ids(),
        _ => Vec::new(),
    };
    for id in ids {
        let apps = turn.apps();
        if let Some(latest) = apps.catalog.app(id)
            && let Some(failed_deployment) =
                apps.services.get(id).and_then(Service::failed_deployment)
            && failed_deployment.is_current(latest.version)
        {
            turn.order(id, Order::DismissFailure);
        }
    }
}

/// Builds the record of a deployment that did not succeed. `successor` is the deployment that
/// replaced it or rolled it back. Each app of the deployment stores this record, so that users can
/// see later why it ended.
pub(super) fn failed_deployment(
    plan: &Deployment,
    successor: Option<&Deployment>,
    outcome: Outcome,
    why: String,
    now: Now,
) -> FailedDeployment {
    // The record of this failed deployment stays current until the app gets a version later than
    // `settled`.
    let settled = match successor {
        Some(rollback) if outcome != Outcome::Superseded => rollback.version.max(plan.version),
        _ => plan.version,
    };
    FailedDeployment {
        deployment: plan.id.clone(),
        version: plan.version,
        outcome,
        why,
        at: now.wall,
        successor: successor.map(|next| next.id.clone()),
        settled,
        is_dismissed: false,
    }
}
