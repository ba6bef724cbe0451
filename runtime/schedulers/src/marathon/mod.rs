//! Marathon's REST API for the scheduler of services.
//!
//! The answers are a superset of those of Marathon 1.4, and requests may use the forms of 0.13 to
//! 1.9. Every answer is accepted as a request. marathon-python rejects unknown keys, so additions
//! are sent only with the parameter `embed=tepui`. `tepui-formats` reads and writes definitions.
//!
//! | module | contents |
//! |---|---|
//! | `request` | paths, parameters and label selectors |
//! | `routes` | what each request does |
//! | `write` | snapshots of the scheduler to JSON |
//! | `events` | events as streams and as callbacks |
//! | `deletions` | the audit log of deleted volumes |
//! | `probes` | health and readiness checks over the network |
//! | `polls` | the updates of the cluster network for hosts |
//! | `addresses` | whether a task's address on the cluster network is its own |
//! | `load` | the use of CPUs, for apps that are scaled by it |
//! | `statistics` | the CPU time and memory of tasks, from their agents |
//! | `usage` | the history and the metrics of what apps use |
//! | `volumes` | how full volumes are, and whether their data is missing |
//! | `agent_jobs` | the copies of volumes between agents: backups, moves and restores |
//! | `images` | the calls that have agents resolve, keep and save images |
//! | [`import`] | the command that copies definitions from Marathon and Chronos |

mod addresses;
mod agent_jobs;
mod deletions;
mod error;
mod events;
mod images;
pub mod import;
mod load;
mod polls;
mod probes;
mod request;
mod routes;
mod statistics;
mod usage;
mod volumes;
mod write;

pub use deletions::audit_deletions;
pub use routes::{PATHS, need};
pub use usage::Usage;

use crate::instance::Instance;
use axum::Router;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use std::time::Duration;
use tepui_apps::{Config, Services};

/// The settings of the API, most of which `/v2/info` shows.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The value of `--master`.
    pub master: String,
    /// The framework's name.
    pub framework_name: String,
    /// How long the masters keep the framework's tasks running while no scheduler instance is the
    /// leader.
    pub failover_timeout: Duration,
    /// The default user for the tasks of apps that do not specify one.
    pub user: Option<String>,
    /// The URL of the web UI, if the operator has set one.
    pub webui_url: Option<String>,
    /// Whether `--http_credentials` is set.
    pub has_password: bool,
    /// Whether `--require_balance_permission` is set.
    pub requires_balance_permission: bool,
    /// The scheduler's own settings.
    pub config: Config,
    /// Where the usage of apps is recorded. The caller may load it first, and save it at the end.
    pub usage: Usage,
}

/// Starts the tokio tasks that run health checks and deliver events, and returns the API. The
/// router handles every path, even on a follower.
///
/// Call this in a tokio runtime before the instance can be elected, so that no output is missed.
pub fn start(instance: Instance<Services>, settings: Settings) -> Router {
    let unchecked = probes::start(&instance);
    load::start(&instance);
    agent_jobs::start(&instance, &settings.framework_name);
    images::start(&instance, &settings.framework_name);
    let events = events::Events::start(&instance);
    routes::router(instance, events, unchecked, settings)
}

/// Whether this API answers `path`.
#[must_use]
pub fn is_route(path: &str) -> bool {
    request::Route::of(path).is_some()
}

/// An error in the form that Marathon's clients read.
#[must_use]
pub fn refuse(status: StatusCode, message: &str) -> Response {
    error::Error::new(status, message.trim_end()).into_response()
}

#[cfg(test)]
mod tests;
