//! Writes the JSON for pending deletions, for warnings about data, and for volumes whose app has no
//! definition.

use super::{Object, Timestamp};
use tepui_services::{DataWarning, Deletion, StrayView};

/// Writes a volume whose app has no definition, with the same keys as other volumes.
pub fn stray(json: &mut Object<'_>, view: &StrayView) {
    json.put("id", &*view.key);
    json.put("appId", view.app.as_str());
    json.put("state", if view.is_disputed { "unknown" } else { "kept" });
    json.put("agentId", view.agent.id.as_str());
    json.put("host", &view.agent.hostname);
    json.put("agentPort", view.agent.port);
    json.put("role", view.role.as_str());
    json.put("taskId", None::<&str>);
    json.put("keptSince", Timestamp(view.since));
    json.put("keptUntil", None::<Timestamp>);
    json.objects("paths", &view.volumes, |json, volume| {
        json.put("containerPath", &volume.container_path);
        json.put("sizeMiB", volume.size.to_f64() as u64);
        json.put("persistenceId", &volume.persistence_id);
        json.put("usedMiB", None::<u64>);
        json.put("missing", None::<&str>);
    });
}

pub fn deletion(json: &mut Object<'_>, deletion: &Deletion) {
    json.put("id", &*deletion.key);
    json.put("appId", deletion.app.as_str());
    json.put("agentId", deletion.agent_id.as_str());
    json.put("host", deletion.host.as_ref());
    json.put("cause", deletion.cause.name());
    json.put("orderedAt", Timestamp(deletion.at));
}

pub fn warning(json: &mut Object<'_>, warning: &DataWarning) {
    json.put("app", warning.app.as_str());
    json.put("critical", warning.is_critical);
    json.put("backups", warning.is_about_backups);
    json.put("since", Timestamp(warning.since));
    json.put("text", &warning.text);
}
