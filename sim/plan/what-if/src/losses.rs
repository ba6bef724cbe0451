//! Chooses which machines are lost if the user only says how many, for example any one rack, or any
//! two hosts.

use super::change::{Loss, by_value, values};
use std::collections::BTreeSet;
use tepui_core::placement::{Amounts, Dimension};
use tepui_core::rng::SplitMix64;
use tepui_plan::PlanError;
use tepui_plan::cluster::Snapshot;
use tepui_plan::lists::total;

/// If there are at most this many possible losses, all of them are simulated.
pub const ALL_MAX: usize = 64;

/// The losses to simulate, one after another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Losses {
    /// Each entry has the machines that are lost together in one simulation.
    pub sets: Vec<Vec<Loss>>,
    /// A text for the user on how the losses were chosen.
    pub how: String,
    /// A name for all losses together, such as `any one rack`. `None` if some possible losses were
    /// left out.
    pub all: Option<String>,
}

/// Loses any `times` values of `field` (`host`, or an attribute) together. If there are at most
/// [`ALL_MAX`] combinations, all are returned. Otherwise `draws` combinations are drawn at random,
/// and the values whose tasks request the most are added as the worst case.
///
/// # Errors
/// If `times` is 0 or larger than the number of values.
pub fn any(
    snapshot: &Snapshot,
    field: &str,
    times: usize,
    (draws, seed): (usize, u64),
) -> Result<Losses, PlanError> {
    let values = values(&snapshot.machines, field)?;
    if times == 0 || times > values.len() {
        return Err(PlanError::Mismatch(format!(
            "{times} of {} values of '{field}' cannot be lost",
            values.len()
        )));
    }
    let named = |chosen: &Vec<usize>| {
        let loss = |place: &usize| Loss {
            field: field.to_owned(),
            value: values[*place].clone(),
        };
        chosen.iter().map(loss).collect()
    };
    if let Some(all) = combinations(values.len(), times) {
        return Ok(Losses {
            sets: all.iter().map(named).collect(),
            how: format!("each {} of {field}, {} in all", of(times), all.len()),
            all: Some(match times {
                1 => format!("any one {field}"),
                times => format!("any {times} of {field} together"),
            }),
        });
    }
    let mut sets = vec![heaviest(snapshot, field, &values, times)];
    let mut random = SplitMix64::new(seed);
    let mut seen: BTreeSet<Vec<usize>> = sets.iter().cloned().collect();
    for _ in 0..draws {
        let mut drawn = random.shuffled(values.len());
        drawn.truncate(times);
        drawn.sort_unstable();
        if seen.insert(drawn.clone()) {
            sets.push(drawn);
        }
    }
    Ok(Losses {
        how: format!(
            "{} of {field} at a time: those whose tasks ask for the most, and {} draws of many \
             more; others may be worse",
            of(times),
            sets.len() - 1
        ),
        sets: sets.iter().map(named).collect(),
        all: None,
    })
}

fn of(times: usize) -> String {
    match times {
        1 => "one".to_owned(),
        times => times.to_string(),
    }
}

/// All ways to choose `times` of `0..count`; `None` if there are more than [`ALL_MAX`].
fn combinations(count: usize, times: usize) -> Option<Vec<Vec<usize>>> {
    let mut all: Vec<Vec<usize>> = vec![Vec::new()];
    for _ in 0..times {
        let longer = all.iter().flat_map(|chosen| {
            let next = chosen.last().map_or(0, |last| last + 1);
            (next..count).map(move |place| [chosen.as_slice(), &[place]].concat())
        });
        all = longer.take(64 * ALL_MAX).collect();
    }
    (all.len() <= ALL_MAX).then_some(all)
}

/// The `times` values whose loss is probably the worst, because the tasks on their machines request
/// the most. This is measured by the largest part that these tasks request of any resource of the
/// cluster.
fn heaviest(snapshot: &Snapshot, field: &str, values: &[String], times: usize) -> Vec<usize> {
    let machines = snapshot.machines.iter();
    let totals = total(machines.map(|one| Amounts::of_capacity(&one.capacity)));
    let mut used = vec![Amounts::default(); snapshot.machines.len()];
    for running in &snapshot.running {
        used[running.machine] += Amounts::of_shape(&running.task.shape);
    }
    let machines = by_value(&snapshot.machines, field);
    let weight = |value: &String| {
        let lost = total(machines[value.as_str()].iter().map(|one| used[*one]));
        let parts = Dimension::ALL.map(|name| match totals[name] {
            0 => 0,
            total => (i128::from(lost[name]) << 40) / i128::from(total),
        });
        parts.into_iter().max().unwrap_or(0)
    };
    let mut heaviest: Vec<(i128, usize)> = values.iter().map(weight).zip(0..).collect();
    heaviest.sort_by_key(|(weight, place)| (-*weight, *place));
    let mut chosen: Vec<usize> = heaviest
        .iter()
        .take(times)
        .map(|(_, place)| *place)
        .collect();
    chosen.sort_unstable();
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_combinations_are_all_there() {
        let pairs = combinations(4, 2).unwrap();
        assert_eq!(pairs.len(), 6);
        assert_eq!((&pairs[0][..], &pairs[5][..]), (&[0, 1][..], &[2, 3][..]));
        assert_eq!(combinations(64, 1).unwrap().len(), 64);
        assert_eq!(combinations(65, 1), None);
        assert_eq!(combinations(1000, 3), None);
    }
}
