//! Chooses the racks of bought machines. The same applies to zones and all other attributes.
//!
//! A constraint may require that tasks run in certain racks, but a type that can be bought often
//! has no rack: its machines can be put into any rack. So there is one variant of such a type for
//! each rack, and the search chooses among the variants.

use super::moving::AfterMoves;
use super::question::MachineType;
use super::tries::Best;
use crate::cluster::{Machine, Snapshot, Task, is_host, same_name};
use crate::lists::tally;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::Amounts;

/// The maximum number of locations, such as racks, that are considered for each machine type. Each
/// location adds a variant of the type, and the search takes much longer with more types.
const PLACES_MAX: usize = 12;

/// If there are more machine types than this, the search skips each type that is dominated by
/// another one.
const TYPES_MAX: usize = 16;

/// Attributes that describe a location. Every real machine is in some rack, zone and region, even
/// if the input does not say which.
const LOCATIONS: [&str; 3] = ["rack", "zone", "region"];

/// The machine types that can be bought, with one variant for each location (such as a rack) into
/// which a type's machines can be put.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Located {
    /// The types that the user listed, or variants of them.
    pub types: Vec<MachineType>,
    /// For each entry of `types`: the index of the user's machine type that it is a variant of, and
    /// a description of the variant's location, such as its rack or zone. The description is `None`
    /// if the type has only one location.
    of: Vec<(usize, Option<String>)>,
}

/// The place of a machine: attributes such as a rack and a zone, with their values.
type Place = BTreeMap<String, String>;

impl Located {
    /// Creates the variants of each type. A type needs them if a constraint of these tasks depends
    /// on an attribute that the type lacks. There is one variant for each value that existing
    /// machines have.
    #[must_use]
    pub fn new(snapshot: &Snapshot, pending: &[Task], types: &[MachineType]) -> Located {
        let applications: BTreeSet<_> = snapshot
            .tasks()
            .chain(pending)
            .map(|task| &task.application)
            .collect();
        let constraints = applications
            .into_iter()
            .flat_map(|one| snapshot.constraints_of(one));
        let fields: BTreeSet<&str> = constraints
            .map(|one| &*one.field)
            .filter(|field| !is_host(field))
            .collect();
        let mut located = Located::default();
        let mut known: BTreeMap<Vec<&str>, Vec<Place>> = BTreeMap::new();
        for (number, kind) in types.iter().enumerate() {
            if types.len() > TYPES_MAX && is_beaten(types, number, &fields) {
                continue;
            }
            let machine = kind.machine();
            let missing = fields
                .iter()
                .copied()
                .filter(|field| machine.value(field).is_none());
            let known = known.entry(missing.collect());
            let places = known.or_insert_with_key(|missing| places(&snapshot.machines, missing));
            let places = places.clone();
            if places.is_empty() {
                located.types.push(kind.clone());
                located.of.push((number, None));
                continue;
            }
            let count = places.len();
            for (index, place) in places.into_iter().enumerate() {
                located.add(number, kind, place, index, count);
            }
        }
        located
    }

    /// Adds the variant of the machine type `kind` for the location `place`. It is variant number
    /// `index` of that type's `count` variants.
    fn add(&mut self, number: usize, kind: &MachineType, place: Place, index: usize, count: usize) {
        let is_plain = place.is_empty();
        let words = place
            .iter()
            .map(|(name, value)| format!("{name} {value}"))
            .collect::<Vec<String>>()
            .join(", ");
        let mut kind = kind.clone();
        // Variant names must be unique: they become the host names of the machines, and constraints
        // treat machines with the same name as one host.
        if !is_plain {
            kind.name = format!("{} ({words})", kind.name);
        }
        kind.attributes.extend(place);
        // All variants together must not exceed the number that can be bought of the type.
        kind.most = kind.most.map(|most| (most + count - 1 - index) / count);
        self.types.push(kind);
        self.of.push((number, (!is_plain).then_some(words)));
    }

