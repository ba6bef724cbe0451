//! Decides which steps a change runs, and which apps it takes over from the deployments that it
//! supersedes.

use super::releases::Pinning;
use super::{Services, Turn};
use crate::api::{AppChange, Change, Error, Intent, ReleaseState, StepOutcome};
use crate::catalog::{Proposal, Renewal};
use crate::definition::{Definition, PathId};
use crate::service::Service;
use crate::volumes::Input as ToVolumes;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

impl Services {
    /// Call this first for each event, request and tick. It handles a restore of the masters.
    pub(super) fn begin_turn(&mut self, turn: &mut Turn<'_>) {
        if self.volumes.has_new_rescue() {
            for (id, order) in self.deployments.open_run_orders() {
                self.touch_service(&id, turn, |service, cx| service.doubt_order(order, cx));
            }
        }
        self.tell_volumes(ToVolumes::StepBegins, turn);
    }

    /// The apps that the deployment of `changes` needs besides the differences in `proposal`.
    pub(super) fn renewals(
        &self,
        changes: &[Change],
        proposal: &Proposal,
        behind: &BTreeSet<PathId>,
    ) -> Result<BTreeMap<PathId, Renewal>, Error> {
        let mut renewals = BTreeMap::new();
        if self.deployments.undone_by(changes).is_some() {
            return Ok(renewals);
        }
        let steps = self.steps_to_run(changes, proposal);
        let mut missing = self.missing_dependencies(changes, &steps, proposal);
        missing.extend(behind.iter().cloned());
        missing.extend(self.unchanged_stops(&steps, proposal));
        renewals.extend(missing.iter().map(|id| (id.clone(), Renewal::default())));
        let mut superseded = BTreeSet::new();
        for id in proposal
            .apps
            .iter()
            .map(|app| &app.id)
            .chain(&steps)
            .chain(&missing)
        {
            let Some(plan) = self.deployments.plan_locking(id) else {
                continue;
            };
            if !superseded.insert(&plan.id) {
                continue;
            }
            let delays = self.deployments.stages_ahead(id);
            let is_of_release = self.releases.of_deployment(&plan.id).is_some();
            for unfinished in self.deployments.unfinished_beside(id, is_of_release) {
                let id = &unfinished.app.id;
                let is_step = self.definition_after(id, proposal).is_some_and(runs);
                // A return to an earlier version ends the order, as a rollback does.
                let is_open = is_step && !is_revert(changes, proposal, id);
                let run_order = unfinished.run_order.filter(|_| is_open);
                let delay = delays.get(id).copied().unwrap_or(0);
                renewals.insert(id.clone(), Renewal { run_order, delay });
            }
        }
        for id in steps {
            let outcome = self.services.get(&id).and_then(Service::step_outcome);
            let origin = proposal.origin(changes, &id);
            let is_restart = matches!(origin, Some((_, Change::Restart(_))));
            if outcome == Some(StepOutcome::Unknown) && !is_restart {
                let scale = match self.catalog.app(&id).is_some_and(|stored| runs(stored)) {
                    true => String::new(),
                    false => format!("`tepui scale {id} 1` and "),
                };
                let message = format!(
                    "This would run the step {id} again, but the outcome of its last run is \
                     unknown. Check what it has done, and then run {scale}`tepui restart {id}`."
                );
                return Err(Error::invalid("/", message));
            }
            renewals.entry(id).or_default().run_order = Some(proposal.version);
        }
        Ok(renewals)
    }

