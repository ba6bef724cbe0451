//! Writes the named volumes of a group.

use super::{Object, backup, object};
use alloc::collections::BTreeMap;
use serde_json::Value;
use tepui_apps::{GroupVolume, PathId};

/// Writes a group's key `volumes`.
pub fn group_volumes(json: &mut Object<'_>, volumes: &[GroupVolume]) {
    let by_name = volumes.iter().map(|one| (one.name.as_str(), volume(one)));
    json.put("volumes", BTreeMap::from_iter(by_name));
}

fn volume(volume: &GroupVolume) -> Value {
    let bytes = object(|json| {
        json.put_some("size", volume.size_mib);
        if let Some(own) = &volume.backup {
            json.object("backup", |json| {
                backup::policy(json, &own.policy);
                json.put_some("app", own.app.as_ref().map(PathId::as_str));
            });
        }
    });
    serde_json::from_slice(&bytes).expect("the writer produces JSON")
}
