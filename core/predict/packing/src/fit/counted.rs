//! Computes how many more instances constraints allow, without placing them.

use crate::cluster::{Condition, Grouped, Spread};
use alloc::vec;
use alloc::vec::Vec;

/// Returns how many more instances may start in total, or `None` if that depends on the order in
/// which they start. On entry, `each` holds the number of instances that fit on each machine; it is
/// lowered to the number that the constraints allow there.
pub(super) fn allowed(spread: Option<&Spread>, each: &mut [i64]) -> Option<i64> {
    let mut grouped = Vec::new();
    if let Some(spread) = spread {
        for (machine, fit) in each.iter_mut().enumerate() {
            *fit = spread.room_on(machine).min(*fit);
        }
        grouped.extend(spread.across_machines());
    }
    let Grouped {
        constraint,
        group_of,
        instances,
    } = match &grouped[..] {
        [] => return Some(each.iter().sum()),
        [one] => one,
        _ => return None,
    };
    let running = instances.iter().map(|count| i64::from(*count));
    let mut more = vec![0; running.len()];
    for (fit, value) in each.iter().zip(*group_of) {
        more[*value as usize] += fit;
    }
    let level = match constraint.condition {
        Condition::AtMost(most) => i64::from(most),
        Condition::Spread(least) => {
            let full = running
                .clone()
                .zip(&more)
                .map(|(now, more)| now + more)
                .filter(|count| *count > 0);
            let smallest = full.clone().min().unwrap_or(0);
            // An attribute value without instances, such as an empty rack, limits the instance
            // counts of the other values only once it has its first instance, unless the constraint
            // requires that many values. So if further values can come into use, the result depends
            // on the order in which instances start, and this returns `None`.
            let in_use = running.clone().filter(|now| *now > 0).count();
            if full.clone().count() > in_use.max(least as usize) {
                return None;
            }
            i64::from(constraint.skew) + smallest * i64::from(full.count() >= least as usize)
        }
        _ => return None,
    };
    for (more, now) in more.iter_mut().zip(running) {
        *more = (level - now).clamp(0, *more);
    }
    for (fit, value) in each.iter_mut().zip(*group_of) {
        *fit = more[*value as usize].min(*fit);
    }
    Some(more.iter().sum())
}
