//! Orders the actions of a change into steps.

use crate::api::{Action, ActionKind, AppDifference, Deployment, DeploymentId};
use crate::catalog::Proposal;
use crate::definition::PathId;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Plans the steps of a deployment. Removed apps are stopped first, which frees their resources.
/// Then new apps are created, and then all apps are scaled or restarted in dependency order.
///
/// `is_restarting` returns whether a deployment that this one cancels was going to replace an app's
/// tasks. The new deployment takes that work over, or the tasks would stay outdated.
pub fn plan(
    id: DeploymentId,
    proposal: &Proposal,
    is_restarting: impl Fn(&PathId) -> bool,
) -> Deployment {
    assert_eq!(
        proposal.apps.len(),
        proposal.ranks.len(),
        "each changed app must have a dependency rank"
    );
    let mut stops = Vec::new();
    let mut starts = Vec::new();
    let mut ranks: BTreeMap<u32, Vec<Action>> = BTreeMap::new();
    for (difference, rank) in proposal.apps.iter().zip(&proposal.ranks) {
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
        ranks.entry(*rank).or_default().push(action(kind));
    }
    let steps = [stops, starts].into_iter().chain(ranks.into_values());
    Deployment {
        id,
        version: proposal.version,
        steps: steps.filter(|step| !step.is_empty()).collect(),
        apps: proposal.apps.clone(),
    }
}
