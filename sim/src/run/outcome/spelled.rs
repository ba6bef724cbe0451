//! Traces a run, and converts its random faults into explicit scenario steps.

use crate::explain::traced;
use crate::node::{NodeIndex, Role};
use crate::observe::{Trace, Tracer};
use crate::run::{Plan, Run};
use crate::time::SimTime;
use std::time::Duration;
use tepui_core::message::operator::Amount;
use tepui_explain::Filter;
use tepui_explain::shrink::Drawn;

/// The kinds of random faults that cannot be expressed as steps.
const WITHOUT_STEP: [&str; 7] = [
    "lossy",
    "forget",
    "teardown",
    "reserve",
    "revoke_host",
    "delete_token",
    "reclaim",
];

impl Plan {
    /// The variants and the random faults that a seed selects.
    #[must_use]
    pub fn drawn(&self, seed: u64) -> Drawn {
        let tracer = Tracer::new(Trace::default());
        let outcome = traced(self, seed, &tracer);
        // After a panic, there is no outcome that lists the kinds of faults that happened, so
        // assume that all did.
        let happened = |kind: &&str| outcome.as_ref().is_none_or(|o| o.kinds.contains_key(kind));
        let mut spelled = tracer.take().spelled;
        spelled.sort_by_key(|step| step.0);
        let steps = spelled.iter().map(|(at, action, lasts)| {
            let lasts = lasts.map(|lasts| format!(", for: {}ns", lasts.as_nanos()));
            format!(
                "{{ at: {}ns, {action}{} }}",
                at.0,
                lasts.unwrap_or_default()
            )
        });
        Drawn {
            variants: self.of_seed(seed).active.clone(),
            steps: steps.collect(),
            other_kinds: Vec::from_iter(
                WITHOUT_STEP.into_iter().filter(happened).map(String::from),
            ),
        }
    }
}

