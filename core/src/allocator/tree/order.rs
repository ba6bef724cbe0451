//! The order in which the allocator offers resources to its clients (each a framework in one role).

use super::{NodeKind, ROOT, Tree};
use crate::allocator::bits::Bits;
use crate::allocator::share::Share;
use crate::resources::Quantities;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::cmp::Ordering;

/// To choose a client, the allocator walks the tree only if at least 1 in `WALK_WORTH` active
/// clients is eligible. With fewer, comparing the eligible clients directly is faster.
const WALK_WORTH: u32 = 16;

impl Tree {
    /// Updates all shares and orders at the start of a cycle.
    pub(in crate::allocator) fn refresh(&mut self) {
        let mut stale = core::mem::take(&mut self.stale);
        if self.totals_changed {
            stale.clear();
            stale.extend(self.nodes.iter().map(|(node, _)| node));
        }
        for node in stale.drain(..) {
            // A marked node may have been removed since, and its slot may have been reused.
            if self.nodes.find(node).is_some() {
                self.nodes.at_mut(node).stale = false;
                self.update_share(node);
                if self.totals_changed {
                    self.mark_unsorted(node);
                }
            }
        }
        self.totals_changed = false;
        self.stale = stale;
        let mut unsorted = core::mem::take(&mut self.unsorted);
        for node in unsorted.drain(..) {
            if self.nodes.find(node).is_some() {
                self.sort(node);
            }
        }
        self.unsorted = unsorted;
    }

    /// Whether the children of every tree node are currently sorted by their shares.
    pub(in crate::allocator) fn is_sorted(&self) -> bool {
        !self.totals_changed && self.unsorted.is_empty()
    }

    fn update_share(&mut self, node: u32) {
        let entry = self.nodes.at(node);
        let share = Share::of(&entry.allocated, &self.totals, entry.weight);
        self.sort_keys[node as usize].share = share;
    }

    fn sort(&mut self, node: u32) {
        let entry = self.nodes.at_mut(node);
        entry.unsorted = false;
        let sort_keys = &self.sort_keys;
        // Usually few children have moved. Unlike the unstable sort, this one then takes linear
        // time.
        entry
            .order
            .make_contiguous()
            .sort_by(|a, b| sort_keys[*a as usize].compare(&sort_keys[*b as usize]));
    }

    /// Records that `leaf` was allocated the resources `more` during an allocation cycle. At each
    /// level of the tree, this moves the node on the path to `leaf` to its new position among its
    /// siblings.
    pub(in crate::allocator) fn hand_over(&mut self, leaf: u32, more: &Quantities) {
        let mut node = leaf;
        while node != ROOT {
            let entry = self.nodes.at_mut(node);
            entry.allocated.add(more);
            let parent = entry.parent;
            let siblings = self.nodes.at(parent).order.len();
            assert!(siblings > 0, "only active clients are served");
            if siblings == 1 {
                // Without siblings to compare with, the share need not be updated before the next
                // cycle.
                self.sort_keys[node as usize].count += 1;
                self.postpone(node);
            } else {
                self.move_back(parent, node);
            }
            node = parent;
        }
        self.nodes.at_mut(ROOT).allocated.add(more);
    }

    /// Updates the share of `node` after it has received more resources, and moves the node to its
    /// new, later position in the order of its siblings.
    fn move_back(&mut self, parent: u32, node: u32) {
        let from = self.index_in(&self.nodes.at(parent).order, node);
        self.update_share(node);
        self.sort_keys[node as usize].count += 1;
        let sort_key = self.sort_keys[node as usize];
        let sort_keys = &self.sort_keys;
        let order = &mut self.nodes.at_mut(parent).order;
        order.remove(from);
        // Shares only grow within a cycle, so the entry can only move towards the back. A binary
        // search of the whole order is fast enough to find its new place.
        let to = order.partition_point(|other| {
            sort_keys[*other as usize].compare(&sort_key) == Ordering::Less
        });
        assert!(to >= from, "a larger share moves back");
        order.insert(to, node);
    }

