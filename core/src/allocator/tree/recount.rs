//! Slow recomputation of shares and orders, which the invariants use.

use super::{NodeKind, ROOT, Tree};
use crate::allocator::share::Share;
use crate::resources::Quantities;
use core::cmp::Ordering;

impl Tree {
    /// Computes the resources that should be recorded as allocated to `node`, by adding up the
    /// leaves below it.
    pub(in crate::allocator) fn recount(&self, node: u32) -> Quantities {
        let entry = self.nodes.at(node);
        if matches!(entry.kind, NodeKind::Client(_)) {
            return entry.allocated.clone();
        }
        let mut sum = Quantities::ZERO;
        for child in &entry.children {
            sum.add(&self.recount(*child));
        }
        sum
    }

    /// Whether the share and order of `node` equal those computed from scratch. Only entries marked
    /// for the next cycle may differ.
    pub(in crate::allocator) fn is_in_order(&self, node: u32) -> bool {
        let entry = self.nodes.at(node);
        let fresh = Share::of(&entry.allocated, &self.totals, entry.weight);
        let sort_key = &self.sort_keys[node as usize];
        let share = sort_key.share.compare_exactly(&fresh) == Ordering::Equal;
        let next = entry.order.iter().skip(1);
        let sorted = entry.order.iter().zip(next).all(|(a, b)| {
            let a = self.sort_keys[*a as usize];
            let b = self.sort_keys[*b as usize];
            a.compare(&b) == Ordering::Less
        });
        let active = entry
            .children
            .iter()
            .filter(|child| self.nodes.at(**child).active > 0);
        let complete = active.clone().all(|child| entry.order.contains(child))
            && active.count() == entry.order.len();
        // The root has no siblings, so its share is never used.
        (share || node == ROOT || entry.stale || self.totals_changed)
            && (sorted || entry.unsorted || self.totals_changed)
            && complete
    }
}
