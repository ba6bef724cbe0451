//! The offers of one step, and the choice among them.
//!
//! Offers are never held beyond the step in which they arrive. So waiting tasks that do not fit
//! withhold no resources from other tasks or frameworks, and no offer can be rescinded while the
//! pool holds it.

mod agents;
mod claimed;
mod claims;
mod explain;
mod interest;
mod lots;
mod needs;
mod resize;
mod search;
mod supply;
mod volumes;

pub use claimed::{ClaimRank, ClaimTerms};
pub use claims::CLAIM_AFTER;
pub use needs::{Demand, Needs, Placement};
pub use resize::Fit;
pub use supply::is_maintenance_due;
pub use volumes::{OfferedReservation, OfferedVolume, VolumeCounts, key_of as reservation_key};

use crate::{Agent, Census, Waiting};
use agents::Agents;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use claims::Claims;
use core::time::Duration;
use interest::Interest;
use lots::Lots;
use search::Search;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{ExecutorInfo, OfferOperation, TaskInfo};
use tepui_core::placement::Capacity;
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::time::{Now, Time};
use tepui_core::wire;

/// How long tasks wait for offers in the `GROUP_BY` groups that have less than their share. After
/// that they go to the smallest group with capacity, so a full or missing group never blocks an
/// app.
pub const GROUP_BY_TIMEOUT: Duration = Duration::from_secs(3);

/// A step stops launching after this many bytes of tasks. An `ACCEPT` above 64 MiB would break the
/// connection to the master.
const LAUNCHED_BYTES_MAX: usize = 32 << 20;

/// Places tasks on offers, answers the offers, and requests new offers. The pool's state is not
/// persisted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pool {
    rng: Rng,
    lots: Lots,
    /// For each offered reservation, by its key and agent: the index of the lot that contains it.
    reserved: BTreeMap<(Arc<str>, AgentId), usize>,
    /// How many offers this step has examined to record why work did not fit.
    examined: usize,
    /// The encoded size of the tasks that this step has launched.
    launched_bytes: usize,
    agents: Agents,
    interest: Interest,
    #[serde(default)]
    claims: Claims,
    /// Whether the scheduler has subscribed in this step.
    #[serde(default)]
    is_new_master: bool,
    /// The number of instances with volumes on each agent. `None` if new volumes are not spread.
    #[serde(default)]
    volume_counts: Option<VolumeCounts>,
}

impl Pool {
    /// A pool for a scheduler that is not subscribed yet. `rng` chooses ports.
    #[must_use]
    pub fn new(rng: Rng) -> Pool {
        Pool {
            rng,
            lots: Lots::default(),
            reserved: BTreeMap::new(),
            examined: 0,
            launched_bytes: 0,
            agents: Agents::default(),
            interest: Interest::default(),
            claims: Claims::default(),
            is_new_master: false,
            volume_counts: None,
        }
    }

    /// Records the masters' region, as the master names it at each subscription.
    pub fn set_region(&mut self, region: Option<&str>) {
        self.agents.set_region(region);
    }

    /// Whether the masters' region is known. Only then may the scheduler ask for the offers of
    /// other regions, with [`crate::with_other_regions`].
    #[must_use]
    pub fn has_region(&self) -> bool {
        self.agents.region().is_some()
    }

    /// Updates the pool from an event of the scheduler driver. Call this for every event, before
    /// handling the event in any other way.
    pub fn on_event(&mut self, _now: Now, event: &Event) {
        self.agents.begin_event();
        match event {
            Event::Subscribed { .. } => {
                self.interest.set_subscribed(true);
                self.claims.forget_statuses();
                self.is_new_master = true;
            }
            Event::Disconnected => {
                self.interest.set_subscribed(false);
                self.claims.forget_statuses();
            }
            Event::Offers(offers) => {
                for offer in offers {
                    let lot = self.lots.add(self.agents.see(offer), offer);
                    self.note_reservations(offer, lot);
                }
            }
            Event::Failure {
                agent_id,
                executor_id: None,
                ..
            } => self.agents.forget(agent_id),
            _ => {}
        }
    }

    /// Asks the master to offer again the resources that were declined before. Call this when work
    /// starts to wait, or when waiting work may now fit because its needs or its counts of tasks
    /// per agent (its census) have changed.
    pub fn wake(&mut self) {
        self.interest.wake();
    }

    /// Whether this step has offers.
    #[must_use]
    pub fn has_offers(&self) -> bool {
        !self.lots.all().is_empty()
    }

