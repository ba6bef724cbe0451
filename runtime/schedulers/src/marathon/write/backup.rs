//! Writes the JSON for backups of volumes.

use super::{Object, Timestamp};
use tepui_services::{Availability, Backup, BackupOrigin, BackupStatus, BackupView};

pub fn backup(json: &mut Object<'_>, backup: &Backup) {
    json.put("id", &*backup.label.id);
    json.put("appId", backup.app.as_str());
    json.put("volumeId", &*backup.label.volume);
    json.put("agentId", backup.agent.id.as_str());
    json.put("host", &backup.agent.hostname);
    json.put("agentPort", backup.agent.port);
    json.put("takenAt", Timestamp(backup.label.taken_at));
    json.put("bytes", backup.bytes);
    let origin = match backup.origin {
        BackupOrigin::Scheduled => "scheduled",
        BackupOrigin::Manual => "manual",
        BackupOrigin::Found => "found",
    };
    json.put("origin", origin);
}

pub fn view(json: &mut Object<'_>, view: &BackupView) {
    backup(json, &view.backup);
    let state = match view.availability {
        _ if view.deletion.is_some() => "deleting",
        Availability::Unknown => "unknown",
        Availability::Available => "available",
        Availability::Unreachable => "unreachable",
        Availability::Missing => "missing",
    };
    json.put("state", state);
}

pub fn status(json: &mut Object<'_>, status: &BackupStatus) {
    json.put("id", &*status.volume);
    json.put("appId", status.app.as_str());
    json.put("newestBackup", status.newest.as_deref());
    json.put("requested", status.is_requested);
    json.put("failure", status.failure.as_ref());
}
