//! Read-only queries about the running deployments.

use super::{Apps, Deployments, Running};
use crate::api::{Action, AppDifference, Deployment, DeploymentId, DeploymentView, Error};
use crate::definition::{PathId, Version};
use crate::service::{Service, why_paused};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Deployments {
    pub fn len(&self) -> usize {
        self.running.len()
    }

    pub fn plans(&self) -> impl Iterator<Item = &Arc<Deployment>> {
        self.iter().map(|running| &running.plan)
    }

    pub fn plan(&self, id: &DeploymentId) -> Result<&Arc<Deployment>, Error> {
        Ok(&self.find(id)?.plan)
    }

    pub fn is_paused(&self, id: &DeploymentId) -> Result<bool, Error> {
        Ok(self.find(id)?.rollout_state.is_paused)
    }

    /// Whether a user holds the deployment: it is paused, or its canaries wait for a promotion.
    pub fn is_held(&self, id: &DeploymentId, apps: Apps<'_>) -> bool {
        let is_waiting = |service: &Service| service.canaries() > 0 && service.canaries_are_ready();
        self.get(id).is_some_and(|running| {
            let mut open = running.open().filter_map(|id| apps.services.get(id));
            running.rollout_state.is_paused || open.any(is_waiting)
        })
    }

    /// The deployment that locks an app.
    pub fn plan_locking(&self, app: &PathId) -> Option<&Arc<Deployment>> {
        Some(&self.locking(app)?.plan)
    }

    /// How the deployment that locks an app changes it.
    pub fn change_of(&self, app: &PathId) -> Option<&AppDifference> {
        self.locking(app)?.difference(app)
    }

    /// Whether a deployment has the action `Restart` for the app, in any step.
    pub fn is_restarting(&self, app: &PathId) -> bool {
        self.locks.get(app).is_some_and(|(_, restarts)| *restarts)
    }

    /// The actions of all current steps that have begun, including those that are finished.
    pub fn current_actions(&self) -> impl Iterator<Item = &Action> {
        self.iter().flat_map(|running| {
            let actions = running.actions().iter();
            actions.filter(|action| !running.edges.is_pending(&action.app))
        })
    }

    /// The apps for whose actions the deployments wait.
    pub fn awaited_apps(&self) -> impl Iterator<Item = &PathId> {
        self.iter().flat_map(Running::open)
    }

    /// The references of all deployments to definitions in the archive.
    pub fn references(&self) -> impl Iterator<Item = (&PathId, Version)> {
        self.iter().flat_map(Running::references)
    }

    /// Adds the stored state to the `parts` of [`crate::Services::lasting_state`].
    pub fn lasting_state(&self, parts: &mut BTreeMap<String, String>) {
        for running in self.iter() {
            let undo = (&running.groups_before, &running.enforced_before);
            let text = format!("{:?} {undo:?}", running.rollout_state);
            parts.insert(format!("the deployment {}", running.plan.id), text);
        }
    }

    /// See [`crate::Services::deployments`].
    pub fn views(&self, apps: Apps<'_>) -> Vec<DeploymentView> {
        let mut views = Vec::new();
        for running in self.iter() {
            let services = running.open().filter_map(|id| apps.services.get(id));
            views.push(DeploymentView {
                deployment: Arc::clone(&running.plan),
                step: running.step(),
                is_paused: running.rollout_state.is_paused,
                readiness: services.flat_map(Service::readiness_results).collect(),
            });
        }
        views.sort_by_key(|view| view.deployment.version);
        views
    }

    /// Whether the deployment that locks `app` still waits for its dependencies.
    pub fn is_pending(&self, app: &PathId) -> bool {
        self.locking(app)
            .is_some_and(|running| running.edges.is_pending(app))
    }

    /// Explains that an app waits for an earlier step of its deployment, if it does. The sentence
    /// is shown to users who ask why the app's new version has not started.
    pub fn why_waiting_for_step(&self, id: &PathId, apps: Apps<'_>) -> Option<String> {
        let why = self.why_not_reached(id, apps)?;
        if self.locking(id)?.rollout_state.is_paused {
            return Some(format!("{why} {}", why_paused(id)));
        }
        Some(why)
    }

    fn why_not_reached(&self, id: &PathId, apps: Apps<'_>) -> Option<String> {
        let running = self.locking(id)?;
        let active = apps.services.get(id)?.active().map(|active| active.version);
        if active == apps.catalog.app(id).map(|wanted| wanted.version) {
            return None;
        }
        if let Some(why) = running.edges.why_pending(id) {
            return Some(why);
        }
        let mut open = running.open();
        let first = open.next()?;
        let others = match open.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let step = running.step() + 1;
        let steps = running.plan.steps.len();
        // With edges, each step has the apps of one definition in a file.
        let cause = if running.follows_edges && running.is_scaling() {
            "an earlier definition"
        } else {
            "a dependency"
        };
        Some(format!(
            "It waits for {cause}: its deployment is in step {step} of {steps}, which is not \
             finished for {first}{others}."
        ))
    }
}
