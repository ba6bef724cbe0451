//! The leader's wrapper around the allocator. It decides when allocation cycles run, and what work
//! is done between them.

use super::Config;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::{self, Accepts, AgentIndex, Allocator, FrameworkIndex, Options};
use tepui_core::ids::AgentId;
use tepui_core::model::{Filters, FrameworkInfo, Quota};
use tepui_core::placement::{Mix, Shape};
use tepui_core::resources::{Conversion, Quantities, Resources, Role, Scalar};
use tepui_core::rng::Rng;
use tepui_core::time::Time;

/// A pause in allocation: the leader sends no offers until `agents` agents have registered, or
/// until the time `until`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Pause {
    agents: usize,
    until: Time,
}

/// Which resources are allocated to which framework. Offered and used resources both count as
/// allocated.
///
/// If the allocator has reached its limits and rejects an agent or framework, the leader still
/// keeps that agent or framework, but it takes no part in offers. The allocator also rejects later
/// changes to it, and this wrapper ignores those errors.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Allocation {
    allocator: Allocator,
    /// Whether resources became free without being declined. The next cycle then runs soon, not at
    /// the regular interval.
    freed: bool,
    /// Whether resources were allocated outside a cycle, or an agent's total changed. A role may
    /// then exceed its quota limits.
    may_exceed_limits: bool,
    pause: Option<Pause>,
    /// The tasks that use resources, counted by shape.
    mix: Mix,
    now: Time,
    /// Counts the changes after which the plan for a claim may be different.
    #[serde(default)]
    changes: u64,
    /// The agents that may have gained free resources since [`Allocation::watch`] was last called.
    /// `None` while no claim needs them.
    gained: Option<BTreeSet<AgentIndex>>,
}

impl Allocation {
    pub fn new(rng: &Rng, config: &Config) -> Allocation {
        let options = Options {
            allocation_interval: config.allocation_interval,
            agent_order: config.agent_order,
            ..Options::default()
        };
        Allocation {
            allocator: Allocator::new(options, rng.fork("allocator")),
            freed: false,
            may_exceed_limits: false,
            pause: None,
            mix: Mix::default(),
            now: Time::ZERO,
            changes: 0,
            gained: None,
        }
    }

    /// Sets the current time, which later method calls use until it is set again.
    pub fn advance(&mut self, now: Time) {
        self.now = now;
    }

    /// The time of the current input.
    pub const fn now(&self) -> Time {
        self.now
    }

    /// A number that grows whenever tasks, agents or quotas change. Declined offers do not count.
    pub const fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns the agents that may have gained free resources since the last call, and continues to
    /// record them until [`Allocation::stop_watching`].
    pub fn watch(&mut self) -> BTreeSet<AgentIndex> {
        self.gained.replace(BTreeSet::new()).unwrap_or_default()
    }

    pub fn stop_watching(&mut self) {
        self.gained = None;
    }

    /// Whether the next [`Allocation::watch`] returns this agent.
    pub fn has_gained(&self, agent: AgentIndex) -> bool {
        self.gained.as_ref().is_some_and(|all| all.contains(&agent))
    }

    fn note_gain(&mut self, agent: AgentIndex) {
        if let Some(gained) = &mut self.gained {
            gained.insert(agent);
        }
    }

    /// See [`Allocator::is_behind`].
    pub fn is_behind(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        is_rival: impl Fn(FrameworkIndex) -> bool,
    ) -> bool {
        self.allocator.is_behind(framework, role, is_rival)
    }

    /// When the next allocation cycle is due, but not before `soon`. This delay lets one cycle
    /// handle all changes that happen together.
    pub fn due(&self, soon: Time) -> Option<Time> {
        if let Some(pause) = self.pause {
            return Some(pause.until.max(soon));
        }
        let regular = self.allocator.deadline().map(|at| at.max(soon));
        if self.freed { Some(soon) } else { regular }
    }

    /// While offers are paused: how many agents are registered, how many must be, and when offers
    /// start even without them. Otherwise `None`.
    pub fn paused(&self) -> Option<(usize, usize, Time)> {
        let pause = self.pause?;
        let paused = self.now < pause.until;
        paused.then(|| (self.allocator.agents(), pause.agents, pause.until))
    }

