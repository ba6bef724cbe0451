//! Saves the cluster's state to the place for backups after each revocation, so that a restore does
//! not undo the revocation.

use super::place::call_master;
use crate::instance::Instance;
use std::time::Duration;
use tepui_apps::{BackupRequest, PlaceRequest, Request, Services};
use tepui_restic::api::{REVOKED, REVOKED_WAIT};
use tokio::time::sleep;

/// The longest pause between two reads of a scheduler that is busy with other things.
const INTERVAL: Duration = Duration::from_secs(2);
/// The pause after a failed request. A master of an earlier release refuses each one.
const RETRY: Duration = Duration::from_secs(5);
/// The least time between two saves. A series of revocations then shares its saves.
const PAUSE: Duration = Duration::from_secs(1);

/// Whether the cluster has a place, and no requested save is still to come.
fn is_ready(services: &Services) -> bool {
    let place = services.backup_place();
    place.is_some_and(|place| !place.is_read_only && !place.is_saving)
}

/// Runs until `instance` ends.
pub(super) async fn save_revocations(instance: Instance<Services>) {
    let mut statuses = instance.statuses();
    let mut activity = instance.activity(INTERVAL);
    while statuses.has_changed().is_ok() {
        let master = statuses.borrow_and_update().master.clone();
        if !instance.leads() {
            activity.wait().await;
            continue;
        }
        match instance.read(|services, _| is_ready(services)).await {
            Ok(true) => {}
            Ok(false) => {
                activity.wait().await;
                continue;
            }
            Err(_) => {
                sleep(PAUSE).await;
                continue;
            }
        }
        let asking = call_master::<bool>(master.as_deref(), REVOKED, &(), REVOKED_WAIT + RETRY);
        let answer = tokio::select! {
            answer = asking => answer,
            // A master that has lost power does not close its connections.
            _ = statuses.changed() => continue,
        };
        match answer {
            Ok(false) => {}
            Ok(true) => {
                let save = Request::Backups(BackupRequest::Place(PlaceRequest::SaveState));
                // If this fails, the master still reports the revocation in the next round.
                drop(instance.ask(save).await);
                sleep(PAUSE).await;
            }
            Err(error) => {
                tracing::debug!("cannot wait for revocations: {}", error.why);
                sleep(RETRY).await;
            }
        }
    }
}
