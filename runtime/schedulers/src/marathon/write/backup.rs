//! Reports backups of volumes.

use super::volume::{app_id, name};
use tepui_api::schedulers::storage;
use tepui_services::{Availability, Backup, BackupOrigin, BackupStatus, BackupView, Repository};

pub fn backup(backup: &Backup) -> storage::Backup {
    let origin = match backup.origin {
        BackupOrigin::Scheduled => "scheduled",
        BackupOrigin::Manual => "manual",
        BackupOrigin::Found => "found",
    };
    let host = backup.repository.is_none().then_some(&backup.agent);
    storage::Backup {
        id: backup.label.id.to_string(),
        app_id: app_id(&backup.app),
        volume: name(&backup.app),
        volume_id: backup.label.volume.to_string(),
        agent_id: host.map(|agent| agent.id.to_string()).unwrap_or_default(),
        host: host.map(|agent| agent.hostname.clone()).unwrap_or_default(),
        agent_port: host.map_or(0, |agent| agent.port),
        repository: backup.repository.as_ref().map(Repository::name),
        taken_at: backup.label.taken_at.into(),
        bytes: backup.bytes,
        origin: origin.into(),
        ..storage::Backup::default()
    }
}

pub fn view(view: &BackupView) -> storage::Backup {
    let state = match view.availability {
        _ if view.deletion.is_some() => "deleting",
        Availability::Unknown => "unknown",
        Availability::Available => "available",
        Availability::Unreachable => "unreachable",
        Availability::Missing => "missing",
        Availability::Damaged => "damaged",
    };
    storage::Backup {
        state: state.into(),
        verified_at: view.verified_at.map(Into::into),
        verifying: view.is_verifying,
        problem: view.problem.clone(),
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
        activity: status.activity.clone(),
        warning: status.warning.clone(),
        tested: status.is_tested,
        test_passed_at: status.test_passed_at.map(Into::into),
    }
}