    /// Replaces the variants in a plan by the user's types, by adding up their numbers. Returns a
    /// sentence for the user on how many machines to put where.
    pub fn add_up(&self, types: &[MachineType], best: &mut Best) -> Option<String> {
        let last = best.plan.points.last();
        let places = last.and_then(|point| self.places(types, &point.mix));
        for point in &mut best.plan.points {
            point.mix = self.sums(types, &point.mix);
        }
        let left_out = best.plan.left_out.iter_mut();
        for helps in left_out.filter_map(|one| one.helps.as_mut()) {
            for (variant, (number, _)) in self.types.iter().zip(&self.of) {
                *helps = helps.replace(&variant.name, &types[*number].name);
            }
        }
        places
    }

    /// Like [`Located::add_up`], for a purchase that needs moves.
    pub fn add_up_moved(&self, types: &[MachineType], after: &mut AfterMoves) {
        after.places = self.places(types, &after.mix);
        after.mix = self.sums(types, &after.mix);
    }

    /// Adds up the machines in `mix` over all locations, and returns the total for each of the
    /// user's machine `types`.
    fn sums(&self, types: &[MachineType], mix: &[usize]) -> Vec<usize> {
        let mut sums = vec![0; types.len()];
        for ((number, _), count) in self.of.iter().zip(mix) {
            sums[*number] += count;
        }
        sums
    }

    /// Returns a sentence that says how many of the bought machines of each type to put in each
    /// location. `None` if no machine has a location.
    fn places(&self, types: &[MachineType], mix: &[usize]) -> Option<String> {
        let bought = self.of.iter().zip(mix).filter(|(_, count)| **count > 0);
        let parts: Vec<String> = bought
            .filter_map(|((number, place), count)| {
                let place = place.as_ref()?;
                Some(format!("{count} {} to {place}", types[*number].name))
            })
            .collect();
        (!parts.is_empty()).then(|| format!("Where to put them: {}.", parts.join("; ")))
    }
}

/// Whether the type at index `number` is dominated: another type is available in unlimited numbers,
/// has at least the same resources, costs no more, and has the same values for `fields`. If two
/// types are equal, the first one dominates.
fn is_beaten(types: &[MachineType], number: usize, fields: &BTreeSet<&str>) -> bool {
    let covers = |one: &MachineType, other: &MachineType| {
        let has = &one.capacity;
        let needs = &other.capacity;
        let is_same = |field: &&str| one.machine().value(field) == other.machine().value(field);
        (one.most.is_none() && one.price_milli <= other.price_milli)
            && (needs.gpus == 0 || has.model == needs.model)
            && Amounts::of_capacity(has).contains(&Amounts::of_capacity(needs))
            && fields.iter().all(is_same)
    };
    let own = &types[number];
    let mut all = types.iter().enumerate();
    all.any(|(index, other)| covers(other, own) && (index < number || !covers(own, other)))
}

/// All combinations of values that existing machines have for these attributes, those with the
/// fewest machines first, but at most [`PLACES_MAX`]. A bought machine is a worker, so the labels
/// and taints of a control plane do not count.
fn places(machines: &[Machine], fields: &[&str]) -> Vec<Place> {
    let workers = machines.iter().filter(|one| !one.is_control_plane());
    let all = workers.map(|machine| {
        let values = fields.iter().filter_map(|field| {
            let value = machine.value(field)?;
            Some(((*field).to_owned(), value.to_owned()))
        });
        values.collect::<Place>()
    });
    let mut counts = tally(all);
    // "No value" is a valid choice for an ordinary label that only some machines have. It is not
    // valid for a location, because a new machine is always in some rack.
    let is_location = |field: &String| LOCATIONS.iter().any(|name| same_name(name, field));
    if counts.len() == 1 || counts.keys().flat_map(Place::keys).any(is_location) {
        counts.remove(&Place::new());
    }
    let mut places: Vec<(Place, usize)> = counts.into_iter().collect();
    places.sort_by_key(|(place, count)| (!place.is_empty(), *count));
    places.truncate(PLACES_MAX);
    places.into_iter().map(|(place, _)| place).collect()
}