    /// Takes resources for as many tasks of the demand as fit. Call this for the most urgent work
    /// first. The census is left unchanged, so the caller must add the instances that it launches.
    pub fn place(
        &mut self,
        now: Now,
        demand: &Demand<'_>,
        census: &mut Census,
        waiting: &mut Waiting,
    ) -> Vec<Placement> {
        if demand.count == 0 || !self.has_offers() || self.is_spent() {
            return Vec::new();
        }
        let mut placed = Vec::new();
        if self.lots.has_capacity(&demand.needs.shape()) {
            placed = self.search_ordinary(now, demand, census, waiting);
        }
        let may_borrow = demand.needs.accepts_revocable && self.lots.has_revocable();
        if may_borrow && placed.len() < demand.count {
            let rest = Demand {
                count: demand.count - placed.len(),
                ..*demand
            };
            placed.iter().for_each(|one| census.add(&one.agent));
            let more = self.search(now, &rest, census, waiting);
            placed.iter().for_each(|one| census.remove(&one.agent));
            placed.extend(more);
        }
        self.record(now, demand, census, &placed, waiting);
        placed
    }

    /// Searches without revocable resources. They come last, because a task can lose them.
    fn search_ordinary(
        &mut self,
        now: Now,
        demand: &Demand<'_>,
        census: &mut Census,
        waiting: &mut Waiting,
    ) -> Vec<Placement> {
        if !demand.needs.accepts_revocable {
            return self.search(now, demand, census, waiting);
        }
        let needs = &Needs {
            accepts_revocable: false,
            ..demand.needs.clone()
        };
        self.search(now, &Demand { needs, ..*demand }, census, waiting)
    }

    fn search(
        &mut self,
        now: Now,
        demand: &Demand<'_>,
        census: &mut Census,
        waiting: &mut Waiting,
    ) -> Vec<Placement> {
        let has_groups = census.groupings().next().is_some();
        let is_held = demand
            .claim
            .is_some_and(|name| self.has_complete_hold(name));
        let mut search = Search::new(&mut self.lots, &mut self.rng, census, demand, now.wall);
        if !demand.needs.volumes.is_empty() {
            search.volume_counts = self.volume_counts.as_ref();
        }
        search.start_cluster();
        if has_groups {
            let timeout_at = waiting.uneven_since.unwrap_or(now.mono) + GROUP_BY_TIMEOUT;
            let agents = self.agents.iter().map(|seen| &*seen.agent);
            // The claim has already chosen the groups, and tasks may have been stopped there.
            if search.spread(agents, now.mono < timeout_at && !is_held) {
                waiting.uneven_since.get_or_insert(now.mono);
                self.interest.wake_at(timeout_at);
            }
        } else if search.volume_counts.is_some() {
            search.spread_volumes();
        } else {
            search.pack();
        }
        search.finish()
    }

    /// Like [`Self::place`], but takes nothing unless all tasks of the demand fit.
    pub fn place_together(
        &mut self,
        now: Now,
        demand: &Demand<'_>,
        census: &mut Census,
        waiting: &mut Waiting,
    ) -> Vec<Placement> {
        let placed = self.place(now, demand, census, waiting);
        if placed.len() == demand.count {
            return placed;
        }
        for placement in &placed {
            self.lots.give_back(placement);
        }
        Vec::new()
    }

