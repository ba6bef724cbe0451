//! The long form of a named volume's mount: an entry of `container.volumes`, in apps and jobs.
//!
//! It is an `external` volume of the provider `tepui`.

use alloc::format;
use alloc::string::String;
use serde_json::{Value, json};
use tepui_documents::is_for_others;
use tepui_workload::Mount;

const PROVIDER: &str = "tepui";

/// Reads an entry of `container.volumes`. Returns `None` unless it mounts a named volume.
pub(crate) fn read(entry: &Value) -> Result<Option<Mount>, String> {
    let external = &entry["external"];
    if external["provider"] != PROVIDER {
        return Ok(None);
    }
    // A misspelled key could make a mount writable.
    only_keys(entry, &["containerPath", "mode", "external"])?;
    only_keys(external, &["provider", "name", "concurrent"])?;
    let Some(volume) = external["name"].as_str() else {
        return Err("'external.name' must be the name of a volume, such as /shop/data".into());
    };
    let Some(path) = entry["containerPath"].as_str() else {
        return Err("'containerPath' must be the path at which the volume is mounted".into());
    };
    let read_only = match &entry["mode"] {
        Value::Null => false,
        Value::String(mode) if mode.eq_ignore_ascii_case("RW") => false,
        Value::String(mode) if mode.eq_ignore_ascii_case("RO") => true,
        _ => return Err("'mode' must be RW or RO".into()),
    };
    let is_concurrent = match external["concurrent"] {
        Value::Null => false,
        Value::Bool(is_set) => is_set,
        _ => return Err("'external.concurrent' must be true or false".into()),
    };
    Ok(Some(Mount {
        volume: volume.into(),
        container_path: path.into(),
        read_only,
        is_concurrent,
    }))
}

fn only_keys(object: &Value, known: &[&str]) -> Result<(), String> {
    let mut all = object.as_object().into_iter().flatten();
    let is_known = |key: &str| known.contains(&key) || is_for_others(key);
    match all.find(|(key, value)| !is_known(key) && !value.is_null()) {
        Some((key, _)) => Err(format!("'{key:.40}' is unknown for a named volume")),
        None => Ok(()),
    }
}

/// The entry of `container.volumes` for a mount.
pub(crate) fn write(mount: &Mount) -> Value {
    let mut external = json!({ "provider": PROVIDER, "name": mount.volume });
    if mount.is_concurrent {
        external["concurrent"] = json!(true);
    }
    let mode = if mount.read_only { "RO" } else { "RW" };
    json!({ "containerPath": mount.container_path, "mode": mode, "external": external })
}