impl Run<'_> {
    /// Reports all further events to this tracer.
    pub(crate) fn traced(mut self, tracer: &Tracer) -> Self {
        tracer.with(|trace| {
            for (slot, node) in self.world.nodes.iter().enumerate() {
                trace.story.add_node(slot, &node.name, node.role);
            }
            for name in &self.plan.active {
                trace.story.action(0, &format!("in this run: {name}"));
            }
            trace.story.end();
        });
        self.world.trace_queue(tracer);
        self.world.observer.timeline.tracer = tracer.clone();
        self.world.net.partitions.tracer = tracer.clone();
        self.world.net.rules.tracer = tracer.clone();
        self
    }

    /// Keeps only the lines of the timeline that the filter selects.
    pub(crate) fn filtered(mut self, filter: &Filter) -> Self {
        self.world.observer.timeline.set_filter(filter.clone());
        self
    }

    /// The names of all nodes but executors.
    pub(crate) fn node_names(&self) -> impl Iterator<Item = &str> {
        self.world.nodes.iter().map(|node| node.name.as_str())
    }

    /// Records the step that is equivalent to the current random fault. `@` in `action` is replaced
    /// by the nodes.
    pub(in crate::run) fn spell(&self, action: &str, nodes: &[NodeIndex], lasts: Option<Duration>) {
        self.spell_at(self.world.now, action, nodes, lasts);
    }

    /// Like [`Self::spell`], but for the later request that undoes a random operator request.
    pub(in crate::run) fn spell_undo(&self, action: &str, nodes: &[NodeIndex], at: SimTime) {
        // The final healing undoes only random requests, and not those of explicit steps. So the
        // explicit undo step must run before the healing.
        let healing = self.plan.scenario.heals_at();
        let last = SimTime::ZERO + healing.saturating_sub(Duration::from_millis(1));
        self.spell_at(at.min(last).max(self.world.now), action, nodes, None);
    }

    /// Like [`Self::spell`], for a partition in one direction or both.
    pub(in crate::run) fn spell_cuts(
        &self,
        cuts: &[(Vec<NodeIndex>, Vec<NodeIndex>)],
        lasts: Option<Duration>,
    ) {
        let (from, to) = &cuts[0];
        let (few, many, way) = match from.len() <= to.len() {
            true => (from, to, ", direction: out"),
            false => (to, from, ", direction: in"),
        };
        let mut action = String::from("partition: { isolate: @");
        if many.len() == self.all(Role::Agent).len() && *many == self.all(Role::Agent) {
            action += ", against: all agents";
        } else if few.len() + many.len() < self.everyone().len() {
            action += &format!(", against: {}", self.as_target(many));
        }
        action += if cuts.len() == 1 { way } else { "" };
        self.spell(&(action + " }"), few, lasts);
    }

    /// Like [`Self::spell`], but for an operator request about agents, and its follow-up requests.
    pub(in crate::run) fn spell_request(&self, kind: &str, nodes: &[NodeIndex], lasts: Duration) {
        let later: &[(&str, u32)] = match kind {
            "drain" | "deactivate" => &[("reactivate", 1)],
            "maintenance" => &[("machines_down", 2), ("machines_up", 1)],
            "mark_gone" => &[],
            _ => return,
        };
        let step = |key: &str| format!("operator: {{ {key}: @ }}");
        self.spell(&step(kind), nodes, None);
        for (key, parts) in later {
            self.spell_undo(&step(key), nodes, self.world.now + lasts / *parts);
        }
    }

    /// Like [`Self::spell`], but for a temporary quota (guarantee and limit) of a role.
    pub(in crate::run) fn spell_quota(&self, role: &str, of: [Option<&Amount>; 2], end: SimTime) {
        let given = ["guarantee", "limit"].iter().zip(of);
        let given = given.filter_map(|(key, amount)| {
            amount.map(|amount| format!(", {key}: {{ {}: {} }}", amount.name, amount.value))
        });
        let step = |keys: &str| format!("operator: {{ quota: {{ role: {role:?}{keys} }} }}");
        self.spell(&step(&String::from_iter(given)), &[], None);
        self.spell_undo(&step(""), &[], end);
    }

    /// Sets the duration of the last partition that was recorded without one.
    pub(in crate::run) fn spell_healing(&self) {
        self.world.observer.timeline.tracer.with(|trace| {
            let mut steps = trace.spelled.iter_mut().rev();
            let open = steps.find(|step| step.2.is_none() && step.1.starts_with("partition"));
            open.into_iter()
                .for_each(|step| step.2 = Some(self.world.now.since(step.0)));
        });
    }

    fn spell_at(&self, at: SimTime, action: &str, nodes: &[NodeIndex], lasts: Option<Duration>) {
        self.world.observer.timeline.tracer.with(|trace| {
            if !nodes.is_empty() || !action.contains('@') {
                let action = action.replace('@', &self.as_target(nodes));
                trace.spelled.push((at, action, lasts));
            }
        });
    }

    /// Formats nodes as a target. Leaders are written as `leader`, because other seeds elect other
    /// nodes.
    fn as_target(&self, nodes: &[NodeIndex]) -> String {
        let founders = self.plan.scenario.cluster.masters as usize;
        let name = |index: &NodeIndex| {
            let node = self.world.node(*index);
            let group = self.world.group_of(*index).map(|g| &self.world.groups[g]);
            let leads = |leader: (NodeIndex, _)| leader.0 == *index;
            match group.filter(|group| group.leader(&self.world).is_some_and(leads)) {
                Some(group) => format!("\"leader of {}\"", group.name()),
                None if self.leader() == Some(*index) => "leader".into(),
                // A scenario step cannot refer to a spare master or an executor by name, so use a
                // generic selector for these nodes.
                None if node.role == Role::Master && index.slot() >= founders => "follower".into(),
                None if node.role == Role::Executor => "random executor".into(),
                None => format!("{:?}", node.name),
            }
        };
        format!("[{}]", Vec::from_iter(nodes.iter().map(name)).join(", "))
    }
}
