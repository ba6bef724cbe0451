//! Writes a line to the log and to the audit log for each volume or backup that the scheduler
//! deletes.

use crate::instance::{Instance, Subscription, Update};
use tepui_apps::{Backup, Deletion, DeletionCause, Event, Output, Services};
use tepui_process::access::Audit;

/// The queue's capacity. It is large because one step can delete the volumes of all apps.
const WAITING_MAX: usize = 500_000;

fn subscribe(instance: &Instance<Services>) -> Subscription<Output> {
    let is_deletion = |output: &Output| {
        matches!(
            output,
            Output::Event(_, Event::VolumeDeleted(_) | Event::BackupDeleted(..))
        )
    };
    instance.subscribe(WAITING_MAX, None, is_deletion)
}

/// Starts a tokio task that records each deletion of a volume in the audit log. Call this before
/// this scheduler instance can be elected leader.
pub fn audit_deletions(instance: &Instance<Services>, audit: Audit) {
    let instance = instance.clone();
    let mut updates = subscribe(&instance);
    tepui_spawn::spawn(async move {
        loop {
            match updates.next().await {
                Some(Update::Output(output)) => match &*output {
                    Output::Event(_, Event::VolumeDeleted(deletion)) => record(&audit, deletion),
                    Output::Event(_, Event::BackupDeleted(backup, cause)) => {
                        record_backup(&audit, backup, *cause);
                    }
                    _ => {}
                },
                Some(Update::Elected | Update::Deposed) => {}
                None if instance.statuses().has_changed().is_err() => return,
                None => updates = subscribe(&instance),
            }
        }
    });
}

fn record(audit: &Audit, deletion: &Deletion) {
    let host = (deletion.host.as_deref()).unwrap_or(deletion.agent_id.as_str());
    let Deletion {
        key, owner, cause, ..
    } = deletion;
    let object = format!("volume {key} of {owner} on {host}, because {cause}");
    tracing::info!("deletes the {object}");
    audit.record("tepui service", "delete_volume", object);
}

fn record_backup(audit: &Audit, backup: &Backup, cause: DeletionCause) {
    let because = match cause {
        DeletionCause::Expired => String::from("there are as many newer ones as its app keeps"),
        cause => cause.to_string(),
    };
    let object = format!(
        "backup {} of {} {}, because {because}",
        backup.label.id,
        backup.owner,
        backup.location()
    );
    tracing::info!("deletes the {object}");
    audit.record("tepui service", "delete_backup", object);
}
