//! The agent's HTTP endpoints: the v1 executor and operator APIs, Mesos' legacy endpoints such as
//! `/state`, and sandbox files. Each is available with and without Mesos' path prefix `/slave(1)`.

mod answer;
mod containers;
mod convert;
pub mod executor;
mod files;
mod images;
mod lists;
mod metrics;
mod model;
mod needs;
mod operator;
mod output;
pub mod paths;
mod providers;
mod sandboxes;
mod state;
mod visible;
mod volumes;

use crate::container::Containers;
use crate::container::disk::Figures;
use crate::container::nested::Nested;
use crate::container::sandbox::WorkDir;
use crate::http::executor::ExecutorApi;
use crate::http::executor::proof::{Recognizer, intercept};
use crate::node::history::{AgentHistory, ExecutorEntry, FrameworkEntry, SharedHistory};
use axum::Router;
use axum::extract::State;
use axum::middleware::from_fn_with_state;
use axum::response::Response;
use axum::routing::{any, get, put};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::agent::AgentNode;
use tepui_core::ids::FrameworkId;
use tepui_core::invariant::Cost;
use tepui_http::server::Routes;
use tepui_process::access::Gate;
use tepui_process::driver::Handle;
use tepui_process::http::body::Bodies;
use tepui_process::net::find::Masters;
use tepui_process::verbosity::Verbosity;

/// The state that all of the agent's HTTP handlers share.
#[derive(Clone, Debug)]
pub struct AgentHttp {
    /// The agent's state machine.
    pub node: Handle<AgentNode>,
    /// The directory that contains the agent's files.
    pub work_dir: WorkDir,
    /// Records of what runs and ran on this agent.
    pub history: SharedHistory,
    /// The agent's flags, as text.
    pub flags: Arc<BTreeMap<String, String>>,
    /// How the agent finds the masters.
    pub masters: Masters,
    /// The `host:port` under which others reach the agent.
    pub address: String,
    /// The agent's log file, if it logs to one.
    pub log_file: Option<PathBuf>,
    /// The verbosity of the agent's log.
    pub logging: Verbosity,
    /// The containers of executors.
    pub executors: Containers,
    /// The containers that do not run an executor: nested and standalone containers.
    pub nested: Nested,
    /// The metrics for the deletion of old sandboxes.
    pub disk: Arc<Figures>,
    /// How long the agent took to recover its state when it started, in seconds.
    pub recovery_secs: f64,
    /// The interval of the heartbeats in streams of a container's output.
    pub heartbeat: Duration,
    /// Reads the bodies of calls.
    pub bodies: Bodies,
    /// The largest record of a streaming call, in bytes.
    pub record_bytes_max: usize,
    /// How many bytes of a container's output may wait for a client that attached to it, before
    /// that client is disconnected.
    pub backlog_bytes_max: usize,
}

impl AgentHttp {
    /// The agent's libprocess address, e.g. `slave(1)@10.0.0.7:5051`.
    #[must_use]
    pub fn pid(&self) -> String {
        format!("slave(1)@{}", self.address)
    }
}

impl AgentHistory {
    /// The executors that have not exited.
    fn executors(&self) -> impl Iterator<Item = &ExecutorEntry> {
        self.frameworks.values().flat_map(|f| f.executors.values())
    }

    /// The frameworks that have nothing left on this agent.
    fn completed(&self) -> impl Iterator<Item = (&FrameworkId, &FrameworkEntry)> {
        let completed = self.completed_frameworks.iter();
        completed.map(|(id, entry)| (id, entry))
    }
}

/// Mesos' prefix for an agent's endpoints.
const PREFIX: &str = "/slave(1)";

/// The router with all of the agent's endpoints, behind the authentication `gate`. `others` are
/// additional routes that have their own state.
pub fn router(agent: &AgentHttp, executors: &ExecutorApi, gate: Gate, others: Routes) -> Router {
    let recognizer = Arc::new(Recognizer::new(agent, executors, gate.clone()));
    let all = routes(agent, executors).merge(others);
    let guarded = gate.guard(all, needs::of_route);
    guarded.layer(from_fn_with_state(recognizer, intercept))
}

fn routes(agent: &AgentHttp, executors: &ExecutorApi) -> Routes {
    let apis = |prefix: &str| {
        let at = |path: &str| format!("{prefix}{path}");
        let executors = Routes::new()
            .route(&at("/api/v1/executor"), any(executor::serve))
            .with_state(executors.clone());
        Routes::new()
            .route(&at("/api/v1"), any(operator::serve))
            .route(&at("/api/v1/operator"), any(operator::serve))
            .route(&at("/health"), get(health))
            .route(&at("/state"), get(state::state))
            .route(&at("/state.json"), get(state::state))
            .route(&at("/containers"), get(state::containers))
            .route(&at("/monitor/statistics"), get(state::statistics))
            .route(&at("/monitor/statistics.json"), get(state::statistics))
            .route(&at("/stats.json"), get(metrics::snapshot))
            .route(&at("/flags"), get(state::flags))
            .with_state(agent.clone())
            .merge(executors)
    };
    let files = [
        ("/files/browse", get(files::browse)),
        ("/files/read", get(files::read)),
        ("/files/download", get(files::download)),
        ("/files/debug", get(files::debug)),
    ];
    let mut router: Routes<AgentHttp> = Routes::new();
    for (path, handler) in files {
        router = router
            .route(path, handler.clone())
            .route(&format!("{path}.json"), handler);
    }
    router
        .route("/version", get(tepui_process::http::version::answer))
        .route("/sandboxes", get(sandboxes::find))
        .route(volumes::LIST, get(volumes::list))
        .route(volumes::PATH, get(volumes::save).put(volumes::fill))
        .route(volumes::IMPORT, put(volumes::import))
        .merge(volumes::exchange::routes())
        .merge(volumes::backups::routes())
        .merge(images::routes())
        .route("/metrics", get(metrics::for_prometheus))
        .route("/metrics/snapshot", get(metrics::snapshot))
        .route("/metrics/snapshot.json", get(metrics::snapshot))
        .route("/debug/invariants", get(invariants))
        .with_state(agent.clone())
        .merge(apis(""))
        .merge(apis(PREFIX))
        .map(|router| router.fallback(async || tepui_process::http::reply::not_found()))
}

async fn health() -> axum::http::StatusCode {
    axum::http::StatusCode::OK
}

async fn invariants(State(agent): State<AgentHttp>) -> Response {
    let violations = agent.node.inspect(|agent| agent.check(Cost::Linear)).await;
    violations.map_or_else(tepui_process::http::ending, |found| {
        tepui_process::http::invariants(&found)
    })
}
