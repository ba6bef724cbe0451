//! Mesos' classic endpoints of a master, which predate its v1 API: pages for people and tools, and
//! forms for operators. Each is served with and without Mesos' `/master` prefix.

pub mod agents;
pub mod files;
pub mod forms;
pub mod frameworks;
mod manual;
pub mod metrics;
pub mod pages;
pub mod tasks;
mod webui;

use super::cluster::Cluster;
use super::master::{About, MasterHttp};
use super::scheduler::libprocess::NOT_SERVED;
use axum::extract::{Path, Request, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::{MethodRouter, any};
use serde_json::json as value;
use std::sync::Arc;
use tepui_core::access::{Action, Object};
use tepui_http::server::Routes;
use tepui_mesos::duration;
use tepui_process::access::Caller;
use tepui_process::http::metrics::system_page;
use tepui_process::http::process::shown_flags;
use tepui_process::http::reply::{Parameters, empty, json, method_not_allowed, text, written};
use tepui_process::http::{ending, version};

/// Mesos' prefix for a master's endpoints.
const PREFIX: &str = "/master";

/// The classic endpoints.
pub fn router(master: &MasterHttp) -> Routes {
    let pages = |prefix: &str| {
        let at = |path: &str| format!("{prefix}{path}");
        Routes::new()
            .merge(with_old_name(&at("/state"), of_leader(pages::state)))
            .merge(with_old_name(
                &at("/state-summary"),
                of_leader(pages::state_summary),
            ))
            .merge(with_old_name(&at("/slaves"), of_leader(pages::slaves)))
            .merge(with_old_name(
                &at("/frameworks"),
                of_leader(pages::frameworks),
            ))
            .merge(with_old_name(&at("/tasks"), of_leader(pages::tasks)))
            .merge(with_old_name(&at("/roles"), of_leader(pages::roles)))
            .route(&at("/quota"), any(forms::quota))
            .route(&at("/quota/{*role}"), any(forms::quota))
            .route(&at("/weights"), any(forms::weights))
            .route(&at("/maintenance/schedule"), any(forms::schedule))
            .route(&at("/maintenance/status"), any(forms::machines))
            .route(&at("/machine/down"), any(forms::machine))
            .route(&at("/machine/up"), any(forms::machine))
            .route(&at("/teardown"), any(forms::teardown))
            .route(&at("/reserve"), any(forms::operation))
            .route(&at("/unreserve"), any(forms::operation))
            .route(&at("/create-volumes"), any(forms::operation))
            .route(&at("/destroy-volumes"), any(forms::operation))
            .route(&at("/stats.json"), any(metrics::snapshot))
            .route(&at("/flags"), any(flags))
            .route(&at("/health"), any(async || empty(StatusCode::OK)))
            .route(&at("/redirect"), any(redirect))
            .route(&at("/app/{*path}"), any(webui::app))
            .route(&at("/assets/{*path}"), any(webui::assets))
            .with_state(master.clone())
    };
    Routes::new()
        .route("/version", any(version::answer))
        .merge(with_old_name("/metrics/snapshot", any(metrics::snapshot)))
        .route("/metrics", any(metrics::for_prometheus))
        .merge(with_old_name("/files/browse", any(files::browse)))
        .merge(with_old_name("/files/read", any(files::read)))
        .merge(with_old_name("/files/download", any(files::download)))
        .merge(with_old_name("/files/debug", any(files::debug)))
        .route("/", any(webui::index))
        .route("/master/", any(webui::index))
        .route("/manual", any(manual::index))
        .route("/manual/{*path}", any(manual::page))
        .route("/logging/toggle", any(logging))
        .route("/system/stats.json", any(system_page))
        .route("/master/mesos.{message}", any(libprocess_message))
        .with_state(master.clone())
        .merge(pages(""))
        .merge(pages(PREFIX))
}

/// Serves a page under its name and, for old tools, also under the name with `.json`.
fn with_old_name(path: &str, page: MethodRouter<MasterHttp>) -> Routes<MasterHttp> {
    Routes::new()
        .route(path, page.clone())
        .route(&format!("{path}.json"), page)
}

/// Writes a page from a snapshot of the cluster.
type Write = fn(&About, &Cluster, &Parameters) -> Vec<u8>;

fn of_leader(write: Write) -> MethodRouter<MasterHttp> {
    any(move |State(master): State<MasterHttp>, caller, request| {
        leader_page(master, caller, request, write)
    })
}

/// Answers with a page of the leader, which is built on a separate thread.
async fn leader_page(
    master: MasterHttp,
    caller: Caller,
    request: Request,
    write: Write,
) -> Response {
    let uri = request.uri();
    let asked = Parameters::read(uri.query().unwrap_or_default());
    let path = uri.path_and_query().map_or("/", |whole| whole.as_str());
    let taken = match master.snapshot(path).await {
        Ok(taken) => taken,
        Err(elsewhere) => return elsewhere,
    };
    let mut about = master.about.clone();
    if !caller.may(Action::ViewFlags, &Object::CLUSTER) {
        Arc::make_mut(&mut about).flags.clear();
    }
    let writing = tepui_spawn::spawn_blocking(move || {
        let body = write(&about, &taken.sums(&caller), &asked);
        written(body, asked.jsonp())
    });
    writing.await.unwrap_or_else(|_| ending())
}

async fn flags(State(master): State<MasterHttp>, asked: Parameters) -> Response {
    json(
        &value!({ "flags": shown_flags(&master.about.flags) }),
        asked.jsonp(),
    )
}

/// Rejects a libprocess message that arrived over TLS, or after an ordinary HTTP request on the
/// same connection. The sender does not read the response, so the reason is logged too.
async fn libprocess_message(Path(message): Path<String>) -> Response {
    tracing::warn!("refused the libprocess message mesos.{message}: {NOT_SERVED}");
    text(StatusCode::BAD_REQUEST, NOT_SERVED)
}

async fn redirect(State(master): State<MasterHttp>) -> Response {
    master.redirect().await
}

/// Returns the current verbosity level, by which logging is raised above the usual level. If the
/// query has `level` and `duration`, sets that level for that duration instead.
async fn logging(State(master): State<MasterHttp>, method: Method, asked: Parameters) -> Response {
    let bad = |message: &str| text(StatusCode::BAD_REQUEST, message);
    let (level, duration) = match (asked.get("level"), asked.get("duration")) {
        (None, None) => return text(StatusCode::OK, format!("{}\n", master.logging.level())),
        (None, Some(_)) => return bad("Expecting 'level=value' in query.\n"),
        (Some(_), None) => return bad("Expecting 'duration=value' in query.\n"),
        // A GET must not change anything, because any web page can make a browser send a GET.
        (Some(_), Some(_)) if method == Method::GET => {
            return method_not_allowed(&method, &["POST"]);
        }
        (Some(level), Some(duration)) => (level, duration),
    };
    let Ok(level) = level.parse::<u32>() else {
        return bad(&format!("Failed to convert '{level}' to number.\n"));
    };
    match duration::parse(duration) {
        Err(why) => bad(&format!("{why}.\n")),
        Ok(duration) => {
            master.logging.set(level, duration);
            empty(StatusCode::OK)
        }
    }
}
