//! Combinations: the ways to choose `times` different numbers from `0..count`. Each combination is
//! a sorted list.

use std::collections::BTreeSet;
use tepui_core::rng::SplitMix64;

/// The number of ways to choose `times` of `count` items, saturating at `u64::MAX`.
pub(super) fn number(count: usize, times: usize) -> u64 {
    let mut ways: u128 = 1;
    for chosen in 0..times.min(count - times) {
        ways = ways * (count - chosen) as u128 / (chosen + 1) as u128;
        if ways > u128::from(u64::MAX) {
            return u64::MAX;
        }
    }
    ways as u64
}

/// Returns all ways to choose `times` of the indices `0..count`, in ascending order.
pub(super) fn all(count: usize, times: usize) -> Vec<Vec<usize>> {
    let mut chosen = Vec::from_iter(0..times);
    let mut all = vec![chosen.clone()];
    while let Some(place) = (0..times).rfind(|place| chosen[*place] < count - times + place) {
        let next = chosen[place] + 1;
        chosen.splice(place.., next..next + times - place);
        all.push(chosen.clone());
    }
    all
}

/// Adds random combinations, each of `times` items out of `count`, to `drawn` until it contains
/// `wanted` combinations. `wanted` must not exceed the [`number`] of possible combinations.
pub(super) fn draw(
    drawn: &mut BTreeSet<Vec<usize>>,
    wanted: usize,
    count: usize,
    times: usize,
    random: &mut SplitMix64,
) {
    assert!(wanted as u64 <= number(count, times));
    while drawn.len() < wanted {
        // Choose a random subset with Floyd's algorithm, which needs only one random number per
        // chosen element.
        let mut chosen = BTreeSet::new();
        for last in count - times..count {
            if !chosen.insert(random.below(last + 1)) {
                chosen.insert(last);
            }
        }
        drawn.insert(Vec::from_iter(chosen));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_numbers_and_draws_agree() {
        for (count, times, ways) in [(4, 2, 6), (65, 1, 65), (9, 9, 1), (30, 28, 435)] {
            let listed = all(count, times);
            assert_eq!((listed.len(), number(count, times)), (ways, ways as u64));
            let mut drawn = BTreeSet::new();
            draw(&mut drawn, ways, count, times, &mut SplitMix64::new(1));
            assert_eq!(Vec::from_iter(drawn), listed);
        }
        assert_eq!(number(20_000, 100), u64::MAX);
    }
}
