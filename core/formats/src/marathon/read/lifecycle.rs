//! Reads `step`, `restartPolicy` and `dependsOn`, from their keys or from their label.

use super::{Field, from_label};
use alloc::collections::BTreeMap;
use alloc::string::ToString;
use tepui_apps::{App, Awaited, Lifecycle, PathId, Restart, UnreachableStrategy};

/// The label that contains the three keys as JSON, for clients that fail on unknown keys.
pub const LIFECYCLE_LABEL: &str = "TEPUI_LIFECYCLE";

/// Overwrites each of the settings of `app` that is given. Call this after its labels were read.
pub fn apply(json: &Field<'_>, app: &mut App) {
    let was_step = app.is_step();
    if let Some(text) = app.labels.remove(LIFECYCLE_LABEL) {
        app.lifecycle = Lifecycle::default();
        from_label(json, "step, restartPolicy and dependsOn", &text, |given| {
            read(given, app);
        });
    }
    read(json, app);
    if app.is_step() && !was_step {
        app.unreachable = UnreachableStrategy::Disabled;
    }
}

fn read(json: &Field<'_>, app: &mut App) {
    let policies = [
        ("always", Restart::Always),
        ("on-failure", Restart::OnFailure),
    ];
    let policy = json.at("restartPolicy");
    let restart = &mut app.lifecycle.restart;
    match (json.at("step").flag(), policy.choice(&policies)) {
        (Some(true), Some(_)) => policy.invalid("cannot be used in a step, which never restarts"),
        (Some(true), None) => *restart = Restart::Step,
        (_, Some(chosen)) => *restart = chosen,
        (Some(false), None) if *restart == Restart::Step => *restart = Restart::Always,
        (_, None) => {}
    }
    if let Some(is_optional) = json.at("optional").flag() {
        app.lifecycle.is_optional = is_optional;
    }
    let given = json.at("dependsOn");
    if !given.is_missing() {
        app.lifecycle.depends_on = awaited(&given, &app.id);
    }
}

/// Reads a map of ids and states. Ids start at the app's group.
fn awaited(json: &Field<'_>, app: &PathId) -> BTreeMap<PathId, Awaited> {
    let group = app.parent().unwrap_or_else(PathId::root);
    let mut all = BTreeMap::new();
    for (name, field) in json.entries() {
        let state = field.clone().required().choice(&Awaited::NAMES);
        match group.join(name) {
            Ok(id) => all.extend(state.map(|state| (id, state))),
            Err(error) => field.invalid(error.to_string()),
        }
    }
    all
}
