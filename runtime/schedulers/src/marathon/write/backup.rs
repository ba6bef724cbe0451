//! Reports backups of volumes.

use super::volume::{app_id, name};
use tepui_api::schedulers::storage;
use tepui_services::{Availability, Backup, BackupOrigin, BackupStatus, BackupView};

pub fn backup(backup: &Backup) -> storage::Backup {
    let origin = match backup.origin {
        BackupOrigin::Scheduled => "scheduled",
        BackupOrigin::Manual => "manual",
        BackupOrigin::Found => "found",
    };
    storage::Backup {
        id: backup.label.id.to_string(),
        app_id: app_id(&backup.app),
        volume: name(&backup.app),
        volume_id: backup.label.volume.to_string(),
        agent_id: backup.agent.id.to_string(),
        host: backup.agent.hostname.clone(),
        agent_port: backup.agent.port,
        taken_at: backup.label.taken_at.into(),
        bytes: backup.bytes,
        origin: origin.into(),
        state: String::new(),
    }
}

pub fn view(view: &BackupView) -> storage::Backup {
    let state = match view.availability {
        _ if view.deletion.is_some() => "deleting",
        Availability::Unknown => "unknown",
        Availability::Available => "available",
        Availability::Unreachable => "unreachable",
        Availability::Missing => "missing",
    };
    storage::Backup {
        state: state.into(),
        ..backup(&view.backup)
    }
}

pub fn status(status: &BackupStatus) -> storage::BackupStatus {
    storage::BackupStatus {
        id: status.volume.to_string(),
        app_id: app_id(&status.app),
        volume: name(&status.app),
        newest_backup: status.newest.as_deref().map(String::from),
        requested: status.is_requested,
        failure: status.failure.clone(),
    }
}
