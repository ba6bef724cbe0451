//! Reads definitions from JSON.
//!
//! Only what the types cannot express is checked here. The scheduler checks the other rules.

mod adaptive;
mod app;
mod change;
mod checks;
mod container;
mod field;
mod foreign;
mod ignored;
mod network;
mod pod;
mod update;

pub(crate) use adaptive::{AUTOSCALE_LABEL, ROLLOUT_LABEL};
pub(crate) use app::EVERY_AGENT_LABEL;
pub use change::{definition, group_change, new_app, new_pod};
pub(crate) use checks::HEALTH_PROTOCOLS;
pub(crate) use container::DISK_KINDS;
pub use field::{Field, Problems};
pub use foreign::{Lenient, Shown, lenient, shown};
pub use update::{AppPatch, AppUpdate, app_update};

use alloc::format;
use alloc::vec::Vec;

/// The value of a field that has an old and a new spelling, such as `uris` and `fetch`.
///
/// Answers contain both. A client that reads an app, changes one spelling and sends everything back
/// means the changed one. `Err` has the new spelling, if both differ from each other and from
/// `current`.
fn either<T>(
    (old, new): (Option<T>, Option<T>),
    current: Option<&T>,
    agree: impl Fn(&T, &T) -> bool,
) -> Result<Option<T>, T> {
    match (old, new) {
        (Some(old), Some(new)) if agree(&old, &new) => Ok(Some(new)),
        (Some(old), Some(new)) => match current {
            Some(current) if agree(&old, current) => Ok(Some(new)),
            Some(current) if agree(&new, current) => Ok(Some(old)),
            _ => Err(new),
        },
        (old, new) => Ok(new.or(old)),
    }
}

/// Reads two spellings of a list. An empty list does not count beside one with items:
/// marathon-python sends `[]` for all lists that are not set.
fn lists<T>(
    old: (&Field<'_>, impl FnOnce(&Field<'_>) -> Vec<T>),
    new: (&Field<'_>, impl FnOnce(&Field<'_>) -> Vec<T>),
) -> (Option<Vec<T>>, Option<Vec<T>>) {
    let counts = |one: &Field<'_>, other: &Field<'_>| {
        !one.is_missing() && (!one.is_empty() || other.is_empty())
    };
    (
        counts(old.0, new.0).then(|| old.1(old.0)),
        counts(new.0, old.0).then(|| new.1(new.0)),
    )
}

/// Refuses a field that is set.
fn unsupported(field: &Field<'_>, instead: &str) {
    if !field.is_empty() && *field.value() != false {
        field.invalid(format!("is not supported: {instead}"));
    }
}