    /// Returns the resources of a placement that was not launched to the offers of this step.
    ///
    /// # Panics
    /// May panic if the placement is from an earlier step.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the placement must not be launched afterwards"
    )]
    pub fn give_back(&mut self, placement: Placement) {
        self.lots.give_back(&placement);
    }

    /// What is left of the ordinary resources in this step's offers, for each agent and role.
    pub fn free(&self) -> impl Iterator<Item = (&Arc<Agent>, &Capacity)> {
        let lots = self.lots.all().iter();
        lots.map(|lot| (&lot.supply.agent, lot.supply.capacity()))
    }

    /// Like [`Self::place`], but only on `agents`, and without constraints. `agents` maps each
    /// agent to the maximum number of tasks to place on it, and these numbers are reduced by the
    /// tasks placed.
    pub fn place_on(
        &mut self,
        demand: &Demand<'_>,
        agents: &mut BTreeMap<AgentId, usize>,
    ) -> Vec<Placement> {
        let mut placed = Vec::new();
        for lot in 0..self.lots.all().len() {
            while let Some(left @ 1..) = agents.get_mut(&self.lots.supply(lot).agent.id)
                && placed.len() < demand.count
                && let Some(placement) = self.lots.take(lot, demand.needs, &mut self.rng)
            {
                *left -= 1;
                placed.push(placement);
            }
        }
        agents.retain(|_, left| *left > 0);
        placed
    }

    /// Whether the tasks launched in this step have reached the limit on their total encoded size.
    /// The resources of unused placements are then offered again.
    #[must_use]
    pub const fn is_spent(&self) -> bool {
        self.launched_bytes >= LAUNCHED_BYTES_MAX
    }

    /// Adds the launch of `task` to the offers that `placement` refers to. The placement must have
    /// been computed in the scheduler's current step.
    ///
    /// # Panics
    /// May panic if the placement is from an earlier step.
    pub fn launch(&mut self, placement: &Placement, task: Arc<TaskInfo>) {
        self.launched_bytes += wire::encoded_len(&*task);
        if self.is_spent() {
            self.wake();
        }
        let operations = self.lots.operations(placement.lot);
        match operations.last_mut() {
            Some(OfferOperation::Launch(tasks)) => tasks.push(task),
            _ => operations.push(OfferOperation::Launch(vec![task])),
        }
    }

    /// Like [`Self::launch`], for the result of [`crate::GroupSpec::into_tasks`].
    ///
    /// # Panics
    /// May panic if the placement is from an earlier step.
    pub fn launch_group(
        &mut self,
        placement: &Placement,
        executor: Arc<ExecutorInfo>,
        tasks: Vec<Arc<TaskInfo>>,
    ) {
        let group = OfferOperation::LaunchGroup { executor, tasks };
        self.launched_bytes += wire::encoded_len(&group);
        if self.is_spent() {
            self.wake();
        }
        self.lots.operations(placement.lot).push(group);
    }

    /// Finishes a step: sends one `ACCEPT` for each agent that is used, declines all other offers,
    /// sends the claims, and revives or suppresses offers. Set `wants_offers` if tasks are still
    /// waiting, or if the caller needs offers to discover new agents or reservations to release.
    pub fn settle(&mut self, now: Now, wants_offers: bool, calls: &mut Vec<Call>) {
        let filters = self.interest.filters(now.mono);
        let mut unused = Vec::new();
        for lot in core::mem::take(&mut self.lots).into_all() {
            if lot.operations.is_empty() {
                unused.extend(lot.offer_ids);
            } else {
                calls.push(Call::Accept {
                    offer_ids: lot.offer_ids,
                    operations: lot.operations,
                    filters,
                });
            }
            self.agents.set_last(lot.supply, now);
        }
        if !unused.is_empty() {
            calls.push(Call::Decline {
                offer_ids: unused,
                filters,
            });
        }
        self.settle_claims(now.mono, calls);
        self.reserved.clear();
        self.examined = 0;
        self.launched_bytes = 0;
        let agents = self.agents.iter().len();
        calls.extend(self.interest.call(now.mono, wants_offers, agents));
    }

    /// When [`Self::settle`] must be called next.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        let deadlines = [self.interest.deadline(), self.claims.deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Returns the agents that the pool knows, either from an offer or because the scheduler told
    /// it to remember them. Removed agents are not included.
    pub fn agents(&self) -> impl ExactSizeIterator<Item = &Arc<Agent>> {
        self.agents.iter().map(|seen| &seen.agent)
    }

    /// Looks up the agent with this id among [`Self::agents`].
    #[must_use]
    pub fn agent(&self, agent_id: &AgentId) -> Option<&Arc<Agent>> {
        self.agents.get(agent_id)
    }

    /// Whether an earlier step has had an offer from this agent, which is still listed.
    #[must_use]
    pub fn has_had_offer(&self, agent_id: &AgentId) -> bool {
        self.agents.last(agent_id).is_some()
    }

    /// The agents that the last event has added, or whose attributes it has changed.
    #[must_use]
    pub fn new_agents(&self) -> &[Arc<Agent>] {
        self.agents.newly_seen()
    }

    /// Adds the agent of a task that was restored from the store. Such an agent may be too full to
    /// send offers, so the pool would not otherwise list it.
    pub fn remember(&mut self, agent: &Arc<Agent>) {
        self.agents.remember(agent);
    }

    /// Whether another agent has the same address, in which case `agent_id` may be a stale id of
    /// that host.
    #[must_use]
    pub fn may_be_previous_id(&self, agent_id: &AgentId) -> bool {
        self.agents.may_be_previous_id(agent_id)
    }

    /// Undoes [`Pool::remember`] when the last instance on an agent has ended. If the agent still
    /// exists, its freed resources will be offered, which adds the agent again.
    pub fn forget_unless_offered(&mut self, agent_id: &AgentId) {
        self.agents.forget_unless_offered(agent_id);
    }

    /// Removes the pool's record of an agent that is unreachable or gone. The agent is added again
    /// when its next offer arrives.
    pub fn forget(&mut self, agent_id: &AgentId) {
        self.agents.forget(agent_id);
    }
}

#[cfg(test)]
pub(crate) mod tests;
