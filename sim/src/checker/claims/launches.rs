//! Checks that a preemption leads to a launch, in runs without faults.

use super::occupancy::Occupied;
use super::{Broken, Check, ClaimKey};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::{Claim, TaskInfo};
use tepui_core::resources::Quantities;
use tepui_core::time::{Time, Wall};
use tepui_core_master::leading::ClaimView;

/// The time from the end of the last victim until the claimant's launch.
const LAUNCHES_WITHIN: Duration = Duration::from_secs(5);

/// A claim for which tasks were preempted, and that its scheduler changed or withdrew instead of
/// launching a task. Only the scheduler's users can tell whether it had a reason.
#[derive(Debug)]
pub struct UnusedPreemption {
    /// The claimant.
    pub framework_id: FrameworkId,
    /// The claim's name.
    pub name: String,
    /// The time from the preemption until it was listed as unused.
    pub age: Duration,
}

/// The launch that a claimant owes, because tasks were preempted for it.
#[derive(Debug)]
pub(super) struct DueLaunch {
    claim: Claim,
    claimed_at: Wall,
    preempted_at: Time,
    /// The last time at which tasks were being stopped on one of `agents`.
    stopping_at: Time,
    /// The agents on which the claim has held capacity since the preemption.
    agents: BTreeSet<AgentId>,
    /// Whether the claim's role has a quota, which any launch in that role can use up.
    has_quota: bool,
}

impl DueLaunch {
    /// Returns the probe for a launch of the claimant that settles this preemption.
    pub(super) fn settled_by(&self, tasks: &[Arc<TaskInfo>]) -> Option<&'static str> {
        let first = tasks.first()?;
        let mut amounts = Quantities::ZERO;
        for task in tasks {
            amounts.add(&task.resources.quantities());
        }
        if let Some(executor) = &first.executor {
            amounts.add(&executor.resources.quantities());
        }
        let is_same = |name: &str| amounts.milli(name) == self.claim.amounts.milli(name);
        if ["cpus", "mem", "gpus"].into_iter().all(is_same) {
            return Some("claims.launched-after-preemption");
        }
        // A scheduler may use held capacity for any of its work.
        let is_taken = self.has_quota || self.agents.contains(&first.agent_id);
        is_taken.then_some("claims.other-work-launched-after-preemption")
    }
}

impl Check<'_> {
    /// The launch that is due after a preemption for this claim.
    pub(super) fn due_launch(&self, view: &ClaimView) -> DueLaunch {
        let quotas = &self.leading.operator_state().quotas;
        DueLaunch {
            claim: view.claim.clone(),
            claimed_at: view.since,
            preempted_at: self.now,
            stopping_at: self.now,
            agents: BTreeSet::new(),
            has_quota: quotas.contains_key(&view.claim.role.top()),
        }
    }

    /// Returns the preemption if the launch is overdue, but the claim has changed or ended.
    pub(super) fn check_launch(
        &self,
        key: &ClaimKey,
        due: &mut DueLaunch,
    ) -> Result<Option<UnusedPreemption>, Broken> {
        let view = self.claims.iter().find(|view| key.names(view));
        for hold in view.into_iter().flat_map(|view| &view.status.holds) {
            due.agents.insert(hold.agent_id.clone());
        }
        // The leader also counts on tasks that were already being stopped there.
        let is_stopping = |host: &Occupied| {
            let mut occupants = host.occupants.iter();
            due.agents.contains(&host.agent.id) && occupants.any(|one| self.is_leaving(one))
        };
        if self.occupancy.hosts.values().any(is_stopping) {
            due.stopping_at = self.now;
        }
        if self.now.since(due.stopping_at) <= LAUNCHES_WITHIN {
            return Ok(None);
        }
        match view {
            Some(view) if view.since == due.claimed_at && view.claim == due.claim => Err(Broken {
                invariant: "claims.preemption-leads-to-a-launch",
                found: format!(
                    "the victims of '{}' have ended, but it is {}",
                    key.name,
                    view.status.state.name()
                ),
            }),
            _ => Ok(Some(UnusedPreemption {
                framework_id: key.framework_id.clone(),
                name: key.name.clone(),
                age: self.now.since(due.preempted_at),
            })),
        }
    }
}
