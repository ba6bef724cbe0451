//! Small computations on lists that several searches need.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use tepui_core::placement::Amounts;

/// Returns the sum of all the given resource amounts.
pub fn total(all: impl IntoIterator<Item = Amounts>) -> Amounts {
    let mut sum = Amounts::default();
    all.into_iter().for_each(|one| sum += one);
    sum
}

/// How often each value occurs.
pub fn tally<T: Ord>(values: impl IntoIterator<Item = T>) -> BTreeMap<T, usize> {
    let mut counts = BTreeMap::new();
    for value in values {
        *counts.entry(value).or_insert(0) += 1;
    }
    counts
}

/// Returns the distinct values in order of first appearance, and for each input value its index in
/// that list.
pub fn numbered<T: Clone + Ord>(values: impl Iterator<Item = T>) -> (Vec<T>, Vec<usize>) {
    let mut known: BTreeMap<T, usize> = BTreeMap::new();
    let mut different: Vec<T> = Vec::new();
    let mut numbers: Vec<usize> = Vec::with_capacity(values.size_hint().0);
    for value in values {
        let number = match numbers.last() {
            // Equal values are often neighbours, such as the demands of one application.
            Some(&previous) if different[previous] == value => previous,
            _ => *known.entry(value).or_insert_with_key(|value| {
                different.push(value.clone());
                different.len() - 1
            }),
        };
        numbers.push(number);
    }
    (different, numbers)
}
