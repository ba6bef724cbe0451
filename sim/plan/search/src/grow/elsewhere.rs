//! Suggests attributes for the types of machines that can be bought. A constraint may require a
//! certain rack, for example, but the user's types often have none. Then no purchase gives the task
//! a place, until the user adds the rack to a type.

use super::left_out::LeftOut;
use super::question::MachineType;
use crate::cluster::{Demand, Snapshot, is_host};
use crate::fit::Occupied;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Attributes are suggested for at most this many kinds of unplaced tasks.
const KINDS_MAX: usize = 8;

/// Limits on suggestions. `VALUES_MAX` applies to both the machine types and the attribute values
/// that are tried; `NAMED_MAX` to the values that are named to the user.
const VALUES_MAX: usize = 64;
const NAMED_MAX: usize = 4;

/// A placeholder for a new attribute value, which no existing machine has.
const NEW: &str = "(new)";

/// Sets [`LeftOut::helps`] for tasks without a place, where an attribute would help. `full` is the
/// cluster with all tasks that have a place.
pub(super) fn explain(full: &Snapshot, types: &[MachineType], left_out: &mut [LeftOut]) {
    for one in left_out.iter_mut().take(KINDS_MAX) {
        let constraints = full.constraints_of(&one.of.1).iter();
        let fields: BTreeSet<Arc<str>> = constraints
            .map(|constraint| Arc::clone(&constraint.field))
            .filter(|field| !is_host(field))
            .collect();
        let demand = Demand {
            shape: one.shape,
            role: Arc::clone(&one.of.0),
            application: Arc::clone(&one.of.1),
        };
        let mut found = fields
            .iter()
            .filter_map(|field| with_attribute(full, types, &demand, field));
        one.helps = found.next();
    }
}

/// Returns a sentence that suggests adding this attribute to a machine type, and lists the values
/// that help. It names the first type that could then run one more task. `None` if the attribute
/// helps on no type.
fn with_attribute(
    full: &Snapshot,
    types: &[MachineType],
    demand: &Demand,
    field: &str,
) -> Option<String> {
    let there: BTreeSet<&str> = full
        .machines
        .iter()
        .filter_map(|one| one.value(field))
        .collect();
    let values: Vec<String> = there
        .into_iter()
        .take(VALUES_MAX)
        .chain([NEW])
        .map(str::to_owned)
        .collect();
    let mut with_all = full.clone();
    let offered = types.iter().filter(|kind| kind.most != Some(0));
    let large = offered.filter(|kind| kind.machine().free().fits(&demand.shape));
    for kind in large.take(VALUES_MAX) {
        with_all.machines.truncate(full.machines.len());
        with_all.machines.extend(values.iter().map(|value| {
            let mut machine = kind.machine();
            machine.name.clone_from(&kind.name);
            machine.attributes.insert(field.to_owned(), value.clone());
            machine
        }));
        let occupied = Occupied::of(&with_all);
        let tenant = occupied.tenant(demand);
        let first = full.machines.len();
        let all = values.iter().enumerate();
        let helping: Vec<&str> = all
            .filter(|(number, _)| occupied.allows(first + number, &tenant))
            .map(|(_, value)| value.as_str())
            .collect();
        let Some(first) = helping.first() else {
            continue;
        };
        // Suggest existing values where these help, because the user knows them. Otherwise suggest
        // a new one.
        let known = helping.iter().filter(|value| **value != NEW);
        let known: Vec<&str> = known.take(NAMED_MAX).copied().collect();
        let (which, example) = match known.is_empty() {
            true => (format!("a new {field}"), "NAME"),
            false => (format!("the {field} {}", known.join(" or ")), *first),
        };
        return Some(format!(
            "{} would help with {which}: add attributes: {{ {field}: {example} }} to the type",
            kind.name
        ));
    }
    None
}
