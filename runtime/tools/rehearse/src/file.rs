//! Reads the definitions from the file that the user passes to `tepui rehearse`.

use serde_json::{Value, json};
use tepui_apps::{App, AppChange, Change, GroupUpdate, GroupVolume};
use tepui_process::cli::Failure;
use tepui_render::plain;

/// Returns the definitions in the user's file, which contains either one definition or a list of
/// them.
pub fn definitions(file: &Value) -> &[Value] {
    file.as_array()
        .map_or(std::slice::from_ref(file), Vec::as_slice)
}

/// Fails if `tepui run` would refuse the file for an unknown or an ignored key.
pub fn check_keys(file: &Value) -> Result<(), Failure> {
    let changes = definitions(file).iter().cloned();
    let mut changes = changes.filter_map(tepui_api::change::Change::of_definition);
    match changes.find_map(|change| change.ignored_keys().into_iter().next()) {
        Some(problem) => Err(Failure::usage(plain(&problem.message))),
        None => Ok(()),
    }
}

/// The scenario form of a change that defines apps or a group. `None` for any other change.
pub fn written(change: &Change) -> Option<Vec<Value>> {
    match change {
        Change::Group { group, .. } => Some(vec![written_group(group)]),
        Change::Apps { apps, .. } => {
            let written = |(_, change): &(_, AppChange)| match change {
                AppChange::Replace(app) => Some(tepui_formats::write_app(app)),
                _ => None,
            };
            apps.iter().map(written).collect()
        }
        _ => None,
    }
}

/// Leaves out the backups, which are not simulated, and whose command may contain a secret.
fn written_volumes(volumes: &[GroupVolume]) -> Value {
    let entry = |volume: &GroupVolume| (volume.name.clone(), json!({ "size": volume.size_mib }));
    Value::Object(volumes.iter().map(entry).collect())
}

fn written_group(group: &GroupUpdate) -> Value {
    let GroupUpdate {
        id,
        apps,
        groups,
        dependencies,
        pods,
        enforce_role,
        volumes,
    } = group;
    let members = |list: &Vec<App>| Value::from_iter(list.iter().map(tepui_formats::write_app));
    json!({
        "id": id.as_str(),
        "apps": apps.as_ref().map(members),
        "pods": pods.as_ref().map(members),
        "groups": groups.as_ref().map(|all| Value::from_iter(all.iter().map(written_group))),
        "dependencies": dependencies,
        "enforceRole": enforce_role,
        "volumes": volumes.as_deref().map(written_volumes),
    })
}
