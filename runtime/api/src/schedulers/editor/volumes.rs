//! Volumes as lines: `HOST_PATH:PATH`, with `:RO` if it is read-only, or `100MiB:PATH` for a
//! persistent volume. Any other volume is a line of JSON.

use serde_json::{Value, json};

pub(super) fn line(volume: &Value) -> String {
    let size = volume["persistent"]["size"].as_u64();
    let source = size.map(|size| format!("{size}MiB"));
    let source = source.as_deref().or(volume["hostPath"].as_str());
    let is_plain = |text: &&str| !text.contains([':', '\n', '\r', '{']) && text.trim() == *text;
    let path = volume["containerPath"].as_str();
    match (source.filter(is_plain), path.filter(is_plain)) {
        (Some(source), Some(path)) if volume["mode"] == "RO" => format!("{source}:{path}:RO"),
        (Some(source), Some(path)) => format!("{source}:{path}"),
        _ => volume.to_string(),
    }
}

/// Parses one line into a volume. An unedited volume keeps the keys that its line does not show.
pub(super) fn volume(text: &str, before: Option<&Value>) -> Value {
    let mut before = before.and_then(Value::as_array).into_iter().flatten();
    if let Some(same) = before.find(|volume| line(volume) == text) {
        return same.clone();
    }
    if text.starts_with('{') {
        // Invalid JSON stays a string, so that the scheduler reports the error.
        return serde_json::from_str(text).unwrap_or_else(|_| json!(text));
    }
    let mut parts = text.splitn(3, ':');
    let source = parts.next().unwrap_or_default();
    let path = parts.next().unwrap_or(source);
    let mode = parts.next().unwrap_or("RW").to_uppercase();
    match source.strip_suffix("MiB").map(str::parse::<u64>) {
        Some(Ok(size)) => {
            json!({ "containerPath": path, "mode": mode, "persistent": { "size": size } })
        }
        _ => json!({ "containerPath": path, "hostPath": source, "mode": mode }),
    }
}

#[test]
fn lines_become_volumes_and_keep_what_they_do_not_show() {
    let before = json!([
        { "containerPath": "data", "mode": "RW", "persistent": { "size": 10, "type": "root" } },
        { "containerPath": "key", "secret": "key" },
        { "containerPath": "/up", "mode": "RO", "external": { "provider": "tepui", "name": "up" } },
    ]);
    for old in before.as_array().unwrap() {
        assert_eq!(volume(&line(old), Some(&before)), *old);
    }
    let host = json!({ "containerPath": "/etc/ssl", "hostPath": "/srv/ssl", "mode": "RO" });
    assert_eq!(volume("/srv/ssl:/etc/ssl:ro", None), host);
    assert_eq!(
        volume("20MiB:data", Some(&before))["persistent"]["size"],
        20
    );
}
