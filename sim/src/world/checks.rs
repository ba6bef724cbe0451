//! Decides when the expensive invariants of nodes are checked.

use super::World;
use crate::machine::SimNode;
use crate::node::NodeIndex;
use tepui_core::invariant::Violation;
use tepui_core_master::leading::Checked;

/// A node's invariants are checked after one in this many inputs. This high rate applies at the
/// start of a run, because most scenarios are short. After `LATER` inputs the checks become rarer,
/// because the nodes' states have grown.
const CHECK_ONE_IN: u64 = 64;
const CHECK_ONE_IN_LATER: u64 = 512;
const LATER: u64 = 50_000;

/// The number of nodes from which a cluster counts as large. A check visits the whole state of its
/// node, which grows with the cluster. So a large cluster of N nodes gets at most one check per N
/// inputs, which keeps the cost per input independent of the cluster's size.
const LARGE: u64 = 1_000;

/// One in this many checks of a master reuses nothing from the previous checks.
const FULL_ONE_IN: u64 = 16;

/// The checks of one master.
#[derive(Debug, Default)]
pub(super) struct Checks {
    count: u64,
    checked: Checked,
}

impl World {
    /// Called after a node has handled an input. Checks the node if that is due.
    #[inline]
    pub(super) fn sample_node(&mut self, index: NodeIndex) {
        let events = self.counts.events;
        let nodes = self.nodes.len() as u64;
        let is_due = if nodes >= LARGE {
            events.is_multiple_of(nodes)
        } else if events < LATER {
            events.is_multiple_of(CHECK_ONE_IN)
        } else {
            events.is_multiple_of(CHECK_ONE_IN_LATER)
        };
        if is_due {
            self.check_changes(index);
        }
    }

    fn check_changes(&mut self, index: NodeIndex) {
        match &self.nodes[index.slot()].machine {
            Some(SimNode::Master(master)) => {
                let checks = self.checks.entry(index).or_default();
                checks.count += 1;
                if checks.count.is_multiple_of(FULL_ONE_IN) {
                    checks.checked = Checked::default();
                }
                let violations = master.check_changes(&mut checks.checked);
                self.report_violations(index, violations);
            }
            _ => self.check_node(index),
        }
    }

    /// Checks all invariants that the core defines for a node, including those whose check reads
    /// the node's whole state.
    pub fn check_node(&mut self, index: NodeIndex) {
        if let Some(machine) = &self.nodes[index.slot()].machine {
            let violations = machine.check();
            self.report_violations(index, violations);
        }
    }

    fn report_violations(&mut self, index: NodeIndex, violations: Vec<Violation>) {
        for Violation { invariant, found } in violations {
            self.observer.violate(self.now, index, invariant, found);
        }
    }
}
