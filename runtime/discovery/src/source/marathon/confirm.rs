//! Reports to `tepui service` which tasks a load balancer has removed from its configuration. The
//! scheduler waits for this report before it kills those tasks. The same request also carries the
//! traffic measurements.

use crate::catalog::Catalog;
use crate::source::client::{Server, with_probe_timeout};
use crate::source::{Confirmations, Scheduler, Traffic};
use hyper::StatusCode;
use serde::Serialize;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;

/// How often the registration is renewed. It expires after 30 seconds without a report.
const RENEW: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(200);

/// The body of `POST /v2/balancers`.
#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    confirmation: Confirmation,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    traffic: BTreeMap<String, Traffic>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Confirmation {
    name: String,
    /// The ids of all draining tasks that the load balancer has removed from its configuration.
    /// Tasks that were confirmed earlier are repeated, because a new leader needs their
    /// confirmations too.
    removed: Vec<String>,
}

impl Confirmation {
    /// Creates the confirmation that the load balancer `name` has removed the draining tasks in
    /// `loaded`, the catalog from which its current configuration was rendered.
    pub fn new(name: &str, loaded: &Catalog) -> Confirmation {
        let removed = loaded.apps.iter().flat_map(|app| &app.draining);
        Confirmation {
            name: name.to_owned(),
            removed: removed.cloned().collect(),
        }
    }
}

/// Keeps sending this load balancer's current confirmation to the scheduler: immediately, whenever
/// it changes, whenever new traffic was measured, and periodically to renew the load balancer's
/// registration.
pub async fn send_all(
    scheduler: &Scheduler,
    server: &Server,
    all: &mut Confirmations,
) -> Infallible {
    let client = &scheduler.client;
    let mut was_refused = false;
    loop {
        let current = all.borrow_and_update().clone();
        let current = current.map(|confirmation| Report {
            confirmation,
            // Send the traffic only once: a repeated measurement would be mistaken for a new one.
            traffic: std::mem::take(&mut scheduler.traffic.lock()),
        });
        let mut pause = RENEW;
        if let Some(body) = current.and_then(|current| serde_json::to_string(&current).ok()) {
            let sent = client.send(server, "/v2/balancers", "application/json", Some(body));
            match with_probe_timeout(sent)
                .await
                .map(|response| response.status)
            {
                Ok(status) if status.is_success() => was_refused = false,
                Ok(StatusCode::SERVICE_UNAVAILABLE) | Err(_) => pause = RETRY,
                Ok(_) if was_refused => {}
                // Warn once that the server refuses confirmations. The original Marathon does so,
                // because it lacks this endpoint.
                Ok(status) => {
                    was_refused = true;
                    tracing::warn!(
                        "{server} answers POST /v2/balancers with {status}: it may kill tasks \
                         before they are removed from HAProxy"
                    );
                }
            }
        }
        tokio::select! {
            Ok(()) = all.changed() => {}
            () = scheduler.has_traffic.notified() => {}
            () = sleep(pause) => {}
        }
    }
}
