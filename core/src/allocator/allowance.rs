//! Computes how much of an agent's resources the quotas allow a client to receive.

use super::counted::{add_item, is_bounded};
use super::quotas::Quotas;
use super::terms::Waived;
use crate::resources::{Quantities, Resources};

/// Which of the two stages of an allocation cycle is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The first stage: only roles with unmet guarantees receive resources.
    Guarantees,
    /// The second stage: all roles receive resources.
    Everyone,
}

/// The amounts of an agent's free, unreserved scalar resources that may be offered to a client
/// without violating quotas.
#[derive(Clone, Debug)]
pub(super) struct Allowance {
    pub(super) amounts: Quantities,
    /// Whether quotas have reduced `amounts` below what the agent has free.
    pub(super) cut: bool,
}

impl Quotas {
    /// Returns how much of an agent's `free` resources the quota `bound` allows a client to
    /// receive. Returns `None` in the first stage if the agent does not contribute to the role's
    /// unmet guarantees. `surplus` is the cluster's free capacity beyond what must be kept for
    /// guarantees.
    pub(super) fn allowance(
        &self,
        free: &Resources,
        bound: u32,
        stage: Stage,
        surplus: &Quantities,
        waived: Waived,
    ) -> Option<Allowance> {
        let mut all = Quantities::ZERO;
        let bounded = || free.iter().filter(|item| is_bounded(item));
        bounded().for_each(|item| add_item(&mut all, item));
        let bound = self.bounds.get(bound as usize);
        let mut amounts = Quantities::ZERO;
        let mut helps = false;
        for item in bounded() {
            let name = &item.kind.name;
            if amounts.milli(name) > 0 {
                // An earlier item had the same resource name. Its allowance was computed from
                // `all`, the sum over all items with that name, so it covers this item too.
                continue;
            }
            let there = all.milli(name);
            let own = match (stage, bound) {
                (Stage::Guarantees, Some(bound)) => there.min(bound.unmet.milli(name)),
                _ => 0,
            };
            helps |= own > 0;
            let limited = if waived.limits { None } else { bound };
            let room = limited.and_then(|bound| {
                let limit = bound.quota.limits.milli(name)?;
                Some((limit - bound.consumed.milli(name)).max(0))
            });
            let mut more = there - own;
            if !waived.guarantees {
                more = more.min(surplus.milli(name));
            }
            let more = room.map_or(more, |room| more.min((room - own).max(0)));
            amounts.add_milli(name, own + more);
        }
        let cut = amounts != all;
        (helps || stage == Stage::Everyone).then_some(Allowance { amounts, cut })
    }
}
