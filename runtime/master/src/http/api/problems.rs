//! Finds all problems of the cluster, including those that only the schedulers know, for the
//! metrics and the notifications.

use super::{UiRequest, lead, now, operations, risks};
use crate::http::leader::LeaderView;
use crate::http::master::MasterHttp;
use axum::body::{Bytes, to_bytes};
use axum::http::{Request, StatusCode};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tepui_api::error::ErrorBody;
use tepui_api::problems::notes::{RESERVE_HOST, RESERVE_RACK, RESERVE_UNCHECKED, RESERVE_UPGRADE};
use tepui_api::problems::scheduled::{self, Coverage, Unread};
use tepui_api::problems::{Fault, NO_LEADER, Severity, meanings, severities};
use tepui_api::routes::{self, PREFIX};
use tepui_api::schedulers::Api;
use tepui_api::time::SECOND;
use tepui_api::view;
use tepui_core::access::Mode;
use tepui_http::server::prometheus;
use tepui_process::access::{Caller, How, Identity};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

/// How long a scheduler may take to list its problems.
const SCHEDULER_TIMEOUT: Duration = Duration::from_secs(3);

const BODY_BYTES_MAX: usize = 32 << 20;

/// The result of one check.
#[derive(Debug)]
pub struct Found {
    /// Not yet [merged](tepui_api::problems::merge).
    pub faults: Vec<Fault>,
    /// Which conditions could be checked.
    pub coverage: Coverage,
}

/// Lets concurrent requests share one check.
#[derive(Debug, Default)]
pub struct Latest {
    turn: tokio::sync::Mutex<()>,
    found: Mutex<Option<(Instant, Arc<Found>)>>,
}

/// Reads a path of the API, with all permissions.
async fn get(master: &MasterHttp, path: &str) -> Result<Vec<u8>, Unread> {
    let mut identity = Identity::open();
    if master.security.access().mode == Mode::Secure {
        identity.name = String::from("leader");
        identity.how = How::Certificate;
    }
    let caller = Caller::of(identity);
    let request = Request::get(format!("{PREFIX}/{path}")).extension(caller.clone());
    let failed = |error: &dyn ToString| Unread::Failed(error.to_string());
    let (head, ()) = request
        .body(())
        .map_err(|error| failed(&error))?
        .into_parts();
    let asked = UiRequest {
        actor: Arc::new(super::audit::caller(&head)),
        head: Arc::new(head),
        method: routes::Method::Get,
        body: Bytes::new(),
        caller,
    };
    let response = timeout(SCHEDULER_TIMEOUT, lead(master, &asked)).await;
    let response = response.map_err(|_| failed(&"their scheduler does not answer"))?;
    let status = response.status();
    let body = to_bytes(response.into_body(), BODY_BYTES_MAX).await;
    let body = body.map_err(|error| failed(&error))?;
    let message = || {
        serde_json::from_slice::<ErrorBody>(&body)
            .map_or_else(|_| status.to_string(), |body| body.error)
    };
    match status {
        StatusCode::OK => Ok(body.into()),
        StatusCode::NOT_FOUND => Err(Unread::NoScheduler),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(Unread::Denied(message())),
        _ => Err(Unread::Failed(message())),
    }
}

/// Checks all conditions. `None` unless this master leads.
pub async fn find(master: &MasterHttp) -> Option<Arc<Found>> {
    if master.leader.view() != LeaderView::ThisMaster || !master.mirror.is_ready(master).await {
        return None;
    }
    let asked_at = Instant::now();
    let latest = master.mirror.problems();
    let _turn = latest.turn.lock().await;
    if let Some((ended_at, found)) = &*latest.found.lock()
        && asked_at < *ended_at
    {
        return Some(Arc::clone(found));
    }
    master.mirror.refresh().await;
    let own = master.clone();
    let runtime = Handle::current();
    let checking = tepui_spawn::spawn_blocking(move || {
        let mut view = own.mirror.read(|cluster| view::overview(cluster, now()))?;
        let coverage = scheduled::add(&mut view, now(), &mut |path| {
            runtime.block_on(get(&own, path))
        });
        Some(Arc::new(Found {
            faults: view.faults,
            coverage,
        }))
    });
    let found = checking.await.ok()??;
    *latest.found.lock() = Some((Instant::now(), Arc::clone(&found)));
    Some(found)
}

fn faults_head() -> String {
    let help = "The number of objects affected by a problem that needs an operator.";
    prometheus::head("tepui_faults", "gauge", Some(help))
}

fn faults_sample(id: &str, severity: Severity, count: usize) -> String {
    let severity = match severity {
        Severity::Critical => "critical",
        Severity::Warning => "warning",
    };
    let labels = [("condition", id), ("severity", severity)];
    prometheus::sample("tepui_faults", &labels, &count)
}

/// Prometheus' metrics for each condition that needs an operator. Only the leader reports them,
/// except that any master reports the lack of a leader.
pub async fn metrics(master: &MasterHttp) -> String {
    if master.leader.view() == LeaderView::Unknown {
        return faults_head() + &faults_sample(NO_LEADER, Severity::Critical, 1);
    }
    let Some(found) = find(master).await else {
        return String::new();
    };
    let mut text = faults_head();
    // A zero would claim that the condition was checked.
    let unchecked = Vec::from_iter(found.coverage.unchecked(true));
    for (id, _) in meanings().filter(|(id, _)| !unchecked.contains(id)) {
        for &severity in severities(id) {
            let same = found
                .faults
                .iter()
                .filter(|fault| fault.id == id && fault.severity == severity);
            text += &faults_sample(id, severity, same.map(|fault| fault.count).sum());
        }
    }
    let help = "The number of schedulers whose problems the leader could not read.";
    text += &prometheus::head("tepui_unchecked", "gauge", Some(help));
    for api in [Api::Marathon, Api::Chronos] {
        let count = found
            .coverage
            .unread
            .iter()
            .filter(|(other, _)| *other == api)
            .count();
        text += &prometheus::sample("tepui_unchecked", &[("scheduler", api.things())], &count);
    }
    risks::refresh(master).await;
    let notes = master
        .mirror
        .read(tepui_api::risks::notes)
        .unwrap_or_default();
    let help = "The number of hosts, racks or apps that a note about failover capacity concerns.";
    text += &prometheus::head("tepui_reserve", "gauge", Some(help));
    for id in [
        RESERVE_HOST,
        RESERVE_RACK,
        RESERVE_UPGRADE,
        RESERVE_UNCHECKED,
    ] {
        let count = notes
            .iter()
            .find(|note| note.id == id)
            .map_or(0, |note| note.count);
        let labels = [("check", id.trim_start_matches("reserve_"))];
        text += &prometheus::sample("tepui_reserve", &labels, &count);
    }
    text += &backup_age(master).unwrap_or_default();
    text + &master.mirror.read(operations::metrics).unwrap_or_default()
}

fn backup_age(master: &MasterHttp) -> Option<String> {
    const NAME: &str = "tepui_backup_age_seconds";
    let taken_at = (master.mirror).read(|cluster| cluster.reserve.stalest_backup())??;
    let seconds = now().since(taken_at.into()) / SECOND;
    let help = "The age of the last backup of the volume that has gone longest without one.";
    Some(prometheus::head(NAME, "gauge", Some(help)) + &prometheus::sample(NAME, &[], &seconds))
}