    /// Makes no offers until `agents` agents are registered, or until `until`.
    pub fn pause(&mut self, agents: usize, until: Time) {
        self.pause = (agents > 0).then_some(Pause { agents, until });
    }

    /// Ends the pause, because no further agent is expected.
    pub fn resume(&mut self) {
        self.pause = None;
    }

    /// Adds a framework or updates its description.
    pub fn put_framework(
        &mut self,
        framework: FrameworkIndex,
        info: &FrameworkInfo,
        suppressed: &BTreeSet<Role>,
        active: bool,
    ) {
        let allocator = &mut self.allocator;
        let suppressed: Vec<Role> = suppressed.iter().cloned().collect();
        let put = if allocator.framework_id(framework).is_some() {
            allocator.update_framework(framework, &info.roles, &suppressed)
        } else {
            let id = info.id.clone();
            let id = id.expect("a framework that is known has an id");
            allocator.add_framework(framework, id, &info.roles, &suppressed)
        };
        if put.is_err() {
            return;
        }
        let accepts = Accepts::of(&info.capabilities);
        let set = allocator.set_accepts(framework, accepts);
        set.expect("the framework was just added");
        let _ = if active {
            allocator.activate_framework(framework)
        } else {
            allocator.deactivate_framework(framework)
        };
    }

    /// Restricts the offers to a framework in one of its roles: each must contain at least one of
    /// the amounts in `least`, and none may come from an agent in `excluded`.
    pub fn set_wants(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        least: Option<Vec<Quantities>>,
        excluded: &[AgentIndex],
    ) {
        let _ = self.allocator.set_least(framework, role, least);
        let _ = self.allocator.set_excluded(framework, role, excluded);
    }

    /// Sets whether a framework rejects all offers from an agent in this role.
    pub fn exclude(
        &mut self,
        framework: FrameworkIndex,
        role: &Role,
        agent: AgentIndex,
        excluded: bool,
    ) {
        let _ = self.allocator.exclude(framework, role, agent, excluded);
    }

    pub fn deactivate_framework(&mut self, framework: FrameworkIndex) {
        let _ = self.allocator.deactivate_framework(framework);
    }

    pub fn remove_framework(&mut self, framework: FrameworkIndex) {
        let _ = self.allocator.remove_framework(framework);
    }

    /// Adds an agent as inactive. Returns whether the allocator accepted it.
    pub fn add_agent(&mut self, agent: AgentIndex, id: AgentId, total: &Resources) -> bool {
        let added = self.allocator.add_agent(agent, id, total.clone(), &[]);
        if added.is_err() {
            return false;
        }
        self.set_agent_active(agent, false);
        let agents = self.allocator.agents();
        self.pause = self.pause.filter(|pause| agents < pause.agents);
        // A role may now exceed its quota limit, because the new agent's reserved resources count
        // towards such limits.
        self.may_exceed_limits = true;
        true
    }

    pub fn change_agent_total(&mut self, agent: AgentIndex, total: &Resources) -> bool {
        self.may_exceed_limits = true;
        self.changes += 1;
        self.note_gain(agent);
        let updated = self.allocator.update_agent_total(agent, total.clone());
        updated.is_ok()
    }

    pub fn set_agent_active(&mut self, agent: AgentIndex, active: bool) {
        self.changes += 1;
        let _ = if active {
            self.allocator.activate_agent(agent)
        } else {
            self.allocator.deactivate_agent(agent)
        };
    }

    pub fn set_agent_remote(&mut self, agent: AgentIndex, remote: bool) {
        let _ = self.allocator.set_agent_remote(agent, remote);
    }

    pub fn remove_agent(&mut self, agent: AgentIndex) {
        self.changes += 1;
        let _ = self.allocator.remove_agent(agent);
    }

    /// Marks resources as used by `framework` without offering them first. Returns whether all of
    /// these resources were free.
    pub fn charge(
        &mut self,
        framework: FrameworkIndex,
        agent: AgentIndex,
        role: &Role,
        resources: &Resources,
    ) -> bool {
        let claimed = self.allocator.claim(framework, role, agent, resources);
        self.may_exceed_limits = true;
        claimed.is_ok()
    }

