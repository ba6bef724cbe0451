//! Sums up the free resources of an agent that count towards quotas.

use crate::resources::{Quantities, Resource, Resources, Role, Value};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// What one agent contributes to the cluster-wide sums of free resources that quotas are checked
/// against.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counted {
    pub(super) unreserved: Quantities,
    pub(super) reserved: Vec<(Role, Quantities)>,
}

impl Counted {
    /// Computes what an agent with these free resources contributes to the sums. Unreserved
    /// resources count only while the agent is active.
    pub(super) fn of(free: &Resources, active: bool) -> Counted {
        let mut counted = Counted::default();
        if active && free.is_plain() {
            counted.unreserved = free.quantities();
            return counted;
        }
        // Skip ranges and sets: they have no amount and would leave empty entries.
        let scalars = free.iter();
        for item in scalars.filter(|item| matches!(item.value, Value::Scalar(_))) {
            if is_bounded(item) {
                if active {
                    add_item(&mut counted.unreserved, item);
                }
            } else if let (Some(role), Value::Scalar(_)) = (item.kind.reserved_role(), &item.value)
            {
                let top = role.top();
                let mut sums = counted.reserved.iter_mut();
                match sums.find(|(other, _)| *other == top) {
                    Some((_, sum)) => add_item(sum, item),
                    None => {
                        let mut sum = Quantities::ZERO;
                        add_item(&mut sum, item);
                        counted.reserved.push((top, sum));
                    }
                }
            }
        }
        counted.reserved.retain(|(_, sum)| !sum.is_zero());
        counted
    }
}

/// Whether a resource counts towards quota limits and towards the headroom, which is kept free for
/// unmet guarantees. Only unreserved, non-revocable scalars do.
pub(super) fn is_bounded(item: &Resource) -> bool {
    matches!(item.value, Value::Scalar(_))
        && item.kind.reservations.is_empty()
        && !item.kind.revocable
}

pub(super) fn add_item(sum: &mut Quantities, item: &Resource) {
    if let Value::Scalar(scalar) = item.value {
        sum.add_milli(&item.kind.name, scalar.milli());
    }
}
