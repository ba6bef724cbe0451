//! Starts and stops the misbehaviour of frameworks.

use super::faults::reset;
use super::{Planned, Run, Undo};
use crate::machine::Spec;
use crate::node::{NodeIndex, Role};
use crate::scenario::{Misbehave, Misbehaviour, Rate, Target};
use std::time::Duration;
use tepui_core::message::scheduler::Call;

const FLOOD_EVERY: Duration = Duration::from_millis(10);

impl Run<'_> {
    /// Makes the target's frameworks misbehave. Returns `false` if the target selects no framework
    /// that can misbehave.
    pub(super) fn misbehave(&mut self, step: &Misbehave, lasts: Option<Duration>) -> bool {
        let mut nodes = self.resolve(&step.of);
        nodes.retain(|node| matches!(self.world.node(*node).spec, Spec::Framework(_)));
        if nodes.is_empty() {
            return false;
        }
        let what = match step.how {
            Misbehaviour::Hoard => "hoards offers",
            Misbehaviour::Flood => "floods the leader with calls",
            Misbehaviour::NeverAcknowledge => "acknowledges no update",
        };
        self.announce(&format!("{what}: {}", self.names(&nodes)));
        for &node in &nodes {
            let before = self.world.misbehaving.insert(node, step.how);
            match step.how {
                // Revive offers first, because a framework without work has suppressed them and
                // would have nothing to hoard.
                Misbehaviour::Hoard => self.world.add_call(node, Call::Revive { roles: vec![] }),
                Misbehaviour::Flood if before != Some(step.how) => self.flood(node),
                Misbehaviour::Flood | Misbehaviour::NeverAcknowledge => {}
            }
        }
        self.later(lasts, Undo::Behave(nodes));
        true
    }

    pub(super) fn random_hoard(&mut self, rate: &Rate, lasts: Duration) {
        let target = rate
            .of
            .clone()
            .unwrap_or(Target::Random(1, Role::Framework));
        let Some(node) = self.resolve(&target).first().copied() else {
            return;
        };
        let step = Misbehave {
            of: Target::Named(self.world.node(node).name.clone()),
            how: Misbehaviour::Hoard,
        };
        if self.misbehave(&step, Some(lasts)) {
            self.spell("misbehave: { of: @, how: hoard }", &[node], Some(lasts));
        }
    }

    pub(super) fn flood(&mut self, node: NodeIndex) {
        if self.world.misbehaving.get(&node) == Some(&Misbehaviour::Flood) {
            self.world.add_call(node, Call::Revive { roles: vec![] });
            self.world.add_call(node, Call::Reconcile { tasks: vec![] });
            self.plan(self.world.now + FLOOD_EVERY, Planned::Flood(node));
        }
    }

    pub(super) fn behave(&mut self, nodes: Vec<NodeIndex>) {
        for node in nodes {
            if self.world.misbehaving.remove(&node).is_some() {
                self.announce(&format!("behaves again: {}", self.names(&[node])));
                // The scheduler's logic assumes that the calls that were dropped during the
                // misbehaviour were sent. Force a new subscription, which corrects its state.
                reset(&mut self.world, node);
            }
        }
    }
}
