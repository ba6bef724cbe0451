//! Parses the method and path of an HTTP request into a route of the Chronos API.

use crate::chronos::error::Refusal;
use crate::chronos::{PREFIXES, queue};
use crate::instance::unescaped;
use axum::http::{Method, StatusCode};
use std::time::Duration;
use tepui_api::schedulers::protocol;
use tepui_jobs::Statistics;

pub enum Route {
    Change(Change),
    Query(Query),
    Queue(queue::Route),
    /// A read by a master, with the last part of its path.
    Question(String),
    /// A plan or a change by a master, with the last part of its path.
    Order(String),
}

/// A request that changes jobs. The strings are job names or task ids.
pub enum Change {
    PostScheduled,
    PostDependent,
    PostMany,
    /// Validates a job like a `POST`, without storing it.
    Check,
    Delete(String),
    Run(String),
    /// Like `Run`, but the response contains the id of the new run.
    OpenRun(String),
    MarkSuccess(String),
    Kill(String),
    KillAll,
    Release(String),
    Complete(String),
    Progress(String),
}

/// A read-only request. The strings are job names.
pub enum Query {
    Jobs,
    Search,
    Summary,
    Job(String),
    JobStatistics(String),
    Ranking(fn(&Statistics) -> Duration),
    Dot,
    Csv,
    Metrics,
    Prometheus,
    Statuses,
    Status(String),
    Calendar,
    Preview,
}

const METHODS: [&str; 4] = ["GET", "POST", "PUT", "DELETE"];

impl Route {
    pub fn of(method: &Method, path: &str) -> Result<Route, Refusal> {
        match path.strip_prefix(protocol::PREFIX) {
            Some(name) if method.is_safe() => return Ok(Route::Question(name.to_owned())),
            Some(name) if method == Method::POST => return Ok(Route::Order(name.to_owned())),
            _ => {}
        }
        let below = PREFIXES
            .iter()
            .find_map(|prefix| path.strip_prefix(prefix))
            .filter(|rest| rest.starts_with('/'))
            .or(path.starts_with("/metrics").then_some(path));
        let parts: Vec<&str> = below
            .unwrap_or_default()
            .split('/')
            .filter(|part| !part.is_empty())
            .collect();
        let name = match *method {
            Method::HEAD => "GET",
            _ => method.as_str(),
        };
        if let Some(route) = find(name, &parts) {
            return Ok(route);
        }
        let allowed = METHODS
            .into_iter()
            .filter(|m| find(m, &parts).is_some())
            .collect::<Vec<_>>()
            .join(" or ");
        Err(match allowed.is_empty() {
            true => Refusal(
                StatusCode::NOT_FOUND,
                format!("{path} does not exist: GET /scheduler/jobs lists the jobs"),
            ),
            false => Refusal(
                StatusCode::METHOD_NOT_ALLOWED,
                format!("{path} does not support {method}: use {allowed}"),
            ),
        })
    }
}

fn find(method: &str, parts: &[&str]) -> Option<Route> {
    if let ["queue", below @ ..] = parts {
        return queue::Route::find(method, below).map(Route::Queue);
    }
    if method == "GET" {
        return query(parts).map(Route::Query);
    }
    // A task id includes the run's arguments, which may contain `+`. Escape it so that it is not
    // decoded as a space.
    let task = |id: &str| unescaped(&id.replace('+', "%2B"));
    Some(Route::Change(match (method, parts) {
        ("POST" | "PUT", ["iso8601"]) => Change::PostScheduled,
        ("POST" | "PUT", ["dependency"]) => Change::PostDependent,
        ("POST", ["jobs"]) => Change::PostMany,
        ("POST", ["check"]) => Change::Check,
        ("DELETE", ["job", name]) => Change::Delete(unescaped(name)),
        ("PUT", ["job", name]) => Change::Run(unescaped(name)),
        ("POST", ["job", name, "runs"]) => Change::OpenRun(unescaped(name)),
        ("POST", ["job", name, "release"]) => Change::Release(unescaped(name)),
        ("PUT", ["job", "success", name]) => Change::MarkSuccess(unescaped(name)),
        ("POST", ["job", _, "task", id, "progress"]) => Change::Progress(task(id)),
        ("DELETE", ["task", "kill", name]) => Change::Kill(unescaped(name)),
        ("DELETE", ["task", "all"]) => Change::KillAll,
        ("PUT", ["task", id]) => Change::Complete(task(id)),
        _ => return None,
    }))
}

fn query(parts: &[&str]) -> Option<Query> {
    Some(match parts {
        ["jobs"] => Query::Jobs,
        ["jobs", "search"] => Query::Search,
        ["jobs", "summary"] => Query::Summary,
        ["job", name] => Query::Job(unescaped(name)),
        ["job", "stat", name] => Query::JobStatistics(unescaped(name)),
        ["stats", "99thPercentile"] => Query::Ranking(|times| times.p99),
        ["stats", "98thPercentile"] => Query::Ranking(|times| times.p98),
        ["stats", "95thPercentile"] => Query::Ranking(|times| times.p95),
        ["stats", "75thPercentile"] => Query::Ranking(|times| times.p75),
        ["stats", "median"] => Query::Ranking(|times| times.median),
        ["stats", "mean"] => Query::Ranking(|times| times.mean),
        ["graph", "dot"] => Query::Dot,
        ["graph", "csv"] => Query::Csv,
        ["metrics"] => Query::Metrics,
        ["metrics", "prometheus"] => Query::Prometheus,
        ["status"] => Query::Statuses,
        ["status", name] => Query::Status(unescaped(name)),
        ["calendar"] => Query::Calendar,
        ["preview"] => Query::Preview,
        _ => return None,
    })
}
