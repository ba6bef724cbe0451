//! Reads `stableIdentity`, `aliases` and `segments`, from their keys or from the labels that stand
//! for them.

use super::{Field, from_label};
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::Value;
use tepui_apps::{App, Naming};

/// The label that contains `stableIdentity` as JSON, for clients that fail on unknown keys.
pub const IDENTITY_LABEL: &str = "TEPUI_STABLE_IDENTITY";
/// The label that contains `aliases` as JSON, for clients that fail on unknown keys.
pub const ALIASES_LABEL: &str = "TEPUI_ALIASES";
/// The label that contains `segments` as JSON, for clients that fail on unknown keys.
pub const SEGMENTS_LABEL: &str = "TEPUI_SEGMENTS";

/// Overwrites each of the settings of `app` that is given. Call this after its labels were
/// read.
pub fn apply(json: &Field<'_>, app: &mut App) {
    let mut setting = |key: &str, label: &str, read: fn(&Field<'_>, &mut Naming)| {
        let given = json.at(key);
        let label = app.labels.remove(label);
        if !given.is_missing() {
            read(&given, &mut app.naming);
        } else if let Some(text) = label {
            from_label(json, key, &text, |given| read(given, &mut app.naming));
        }
    };
    setting("stableIdentity", IDENTITY_LABEL, identity);
    setting("aliases", ALIASES_LABEL, aliases);
    setting("segments", SEGMENTS_LABEL, segments);
}

fn identity(json: &Field<'_>, naming: &mut Naming) {
    naming.has_identity = json.flag().unwrap_or(false);
}

/// A list of names, or a single one.
fn names(json: &Field<'_>) -> Vec<String> {
    match json.value() {
        Value::String(name) => alloc::vec![name.clone()],
        _ => json.strings(),
    }
}

fn segments(json: &Field<'_>, naming: &mut Naming) {
    naming.segments.0 = names(json).into_iter().collect();
}

fn aliases(json: &Field<'_>, naming: &mut Naming) {
    let names = names(json);
    naming.aliases = names.iter().map(|name| name.to_ascii_lowercase()).collect();
}
