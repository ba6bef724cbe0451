//! Stores which nodes cannot reach which. A cut drops messages in one direction. Each node has two
//! bit masks, as a sender and as a receiver, with one bit per cut. So a single bitwise AND decides
//! whether a message is dropped, however large the cluster is.

use crate::node::NodeIndex;
use crate::observe::Tracer;

/// The maximum number of simultaneous cuts. A partition in both directions needs two cuts.
pub const CUTS_MAX: u32 = 128;

/// Identifies a cut, which drops messages in one direction between two sets of nodes, so that it
/// can be healed later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cut(u32);

/// The current network partitions, as a set of cuts. Each cut drops the messages from one set of
/// nodes to another.
#[derive(Debug, Default)]
pub struct Partitions {
    /// One bit mask for each node. Cut `c` drops messages from nodes with bit `c` set in `unheard`
    /// to nodes with bit `c` set in `deaf`.
    unheard: Vec<u128>,
    deaf: Vec<u128>,
    used: u128,
    pub(crate) tracer: Tracer,
}

impl Partitions {
    /// Adds the state for one more node.
    pub fn add_node(&mut self) {
        self.unheard.push(0);
        self.deaf.push(0);
    }

    /// Drops all messages from `from` to `to` until the cut is healed. `None` if there are already
    /// [`CUTS_MAX`] cuts.
    pub fn cut(&mut self, from: &[NodeIndex], to: &[NodeIndex]) -> Option<Cut> {
        let bit = (!self.used).trailing_zeros();
        if bit >= CUTS_MAX {
            return None;
        }
        let mask = 1 << bit;
        self.used |= mask;
        for node in from {
            self.unheard[node.slot()] |= mask;
        }
        for node in to {
            self.deaf[node.slot()] |= mask;
        }
        let slots = |nodes: &[NodeIndex]| Vec::from_iter(nodes.iter().map(|node| node.slot()));
        (self.tracer).with(|trace| trace.story.cut(bit as usize, &slots(from), &slots(to)));
        Some(Cut(bit))
    }

    /// Removes one network cut, so that it no longer blocks messages between its nodes.
    pub fn heal(&mut self, cut: Cut) {
        let mask = 1 << cut.0;
        assert!(self.used & mask != 0, "a cut is healed once");
        self.used &= !mask;
        self.tracer.with(|trace| trace.story.heal(cut.0 as usize));
        for words in [&mut self.unheard, &mut self.deaf] {
            words.iter_mut().for_each(|word| *word &= !mask);
        }
    }

    /// Heals all cuts.
    pub fn heal_all(&mut self) {
        (self.tracer).with(|trace| trace.story.heal_network());
        self.used = 0;
        self.unheard.fill(0);
        self.deaf.fill(0);
    }

    /// Whether messages from `from` to `to` are dropped now.
    #[inline]
    #[must_use]
    pub fn blocks(&self, from: NodeIndex, to: NodeIndex) -> bool {
        self.used != 0 && self.unheard[from.slot()] & self.deaf[to.slot()] != 0 && from != to
    }

    /// How many network partitions are currently in effect.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.used.count_ones()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(list: &[u32]) -> Vec<NodeIndex> {
        list.iter().copied().map(NodeIndex).collect()
    }

    #[test]
    fn a_bridge_talks_to_both_sides_that_do_not_hear_each_other() {
        let mut net = Partitions::default();
        (0..5).for_each(|_| net.add_node());
        let left = nodes(&[0, 1]);
        let right = nodes(&[3, 4]);
        let cuts = [net.cut(&left, &right), net.cut(&right, &left)];
        assert!(net.blocks(NodeIndex(0), NodeIndex(4)) && net.blocks(NodeIndex(3), NodeIndex(1)));
        assert!(!net.blocks(NodeIndex(0), NodeIndex(2)) && !net.blocks(NodeIndex(2), NodeIndex(4)));
        assert!(!net.blocks(NodeIndex(0), NodeIndex(1)));
        cuts.into_iter().flatten().for_each(|cut| net.heal(cut));
        assert!(!net.blocks(NodeIndex(0), NodeIndex(4)));
        assert_eq!(net.count(), 0);
    }

    #[test]
    fn one_way_means_one_way_and_cuts_do_not_heal_each_other() {
        let mut net = Partitions::default();
        (0..3).for_each(|_| net.add_node());
        let one = net.cut(&nodes(&[0]), &nodes(&[1])).expect("room");
        let two = net.cut(&nodes(&[0]), &nodes(&[1, 2])).expect("room");
        assert!(!net.blocks(NodeIndex(1), NodeIndex(0)));
        net.heal(one);
        assert!(net.blocks(NodeIndex(0), NodeIndex(1)));
        net.heal(two);
        assert!(!net.blocks(NodeIndex(0), NodeIndex(1)));
    }
}
