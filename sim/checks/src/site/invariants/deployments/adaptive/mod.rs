//! The further invariants of deployers who use canaries, deadlines and autoscaling, move tasks, and
//! resize and recover volumes:
//!
//! | invariant | checked |
//! |---|---|
//! | `canaries-wait` | at each launch before a promotion, and at each kill in a pause |
//! | `forced-changes-approve-nothing` | after a held deployment: pause, canaries, launches |
//! | `checks-end-with-containers` | after each step: an exited container is not healthy |
//! | `failed-secrets-return` | at each launch: a previous value exactly after a reverted secret |
//! | `failed-upgrades-return` | at each failure: the app stays, with a build that was ready |
//! | `moves-start-first` | at each kill of a task that must move, and each launch beside it |
//! | `scaling-follows-the-load` | at each change of the instances: bounds, and fresh, low reports |
//! | `volumes-are-kept` | whenever a volume changes its state, is used or is destroyed |
//! | `resizes-reserve-first` | at each kill of a task with a volume, and while its successor runs |
//! | `nothing-is-late` | after each report of the load, and at the end of each keep time |
//!
//! After all faults are healed, a rolling update with a deadline must finish without intervention,
//! the instance count must match the load, and agents must have no unused reservation.

mod approval;
pub(crate) mod data;
pub(crate) mod reaction;
mod rollouts;

pub(crate) use rollouts::has_deadline;

use super::acknowledged::Acknowledged;
use super::scene::Scene;
use super::truth::Truth;
use crate::operator::model::Verdict;
use crate::site::Context;
use crate::site::generator::deployers::adaptive::Adaptive;
use crate::site::generator::deployers::pods;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_apps::{AppView, Outcome, PathId, Request, Services, Task, Tasks};

#[derive(Debug, Default)]
pub(crate) struct AdaptiveChecks {
    pub data: data::Data,
    pub rollouts: rollouts::Rollouts,
    approvals: approval::Approvals,
    /// The apps that the leader showed after its last step.
    seen: BTreeMap<PathId, AppView>,
}

fn views(leader: &Services) -> BTreeMap<PathId, AppView> {
    let apps = leader.apps(&PathId::root()).into_iter();
    (apps.map(|view| (view.definition.app.id.clone(), view))).collect()
}

impl AdaptiveChecks {
    pub fn on_request(&mut self, cx: &Context<'_>, request: &Request, users: &mut Adaptive) {
        self.rollouts.on_request(request, cx.now());
        self.data.on_request(request);
        users.secrets.on_request(request);
        users.load.on_request(request);
    }

    pub fn on_leader(&mut self, leader: &Services) -> Verdict {
        self.seen = views(leader);
        self.rollouts.on_leader();
        self.approvals = approval::Approvals::default();
        self.data.on_leader(leader)
    }

    pub fn on_step(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        truth: &mut Truth,
        acknowledged: &mut Acknowledged,
        users: &mut Adaptive,
    ) -> Verdict {
        let earlier = std::mem::replace(&mut self.seen, views(leader));
        self.data.doom_replaced(truth);
        let mut has_returned = false;
        for (id, view) in &self.seen {
            let before = earlier.get(id);
            let failed_deployment = view.failed_deployment.as_ref();
            if before.is_none_or(|v| v.failed_deployment != view.failed_deployment)
                && let Some(new) = failed_deployment
            {
                has_returned |= matches!(new.outcome, Outcome::Reverted(_));
                (self.rollouts).on_failed_deployment(cx, view, before, truth)?;
            }
            if let Some(before) = before {
                acknowledged.is_uncertain |= users.secrets.on_step(cx, view, before, truth);
                (self.approvals).on_step(cx, leader, [before, view], &self.rollouts, truth)?;
            }
            pods::checks_end_with_containers(cx, view)?;
            users.load.check_scaling(cx, view, before)?;
        }
        acknowledged.is_uncertain |= has_returned;
        if has_returned && let Some(id) = earlier.keys().find(|id| !self.seen.contains_key(*id)) {
            // An app has disappeared in the step that rolled back a deployment. Check that this was
            // allowed: a user's request may have removed the app in the same step in which the
            // deployment's deadline passed.
            self.rollouts.may_remove(id)?;
        }
        self.rollouts.on_step(leader);
        (self.data).on_step(cx, leader, &self.seen, has_returned)
    }

    pub fn on_decisions(
        &mut self,
        cx: &mut Context<'_>,
        scene: &Scene<'_>,
        earlier: &Tasks,
        [launched, killed]: [&[&Arc<Task>]; 2],
    ) -> Verdict {
        for task in launched {
            self.rollouts.launch(cx, scene, task)?;
            self.rollouts.leave(scene, task, earlier)?;
            self.approvals.launch(cx, scene, task)?;
            self.data.launch(cx, scene, task)?;
        }
        for task in killed {
            self.rollouts.kill(cx, scene, task, &earlier[&task.id])?;
            data::kill(scene, task, &earlier[&task.id])?;
        }
        Ok(())
    }
}
