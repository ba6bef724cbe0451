//! Makes a scheduler's leader store its flags and its pending task moves, so that the masters can
//! include them in an export of the cluster.

use crate::instance::{Hosted, Instance, Leader};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_apps::{Request, Services};

/// The pause before a failed request to the scheduler is retried.
const RETRY: Duration = Duration::from_secs(1);
/// How often the scheduler checks whether the set of tasks that it is moving has changed.
const MOVES_EVERY: Duration = Duration::from_secs(3);

/// Starts a tokio task that sends `request` whenever `instance` becomes the leader.
pub fn store<L: Hosted>(
    instance: &Instance<L>,
    request: impl Fn(u64) -> L::Request + Send + 'static,
) {
    let (instance, mut statuses) = (instance.clone(), instance.statuses());
    tepui_spawn::spawn(async move {
        let mut stored_in = None;
        loop {
            let leader = statuses.borrow_and_update().leader.clone();
            if let Leader::This { term } = leader
                && stored_in != Some(term)
            {
                if instance.ask(request(term)).await.is_err() {
                    tokio::time::sleep(RETRY).await;
                    continue;
                }
                stored_in = Some(term);
            }
            if statuses.changed().await.is_err() {
                return;
            }
        }
    });
}

/// Starts a tokio task that stores which of the apps' tasks are being moved to other agents. It
/// stores that set whenever it changes, as long as this scheduler `instance` is the leader.
pub fn store_moves(instance: &Instance<Services>) {
    let instance = instance.clone();
    tepui_spawn::spawn(async move {
        let mut stored = BTreeSet::new();
        let mut stored_in = None;
        let mut activity = instance.activity(MOVES_EVERY);
        while instance.statuses().has_changed().is_ok() {
            let mut is_idle = true;
            if let Leader::This { term } = instance.status().leader {
                // Store the set of tasks that are being moved again in each new leadership term,
                // even if the set is unchanged. An export ignores a set that was stored in a
                // previous term.
                if stored_in.replace(term) != Some(term) {
                    stored.clear();
                }
                let moving = instance.read(|services, _| services.moving_tasks()).await;
                is_idle = moving.as_ref().is_ok_and(BTreeSet::is_empty) && stored.is_empty();
                if let Ok(moving) = moving
                    && moving != stored
                    && instance.ask(Request::StoreMoves).await.is_ok()
                {
                    stored = moving;
                }
            }
            if is_idle {
                activity.wait().await;
            } else {
                tokio::time::sleep(MOVES_EVERY).await;
            }
        }
    });
}
