//! Small computations on lists that several searches need.

pub(crate) use tepui_packing::lists::numbered;
pub use tepui_packing::lists::{tally, total};

/// At most `most` values, evenly spread over the list, including the first and the last.
pub(crate) fn evenly<T: Copy>(all: Vec<T>, most: usize) -> impl Iterator<Item = T> {
    let count = all.len().min(most);
    let last = all.len().saturating_sub(1);
    (0..count).map(move |index| all[index * last / (count - 1).max(1)])
}

pub(crate) fn common_divisor(left: i64, right: i64) -> i64 {
    match right {
        0 => left,
        _ => common_divisor(right, left % right),
    }
}
