//! Holds the placement constraints of one app or job, and counts where its instances run, so that
//! the constraints can be checked.

use super::Constraint;
use super::rule::{Condition, Rule};
use crate::Agent;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;

/// Compiled constraints, and the counts of the instances that they are compared with. The owner
/// calls [`Self::add`] and [`Self::remove`] as instances start and end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Census {
    rules: Vec<Rule>,
    by_agent: BTreeMap<AgentId, u32>,
    total: u32,
    one_per_agent: bool,
    /// How often an instance was added or removed.
    #[serde(default)]
    changes: u64,
    #[serde(default)]
    in_any_region: bool,
    /// The only agent that may be used.
    #[serde(default)]
    pinned: Option<AgentId>,
}

impl Census {
    /// Creates a census for these constraints, with no instances counted yet. If a constraint is
    /// invalid, it rejects every agent.
    #[must_use]
    pub fn new(constraints: &[Constraint]) -> Census {
        Census {
            rules: constraints.iter().map(Rule::new).collect(),
            ..Census::default()
        }
    }

    /// Adds the rule that each agent may run at most one instance. Agents that share a host name
    /// count separately.
    #[must_use]
    pub fn one_per_agent(mut self) -> Census {
        self.one_per_agent = true;
        self
    }

    /// Allows agents outside the masters' region, although no constraint names `@region`.
    #[must_use]
    pub fn in_any_region(mut self) -> Census {
        self.in_any_region = true;
        self
    }

    /// Allows only the agent that has the work's named volumes, in whichever region it is. `None`
    /// lifts that rule. Claims follow it too.
    pub fn pin(&mut self, agent_id: Option<AgentId>) {
        self.pinned = agent_id;
    }

    /// The agent that [`Self::pin`] has set.
    #[must_use]
    pub fn pinned(&self) -> Option<&AgentId> {
        self.pinned.as_ref()
    }

    pub(crate) fn is_pinned_elsewhere(&self, agent: &Agent) -> bool {
        self.pinned.as_ref().is_some_and(|id| *id != agent.id)
    }

    /// Adds one task instance on `agent` to the counts.
    pub fn add(&mut self, agent: &Agent) {
        self.add_as(agent, false);
    }

    /// Counts an instance. If `is_misplaced` is set, the instance counts for all constraints until
    /// it has stopped, except for `CLUSTER`. If `CLUSTER` counted it, its replacement would be
    /// allowed in the same wrong place.
    pub fn add_as(&mut self, agent: &Agent, is_misplaced: bool) {
        *self.by_agent.entry(agent.id.clone()).or_default() += 1;
        self.total += 1;
        self.changes += 1;
        self.counting(is_misplaced).for_each(|rule| rule.add(agent));
    }

    fn counting(&mut self, is_misplaced: bool) -> impl Iterator<Item = &mut Rule> {
        let rules = self.rules.iter_mut();
        rules.filter(move |rule| !(is_misplaced && matches!(rule.condition, Condition::Together)))
    }

    /// Undoes [`Self::add`], given the same agent description. Does nothing if the agent has no
    /// instance.
    pub fn remove(&mut self, agent: &Agent) {
        self.remove_as(agent, false);
    }

    /// The reverse of [`Self::add_as`], with the same arguments.
    pub fn remove_as(&mut self, agent: &Agent, is_misplaced: bool) {
        let Some(count) = self.by_agent.get_mut(&agent.id) else {
            return;
        };
        *count -= 1;
        if *count == 0 {
            self.by_agent.remove(&agent.id);
        }
        self.total -= 1;
        self.changes += 1;
        self.counting(is_misplaced)
            .for_each(|rule| rule.remove(agent));
    }

    /// The number of instances.
    #[must_use]
    pub fn total(&self) -> u32 {
        self.total
    }

    /// The number of agents that have an instance.
    pub(crate) fn agent_count(&self) -> usize {
        self.by_agent.len()
    }

    /// The number of instances on one agent.
    #[must_use]
    pub fn on_agent(&self, agent_id: &AgentId) -> u32 {
        self.by_agent.get(agent_id).copied().unwrap_or(0)
    }

    /// Whether the agent satisfies the constraints if the other instances are ignored.
    #[must_use]
    pub fn matches(&self, agent: &Agent) -> bool {
        !self.is_pinned_elsewhere(agent)
            && self.allows_region_of(agent)
            && self.rules.iter().all(|rule| rule.matches(agent))
    }

    /// Whether instances may run outside the masters' region, because a constraint names `@region`.
    #[must_use]
    pub fn asks_for_regions(&self) -> bool {
        let mut rules = self.rules.iter();
        self.in_any_region
            || self.pinned.is_some()
            || rules.any(|rule| rule.constraint.field == "@region")
    }

    pub(crate) fn allows_region_of(&self, agent: &Agent) -> bool {
        !agent.is_remote || self.asks_for_regions()
    }

