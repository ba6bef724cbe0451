//! Stops a service while a step writes to its volume.
//!
//! The holds follow from the steps' tasks and orders, so they end the same way after a success, a
//! failure, a rollback or a forced change, and a new leader derives them again. No app uses an
//! offer before all touched apps have converged, so each launch sees the current holds.

use super::{Services, Turn};
use crate::api::{AppDifference, Deployment};
use crate::catalog::Proposal;
use crate::definition::{App, PathId};
use crate::service::{Service, StepHold};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use tepui_core::ids::AgentId;

impl Services {
    /// The services that stop for `step`, once `changes` are applied.
    fn stopped_for(&self, step: &App, changes: &[AppDifference]) -> Vec<(&PathId, &Service)> {
        let mut stopped = Vec::new();
        if step.writes_shared_data() {
            for (id, service) in self.services.iter().filter(|(id, _)| **id != step.id) {
                let mut versions = service.versions_in_use();
                if versions.any(|app| self.catalog.stops_for(app, step, changes)) {
                    stopped.push((id, service));
                }
            }
        }
        stopped
    }

    /// Each service that has instances now and stays, with the first of `steps` that stops it.
    fn stops<'a>(
        &self,
        steps: impl Iterator<Item = &'a PathId>,
        changes: &[AppDifference],
    ) -> BTreeMap<PathId, PathId> {
        let after = |id: &PathId| match changes.binary_search_by(|app| app.id.cmp(id)) {
            Ok(index) => changes[index].after.as_ref(),
            Err(_) => self.catalog.app(id),
        };
        let mut stops = BTreeMap::new();
        for step in steps.filter_map(after) {
            for (id, service) in self.stopped_for(&step.app, changes) {
                if service.wanted() > 0 && after(id).is_some() {
                    let entry = stops.entry(id.clone());
                    entry.or_insert_with(|| step.app.id.clone());
                }
            }
        }
        stops
    }

    /// The services that a planned deployment stops while a step runs, each with such a step.
    #[must_use]
    pub fn stops_for_steps(&self, deployment: &Deployment) -> BTreeMap<PathId, PathId> {
        self.stops(deployment.steps_to_run(), &deployment.apps)
    }

    /// The services that stop for `steps`, and that `proposal` does not change. The deployment
    /// includes them, so that it and their dependents wait until they are back.
    pub(super) fn unchanged_stops(
        &self,
        steps: &BTreeSet<PathId>,
        proposal: &Proposal,
    ) -> Vec<PathId> {
        let is_changed = |id: &PathId| proposal.apps.binary_search_by(|one| one.id.cmp(id)).is_ok();
        let stopped = self.stops(steps.iter(), &proposal.apps).into_keys();
        stopped.filter(|id| !is_changed(id)).collect()
    }

    /// Updates the holds of all apps if `id`, which is about to converge, may affect them.
    pub(super) fn review_step_holds(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let Some(service) = self.services.get(id) else {
            return;
        };
        let is_writing_step = service.writing_run(&self.shared).is_some();
        let known = &mut self.shared.step_holds;
        let was_writing_step = known.steps.remove(id);
        if is_writing_step {
            known.steps.insert(id.clone());
        }
        if service.follows_step() {
            known.held.insert(id.clone());
        }
        if known.steps.is_empty() && known.held.is_empty() {
            return;
        }
        let is_involved = was_writing_step
            || known.held.contains(id)
            || service.versions_in_use().any(App::writes_shared_data);
        if !is_involved {
            return;
        }
        let holds = self.wanted_step_holds();
        let held = holds.keys().cloned().collect();
        let mut affected = core::mem::replace(&mut self.shared.step_holds.held, held);
        affected.extend(holds.keys().cloned());
        for id in &affected {
            let hold = holds.get(id).copied();
            // A new leader has only the stored flag.
            let is_outdated =
                |one: &Service| one.step_hold() != hold || (hold.is_none() && one.follows_step());
            if self.services.get(id).is_some_and(is_outdated) {
                self.touch_service(id, turn, |service, cx| service.set_step_hold(hold, cx));
            }
        }
    }

    fn wanted_step_holds(&self) -> BTreeMap<PathId, StepHold> {
        let shared = &self.shared;
        let mut holds = BTreeMap::new();
        let mut add = |id: &PathId, hold: StepHold| {
            let strongest = holds.entry(id.clone()).or_insert(hold);
            *strongest = hold.max(*strongest);
        };
        for id in &shared.step_holds.held {
            if let Some(service) = self.services.get(id)
                && service.follows_step()
                && let Some((latest, active)) = self.catalog.app(id).zip(service.active())
                && !latest.adopts(active)
            {
                add(id, StepHold::VersionDue);
            }
        }
        for id in &shared.step_holds.steps {
            let Some(step) = self.services.get(id) else {
                continue;
            };
            let Some(app) = step.writing_run(shared) else {
                continue;
            };
            let is_running = step.step_run().is_some_and(|run| run.outcome.is_none());
            for (other, service) in self.stopped_for(app, &[]) {
                if is_running {
                    add(other, StepHold::StepRuns);
                    continue;
                }
                add(other, StepHold::StepDue);
                if service.tasks_on_current_data(shared).next().is_some() {
                    add(id, StepHold::ServiceRuns);
                }
            }
        }
        holds
    }

    /// Each running step with each agent that it needs: its own, and those with the data of the
    /// apps that it depends on. A drain of such an agent waits for the step.
    #[must_use]
    pub fn agents_of_steps(&self) -> Vec<(&PathId, &AgentId)> {
        let mut needed = Vec::new();
        for step in self.catalog.steps() {
            let id = &step.app.id;
            let Some(task) = self.services.get(id).and_then(Service::step_task) else {
                continue;
            };
            needed.push((id, &task.agent.id));
            // The loss of one host must not block the work on others.
            if task.unreachable_since.is_some() {
                continue;
            }
            let dependencies = self.catalog.all_dependencies(&task.definition.app, &[]);
            let services = dependencies
                .into_iter()
                .filter_map(|id| self.services.get(id));
            let tasks = services.flat_map(|service| service.tasks().all().values());
            let bound = tasks.filter(|task| task.definition.app.is_bound_to_host());
            needed.extend(bound.map(|task| (id, &task.agent.id)));
        }
        needed
    }
}
