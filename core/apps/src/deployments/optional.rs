//! Apps with `optional`, whose failure neither fails a deployment nor keeps other apps waiting.

use super::failure::failed_deployment;
use super::{Deployments, Order, Turn};
use crate::api::{ActionKind, Outcome};
use crate::definition::{Awaited, PathId};
use alloc::format;
use alloc::sync::Arc;

impl Deployments {
    /// Starts the apps that wait for the optional `app`, which is not working.
    pub(super) fn bypass(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        // Only the deployment replaces old tasks, so a rolling update keeps trying until its
        // deadline. Any other app recovers without a deployment.
        if turn.apps().services[app].is_replacing_tasks() {
            self.release(app, Awaited::Completed, turn);
        } else {
            self.continue_without(app, turn);
        }
    }

    /// Gives up on the optional `app`, which has missed its deadline or kept crashing.
    pub(super) fn skip_failed(&mut self, app: &PathId, cause: &str, turn: &mut Turn<'_>) {
        let Some(running) = self.locking(app) else {
            return;
        };
        let plan = Arc::clone(&running.plan);
        let service = &turn.apps().services[app];
        if service.action() == Some(ActionKind::Restart)
            && let Some(config) = service.config()
        {
            turn.order(app, Order::Distrust(config));
        }
        let why = format!("The deployment continued without the optional app {app}: {cause}.");
        let record = failed_deployment(&plan, None, Outcome::Failed, why, turn.now);
        turn.order(app, Order::SetFailure(record));
        self.continue_without(app, turn);
    }

    fn continue_without(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        // `FinishAction` would record that the new version works.
        let wanted = turn.apps().catalog.app(app).cloned();
        turn.order(app, Order::Abandon(wanted));
        self.continue_after(app, turn);
    }
}
