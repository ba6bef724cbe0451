//! Computes the weight that a client needs to be served before another.

use super::{NodeKind, Tree};
use crate::resources::{Role, Scalar};

impl Tree {
    /// Computes the smallest weight with which `client` is served before `rival`. Returns the role
    /// to give that weight to, which is the client's role or an ancestor, and the weight. `None` if
    /// no weight helps: both are in the same role, or the rival holds no resources. Call it only
    /// after [`Tree::refresh`].
    pub(in crate::allocator) fn weight_to_lead(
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
        // Add one thousandth to the weight, so that it is not too small after rounding.
        let weight = Scalar::from_f64(milli / 1000.0).ok()?;
        let weight = weight.checked_add(Scalar::from_milli(1).ok()?)?;
        let role = self.roles.iter().find(|(_, at)| **at == ours);
        Some((role?.0.clone(), weight))
    }
}
