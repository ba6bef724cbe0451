//! Reports to `tepui service` which tasks a load balancer has removed from its configuration. The
//! scheduler waits for this report before it kills those tasks. The same request also carries the
//! traffic measurements, and what the load balancer has left out.

use crate::source::client::{Server, with_probe_timeout};
use crate::source::{Confirmations, Requests, Scheduler, Traffic};
use hyper::StatusCode;
use serde::Serialize;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the registration is renewed. It expires after 30 seconds without a report.
const RENEW: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(200);

/// The body of `POST /v2/balancers`.
#[derive(Serialize)]
struct Report<'a> {
    name: &'a str,
    removed: &'a [String],
    #[serde(flatten)]
    status: Option<&'a Status>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    traffic: BTreeMap<String, Traffic>,
    #[serde(skip_serializing_if = "Option::is_none")]
    requests: Option<Requests>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Confirmation {
    /// The load balancer's name.
    pub name: String,
    /// The ids of all draining tasks that the load balancer no longer uses. Tasks that were
    /// confirmed earlier are repeated, because a new leader needs their confirmations too.
    pub removed: Vec<String>,
    /// `None` until the load balancer has tried to load a configuration.
    pub status: Option<Arc<Status>>,
}

/// What a load balancer has left out, and the certificates that it serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Status {
    pub problems: Vec<Problem>,
    pub certificates: Vec<ServedCertificate>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Problem {
    /// Without an app, all teams see the problem, so its text must name no app, domain or secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<String>,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ServedCertificate {
    pub app: String,
    pub domain: String,
    /// The start of the certificate's validity, in seconds since 1970. `until` is its end.
    pub from: i64,
    pub until: i64,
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
    let mut sent_status: Option<(Arc<Status>, Instant)> = None;
    loop {
        let current = all.borrow_and_update().clone();
        // The status can be large, so the frequent reports of traffic do not repeat it.
        let is_known = |status: &Arc<Status>| {
            let sent = sent_status.as_ref();
            sent.is_some_and(|(sent, at)| sent == status && at.elapsed() < RENEW)
        };
        let status = current.as_ref().and_then(|current| current.status.clone());
        let status = status.filter(|status| !is_known(status));
        let body = current.and_then(|current| {
            let report = Report {
                name: &current.name,
                removed: &current.removed,
                status: status.as_deref(),
                // Send the traffic only once: a repeated measurement would be mistaken for a new
                // one.
                traffic: std::mem::take(&mut scheduler.traffic.lock()),
                requests: scheduler.requests.lock().take(),
            };
            serde_json::to_string(&report).ok()
        });
        let mut pause = RENEW;
        if let Some(body) = body {
            let sent = client.send(server, "/v2/balancers", "application/json", Some(body));
            match with_probe_timeout(sent)
                .await
                .map(|response| response.status)
            {
                Ok(code) if code.is_success() => {
                    was_refused = false;
                    if let Some(status) = status {
                        sent_status = Some((status, Instant::now()));
                    }
                }
                Ok(StatusCode::SERVICE_UNAVAILABLE) | Err(_) => pause = RETRY,
                Ok(_) if was_refused => {}
                Ok(StatusCode::FORBIDDEN) => {
                    was_refused = true;
                    tracing::warn!(
                        "{server} refuses this load balancer's reports, so it neither scales apps \
                         by requests nor waits for HAProxy before it kills tasks. Run: tepui \
                         principal set NAME --may balance"
                    );
                }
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
