//! Reports backups of volumes.

use super::volume::{app_id, name};
use tepui_api::schedulers::storage;
use tepui_apps::{Availability, Backup, BackupStatus, BackupView};

pub fn backup(backup: &Backup) -> storage::Backup {
    backup.into()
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
