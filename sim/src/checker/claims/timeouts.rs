//! Checks that holds end. The checker keeps its own clocks, and reads none of the leader's
//! deadlines.

use super::{Broken, Check, REACTS_WITHIN, holds};
use std::time::Duration;
use tepui_core::model::ClaimState;
use tepui_core::time::Time;
use tepui_core_master::leading::ClaimView;

/// How long a leader waits for capacity that is about to become free, besides the grace period of
/// the tasks that use it. Only faults make it wait.
const WAITS_FOR: Duration = Duration::from_secs(120);

/// For how long one claim has held capacity without a pause.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    /// Since when the claim has waited for tasks that are not being stopped.
    gathering_since: Option<Time>,
    /// The claim's state, and since when it has had neither another one, nor a new victim, nor a
    /// launch on one of its agents.
    stalled: Option<(ClaimState, Time)>,
    /// The longest grace period of a task that was being stopped on one of its agents.
    grace: Duration,
}

impl Check<'_> {
    /// Checks a claim that holds capacity.
    pub(super) fn check_timeouts(
        &mut self,
        view: &ClaimView,
        clocks: &mut Clocks,
    ) -> Result<(), Broken> {
        let timeout = view.claim.hold_for.or(self.leading.config().hold_timeout);
        let timeout = timeout.unwrap_or_default();
        self.check_gathering(view, clocks, timeout)?;
        self.check_stall(view, clocks, timeout)
    }

    fn check_gathering(
        &mut self,
        view: &ClaimView,
        clocks: &mut Clocks,
        timeout: Duration,
    ) -> Result<(), Broken> {
        if self.had_capacity(view) {
            clocks.gathering_since = None;
            return Ok(());
        }
        let since = *clocks.gathering_since.get_or_insert(self.now);
        let lasted = self.now.since(since);
        if lasted + REACTS_WITHIN >= timeout {
            self.probes.push("claims.hold-near-its-timeout");
        }
        let mut most = timeout.saturating_add(REACTS_WITHIN);
        if !self.is_calm {
            most = most.saturating_add(WAITS_FOR);
        }
        Broken::unless(lasted <= most, "claims.holds-end", || {
            let name = &view.claim.name;
            format!("'{name}' has gathered capacity for {lasted:?}, with a timeout of {timeout:?}")
        })
    }

    /// Whether the claim fits once the tasks that are being stopped have ended, or did so at some
    /// time since the previous check. The leader then restarts its timeout.
    fn had_capacity(&self, view: &ClaimView) -> bool {
        let hosts = self.occupancy.hosts.values().filter(|host| {
            let agent_id = &host.agent.id;
            view.claim.together
                || holds::is_on(view, agent_id)
                || self.launches.iter().any(|one| one.agent_id == *agent_id)
        });
        let left = hosts.map(|host| host.left(|one| !self.is_leaving(one) && !self.is_new(one)));
        holds::fits(&view.claim, left.map(|left| left.all))
    }

    /// Bounds all holds, including those that wait for victims or for the claimant's response.
    fn check_stall(
        &self,
        view: &ClaimView,
        clocks: &mut Clocks,
        timeout: Duration,
    ) -> Result<(), Broken> {
        let state = view.status.state;
        let has_victim = self.fresh.iter().any(|one| one.claim.names(view));
        let is_used = self.launches.iter().any(|launch| {
            launch.task.0 == view.framework_id && holds::is_on(view, &launch.agent_id)
        });
        if has_victim || is_used || clocks.stalled.is_some_and(|(before, _)| before != state) {
            clocks.stalled = None;
        }
        for hold in &view.status.holds {
            let host = self.occupancy.hosts.get(&hold.agent_id);
            for occupant in host.into_iter().flat_map(|host| &host.occupants) {
                if occupant.grace > clocks.grace && self.is_leaving(occupant) {
                    clocks.grace = occupant.grace;
                }
            }
        }
        let (_, since) = *clocks.stalled.get_or_insert((state, self.now));
        let lasted = self.now.since(since);
        let mut most = clocks.grace.saturating_add(WAITS_FOR + REACTS_WITHIN);
        if state == ClaimState::Holding {
            most = most.saturating_add(timeout);
        }
        Broken::unless(lasted <= most, "claims.holds-end", || {
            let name = &view.claim.name;
            format!("'{name}' has been {} for {lasted:?}", state.name())
        })
    }
}