    /// The index of `node` in `order`. The front is checked before searching, because `node` is
    /// usually there.
    fn index_in(&self, order: &VecDeque<u32>, node: u32) -> usize {
        if order.front() == Some(&node) {
            return 0;
        }
        let sort_key = &self.sort_keys[node as usize];
        let at = order.partition_point(|other| {
            self.sort_keys[*other as usize].compare(sort_key) == Ordering::Less
        });
        assert_eq!(
            order.get(at),
            Some(&node),
            "the order is sorted, and strict"
        );
        at
    }

    /// Returns the active client that comes first in the allocation order.
    pub(in crate::allocator) fn first(&self) -> Option<u32> {
        let mut node = self.nodes.at(ROOT);
        // Each step goes one level down, so the loop ends after as many steps as the tree has
        // levels.
        loop {
            node = self.nodes.at(*node.order.front()?);
            if let NodeKind::Client(client) = node.kind {
                return Some(client);
            }
        }
    }

    /// The client that is next in the order, among `eligible`, all of which are active.
    pub(in crate::allocator) fn first_of(&self, eligible: &Bits) -> Option<u32> {
        match eligible.count() {
            0 => None,
            few if few < self.nodes.at(ROOT).active / WALK_WORTH => self.least_of(eligible),
            _ => self.walk(ROOT, eligible),
        }
    }

    /// Finds the first eligible client by walking the tree in order. Fast if most clients are
    /// eligible.
    pub(in crate::allocator) fn walk(&self, node: u32, eligible: &Bits) -> Option<u32> {
        let entry = self.nodes.at(node);
        if let NodeKind::Client(client) = entry.kind {
            return eligible.has(client).then_some(client);
        }
        let mut children = entry.order.iter();
        children.find_map(|child| self.walk(*child, eligible))
    }

    /// Returns the client in `eligible` that comes first in the allocation order, by comparing the
    /// eligible clients with each other. This is fast if few clients are eligible.
    pub(in crate::allocator) fn least_of(&self, eligible: &Bits) -> Option<u32> {
        eligible
            .iter()
            .reduce(|best, client| match self.compare_clients(client, best) {
                Ordering::Less => client,
                _ => best,
            })
    }

    /// The clients among `eligible` that come before `client`, in their order.
    pub(in crate::allocator) fn before(&self, client: u32, eligible: &Bits) -> Vec<u32> {
        let others = eligible.iter();
        let mut before: Vec<u32> = others
            .filter(|other| self.compare_clients(*other, client) == Ordering::Less)
            .collect();
        before.sort_by(|a, b| self.compare_clients(*a, *b));
        before
    }

    /// Compares two clients by their order in the tree, which is decided below their lowest common
    /// ancestor.
    fn compare_clients(&self, a: u32, b: u32) -> Ordering {
        if a == b {
            return Ordering::Equal;
        }
        let (a, b) = self.diverge(a, b);
        self.sort_keys[a as usize].compare(&self.sort_keys[b as usize])
    }

    /// Returns the two children of the lowest common ancestor of `a` and `b` that lead to these
    /// clients.
    pub(super) fn diverge(&self, a: u32, b: u32) -> (u32, u32) {
        let mut a = self.leaves[a as usize];
        let mut b = self.leaves[b as usize];
        while self.nodes.at(a).depth > self.nodes.at(b).depth {
            a = self.nodes.at(a).parent;
        }
        while self.nodes.at(b).depth > self.nodes.at(a).depth {
            b = self.nodes.at(b).parent;
        }
        while self.nodes.at(a).parent != self.nodes.at(b).parent {
            (a, b) = (self.nodes.at(a).parent, self.nodes.at(b).parent);
        }
        assert_ne!(a, b, "no client lies below another");
        (a, b)
    }
}
