//! Writes a line to the log and to the audit log for each volume that the scheduler deletes.

use crate::instance::{Instance, Subscription, Update};
use tepui_node::access::Audit;
use tepui_services::{Deletion, Event, Output, Services};

/// The queue's capacity. It is large because one step can delete the volumes of all apps.
const WAITING_MAX: usize = 500_000;

fn subscribe(instance: &Instance<Services>) -> Subscription<Output> {
    let is_deletion = |output: &Output| matches!(output, Output::Event(_, Event::VolumeDeleted(_)));
    instance.subscribe(WAITING_MAX, None, is_deletion)
}

/// Starts a tokio task that records each deletion of a volume in the audit log. Call this before
/// this scheduler instance can be elected leader.
pub fn audit_deletions(instance: &Instance<Services>, audit: Audit) {
    let instance = instance.clone();
    let mut updates = subscribe(&instance);
    tokio::spawn(async move {
        loop {
            match updates.next().await {
                Some(Update::Output(output)) => {
                    if let Output::Event(_, Event::VolumeDeleted(deletion)) = &*output {
                        record(&audit, deletion);
                    }
                }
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
        key, app, cause, ..
    } = deletion;
    let object = format!("volume {key} of {app} on {host}, because {cause}");
    tracing::info!("deletes the {object}");
    audit.record("tepui service", "delete_volume", object);
}
