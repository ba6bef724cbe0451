//! Chronos' REST API for the job scheduler. It covers Chronos 2.4 and 3.0, plus some extra paths.
//!
//! - `route`: parses a method and path into a request.
//! - `write`: formats the scheduler's state as JSON and text. `tepui-formats` reads and writes the
//!   definitions.
//! - `changes` and `queries`: the handlers.
//! - `native`: the masters' own protocol, which the web UI and the commands use.
//! - `intents`: how each of these routes changes the scheduler.
//! - `queue`: the routes of the queue, which Chronos does not have.
//! - `releases`: the jobs that arrive with a release of the app scheduler.
//! - `notify`: notifications about failures.

mod changes;
mod error;
mod intents;
mod native;
mod notify;
mod parameters;
mod queries;
mod queue;
mod releases;
mod rights;
mod route;
#[cfg(test)]
mod tests;
mod write;

pub(crate) use error::Refusal;
pub use error::refuse;
pub(crate) use releases::{permit_released_jobs, released_jobs};
pub use rights::{need, paths};
pub use tepui_formats::chronos::read::Defaults;

use crate::instance::{Instance, Parameters};
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use route::Route;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::time::Wall;
use tepui_formats::chronos::read;
use tepui_http::notify::Receiver;
use tepui_jobs::{Calendar, CatchUp, Jobs};
use tepui_process::access::{Caller, Identity};
use tepui_workload::DefaultUser;

/// The paths below which Chronos 2.4 and Chronos 3.0 serve their APIs.
pub const PREFIXES: [&str; 2] = ["/scheduler", "/v1/scheduler"];

/// The settings of the Chronos API.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The values of fields that a posted job leaves out.
    pub defaults: Defaults,
    /// The user for jobs that do not specify one.
    pub default_user: DefaultUser,
    /// How many tasks `/job/stat` lists.
    pub history_limit: usize,
    /// Where notifications are sent.
    pub receivers: Vec<Receiver>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            defaults: Defaults::default(),
            default_user: DefaultUser::default(),
            history_limit: 5,
            receivers: Vec::new(),
        }
    }
}

/// The state that all HTTP handlers of the Chronos API need.
#[derive(Clone)]
struct Api {
    instance: Instance<Jobs>,
    settings: Arc<Settings>,
    /// The caller of the current request.
    caller: Caller,
}

impl Api {
    /// The user shown for jobs that do not specify one. Empty if it depends on the agent.
    fn user(&self) -> &str {
        self.settings.default_user.name().unwrap_or_default()
    }
}

/// The API of `instance`. Starts the tokio tasks that log results and send notifications.
pub fn start(instance: &Instance<Jobs>, settings: Settings) -> Router {
    notify::start(instance, &settings.receivers);
    let api = Api {
        instance: instance.clone(),
        settings: Arc::new(settings),
        caller: Caller::of(Identity::anonymous()),
    };
    releases::start(api.clone());
    let mut router = instance.forwarding(Router::new().fallback(answer).with_state(api), refuse);
    // These paths are health checks of the instance, so they are not forwarded to the leader.
    for prefix in PREFIXES.into_iter().chain([""]) {
        let instance = instance.clone();
        let leader = async move || match instance.leader() {
            Some(leader) => write::json(&json!({ "leader": leader })),
            None => refuse(
                StatusCode::SERVICE_UNAVAILABLE,
                "There is currently no leader.",
            ),
        };
        router = router
            .route(&format!("{prefix}/ping"), get(async || "pong\n"))
            .route(&format!("{prefix}/leader"), get(leader));
    }
    router
}

/// Reads and validates one job, without the rules that depend on other jobs.
///
/// # Errors
/// The message with which the API would reject the job.
pub(crate) fn check(job: &Value) -> Result<(), String> {
    let post =
        read::post(job, &Defaults::default(), changes::now()).map_err(|error| error.to_string())?;
    post.job.validate().map_err(|error| error.to_string())
}

/// Returns a job's first scheduled time if that time has passed and will be skipped. A job that
/// `was_disabled` skips all past times. A new job still runs those that are late by no more than
/// its `epsilon`.
#[must_use]
pub fn skipped_start(job: &Value, was_disabled: bool) -> Option<String> {
    let now = changes::now();
    let job = read::post(job, &Defaults::default(), now).ok()?.job;
    let calendar = Calendar::new(job.trigger.schedule()?, now);
    let due = calendar.due_times(Wall(0)).next()?;
    let late = Duration::from_millis(u64::try_from(now.0 - due.0).ok()?);
    let allowed = match was_disabled {
        true => Duration::ZERO,
        false if job.catch_up == CatchUp::Never => job.epsilon,
        false => return None,
    };
    (late > allowed).then(|| calendar.format(due))
}

async fn answer(
    State(api): State<Api>,
    caller: Caller,
    method: Method,
    uri: Uri,
    body: Bytes,
) -> Response {
    let api = Api { caller, ..api };
    let parameters = Parameters::of(uri.query());
    let answer = match Route::of(&method, uri.path()) {
        Ok(Route::Change(change)) => changes::answer(&api, change, &parameters, body).await,
        Ok(Route::Query(query)) => queries::answer(&api, query, &parameters).await,
        Ok(Route::Queue(route)) => queue::answer(&api, route, &parameters, body).await,
        Ok(Route::Question(name)) => native::answer(&api, &name, &parameters).await,
        Ok(Route::Order(route)) => native::order(&api, &route, body).await,
        Err(refusal) => Err(refusal),
    };
    answer.unwrap_or_else(Refusal::into_response)
}
