//! Reads definitions from JSON.
//!
//! Only what the types cannot express is checked here. The scheduler checks the other rules.

mod adaptive;
mod app;
mod backup;
mod change;
mod checks;
mod container;
mod field;
mod foreign;
mod ignored;
mod lifecycle;
mod naming;
mod network;
mod options;
mod pod;
mod routing;
mod update;
mod volumes;

pub(crate) use adaptive::{AUTOSCALE_LABEL, ROLLOUT_LABEL};
pub(crate) use app::{EVERY_AGENT_LABEL, limits};
pub(crate) use backup::{BACKUP_LABEL, NAMED_PERIODS, PERIOD_UNITS};
pub use change::{definition, group_change, new_app, new_pod};
pub(crate) use checks::{HEALTH_PROTOCOLS, IMAGE_CHECK, shell_line};
pub(crate) use container::DISK_KINDS;
pub use field::{Field, Problems};
pub use foreign::{Lenient, Shown, lenient, shown};
pub use lifecycle::LIFECYCLE_LABEL;
pub(crate) use naming::{ALIASES_LABEL, IDENTITY_LABEL, SEGMENTS_LABEL};
pub(crate) use network::INTERNAL_LABEL;
pub(crate) use routing::{ALL_GROUPS, ALLOW_FROM_LABEL, PUBLISH_LABEL, TIMEOUTS_LABEL};
pub use update::{AppPatch, AppUpdate, app_update};
pub use volumes::GroupContext;

use alloc::format;
use alloc::vec::Vec;

/// Chooses the value of a field that has an old and a new spelling, such as `uris` and `fetch`.
///
/// Responses contain both spellings. If a client reads an app, changes one spelling and sends
/// everything back, the changed spelling wins. If the two differ from each other and from
/// `current`, returns `Err` with the value of the new spelling.
fn either<T>(
    old: Option<T>,
    new: Option<T>,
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

/// Reads the old and the new spelling of a list. If one has items and the other is empty, the empty
/// one is treated as missing, because marathon-python sends `[]` for every list that is not set.
fn lists<T>(
    old: &Field<'_>,
    read_old: impl FnOnce(&Field<'_>) -> Vec<T>,
    new: &Field<'_>,
    read_new: impl FnOnce(&Field<'_>) -> Vec<T>,
) -> (Option<Vec<T>>, Option<Vec<T>>) {
    let counts = |one: &Field<'_>, other: &Field<'_>| {
        !one.is_missing() && (!one.is_empty() || other.is_empty())
    };
    (
        counts(old, new).then(|| read_old(old)),
        counts(new, old).then(|| read_new(new)),
    )
}

/// Reads the setting `key` of the app `json` from `text`, the JSON in the label that stands for it.
/// Problems are reported under `labels`.
fn from_label<T>(
    json: &Field<'_>,
    key: &str,
    text: &str,
    read: impl FnOnce(&Field<'_>) -> T,
) -> Option<T> {
    let labels = json.at("labels");
    let value = match serde_json::from_str(text) {
        Ok(value) => value,
        Err(why) => {
            labels.invalid(format!("the label of {key}: {why}"));
            return None;
        }
    };
    let problems = Problems::default();
    let result = read(&problems.root(&value));
    for problem in problems.into_list() {
        labels.invalid(format!(
            "the label of {key}: {} {}",
            problem.path, problem.message
        ));
    }
    Some(result)
}

/// Rejects a field if it is set, and suggests `instead`.
fn unsupported(field: &Field<'_>, instead: &str) {
    if !field.is_empty() && *field.value() != false {
        field.invalid(format!("is not supported: {instead}"));
    }
}
