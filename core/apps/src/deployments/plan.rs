//! Checks a change against the running deployments, and orders its actions into steps.

use super::{Apps, Deployments, RolloutState};
use crate::api::{
    Action, ActionKind, AppDifference, Change, Changed, DataChanges, Deployment, DeploymentId,
    Error, VolumeDifference,
};
use crate::catalog::{Catalog, Proposal};
use crate::definition::{Definition, GroupVolume, PathId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Deployments {
    /// Returns the deployments that `changes` would cancel, because they lock a changed app or are
    /// rolled back.
    pub fn conflicts(&self, changes: &[Change], proposal: &Proposal) -> BTreeSet<DeploymentId> {
        let locking = proposal
            .apps
            .iter()
            .filter_map(|app| self.plan_locking(&app.id));
        let all = locking.chain(self.undone_by(changes));
        all.map(|plan| plan.id.clone()).collect()
    }

    /// The deployment that `changes` roll back. A rollback is always the only change.
    pub fn undone_by(&self, changes: &[Change]) -> Option<&Arc<Deployment>> {
        match changes {
            [Change::Rollback(id) | Change::AutoRevert(id)] => Some(&self.get(id)?.plan),
            _ => None,
        }
    }

    /// Rejects a change that has conflicts, unless `force` is set or it is a rollback, and one that
    /// would start too many deployments.
    pub fn admit(
        &self,
        changes: &[Change],
        proposal: &Proposal,
        force: bool,
        apps: Apps<'_>,
    ) -> Result<(), Error> {
        let conflicts = self.conflicts(changes, proposal);
        if !conflicts.is_empty() && !force && self.undone_by(changes).is_none() {
            return Err(Error::Locked(conflicts.into_iter().collect()));
        }
        let limit = apps.config.deployments_max;
        let adds_one = conflicts.is_empty() && !proposal.apps.is_empty();
        if adds_one && self.len() >= limit {
            return Err(Error::TooManyDeployments(limit));
        }
        Ok(())
    }

    /// Rejects changes that name an app whose deployment is in progress, even if they leave it as
    /// it is. "Unchanged" would let a repeated pipeline pass while its first run can still fail.
    pub fn check_finished(&self, changes: &[Change]) -> Result<(), Error> {
        let mut unfinished = BTreeSet::new();
        for change in changes {
            if let Change::Apps { apps, .. } = change {
                let plans = apps.iter().filter_map(|(id, _)| self.plan_locking(id));
                unfinished.extend(plans.map(|plan| plan.id.clone()));
            }
        }
        if unfinished.is_empty() {
            return Ok(());
        }
        Err(Error::Locked(unfinished.into_iter().collect()))
    }

    /// Plans the deployment of `changes`. Returns the reply, without hints, data changes and the
    /// deployment's id, and the rollout state for [`super::Input::Start`]. Call this before any
    /// conflict is cancelled.
    pub fn prepare(
        &self,
        changes: &[Change],
        proposal: &Proposal,
        apps: Apps<'_>,
    ) -> (Changed, RolloutState) {
        let mut plan = plan(proposal, |app| {
            proposal.stale.contains(app) || self.must_replace_tasks(app, apps)
        });
        let rollout_state = self.initial_rollout_state(changes, &plan, apps);
        let mut resulting = Vec::new();
        let mut created = false;
        for change in changes {
            let (definitions, creates) = resulting_apps(change, &plan, apps.catalog);
            resulting.extend(definitions);
            created |= creates;
        }
        let is_unchanged = proposal.is_empty();
        if is_unchanged {
            // Return an existing version, because clients wait until their app has the version in
            // the response.
            let newest = resulting.iter().map(|definition| definition.version).max();
            plan.version = newest.unwrap_or_else(|| apps.catalog.version());
        }
        let describe = |definition: &Arc<Definition>| GroupVolume::of(&definition.app);
        let volumes = proposal.volumes.iter().map(|volume| VolumeDifference {
            id: volume.id.clone(),
            before: volume.before.as_ref().map(describe),
            after: volume.after.as_ref().map(describe),
        });
        let changed = Changed {
            deployment: Arc::new(plan),
            apps: resulting,
            created,
            hints: Vec::new(),
            is_paused: rollout_state.is_paused,
            is_unchanged,
            volumes: volumes.collect(),
            data: DataChanges::default(),
            release: None,
        };
        (changed, rollout_state)
    }
}

/// Returns two parts of the reply to a change: the definitions that the requested apps will
/// have afterwards ([`Changed::apps`]), and whether it creates an app or the group
/// ([`Changed::created`]). Call this before the change is stored.
fn resulting_apps(
    change: &Change,
    plan: &Deployment,
    catalog: &Catalog,
) -> (Vec<Arc<Definition>>, bool) {
    match change {
        Change::Apps { apps, .. } => {
            let stored = |id: &PathId| match plan.apps.binary_search_by(|app| app.id.cmp(id)) {
                Ok(index) => plan.apps[index].after.clone(),
                // The change leaves this app as it is.
                Err(_) => catalog.app(id).cloned(),
            };
            let created = apps.iter().any(|(id, _)| catalog.app(id).is_none());
            (
                apps.iter().filter_map(|(id, _)| stored(id)).collect(),
                created,
            )
        }
        Change::Group { group, .. } => (Vec::new(), !catalog.has_group(&group.id)),
        _ => (Vec::new(), false),
    }
}

/// Plans the steps of a deployment. Removed apps are stopped first, which frees their resources.
/// Then new apps are created, and then all apps are scaled or restarted: one stage after another,
/// and within a stage in dependency order.
///
/// `is_restarting` returns whether a deployment that this one cancels was going to replace an app's
/// tasks. The new deployment takes that work over, or the tasks would stay outdated.
fn plan(proposal: &Proposal, is_restarting: impl Fn(&PathId) -> bool) -> Deployment {
    assert_eq!(
        proposal.apps.len(),
        proposal.ranks.len(),
        "each changed app must have a dependency rank"
    );
    let mut stops = Vec::new();
    let mut starts = Vec::new();
    let mut ranks: BTreeMap<(u32, u32), Vec<Action>> = BTreeMap::new();
    for (index, difference) in proposal.apps.iter().enumerate() {
        let AppDifference { id, before, after } = difference;
        let action = |kind| Action {
            kind,
            app: id.clone(),
        };
        let Some(after) = after else {
            stops.push(action(ActionKind::Stop));
            continue;
        };
        if before.is_none() {
            starts.push(action(ActionKind::Start));
        }
        // The app's tasks must be replaced if the app already existed and this version is the one
        // that changed its configuration.
        let has_changed = before.is_some() && after.last_config_change_at == after.version;
        let kind = if (has_changed || is_restarting(id)) && after.app.instances > 0 {
            ActionKind::Restart
        } else {
            ActionKind::Scale
        };
        let rank = if proposal.follows_edges {
            0
        } else {
            proposal.ranks[index]
        };
        let stage = proposal.stages[index];
        ranks.entry((stage, rank)).or_default().push(action(kind));
    }
    let steps = [stops, starts].into_iter().chain(ranks.into_values());
    Deployment {
        id: DeploymentId::new(""),
        version: proposal.version,
        steps: steps.filter(|step| !step.is_empty()).collect(),
        apps: proposal.apps.clone(),
    }
}
