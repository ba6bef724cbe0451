//! Computes the weight that a client needs to be served before another.

use super::{NodeKind, Tree};
use crate::resources::{Role, Scalar};

impl Tree {
    /// The role above `client`, and the smallest weight with which it is served before `rival`.
    /// `None` if no weight changes that: both are in the same role, or the rival has nothing. Call
    /// it only after [`Tree::refresh`].
    pub(in crate::master::allocator) fn weight_to_lead(
        &self,
        client: u32,
        rival: u32,
    ) -> Option<(Role, Scalar)> {
        let (ours, theirs) = self.diverge(client, rival);
        let node = self.nodes.at(ours);
        if node.kind != NodeKind::Role {
            return None;
        }
        let share = |node: u32| self.sort_keys[node as usize].share.to_f64();
        let ratio = share(ours) / share(theirs);
        if !ratio.is_finite() {
            return None;
        }
        let milli = node.weight.milli() as f64 * ratio;
        // The weight is rounded up by one, so that rounding never makes it too small.
        let weight = Scalar::from_f64(milli / 1000.0).ok()?;
        let weight = weight.checked_add(Scalar::from_milli(1).ok()?)?;
        let role = self.roles.iter().find(|(_, at)| **at == ours);
        Some((role?.0.clone(), weight))
    }
}
