//! Hosts the [deployments machine](crate::deployments): passes inputs to it, and applies its
//! orders.

use super::apps::AppsMut;
use super::{Services, Turn};
use crate::Writes;
use crate::api::{ActionKind, Error, Intent};
use crate::catalog::Catalog;
use crate::definition::PathId;
use crate::deployments::{self, Apps, Deployments, Host, Input, Order, Request};
use crate::service::{Service, Shared, Verdict};
use alloc::collections::BTreeMap;
use tepui_core::time::Now;

fn view<'a>(
    catalog: &'a Catalog,
    services: &'a BTreeMap<PathId, Service>,
    shared: &'a Shared,
) -> Apps<'a> {
    Apps {
        catalog,
        services,
        secrets: &shared.secrets,
        config: &shared.config,
    }
}

impl Host for AppsMut<'_> {
    fn apps(&self) -> Apps<'_> {
        view(self.catalog, self.services, self.shared)
    }

    fn apply(&mut self, app: &PathId, order: Order, now: Now, step: &mut Writes) {
        let opened = match order {
            Order::RetainVersion(version) => return self.catalog.archive.retain(app, version),
            Order::ReleaseVersion(version) => {
                return self.catalog.archive.release(app, version, step);
            }
            Order::AddConfig(_) => {
                let entry = self.services.entry(app.clone());
                entry.or_insert_with(|| Service::new(app.clone()));
                self.open(app, now, step)
            }
            Order::Activate(..) | Order::HandOver | Order::Abandon(_) | Order::ResetRolloutPlan => {
                self.touch(app, now, step)
            }
            _ => self.open(app, now, step),
        };
        let Some((service, mut cx)) = opened else {
            return;
        };
        let cx = &mut cx;
        match order {
            Order::AddConfig(version) => service.add_config(version, cx),
            Order::Activate(definition, action) => service.activate(definition, Some(action), cx),
            Order::FinishAction => {
                if service.action() == Some(ActionKind::Restart) {
                    // All tasks were replaced, so the version and its secrets are known to work.
                    service.approve(cx);
                    service.confirm_secrets(cx);
                }
                service.end_action(cx);
                // The failure of a secret that has been corrected was kept for this action.
                service.review_secrets(cx);
            }
            Order::HandOver => service.hand_over(),
            Order::Abandon(definition) => {
                service.end_action(cx);
                // If the deployment never reached this app's step, the app's new version is not
                // active yet. Activate it without starting an action.
                if service.active() != definition.as_ref() {
                    service.activate(definition, None, cx);
                }
            }
            Order::SetRolloutPlan(plan) => service.set_rollout_plan(plan),
            Order::ResetRolloutPlan => service.reset_rollout_plan(),
            Order::SetUnapproved(unapproved) => service.set_unapproved(unapproved, cx),
            Order::Distrust(config) => service.distrust(config, cx),
            Order::DistrustSecrets { reverts } => service.mark_secrets_failed(reverts, cx),
            Order::SetFailure(record) => service.set_failed_deployment(record, cx),
            Order::DismissFailure => service.dismiss_failed_deployment(cx),
            Order::RetainVersion(_) | Order::ReleaseVersion(_) => {}
        }
    }
}

impl Services {
    pub(super) fn apps_for_deployments(&self) -> Apps<'_> {
        view(&self.catalog, &self.services, &self.shared)
    }

    /// Calls one of the machine's entry points.
    fn with_deployments<T>(
        &mut self,
        turn: &mut Turn<'_>,
        act: impl FnOnce(&mut Deployments, &mut deployments::Turn<'_>) -> T,
    ) -> T {
        let (mut apps, machine, _) = self.split();
        let mut own = deployments::Turn {
            now: turn.now,
            step: turn.step,
            host: &mut apps,
        };
        act(machine, &mut own)
    }

    pub(super) fn tell_deployments(&mut self, input: Input<'_>, turn: &mut Turn<'_>) {
        self.with_deployments(turn, |machine, turn| machine.handle(input, turn));
    }

    pub(super) fn ask_deployments(
        &mut self,
        request: Request,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        self.with_deployments(turn, |machine, turn| machine.request(request, turn))
    }

    /// Promotes or fails an app's deployment if that is due. Call this after [`Service::converge`]
    /// if the app's action is not finished.
    pub(super) fn evaluate_rollout(&mut self, app: &PathId, turn: &mut Turn<'_>) {
        let verdict = self.with_service(app, turn, Service::evaluate_rollout);
        let cause = match verdict.flatten() {
            None => return self.return_to_newer_writer(app, turn),
            Some(Verdict::Promote) => return self.tell_deployments(Input::PromotionDue(app), turn),
            Some(Verdict::Bypass) => {
                return self.tell_deployments(Input::OptionalAppDown(app), turn);
            }
            Some(Verdict::Fail(cause)) => cause,
        };
        let ended = self.services[app].why_ended(turn.now);
        let state = ended.or_else(|| self.why_pending(turn.now, app));
        let plan = self.deployments.plan_locking(app);
        let targets = plan.and_then(|plan| self.release_targets(&plan.id, true, turn.now));
        let rollback = self.with_deployments(turn, |machine, turn| {
            machine.fail(app, &cause, state, targets, turn)
        });
        if let Some(rollback) = rollback {
            let changed = self.change(&Intent::of(rollback, true), turn).ok();
            let plan = changed.as_ref().map(|changed| &*changed.deployment);
            self.tell_deployments(Input::Reverted(plan), turn);
        }
    }
}
