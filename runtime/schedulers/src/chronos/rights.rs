//! Who may call each route and view each job, and the messages for the scheduler's refusals.

use super::error::Refusal;
use super::route::{Change, Query, Route};
use super::{Api, PREFIXES, queue};
use axum::http::StatusCode;
use axum::http::request::Parts;
use tepui_core::access::{Action, Object};
use tepui_jobs::{Denied, JobName};
use tepui_process::access::{Caller, Need};

/// One example path for each route, relative to the prefixes.
const BELOW: [&str; 31] = [
    "iso8601",
    "dependency",
    "check",
    "job/{name}",
    "job/{name}/runs",
    "job/{name}/release",
    "job/success/{name}",
    "job/{name}/task/{id}/progress",
    "task/kill/{name}",
    "task/all",
    "task/{id}",
    "jobs",
    "jobs/search",
    "jobs/summary",
    "job/stat/{name}",
    "stats/median",
    "graph/dot",
    "graph/csv",
    "metrics",
    "metrics/prometheus",
    "status",
    "status/{name}",
    "calendar",
    "preview",
    "queue",
    "queue/{id}",
    "queue/{id}/cancel",
    "queue/{id}/retry",
    "queue/{id}/release",
    "ping",
    "leader",
];

/// Returns one example path for each route, for the server's list of routes.
pub fn paths() -> impl Iterator<Item = String> {
    let all = PREFIXES
        .into_iter()
        .flat_map(|prefix| BELOW.map(|path| format!("{prefix}/{path}")));
    let others = [
        "/metrics",
        "/metrics/prometheus",
        "/ping",
        "/leader",
        "/tepui/v1/{name}",
    ];
    all.chain(others.map(String::from))
}

/// The permission that the request gate requires. The scheduler and the handlers check the
/// individual jobs.
pub fn need(head: &Parts) -> Option<Need> {
    let path = head.uri.path();
    let below = PREFIXES.iter().find_map(|prefix| path.strip_prefix(prefix));
    match below.unwrap_or(path) {
        "/ping" if head.method.is_safe() => return Some(Need::Public),
        "/leader" => return Some(Need::Partly(Action::ViewCluster)),
        _ => {}
    }
    Some(match Route::of(&head.method, path).ok()? {
        Route::Query(Query::Metrics | Query::Prometheus) => Need::Whole(Action::GetEndpoints),
        Route::Query(_)
        | Route::Question(_)
        | Route::Change(Change::Check)
        | Route::Queue(queue::Route::List | queue::Route::Show(_)) => {
            Need::Partly(Action::ViewJobs)
        }
        // Require only the permission to run jobs here, because every other permission that changes
        // jobs includes it.
        Route::Change(_) | Route::Queue(_) | Route::Order(_) => Need::Partly(Action::RunJobs),
    })
}

/// Whether the caller may see this job.
pub fn sees(caller: &Caller, name: &JobName) -> bool {
    caller.may(Action::ViewJobs, &Object::job(name.as_str()))
}

/// Audits a refusal of the scheduler, and explains it to the caller.
pub fn forbidden(caller: &Caller, denied: Denied) -> Refusal {
    let plain = |action, object: &Object<'_>| match caller.decide(action, object) {
        Err(refusal) => refusal.message,
        Ok(()) => unreachable!("the scheduler has checked the same permissions"),
    };
    let message = match denied {
        Denied::View(job) => plain(Action::ViewJobs, &Object::job(&job)),
        Denied::Run(job) => plain(Action::RunJobs, &Object::job(&job)),
        Denied::Update(job) => plain(Action::UpdateJobs, &Object::job(&job)),
        Denied::KillAll => plain(Action::RunJobs, &Object::CLUSTER),
        Denied::Children(job) => {
            let what = format!("delete job {job}, because another user's job depends on it");
            caller.forbid(Action::UpdateJobs, &Object::job(&job), &what)
        }
        Denied::NetworkGroup { job, zone, apps } => {
            let what = format!(
                "give job {job} a networkGroup in {zone}, which requires the permission to \
                 change the apps {apps}"
            );
            caller.forbid(Action::UpdateApps, &Object::app(&apps), &what)
        }
        Denied::Mount { job, volume } => {
            let what = format!(
                "mount the volume {volume:.255} in job {job}, which requires the permission to \
                 change all apps of the volume's group"
            );
            caller.forbid(Action::UpdateApps, &Object::app(&volume), &what)
        }
        Denied::OthersSubmission { id, job, owner } => {
            let what = format!("change submission {id} of {owner}: that needs the verb 'operate'");
            caller.forbid(Action::RunJobs, &Object::job(&job), &what)
        }
        // The check has audited it.
        Denied::Launch { message } => message,
    };
    Refusal(StatusCode::FORBIDDEN, message)
}

impl Api {
    pub(super) fn require_view(&self, name: &JobName) -> Result<(), Refusal> {
        let decided = (self.caller).decide(Action::ViewJobs, &Object::job(name.as_str()));
        decided.map_err(|refusal| Refusal(StatusCode::FORBIDDEN, refusal.message))
    }
}