    pub(super) fn definition_after<'a>(
        &'a self,
        id: &PathId,
        proposal: &'a Proposal,
    ) -> Option<&'a Definition> {
        match proposal.apps.binary_search_by(|app| app.id.cmp(id)) {
            Ok(index) => proposal.apps[index].after.as_deref(),
            Err(_) => self.catalog.app(id).map(|stored| &**stored),
        }
    }

    /// A step runs if the request changes it or an app that awaits it, restarts it, or submits it
    /// again after it has failed.
    fn steps_to_run(&self, changes: &[Change], proposal: &Proposal) -> BTreeSet<PathId> {
        let mut steps = BTreeSet::new();
        for change in changes {
            if let Change::Restart(id) = change {
                steps.insert(id.clone());
            }
        }
        for id in changes.iter().flat_map(submitted) {
            let Some(after) = self.definition_after(id, proposal) else {
                continue;
            };
            if after.last_config_change_at == proposal.version && after.app.instances > 0 {
                steps.extend(after.app.awaited_steps().cloned());
                if after.app.is_step() {
                    steps.insert(id.clone());
                }
            } else if after.app.is_step() && self.needs_another_run(id) {
                steps.insert(id.clone());
            }
        }
        steps.retain(|id| self.definition_after(id, proposal).is_some_and(runs));
        steps
    }

    /// The unchanged apps that are down, and that a new version or one of `steps` awaits. The
    /// deployment includes them, so that it waits for them.
    fn missing_dependencies(
        &self,
        changes: &[Change],
        steps: &BTreeSet<PathId>,
        proposal: &Proposal,
    ) -> BTreeSet<PathId> {
        let submitted = changes
            .iter()
            .flat_map(submitted)
            .filter_map(|id| self.definition_after(id, proposal));
        let changed = submitted.filter(|after| {
            after.last_config_change_at == proposal.version && after.app.instances > 0
        });
        let steps = steps
            .iter()
            .filter_map(|id| self.definition_after(id, proposal));
        let mut missing = BTreeSet::new();
        for (id, state) in changed
            .chain(steps)
            .flat_map(|after| &after.app.lifecycle.depends_on)
        {
            let is_changed = proposal.apps.binary_search_by(|app| app.id.cmp(id)).is_ok();
            if !is_changed
                && self
                    .services
                    .get(id)
                    .is_some_and(|service| service.lacks(*state))
            {
                missing.insert(id.clone());
            }
        }
        missing
    }

    /// The members of a release that do not run their stored definitions yet. Its deployment
    /// includes them, so that it succeeds only when every app has the release's version.
    pub(super) fn members_behind(
        &self,
        intent: &Intent,
        proposal: &Proposal,
        pinning: &Pinning,
    ) -> BTreeSet<PathId> {
        let mut behind = BTreeSet::new();
        let Some(order) = &intent.release else {
            return behind;
        };
        let mut earlier = self.releases.of(&order.project).iter().rev();
        let last = earlier.find(|one| one.version.is_some());
        let members = self.release_members(&intent.changes);
        let mut seen = BTreeSet::new();
        for id in &members {
            let Some(service) = self.services.get(*id) else {
                continue;
            };
            let Some(plan) = self.deployments.plan_locking(id) else {
                let is_step = service.active().is_some_and(|one| one.app.is_step());
                // The project's last release may have left a version that keeps crashing.
                let is_unproven = match last.map(|one| one.state) {
                    Some(ReleaseState::Cancelled | ReleaseState::Superseded) => self.is_short(id),
                    // Repeating its file must report its failure at once, without a deployment.
                    Some(ReleaseState::Failed) if proposal.is_empty() => false,
                    _ => service.has_never_served(),
                };
                if (service.has_outdated_tasks() || is_unproven) && !is_step {
                    behind.insert((*id).clone());
                }
                continue;
            };
            if !seen.insert(&plan.id) {
                continue;
            }
            let open = self.releases.of_deployment(&plan.id);
            if proposal.is_empty() && open.is_some_and(|one| self.repeats(intent, pinning, one)) {
                // A second release beside it could succeed while the first one fails.
                return BTreeSet::new();
            }
            for unfinished in self.deployments.unfinished_beside(id, true) {
                let id = &unfinished.app.id;
                // An app that is only being scaled already runs its version.
                if members.contains(id) && (open.is_some() || self.deployments.is_restarting(id)) {
                    behind.insert(id.clone());
                }
            }
        }
        behind
    }

    fn needs_another_run(&self, id: &PathId) -> bool {
        let run = self.services.get(id).and_then(Service::step_run);
        self.deployments.plan_locking(id).is_none()
            && run.is_none_or(|run| run.outcome == Some(StepOutcome::Failed))
    }
}

fn runs(definition: &Definition) -> bool {
    definition.app.is_step() && definition.app.instances > 0
}

fn is_revert(changes: &[Change], proposal: &Proposal, app: &PathId) -> bool {
    let Some((_, change)) = proposal.origin(changes, app) else {
        return false;
    };
    match change {
        Change::RevertGroup(group, _) => group.contains(app),
        Change::RestoreRelease(..) => true,
        Change::Apps { apps, .. } => {
            (apps.iter()).any(|(id, change)| id == app && matches!(change, AppChange::Revert(_)))
        }
        _ => false,
    }
}

/// The apps whose whole definitions are in the request.
pub(super) fn submitted(change: &Change) -> Vec<&PathId> {
    match change {
        Change::Apps { apps, .. } => {
            let whole = apps
                .iter()
                .filter(|(_, change)| matches!(change, AppChange::Replace(_)));
            whole.map(|(id, _)| id).collect()
        }
        Change::Group { group, .. } => group.member_ids(),
        _ => Vec::new(),
    }
}

/// Warns that a return to an earlier version leaves the work of its steps in place.
pub(super) fn hints(changes: &[Change], proposal: &Proposal) -> Vec<String> {
    // The rollback of a project names the steps that have run.
    if matches!(changes, [Change::RestoreRelease(..)]) {
        return Vec::new();
    }
    let is_rollback = matches!(changes, [Change::Rollback(_) | Change::AutoRevert(_)]);
    let mut steps = BTreeSet::new();
    for app in &proposal.apps {
        if is_rollback || is_revert(changes, proposal, &app.id) {
            steps.extend(
                app.before
                    .iter()
                    .flat_map(|before| before.app.awaited_steps()),
            );
        }
    }
    let hint = |id| format!("{id}: a rollback runs no step, and does not undo a migration.");
    steps.into_iter().take(10).map(hint).collect()
}
