//! Formats numbers and lists for sentences.

use tepui_plan::cluster::roles::ANY;
use tepui_plan::cluster::{Demand, shape_in_words};
use tepui_render::Cell;

/// A number with separators of thousands.
pub(super) fn number(value: f64, decimals: usize) -> String {
    Cell::number(value, decimals).shown()
}

/// Formats a count with thousands separators.
pub(crate) fn count(count: impl Into<Cell>) -> String {
    count.into().shown()
}

/// A count with the singular or plural of what is counted.
pub(crate) fn counted(number: usize, one: &str, many: &str) -> String {
    format!("{} {}", count(number), if number == 1 { one } else { many })
}

/// The items, with `separator` between them.
pub(crate) fn joined(items: impl IntoIterator<Item = impl ToString>, separator: &str) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(separator)
}

/// Joins `names` with `comma`, but puts `word` between the last two, as in `a, b and c`.
pub(super) fn listed(names: &[String], comma: &str, word: &str) -> String {
    match names.split_last() {
        Some((last, others)) if !others.is_empty() => {
            format!("{} {word} {last}", others.join(comma))
        }
        _ => names.concat(),
    }
}

/// Joins the first `most` names with commas. If there are more, `rest` is called with the number of
/// omitted names, and its result is appended.
pub(crate) fn first_of(
    names: impl IntoIterator<Item = impl ToString>,
    most: usize,
    rest: impl Fn(usize) -> String,
) -> String {
    let mut names = names.into_iter();
    let first = joined(names.by_ref().take(most), ", ");
    match names.count() {
        0 => first,
        others => first + &rest(others),
    }
}

/// A part of a whole, in percent; 0 if the whole is 0.
pub(crate) fn percent(part: f64, whole: f64) -> f64 {
    if whole > 0.0 {
        100.0 * part / whole
    } else {
        0.0
    }
}

/// Returns the mean of `values`, or 0 if the slice is empty.
pub(crate) fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len().max(1) as f64
}

/// The first item with the least value, and the last with the greatest.
pub(super) fn extremes<T>(all: impl Iterator<Item = (T, f64)> + Clone) -> Option<[(T, f64); 2]> {
    let by_value = |left: &(T, f64), right: &(T, f64)| left.1.total_cmp(&right.1);
    Some([all.clone().min_by(by_value)?, all.max_by(by_value)?])
}

/// Describes tasks of one kind: the application and the role, if there are any, and the resources.
pub(super) fn kind(demand: &Demand) -> String {
    let role = match &*demand.role {
        "" | ANY => String::new(),
        role => format!(" in role {role}"),
    };
    match &*demand.application {
        "" => format!("{}{role}", shape_in_words(&demand.shape)),
        application => format!("{application}{role} ({})", shape_in_words(&demand.shape)),
    }
}