    /// Applies `conversions`, such as reservations, to resources of `agent`. They apply to the
    /// resources that are offered to `holder`, or to free resources if `holder` is `None`. Returns
    /// whether all the resources to convert were available.
    pub fn convert(
        &mut self,
        agent: AgentIndex,
        holder: Option<(FrameworkIndex, &Role)>,
        conversions: &[Conversion],
    ) -> bool {
        let done = self.allocator.convert(agent, holder, conversions);
        self.note_gain(agent);
        // Reserved resources count towards quota limits.
        self.may_exceed_limits = true;
        self.changes += 1;
        done.is_ok()
    }

    /// Makes offered or used resources free again. With `filters`, the framework declined the
    /// resources, and is not offered them again for the duration in `filters`.
    pub fn recover(
        &mut self,
        framework: FrameworkIndex,
        agent: AgentIndex,
        role: &Role,
        resources: Resources,
        filters: Option<Filters>,
    ) {
        let refuse = filters.map(|filters| filters.refuse);
        let now = self.now;
        if filters.is_none() {
            self.changes += 1;
        }
        self.allocator
            .recover_resources(now, framework, role, agent, resources, refuse)
            .expect("only allocated resources are recovered");
        self.freed |= filters.is_none();
        self.note_gain(agent);
    }

    /// Adds a task to the count of tasks by shape. Call this when the task starts to use resources.
    pub fn add_to_mix(&mut self, task: &Resources) {
        self.mix.add(Shape::of(task));
        self.changes += 1;
    }

    /// Removes a task that no longer uses resources from the mix, which counts tasks by their
    /// shape.
    pub fn take_from_mix(&mut self, task: &Resources) {
        self.mix.remove(&Shape::of(task));
    }

    /// The tasks that use resources, counted by shape.
    pub fn mix(&self) -> &Mix {
        &self.mix
    }

    pub fn suppress(&mut self, framework: FrameworkIndex, roles: &[Role]) {
        let _ = self.allocator.suppress(framework, roles);
    }

    pub fn revive(&mut self, framework: FrameworkIndex, roles: &[Role]) {
        let _ = self.allocator.revive(framework, roles);
    }

    /// Removes a framework's filters in `roles`, or in all its roles if the list is empty.
    pub fn remove_filters(&mut self, framework: FrameworkIndex, roles: &[Role]) {
        let _ = self.allocator.remove_filters(framework, roles);
    }

    pub fn free(&self, agent: AgentIndex) -> Option<&Resources> {
        self.allocator.free(agent)
    }

    pub fn set_weight(&mut self, role: &Role, weight: Scalar) {
        let set = self.allocator.set_weight(role, weight);
        set.expect("the registry stores no zero weight");
    }

    pub fn set_quotas(&mut self, quotas: &[(Role, Quota)]) {
        self.changes += 1;
        let set = self.allocator.set_quotas(quotas);
        set.expect("the registry holds only quotas that a role may have");
        if !self.allocator.has_quota() {
            self.pause = None;
        }
    }

    /// Whether quotas are set and a role may have exceeded its limits since the last call. Resets
    /// the flag.
    pub fn take_pressed(&mut self) -> bool {
        core::mem::take(&mut self.may_exceed_limits) && self.allocator.has_quota()
    }

    /// The amounts that unmet quota guarantees need in addition to what is free.
    pub fn headroom_lacking(&mut self) -> Quantities {
        self.allocator.headroom_lacking()
    }

    /// The allocator itself, for invariant checks and metrics.
    pub fn allocator(&self) -> &Allocator {
        &self.allocator
    }

    /// Runs an allocation cycle, unless allocation is paused. Returns the contents of new offers.
    pub fn allocate(&mut self) -> Vec<allocator::Allocation> {
        let mut offered = Vec::new();
        if self.pause.is_some_and(|pause| self.now < pause.until) {
            return offered;
        }
        self.pause = None;
        self.freed = false;
        self.allocator.update_typical(&self.mix);
        self.allocator.allocate(self.now, &mut offered);
        offered
    }
}
