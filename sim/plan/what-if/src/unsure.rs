//! Finds machines for which the input leaves open whether a loss includes them, such as machines
//! with an empty cell for their rack. A verdict is valid only if it also holds when these machines
//! are lost too.

use super::change::{Changes, Loss};
use std::collections::BTreeMap;
use tepui_plan::cluster::{Machine, is_host, same_name};
use tepui_plan::input::MODEL_ATTRIBUTE;

/// Attributes that describe a location. Every machine has such a location, so a missing value means
/// "unknown". Other attributes may be absent on purpose.
const PLACES: &str = "rack rack_id zone availability_zone az region datacenter dc site room row \
                      pod chassis switch pdu";

/// Placeholders that people write for an unknown value, or for "same as the row above".
const BLANKS: &str = "n/a none null nil unknown tbd todo ditto same unassigned unset undefined";

/// Normalizes a value to its words and numbers, so that `r1` and `R-01` are equal, but `1-11` and
/// `11-1` are not. Returns `None` for a missing value or a placeholder.
fn spelling(value: Option<&str>) -> Option<String> {
    let value = value?;
    let is_blank = BLANKS
        .split(' ')
        .chain([""])
        .any(|blank| same_name(blank, value));
    let lower = value.to_lowercase();
    let parts = lower
        .as_bytes()
        .chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit())
        .map(|part| {
            let part = String::from_utf8_lossy(part);
            part.trim_start_matches('0')
                .replace([' ', '-', '_', '.'], "")
                + "/"
        });
    (!is_blank).then(|| parts.collect())
}

/// The hosts that may be part of `loss`, although they do not have its value. `is_any` means that
/// the user requested the loss of any value of this field, so the field is treated as a location.
#[must_use]
pub fn unsure<'a>(machines: &'a [Machine], loss: &Loss, is_any: bool) -> Vec<&'a Machine> {
    let field = &loss.field;
    if is_host(field) || field == MODEL_ATTRIBUTE {
        return Vec::new();
    }
    let is_place = is_any || PLACES.split(' ').any(|place| same_name(place, field));
    let lost = spelling(Some(&loss.value));
    let mut known = BTreeMap::new();
    let is_unsure = |machine: &&'a Machine| match machine.value(field) {
        Some(value) if value == loss.value => false,
        value => *known
            .entry(value)
            .or_insert_with(|| spelling(value).map_or(is_place, |own| Some(own) == lost)),
    };
    machines.iter().filter(is_unsure).collect()
}

/// Returns a copy of `changes` in which `machines` are lost as well.
#[must_use]
pub fn losing_too(changes: &Changes, machines: &[&Machine]) -> Changes {
    let mut worse = changes.clone();
    worse.lose.extend(machines.iter().map(|machine| Loss {
        field: "host".to_owned(),
        value: machine.name.clone(),
    }));
    worse
}
