//! Starts, advances and cancels deployments.

use super::failure::failed_deployment;
use super::{Apps, Deployments, Ending, Order, Turn};
use crate::api::{ActionKind, Deployment, DeploymentId, Error, Event, Outcome};
use crate::catalog::Proposal;
use crate::definition::{Awaited, Definition, PathId};
use alloc::sync::Arc;

impl Deployments {
    /// Starts the deployment `plan` of a committed change. A plan without steps succeeds at once.
    pub(super) fn deploy(
        &mut self,
        plan: &Arc<Deployment>,
        proposal: &Proposal,
        turn: &mut Turn<'_>,
    ) {
        if plan.steps.is_empty() {
            self.endings.push((plan.id.clone(), Ending::Succeeded));
            turn.emit(Event::DeploymentSucceeded(Arc::clone(plan)));
            return;
        }
        // Record each new configuration as unproven, which means that none of its tasks has been
        // ready yet. This also creates the services of new apps.
        let afters = plan.apps.iter().filter_map(|app| app.after.as_ref());
        for after in afters.filter(|after| after.last_config_change_at == after.version) {
            turn.order(&after.app.id, Order::AddConfig(after.version));
        }
        let volumes_before = proposal.volumes.iter().map(|volume| {
            let before = volume.before.as_ref().map(|before| before.version);
            (volume.id.clone(), before)
        });
        self.start(
            Arc::clone(plan),
            proposal.groups_before.clone(),
            proposal.enforced_before.clone(),
            volumes_before.collect(),
            proposal.follows_edges,
            turn,
        );
        if self.begin_step(&plan.id, turn) {
            self.end_steps(&plan.id, turn);
        }
    }

    /// Starts the current step of a deployment, by activating the new version and the action in
    /// each app of the step. Returns true if the step is already finished, because it has nothing
    /// to wait for. The caller must then call `end_steps`, because no app will report the end of
    /// that step.
    fn begin_step(&mut self, id: &DeploymentId, turn: &mut Turn<'_>) -> bool {
        let Some(running) = self.running.get_mut(id) else {
            return false;
        };
        running.hold_back(turn.apps().catalog, turn.apps().services, false);
        let plan = Arc::clone(&running.plan);
        let step = running.step();
        let is_finished = running.open().len() == 0;
        turn.emit(Event::StepStarted(Arc::clone(&plan), step));
        // A `Start` action only creates the app, which `deploy` has already done.
        for action in plan.steps[step]
            .iter()
            .filter(|a| a.kind != ActionKind::Start && !running.edges.is_pending(&a.app))
        {
            // Activate the app's version from the catalog. That is this deployment's version,
            // because the deployment locks the app against other changes.
            let wanted = turn.apps().catalog.app(&action.app).cloned();
            turn.order(&action.app, Order::Activate(wanted, action.kind));
        }
        is_finished
    }

    /// Completes an app's action, and advances the deployment if that was the last action of its
    /// step.
    pub(super) fn finish_action(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        turn.order(app, Order::FinishAction);
        self.continue_after(app, turn);
    }

    /// Starts what has waited for the action of `app`, which has ended.
    pub(super) fn continue_after(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        self.release(app, Awaited::Completed, turn);
        if let Some(id) = self.close_action(app) {
            self.end_steps(&id, turn);
        }
    }

    /// Completes the current step and starts the next one, until a step has to wait or the
    /// deployment has succeeded.
    fn end_steps(&mut self, id: &DeploymentId, turn: &mut Turn<'_>) {
        while let Some(running) = self.get(id) {
            let plan = Arc::clone(&running.plan);
            turn.emit(Event::StepSucceeded(Arc::clone(&plan), running.step()));
            if !self.advance(id, turn.step) {
                self.end(id, turn);
                self.endings.push((id.clone(), Ending::Succeeded));
                release_routes(&plan, turn);
                turn.emit(Event::DeploymentSucceeded(plan));
            } else if !self.begin_step(id, turn) {
                return;
            }
        }
    }

    /// Checks that a user may cancel the deployment `id`.
    pub fn check_cancel(&self, id: &DeploymentId, apps: Apps<'_>) -> Result<(), Error> {
        let Some(step) = self.find(id)?.skipped_step(apps) else {
            return Ok(());
        };
        let message = alloc::format!(
            "Apps would get their new versions although the step {step} has not completed. Roll \
             the deployment back instead."
        );
        Err(Error::invalid("/", message))
    }

    /// Stops the deployment `id` without undoing it, and records in each of its apps why it ended.
    /// The apps keep their outdated tasks, and from now on launch the new version if that was
    /// approved. `successor` is the deployment that replaces this one, if any. The apps that it
    /// takes over wait for their step in it instead.
    pub(super) fn cancel(
        &mut self,
        id: &DeploymentId,
        successor: Option<&Deployment>,
        turn: &mut Turn<'_>,
    ) {
        self.record_unapproved(id, turn);
        let Some(running) = self.end(id, turn) else {
            return;
        };
        let taken_over = successor.map_or(&[][..], |successor| &successor.apps);
        let (outcome, reason) = match successor {
            Some(next) => (
                Outcome::Superseded,
                alloc::format!("The deployment was superseded by {}.", next.id),
            ),
            None => (Outcome::Cancelled, "The deployment was cancelled.".into()),
        };
        // If the deployment is cancelled because it has failed, report the cause of that.
        let (reason, ending) = match &self.failure {
            Some(failure) => (failure.why.clone(), Ending::Failed(failure.why.clone())),
            None => (reason, Ending::Stopped),
        };
        self.endings.push((id.clone(), ending));
        let failed_deployment =
            failed_deployment(&running.plan, successor, outcome, reason.clone(), turn.now);
        for app in &running.plan.apps {
            let is_taken_over = taken_over
                .binary_search_by(|other| other.id.cmp(&app.id))
                .is_ok();
            turn.order(&app.id, Order::SetFailure(failed_deployment.clone()));
            if is_taken_over {
                turn.order(&app.id, Order::HandOver);
            } else {
                turn.order(&app.id, Order::Abandon(app.after.clone()));
            }
        }
        release_routes(&running.plan, turn);
        turn.emit(Event::StepFailed(Arc::clone(&running.plan), running.step()));
        turn.emit(Event::DeploymentFailed(running.plan, reason));
    }
}

/// Tells load balancers that a deployment has ended, if they were still serving routes that it
/// removes.
fn release_routes(plan: &Deployment, turn: &mut Turn<'_>) {
    for app in &plan.apps {
        if let (Some(before), Some(after)) = (&app.before, &app.after)
            && before.app.routing.published != after.app.routing.published
        {
            turn.emit(Event::RoutesChanged(Some(app.id.clone())));
        }
    }
    // A new app may have waited for an address that another one has given up.
    let publishes = |one: &Arc<Definition>| !one.app.routing.published.is_empty();
    let apps = plan.apps.iter();
    if apps.clone().any(|app| app.before.iter().any(publishes)) {
        for new in apps.filter(|app| app.before.is_none() && app.after.iter().any(publishes)) {
            turn.emit(Event::RoutesChanged(Some(new.id.clone())));
        }
    }
}
