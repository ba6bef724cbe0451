//! Lets each leader of the scheduler of apps store its flags, so that the masters can export them.

use crate::instance::{Instance, Leader};
use std::time::Duration;
use tepui_services::{Request, Services};

/// The pause after a failure.
const RETRY: Duration = Duration::from_secs(1);

/// Starts a tokio task that stores the settings whenever `instance` begins to lead.
pub fn store(instance: &Instance<Services>) {
    let (instance, mut statuses) = (instance.clone(), instance.statuses());
    tokio::spawn(async move {
        let mut stored_in = None;
        loop {
            let leader = statuses.borrow_and_update().leader.clone();
            if let Leader::This { term } = leader
                && stored_in != Some(term)
            {
                if instance.ask(Request::StoreSettings).await.is_err() {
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