    /// Whether `later`, a later state of the same work, still equals this census. The time that
    /// this takes does not depend on the number of instances.
    pub(crate) fn is_unchanged_in(&self, later: &Census) -> bool {
        let ours = self.rules.iter().map(|rule| &rule.constraint);
        let theirs = later.rules.iter().map(|rule| &rule.constraint);
        self.changes == later.changes
            && self.total == later.total
            && self.one_per_agent == later.one_per_agent
            && self.pinned == later.pinned
            && ours.eq(theirs)
    }

    pub(super) fn rules(&self) -> &[Rule] {
        &self.rules
    }

    pub(super) fn by_agent(&self) -> &BTreeMap<AgentId, u32> {
        &self.by_agent
    }

    pub(super) fn is_one_per_agent(&self) -> bool {
        self.one_per_agent
    }

    /// Whether another instance may run on the agent. For `GROUP_BY`, this only checks that the
    /// agent has the field.
    #[must_use]
    pub fn admits(&self, agent: &Agent) -> bool {
        let is_taken = self.one_per_agent && self.by_agent.contains_key(&agent.id);
        !is_taken
            && !self.is_pinned_elsewhere(agent)
            && self.allows_region_of(agent)
            && self.violated(agent).is_none()
    }

    /// The first constraint that forbids another instance on the agent.
    #[must_use]
    pub fn violated(&self, agent: &Agent) -> Option<&Constraint> {
        let rule = self.rules.iter().find(|rule| !rule.admits(agent));
        rule.map(|rule| &rule.constraint)
    }

    /// The number of instances in the agent's groups, summed over all `GROUP_BY` constraints. To
    /// keep groups balanced, launch where this is lowest and kill where it is highest.
    #[must_use]
    pub fn crowding(&self, agent: &Agent) -> u32 {
        self.spreading().map(|rule| rule.count(agent)).sum()
    }

    fn spreading(&self) -> impl Iterator<Item = &Rule> {
        let rules = self.rules.iter();
        rules.filter(|rule| matches!(rule.condition, Condition::Spread(_)))
    }

    /// The `GROUP_BY` constraints.
    pub(crate) fn groupings(&self) -> impl Iterator<Item = &Constraint> {
        self.spreading().map(|rule| &rule.constraint)
    }

    /// The number of instances in the agent's group, for the `GROUP_BY` constraint with the index
    /// `grouping`.
    pub(crate) fn in_group(&self, grouping: usize, agent: &Agent) -> u32 {
        let rule = self.spreading().nth(grouping);
        rule.map_or(0, |rule| rule.count(agent))
    }

    /// Returns the field of a `CLUSTER` constraint that has neither a value nor an instance yet.
    /// The next instance then decides the value for all others.
    pub(crate) fn undecided(&self) -> Option<&str> {
        let is_open =
            |rule: &&Rule| matches!(rule.condition, Condition::Together) && rule.counts.is_empty();
        let rule = self.rules.iter().find(is_open);
        rule.map(|rule| rule.constraint.field.as_str())
    }

    /// Divides the existing instances and `more` new ones among the `GROUP_BY` values that `agents`
    /// have.
    pub(crate) fn shares<'a>(
        &self,
        more: usize,
        agents: impl Iterator<Item = &'a Agent>,
    ) -> Shares {
        let matching: Vec<&Agent> = agents.filter(|agent| self.matches(agent)).collect();
        let total = (self.total as usize).saturating_add(more);
        let share = |rule: &Rule| {
            let offered = matching.iter().filter_map(|agent| rule.value(agent));
            let used = rule.counts.keys().map(|value| &**value);
            let values: BTreeSet<&str> = offered.chain(used).collect();
            let expected = match rule.condition {
                Condition::Spread(expected) => expected.max(1) as usize,
                _ => 1,
            };
            let groups = values.len().max(expected);
            let each = total / groups;
            let larger = rule.counts.values().filter(|count| **count as usize > each);
            Share {
                each,
                extra: (total % groups).saturating_sub(larger.count()),
                values: values.len(),
            }
        };
        Shares(self.spreading().map(share).collect())
    }
}

/// How many instances each group may have, for each `GROUP_BY` constraint of a census. A group may
/// fill its share immediately, so a full group does not block the others.
pub(crate) struct Shares(Vec<Share>);

struct Share {
    each: usize,
    /// How many more groups may still get `each + 1` instances. This is the remainder if the
    /// instances do not divide evenly.
    extra: usize,
    values: usize,
}

impl Shares {
    pub(crate) fn admit(&self, census: &Census, agent: &Agent) -> bool {
        self.0.iter().zip(census.spreading()).all(|(share, rule)| {
            let count = rule.count(agent) as usize;
            count < share.each || (count == share.each && share.extra > 0)
        })
    }

    /// Charges a new instance to the shares of its groups. Call this before it is added to the
    /// census.
    pub(crate) fn take(&mut self, census: &Census, agent: &Agent) {
        for (share, rule) in self.0.iter_mut().zip(census.spreading()) {
            if rule.count(agent) as usize == share.each {
                share.extra = share.extra.saturating_sub(1);
            }
        }
    }

    /// The index of the `GROUP_BY` constraint with the fewest groups.
    pub(crate) fn coarsest(&self) -> Option<usize> {
        (0..self.0.len()).min_by_key(|index| self.0[*index].values)
    }
}
