//! Searches for an order in which all tasks can be placed, by retrying with the tasks that did not
//! fit placed first.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// Calls `place` with one order at a time, at most `most` times. `place` returns the kinds of tasks
/// that did not fit, and these come first in the next order (Joslin and Clements, "Squeaky wheel
/// optimization", 1999). Stops early when `place` returns `None`, which means that no other order
/// is needed, or when the next order would be the same.
pub fn failed_first<K: Ord>(
    first: &[usize],
    most: usize,
    kind: impl Fn(usize) -> K,
    mut place: impl FnMut(&[usize]) -> Option<BTreeSet<K>>,
) {
    let mut order = first.to_vec();
    for _ in 0..most {
        let Some(failed) = place(&order) else {
            return;
        };
        let has_failed = |one: &usize| failed.contains(&kind(*one));
        let (mut next, rest): (Vec<usize>, Vec<usize>) =
            order.iter().partition(|one| has_failed(one));
        next.extend(rest);
        if next == order {
            return;
        }
        order = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_failed_comes_first_until_nothing_changes() {
        let mut orders = Vec::new();
        failed_first(
            &[0, 1, 2, 3],
            9,
            |one| one % 2,
            |order| {
                orders.push(order.to_vec());
                Some(BTreeSet::from([1]))
            },
        );
        assert_eq!(orders, [[0, 1, 2, 3], [1, 3, 0, 2]]);
        let mut calls = 0;
        failed_first(
            &[0, 1],
            3,
            |one| one,
            |order| {
                calls += 1;
                Some(BTreeSet::from([order[1]]))
            },
        );
        assert_eq!(calls, 3);
        failed_first(
            &[0, 1],
            3,
            |one| one,
            |_| {
                calls += 1;
                None
            },
        );
        assert_eq!(calls, 4);
    }
}
